package protobuf

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"pgregory.net/rapid"
)

// generator writes valid schemas. It uses few names, so that they often shadow each other, the package or a keyword.
type generator struct {
	t      *rapid.T
	syntax string
	types  []string
}

type generatedMessage struct {
	name   string
	nested []generatedMessage
}

func generateSchema(t *rapid.T) string {
	g := &generator{t: t}
	g.syntax = g.pick(proto2, proto3, `edition = "2023"; `)
	text, scope := g.syntax, g.pick("", ".a", ".a.B")
	if scope != "" {
		text += "package " + scope[1:] + ";"
	}
	for _, m := range g.declare(scope, 0) {
		text += g.message(m)
	}
	return text
}

func (g *generator) pick(choices ...string) string {
	return rapid.SampledFrom(choices).Draw(g.t, "choice")
}

func (g *generator) declare(scope string, depth int) []generatedMessage {
	names := rapid.Permutation([]string{"A", "B", "a", "value", "bool"}).Draw(g.t, "names")
	var messages []generatedMessage
	for _, name := range names[:rapid.IntRange(max(1-depth, 0), min(3-depth, 2)).Draw(g.t, "messages")] {
		g.types = append(g.types, scope+"."+name, scope+"."+name+".E")
		messages = append(messages, generatedMessage{name: name, nested: g.declare(scope+"."+name, depth+1)})
	}
	return messages
}

func (g *generator) message(m generatedMessage) string {
	parts := []string{"enum E { Z = 0; Y = 2; X = 1; }"}
	for _, nested := range m.nested {
		parts = append(parts, g.message(nested))
	}
	for n := range rapid.IntRange(0, 4).Draw(g.t, "fields") {
		parts = append(parts, g.field(n+1))
	}
	return "message " + m.name + " {" + strings.Join(rapid.Permutation(parts).Draw(g.t, "order"), "\n") + "}"
}

func (g *generator) field(n int) string {
	kind := g.pick(g.pick(g.types...), g.pick("int32", "sint64", "fixed32", "double", "bool", "string", "bytes"))
	options := g.pick("", "", fmt.Sprintf(` [json_name = "j%d", deprecated = true]`, n))
	tail := fmt.Sprintf(" f_%d = %[1]d%s;", n, options)
	switch shape := g.pick("single", "optional", "repeated", "map", "oneof", "group"); {
	case shape == "repeated":
		return "repeated " + kind + tail
	case shape == "map":
		return "map<string, " + kind + ">" + tail
	case shape == "oneof":
		return fmt.Sprintf("oneof o%d { bool g%[1]d = 1%[1]d; %s }", n, kind+tail)
	case shape == "group" && g.syntax == proto2:
		return fmt.Sprintf("optional group G%d = %[1]d { optional %s }", n, kind+tail)
	case g.syntax == proto2, shape == "optional" && g.syntax == proto3:
		return "optional " + kind + tail
	default:
		return kind + tail
	}
}

// compileIndependently returns the descriptor that a client's generated code would hold.
func compileIndependently(t *rapid.T, text string) *descriptorpb.FileDescriptorProto {
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{
		Accessor: protocompile.SourceAccessorFromMap(map[string]string{"client.proto": text}),
	}}
	files, err := compiler.Compile(context.Background(), "client.proto")
	require.NoError(t, err, text)
	return protodesc.ToFileDescriptorProto(files[0])
}

func TestTextAndDescriptorAreOneSchema(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		text := generateSchema(t)
		s, descriptor := mustParse(t, text), compileIndependently(t, text)
		require.Equal(t, s.Canonical(), mustParse(t, toBase64(t, descriptor)).Canonical())
		// Equal descriptors imply the same types and the same message indexes.
		require.True(t, proto.Equal(descriptor, compileIndependently(t, s.Canonical())), "%s\n%s", text, s.Canonical())
		requireStable(t, s)
	})
}

func TestPayloadsSurviveJSON(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := mustParse(t, generateSchema(t))
		desc := rapid.SampledFrom(elements(s.(*parsed).file.Messages())).Draw(t, "message")
		m := dynamicpb.NewMessage(desc)
		fill(t, m, 0)
		payload, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(encodeIndexes(desc), m)
		require.NoError(t, err)
		text, err := s.Decode(payload, 1<<20)
		require.NoError(t, err)
		require.Equal(t, payload, requireRoundTrip(t, s, string(desc.FullName()), string(text)))
	})
}

func fill(t *rapid.T, m protoreflect.Message, depth int) {
	for _, f := range elements(m.Descriptor().Fields()) {
		for range rapid.IntRange(0, max(2-depth, 0)).Draw(t, "values") {
			switch {
			case f.IsMap():
				entries := m.Mutable(f).Map()
				entries.Set(protoreflect.ValueOfString(rapid.String().Draw(t, "key")).MapKey(), drawValue(t, f.MapValue(), depth))
			case f.IsList():
				m.Mutable(f).List().Append(drawValue(t, f, depth))
			default:
				m.Set(f, drawValue(t, f, depth))
			}
		}
	}
}

func drawValue(t *rapid.T, f protoreflect.FieldDescriptor, depth int) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		m := dynamicpb.NewMessage(f.Message())
		fill(t, m, depth+1)
		return protoreflect.ValueOfMessage(m)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(rapid.Int32Range(0, 2).Draw(t, "enum")))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOf(rapid.Int32().Draw(t, "int32"))
	case protoreflect.Sint64Kind:
		return protoreflect.ValueOf(rapid.Int64().Draw(t, "sint64"))
	case protoreflect.Fixed32Kind:
		return protoreflect.ValueOf(rapid.Uint32().Draw(t, "fixed32"))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOf(rapid.Float64().Draw(t, "double"))
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(rapid.Bool().Draw(t, "bool"))
	case protoreflect.StringKind:
		return protoreflect.ValueOf(rapid.String().Draw(t, "string"))
	default:
		return protoreflect.ValueOf(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"))
	}
}
