package jsonschema

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// The generators draw from few names and numbers, so that schemas and values meet often.
var (
	sampleNames   = []string{"a", "b", "ab"}
	sampleScalars = []any{nil, true, false, -1, 0, 1, 2, 3, 4, 0.5, 1.5, "", "a", "b", "ab", "bab"}
)

type object = map[string]any

func pick[T any](t *rapid.T, options ...T) T { return rapid.SampledFrom(options).Draw(t, "option") }

func drawValue(t *rapid.T, depth int) any {
	switch kind := pick(t, "object", "array", "scalar"); {
	case depth == 0 || kind == "scalar":
		return pick(t, sampleScalars...)
	case kind == "array":
		items := []any{}
		for range pick(t, 1, 2, 0, 3) {
			items = append(items, drawValue(t, depth-1))
		}
		return items
	}
	members := object{}
	for range pick(t, 1, 2, 0, 3) {
		members[pick(t, "a", "b", "ab", "c", "ac")] = drawValue(t, depth-1)
	}
	return members
}

var sampleValues = sync.OnceValue(func() [][]byte {
	seen := map[string]bool{}
	for _, scalar := range sampleScalars {
		seen[marshal(scalar)] = true
	}
	for seed := range 300 {
		seen[rapid.Custom(func(t *rapid.T) string { return marshal(drawValue(t, 1+seed%2)) }).Example(seed)] = true
	}
	var values [][]byte
	for _, text := range slices.Sorted(maps.Keys(seen)) {
		values = append(values, []byte(text))
	}
	return values
})

