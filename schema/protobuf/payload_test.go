package protobuf

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/streamhouse/streamhouse/schema"
)

const eventSchema = proto2 + `package p;
	import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto";
	message Event {
		optional int32 event_id = 1; optional string name = 2; optional Event next = 3; repeated fixed32 sums = 4;
		repeated Item items = 5; map<string, int64> counts = 6; optional google.protobuf.Any any = 7;
		optional group G = 8 { optional bool on = 1; }
		optional google.protobuf.Timestamp at = 9; repeated Color colors = 10; optional google.protobuf.Value value = 11;
		extensions 100;
		message A { message B { message C { optional bool c = 1; } } }
	}
	message Item { required string sku = 1; }
	enum Color { RED = 0; }
	extend Event { optional string note = 100; }`

// requireRoundTrip checks that a value, which is written as Decode writes it, survives encoding. It returns the payload.
func requireRoundTrip(t require.TestingT, s schema.Schema, message, value string) []byte {
	payload, err := s.Encode([]byte(value), message)
	require.NoError(t, err, value)
	require.NoError(t, s.Validate(payload))
	decoded, err := s.Decode(payload, len(value))
	require.NoError(t, err, value)
	require.Equal(t, value, string(decoded))
	_, err = s.Decode(payload, len(value)-1)
	require.ErrorIs(t, err, schema.ErrOutputTooLarge)
	return payload
}

func TestRoundTrips(t *testing.T) {
	t.Parallel()
	s := mustParse(t, eventSchema)
	for value, want := range map[string]string{
		`{}`:                            "\x00",
		`{"event_id":1,"name":"a  \n"}`: "\x00\x08\x01\x12\x04a  \n",
		`{"counts":{"a":"1","b":"2"}}`:  "\x00\x32\x05\x0a\x01a\x10\x01\x32\x05\x0a\x01b\x10\x02",
		`{"G":{"on":true}}`:             "\x00\x43\x08\x01\x44",
		`{"at":"1970-01-01T00:00:01Z"}`: "\x00\x4a\x02\x08\x01",
		`{"colors":["RED",7]}`:          "\x00\x50\x00\x50\x07",
		`{"value":null}`:                "\x00\x5a\x02\x08\x00",
		`{"[p.note]":"x"}`:              "\x00\xa2\x06\x01x",

		`{"any":{"@type":"t/p.Item","sku":"x"}}`:                       "\x00\x3a\x0f\x0a\x08t/p.Item\x12\x03\x0a\x01x",
		`{"any":{"@type":"t/Unknown","value":"CAE="}}`:                 "\x00\x3a\x0f\x0a\x09t/Unknown\x12\x02\x08\x01",
		`{"any":{"@type":"t/google.protobuf.BoolValue","value":true}}`: "\x00\x3a\x21\x0a\x1bt/google.protobuf.BoolValue\x12\x02\x08\x01",
	} {
		require.Equal(t, []byte(want), requireRoundTrip(t, s, "", value), value)
	}
	payload, err := s.Encode([]byte(`{"eventId": 1}`), "Event")
	require.NoError(t, err)
	require.Equal(t, []byte{0, 8, 1}, payload)
	require.Equal(t, []byte("\x02\x02\x0a\x01x"), requireRoundTrip(t, s, "p.Item", `{"sku":"x"}`))
	require.Equal(t, []byte("\x08\x00\x04\x00\x00\x08\x01"), requireRoundTrip(t, s, "Event.A.B.C", `{"c":true}`))
}

func TestRecordName(t *testing.T) {
	t.Parallel()
	s := mustParse(t, eventSchema)
	for _, c := range []struct{ name, payload, want string }{
		{"first message", "\x00\x08\x01", "p.Event"},
		{"first message in the long form", "\x02\x00", "p.Event"},
		{"second message", "\x02\x02", "p.Item"},
		{"nested message", "\x04\x00\x04", "p.Event.A"},
		{"map entries not counted", "\x04\x00\x00", "p.Event.G"},
		{"four indexes", "\x08\x00\x04\x00\x00", "p.Event.A.B.C"},
		{"no indexes", "\x08\x00\x12\x01x", "p.Event"},
		{"no indexes and no fields", "", "p.Event"},
	} {
		got, err := s.RecordName([]byte(c.payload))
		require.NoError(t, err, c.name)
		require.Equal(t, c.want, got, c.name)
	}
	require.ErrorIs(t, mustParse(t, proto3).Validate([]byte{0}), schema.ErrCannotValidate)
}

