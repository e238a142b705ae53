package fetch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// This file removes markers and aborted batches for gRPC and HTTP clients. Kafka clients remove them themselves.

// Isolation selects whether a reader sees the records of open and aborted transactions.
type Isolation = routing.Isolation

// The isolation levels. routing.Isolation describes them.
const (
	ReadCommitted   = routing.ReadCommitted
	ReadUncommitted = routing.ReadUncommitted
	ReadStable      = routing.ReadStable
)

const (
	// A read skips markers and aborted batches for at most skipTimeout, and at most skipBytes of them. It then returns
	// only the offset that it has reached, so that a long aborted transaction cannot make every request time out.
	skipTimeout = 250 * time.Millisecond
	skipBytes   = 64 << 20
	// maxRereads limits how often a read starts over because the partition has changed.
	maxRereads = 5
)

// readQuery describes one read of a partition.
type readQuery struct {
	offset    int64
	maxBytes  int
	wait      time.Duration
	isolation Isolation
	// streaming is set if the reader waits until its deadline, instead of getting an empty response before it.
	streaming bool
	// following allows the records that a leader has pushed to this node, whose ends may be old. It is set once the reader
	// has waited for them, or will read on in any case.
	following bool
	// transferTime is how much longer than a query a fetch from the leader may take. It is at least the first wait.
	transferTime time.Duration
	// lease replaces that of the response for a read from the local replica, unless it is nil.
	lease *buffers.Lease
}

// readVisible is like readStored, but returns no markers, and with ReadCommitted no aborted batches. The result may be
// empty before the end of the partition. Its Offset is then after the requested one. The caller needs no records from
// the offset end onwards.
func (rd *Reader) readVisible(ctx context.Context, ref locate.PartitionRef, q readQuery, end int64) (ReadResult, error) {
	var skippingSince time.Time
	for skipped, rereads := 0, 0; ; q.wait = 0 {
		f, err := rd.readStored(ctx, ref, q)
		if err != nil {
			return ReadResult{}, err
		}
		stored := len(f.Batches)
		err = rd.removeHidden(ctx, &f, q.isolation)
		if errors.Is(err, errReadAgain) && rereads < maxRereads {
			rereads++
			if err = pause.For(ctx, readRetryDelay); err == nil {
				ref, err = rd.locator.PartitionWithID(ctx, ref.Topic.Name, ref.Partition.Number, ref.Partition.ID)
			}
			if err == nil {
				continue
			}
		}
		if err != nil {
			return ReadResult{}, err
		}
		if skipped == 0 && len(f.Batches) < stored {
			skippingSince = time.Now()
		}
		skipped += stored
		if len(f.Batches) > 0 || stored == 0 || f.Offset >= min(end, f.HighWatermark) || skipped >= skipBytes || time.Since(skippingSince) >= skipTimeout {
			return f, nil
		}
		q.offset = f.Offset
	}
}

// removeHidden removes the batches that a reader must not see, and moves f.Offset past those at the start. It copies
// the remaining batches only if it removes one between them.
func (rd *Reader) removeHidden(ctx context.Context, f *ReadResult, isolation Isolation) error {
	batches := record.Share(f.Batches)
	if !hasTransactions(batches) {
		return nil
	}
	var aborted record.AbortedSet
	if isolation == ReadCommitted {
		var err error
		if aborted, err = rd.abortedSet(ctx, f, batches); err != nil {
			return err
		}
	}
	var kept []byte
	start, at := 0, 0 // the visible batches in f.Batches[start:at] are not in kept yet
	for h := range batches.Headers() {
		next := min(at+h.SizeBytes(), len(f.Batches))
		if h.Control() || aborted.Covers(h) {
			if kept = appendRun(kept, f.Batches[start:at], len(f.Batches)); len(kept) == 0 {
				f.Offset = max(f.Offset, min(h.NextOffset(), f.HighWatermark))
			}
			start = next
		}
		at = next
	}
	f.Batches = appendRun(kept, f.Batches[start:], len(f.Batches))
	return nil
}

// abortedSet returns the aborted ranges for the batches of a committed read.
func (rd *Reader) abortedSet(ctx context.Context, f *ReadResult, batches record.SharedBatches) (record.AbortedSet, error) {
	live := f.remote
	if live == nil {
		live = new(rd.localAborted(f.manifest, f.Offset, batches.End))
	}
	ranges, err := rd.abortedRanges(ctx, f.manifest, *live, f.Offset, batches)
	return record.NewAbortedSet(ranges), err
}

// appendRun appends consecutive batches to kept, whose final size is at most limit. The first run is not copied, and
// is never modified, because other readers may share it.
func appendRun(kept, run []byte, limit int) []byte {
	switch {
	case len(run) == 0:
		return kept
	case len(kept) == 0:
		return slices.Clip(run)
	case len(kept)+len(run) > cap(kept):
		kept = append(make([]byte, 0, limit), kept...)
	}
	return append(kept, run...)
}

// localAborted returns what this node's replica knows about the offsets in [from, to), or the zero value if there is no
// such replica.
func (rd *Reader) localAborted(p *fsm.Partition, from, to int64) shard.Aborted {
	if local, ok := rd.router.Local(p.Shard); ok {
		return local.Aborted(p.ID, from, to)
	}
	return shard.Aborted{}
}
