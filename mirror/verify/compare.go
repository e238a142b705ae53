package verify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxRemovedKeyBytes limits the memory for the keys of records that only one side has.
const maxRemovedKeyBytes = 8 << 20

// Stored is the result of one read of the copy.
type Stored struct {
	// Batches may include markers, which are then compared too.
	Batches []byte
	// Next is the offset at which to continue if there are no batches.
	Next int64
	// Manifest must not be older than the batches.
	Manifest *fsm.Partition
}

// Comparison compares ranges of one partition.
type Comparison struct {
	Source *source.Client
	Target source.FetchTarget
	// FetchBytes is the size of one fetch from the source.
	FetchBytes int
	// ReadCopy reads the copy at offset, or at its log start offset if that is higher.
	ReadCopy func(ctx context.Context, offset int64) (Stored, error)
	// Pages resolves the page references in the manifests that ReadCopy returns.
	Pages *page.Cache
	// Compacted means that either side may have removed records.
	Compacted bool
	// Queued means that the source may have deleted old records around the jobs that wait in a queue.
	Queued bool
	// CheckKeys requires a later record with the key of each record that one side has removed.
	CheckKeys bool
	// Enough may be nil. It ends a comparison early, but only after some progress.
	Enough func(fetchedBytes int) bool
	// Silent decides what follows when the source sends nothing for offsets that it should have. If it is nil, Compare
	// fails.
	Silent func(*source.SilenceError) Reaction
}

// Reaction is what a comparison does about a silent source.
type Reaction int

// The reactions.
const (
	// Fail ends the comparison with the error.
	Fail Reaction = iota
	// Retry fetches again, and requests fewer bytes, which slow storage may deliver in time.
	Retry
	// Believe treats the offsets as empty.
	Believe
)

// Result is the outcome of a comparison.
type Result struct {
	// Next is the offset of the difference, or else the first offset that was not compared.
	Next int64
	// Equal counts the records that both sides have, and Removed those that one side has removed.
	Equal, Removed int64
	// Difference is empty if there is none. It never quotes a record.
	Difference string
}

// run is the state of one call of Compare.
type run struct {
	*Comparison
	Result

	start, end   int64
	equalEnd     int64 // the offset after the newest record that both sides have
	ours, theirs side
	manifest     *fsm.Partition
	sourceEnd    int64 // the source's high watermark
	fetchedBytes int
	// readBytes is the size of the next fetch, and silence the error of the last one if it is being retried.
	readBytes int
	silence   error
	// removed holds the keys whose newest record so far is only on one side.
	removed         map[string]removal
	removedKeyBytes int
}

type removal struct {
	offset int64
	byCopy bool
}

// Compare compares the offsets from start up to but not including end, except those below either side's log start
// offset. If the source's last stable offset is below end, Compare fails unless the source's log itself ends below end,
// which is a difference. After an error, the result covers the offsets before it. ctx must have a deadline.
func (c *Comparison) Compare(ctx context.Context, start, end int64) (Result, error) {
	r := c.newRun(start, end)
	err := r.compareAll(ctx)
	if err == nil && r.Next == end && r.Difference == "" {
		r.checkRemoved()
	}
	return r.Result, err
}

func (c *Comparison) newRun(start, end int64) *run {
	return &run{Comparison: c, Result: Result{Next: min(start, end)}, start: start, end: end, readBytes: c.FetchBytes, removed: make(map[string]removal)}
}

// compareAll reads and compares both sides until the end, a difference, or Enough.
func (r *run) compareAll(ctx context.Context) error {
	for r.Next < r.end && r.Difference == "" {
		var err error
		switch {
		case min(r.theirs.end, r.ours.end) > r.Next:
			err = r.compareBelow(ctx, min(r.theirs.end, r.ours.end, r.end))
		case r.Next > r.start && r.Enough != nil && r.Enough(r.fetchedBytes):
			return nil
		case r.theirs.end <= r.Next:
			err = r.readSource(ctx)
		default:
			err = r.readCopy(ctx)
		}
		if errors.Is(err, ErrSourceEndsEarlier) {
			r.Difference = err.Error()
		} else if err != nil {
			return err
		}
	}
	return nil
}

// skipTo skips the offsets that one side has deleted.
func (r *run) skipTo(logStart int64) {
	if logStart > r.Next {
		r.Next = min(logStart, r.end)
		clear(r.removed) // The records that replaced them may be among the deleted ones.
	}
}

