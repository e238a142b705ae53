package routing

import (
	"context"
	"errors"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// ErrLocalLeader means that this node leads the shard, so the caller should read from the local replica.
var ErrLocalLeader = errors.New("this node leads the shard")

// ErrBelowLocalLogStart means that the replica has truncated the offset from its log. The caller should look up the
// offset in the manifest.
var ErrBelowLocalLogStart = errors.New("offset is no longer in the replica's log")

// Fetch requests whole batches of a partition, starting with the batch that contains Offset. At the high watermark, the
// leader waits up to WaitMs for a record.
type Fetch struct {
	PartitionID uint64
	Offset      int64
	MaxBytes    int
	WaitMs      int64
	// Committed makes the visible end take the place of the high watermark, and requests the aborted ranges.
	Committed bool
}

// FetchResult is the response to a Fetch.
type FetchResult struct {
	Batches []byte
	// Aborted has the replica's ends. For a committed fetch, it also has the ranges from the requested offset onwards.
	shard.Aborted
}

// Fetch reads a partition from another node. If the target is on this node, it returns ErrLocalLeader, and the caller
// reads the replica directly. It returns ErrBelowLocalLogStart if the node has truncated the offset from its log. The
// result then has everything but the batches.
func (t Target) Fetch(ctx context.Context, f Fetch) (FetchResult, error) {
	if t.local != nil {
		return FetchResult{}, ErrLocalLeader
	}
	res, err := call(ctx, &nodev1.FetchRequest{
		Shard: t.Shard, PartitionId: f.PartitionID, Offset: f.Offset, MaxBytes: int64(f.MaxBytes), MaxWaitMs: f.WaitMs, Committed: f.Committed,
	}, t.client.Fetch)
	if err == nil && res.GetBelowLocal() {
		err = ErrBelowLocalLogStart
	}
	return fetchResultOf(res), err
}

func fetchResultOf(res *nodev1.FetchResponse) FetchResult {
	aborted := shard.Aborted{Bounds: BoundsFromProto(res), Ranges: rangesFromProto(res.GetAborted()), CompleteFrom: res.GetAbortedCompleteFrom()}
	return FetchResult{Batches: res.GetRecordBatches(), Aborted: aborted}
}

// FetchAny reads a partition from any replica on another node, without waiting for new records. It is the fallback
// while the shard has no leader.
// A committed fetch also succeeds, without batches, at a replica that has only the aborted ranges of the offset.
func (r *Router) FetchAny(ctx context.Context, shard uint32, f Fetch) (FetchResult, bool) {
	f.WaitMs = 0
	for _, nodeID := range r.otherNodes(shard) {
		t, err := r.target(shard, nodeID)
		if err != nil {
			continue
		}
		attemptCtx, cancel := context.WithTimeout(ctx, QueryTimeout)
		found, err := t.Fetch(attemptCtx, f)
		cancel()
		if err == nil && len(found.Batches) > 0 || f.Committed && errors.Is(err, ErrBelowLocalLogStart) {
			return found, true
		}
	}
	return FetchResult{}, false
}

// Fetch implements nodev1.NodeServiceServer. Only the leader waits for records or confirms that there are none. A
// follower that does not have the offset fails with NOT_LEADER.
func (s *service) Fetch(ctx context.Context, req *nodev1.FetchRequest) (*nodev1.FetchResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	key := tailKey{req.GetPartitionId(), req.GetCommitted()}
	if req.GetOffset() >= key.end(local.Bounds(key.partitionID)) {
		if err := s.awaitRecord(ctx, local, req, key.isolation()); err != nil {
			return nil, err
		}
	}
	return readReplica(ctx, local, key, req.GetOffset(), int(req.GetMaxBytes()))
}

// readReplica returns what a replica has from an offset onwards, without waiting for new records.
func readReplica(ctx context.Context, local Replica, key tailKey, offset int64, maxBytes int) (res *nodev1.FetchResponse, err error) {
	id := key.partitionID
	ends := local.Bounds(id)
	res = &nodev1.FetchResponse{HighWatermark: ends.HighWatermark, Ends: endsToProto(ends)}
	if offset >= key.end(ends) {
		return res, nil
	}
	res.RecordBatches, err = local.Read(ctx, id, offset, maxBytes)
	if res.BelowLocal = errors.Is(err, shard.ErrBelowLocalLogStart); err != nil && !res.GetBelowLocal() {
		return nil, err
	}
	if res.GetBelowLocal() && !local.Holds(id) { // the records may be in the log of another shard
		return nil, shard.ErrMoved
	}
	if key.committed {
		to := ends.LastStable
		if !res.GetBelowLocal() {
			batches := record.Share(res.GetRecordBatches()).Before(ends.VisibleEnd())
			res.RecordBatches, to = res.GetRecordBatches()[:batches.Bytes], batches.End
		}
		aborted := local.Aborted(id, offset, to)
		if aborted.LastStable < ends.LastStable { // the partition has started to return, which discards the ranges
			return nil, shard.ErrMoved
		}
		res.Aborted, res.AbortedCompleteFrom = rangesToProto(aborted.Ranges), aborted.CompleteFrom
	}
	return res, nil
}

// awaitRecord waits at the end of a partition for as long as a fetch allows. It fails unless the replica is the leader.
func (s *service) awaitRecord(ctx context.Context, local Replica, req *nodev1.FetchRequest, isolation Isolation) error {
	id, offset := req.GetPartitionId(), req.GetOffset()
	if err := local.CatchUp(ctx, id); err != nil {
		return err
	}
	highWatermark, err := local.LeaderHighWatermark(id)
	if err != nil || offset > highWatermark {
		return err
	}
	reached, err := s.polls.Await(ctx, local, id, isolation, offset, time.Duration(req.GetMaxWaitMs())*time.Millisecond)
	if err == nil && !reached {
		_, err = local.LeaderHighWatermark(id) // a new leader may have accepted records during the wait
	}
	return err
}
