package copier

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/storage/record"
)

// All message formats have their number at the same position.
const (
	magicPosition = 16
	currentMagic  = 2
)

// chunk holds the batches that the copy stores for the offsets from base up to but not including end.
type chunk struct {
	base, end int64
	batches   []record.Batch
	// sparse means that the source had no record at some of the offsets.
	sparse bool
}

// convert returns the chunk for a response to a committed fetch at offset. It modifies the batches in place. After a bad
// batch, it returns a *fault together with the chunk before that batch. whole means that the broker had to send the
// first batch in full.
func convert(p *kmsg.FetchResponseTopicPartition, offset int64, maxBatchBytes int, whole bool) (chunk, error) {
	c := chunk{base: offset, end: offset}
	aborts := newAbortFilter(p.AbortedTransactions)
	for data := p.RecordBatches; len(data) > 0 && c.end < p.LastStableOffset; whole = false {
		b, rest, err := record.ParseForeign(data)
		switch {
		case errors.Is(err, record.ErrTruncated) && !whole:
			return c, nil // The broker cuts a response at its size limit.
		case err != nil && len(data) > magicPosition && data[magicPosition] < currentMagic:
			err = fmt.Errorf("%w; to keep its records, such as the live keys of a compacted topic, copy the topic with MirrorMaker instead", err)
		case err != nil:
		case b.NextOffset() > p.LastStableOffset:
			return c, nil // The outcome of its transaction may be unknown.
		case b.BaseOffset() < c.end && c.end > offset:
			err = fmt.Errorf("the offsets decrease to %d", b.BaseOffset())
		default:
			err = c.add(b, aborts.drops(b), maxBatchBytes)
		}
		if err != nil {
			return c, badBatch(c.end, err)
		}
		data = rest
	}
	return c, nil
}

func badBatch(offset int64, err error) error {
	if e, ok := errors.AsType[*record.TooLargeError](err); ok && e.Limit < record.MaxDecompressedBytes {
		err = fmt.Errorf("%w; raise --max-request-bytes on all nodes", err)
	}
	return faultf(fsm.FaultBadBatch, "the source's batch at offset %d cannot be stored: %v", offset, err)
}

// add extends the chunk to the end of a batch, and keeps the batch if a consumer needs it.
func (c *chunk) add(b record.Batch, aborted bool, maxBatchBytes int) error {
	end := b.NextOffset()
	// Some brokers use control batches that end no transaction.
	foreignControl := b.Control() && (!b.Transactional() || b.ProducerID() < 0)
	sparse := b.BaseOffset() > c.end || int64(b.NumRecords()) < end-b.BaseOffset() || foreignControl || b.Control() && b.ProducerID() == record.FillerProducerID
	if end > c.end && !aborted && !foreignControl && b.NumRecords() > 0 {
		if err := b.Adopt(maxBatchBytes); err != nil {
			return err
		}
		trimmed, err := b.TrimBefore(c.end)
		if err != nil {
			return err
		}
		if trimmed != nil {
			c.batches = append(c.batches, trimmed)
		}
	}
	c.end, c.sparse = max(c.end, end), c.sparse || sparse && end > c.end
	return nil
}

// offsetGaps returns the offset gaps of the source that end in the chunk. A fetch in a gap returns its filler, so a gap
// is never split between chunks.
func (c *chunk) offsetGaps() (gaps offsetset.Set) {
	from := c.base
	for _, b := range c.batches {
		switch n := b.GapLength(); n {
		case 0:
		case record.MaxGapLength: // The gap may be longer than its filler can say.
			gaps.Add(from, b.NextOffset())
		default:
			gaps.Add(max(from, b.NextOffset()-n), b.NextOffset())
		}
		from = b.NextOffset()
	}
	return gaps
}

// abortFilter finds the aborted batches of one response. The response lists the aborted transactions that overlap it,
// including those that began before it, so no state passes from one response to the next.
type abortFilter struct {
	later  []kmsg.FetchResponseTopicPartitionAbortedTransaction // sorted by first offset
	active map[int64]bool                                       // by producer id
}

func newAbortFilter(aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction) abortFilter {
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	return abortFilter{later: aborted, active: make(map[int64]bool)}
}

// drops reports whether a batch holds aborted records. It must see every batch, in order.
func (f *abortFilter) drops(b record.Batch) bool {
	for ; len(f.later) > 0 && f.later[0].FirstOffset < b.NextOffset(); f.later = f.later[1:] {
		f.active[f.later[0].ProducerID] = true
	}
	if !b.Transactional() || !f.active[b.ProducerID()] {
		return false
	}
	if b.Aborts() {
		delete(f.active, b.ProducerID())
	}
	return !b.Control()
}
