package lines

import (
	"bytes"
	"encoding/json"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/decodecost/costtest"
)

var acceptedLines = map[string]client.Record{
	// The lines of DuckDB, in several zones and without one.
	`{"key":"k","time":"2001-09-09 01:46:40.317+00","timestamp_ms":1000000000317}`: {Key: []byte("k"), Timestamp: time.UnixMilli(1e12 + 317)},
	`{"key":"k","time":"2001-09-09 07:16:40+05:30","more":true}`:                   {Key: []byte("k"), Timestamp: time.UnixMilli(1e12)},
	`{"key":"k","time":"2001-09-08 21:46:40","timestamp_ms":1000000000000}`:        {Key: []byte("k"), Timestamp: time.UnixMilli(1e12)},
	`{"key":null,"value":null,"partition":0,"more":false}`:                         {},
	// A line of the console.
	`{"offset":"7","value_base64":"/w==","headers":[],"size_bytes":1,"value_decoded":{"json":"1"}}`: {Value: []byte{0xff}},

	`{}`:                                   {},
	`{"key":"gone"}`:                       {Key: []byte("gone")},
	"\ufeff { \"Value\" : \"a,b:}\" }\t\r": {Value: []byte("a,b:}")},
	`{"value":"\ud83d\ude00 \\ud800 \ufffd \""}`:          {Value: []byte("😀 \\ud800 \ufffd \"")},
	`{"key":"","value_base64":""}`:                        {Key: []byte{}, Value: []byte{}},
	`{"value":null,"value_base64":"","headers":null}`:     {},
	`{"value":"","value_base64":"/w=="}`:                  {Value: []byte{0xff}},
	`{"value":"hi","value_base64":"aGk="}`:                {Value: []byte("hi")},
	`{"key":"k","time":"2001-09-09T03:46:40+02:00"}`:      {Key: []byte("k"), Timestamp: time.UnixMilli(1e12)},
	`{"key":"k","timestamp_ms":0}`:                        {Key: []byte("k")},
	`{"key":"k","timestamp_ms":-1}`:                       {Key: []byte("k")},
	`{"headers":[ {"key":"h"} , {"key":"h","value":""}]}`: {Headers: []client.Header{{Key: "h"}, {Key: "h", Value: []byte{}}}},
}

var rejectedLines = map[string]string{
	`{"value":"a","time":"2001-09-09 01:46:40"}`:                              "expected a time with a zone",
	`{"value":"a","time":"2001-09-09 01:47:40","timestamp_ms":1000000000000}`: `fields "time" and "timestamp_ms" differ`,
	`{"value":"a","size_bytes":9,"truncated":true}`:                           "it is truncated",
	`{"key":"k","value_decoded":{"json":"1"}}`:                                "but not the stored bytes",
	`{"value":"a","more":"no"}`:                                               `field "more" is a string`,
	`{"topic":"t","more":true}`:                                               "has no key, value or headers field",

	`{"sku":7,"price":3}`:                                          `unknown field "sku" (the fields are key, `,
	`{"key":"k","body":"b"}`:                                       "use --input lines",
	`{"\u001b[2J":1}`:                                              `unknown field "\x1b[2J"`,
	`{"topic":"news","offset":3}`:                                  "JSON object has no key, value or headers field",
	`{"value":"a","VALUE":"b"}`:                                    `duplicate field "value"`,
	`{"key":null,"k\u0065y":"b"}`:                                  `duplicate field "key"`,
	`{"value":"a","value_base64":"Yg=="}`:                          `fields "value" and "value_base64" differ`,
	`{"key":"a","key_base64":"Yg=="}`:                              `fields "key" and "key_base64" differ`,
	`{"value_base64":"*"}`:                                         `field "value_base64": illegal base64`,
	`{"value":{"a":[1]}}`:                                          `field "value" is an object, expected a string`,
	`{"key":17}`:                                                   `field "key" is a number`,
	`{"value":"a","topic":{"b":1}}`:                                `field "topic" is an object`,
	`{"value":"a","offset":"far"}`:                                 `expected a 64-bit integer`,
	`{"value":"a","topic_partitions":"6"}`:                         `field "topic_partitions" is`,
	`{"value":"a","time":"noon"}`:                                  `field "time" is "noon"`,
	`{"value":"a","time":"2026-01-01T00:00:00Z","timestamp_ms":5}`: `fields "time" and "timestamp_ms" differ`,
	`{"headers":{"a":"b"}}`:                                        `field "headers" is an object`,
	`{"headers":[{"key":"a"},{"name":"b"}]}`:                       `header 2: unknown field "name"`,
	`{"headers":[{"key":"a","key":"b"}]}`:                          `header 1: duplicate field "key"`,
	`{"headers":[{"key":"\udc00"}]}`:                               `header 1: field "key" has the unpaired surrogate \udc00`,
	`{"headers":[null]}`:                                           "header 1: it is null, expected an object",
	`{"value":"\ud83d"}`:                                           `unpaired surrogate \ud83d`,
	`{"value":"\ud83d\u0041"}`:                                     `unpaired surrogate \ud83d`,
	"{\"value\":\"caf\xe9\"}":                                      "byte 14 (0xE9) is not valid UTF-8",
	"\xff\xfe{\x00}\x00":                                           "UTF-16",
	"{\x00}\x00":                                                   "UTF-16",
	`{"value":"a"} {"value":"b"}`:                                  "after the JSON value",
	"{\"value\":\"a\"}\r{\"value\":\"b\"}":                         `unexpected "\r{`,
	`{"value":"a"},`:                                               `unexpected ","`,
	`[{"value":"a"}]`:                                              "JSON array",
	`[`:                                                            "JSON array",
	`{`:                                                            "does not end on this line",
	`null`:                                                         "it is null",
	"```json":                                                      "Markdown",
	"{“value”:1}":                                                  "at byte 2: unexpected character U+201C",
	"{\"value\":\u00a0\"a\"}":                                      "unexpected character U+00A0",
	`{'value':1}`:                                                  "invalid JSON at byte 2",
}

