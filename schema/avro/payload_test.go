package avro_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

// readableValues holds payloads and the JSON that stands for them in both directions.
var readableValues = []struct{ schema, payload, json string }{
	{`"null"`, "", `null`},
	{`"long"`, long(math.MinInt64), `-9223372036854775808`},
	{`"float"`, "\xcd\xcc\xcc\x3d", `0.1`},
	{`"double"`, "\x00\x00\x00\x00\x00\x00\xf8\x7f", `"NaN"`},
	{`"string"`, str("é\"\n\x1b\u009b\u2028😀"), `"é\"\n\u001B\u009B\u2028😀"`},
	{`"bytes"`, "a\x00\xff", `"a\u0000\u00FF"`},
	{record("R", field("a", `"boolean"`), field("b", enumAB)), "\x01" + long(1), `{"a":true,"b":"B"}`},
	{mapOf(array(`"null"`)), long(1) + str("k") + long(2) + "\x00\x00", `{"k":[null,null]}`},
	{`"bytes"`, "", `""`},
	{`{"type":"bytes","connect.name":"blob"}`, "\x02a", `"\u0002a"`},
	{record("R", field("a", `"bytes"`), field("b", decimal)), str("xy") + str("\xfb"), `{"a":"xy","b":-0.05}`},
	{linkedList, long(1) + long(0), `{"next":{"next":null}}`},
	{decimal, "\x04\xd2", `12.34`},
	{decimal, "\xfb", `-0.05`},
	{decimal, "\xff" + strings.Repeat("\x00", 8), `-184467440737095516.16`},
	{decimal, "", `""`},
	{`{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":5}`, "\xff\xff\x80", `-128`},
	{`{"type":"bytes","logicalType":"decimal","precision":1,"scale":2}`, "a", `"a"`},
	{`{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}`, "0123456789abcdef", `"30313233-3435-3637-3839-616263646566"`},
	{
		`{"type":"fixed","name":"F","size":12,"logicalType":"duration"}`, "\x01\x00\x00\x00\x02\x00\x00\x00\xff\xff\xff\xff",
		`{"months":1,"days":2,"milliseconds":4294967295}`,
	},
	{logical("int", "date"), long(-1), `"1969-12-31"`},
	{logical("int", "date"), long(math.MaxInt32), `2147483647`},
	{logical("int", "time-millis"), long(3_723_004), `"01:02:03.004"`},
	{logical("long", "time-micros"), long(-1), `-1`},
	{logical("long", "timestamp-millis"), long(-1), `"1969-12-31T23:59:59.999Z"`},
	{logical("long", "timestamp-nanos"), long(math.MinInt64), `"1677-09-21T00:12:43.145224192Z"`},
	{logical("long", "local-timestamp-micros"), long(1_700_000_000_000_001), `"2023-11-14T22:13:20.000001"`},
	{`["null","string","int"]`, long(2) + long(7), `7`},
	{`["int","long"]`, long(1) + long(7), `{"long":7}`},
	{`["string",` + enumAB + `]`, long(1) + long(0), `{"E":"A"}`},
	{`["string","float"]`, long(1) + "\x00\x00\x80\x7f", `{"float":"Infinity"}`},
	{`["float","string"]`, long(1) + str("NaN"), `"NaN"`},
	{`["int",` + mapOf(`"int"`) + `]`, long(1) + long(1) + str("int") + long(7) + "\x00", `{"map":{"int":7}}`},
	{`["int",` + record("R", field("int", `"int"`)) + `]`, long(1) + long(7), `{"R":{"int":7}}`},
}

func TestDecodeAndEncodeAreInverse(t *testing.T) {
	t.Parallel()
	for _, c := range readableValues {
		s := mustParse(t, c.schema)
		decoded, err := s.Decode([]byte(c.payload), len(c.json))
		require.NoError(t, err, c.json)
		assert.Equal(t, c.json, string(decoded))
		_, err = s.Decode([]byte(c.payload), len(c.json)-1)
		require.ErrorIs(t, err, schema.ErrOutputTooLarge, c.json)
		encoded, err := s.Encode([]byte(c.json), "")
		require.NoError(t, err, c.json)
		assert.Equal(t, c.payload, string(encoded), c.json)
	}
}

