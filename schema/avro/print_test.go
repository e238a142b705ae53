package avro_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// printedForms holds the forms of printer version 1. A normalized form that equals the canonical one is left out.
var printedForms = []struct{ text, canonical, normalized string }{
	{text: ` { "type" : "string", "doc": "dropped" } `, canonical: `"string"`},
	{text: "// comment\n[/* comment */\"null\", {\"values\":\"int\",\"type\":\"map\"}]", canonical: `["null",{"type":"map","values":"int"}]`},
	{
		text:       `{"scale":2,"type":"bytes","precision":9,"logicalType":"decimal","scale":3}`,
		canonical:  `{"type":"bytes","scale":3,"precision":9,"logicalType":"decimal"}`,
		normalized: `{"type":"bytes","logicalType":"decimal","precision":9,"scale":3}`,
	},
	{
		text:      `{"type":"int","p":[1.50,1e2,1e7,0.001,0.0009,-0,-0.0,5e-324,1e999,123456789012345678901]}`,
		canonical: `{"type":"int","p":[1.5,100.0,1.0E7,0.001,9.0E-4,0,-0.0,4.9E-324,"Infinity",123456789012345678901]}`,
	},
	{
		text:      `{"size":4,"doc":"\"\\\/\b\n\u001f\u00e9<\ud83d\ude00","name":"F","type":"fixed","aliases":[]}`,
		canonical: `{"type":"fixed","name":"F","doc":"\"\\/\b\n\u001Fé<😀","size":4}`,
	},
	{
		text:       `{"aliases":["a.Z","b.Y"],"p":{"b":1,"a":2},"default":"B","symbols":["B","A"],"name":"a.E","type":"enum"}`,
		canonical:  `{"type":"enum","name":"E","namespace":"a","symbols":["B","A"],"default":"B","p":{"b":1,"a":2},"aliases":["Z","b.Y"]}`,
		normalized: `{"type":"enum","name":"a.E","symbols":["B","A"],"default":"B","p":{"a":2,"b":1},"aliases":["a.Z","b.Y"]}`,
	},
	{
		text: `{"type":"error","name":"R","fields":[{"z":1,"a":2,"aliases":["y","x","y"],"order":"IGNORE","default":"1e1",` +
			`"doc":"","type":"double","name":"f"},{"name":"g","type":["null","int"],"default":1,"order":"ascending"}]}`,
		canonical: `{"type":"error","name":"R","fields":[{"name":"f","type":"double","doc":"","default":10.0,"order":"ignore",` +
			`"aliases":["y","x"],"z":1,"a":2},{"name":"g","type":["null","int"],"default":1}]}`,
		normalized: `{"type":"error","name":"R","fields":[{"name":"f","type":"double","doc":"","default":10.0,"order":"ignore",` +
			`"aliases":["x","y"],"a":2,"z":1},{"name":"g","type":["null","int"],"default":1}]}`,
	},
	{
		text: record("a.R", field("f", `"a.S"`), field("g", record("a.S")), field("h", record(".N"))),
		canonical: `{"type":"record","name":"R","namespace":"a","fields":[{"name":"f","type":{"type":"record","name":"S","fields":[]}},` +
			`{"name":"g","type":"S"},{"name":"h","type":{"type":"record","name":"N","namespace":"","fields":[]}}]}`,
		normalized: `{"type":"record","name":"a.R","fields":[{"name":"f","type":{"type":"record","name":"a.S","fields":[]}},` +
			`{"name":"g","type":"a.S"},{"name":"h","type":{"type":"record","name":"N","namespace":"","fields":[]}}]}`,
	},
	{
		text:      record("R", field("f", enumAB), field("g", enumAB)),
		canonical: record("R", field("f", enumAB), field("g", `"E"`)),
	},
}

func TestPrintedFormsAreStable(t *testing.T) {
	t.Parallel()
	const advice = "The registry compares stored schemas by these forms. If the change is intended, raise schema.PrinterVersion."
	for _, c := range printedForms {
		if c.normalized == "" {
			c.normalized = c.canonical
		}
		s := mustParse(t, c.text)
		assert.Equal(t, c.canonical, s.Canonical(), advice)
		assert.Equal(t, c.normalized, s.Normalized(), advice)
	}
}
