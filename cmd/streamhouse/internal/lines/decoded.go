package lines

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/schema"
)

// Decoded is the result of decoding a key or a value. Both JSON and Err are nil if there was nothing to decode.
type Decoded struct {
	// JSON is one line of valid JSON.
	JSON json.RawMessage
	// Schema names the schema that JSON was decoded with.
	Schema schema.Identifier
	// Err is the reason why the data cannot be decoded.
	Err error
}

// Decoder decodes keys and values with their schemas. Its methods return an error only if a later attempt could decode
// the record, so that a consumer group does not commit past it.
type Decoder interface {
	Key(ctx context.Context, r *client.Record) (Decoded, error)
	Value(ctx context.Context, r *client.Record) (Decoded, error)
}

// decodedJSON is one line of the output of --decode -o json. Its field names are stable. Key and Value hide the fields of
// recordJSON.
type decodedJSON struct {
	recordJSON

	Key             any    `json:"key"`
	KeySchemaID     int32  `json:"key_schema_id,omitempty"`
	KeySchemaGUID   string `json:"key_schema_guid,omitempty"`
	KeyError        string `json:"key_error,omitempty"`
	Value           any    `json:"value"`
	ValueSchemaID   int32  `json:"value_schema_id,omitempty"`
	ValueSchemaGUID string `json:"value_schema_guid,omitempty"`
	ValueError      string `json:"value_error,omitempty"`
}

// undecodedJSON stands for a value that cannot be decoded in the output of --decode -o value, so that every line is JSON.
type undecodedJSON struct {
	Error  string  `json:"value_error"`
	Text   *string `json:"value,omitempty"`
	Base64 string  `json:"value_base64,omitempty"`
}

// decoding writes records with decoded keys and values.
type decoding struct {
	decoder Decoder
	format  output.Format
	json    *jsonEncoder
	// key and value belong to the record that was passed to prepare last.
	key, value Decoded
	failures   int64
}

// prepare decodes the parts of a record that the format shows.
func (d *decoding) prepare(ctx context.Context, r *client.Record) (err error) {
	if d.format != output.Value {
		if d.key, err = d.decoder.Key(ctx, r); err != nil {
			return err
		}
		if errors.Is(d.key.Err, schema.ErrNotFramed) { // Many topics have a schema only for their values.
			d.key = Decoded{}
		}
	}
	if d.value, err = d.decoder.Value(ctx, r); err != nil {
		return err
	}
	if d.key.Err != nil || d.value.Err != nil {
		d.failures++
	}
	return nil
}

func (d *decoding) write(b *bytes.Buffer, r *client.Record) {
	switch {
	case d.format == output.JSON:
		j := decodedJSON{recordJSON: d.json.convert(r)}
		j.Key, j.KeyBase64, j.KeyError = d.key.content(j.recordJSON.Key, j.KeyBase64)
		j.Value, j.ValueBase64, j.ValueError = d.value.content(j.recordJSON.Value, j.ValueBase64)
		j.KeySchemaID, j.KeySchemaGUID = d.key.identifier()
		j.ValueSchemaID, j.ValueSchemaGUID = d.value.identifier()
		writeJSONLine(b, j)
	case d.format == output.Table:
		writeRow(b, r, d.key.cell(r.Key), d.value.cell(r.Value))
	case d.value.Err != nil:
		j := undecodedJSON{Error: d.value.Err.Error()}
		j.Text, j.Base64 = textOrBase64(r.Value)
		writeJSONLine(b, j)
	default:
		writeJSONLine(b, d.value.JSON) // a tombstone is null
	}
}

// content returns the decoded JSON, or else the given bytes and the reason.
func (d Decoded) content(text *string, encoded string) (value any, base64, problem string) {
	switch {
	case d.JSON != nil:
		return d.JSON, "", ""
	case d.Err != nil:
		return text, encoded, d.Err.Error()
	default:
		return text, encoded, ""
	}
}

func (d Decoded) identifier() (id int32, guid string) {
	if d.Schema.HasGUID {
		return 0, d.Schema.String()
	}
	return d.Schema.ID, ""
}

func (d Decoded) cell(data []byte) string {
	switch {
	case d.JSON != nil:
		return string(d.JSON)
	case d.Err != nil:
		return Cell(data) + " (not decoded: " + Cell([]byte(d.Err.Error())) + ")"
	default:
		return Cell(data)
	}
}
