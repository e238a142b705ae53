//go:build nightly

package schemas_test

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/streamhouse/streamhouse/schema"
)

// avroGenerator writes a schema from a seed. Two generators with the same seed write the same schema, except for the
// choices that their noise changes. Each type has its own seed, so one change leaves the other types as they are.
type avroGenerator struct {
	noise *rand.Rand
	// changes is the probability that the noise replaces a choice, and mistakes that it adds something invalid.
	changes, mistakes float64
	// names holds the full names of the types so far, including the records that are still open.
	names []string
	// definitions holds the text of each complete named type.
	definitions []string
}

// avroChoices makes the choices for one type or field.
type avroChoices struct {
	*avroGenerator
	base *rand.Rand
}

func (g *avroGenerator) choices(seed uint64) avroChoices {
	return avroChoices{g, rand.New(rand.NewPCG(seed, 0))}
}

func (c avroChoices) number(n int) int {
	i := c.base.IntN(1 << 30)
	if c.noise.Float64() < c.changes {
		i = c.noise.IntN(n)
	}
	return i % n
}

func (c avroChoices) pick(options ...string) string { return options[c.number(len(options))] }

// orMistake usually returns text, and rarely one of the texts that a parser may have to reject.
func (g *avroGenerator) orMistake(text string, mistakes ...string) string {
	if g.noise.Float64() < g.mistakes {
		return mistakes[g.noise.IntN(len(mistakes))]
	}
	return text
}

// object joins the members that are not empty in a random order.
func (g *avroGenerator) object(members ...string) string {
	var present []string
	for _, member := range members {
		if member = g.orMistake(member, member, member, member, ""); member != "" {
			present = append(present, member)
		}
	}
	g.noise.Shuffle(len(present), func(i, j int) { present[i], present[j] = present[j], present[i] })
	separator := []string{",", ", ", ",\r\n\t", ", /* comment */ ", ", // comment\n"}[g.noise.IntN(5)]
	return "{" + strings.Join(present, separator) + g.orMistake("}", "}", "}", "}", ",}", "")
}

func (c avroChoices) doc() string {
	return c.pick("", "", "", `"doc":""`, `"doc":"plain"`, `"doc":7`, `"doc":null`,
		`"doc":"a\"b\\c\/d\b\f\n\r\t\u0000\u001f\u007f\u00e9é\u2028<>&\ud83d\ude00"`)
}

func (c avroChoices) property() string {
	random := fmt.Sprintf(`"random":%d.%de%d`, c.number(2000)-1000, c.number(100000), c.number(24)-14)
	return c.pick("", "", "", "", "", random, random, `"z":1,"a":2,"z":3`, `"avro.java.string":"String"`,
		`"floats":[1.0,1.50,1e2,1E-3,0.00099,9999999.0,1e7,-0.0,-0,4.9e-324,1.7976931348623157e308,0.1e1]`,
		`"nested":{"b":[null,true,{}],"a":{"y":9223372036854775807,"x":"\u00e9"}}`, `"empty":null`, `"items":"int"`)
}

