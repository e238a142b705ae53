package avro_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

// sample is a type with one of its payloads. The label identifies the type in a union.
type sample struct{ schema, payload, label string }

// drawSample draws a sample. The path makes the names of its types unique.
func drawSample(t *rapid.T, path string) sample {
	name := rapid.SampledFrom([]string{"a.", "b.c."}).Draw(t, "namespace") + path
	last := 10
	if len(path) > 3 {
		last = 6
	}
	switch rapid.IntRange(0, last).Draw(t, "kind") {
	case 0:
		return sample{`"null"`, "", "null"}
	case 1:
		typ := logical("int", rapid.SampledFrom([]string{"none", "date", "time-millis"}).Draw(t, "logical"))
		return sample{typ, long(int64(rapid.Int32().Draw(t, "int"))), "int"}
	case 2:
		names := []string{"none", "time-micros", "timestamp-millis", "timestamp-nanos", "local-timestamp-micros"}
		return sample{logical("long", rapid.SampledFrom(names).Draw(t, "logical")), long(rapid.Int64().Draw(t, "long")), "long"}
	case 3:
		f := rapid.OneOf(rapid.Float64(), rapid.Just(math.Inf(-1))).Draw(t, "double")
		return sample{`"double"`, string(binary.LittleEndian.AppendUint64(nil, math.Float64bits(f))), "double"}
	case 4:
		return sample{`"string"`, str(rapid.OneOf(rapid.String(), rapid.Just("-Infinity")).Draw(t, "string")), "string"}
	case 5:
		return sample{`"bytes"`, str(string(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"))), "bytes"}
	case 6:
		kind := rapid.SampledFrom([]string{"none", "decimal", "uuid", "duration"}).Draw(t, "logical")
		size := rapid.SampledFrom([]int{1, 8, 12, 16}).Draw(t, "size")
		return sample{
			fmt.Sprintf(`{"type":"fixed","name":%q,"size":%d,"scale":3,"precision":40,"logicalType":%q}`, name, size, kind),
			string(rapid.SliceOfN(rapid.Byte(), size, size).Draw(t, "fixed")), name,
		}
	case 7:
		item := drawSample(t, path+"i")
		return sample{array(item.schema), long(2) + item.payload + item.payload + "\x00", "array"}
	case 8:
		item, key := drawSample(t, path+"v"), rapid.SampledFrom([]string{"k", "map", "null", "string"}).Draw(t, "key")
		return sample{mapOf(item.schema), long(1) + str(key) + item.payload + "\x00", "map"}
	case 9:
		var fields []string
		payload := ""
		for i, fieldName := range []string{"string", "b", "c"}[:rapid.IntRange(0, 3).Draw(t, "fields")] {
			f := drawSample(t, fmt.Sprint(path, i))
			fields, payload = append(fields, field(fieldName, f.schema)), payload+f.payload
		}
		return sample{record(name, fields...), payload, name}
	default:
		return drawUnion(t, path)
	}
}

func drawUnion(t *rapid.T, path string) sample {
	var types, payloads []string
	labels := map[string]bool{"union": true}
	for i := 0; i < 3 || len(types) == 0; i++ {
		if branch := drawSample(t, fmt.Sprint(path, i)); !labels[branch.label] {
			labels[branch.label] = true
			types, payloads = append(types, branch.schema), append(payloads, long(int64(len(types)))+branch.payload)
		}
	}
	return sample{"[" + strings.Join(types, ",") + "]", rapid.SampledFrom(payloads).Draw(t, "branch"), "union"}
}

func TestPayloadsSurviveDecodeAndEncode(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		c := drawUnion(t, "T")
		s := mustParse(t, c.schema)
		decoded, err := s.Decode([]byte(c.payload), 1<<20)
		require.NoError(t, err)
		require.True(t, json.Valid(decoded), "%s", decoded)
		encoded, err := s.Encode(decoded, "")
		require.NoError(t, err, "%s", decoded)
		require.Equal(t, c.payload, string(encoded), "%s", decoded)

		require.Error(t, s.Validate(encoded[:rapid.IntRange(0, len(encoded)-1).Draw(t, "length")]))
		require.Error(t, s.Validate(append(encoded, 0)))
	})
}

func TestPrintedFormsDescribeTheSameSchema(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := mustParse(t, drawUnion(t, "T").schema)
		requireStableForms(t, s)
		found, err := s.CanRead(mustParse(t, s.Normalized()))
		require.NoError(t, err)
		require.Empty(t, found)
	})
}

