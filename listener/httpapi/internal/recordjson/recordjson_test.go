package recordjson

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

const now = 77

// wireRecord is a record for encoding/json, which serves as the reference.
type wireRecord struct {
	Key         *string      `json:"key,omitzero"`
	KeyBase64   []byte       `json:"key_base64,omitzero"`
	Value       *string      `json:"value"`
	ValueBase64 []byte       `json:"value_base64"`
	Headers     []wireRecord `json:"headers,omitzero"`
	Partition   *int32       `json:"partition,omitzero"`
	TimestampMs *int64       `json:"timestamp_ms,omitzero"`
}

func requestOf(records []wireRecord) (req Request) {
	content := func(text *string, binary []byte) []byte {
		if text != nil {
			return []byte(*text)
		}
		return binary
	}
	for _, w := range records {
		r, partition := record.Record{TimestampMs: now, Key: content(w.Key, w.KeyBase64), Value: content(w.Value, w.ValueBase64)}, int32(NoPartition)
		for _, h := range w.Headers {
			r.Headers = append(r.Headers, record.Header{Key: *h.Key, Value: content(h.Value, h.ValueBase64)})
		}
		if w.TimestampMs != nil {
			r.TimestampMs = *w.TimestampMs
		}
		if w.Partition != nil {
			partition = *w.Partition
		}
		req.Records, req.Partitions = append(req.Records, r), append(req.Partitions, partition)
	}
	return req
}