func TestEncodeAcceptsOtherNotations(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ schema, json, payload string }{
		{`["null","string"]`, `{"string":"a"}`, long(1) + str("a")},
		{`["null",` + record("a.R") + `]`, `{"a.R":{}}`, long(1)},
		{`"long"`, `9007199254740993.0`, long(1<<53 + 1)},
		{`"long"`, `-9.223372036854775808E+18`, long(math.MinInt64)},
		{array(`"int"`), `[-0.0,1200e-2,3e2]`, long(3) + long(0) + long(12) + long(300) + "\x00"},
		{`["null","int"]`, `7.00`, long(1) + long(7)},
		{`["null",` + logical("long", "timestamp-millis") + `]`, `1.7e12`, long(1) + long(1.7e12)},
		{`["long","float"]`, `2.0`, long(1) + "\x00\x00\x00\x40"},
		{`["int","long"]`, `2147483648`, long(1) + long(1<<31)},
		{`[` + record("A", field("a", `"int"`)) + `,` + record("B", field("b", `"int"`)) + `]`, `{"b":1}`, long(1) + long(1)},
		{`["null",` + mapOf(`"int"`) + `]`, `{"map":1}`, long(1) + long(1) + str("map") + long(1) + "\x00"},
		{`["null",` + logical("int", "date") + `]`, `3`, long(1) + long(3)},
		{logical("long", "timestamp-millis"), `"1970-01-01T01:00:01+01:00"`, long(1000)},
		{decimal, `"12.340"`, "\x04\xd2"},
		{decimal, `1e-2`, "\x01"},
		{decimal, `"\u0004\u00d2"`, "\x04\xd2"},
		{record("R", field("a", `"int"`), field("b", `"int"`)), `{"b":2,"a":1}`, long(1) + long(2)},
		{record("R", field("a", decimal, `"default":"1"`), field("b", `["null","int"]`, `"default":5`)), `{}`, str("1") + long(1) + long(5)},
	} {
		encoded, err := mustParse(t, c.schema).Encode([]byte(c.json), "")
		require.NoError(t, err, c.json)
		assert.Equal(t, c.payload, string(encoded), c.json)
	}
}

func TestEncodeNamesTheField(t *testing.T) {
	t.Parallel()
	order := record("R", field("items", array(`["null",`+record("Item", field("count", `"int"`))+`]`)))
	for _, c := range []struct{ schema, json, want string }{
		{order, `{"items":[null,{"count":"1"}]}`, `field "items[1].count": the value is "1"; expected the type int`},
		{order, `{"items":[{}]}`, `field "items[0].count": the field is missing and has no default`},
		{order, `{"items":[7]}`, `field "items[0]": the value is 7; expected the type union ["null", "Item"]`},
		{order, `{"itmes":[]}`, `field "itmes": record "R" has no such field`},
		{order, `{"items":`, `line 1, column 10`},
		{mapOf(enumAB), `{"k":"C"}`, `field "k": the value is "C"; expected one of ["A", "B"]`},
		{record("R", field("a", enumAB, `"default":"C"`)), `{}`, `field "a": the field is missing, and its default cannot be used`},
		{`"int"`, `1.5`, "expected the type int"},
		{`"long"`, `1.0000000000000000001`, "expected the type long"},
		{`"long"`, `1e9999`, "expected the type long"},
		{`["null","int"]`, `2147483648.0`, "expected the type int"},
		{`"float"`, `1e39`, "outside the range of a float"},
		{`"string"`, "\"\xff\"", "not valid UTF-8"},
		{`"bytes"`, `"€"`, "U+0000 to U+00FF"},
		{`{"type":"fixed","name":"F","size":2}`, `"a"`, "has 1 bytes; expected 2"},
		{decimal, `0.001`, "more than 2 decimal places"},
		{decimal, `1e28`, "exceeds the precision of 30 digits"},
		{logical("int", "date"), `"31.12.2024"`, `expected a date such as "2024-12-31"`},
		{logical("int", "time-millis"), `"00:00:00.0001"`, "more precise than a time-millis"},
		{logical("long", "timestamp-nanos"), `"2300-01-01T00:00:00Z"`, "outside the range"},
		{linkedList, strings.Repeat(`{"next":`, 1001) + "null" + strings.Repeat("}", 1001), "nested more than 1000 levels"},
		{
			`[` + record("A", field("a", `["A","B"]`)) + `,` + record("B", field("a", `["A","B"]`)) + `]`,
			strings.Repeat(`{"a":`, 60) + "1" + strings.Repeat("}", 60), "too complex to encode",
		},
	} {
		_, err := mustParse(t, c.schema).Encode([]byte(c.json), "")
		require.ErrorContains(t, err, c.want)
	}
}