func requireSameRecord(t *testing.T, want, got *client.Record, line string) {
	t.Helper()
	require.Equal(t, want.Key, got.Key, line)
	require.Equal(t, want.Value, got.Value, line)
	require.Equal(t, want.Headers, got.Headers, line)
	require.Equal(t, want.Timestamp.UnixMilli(), got.Timestamp.UnixMilli(), line)
}

func TestParseRecordAccepts(t *testing.T) {
	for line, want := range acceptedLines {
		got, _, err := Encoders{}.ParseRecord([]byte(line), 1)
		require.NoError(t, err, line)
		requireSameRecord(t, &want, got, line)
	}
	for _, line := range []string{"", "\r", " \t", "\ufeff", "\ufeff\r"} {
		_, _, err := Encoders{}.ParseRecord([]byte(line), 1)
		require.ErrorIs(t, err, ErrBlank)
	}
}

func TestParseRecordFindsTheEndOfAnEmptyExport(t *testing.T) {
	for _, nulls := range []string{"", `,"partition":null,"offset":null,"time":null,"key":null,"value":null,"headers":null`} {
		_, origin, err := Encoders{}.ParseRecord([]byte(`{"topic":"t","topic_partitions":3,"more":false`+nulls+"}"), 1)
		require.ErrorIs(t, err, ErrNoRecord)
		require.Equal(t, Origin{Topic: "t", Partitions: 3, Last: true}, origin)
	}
}

func TestParseRecordNamesLineAndCause(t *testing.T) {
	for line, cause := range rejectedLines {
		_, _, err := Encoders{}.ParseRecord([]byte(line), 41)
		require.ErrorContains(t, err, "line 41 ", line)
		require.ErrorContains(t, err, cause, line)
	}
}

func TestParseRecordInvertsEncodeJSON(t *testing.T) {
	rng := rand.New(rand.NewPCG(29, 1))
	pieces := []string{"a", `"`, `\`, `\ud800`, ",", ":", "{", "]", "\n", "\x00", "\u2028", "\ufeff", "\ufffd", "😀", "\xff"}
	random := func(pieces []string) []byte {
		if rng.IntN(6) == 0 {
			return nil
		}
		b := []byte{}
		for range rng.IntN(6) {
			b = append(b, pieces[rng.IntN(len(pieces))]...)
		}
		return b
	}
	for range 2000 {
		want := &client.Record{
			Topic: "t", Offset: rng.Int64(), Key: random(pieces), Value: random(pieces), Timestamp: time.UnixMilli(rng.Int64() >> rng.IntN(64)),
		}
		for range rng.IntN(3) {
			want.Headers = append(want.Headers, client.Header{Key: string(random(pieces[:len(pieces)-1])), Value: random(pieces)})
		}
		var line bytes.Buffer
		want.Partition = rng.Int32N(100)
		e := jsonEncoder{partitions: rng.Int32N(2) * (want.Partition + 1 + rng.Int32N(3))}
		e.record(&line, want)
		got, origin, err := Encoders{}.ParseRecord(line.Bytes(), 1)
		require.NoError(t, err, line.String())
		requireSameRecord(t, want, got, line.String())
		origin.More = false
		require.Equal(t, Origin{
			Topic: "t", Partition: int64(want.Partition), HasPartition: true, Offset: want.Offset, HasOffset: true, Partitions: int64(e.partitions),
		}, origin)
	}
}

func TestExportRejectsAHeaderNameThatItWouldChange(t *testing.T) {
	r := &client.Record{Partition: 2, Offset: 7, Headers: []client.Header{{Key: "a\xff"}}}
	sink := NewSink(output.Pipe{W: io.Discard}, output.JSON, 0, false, nil)
	require.NoError(t, sink.Add(t.Context(), r))
	sink.Export("t")
	require.ErrorContains(t, sink.Add(t.Context(), r), `partition 2, offset 7: the header name "a\xff" is not valid UTF-8`)
}

// For every accepted line, the key and value must match what encoding/json decodes.
func FuzzParseRecord(f *testing.F) {
	for line := range acceptedLines {
		f.Add([]byte(line))
	}
	for line := range rejectedLines {
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		got, _, err := Encoders{}.ParseRecord(line, 1)
		if err != nil {
			return
		}
		var want struct {
			Key, Value string
			Headers    []any
		}
		require.NoError(t, json.Unmarshal(bytes.TrimPrefix(line, []byte("\ufeff")), &want))
		require.True(t, want.Key == "" || want.Key == string(got.Key))
		require.True(t, want.Value == "" || want.Value == string(got.Value))
		require.Len(t, got.Headers, len(want.Headers))
	})
}

func TestLongInvalidLinesTakeLittleMemory(t *testing.T) {
	object := []byte("{" + strings.Repeat(`"":0,`, 1<<18) + `"":0}`)
	costtest.RequireProportional(t, len(object), func() {
		_, err := parseObject(object, headerFields)
		require.ErrorContains(t, err, "unknown field")
	})
	list := []byte("[" + strings.Repeat("[],", 1<<18) + "0]")
	costtest.RequireProportional(t, len(list), func() {
		_, err := parseHeaders(list)
		require.ErrorContains(t, err, "header 1")
	})
}