func TestEveryNotationOfALongIsExact(t *testing.T) {
	t.Parallel()
	s := mustParse(t, `"long"`)
	rapid.Check(t, func(t *rapid.T) {
		i, zeros := rapid.Int64().Draw(t, "i"), rapid.IntRange(1, 30).Draw(t, "zeros")
		text := fmt.Sprintf("%d.%0*d", i, zeros, 0)
		payload, err := s.Encode([]byte(text), "")
		require.NoError(t, err)
		require.Equal(t, long(i), string(payload))
		_, err = s.Encode([]byte(text+"1"), "")
		require.Error(t, err)
	})
}

// requireStableForms checks that the registry gets the same forms from a text that it has stored.
func requireStableForms(t testingT, s schema.Schema) {
	t.Helper()
	canonical, err := avro.Parse(schema.Source{Text: s.Canonical(), Lenient: true})
	require.NoError(t, err)
	require.Equal(t, s.Canonical(), canonical.Canonical())
	require.Equal(t, s.Normalized(), canonical.Normalized())
	normalized, err := avro.Parse(schema.Source{Text: s.Normalized(), Lenient: true})
	require.NoError(t, err)
	require.Equal(t, s.Normalized(), normalized.Normalized())
}

func FuzzParse(f *testing.F) {
	for _, c := range printedForms {
		f.Add(c.text, false)
		f.Add(c.canonical, true)
	}
	f.Add(linkedList, false)
	f.Fuzz(func(t *testing.T, text string, lenient bool) {
		s, err := avro.Parse(schema.Source{Text: text, Lenient: lenient})
		if err != nil {
			require.True(t, utf8.ValidString(err.Error()))
			return
		}
		require.True(t, json.Valid([]byte(s.Canonical())))
		requireStableForms(t, s)
		_, err = s.CanRead(s)
		require.NoError(t, err)
	})
}

func FuzzDecode(f *testing.F) {
	for _, c := range readableValues {
		f.Add(c.schema, []byte(c.payload))
	}
	f.Fuzz(func(t *testing.T, text string, payload []byte) {
		s, err := avro.Parse(source(text))
		if err != nil {
			return
		}
		decoded, err := s.Decode(payload, 1<<14)
		if err != nil {
			return
		}
		require.NoError(t, s.Validate(payload))
		require.LessOrEqual(t, len(decoded), 1<<14)
		require.True(t, json.Valid(decoded), "%s", decoded)
		// Validate ignores the precision of a decimal, but Encode does not write a value that exceeds it.
		if _, err = s.Encode(decoded, ""); err != nil {
			require.ErrorContains(t, err, "exceeds the precision")
		}
	})
}

func FuzzEncode(f *testing.F) {
	for _, c := range readableValues {
		f.Add(c.schema, []byte(c.json))
	}
	f.Fuzz(func(t *testing.T, text string, value []byte) {
		s, err := avro.Parse(schema.Source{Text: text, Lenient: true})
		if err != nil {
			return
		}
		payload, err := s.Encode(value, "")
		if err != nil {
			return
		}
		decoded, err := s.Decode(payload, 1<<20)
		if err != nil {
			require.ErrorIs(t, err, schema.ErrOutputTooLarge)
			return
		}
		require.True(t, json.Valid(decoded), "%s", decoded)
	})
}