// nestedEvents returns an Event with the given depth.
func nestedEvents(depth int) string {
	var body []byte
	for range depth - 1 {
		body = protowire.AppendBytes([]byte{0x1a}, body)
	}
	return "\x00" + string(body)
}

func TestValidate(t *testing.T) {
	t.Parallel()
	s := mustParse(t, eventSchema)
	for _, c := range []struct{ name, payload, want string }{
		{"no indexes", "\x12\x01x", ""},
		{"unknown field and group", "\x00\x78\x01\x7b\x08\x01\x7c", ""},
		{"packed and not", "\x00\x22\x04abcd\x25abcd", ""},
		{"deepest", nestedEvents(maxPayloadDepth), ""},
		{"too deep", nestedEvents(maxPayloadDepth + 1), "nested more than 100 levels"},
		{"deep unknown groups", "\x00" + strings.Repeat("\x7b", 5000), "nested more than 100 levels"},
		{"index out of range", "\x02\x04", "message index 2"},
		{"nested index out of range", "\x04\x02\x00", "p.Item has no such nested message"},
		{"negative index", "\x02\x01", "valid message indexes"},
		{"truncated indexes", "\x04\x00", "valid message indexes"},
		{"wire type", "\x00\x10\x01", "field name: the wire type is 0, but the type string has the wire type 2"},
		{"extension", "\x00\xa2\x06\x02x", "field [p.note]"},
		{"required", "\x00\x2a\x00", "field items.sku: the required field is missing"},
		{"truncated string", "\x00\x12\x05ab", "field name: the value is truncated"},
		{"truncated varint", "\x00\x08\x80", "field event_id: the value is truncated"},
		{"truncated list", "\x00\x22\x03abc", "field sums: the value is truncated"},
		{"open group", "\x00\x43\x08\x01", "field G: the value is truncated"},
		{"end of no group", "\x00\x7c", "field 15"},
		{"field number 0", "\x00\x00\x00", "tag is truncated or corrupt"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, decodeErr := s.Decode([]byte(c.payload), 1<<20)
			for _, err := range []error{s.Validate([]byte(c.payload)), decodeErr} {
				if c.want == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, c.want)
				}
			}
		})
	}
}

func TestStringsThatAreNotUTF8(t *testing.T) {
	t.Parallel()
	const want = "field m.s: the string is not valid UTF-8"
	payload := []byte("\x00\x0a\x03\x12\x01\xff")
	for text, valid := range map[string]bool{
		proto2 + "message M { optional M m = 1; optional string s = 2; }":                          true,
		proto3 + "message M { M m = 1; string s = 2; }":                                            false,
		`edition = "2023"; message M { M m = 1; string s = 2; }`:                                   false,
		`edition = "2023"; message M { M m = 1; string s = 2 [features.utf8_validation = NONE]; }`: true,
	} {
		s := mustParse(t, text)
		if valid {
			require.NoError(t, s.Validate(payload), text)
		} else {
			require.ErrorContains(t, s.Validate(payload), want, text)
		}
		_, err := s.Decode(payload, 100)
		require.ErrorContains(t, err, want, text)
	}
}

func TestIndexesThatSkipMapEntries(t *testing.T) {
	t.Parallel()
	s := mustParse(t, proto3+"message M {"+numbered(3, "map<bool,bool> f%d=%[1]d;")+"message A {} message B {} }")
	name, err := s.RecordName([]byte{4, 0, 2})
	require.NoError(t, err)
	require.Equal(t, "M.B", name)
	_, err = s.RecordName([]byte{4, 0, 4})
	require.ErrorContains(t, err, "no such nested message")
}

func TestSizeEstimateCountsEnumNames(t *testing.T) {
	t.Parallel()
	enum := "enum E { Z" + strings.Repeat("N", 1000) + " = 0; A = 1; }"
	for _, c := range []struct {
		name, text, body string
		want             error
	}{
		{"package of the well-known types", "package google.protobuf; message M { repeated E e = 1; }", "\x08\x00", schema.ErrOutputTooLarge},
		{"map value", "message M { map<int32, E> e = 1; }", "\x0a\x02\x10\x00", schema.ErrOutputTooLarge},
		{"default map value", "message M { map<int32, E> e = 1; }", "\x0a\x00", schema.ErrOutputTooLarge},
		{"short map value", "message M { map<int32, E> e = 1; }", "\x0a\x04\x08\x01\x10\x01", nil},
	} {
		p := mustParse(t, proto3+c.text+enum).(*parsed)
		w := walker{measure: true, remaining: 500}
		require.ErrorIs(t, w.walk(p.types(), p.file.Messages().Get(0), []byte(c.body)), c.want, c.name)
	}
}

