package routing

import (
	"context"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
)

const (
	// watermarkTTL is how long a cached high watermark is used without querying the leader.
	watermarkTTL = time.Second
	// watermarkTimeout limits a high watermark query whose result is optional.
	watermarkTimeout = 500 * time.Millisecond
	// LeaderTimeout limits one search for a leader if the read has no deadline. It is longer than an election normally
	// takes.
	LeaderTimeout = 5 * time.Second
)

// Watermarks caches the ends of partitions, so that a client of this node never sees one decrease. It is safe for
// concurrent use.
type Watermarks struct {
	mu    sync.Mutex
	marks map[uint64]watermark // guarded by mu
}

// watermark holds the ends of a partition and the time at which the leader was last queried for them.
type watermark struct {
	value     shard.Bounds
	queriedAt time.Time
}

// NewWatermarks returns an empty cache.
func NewWatermarks() *Watermarks { return &Watermarks{marks: make(map[uint64]watermark)} }

// Get returns the cached ends. fresh reports whether the leader was queried within watermarkTTL.
func (m *Watermarks) Get(partitionID uint64) (value shard.Bounds, fresh bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.marks[partitionID]
	return known.value, time.Since(known.queriedAt) < watermarkTTL
}

// Record caches the ends that the leader has just returned.
func (m *Watermarks) Record(partitionID uint64, value shard.Bounds) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.marks[partitionID] = watermark{value: MaxBounds(value, m.marks[partitionID].value), queriedAt: time.Now()}
}

// Raise raises each cached end to at least that in value, and returns the cached ends. The cache may be ahead of a
// lagging local replica, because the cache also holds values from the leader.
func (m *Watermarks) Raise(partitionID uint64, value shard.Bounds) shard.Bounds {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.marks[partitionID]
	if value = MaxBounds(value, known.value); value != known.value {
		known.value = value
		m.marks[partitionID] = known
	}
	return known.value
}

// Sync drops the entries of deleted partitions. It gets the view while holding the lock, because a stale view would
// lack partitions that were just added to the cache.
func (m *Watermarks) Sync(latestView func() *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	view := latestView()
	for id := range m.marks {
		if _, ok := view.Partition(id); !ok {
			delete(m.marks, id)
		}
	}
}

// WithLeaderTimeout returns ctx if it has a deadline, and otherwise a context that times out after LeaderTimeout.
func WithLeaderTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, LeaderTimeout)
}

// ReadOf returns the call for a read of a partition, which follows the partition if it moves.
func ReadOf(p *fsm.Partition, attemptTimeout time.Duration) Call {
	return Call{Shard: p.Shard, Locate: PartitionShard(p.ID), Idempotent: true, Read: true, AttemptTimeout: attemptTimeout}
}

// HighWatermark queries the shard's leader for a partition's high watermark, which includes every record acknowledged
// before the call.
func (r *Router) HighWatermark(ctx context.Context, p *fsm.Partition) (int64, error) {
	ends, err := r.Ends(ctx, p)
	return ends.HighWatermark, err
}

// Ends is like HighWatermark, but returns all ends of the partition.
func (r *Router) Ends(ctx context.Context, p *fsm.Partition) (ends shard.Bounds, err error) {
	ctx, cancel := WithLeaderTimeout(ctx)
	defer cancel()
	err = r.OnLeader(ctx, ReadOf(p, QueryTimeout), func(ctx context.Context, t Target) (err error) {
		ends, err = t.Ends(ctx, p.ID)
		return err
	})
	return ends, err
}

// RecentEnds returns ends that may be slightly stale. They come from the local replica, or else from a query to the
// leader within the last second. They are never below those of the uploaded records.
func (r *Router) RecentEnds(ctx context.Context, marks *Watermarks, p *fsm.Partition) shard.Bounds {
	if local, ok := r.Local(p.Shard); ok && local.Holds(p.ID) {
		return MaxBounds(local.Bounds(p.ID), ManifestBounds(p))
	}
	value, fresh := marks.Get(p.ID)
	if !fresh {
		ctx, cancel := context.WithTimeout(ctx, watermarkTimeout)
		defer cancel()
		if queried, err := r.Ends(ctx, p); err == nil {
			value = queried
		}
		marks.Record(p.ID, value)
	}
	return MaxBounds(value, ManifestBounds(p))
}

// LikelyEnds returns the leader's ends, or falls back to RecentEnds if the leader does not respond quickly.
func (r *Router) LikelyEnds(ctx context.Context, marks *Watermarks, p *fsm.Partition) shard.Bounds {
	queryCtx, cancel := context.WithTimeout(ctx, watermarkTimeout)
	defer cancel()
	if value, err := r.Ends(queryCtx, p); err == nil {
		return value
	}
	return r.RecentEnds(ctx, marks, p)
}

// Ends returns the ends of a partition, whose high watermark includes every record acknowledged before the call.
func (t Target) Ends(ctx context.Context, partitionID uint64) (shard.Bounds, error) {
	req := &nodev1.GetHighWatermarkRequest{Shard: t.Shard, PartitionId: partitionID}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.GetHighWatermark, (*service).GetHighWatermark)
	return BoundsFromProto(res), err
}

// GetHighWatermark implements nodev1.NodeServiceServer.
func (s *service) GetHighWatermark(ctx context.Context, req *nodev1.GetHighWatermarkRequest) (*nodev1.GetHighWatermarkResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	if err := local.CatchUp(ctx, req.GetPartitionId()); err != nil {
		return nil, err
	}
	ends, err := local.LeaderBounds(req.GetPartitionId())
	return &nodev1.GetHighWatermarkResponse{HighWatermark: ends.HighWatermark, Ends: endsToProto(ends)}, err
}
