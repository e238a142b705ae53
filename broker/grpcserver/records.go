package grpcserver

import (
	"iter"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/protocodec"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// These are the field numbers of Record. A Header has the same numbers for its key and its value.
const (
	keyField       = 1
	valueField     = 2
	headersField   = 3
	timestampField = 4
)

// RecordList is a message that has a list of records. The codec leaves that list empty; see Records.
type RecordList interface {
	proto.Message
	GetRecords() []*streamhousev1.Record
}

func recordsField(m RecordList) protowire.Number {
	if _, ok := m.(*streamhousev1.TransactionWrite); ok {
		return 4
	}
	return 3
}

// decodeExceptRecords decodes all other fields, and keeps b as the message's unknown fields, where Records finds it.
func decodeExceptRecords(b []byte, m RecordList) error {
	field := recordsField(m)
	err := protocodec.DecodeFields(b, m, func(num protowire.Number, _ []byte) (bool, error) { return num == field, nil })
	m.ProtoReflect().SetUnknown(b)
	return err
}

// Records returns the records of a request that a guard has admitted. A record without a timestamp gets nowMs. The keys
// and values alias the request's buffer, and must not be used after the response.
//
// The records are decoded directly, because their generated structs would more than double the memory that they take.
// A large request of short records could then not be accepted.
func Records(m RecordList, nowMs int64) ([]record.Record, error) {
	encoded, field := m.ProtoReflect().GetUnknown(), recordsField(m)
	records := make([]record.Record, count(encoded, field))
	i := 0
	for b := range values(encoded, field) {
		records[i].TimestampMs = nowMs
		if err := decodeRecord(b, &records[i]); err != nil {
			return nil, err
		}
		i++
	}
	return records, nil
}

func decodeRecord(encoded []byte, r *record.Record) error {
	for b := encoded; len(b) > 0; {
		number, kind, value, n := consumeField(b)
		if n < 0 {
			return reason.Invalid("records", "%s", protowire.ParseError(n))
		}
		switch b = b[n:]; {
		case number == timestampField && kind == protowire.VarintType:
			ms, _ := protowire.ConsumeVarint(value)
			r.TimestampMs = int64(ms)
		case kind != protowire.BytesType:
		case number == keyField:
			r.Key = value
		case number == valueField:
			r.Value = value
		case number == headersField:
			if r.Headers == nil {
				r.Headers = make([]record.Header, 0, count(encoded, headersField))
			}
			key := lastValue(value, keyField)
			if !utf8.Valid(key) {
				return reason.Invalid("records.headers.key", "got %.64q; must be valid UTF-8", key)
			}
			r.Headers = append(r.Headers, record.Header{Key: string(key), Value: lastValue(value, valueField)})
		}
	}
	return nil
}

// values returns the values of a length-delimited field. The message must be well-formed, which measure ensures.
func values(message []byte, field protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for b := message; len(b) > 0; {
			number, kind, value, n := consumeField(b)
			if n < 0 || number == field && kind == protowire.BytesType && !yield(value) {
				return
			}
			b = b[n:]
		}
	}
}

func count(message []byte, field protowire.Number) (n int) {
	for range values(message, field) {
		n++
	}
	return n
}

// lastValue returns nil if the message lacks the field.
func lastValue(message []byte, field protowire.Number) (last []byte) {
	for value := range values(message, field) {
		last = value
	}
	return last
}
