package protobuf

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streamhouse/streamhouse/schema"
)

// numbered repeats a format with n numbers, which start above the range that Protobuf reserves.
func numbered(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, 20000+i)
	}
	return b.String()
}

const rangeOption = proto2 + `import "google/protobuf/descriptor.proto";
	extend google.protobuf.ExtensionRangeOptions { optional string s = 5000; } `

type costlySchema struct {
	name   string
	source schema.Source
	want   string
}

func schemasOverLimits(tb testing.TB) []costlySchema {
	tb.Helper()
	const recursiveOption = proto2 + `import "google/protobuf/descriptor.proto";
		message R { optional R r = 1; } extend google.protobuf.FileOptions { optional R o = 5000; } `
	deep := &descriptorpb.DescriptorProto{Name: new("M")}
	var literal []byte
	for range 200 {
		deep = &descriptorpb.DescriptorProto{Name: new("M"), NestedType: []*descriptorpb.DescriptorProto{deep}}
		literal = protowire.AppendBytes([]byte{0x0a}, literal)
	}
	deepOption := descriptorOf(tb, mustParse(tb, recursiveOption))
	deepOption.Options = &descriptorpb.FileOptions{}
	deepOption.Options.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 5000, protowire.BytesType), literal))

	var diamonds []schema.Dependency
	imports := ""
	for i := range 40 {
		diamonds = append(diamonds, schema.Dependency{Name: fmt.Sprint("a", i), Text: proto3 + imports}, schema.Dependency{Name: fmt.Sprint("b", i), Text: proto3 + imports})
		imports = fmt.Sprintf(`import public "a%d"; import public "b%[1]d";`, i)
	}
	long := strings.Repeat("N", 1000)
	text := func(s string) schema.Source { return schema.Source{Text: s} }
	return []costlySchema{
		{"nested messages", text(strings.Repeat("message M {", 80_000)), "nested more than 64 levels"},
		{"nested literal", text(recursiveOption + "option (o) = {" + strings.Repeat("r <", 100_000)), "nested more than 64 levels"},
		{"nested option name", text(recursiveOption + "option (o)" + strings.Repeat(".r", 100_000) + " = {};"), "nested more than 64 levels"},
		{"nested descriptor", text(toBase64(tb, &descriptorpb.FileDescriptorProto{MessageType: deep.NestedType})), "nested more than 64 levels"},
		{"nested option in a descriptor", text(toBase64(tb, deepOption)), "nested more than 64 levels"},
		{"tokens", text(strings.Repeat(";", maxTokens+1)), "more than 150000 tokens"},
		{"long name", text("message " + long + long + " {}"), "a name has 2000 bytes"},
		{"full names", text(strings.Repeat("message "+long+" {", 30) + numbered(1000, "message M%d {}")), "full names"},
		{"full names in groups", text("message M {" + strings.Repeat("optional group "+long+" = 1 [(o)={}] {", 29) + numbered(700, "message M%d {}")), "full names"},
		{"full names of map entries", text(proto3 + strings.Repeat("message "+long+" {", 16) + numbered(400, "map<bool,bool> f%d=%[1]d;") + strings.Repeat("}", 16)), "full names"},
		{"options of ranges", text(rangeOption + "message M { extensions " + numbered(100, "%d,") + `1 [(s)="` + strings.Repeat(long, 100) + `"]; }`), "the options in the schema"},
		{"lookups of ranges", text("message M { extensions " + numbered(6000, "%d,") + "1 [verification=UNVERIFIED]; }"), "too complex"},
		// The formatted text repeats the name of the field for each element of the list.
		{"costly formatted text", schema.Source{Lenient: true, Text: `import "google/protobuf/descriptor.proto";
			message L { repeated int32 n = 1; extensions ` + numbered(4000, "%d,") + `2; }
			extend google.protobuf.FileOptions { optional L l = 5000; }
			option (l) = { n: [` + numbered(9000, "%d,") + "1] };"}, "in the formatted schema: the schema is too complex"},
		{"full names in a descriptor", text(encodeDescriptor(tb, `message_type { name: "`+strings.Repeat(long, 100)+`"`+numbered(200, `field { name: "f%d" }`)+"}")), "full names"},
		{"large normalized text", text(proto3 + "message " + long + " { message T {} " + numbered(1100, "T f%d = %[1]d;") + "}"), "larger than the limit"},
		{"optional fields", text(proto3 + "message M {" + numbered(12_000, "optional M f%d=%[1]d;") + "}"), "too complex"},
		{"public imports", schema.Source{Text: proto3 + imports + "message M { T t = 1; }", Dependencies: diamonds}, "too complex"},
	}
}