// compareBelow compares the offsets below end, which both sides have read.
func (r *run) compareBelow(ctx context.Context, end int64) error {
	for {
		if r.Next = min(r.ours.seek(r.Next), r.theirs.seek(r.Next), end); r.Next == end {
			return nil
		}
		ours, theirs := r.ours.at(r.Next), r.theirs.at(r.Next)
		if r.hasExpired(ours, theirs) {
			r.Removed++
			r.Next++
			continue
		}
		if ours.kind == absent && theirs.kind == committed {
			removed, err := r.copyMayHaveRemoved(ctx, theirs.Offset)
			if err != nil {
				return err
			}
			if removed {
				r.noteRemoved(&theirs.Record, true)
				r.Next++
				continue
			}
		}
		if difference := r.compare(ours, theirs); difference != "" {
			r.Difference = fmt.Sprintf("at offset %d, %s", r.Next, difference)
			return nil
		}
		r.Next++
	}
}

// hasExpired reports whether retention can explain that one side lacks the record at the next offset. The source does
// not tell which of its records have expired, but it marks those that it has lost with an offset gap.
func (r *run) hasExpired(ours, theirs entry) bool {
	if ours.kind == absent {
		return theirs.kind == committed && r.manifest.Expired().Contains(r.Next)
	}
	return r.Queued && ours.kind == committed && theirs.kind == absent && !r.theirs.gaps.Contains(r.Next)
}

// compare returns the difference between the entries at one offset, or "".
func (r *run) compare(ours, theirs entry) string {
	switch {
	case ours.kind == committed && theirs.kind == committed:
		if field := differingField(&ours.Record, &theirs.Record); field != "" {
			return "the records have different " + field
		}
		r.Equal, r.equalEnd = r.Equal+1, r.Next+1
		delete(r.removed, string(ours.Key))
	case ours.kind == marker && theirs.kind == marker:
		if differingField(&ours.Record, &theirs.Record) != "" {
			return "the transaction markers differ"
		}
	case ours.kind != absent && r.theirs.gaps.Skip(r.Next) > r.Next:
		return fmt.Sprintf("the source has the offset gap of a recovery or a forced promotion, but the copy has %s", ours.kind)
	case ours.kind == committed && theirs.kind == absent && r.Compacted:
		r.noteRemoved(&ours.Record, false)
	case ours.kind == committed || theirs.kind == committed || ours.kind == marker && theirs.kind == aborted:
		return fmt.Sprintf("the source has %s, but the copy has %s", theirs.kind, ours.kind)
	}
	return ""
}

// copyMayHaveRemoved reports whether compaction can explain that the copy lacks a record. A page reference cannot tell,
// because it always counts as merged.
func (r *run) copyMayHaveRemoved(ctx context.Context, offset int64) (bool, error) {
	if !r.Compacted && offset >= r.manifest.CompactedEnd {
		return false, nil
	}
	s, err := r.Pages.Find(ctx, r.manifest, offset)
	return s != nil && s.Merged(), err
}

func (r *run) noteRemoved(rec *record.Record, byCopy bool) {
	const bytesPerKey = 64
	r.Removed++
	delete(r.removed, string(rec.Key))
	if r.CheckKeys && rec.Key != nil && rec.Value != nil && r.removedKeyBytes < maxRemovedKeyBytes {
		r.removed[string(rec.Key)] = removal{rec.Offset, byCopy}
		r.removedKeyBytes += len(rec.Key) + bytesPerKey
	}
}

// checkRemoved finds the first record that a side has removed although it has no later record with the same key.
func (r *run) checkRemoved() {
	for _, m := range r.removed {
		who, end := "source", r.sourceEnd
		if m.byCopy {
			who, end = "copy", r.manifest.NextBase()
		}
		if end <= r.end && m.offset < r.Next {
			r.Next, r.Difference = m.offset, fmt.Sprintf("at offset %d, the %s has no record, although no later record has the same key", m.offset, who)
		}
	}
}

// differingField returns the name of the first field in which two records differ, in the plural, or "".
func differingField(a, b *record.Record) string {
	switch {
	case a.TimestampMs != b.TimestampMs:
		return "timestamps"
	case !sameBytes(a.Key, b.Key):
		return "keys"
	case !sameBytes(a.Value, b.Value):
		return "values"
	case !slices.EqualFunc(a.Headers, b.Headers, func(x, y record.Header) bool { return x.Key == y.Key && sameBytes(x.Value, y.Value) }):
		return "headers"
	}
	return ""
}

// sameBytes is like bytes.Equal, but distinguishes null from empty.
func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }
