package protobuf

import (
	"encoding/base64"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streamhouse/streamhouse/schema"
)

const (
	proto2 = `syntax = "proto2"; `
	proto3 = `syntax = "proto3"; `
)

var update = flag.Bool("update", false, "rewrite the golden files")

func mustParse(t require.TestingT, text string, dependencies ...schema.Dependency) schema.Schema {
	s, err := Parse(schema.Source{Text: text, Dependencies: dependencies})
	require.NoError(t, err, text)
	return s
}

func TestBuiltinImports(t *testing.T) {
	t.Parallel()
	for path := range builtinTexts {
		s := mustParse(t, proto3+`import "`+path+`"; message M { string s = 1; }`)
		require.Contains(t, s.Canonical(), path)
	}
}

func TestParseErrors(t *testing.T) {
	t.Parallel()
	onDisk := filepath.Join(t.TempDir(), "disk.proto")
	require.NoError(t, os.WriteFile(onDisk, []byte(proto3+"message D {}"), 0o600))
	dependencies := []schema.Dependency{
		{Name: "broken.proto", Text: proto3 + "\nmessage B { Missing m = 1; }"},
		{Name: "a.proto", Text: `import "b.proto";`},
		{Name: "b.proto", Text: `import "a.proto";`},
	}
	for _, c := range []struct{ name, text, want string }{
		{"empty", " \n", "the schema is empty"},
		{"syntax", proto3 + "\nmessage M {\n  string s = ;\n}", "line 3, column 14: syntax error"},
		{"after a comment", "/* é\né */ message M { optional T t = 1; }", "line 2, column 27: field M.t: unknown type T"},
		{"long line", strings.Repeat(";", 2000) + "?", "line 1, column 2001"},
		{"open comment", proto3 + "/* message", "block comment never terminates"},
		{"same number", proto3 + "message M { int32 a = 1; int32 b = 1; }", "both have the same tag 1"},
		{"missing import", proto3 + "\n" + `import "x.proto";`, `line 2, column 8: the import "x.proto" is not built in: register it, and add a reference`},
		{"file on disk", fmt.Sprintf("import %q;", onDisk), "add a reference"},
		{"broken import", `import "broken.proto";`, `in the import "broken.proto": line 2, column 13`},
		{"cycle", `import "a.proto";`, `cycle through "a.proto"`},
		{"undefined option", proto3 + "option (x) = 1;", "unknown extension x"},
		{"edition", `edition = "2099";`, "2099"},
		{"one word", "nonsense!", "neither a .proto file nor a base64-encoded FileDescriptorProto"},
		{"other base64", "+AEB", "neither a .proto file"},
		{"control character", "import \"\x1b[2J\";", `\x1b[2J`},
		{"descriptor's import", encodeDescriptor(t, `name: "f" dependency: "x.proto"`), `"x.proto" is not built in`},
		{"descriptor's name", encodeDescriptor(t, `message_type { name: "A {} message B" }`), "invalid descriptor"},
		{"shared group", encodeDescriptor(t, `message_type { name: "M" nested_type { name: "G" }
			field { name: "g" number: 1 label: LABEL_OPTIONAL type: TYPE_GROUP type_name: ".M" } }`), "M.g"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse(schema.Source{Text: c.text, Dependencies: dependencies})
			require.ErrorContains(t, err, c.want)
		})
	}
}

// encodeDescriptor converts a FileDescriptorProto from the text format to the form that clients register.
func encodeDescriptor(t require.TestingT, text string) string {
	var file descriptorpb.FileDescriptorProto
	require.NoError(t, prototext.Unmarshal([]byte(text), &file))
	return toBase64(t, &file)
}

func toBase64(t require.TestingT, file *descriptorpb.FileDescriptorProto) string {
	data, err := proto.Marshal(file)
	require.NoError(t, err)
	return base64.StdEncoding.EncodeToString(data)
}

func TestEquivalentNotations(t *testing.T) {
	t.Parallel()
	for name, texts := range map[string][]string{
		"no syntax": {proto2 + "message M { optional int32 a = 1; }", "// A comment.\r\nmessage M{optional int32 a=0x1;};"},
		"type names": {
			proto3 + "package p.q; message M { N n = 1; message N {} }",
			proto3 + "package p.q; message M { message N {} q.M.N n = 1; }",
			encodeDescriptor(t, `name: "dir/m.proto" package: "p.q" syntax: "proto3"
				message_type { name: "M" field { name: "n" number: 1 label: LABEL_OPTIONAL type_name: "N" } nested_type { name: "N" } }`),
		},
		"JSON name": {
			proto3 + "message M { optional int32 a_b = 1; }",
			proto3 + `message M { optional int32 a_b = 1 [json_name = "aB"]; }`,
			encodeDescriptor(t, `syntax: "proto3" message_type { name: "M" oneof_decl { name: "_a_b" }
				field { name: "a_b" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 oneof_index: 0 proto3_optional: true } }`),
		},
		"map entry": {
			proto3 + "message M { map<string, int32> m = 1; }",
			proto3 + "message M { repeated .M.MEntry m = 1; message MEntry { option map_entry = true; optional string key = 1; int32 value = 2; } }",
		},
		"enum before message": {proto3 + "enum E { A = 0; } message M {}", proto3 + "message M {} enum E { A = 0; }"},
		"options": {
			proto3 + `import "confluent/meta.proto"; message M { int32 a = 1 [(confluent.field_meta) = {tags: ["x", "y"] doc: "d"}, deprecated = true]; }`,
			proto3 + `message M { int32 a = 1 [deprecated = true, (confluent.field_meta).doc = 'd',
				(confluent.field_meta).tags = "x", (.confluent.field_meta).tags = "\x79"]; }`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, text := range texts[1:] {
				require.Equal(t, mustParse(t, texts[0]).Canonical(), mustParse(t, text).Canonical())
			}
		})
	}
}

