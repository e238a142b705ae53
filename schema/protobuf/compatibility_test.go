package protobuf

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

func findings(t *testing.T, reader, writer schema.Schema) string {
	t.Helper()
	found, err := reader.CanRead(writer)
	require.NoError(t, err)
	var text string
	for _, f := range found {
		text += f.Rule + " " + f.Path + ";"
	}
	return text
}

func TestCanReadFields(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ writer, reader, want string }{
		{"optional int32 a = 1;", "optional string b = 2;", ""},
		{"optional uint64 a = 1;", "optional E renamed = 1;", ""},
		{"optional sint32 a = 1; optional fixed32 b = 2; optional fixed64 c = 3;", "optional sint64 a = 1; optional sfixed32 b = 2; optional sfixed64 c = 3;", ""},
		{"optional string a = 1; repeated A b = 2;", "repeated bytes a = 1; optional A b = 2;", ""},
		{"optional int64 a = 1;", "optional sint64 a = 1;", "FIELD_SCALAR_KIND_CHANGED M.a;"},
		{"optional float a = 1;", "optional fixed32 a = 1;", "FIELD_SCALAR_KIND_CHANGED M.a;"},
		{"optional bytes a = 1;", "optional A a = 1;", "FIELD_KIND_CHANGED M.a;"},
		{"optional group G = 1 {}", "optional G g = 1; message G {}", "FIELD_KIND_CHANGED M.g;"},
		{"optional A a = 1;", "optional B a = 1;", "FIELD_NAMED_TYPE_CHANGED M.a;"},
		{"repeated bool a = 1;", "optional bool a = 1;", "FIELD_NUMERIC_LABEL_CHANGED M.a;"},
		{"", "required bool a = 1;", "REQUIRED_FIELD_ADDED M.a;"},
		{"optional bool a = 1;", "required bool a = 1;", "REQUIRED_FIELD_ADDED M.a;"},
		{"required bool a = 1;", "optional bool a = 1;", ""},
		{"required bool a = 1;", "", "REQUIRED_FIELD_REMOVED M.a;"},
		{"map<int32, A> a = 1; map<bool, A> gone = 2;", "map<int64, A> renamed = 1;", ""},
		{"map<int32, A> a = 1;", "map<string, B> a = 1;", "FIELD_SCALAR_KIND_CHANGED M.a;FIELD_NAMED_TYPE_CHANGED M.a;"},
		{"map<int32, A> a = 1;", "repeated A a = 1;", "FIELD_KIND_CHANGED M.a;"},
		{"message N {} enum F { X = 0; }", "", "MESSAGE_REMOVED M.N;"},
		{"message N { optional M m = 1; optional bool b = 2; }", "message N { optional M m = 1; optional double b = 2; }", "FIELD_SCALAR_KIND_CHANGED M.N.b;"},
		{"optional A a = 1;", "oneof o { A a = 1; B b = 2; }", ""},
		{"oneof o { A a = 1; B b = 2; }", "oneof renamed { A a = 1; B b = 2; }", ""},
		{"oneof o { A a = 1; B b = 2; }", "optional A a = 1; optional B b = 2;", ""},
		{"oneof o { A a = 1; B b = 2; }", "oneof o { A a = 1; }", "ONEOF_FIELD_REMOVED M.b;"},
		{"optional A a = 1; optional B b = 2;", "oneof o { A a = 1; B b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.o;"},
		{"oneof o { A a = 1; } optional B b = 2;", "oneof o { A a = 1; B b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF M.o;"},
	} {
		parse := func(body string) schema.Schema {
			return mustParse(t, "message A {} message B {} enum E { Z = 0; } message M {"+body+"}")
		}
		require.Equal(t, c.want, findings(t, parse(c.reader), parse(c.writer)), "writer: %s\nreader: %s", c.writer, c.reader)
	}
}

func TestCanReadAcrossFiles(t *testing.T) {
	t.Parallel()
	require.Equal(t, "PACKAGE_CHANGED package;", findings(t, mustParse(t, "package a;"), mustParse(t, "package b;")))

	importing := func(pkg, fieldType string) schema.Schema {
		return mustParse(t, proto3+`import "i"; message M { `+pkg+".I i = 1; }",
			schema.Dependency{Name: "i", Text: proto3 + "package " + pkg + "; message I { " + fieldType + " n = 7; }"})
	}
	require.Empty(t, findings(t, importing("v2", "int64"), importing("v1", "int32")))
	found, err := importing("v1", "string").CanRead(importing("v1", "int32"))
	require.NoError(t, err)
	require.Equal(t, []schema.Incompatibility{{
		Rule: "FIELD_SCALAR_KIND_CHANGED", Path: "v1.I.n",
		Message: "the field n (number 7) has the type string in the reader, but int32 in the writer",
	}}, found)
}

func TestCanReadLimitsFindings(t *testing.T) {
	t.Parallel()
	found, err := mustParse(t, proto2).CanRead(mustParse(t, numbered(200, "message M%d {}")))
	require.NoError(t, err)
	require.Len(t, found, schema.MaxIncompatibilities)
}
