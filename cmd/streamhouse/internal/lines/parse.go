package lines

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/schema"
)

// noTimestampMs is the timestamp of a record that a Kafka client wrote without one.
const noTimestampMs = -1

// The fields of a record and of a header. The last four of a record come from the HTTP API and the console.
var (
	contentFields = []string{"key", "key_base64", "value", "value_base64", "headers"}
	recordFields  = slices.Concat(contentFields, []string{
		"time", "timestamp_ms", "topic", "partition", "offset", "topic_partitions", "export_records", "more",
		"size_bytes", "truncated", "key_decoded", "value_decoded",
	})
	headerFields = []string{"key", "value", "value_base64"}
)

// timeLayouts are the accepted forms of the field "time": RFC 3339, and the forms in which DuckDB and PostgreSQL write
// a time with a zone.
var timeLayouts = []string{time.RFC3339, time.DateTime + "Z07", time.DateTime + "Z07:00", time.DateTime + "Z07:00:00"}

var (
	// ErrBlank is returned by ParseRecord for a blank line, which the caller should skip.
	ErrBlank = errors.New("blank line")
	// ErrNoRecord is returned by ParseRecord, together with the line's Origin, for a line that only ends an export.
	ErrNoRecord = errors.New("line without a record")
)

// InvalidError reports a line that cannot be turned into a record.
type InvalidError struct {
	Line int64
	// Problem completes the sentence "line N ...".
	Problem string
}

// Error names the line and the cause.
func (e *InvalidError) Error() string { return fmt.Sprintf("line %d %s", e.Line, e.Problem) }

// Origin says where a record was read. Its numbers are not validated.
type Origin struct {
	Topic string
	// Partition is valid if HasPartition is set, and Offset if HasOffset is set.
	Partition, Offset       int64
	HasPartition, HasOffset bool
	// Partitions is the topic's partition count, or 0 if the line does not state it.
	Partitions int64
	// More says that the line is part of an export and not its last one. Last says that it is the last one.
	More, Last bool
	// Records is the number of records in the export up to and including this line. It is valid if HasRecords is set.
	Records    int64
	HasRecords bool
	// FromAPI is set for a record in the form of the HTTP API, which the console saves.
	FromAPI bool
	// NewKey is set if an encoder has given the key another schema ID than the one that it was read with.
	NewKey bool
}

// ParseRecord parses a record as jsonEncoder or the HTTP API writes it. Every field is optional, and a key without a
// value is a tombstone. The fields that describe where and how the record was read do not affect it. A line is rejected
// if any other part of it would be dropped or changed.
//
// A key or a value that has an encoder is a JSON value, as consume --decode writes it.
func (e Encoders) ParseRecord(line []byte, number int64) (r *client.Record, origin Origin, err error) {
	line = bytes.TrimPrefix(line, []byte("\ufeff")) // concatenated files can have a byte order mark on any line
	if len(bytes.TrimSpace(line)) == 0 {
		return nil, origin, ErrBlank
	}
	r, err = e.parseRecord(line, &origin)
	if errors.Is(err, ErrNoRecord) {
		return nil, origin, err
	}
	if mismatch, ok := errors.AsType[*mismatchError](err); ok {
		return nil, origin, &InvalidError{number, mismatch.Error()}
	}
	if err != nil {
		return nil, origin, &InvalidError{number, "is not a record in the format of consume -o json: " + err.Error()}
	}
	return r, origin, nil
}

func (e Encoders) parseRecord(line []byte, origin *Origin) (*client.Record, error) {
	if err := checkSyntax(line); err != nil {
		return nil, err
	}
	o, err := parseObject(bytes.TrimSpace(line), e.fields())
	if unknownErr, ok := errors.AsType[*unknownFieldError](err); ok && slices.Contains(decodedFields, string(unknownErr.name)) {
		return nil, errors.New("it was written by consume --decode; encode it with --value-subject and --key-subject")
	}
	if unknownErr, ok := errors.AsType[*unknownFieldError](err); ok {
		return nil, fmt.Errorf("%w; use --input lines to store each line as a value", unknownErr)
	}
	if err != nil {
		return nil, err
	}
	if *origin, err = parseOrigin(o); err != nil {
		return nil, err
	}
	if origin.Last && !origin.HasPartition && !origin.HasOffset && o.allNull("time", "timestamp_ms") && o.allNull(contentFields...) {
		return nil, ErrNoRecord // A database that rewrites the line adds the other fields as null.
	}
	if len(o) > 0 && !o.hasAny(contentFields...) {
		return nil, errors.New("JSON object has no key, value or headers field; use --input lines to store each line as a value")
	}
	if err := checkReading(o); err != nil {
		return nil, err
	}
	r := &client.Record{}
	if r.Key, err = parseEncoded(o, "key", e.Key); err != nil {
		return nil, err
	}
	origin.NewKey = encodes(o, "key", e.Key) && !hasSchemaID(r.Key, o["key_schema_id"])
	if r.Value, err = parseEncoded(o, "value", e.Value); err != nil {
		return nil, err
	}
	if r.Headers, err = parseHeaders(o["headers"]); err != nil {
		return nil, err
	}
	// An encoded key or value starts with its ID, but a header from the original record would take precedence.
	r.Headers = slices.DeleteFunc(r.Headers, func(h client.Header) bool {
		return h.Key == schema.KeyHeader && encodes(o, "key", e.Key) || h.Key == schema.ValueHeader && encodes(o, "value", e.Value)
	})
	if r.Timestamp, err = parseTimestamp(o); err != nil {
		return nil, err
	}
	return r, nil
}

