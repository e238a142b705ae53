package verify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// maxExpansion limits the decompressed size of a fetch to a multiple of its size. Only its last batch may exceed that.
	maxExpansion = 4
	// minReadBytes is the size to which fetches shrink while the source is silent.
	minReadBytes = 32 << 10
	// silencePause separates the fetches from a source that is silent without waiting.
	silencePause = 100 * time.Millisecond
)

// ErrSourceEndsEarlier means that the source's log ends before the copy does.
var ErrSourceEndsEarlier = errors.New("the source has lost records")

// kind says what a side has at an offset.
type kind string

const (
	absent    kind = "no record"
	committed kind = "a record"
	aborted   kind = "an aborted record"
	marker    kind = "a transaction marker"
)

type entry struct {
	record.Record

	kind kind
}

// side holds the entries that were read from the source or the copy.
type side struct {
	entries []entry
	end     int64          // the side has no other entries below this offset
	pending []record.Batch // read from the copy, but not decoded yet
	gaps    offsetset.Set  // the offset gaps that end below end
}

// seek drops the entries below offset, and returns the offset of the next one.
func (s *side) seek(offset int64) int64 {
	for ; len(s.entries) > 0; s.entries = s.entries[1:] {
		if s.entries[0].Offset >= offset {
			return s.entries[0].Offset
		}
	}
	return math.MaxInt64
}

func (s *side) at(offset int64) entry {
	if s.seek(offset) == offset {
		return s.entries[0]
	}
	return entry{kind: absent}
}

// add appends an entry, unless it is a marker that only stands in for removed records.
func (s *side) add(r record.Record, k kind, producerID int64) {
	switch {
	case k == marker && producerID == record.FillerProducerID:
		s.gaps.Add(r.Offset+1-record.GapBefore(r.Value), r.Offset+1)
	case k != marker || producerID >= 0:
		s.entries = append(s.entries, entry{r, k})
	}
}

// readCopy decodes the copy's next batch.
func (r *run) readCopy(ctx context.Context) error {
	s := &r.ours
	if s.entries, s.gaps = nil, nil; len(s.pending) == 0 {
		stored, err := r.ReadCopy(ctx, r.Next)
		if err == nil {
			s.pending, err = record.SplitStored(stored.Batches)
		}
		if err != nil {
			return fmt.Errorf("read the copy at offset %d: %w", r.Next, err)
		}
		if len(s.pending) == 0 && stored.Next <= r.Next {
			return fmt.Errorf("the copy ends at offset %d; expected %d", stored.Next, r.end)
		}
		r.manifest, s.end = stored.Manifest, stored.Next
		if r.skipTo(r.manifest.LogStart); len(s.pending) == 0 {
			return nil
		}
	}
	b, k := s.pending[0], committed
	if b.Control() {
		k = marker
	}
	for rec, err := range b.All() {
		if err != nil {
			return fmt.Errorf("decode the copy's batch at offset %d: %w", b.BaseOffset(), err)
		}
		s.add(rec, k, b.ProducerID())
	}
	s.pending, s.end = s.pending[1:], b.NextOffset()
	return nil
}

// readSource fetches and decodes the source's next batches.
func (r *run) readSource(ctx context.Context) error {
	p, logStart, err := r.fetch(ctx, r.Next, r.readBytes)
	if silence, ok := errors.AsType[*source.SilenceError](err); ok && r.Silent != nil {
		return r.react(ctx, silence, err)
	}
	if err != nil && ctx.Err() != nil && r.silence != nil {
		return r.silence // It is why the time ran out.
	}
	if r.silence = nil; p == nil {
		r.skipTo(logStart)
		return err
	}
	r.sourceEnd = p.HighWatermark
	r.fetchedBytes += len(p.RecordBatches)
	if len(p.RecordBatches) > 0 {
		r.theirs, err = decode(p, r.Next, r.FetchBytes*maxExpansion)
	} else if err = r.CheckEnd(ctx, r.end); err == nil {
		err = source.Errorf("the source's last stable offset is %d, and has not reached offset %d again", p.LastStableOffset, r.end)
	}
	return err
}