func randomRecord(rng *rand.Rand) (w wireRecord) {
	text := func() *string {
		pieces := []string{"a", "plain ASCII text", `"`, `\`, "\n", "\x00", "\x7f", "<", "ß", "€", "😀", "\u2028", "\ufffd", `\u0041`, "{"}
		var s string
		for range rng.IntN(12) {
			s += pieces[rng.IntN(len(pieces))]
		}
		return &s
	}
	switch rng.IntN(3) {
	case 0:
		w.Key, w.Value, w.Partition = text(), text(), new(rng.Int32())
	case 1:
		w.KeyBase64, w.ValueBase64, w.TimestampMs = []byte(*text()), []byte(*text()+"\xff"), new(rng.Int64())
	}
	for range rng.IntN(3) {
		w.Headers = append(w.Headers, wireRecord{Key: text(), Value: text()}, wireRecord{Key: text()})
	}
	return w
}

func TestRandomRecordsSurviveBothFormats(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var records []wireRecord
		var lines []byte
		for range 1 + rng.IntN(5) {
			records = append(records, randomRecord(rng))
			line, err := json.Marshal(records[len(records)-1])
			require.NoError(t, err)
			lines = append(append(lines, []string{"\n", "\r\n", "\n \r\n\n", "\n\ufeff"}[rng.IntN(4)]...), line...)
		}
		got, err := DecodeLines(lines, now)
		require.NoError(t, err)
		require.Equal(t, requestOf(records), got)

		body, err := json.MarshalIndent(map[string]any{"records": records}, "", "\t")
		require.NoError(t, err)
		got, err = Decode(body, now)
		require.NoError(t, err)
		require.Equal(t, requestOf(records), got)
	}
}

// invalidRecords maps a record to the start of its error, without the location of the record.
var invalidRecords = map[string]string{
	`{"key":"a","payload":"Ann"}`:           `: unknown field "payload"`,
	`{"Value":"a"}`:                         `: unknown field "Value"`,
	`{"value":null,"v\u0061lue":"b"}`:       `: duplicate field "value"`,
	`{"value":"","value_base64":""}`:        `.value_base64: only one of value and value_base64`,
	`{"key_base64":"","key":""}`:            `.key: only one of key and key_base64`,
	`{"value":{"id":1}}`:                    `.value: got an object; expected a string, so encode JSON as text`,
	`{"value":12}`:                          `.value: got "12}`,
	"{\"value\":\"Gr\xf6\xdfe\"}":           `.value: byte `,
	"{\"value\":\"\xed\xa0\x80\"}":          `.value: byte `,
	"{\"value\":\"a\tb\"}":                  `.value: byte `,
	`{"value":"\ud83d"}`:                    `.value: byte `,
	`{"value":"\ude00\ud83d"}`:              `.value: byte `,
	`{"value":"\x41"}`:                      `.value: byte `,
	`{"value_base64":"a"}`:                  `.value_base64: illegal base64`,
	`{"partition":-1}`:                      `.partition: got "-1}`,
	`{"partition":2147483648}`:              `.partition: got "2147483648}`,
	`{"timestamp_ms":1.5}`:                  `.timestamp_ms: got "1.5}`,
	`{"timestamp_ms":01}`:                   `.timestamp_ms: got "01}`,
	`{"headers":{"a":"b"}}`:                 `.headers: got "{`,
	`{"headers":[{"key":""},{"value":""}]}`: `.headers[1].key: must be set`,
	`{"value":"a",}`:                        `: got "}`,
	`null`:                                  `: got "null`,
}

func TestErrorsNameTheRecordAndTheField(t *testing.T) {
	for text, want := range invalidRecords {
		_, err := Decode([]byte(`{"records":[{},`+text+`]}`), now)
		require.ErrorContains(t, err, "records[1]"+want)
		require.Equal(t, reason.InvalidField, reason.Of(err).Reason)

		_, err = DecodeLines([]byte("{}\n\n"+text+"\n{}"), now)
		if want[0] == ':' {
			want = ".record" + want
		}
		require.ErrorContains(t, err, "line 3: "+want[1:])
		require.Equal(t, "3", reason.Of(err).Metadata["line"])
	}
}

func TestInvalidBodies(t *testing.T) {
	for body, want := range map[string]string{
		``:                                 "ends early",
		`{}`:                               "must not be empty",
		`{"records":[]}`:                   "must not be empty",
		`{"value":"a"}`:                    "Content-Type: application/jsonl",
		`[{"value":"a"}]`:                  `send {"records":`,
		`{"records":[{}]}{"records":[{}]}`: "nothing after the object",
		"{\"records\":[{}]}\x00":           "nothing after the object",
		`{"records":[{"value":"a`:          "ends within a string",
	} {
		_, err := Decode([]byte(body), now)
		require.ErrorContains(t, err, want, body)
	}
	for body, want := range map[string]string{"\n\r\n": "must not be empty", "{}{}": "line 1", "{\n}": "line 1"} {
		_, err := DecodeLines([]byte(body), now)
		require.ErrorContains(t, err, want, body)
	}
}

func TestTinyRecordsAreLimited(t *testing.T) {
	lines := strings.Repeat("{}\n", MaxRecords)
	_, err := DecodeLines([]byte(lines), now)
	require.NoError(t, err)
	for _, body := range []string{lines + "{}", `{"headers":[` + strings.Repeat(`{"key":""},`, MaxHeaders) + `{"key":""}]}`} {
		_, err = DecodeLines([]byte(body), now)
		require.Equal(t, reason.RequestTooLarge, reason.Of(err).Reason)
	}
}

func TestRecordsCostNoAllocations(t *testing.T) {
	body := []byte(`{"records":[{}` + strings.Repeat(`,{"key":"k","value":"{\"a\":\"ß\"}","partition":3,"timestamp_ms":1700000000000}`, 500) + "]}")
	require.Less(t, testing.AllocsPerRun(3, func() { _, _ = Decode(bytes.Clone(body), now) }), 10.0)
}

// Whatever the decoder accepts must be valid JSON, and must mean the same to encoding/json.
func FuzzDecode(f *testing.F) {
	f.Add(`{"key":"\ud83d\ude00\/\b\f\r\t\u00DF","value_base64":"/w==","headers":[{"key":"h","value":null}],"partition":0}`)
	for text := range invalidRecords {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		body := `{"records":[` + text + `]}`
		got, err := Decode([]byte(body), now)
		fromLines, linesErr := DecodeLines([]byte(text), now)
		if err != nil {
			require.NotEqual(t, reason.Internal, reason.Of(err).Reason)
			require.True(t, linesErr != nil || strings.ContainsAny(text, "\n\ufeff"), "only the decoder of lines accepts the record")
			return
		}
		var want struct{ Records []wireRecord }
		require.True(t, utf8.ValidString(body))
		require.NoError(t, json.Unmarshal([]byte(body), &want))
		require.Equal(t, requestOf(want.Records), got)
		if linesErr == nil {
			require.Equal(t, got, fromLines)
		}
	})
}
