package schemafile

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/decodecost/costtest"
	"github.com/streamhouse/streamhouse/schema"
)

func inUTF16(text string, order binary.AppendByteOrder) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func TestReadAcceptsFilesAsPeopleSaveThem(t *testing.T) {
	const want = "{\n  \"doc\": \"é \U0001F600 \uFFFD\"\n}\n"
	for _, text := range []string{want, "\ufeff" + want, strings.ReplaceAll(want, "\n", "\r\n"), strings.ReplaceAll(want, "\n", "\r")} {
		for _, file := range []string{text, inUTF16(text, binary.LittleEndian), inUTF16(text, binary.BigEndian)} {
			got, err := Read(strings.NewReader(file))
			require.NoError(t, err)
			require.Equal(t, want, got) //nolint:testifylint // the line endings must be equal too
		}
	}
}

func TestReadNamesTheCause(t *testing.T) {
	for _, c := range [][2]string{
		{"\ufeff\r\n", "the file is empty"},
		{"{\n\"caf\xe9\"}", "line 2 is not valid UTF-8 (byte 0xE9)"},
		{"\xff\xfe\x00\x00{\x00\x00\x00", "UTF-32"},
		{"{\x00}", "odd number of bytes"},
		{"{\x00\x00\xd8", "unpaired surrogate at byte 3"},
		{"Obj\x01\x04", "Avro data file"},
		{"{}\x00", "NUL"},
		{strings.Repeat("x", schema.MaxTextBytes+1), "exceeds the limit"},
	} {
		_, err := Read(strings.NewReader(c[0]))
		require.ErrorContains(t, err, c[1])
	}
}

func TestInferType(t *testing.T) {
	for _, c := range [][3]string{
		{"a.AVSC", `{"type":"string"}`, "AVRO"},
		{"a.proto", `{`, "PROTOBUF"},
		{"-", "// A comment.\nmessage A {}", "PROTOBUF"},
		{"a.json", `{"type":"record","name":"A","fields":[],"title":"A"}`, "AVRO"},
		{"a.json", `["null","int"]`, "AVRO"},
		{"a.json", `{"type":"array","items":{"type":"integer"}}`, "JSON"},
		{"a.json", `{"$schema":"x","type":"string"}`, "JSON"},
		{"a.json", `{"type":"string"}`, "choose one with --type"},
		{"a.json", "{\n\"type\":}", "invalid JSON on line 2"},
		{"a.avdl", "protocol P {}", "Avro IDL"},
	} {
		got, err := InferType(c[0], c[1])
		if err != nil {
			require.ErrorContains(t, err, c[2])
		} else {
			require.Equal(t, c[2], string(got), c[1])
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("\xff\xfe{\x00}\x00"))
	f.Add([]byte("\ufeff{\"items\":\r\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if text, err := Read(bytes.NewReader(data)); err == nil {
			require.True(t, utf8.ValidString(text))
			require.NotContains(t, text, "\x00")
			inferred, err := InferType("-", text)
			require.Equal(t, err == nil, inferred != "")
		}
	})
}

func TestInferTypeTakesLittleMemory(t *testing.T) {
	text := `{"type":"record","fields":[` + strings.Repeat(`{"":0},`, 1<<17) + "0]}"
	costtest.RequireProportional(t, len(text), func() {
		kind, err := InferType("a.json", text)
		require.NoError(t, err)
		require.Equal(t, schema.Avro, kind)
	})
}
