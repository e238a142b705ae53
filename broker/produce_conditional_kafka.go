package broker

import (
	"strconv"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// ExpectedOffsetHeader is the record header with which a Kafka client makes its write conditional, on topics that set
// fsm.ConfigConditionalAppend. Its value is the offset that the record must get, as decimal text.
const ExpectedOffsetHeader = "streamhouse-expected-offset"

// expectedBaseOffset returns the base offset at which every record of a validated batch gets the offset that its
// ExpectedOffsetHeader names. It returns nil if no record has the header, and an error if no such base offset exists.
func expectedBaseOffset(batch record.Batch) (*int64, error) {
	var base *int64
	index := int64(0)
	invalid := func(format string, args ...any) error {
		return reason.New(reason.CorruptBatch, "header %s of record %d: "+format, append([]any{ExpectedOffsetHeader, index}, args...)...)
	}
	for r, err := range batch.All() {
		if err != nil {
			return nil, reason.Of(err)
		}
		for _, h := range r.Headers {
			if h.Key != ExpectedOffsetHeader {
				continue
			}
			parsed, err := strconv.ParseUint(string(h.Value), 10, 63)
			offset := int64(parsed) //nolint:gosec // at most 63 bits
			switch {
			case err != nil:
				return nil, invalid("got %.40q; must be an offset from 0 to 2^63-1 as decimal text", h.Value)
			case offset < index:
				return nil, invalid("offset %d is too low for the record's position in its batch", offset)
			case base != nil && *base != offset-index:
				return nil, invalid("offset %d contradicts an earlier header, which makes the batch start at offset %d; the records of a batch get consecutive offsets", offset, *base)
			}
			base = new(offset - index)
		}
		index++
	}
	return base, nil
}