// avroType returns a type, a valid default for it or the empty string, and the label that it has in a union.
func (g *avroGenerator) avroType(seed uint64, space string, depth int) (text, value, label string) {
	c := g.choices(seed)
	child := c.base.Uint64()
	kind := c.number(20)
	if depth == 0 && kind < 14 {
		kind = 19
	} else if depth > 3 {
		kind %= 13
	}
	switch {
	case kind < 8:
		return c.primitive()
	case kind < 10 && len(g.names) > 0:
		label = g.names[c.number(len(g.names))]
		text = label
		if c.number(2) == 0 {
			text = strings.TrimPrefix(label, space+".")
		}
		// A defined name inside an object is left out, because Parse accepts it and this version of Java does not.
		return g.orMistake(`"`+text+`"`, `"Missing"`, `{"type":"Missing"}`, `".`+text+`"`), "", label
	case kind < 12:
		return c.named("enum", space, func(string) (string, string) {
			symbols := c.pick(`"A"`, `"A","B"`, `"B","A","C"`, `"A","B","C","É"`)
			return `"symbols":[` + g.orMistake(symbols, `"A","A"`, `"A","1"`, `"A",""`, ``) + `]` +
				g.orMistake(c.pick("", `,"default":"A"`), `,"default":"Z"`, `,"default":1`), `"A"`
		})
	case kind < 13:
		return c.named("fixed", space, func(string) (string, string) {
			return `"size":` + g.orMistake(c.pick("0", "4", "12", "16"), "-1", "4.0", `"4"`, "2147483647") + c.pick("",
				`,"logicalType":"decimal","precision":5,"scale":2`, `,"logicalType":"uuid"`, `,"logicalType":"duration"`), `"abcd"`
		})
	case kind < 14:
		text, value, _ = g.avroType(child, space, depth+1)
		return g.object(`"type":"array"`, `"items":`+text, c.property(), c.doc()), "[" + value + "]", "array"
	case kind < 15:
		if text, value, _ = g.avroType(child, space, depth+1); value != "" {
			value = `"k":` + value
		}
		return g.object(`"type":"map"`, `"values":`+text, c.property()), "{" + value + "}", "map"
	case kind < 18:
		return c.union(child, space, depth)
	default:
		return c.named(c.pick("record", "record", "record", "error"), space, func(space string) (string, string) {
			return c.fields(child, space, depth)
		})
	}
}

func (c avroChoices) primitive() (text, value, label string) {
	label = c.pick("null", "boolean", "int", "int", "long", "long", "float", "double", "bytes", "string", "string")
	numbers := c.pick("1", "1.5", "-2e10", "1e-7", `"NaN"`, `"-Infinity"`, `" 1.5f"`, "12345678901234567890123")
	value = map[string]string{
		"null": "null", "boolean": "true", "int": "-2147483648", "long": "9223372036854775807", "float": numbers,
		"double": numbers, "bytes": `"\u00ff\u0000"`, "string": `"é\n"`,
	}[label]
	logical := map[string]string{
		"int":    `"logicalType":"` + c.pick("date", "time-millis", "timestamp-millis") + `"`,
		"long":   `"logicalType":"` + c.pick("time-micros", "timestamp-millis", "timestamp-micros", "timestamp-nanos", "local-timestamp-millis") + `"`,
		"bytes":  fmt.Sprintf(`"logicalType":"decimal","precision":%d,"scale":%d`, 3+c.number(9), c.number(5)),
		"string": `"logicalType":"uuid"`,
	}[label]
	text = c.pick(`"`+label+`"`, `"`+label+`"`, c.object(`"type":"`+label+`"`, c.doc(), c.property()), c.object(`"type":"`+label+`"`, logical))
	return c.orMistake(text, "1", "null", `{"type":`+text+`}`, `"Int"`), value, label
}

func (c avroChoices) union(seed uint64, space string, depth int) (text, value, label string) {
	var branches []string
	labels := map[string]bool{"union": true}
	if c.number(2) == 0 {
		branches, value, labels["null"] = []string{`"null"`}, "null", true
	}
	for i := range uint64(1 + c.number(3)) {
		names, definitions := len(c.names), len(c.definitions)
		branch, branchValue, branchLabel := c.avroType(seed+i, space, depth+1)
		if labels[branchLabel] && c.orMistake("", "keep") == "" {
			c.names, c.definitions = c.names[:names], c.definitions[:definitions]
			continue
		}
		branches, labels[branchLabel] = append(branches, branch), true
		if value == "" || c.number(4) == 0 {
			value = branchValue
		}
	}
	return "[" + strings.Join(branches, ",") + "]", value, "union"
}