func TestValidateNamesTheCause(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ schema, payload, want string }{
		{`"int"`, "\x00\x00", "the value ends after 1 bytes, but the payload has 2"},
		{`"int"`, long(1 << 31), "does not fit in an int"},
		{`"long"`, strings.Repeat("\xff", 11), "does not fit in a long"},
		{`"boolean"`, "\x02", "expected 0 or 1"},
		{`"double"`, "1234567", "the payload ends after 7 bytes"},
		{`["bytes"]`, long(0) + long(-1), "the length at byte 1 is -1"},
		{`["bytes"]`, long(0) + long(math.MaxInt64), "but 0 bytes remain"},
		{enumAB, long(2), "the enum symbol at byte 0 has the index 2"},
		{`["null"]`, long(-1), "the union branch at byte 0 has the index -1"},
		{record("R", field("a", array(`"string"`))), long(2) + str("") + str("\xff"), `field "a[1]": the string at byte 2 is not valid UTF-8`},
		{array(`"int"`), long(-1) + long(2) + "\x00\x00", "has 1 bytes, but announces 2"},
		{array(`"int"`), long(math.MinInt64), "invalid number of items"},
		{mapOf(`"null"`), long(math.MaxInt64), "announces 9223372036854775807 items"},
		{array(record("R", field("a", `"null"`))), long(math.MaxInt64) + "\x00", "array items that take no bytes"},
		{array(`"null"`), long(1<<20) + long(1) + "\x00", "array items that take no bytes"},
		{linkedList, strings.Repeat(long(1), 1000) + "\x00", "nested more than 1000 levels"},
		{record("R", field("a", `"R"`)), "", "nested more than 1000 levels"},
	} {
		s := mustParse(t, c.schema)
		require.ErrorContains(t, s.Validate([]byte(c.payload)), c.want)
		_, err := s.Decode([]byte(c.payload), 1<<20)
		require.ErrorContains(t, err, c.want)
	}
}

func TestValidateLimitsRecordsThatTakeNoBytes(t *testing.T) {
	t.Parallel()
	chain := []string{record("T0", field("a", `"int"`))}
	for i := range 100 {
		chain = append(chain, record(fmt.Sprint("T", i+1), field("a", fmt.Sprintf(`"T%d"`, i))))
	}
	s := mustParse(t, array(`"T100"`), chain...)
	require.NoError(t, s.Validate([]byte(long(1)+"\x00\x00")))
	require.ErrorContains(t, s.Validate(append([]byte(long(1000)), make([]byte, 1001)...)), "nested records for each byte")
}

func TestBlocksWithSizes(t *testing.T) {
	t.Parallel()
	decoded, err := mustParse(t, array(`"int"`)).Decode([]byte(long(-2)+long(2)+long(1)+long(2)+long(1)+long(3)+"\x00"), 100)
	require.NoError(t, err)
	assert.JSONEq(t, "[1,2,3]", string(decoded))
}

// order returns a typical record of about 1 KB.
func order(tb testing.TB) (schema.Schema, []byte) {
	tb.Helper()
	item := record("Item", field("sku", `"string"`), field("title", `"string"`), field("count", `"int"`), field("price", decimal),
		field("weight", `["null","double"]`))
	s := mustParse(tb, record("Order", field("id", `"long"`), field("time", logical("long", "timestamp-millis")), field("state", enumAB),
		field("note", `["null","string"]`), field("items", array(item)), field("tags", mapOf(`"string"`))))
	items := repeat(12, func(i int) string {
		return fmt.Sprintf(`{"sku":"SKU-%08d","title":"A product with a title of the usual length","count":%d,"price":19.99,"weight":0.25}`, i, i)
	})
	payload, err := s.Encode(fmt.Appendf(nil, `{"id":123456789012,"time":"2024-05-06T07:08:09.123Z","state":"A","note":%q,"items":[%s],`+
		`"tags":{"channel":"web","region":"eu-west"}}`, strings.Repeat("note ", 28), items), "")
	require.NoError(tb, err)
	require.InDelta(tb, 1024, len(payload), 50)
	return s, payload
}

func TestValidateDoesNotAllocate(t *testing.T) {
	s, payload := order(t)
	var err error
	assert.Zero(t, testing.AllocsPerRun(100, func() { err = s.Validate(payload) }))
	require.NoError(t, err)
}

func BenchmarkValidate(b *testing.B) {
	s, payload := order(b)
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	for b.Loop() {
		if err := s.Validate(payload); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkDecode(b *testing.B) {
	s, payload := order(b)
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.Decode(payload, 1<<20); err != nil {
			b.Fatal(err)
		}
	}
}