func TestUndefinedOptionsAreDropped(t *testing.T) {
	t.Parallel()
	want := mustParse(t, proto3+"message M {}").Canonical()
	options := &descriptorpb.MessageOptions{}
	options.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 50000, protowire.VarintType), 1))
	file := &descriptorpb.FileDescriptorProto{Syntax: new("proto3"), MessageType: []*descriptorpb.DescriptorProto{{Name: new("M"), Options: options}}}
	require.Equal(t, want, mustParse(t, toBase64(t, file)).Canonical())

	s, err := Parse(schema.Source{Text: proto3 + "message M { option (a.b).c = 1; }", Lenient: true})
	require.NoError(t, err)
	require.Equal(t, want, s.Canonical())
}

func TestDependencies(t *testing.T) {
	t.Parallel()
	t.Run("public import of a descriptor", func(t *testing.T) {
		inner, _ := mustParse(t, proto3+"package in; message I { int32 n = 1; }").Render("serialized")
		s := mustParse(t, proto3+`import "default"; message M { in.I i = 1; }`,
			schema.Dependency{Name: "inner.proto", Text: inner},
			schema.Dependency{Name: "default", Text: `import public "inner.proto";`})
		requireRoundTrip(t, s, "", `{"i":{"n":1}}`)
	})
	t.Run("replace built-in files", func(t *testing.T) {
		s := mustParse(t, proto3+`import "google/protobuf/api.proto"; import "google/type/date.proto";
			message M { google.protobuf.Api api = 1; google.type.Date date = 2; }`,
			schema.Dependency{Name: "google/type/date.proto", Text: proto3 + "package google.type; message Date { string iso = 1; }"},
			schema.Dependency{Name: "google/protobuf/source_context.proto", Text: proto3 + "package google.protobuf; message SourceContext { bool b = 1; }"})
		requireRoundTrip(t, s, "", `{"api":{"source_context":{"b":true}},"date":{"iso":"x"}}`)
	})
	t.Run("malformed well-known type", func(t *testing.T) {
		s := mustParse(t, proto3+`import "t.proto"; message M { google.protobuf.Timestamp t = 1; }`,
			schema.Dependency{Name: "t.proto", Text: proto3 + "package google.protobuf; message Timestamp {}"})
		_, err := s.Decode([]byte("\x00\x0a\x00"), 100)
		require.ErrorContains(t, err, "Timestamp differs from the well-known type")
	})
}

func TestRender(t *testing.T) {
	t.Parallel()
	s := mustParse(t, proto2+`import "confluent/meta.proto";
		message M { optional int32 a_b = 1 [deprecated = true, (confluent.field_meta).doc = "d"]; extensions 5; }
		extend M { optional int32 x = 5; }`)
	text, ok := s.Render("ignore_extensions")
	require.True(t, ok)
	require.Equal(t, mustParse(t, proto2+`import "confluent/meta.proto";
		message M { optional int32 a_b = 1 [deprecated = true]; extensions 5; }`).Canonical(), text)

	file := descriptorOf(t, s)
	require.Equal(t, "default", file.GetName())
	require.Equal(t, []string{metaPath}, file.Dependency)
	require.Equal(t, "aB", file.MessageType[0].Field[0].GetJsonName())

	_, ok = s.Render("resolved")
	require.False(t, ok)
}

func descriptorOf(t require.TestingT, s schema.Schema) *descriptorpb.FileDescriptorProto {
	text, ok := s.Render("serialized")
	require.True(t, ok)
	file, err := decodeDescriptor(text)
	require.NoError(t, err)
	return file
}

// TestGolden compares the printed forms of testdata/*.txt with those that registries have stored.
func TestGolden(t *testing.T) {
	t.Parallel()
	inputs, err := filepath.Glob("testdata/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, inputs)
	for _, input := range inputs {
		text, err := os.ReadFile(input)
		require.NoError(t, err)
		s := mustParse(t, string(text))
		requireStable(t, s)
		got := "// Canonical\n" + s.Canonical() + "\n// Normalized\n" + s.Normalized()
		golden := strings.TrimSuffix(input, ".txt") + ".golden"
		if *update {
			require.NoError(t, os.WriteFile(golden, []byte(got), 0o600))
		}
		want, err := os.ReadFile(golden)
		require.NoError(t, err)
		require.Equal(t, string(want), got, "The printed form has changed. If you intend that, raise schema.PrinterVersion, "+
			"or an upgrade creates duplicate versions. Then run this test with -update.")
	}
}

// requireStable checks that every form of a schema parses to the same schema.
func requireStable(t require.TestingT, s schema.Schema) {
	serialized, ok := s.Render("serialized")
	require.True(t, ok)
	for _, text := range []string{s.Canonical(), serialized} {
		again := mustParse(t, text)
		require.Equal(t, s.Canonical(), again.Canonical())
		require.Equal(t, s.Normalized(), again.Normalized())
	}
	normalized := mustParse(t, s.Normalized())
	require.Equal(t, s.Normalized(), normalized.Normalized())
	found, err := normalized.CanRead(s)
	require.NoError(t, err)
	require.Empty(t, found)
}