func parseOrigin(o object) (origin Origin, err error) {
	topic, err := o.text("topic")
	if err != nil {
		return origin, err
	}
	origin.Topic = string(topic)
	if origin.Partition, origin.HasPartition, err = o.integer("partition"); err != nil {
		return origin, err
	}
	if origin.Partitions, _, err = o.integer("topic_partitions"); err != nil {
		return origin, err
	}
	if origin.Records, origin.HasRecords, err = o.integer("export_records"); err != nil {
		return origin, err
	}
	more, inExport, err := o.boolean("more")
	if err != nil {
		return origin, err
	}
	origin.More, origin.Last = more, inExport && !more
	if _, origin.FromAPI, err = o.integer("size_bytes"); err != nil {
		return origin, err
	}
	if offset := o["offset"]; !isNull(offset) && offset[0] == '"' { // The HTTP API writes an offset as a string.
		if origin.Offset, err = strconv.ParseInt(string(offset[1:len(offset)-1]), 10, 64); err == nil {
			origin.HasOffset = true
			return origin, nil
		}
	}
	origin.Offset, origin.HasOffset, err = o.integer("offset")
	return origin, err
}

// checkReading checks the fields in which the HTTP API says how it has read a record. The decoded forms are ignored,
// because the line also has the stored bytes.
func checkReading(o object) error {
	truncated, _, err := o.boolean("truncated")
	if err != nil {
		return err
	}
	if truncated {
		return errors.New("it is truncated; read the record again without max_value_bytes")
	}
	for _, part := range []string{"key", "value"} {
		if !o.allNull(part+"_decoded") && o.allNull(part, part+"_base64") {
			return fmt.Errorf(`it has the field "%s_decoded", but not the stored bytes in %[1]q or "%[1]s_base64"`, part)
		}
	}
	return nil
}

// parseContent decodes the field name, or its variant with the suffix "_base64". It is the inverse of textOrBase64.
func parseContent(o object, name string) ([]byte, error) {
	text, err := o.text(name)
	if err != nil {
		return nil, err
	}
	encoded, err := o.text(name + "_base64")
	if err != nil {
		return nil, err
	}
	if encoded == nil || len(encoded) == 0 && o.hasAny(name) {
		return text, nil
	}
	decoded, err := base64.StdEncoding.AppendDecode([]byte{}, encoded)
	if err != nil {
		return nil, fmt.Errorf("field %q: %w", name+"_base64", err)
	}
	if len(text) > 0 && !bytes.Equal(text, decoded) {
		return nil, fmt.Errorf("fields %q and %q differ: remove one of them", name, name+"_base64")
	}
	return decoded, nil
}

func parseHeaders(list json.RawMessage) ([]client.Header, error) {
	if isNull(list) {
		return nil, nil
	}
	if list[0] != '[' {
		return nil, fmt.Errorf(`field "headers" is %s, expected an array such as [{"key":"name","value":"text"}]`, kindOf(list))
	}
	var all []client.Header
	if len(list) > decodecost.MinCountedBytes { // A growing slice of empty headers would take too much memory.
		count := 0
		for range split(list) {
			count++
		}
		all = slices.Grow(all, count)
	}
	for element := range split(list) {
		h, err := parseHeader(element)
		if err != nil {
			return nil, fmt.Errorf("header %d: %w", len(all)+1, err)
		}
		all = append(all, h)
	}
	return all, nil
}

func parseHeader(element json.RawMessage) (client.Header, error) {
	o, err := parseObject(element, headerFields)
	if err != nil {
		return client.Header{}, err
	}
	key, err := o.text("key")
	if err != nil {
		return client.Header{}, err
	}
	value, err := parseContent(o, "value")
	return client.Header{Key: string(key), Value: value}, err
}

// parseTimestamp returns the record's timestamp. If the record has none, it returns the zero time, which makes the
// producer use the current time.
func parseTimestamp(o object) (time.Time, error) {
	ms, hasMs, err := o.integer("timestamp_ms")
	if err != nil {
		return time.Time{}, err
	}
	text, err := o.text("time")
	if err != nil {
		return time.Time{}, err
	}
	t := time.UnixMilli(ms)
	switch {
	case len(text) == 0 && ms == 0: // encoders write 0 for a field that is not set
		return time.Time{}, nil
	case len(text) > 0 && (!hasMs || string(text) != output.Time(t)):
		if t, err = parseTime(string(text), t, hasMs); err != nil {
			return time.Time{}, err
		}
		if ms != 0 && t.UnixMilli() != ms {
			return time.Time{}, errors.New(`fields "time" and "timestamp_ms" differ: remove one of them`)
		}
	}
	if t.UnixMilli() == noTimestampMs {
		return time.Time{}, nil
	}
	return t, nil
}

// parseTime parses the field "time". A time without a zone is accepted only if it shows the field "timestamp_ms", which
// is stamp, in some zone.
func parseTime(text string, stamp time.Time, hasStamp bool) (time.Time, error) {
	for _, layout := range timeLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	wall, err := time.Parse(time.DateTime, strings.Replace(text, "T", " ", 1))
	if err != nil || !hasStamp {
		return time.Time{}, fmt.Errorf(`field "time" is %.64q, expected a time with a zone, such as 2026-01-02T15:04:05Z`, text)
	}
	if zone := wall.Sub(stamp).Abs(); zone <= 14*time.Hour && zone%(15*time.Minute) == 0 {
		return stamp, nil
	}
	return wall, nil
}