func TestLimits(t *testing.T) {
	t.Parallel()
	for _, c := range schemasOverLimits(t) {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse(c.source)
			require.ErrorContains(t, err, c.want)
		})
	}
}

func TestMemorySizeCountsFullNames(t *testing.T) {
	t.Parallel()
	text := "message M {" + strings.Repeat("optional group "+strings.Repeat("N", 1000)+" = 1 [(o)={}] {", 10) +
		"enum E {" + numbered(100, "V%d=%[1]d;") + strings.Repeat("}", 12)
	s, err := Parse(schema.Source{Text: text, Lenient: true})
	require.NoError(t, err)
	require.Greater(t, s.MemorySize(), 100*10*1000)
}

func TestRangesCanShareAnUndefinedOption(t *testing.T) {
	t.Parallel()
	s, err := Parse(schema.Source{Text: "message M { extensions 1, 3 [(undefined)=1]; }", Lenient: true})
	require.NoError(t, err)
	require.Contains(t, s.Canonical(), "extensions 3;")
}

func TestCheckStopsAtItsLimit(t *testing.T) {
	t.Parallel()
	// The reader's one wide message is compared with a message of the same name in each of the writer's packages.
	const packages, width = 260, 4000
	var dependencies []schema.Dependency
	for i := range packages {
		name := fmt.Sprint("p", 20000+i)
		dependencies = append(dependencies, schema.Dependency{Name: name, Text: proto3 + "package " + name + "; message M {}"})
	}
	writer := mustParse(t, proto3+numbered(packages, `import "p%d";`)+"message R {"+numbered(packages, "p%d.M f%[1]d=%[1]d;")+"}", dependencies...)
	reader := mustParse(t, proto3+"message R {"+numbered(packages, "M f%d=%[1]d;")+"} message M {"+numbered(width, "bool f%d=%[1]d;")+"}")
	_, err := reader.CanRead(writer)
	require.ErrorIs(t, err, schema.ErrTooComplex)
}

func TestBracketsInCommentsAndStringsAreNotNesting(t *testing.T) {
	t.Parallel()
	braces := strings.Repeat("{", 100)
	s := mustParse(t, "// "+braces+"\n/* "+braces+` */ option go_package = "\"//`+braces+`";`)
	require.Contains(t, s.Canonical(), `"\"//`+braces)
}

// BenchmarkParseWorstCase measures the slowest known inputs. Each should take less than a second.
func BenchmarkParseWorstCase(b *testing.B) {
	cases := schemasOverLimits(b)
	for name, text := range map[string]string{
		"fields":        proto3 + "message M {" + numbered(29_000, "M f%d=%[1]d;") + "}",
		"messages":      numbered(37_000, "message M%d{}"),
		"enum values":   proto3 + "enum E { Z=0;" + numbered(37_000, "V%d=%[1]d;") + "}",
		"maps":          proto3 + "message M {" + numbered(9_000, "map<int32,M>f%d=%[1]d;") + "}",
		"oneofs":        proto3 + "message M {" + numbered(7_000, "optional M f%d=%[1]d;") + "}",
		"many oneofs":   proto3 + "message M {" + numbered(24_000, "optional M f%d=%[1]d;") + "}",
		"comments":      strings.Repeat("/**/;", 149_000),
		"imports":       numbered(49_000, `import "%d";`),
		"enum defaults": "enum E {" + numbered(5_000, "V%d=%[1]d;") + "} message M {" + numbered(1_500, "optional E f%d=%[1]d[default=V24999];") + "}",
		"options":       `import "confluent/meta.proto";` + strings.Repeat(`option (confluent.file_meta).tags="";`, 13_000),
		"literal":       `import "confluent/meta.proto"; option (confluent.file_meta)={` + strings.Repeat(`rules{}`, 49_000) + "};",
		"strings":       `option go_package=` + strings.Repeat(`"abc"`, 149_000) + ";",
		"bad bytes":     ";" + strings.Repeat("?", 149_000),
		"bad escapes":   `option go_package="` + strings.Repeat(`\q`, 400_000) + `";`,
	} {
		cases = append(cases, costlySchema{name: name, source: schema.Source{Text: text}})
	}
	for _, c := range cases {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, _ = Parse(c.source)
			}
		})
	}
}