func (c avroChoices) named(kind, space string, body func(space string) (members, value string)) (text, value, label string) {
	id := fmt.Sprint(c.base.IntN(3000))
	short := c.orMistake(c.pick("T", "T", "T", "Ü_")+id, "1a", "a-b", "", "int", "array", "Twice", "Twice", "𝐀")
	name, namespace := `"name":"`+short+`"`, ""
	switch own := c.orMistake(c.pick("a", "a.b", "c"), "a..b", "a-b", "1"); c.number(8) {
	case 0, 1:
		space, namespace = own, `"namespace":"`+own+`"`
	case 2:
		space, name, namespace = own, `"name":"`+own+"."+short+`"`, c.pick("", `"namespace":"ignored"`)
	case 3:
		space, namespace = "", `"namespace":""`
	}
	label = strings.TrimPrefix(space+"."+short, ".")
	// One list never has both "T" and ".T". Java prints both as "T", and drops the second one when it parses that text.
	aliases := c.pick("", "", `"aliases":[]`, `"aliases":["T#"]`, `"aliases":["Ü_#","a.T#","Ü_#"]`, `"aliases":["c.T#"]`, `"aliases":[".T#"]`)
	aliases = c.orMistake(strings.ReplaceAll(aliases, "#", id), `"aliases":"A"`, `"aliases":[1]`, `"aliases":["a-b"]`, `"aliases":["a-b.C"]`)
	doc, property := c.doc(), c.property()
	c.names = append(c.names, label)
	members, value := body(space)
	text = c.object(`"type":"`+kind+`"`, name, namespace, aliases, doc, property, members)
	c.definitions = append(c.definitions, text)
	return text, value, label
}

func (c avroChoices) fields(seed uint64, space string, depth int) (members, value string) {
	var fields, values []string
	complete := true
	for i := range uint64(c.number(5) + max(0, 2-depth)) {
		f := c.choices(seed + i)
		name := c.orMistake(fmt.Sprint(f.pick("f", "f", "f", "g"), i), "f0", "a b", "9", "")
		text, value, _ := c.avroType(f.base.Uint64(), space, depth+1)
		if len(c.definitions) > 0 {
			text = c.orMistake(text, c.definitions[c.noise.IntN(len(c.definitions))])
		}
		// Java converts a string to a number only if it is the whole default of a float or a double.
		if !strings.HasPrefix(text, `"`) {
			value = strings.NewReplacer(`"NaN"`, "0", `"-Infinity"`, "0", `" 1.5f"`, "0").Replace(value)
		}
		value = c.orMistake(value, "null", "1", "1.0", `"1"`, "2147483648", "[]", "[1]", "true")
		member := ""
		if f.number(2) == 0 && value != "" {
			member = `"default":` + value
		} else {
			complete = complete && value != ""
			values = append(values, `"`+name+`":`+strings.NewReplacer(`"NaN"`, "0", `"-Infinity"`, "0", `" 1.5f"`, "0").Replace(value))
		}
		other := map[byte]string{'f': "g"}[(name + " ")[0]]
		if other == "" {
			other = "f"
		}
		aliases := f.pick("", "", fmt.Sprintf(`"aliases":["%s%d"]`, other, i), `"aliases":["z","a b","z"]`)
		order := f.pick("", "", "", `"order":"ascending"`, `"order":"DESCENDING"`, `"order":"ignore"`)
		fields = append(fields, c.object(`"name":"`+name+`"`, `"type":`+text, member, f.doc(), f.property(),
			c.orMistake(aliases, `"aliases":["f0","f1"]`), c.orMistake(order, `"order":"up"`, `"order":1`)))
	}
	if len(fields) > 1 && c.number(20) == 0 {
		// The types of the last field are now used before their definitions.
		fields[0], fields[len(fields)-1] = fields[len(fields)-1], fields[0]
	}
	if complete {
		value = "{" + strings.Join(values, ",") + "}"
	}
	return `"fields":[` + strings.Join(fields, ",") + "]", value
}

// avroSource returns one of the two variants of the schema with the given seed.
func avroSource(seed, variant uint64) schema.Source {
	g := &avroGenerator{noise: rand.New(rand.NewPCG(seed, variant)), changes: []float64{0.003, 0.01, 0.03, 0.08}[seed%4]}
	source := schema.Source{Dependencies: []schema.Dependency{}, Lenient: seed%7 == 0}
	if seed%5 == 0 {
		for i := range uint64(2) {
			text, _, label := g.avroType(seed<<20+i+1, "", 0)
			source.Dependencies = append(source.Dependencies, schema.Dependency{Name: label, Text: text})
		}
	}
	if seed%9 == 0 {
		g.mistakes = 0.01
	}
	source.Text, _, _ = g.avroType(seed<<20, "", 0)
	source.Text += g.orMistake("", " \n", " x", "{}", " // comment")
	return source
}
