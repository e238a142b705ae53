package lag

import (
	"context"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// A track may read from the bucket readBurst times in a row, and after that once in readIntervalMs. This limits the
	// cost of a consumer that replays history, whose offset is different in every sample.
	readBurst      = 3
	readIntervalMs = 60_000
	// maxQueuedReads limits the reads that wait for one of the readWorkers. A track that finds the queue full retries
	// in the next sample.
	maxQueuedReads = 256
	readWorkers    = 4
	readTimeout    = 10 * time.Second
)

// Segments reads uploaded records. *segment.Reader implements it. It should bypass the block cache, so that the reads
// of a Monitor neither evict the blocks of consumers nor count as cache misses.
type Segments interface {
	// Read returns whole batches, starting with the first one of the segment that has a record at or after offset.
	Read(ctx context.Context, ref *metav1.SegmentRef, offset int64, maxBytes int) ([]byte, error)
}

// bucketRead is a read of one timestamp from the bucket. All groups at the same place share it.
type bucketRead struct {
	at       place
	tracks   []*track // guarded by Monitor.mu
	done     chan struct{}
	queuedMs int64
}

// startReadLocked makes a track wait for the timestamp at a place. If it starts a read, it returns a channel that is
// closed when the read has ended. It returns nil if the track must not read now, or if the read was already pending:
// such a read may be stuck on an unavailable store, so no request should wait for it.
func (m *Monitor) startReadLocked(t *track, at place, nowMs int64) (done <-chan struct{}) {
	r := m.reading[at]
	if r != nil && t.awaited == r {
		return nil
	}
	if m.cfg.Segments == nil || t.readsPaidMs-nowMs > (readBurst-1)*readIntervalMs {
		return nil
	}
	if r == nil {
		r = &bucketRead{at: at, queuedMs: nowMs, done: make(chan struct{})}
		select {
		case m.reads <- r:
			m.reading[at], done = r, r.done
		default:
			return nil
		}
	}
	t.awaited, t.readsPaidMs = r, max(t.readsPaidMs, nowMs)+readIntervalMs
	r.tracks = append(r.tracks, t)
	return done
}

// runReads serves queued reads until ctx is done.
func (m *Monitor) runReads(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-m.reads:
			recordMs, gapEnd := m.readTime(ctx, r.at)
			m.mu.Lock()
			for _, t := range r.tracks {
				t.finishRead(r, recordMs, gapEnd)
			}
			delete(m.reading, r.at)
			m.mu.Unlock()
			close(r.done)
		}
	}
}

// readTime returns the time of the first uploaded record at or after a place. If compaction or data loss has left no
// such record, it returns the end of the uploaded offsets as gapEnd instead. Both results are 0 if the read fails. The
// object store client counts such failures, and the track continues with estimates.
func (m *Monitor) readTime(ctx context.Context, at place) (recordMs, gapEnd int64) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	p, ok := m.cfg.View().Partition(at.partitionID)
	if !ok {
		return 0, 0
	}
	for offset, markers := at.offset, 0; offset < p.UploadedEnd; {
		s, err := m.cfg.Pages.Find(ctx, p, offset)
		if s == nil || err != nil {
			return 0, 0
		}
		if s.SizeBytes > 0 && !fsm.IsLost(s.Object) {
			data, err := m.cfg.Segments.Read(ctx, s.Ref(p.ID), offset, 1)
			if err != nil {
				return 0, 0
			}
			if b, _, err := record.ParseVerified(data); err == nil && b.Control() && markers < maxSkippedBatches {
				offset, markers = b.NextOffset(), markers+1
				continue
			}
			if ms, found := firstTimestamp(data, offset); found {
				return recordTimeIn(s, offset, ms, time.Now().UnixMilli()), 0
			}
			if len(data) > 0 {
				return 0, 0 // batches that cannot be decoded are not a gap
			}
		}
		offset = s.EndOffset
	}
	return 0, p.UploadedEnd
}
