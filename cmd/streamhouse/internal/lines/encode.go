package lines

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// encoder writes records in one format.
type encoder struct {
	header string
	record func(b *bytes.Buffer, r *client.Record)
}

// escaped returns an encoder that escapes control characters, so that a terminal does not interpret record contents.
func (e encoder) escaped() encoder {
	var raw bytes.Buffer
	return encoder{header: e.header, record: func(b *bytes.Buffer, r *client.Record) {
		raw.Reset()
		e.record(&raw, r)
		output.Escape(b, raw.Bytes())
	}}
}

func encoderFor(f output.Format, j *jsonEncoder) encoder {
	switch f {
	case output.JSON:
		return encoder{record: j.record}
	case output.Table:
		return encoder{
			header: fmt.Sprintf(tableLine, "PARTITION", "OFFSET", "TIME", "KEY", "VALUE"),
			record: encodeTable,
		}
	default:
		return encoder{record: (&valueEncoder{}).record}
	}
}

// valueEncoder writes one value per line. If a value came from a line without an LF, the encoder adds the LF only when
// another value follows.
type valueEncoder struct{ pendingLF bool }

func (e *valueEncoder) record(b *bytes.Buffer, r *client.Record) {
	if e.pendingLF {
		b.WriteByte('\n')
	}
	b.Write(r.Value)
	if e.pendingLF = isUnterminated(r); !e.pendingLF {
		b.WriteByte('\n')
	}
}

// recordJSON is one line of the output of -o json. Its field names are stable.
type recordJSON struct {
	Topic       string       `json:"topic"`
	Partition   int32        `json:"partition"`
	Offset      int64        `json:"offset"`
	Time        string       `json:"time"`
	TimestampMs int64        `json:"timestamp_ms"`
	Key         *string      `json:"key"`
	KeyBase64   string       `json:"key_base64,omitempty"`
	Value       *string      `json:"value"`
	ValueBase64 string       `json:"value_base64,omitempty"`
	Headers     []headerJSON `json:"headers,omitempty"`
	// TopicPartitions is in every line of consume, so that produce can tell from any line whether a copy would split keys.
	TopicPartitions int32 `json:"topic_partitions,omitempty"`
}

type headerJSON struct {
	Key         string  `json:"key"`
	Value       *string `json:"value"`
	ValueBase64 string  `json:"value_base64,omitempty"`
}

// textOrBase64 returns b as text if it is valid UTF-8, and as base64 otherwise. For nil it returns neither.
func textOrBase64(b []byte) (text *string, encoded string) {
	if b == nil {
		return nil, ""
	}
	if !utf8.Valid(b) {
		return nil, base64.StdEncoding.EncodeToString(b)
	}
	s := string(b)
	return &s, ""
}

// jsonEncoder writes the lines of -o json. partitions is the topic's partition count, or 0 if that is unknown.
type jsonEncoder struct{ partitions int32 }

func (e *jsonEncoder) record(b *bytes.Buffer, r *client.Record) { writeJSONLine(b, e.convert(r)) }

func (e *jsonEncoder) convert(r *client.Record) recordJSON {
	j := newRecordJSON(r)
	if e.partitions > 0 {
		e.partitions = max(e.partitions, r.Partition+1) // A followed topic can grow.
		j.TopicPartitions = e.partitions
	}
	return j
}

func newRecordJSON(r *client.Record) recordJSON {
	j := recordJSON{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Time: output.Time(r.Timestamp), TimestampMs: r.Timestamp.UnixMilli()}
	j.Key, j.KeyBase64 = textOrBase64(r.Key)
	j.Value, j.ValueBase64 = textOrBase64(r.Value)
	for _, h := range r.Headers {
		hj := headerJSON{Key: h.Key}
		hj.Value, hj.ValueBase64 = textOrBase64(h.Value)
		j.Headers = append(j.Headers, hj)
	}
	return j
}

func writeJSONLine(b *bytes.Buffer, v any) {
	enc := json.NewEncoder(b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // strings, numbers and validated JSON always encode
}

const tableLine = "%-9s  %-10s  %-24s  %-16s  %s\n"

func encodeTable(b *bytes.Buffer, r *client.Record) { writeRow(b, r, Cell(r.Key), Cell(r.Value)) }

func writeRow(b *bytes.Buffer, r *client.Record, key, value string) {
	fmt.Fprintf(b, tableLine, strconv.Itoa(int(r.Partition)), strconv.FormatInt(r.Offset, 10), output.Time(r.Timestamp), key, value)
}

// Cell formats bytes for a table cell. It quotes unprintable content, and returns a dash for nil.
func Cell(b []byte) string {
	if b == nil {
		return "-"
	}
	s := string(b)
	if strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) || !utf8.ValidString(s) {
		return strconv.Quote(s)
	}
	return s
}
