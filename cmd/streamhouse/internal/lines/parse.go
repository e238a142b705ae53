package lines

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/schema"
)

// noTimestampMs is the timestamp of a record that a Kafka client wrote without one.
const noTimestampMs = -1

// The fields of recordJSON and headerJSON.
var (
	recordFields = []string{
		"key", "key_base64", "value", "value_base64", "headers", "time", "timestamp_ms", "topic", "partition", "offset", "topic_partitions",
	}
	headerFields = []string{"key", "value", "value_base64"}
)

// ErrBlank is returned by ParseRecord for a blank line, which the caller should skip.
var ErrBlank = errors.New("blank line")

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
	// Partition is valid if HasPartition is set.
	Partition    int64
	HasPartition bool
	// Partitions is the topic's partition count, or 0 if the line is not part of an export.
	Partitions int64
}

// ParseRecord parses a record as jsonEncoder writes it. Every field is optional, and a key without a value is a
// tombstone. The fields topic, partition, topic_partitions and offset describe where the record was read, and do not
// affect it. A line is rejected if any other part of it would be dropped or changed.
//
// A key or a value that has an encoder is a JSON value, as consume --decode writes it.
func (e Encoders) ParseRecord(line []byte, number int64) (r *client.Record, origin Origin, err error) {
	line = bytes.TrimPrefix(line, []byte("\ufeff")) // concatenated files can have a byte order mark on any line
	if len(bytes.TrimSpace(line)) == 0 {
		return nil, origin, ErrBlank
	}
	r, err = e.parseRecord(line, &origin)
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
	if len(o) > 0 && !o.hasAny("key", "key_base64", "value", "value_base64", "headers") {
		return nil, errors.New("JSON object has no key, value or headers field; use --input lines to store each line as a value")
	}
	if *origin, err = parseOrigin(o); err != nil {
		return nil, err
	}
	r := &client.Record{}
	if r.Key, err = parseEncoded(o, "key", e.Key); err != nil {
		return nil, err
	}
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

// parseOrigin also checks the types of topic and offset. These fields are ignored, so any other content in them would
// be lost silently.
func parseOrigin(o object) (origin Origin, err error) {
	if _, err = o.text("topic"); err != nil {
		return origin, err
	}
	if origin.Partition, origin.HasPartition, err = o.integer("partition"); err != nil {
		return origin, err
	}
	if origin.Partitions, _, err = o.integer("topic_partitions"); err != nil {
		return origin, err
	}
	_, _, err = o.integer("offset")
	return origin, err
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
		if t, err = time.Parse(time.RFC3339, string(text)); err != nil {
			return time.Time{}, fmt.Errorf(`field "time" is %.64q, expected a time such as 2026-01-02T15:04:05Z`, text)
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
