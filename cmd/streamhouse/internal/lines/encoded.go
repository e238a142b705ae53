package lines

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/client"
)

// decodedFields are the fields that decodedJSON adds to recordJSON.
var (
	decodedFields = []string{
		"key_schema_id", "key_schema_guid", "key_error", "key_ambiguity",
		"value_schema_id", "value_schema_guid", "value_error", "value_ambiguity",
	}
	allDecodedFields = slices.Concat(recordFields, decodedFields)
)

// Encoder converts a JSON value to the bytes of a key or a value, with a schema.
type Encoder func(value []byte) ([]byte, error)

// Encoders encodes keys and values with schemas. A nil Encoder leaves its part as it is.
type Encoders struct{ Key, Value Encoder }

// Any reports whether keys or values are encoded.
func (e Encoders) Any() bool { return e.Key != nil || e.Value != nil }

func (e Encoders) fields() []string {
	if e.Any() {
		return allDecodedFields
	}
	return recordFields
}

// mismatchError reports a key or a value that its schema does not accept.
type mismatchError struct {
	part string
	err  error
}

// Error completes the sentence "line N ...".
func (e *mismatchError) Error() string { return fmt.Sprintf("has an invalid %s: %v", e.part, e.err) }

func encodePart(part string, encoder Encoder, value []byte) (data []byte, err error) {
	if encoder == nil {
		return value, nil
	}
	if err = checkSyntax(value); err == nil {
		data, err = encoder(bytes.TrimSpace(value))
	}
	if err != nil {
		return nil, &mismatchError{part, err}
	}
	return data, nil
}

// Record converts a line to a record, and encodes its key and its value. It returns ErrBlank for a blank line.
func (e Encoders) Record(keying KeySpec, line []byte, number int64) (*client.Record, error) {
	line = bytes.TrimPrefix(line, []byte("\ufeff"))
	if len(bytes.TrimSpace(line)) == 0 {
		return nil, ErrBlank
	}
	r, err := keying.Record(line, number)
	if err != nil {
		return nil, err
	}
	if r.Key, err = encodePart("key", e.Key, r.Key); err == nil {
		r.Value, err = encodePart("value", e.Value, r.Value)
	}
	if err != nil {
		return nil, &InvalidError{number, err.Error()}
	}
	return r, nil
}

// wasDecoded reports whether consume --decode has decoded the key or the value of a record.
func wasDecoded(o object, part string) bool {
	return !o.allNull(part+"_schema_id", part+"_schema_guid")
}

// hasSchemaID reports whether data starts with the prefix of the schema whose ID is the JSON number id.
func hasSchemaID(data []byte, id json.RawMessage) bool {
	n, err := strconv.ParseUint(string(id), 10, 32)
	return err == nil && bytes.HasPrefix(data, binary.BigEndian.AppendUint32([]byte{0}, uint32(n)))
}

// encodes reports whether the key or the value of a record is JSON that encoder must convert. Data that consume could not
// decode is copied as it is. Null is a tombstone or a missing key, unless it is the result of decoding.
func encodes(o object, part string, encoder Encoder) bool {
	return encoder != nil && o.hasAny(part) && o.allNull(part+"_error", part+"_base64") && (!isNull(o[part]) || wasDecoded(o, part))
}

// parseEncoded returns the bytes of the key or the value of a record.
func parseEncoded(o object, part string, encoder Encoder) ([]byte, error) {
	switch {
	case !o.allNull(part+"_ambiguity") && !bytes.HasPrefix(o[part], []byte(`"`)): // Release 0.6.0 saved a guessed decimal.
		return nil, fmt.Errorf("its %s is ambiguous and may be wrong; read it again with consume --avro-bytes prefixed or bare", part)
	case encodes(o, part, encoder):
		return encodePart(part, encoder, o[part])
	case encoder == nil && wasDecoded(o, part):
		return nil, fmt.Errorf("its %s is decoded; encode it with --%[1]s-subject", part)
	default:
		return parseContent(o, part)
	}
}
