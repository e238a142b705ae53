package serde

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

// avroRegistry has one schema under all IDs and subjects.
type avroRegistry string

const (
	priceRegistry avroRegistry = `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`
	bytesRegistry avroRegistry = `"bytes"`
)

func (r avroRegistry) GetSchema(context.Context, client.SchemaQuery) (client.RegisteredSchema, error) {
	return client.RegisteredSchema{Identity: client.SchemaVersion{ID: 1}, Schema: client.Schema{Type: "AVRO", Text: string(r)}}, nil
}

// The bytes are the bare decimal 6.00, and also the prefixed decimal 0.88.
func TestDecimalIsReadAsConfluentWritesIt(t *testing.T) {
	for encoding, want := range map[avro.BytesEncoding]string{avro.Unselected: "6.00\n", avro.Bare: "6.00\n", avro.Prefixed: "0.88\n"} {
		var out strings.Builder
		sink := lines.NewSink(output.Pipe{W: &out}, output.Value, 0, false, NewDecoder(priceRegistry, time.Minute, encoding))
		require.NoError(t, sink.Add(t.Context(), &client.Record{Value: schema.Frame(1, []byte("\x02\x58"))}))
		require.NoError(t, sink.Write(time.Minute))
		require.Equal(t, want, out.String())
	}
}

func TestSavedGuessOfADecimalIsNotImported(t *testing.T) {
	parse := func(to avroRegistry, value string) error {
		encode, err := NewEncoder(t.Context(), to, Choice{Subject: "s"})
		require.NoError(t, err)
		line := `{"value":` + value + `,"value_schema_id":1,"value_ambiguity":"two readings"}`
		_, _, err = lines.Encoders{Value: encode}.ParseRecord([]byte(line), 1)
		return err
	}
	require.ErrorContains(t, parse(priceRegistry, "0.88"), "is ambiguous")
	require.NoError(t, parse(bytesRegistry, `"\u0002a"`))
}
