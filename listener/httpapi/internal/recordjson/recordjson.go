// Package recordjson decodes the records of a produce request from JSON or JSON Lines.
//
// The decoder rejects everything that it would otherwise have to drop or change: unknown and duplicate fields, invalid
// UTF-8, unpaired surrogates, and values that are not strings. It reads the input once and decodes strings in place, so
// the records alias the input, and a record without headers costs no allocation.
package recordjson

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// MaxRecords limits the records of a request. A record can be as short as "{}", so the size of the body alone would
	// allow millions of them.
	MaxRecords = 100_000
	// MaxHeaders limits the headers of all records of a request, for the same reason.
	MaxHeaders = 400_000
	// objectBytes estimates the memory for a record until its response is written, apart from its content.
	objectBytes = 320
	// NoPartition is the partition of a record that names none.
	NoPartition = -1
)

var (
	requestFields = []string{"records"}
	recordFields  = []string{"key", "value", "key_base64", "value_base64", "headers", "partition", "timestamp_ms"}
	headerFields  = []string{"key", "value", "value_base64"}

	byteOrderMark = []byte("\ufeff")

	errJoinedLines = errors.New("another record follows without a newline (LF); curl -d removes newlines, so use --data-binary")
)

// Request holds decoded records, and the partition of each.
type Request struct {
	Records    []record.Record
	Partitions []int32
}

// MemoryBytes estimates the memory that serving a body takes in addition to the body itself.
func MemoryBytes(body []byte) int { return maxObjects(body) * objectBytes }

// maxObjects returns an upper bound for the number of records in a valid body.
func maxObjects(body []byte) int { return min(bytes.Count(body, []byte("{")), MaxRecords) }

type decoder struct {
	scanner
	Request

	nowMs   int64
	headers int
}

func newDecoder(body []byte, nowMs int64) *decoder {
	n := maxObjects(body)
	return &decoder{Request: Request{make([]record.Record, 0, n), make([]int32, 0, n)}, nowMs: nowMs}
}

// Decode decodes a body of the form {"records":[...]}, and overwrites it. A record without a timestamp gets nowMs.
func Decode(body []byte, nowMs int64) (Request, error) {
	d := newDecoder(body, nowMs)
	d.data = bytes.TrimPrefix(body, byteOrderMark)
	err := d.object(requestFields, func(string) error { return d.array(d.record) })
	if err == nil {
		err = d.end()
	}
	if _, ok := errors.AsType[*pathError](err); err != nil && !ok {
		err = in("body", fmt.Errorf(`%w; send {"records":[{"value":"text"}]}, or one record per line with Content-Type: application/jsonl`, err))
	}
	if err != nil {
		return Request{}, toReason(err)
	}
	return d.result()
}

// DecodeLines decodes a body with one record on each line, and overwrites it. It skips blank lines.
func DecodeLines(body []byte, nowMs int64) (Request, error) {
	d, number := newDecoder(body, nowMs), 0
	for line := range bytes.Lines(body) {
		number++
		d.scanner = scanner{data: bytes.TrimPrefix(line, byteOrderMark)} // concatenated files can have one on any line
		if d.atEnd() {
			continue
		}
		err := d.record()
		switch {
		case err == nil && d.peek() == '{':
			err = errJoinedLines
		case err == nil:
			err = d.end()
		case errors.Is(err, errEndsEarly):
			err = fmt.Errorf("%w; each record must be on one line (jq -c)", errEndsEarly)
		}
		if err != nil {
			e := toReason(err)
			e.Message = fmt.Sprintf("line %d: %s", number, e.Message)
			return Request{}, e.With("line", strconv.Itoa(number))
		}
	}
	return d.result()
}

func (d *decoder) result() (Request, error) {
	if len(d.Records) == 0 {
		return Request{}, reason.Invalid("records", "must not be empty")
	}
	return d.Request, nil
}

func toReason(err error) *reason.Error {
	if e, ok := errors.AsType[*reason.Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*pathError](err); ok {
		return reason.Invalid(e.path, "%s", e.err)
	}
	return reason.Invalid("record", "%s", err)
}

func tooMany(what string, limit int) error {
	return reason.New(reason.RequestTooLarge, "the request has more than %d %s; split it into several requests", limit, what).With("limit", strconv.Itoa(limit))
}

func (d *decoder) record() error {
	if len(d.Records) == MaxRecords {
		return tooMany("records", MaxRecords)
	}
	r, partition := record.Record{TimestampMs: d.nowMs}, int64(NoPartition)
	err := d.object(recordFields, func(field string) (err error) {
		switch field {
		case "key", "key_base64":
			err = d.content(&r.Key, "key", field)
		case "value", "value_base64":
			err = d.content(&r.Value, "value", field)
		case "headers":
			err = d.array(func() error { return d.header(&r) })
		case "partition":
			partition, err = d.integer(math.MaxInt32)
		case "timestamp_ms":
			r.TimestampMs, err = d.integer(math.MaxInt64)
		}
		return err
	})
	d.Records, d.Partitions = append(d.Records, r), append(d.Partitions, int32(partition))
	return err
}

func (d *decoder) header(r *record.Record) error {
	if d.headers++; d.headers > MaxHeaders {
		return tooMany("headers", MaxHeaders)
	}
	var key, value []byte
	err := d.object(headerFields, func(field string) error {
		if field == "key" {
			return d.content(&key, "key", field)
		}
		return d.content(&value, "value", field)
	})
	if err == nil && key == nil {
		err = in("key", errors.New("must be set"))
	}
	r.Headers = append(r.Headers, record.Header{Key: string(key), Value: value})
	return err
}

// content decodes field, which is either name or its variant with the suffix _base64.
func (d *decoder) content(dst *[]byte, name, field string) error {
	if *dst != nil {
		return fmt.Errorf("only one of %s and %[1]s_base64 may be set", name)
	}
	if c := d.peek(); field == name && (c == '{' || c == '[') {
		return fmt.Errorf(`got %s; expected a string, so encode JSON as text, as in "%s":"{\"id\":1}" (tojson in jq)`, kindOf(c), name)
	}
	text, err := d.text()
	if err != nil || field == name {
		*dst = text
		return err
	}
	if *dst, err = base64.StdEncoding.AppendDecode([]byte{}, text); err != nil {
		return fmt.Errorf("%w; expected the standard alphabet (+ and /) with padding (=)", err)
	}
	return nil
}