func TestRegisteredWellKnownTypes(t *testing.T) {
	t.Parallel()
	const prefix = proto2 + "package google.protobuf; message M { optional StringValue s = 1; } message StringValue "
	requireRoundTrip(t, mustParse(t, prefix+"{ optional string value = 1; }"), "", `{"s":"x"}`)
	for _, body := range []string{"{}", "{ optional StringValue value = 1; }", `{ optional string value = 1 [default = "x"]; }`} {
		s := mustParse(t, prefix+body)
		_, err := s.Decode([]byte("\x00\x0a\x00"), 100)
		require.ErrorContains(t, err, "StringValue differs from the well-known type", body)
		_, err = s.Encode([]byte(`{"s":"x"}`), "")
		require.ErrorContains(t, err, "StringValue differs from the well-known type", body)
	}
}

func TestDecodeLimitsWideOneofs(t *testing.T) {
	t.Parallel()
	s := mustParse(t, proto3+"message M { oneof o { bool b = 1;"+numbered(999, "bool f%d=%[1]d;")+"} }")
	requireRoundTrip(t, s, "", `{"b":true}`)
	_, err := s.Decode([]byte("\x00"+strings.Repeat("\x08\x01", 1000)), 1<<20)
	require.ErrorContains(t, err, "sets a oneof of 1000 fields too often")
}

func TestEncodeErrors(t *testing.T) {
	t.Parallel()
	s := mustParse(t, eventSchema)
	for _, c := range []struct{ value, message, want string }{
		{`{"name":"é","next":{"event_id":"x"}}`, "", "field next.event_id: "},
		{"{\"sums\":[1],\n\"next\":{\"items\":[{\"sku\":\"\"},5]}}", "", "field next.items: "},
		{`{"at":"noon"}`, "", "field at: "},
		{`{"typo":1}`, "", `unknown field "typo"`},
		{`{"items":[{}]}`, "", "field items.sku: the required field is missing"},
		{`{"name":`, "", "invalid p.Event"},
		{strings.Repeat(`{"next":`, 1000), "", "recursion depth"},
		{`{}`, "google.protobuf.Any", `declares no message "google.protobuf.Any"`},
	} {
		_, err := s.Encode([]byte(c.value), c.message)
		require.ErrorContains(t, err, c.want)
	}
}

func TestDecodeLimitsNestedAny(t *testing.T) {
	t.Parallel()
	var content []byte
	for range 1000 {
		content = protowire.AppendBytes([]byte("\x0a\x15t/google.protobuf.Any\x12"), content)
	}
	_, err := mustParse(t, eventSchema).Decode(protowire.AppendBytes([]byte{0, 0x3a}, content), 1<<20)
	require.ErrorContains(t, err, "too many Any messages")
}

// AllocsPerRun cannot run in parallel with other tests.
func TestAllocations(t *testing.T) {
	s, payload := sampleEvent(t)
	for _, p := range [][]byte{payload, payload[1:]} {
		require.NoError(t, s.Validate(p))
		require.Zero(t, testing.AllocsPerRun(10, func() { _ = s.Validate(p) }))
	}
	large := []byte("\x00" + strings.Repeat("\x2a\x02\x0a\x00", 10_000))
	require.Less(t, testing.AllocsPerRun(1, func() { _, _ = s.Decode(large, 1000) }), 100.0, "Decode must stop before it builds the message")
}

// sampleEvent returns a payload of about 1 KB.
func sampleEvent(tb testing.TB) (schema.Schema, []byte) {
	tb.Helper()
	s := mustParse(tb, eventSchema)
	payload, err := s.Encode([]byte(`{"event_id":7,"at":"2026-01-01T00:00:00Z","sums":[1,2,3],"counts":{"a":1},"items":[`+
		numbered(20, `{"sku":"a stock keeping unit with the number %d"},`)+`{"sku":""}]}`), "")
	require.NoError(tb, err)
	return s, payload
}

func BenchmarkValidate(b *testing.B) {
	s, payload := sampleEvent(b)
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	for b.Loop() {
		if err := s.Validate(payload); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkDecode(b *testing.B) {
	s, payload := sampleEvent(b)
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.Decode(payload, 1<<20); err != nil {
			b.Fatal(err)
		}
	}
}
