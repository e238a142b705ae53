package brokertest

import (
	"context"
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// unlimited is the end of the window of a replica that is caught up.
const unlimited = math.MaxInt64

// window returns the offsets to which LocalLogStart and Applied restrict the replica.
func (r *Replica) window() (start, end int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	end, lagging := r.Applied[r.Node]
	if !lagging {
		end = unlimited
	}
	return r.LocalLogStart[r.Node], end
}

// CaughtUpIndex is the applied Raft index of a replica that is caught up.
const CaughtUpIndex = 7

// AppliedIndex implements routing.Replica.
func (r *Replica) AppliedIndex() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, lagging := r.Applied[r.Node]; lagging {
		return CaughtUpIndex - 1
	}
	return CaughtUpIndex
}

// Aborted implements routing.Replica. The replica has dropped all ranges whose markers are uploaded.
func (r *Replica) Aborted(id uint64, from, to int64) shard.Aborted {
	_, end := r.window()
	a := r.abortedAt(id, from, to, end)
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.Transactional {
		a.CompleteFrom = min(r.uploaded[id], a.HighWatermark)
	}
	a.Ranges = slices.DeleteFunc(a.Ranges, func(x record.AbortedRange) bool { return x.Last < a.CompleteFrom })
	return a
}

// Bounds implements routing.Replica.
func (r *Replica) Bounds(id uint64) shard.Bounds { return r.Aborted(id, 0, 0).Bounds }

// HighWatermark implements routing.Replica.
func (r *Replica) HighWatermark(id uint64) int64 { return r.Bounds(id).HighWatermark }

// LeaderBounds implements routing.Replica.
func (r *Replica) LeaderBounds(id uint64) (shard.Bounds, error) {
	if err := r.checkLeader(); err != nil {
		return shard.Bounds{}, err
	}
	if _, err := r.Shard.LeaderBounds(id); err != nil {
		return shard.Bounds{}, err
	}
	return r.Bounds(id), nil
}

// LeaderHighWatermark implements routing.Replica.
func (r *Replica) LeaderHighWatermark(id uint64) (int64, error) {
	b, err := r.LeaderBounds(id)
	return b.HighWatermark, err
}

// Watch implements routing.Replica. It also signals each call of Set.
func (r *Replica) Watch(ids []uint64, changed chan<- struct{}) (stop func()) {
	return r.WatchFunc(ids, func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
}

// WatchFunc implements routing.Replica. It also reports each call of Set.
func (r *Replica) WatchFunc(ids []uint64, changed func()) (stop func()) {
	stopShard := r.Shard.WatchFunc(ids, changed)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watchers = append(r.watchers, &changed)
	return func() {
		stopShard()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.watchers = slices.DeleteFunc(r.watchers, func(f *func()) bool { return f == &changed })
	}
}

// WaitBounds implements routing.Replica.
func (r *Replica) WaitBounds(ctx context.Context, id uint64, reached func(shard.Bounds) bool) error {
	changed := make(chan struct{}, 1)
	defer r.Watch([]uint64{id}, changed)()
	for !reached(r.Bounds(id)) {
		if _, end := r.window(); end == unlimited {
			return r.Shard.WaitBounds(ctx, id, reached)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// LocalStart implements routing.Replica.
func (r *Replica) LocalStart(id uint64) int64 {
	start, _ := r.window()
	return max(start, r.Shard.LocalStart(id))
}

// Read implements routing.Replica.
func (r *Replica) Read(ctx context.Context, id uint64, offset int64, maxBytes int) ([]byte, error) {
	start, end := r.window()
	if offset < start {
		return nil, shard.ErrBelowLocalLogStart
	}
	r.mu.Lock()
	err := r.ReadErrors[id]
	r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	data, err := r.Shard.Read(ctx, id, offset, maxBytes)
	if len(data) == 0 || end == unlimited {
		return data, err
	}
	batches, err := record.SplitStored(data)
	return readFrom(batches, offset, end, maxBytes), err
}

// ReadShared implements routing.Replica.
func (r *Replica) ReadShared(id uint64, offset int64, maxBytes int) (record.SharedBatches, bool) {
	found, ok := r.Shard.ReadShared(id, offset, maxBytes)
	if start, end := r.window(); offset < start || found.End > end {
		return record.SharedBatches{}, false
	}
	return found, ok
}

// FindTime implements routing.Replica.
func (r *Replica) FindTime(ctx context.Context, id uint64, timestampMs int64) (offset, foundMs int64, found bool, err error) {
	if r.AfterSearch != nil {
		defer r.AfterSearch()
	}
	start, _ := r.window()
	if offset, foundMs, found, err = r.Shard.FindTime(ctx, id, timestampMs); !found || offset >= start {
		return offset, foundMs, found, err
	}
	batches, err := r.batches(ctx, id) // the shard has found a record that this replica has truncated
	if err != nil {
		return 0, 0, false, err
	}
	return findTime(batches, start, timestampMs)
}