// react handles the error of a fetch, which wraps silence.
func (r *run) react(ctx context.Context, silence *source.SilenceError, err error) error {
	switch r.Silent(silence) {
	case Believe:
		r.theirs, r.sourceEnd = side{end: silence.End}, silence.End
		return nil
	case Retry:
		if r.silence, r.readBytes = err, max(r.readBytes/2, minReadBytes); pause.For(ctx, silencePause) == nil {
			return nil
		}
	case Fail:
	}
	return err
}

// CheckEnd returns an error that wraps ErrSourceEndsEarlier if the source's log ends below end. The high watermark cannot
// show that, because it lags on a new leader. But a leader rejects a fetch only if its log does not reach the offset.
func (c *Comparison) CheckEnd(ctx context.Context, end int64) error {
	_, _, err := c.fetch(ctx, end, 1)
	if _, silent := errors.AsType[*source.SilenceError](err); silent {
		return nil // The leader has reported a last stable offset above end.
	}
	return err
}

// fetch returns either the source's batches at offset, or its log start offset if that is higher.
func (c *Comparison) fetch(ctx context.Context, offset int64, maxBytes int) (_ *kmsg.FetchResponseTopicPartition, logStart int64, _ error) {
	t := c.Target
	t.Offset = offset
	p, err := c.Source.FetchOne(ctx, t, maxBytes)
	if err == nil {
		return p, 0, nil
	}
	if !errors.Is(err, kerr.OffsetOutOfRange) {
		return nil, 0, err
	}
	starts, err := c.Source.LogStarts(ctx, t)
	if err != nil {
		return nil, 0, err
	}
	if start := starts[t.TopicPartition]; start.Err != nil || start.Offset > offset {
		return nil, start.Offset, start.Err
	}
	return nil, 0, fmt.Errorf("%w: its log ends below offset %d, which the copy has reached", ErrSourceEndsEarlier, offset)
}

// decode returns the entries of a response from offset on. It stops after it has decompressed maxBytes.
func decode(p *kmsg.FetchResponseTopicPartition, offset int64, maxBytes int) (side, error) {
	opts := kgo.ProcessFetchPartitionOpts{KeepControlRecords: true, Offset: offset, IsolationLevel: kgo.ReadUncommitted()}
	all, end := kgo.ProcessFetchPartition(opts, p, &decompressor{maxBytes}, nil)
	if end <= offset { // An error in a later batch is left to the fetch that starts with it.
		if all.Err == nil {
			all.Err = record.ErrTruncated
		}
		return side{}, source.Errorf("decode the source's batch at offset %d: %w", offset, all.Err)
	}
	visible := all
	if len(p.AbortedTransactions) > 0 {
		opts.IsolationLevel = kgo.ReadCommitted()
		visible, _ = kgo.ProcessFetchPartition(opts, p, &decompressor{maxBytes}, nil)
	}
	s := side{end: end, entries: make([]entry, 0, len(all.Records))}
	for _, r := range all.Records {
		k := aborted
		if len(visible.Records) > 0 && visible.Records[0].Offset == r.Offset {
			k, visible.Records = committed, visible.Records[1:]
		}
		if r.Attrs.IsControl() {
			k = marker
		}
		rec := record.Record{Offset: r.Offset, TimestampMs: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			rec.Headers = append(rec.Headers, record.Header(h))
		}
		s.add(rec, k, r.ProducerID)
	}
	return s, nil
}

// decompressor fails once it has produced a number of bytes.
type decompressor struct{ remainingBytes int }

// Decompress implements kgo.Decompressor.
func (d *decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.remainingBytes <= 0 {
		return nil, record.ErrTooLarge
	}
	out, err := record.Decompress(record.Compression(codec), src, record.MaxDecompressedBytes)
	d.remainingBytes -= len(out)
	return out, err
}