func marshal(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// schemaGenerator draws schemas of draft 2020-12.
type schemaGenerator struct {
	t *rapid.T
	// objects lists all schema objects that were drawn.
	objects []object
}

// schema draws a subschema. It refers to the root only if it applies to a part of the value.
func (g *schemaGenerator) schema(depth int, descended bool) any {
	switch pick(g.t, "object", "object", "object", "object", "object", "object", "boolean", "ref") {
	case "boolean":
		return pick(g.t, false, true)
	case "ref":
		if descended {
			return object{"$ref": "#"}
		}
	}
	return g.object(depth, descended)
}

func (g *schemaGenerator) object(depth int, descended bool) object {
	s := object{}
	g.objects = append(g.objects, s)
	for range pick(g.t, 1, 2, 3) {
		g.addKeyword(s, depth, descended)
	}
	return s
}

func (g *schemaGenerator) addKeyword(s object, depth int, descended bool) {
	t := g.t
	keywords := strings.Fields(`type type type enum const required dependentRequired minimum maximum exclusiveMinimum
		exclusiveMaximum multipleOf minLength maxLength pattern minItems maxItems uniqueItems minProperties maxProperties
		minContains maxContains`)
	if depth > 0 {
		keywords = append(keywords, strings.Fields(strings.Repeat(`properties properties patternProperties additionalProperties
			unevaluatedProperties propertyNames dependentSchemas items prefixItems contains unevaluatedItems allOf anyOf oneOf
			not if `, 2))...)
	}
	// Rapid prefers the first elements of a long list, which the hash evens out.
	switch keyword := keywords[rapid.Uint32().Draw(t, "keyword")*2654435761>>8%uint32(len(keywords))]; keyword {
	case "type":
		s[keyword] = pick[any](t, "object", "array", "integer", "number", "string", "null", []any{"string", "boolean"})
	case "enum":
		s[keyword] = []any{drawValue(t, 0), drawValue(t, 1)}
	case "const":
		s[keyword] = drawValue(t, 0)
	case "required":
		s[keyword] = []any{pick(t, sampleNames...)}
	case "dependentRequired":
		s[keyword] = object{pick(t, sampleNames...): []any{pick(t, sampleNames...)}}
	case "multipleOf":
		s[keyword] = pick(t, 0.5, 1, 1.5, 2)
	case "pattern":
		s[keyword] = pick(t, "^a", "b$")
	case "uniqueItems":
		s[keyword] = pick(t, true, false)
	case "properties":
		s[keyword] = object{pick(t, sampleNames...): g.schema(depth-1, true), "b": g.schema(depth-1, true)}
	case "patternProperties":
		s[keyword] = object{pick(t, "^a", "^b", "c$"): g.schema(depth-1, true)}
	case "dependentSchemas":
		s[keyword] = object{pick(t, sampleNames...): g.schema(depth-1, descended)}
	case "additionalProperties", "unevaluatedProperties", "unevaluatedItems", "items":
		if s[keyword] = false; pick(t, true, false) {
			s[keyword] = g.schema(depth-1, true)
		}
	case "propertyNames", "contains":
		s[keyword] = g.schema(depth-1, true)
	case "prefixItems":
		s[keyword] = []any{g.schema(depth-1, true), g.schema(depth-1, true)}[:pick(t, 1, 2)]
	case "allOf", "anyOf", "oneOf":
		s[keyword] = []any{g.schema(depth-1, descended), g.schema(depth-1, descended)}
	case "not":
		s[keyword] = g.schema(depth-1, descended)
	case "if":
		s[keyword], s[pick(t, "then", "else")] = g.schema(depth-1, descended), g.schema(depth-1, descended)
	default:
		s[keyword] = pick(t, 1, 2, 0, 3)
	}
}

// versions draws a schema and a changed version of it.
var versions = rapid.Custom(func(t *rapid.T) [2]string {
	g := &schemaGenerator{t: t}
	root := g.object(2, false)
	text := func() string {
		whole := maps.Clone(root)
		whole["$schema"] = "https://json-schema.org/draft/2020-12/schema"
		return marshal(whole)
	}
	first := text()
	for range pick(t, 1, 2, 3) {
		s := pick(t, g.objects...)
		if len(s) > 0 && pick(t, false, true) {
			delete(s, pick(t, slices.Sorted(maps.Keys(s))...))
		} else {
			g.addKeyword(s, 1, false)
		}
	}
	return [2]string{first, text()}
})

// checkSoundness fails if the reader rejects a value of a compatible writer. It returns the number of values for which
// compatibility made a claim.
func checkSoundness(t *testing.T, readerText, writerText string) int {
	t.Helper()
	reader, writer := mustParse(t, readerText), mustParse(t, writerText)
	// The generator draws no defaults. The other exceptions need these keywords, and are then switched off.
	exact := strings.Contains(readerText, `"oneOf"`) ||
		strings.Contains(readerText, `"required"`) && strings.Contains(readerText, `"properties"`)
	findings, err := check(reader.(*parsed).root, writer.(*parsed).root, policy{exact: exact})
	require.NoError(t, err)
	if len(findings) > 0 {
		require.NotEqual(t, readerText, writerText)
		return 0
	}
	claims := 0
	for _, v := range sampleValues() {
		if writer.Validate(v) != nil {
			continue
		}
		claims++
		if err := reader.Validate(v); err != nil {
			t.Fatalf("the reader %s\nis compatible with %s\nbut rejects %s: %v", readerText, writerText, v, err)
		}
	}
	return claims
}

func TestCompatibleReaderAcceptsTheWritersValues(t *testing.T) {
	t.Parallel()
	const seeds = 600
	meaningful := 0
	for seed := range seeds {
		pair := versions.Example(seed)
		if checkSoundness(t, pair[0], pair[1])+checkSoundness(t, pair[1], pair[0]) > 0 && pair[0] != pair[1] {
			meaningful++
		}
	}
	require.Greater(t, meaningful, seeds/3)
}

func TestValidateAgreesWithTheLibrary(t *testing.T) {
	t.Parallel()
	var values []any
	for _, text := range sampleValues() {
		v, err := library.UnmarshalJSON(bytes.NewReader(text))
		require.NoError(t, err)
		values = append(values, v)
	}
	for seed := range 200 {
		text := versions.Example(seed)[1]
		document, err := library.UnmarshalJSON(strings.NewReader(text))
		require.NoError(t, err)
		compiler := library.NewCompiler()
		compiler.UseLoader(library.SchemeURLLoader{})
		require.NoError(t, compiler.AddResource("urn:test", document))
		oracle, s := compiler.MustCompile("urn:test"), mustParse(t, text)
		for i, v := range sampleValues() {
			if want, got := oracle.Validate(values[i]), s.Validate(v); (want == nil) != (got == nil) {
				t.Fatalf("schema %s, value %s: the library returns %v, and Validate returns %v", text, v, want, got)
			}
		}
	}
}

func TestDecimalsAgreeWithRationals(t *testing.T) {
	t.Parallel()
	literal := rapid.StringMatching(`-?(0|[1-9][0-9]{0,2}|[1-9]{22})(\.[0-9]{1,3})?([eE][+-]?[0-9]{1,2})?`)
	for seed := range 2000 {
		x, y := literal.Example(2*seed), literal.Example(2*seed+1)
		a, _ := new(big.Rat).SetString(x)
		b, _ := new(big.Rat).SetString(y)
		require.Equal(t, a.Cmp(b), parseDecimal(x).compare(parseDecimal(y)), "%s and %s", x, y)
		if b.Sign() > 0 {
			require.Equal(t, a.Quo(a, b).IsInt(), parseDecimal(x).isMultipleOf(parseDecimal(y)), "%s / %s", x, y)
		}
	}
}

func TestMatcherAgreesWithRegexp(t *testing.T) {
	t.Parallel()
	source := rapid.StringMatching(`\^?((a|é|\.|\[ab\]|\(a\|b\*\)|\(\^a\|b\$\)|\\w)(\*|\+|\?|\{1,2\})?|\\b|\|){0,4}\$?`)
	input := rapid.StringMatching(`[abé \n]{0,5}`)
	var m matcher
	for seed := range 300 {
		p := compilePattern(source.Example(seed), new(maxPatternCost))
		oracle := regexp.MustCompile(p.source)
		for i := range 10 {
			s := input.Example(10*seed + i)
			require.Equal(t, oracle.MatchString(s), m.match(p, s, new(validationSteps(len(s)))), "%q on %q", p.source, s)
		}
	}
}
