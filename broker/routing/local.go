package routing

import (
	"context"
	"errors"

	"github.com/streamhouse/streamhouse/shard"
)

// ErrLocalLeader means that this node leads the shard, so the caller should read from the local replica.
var ErrLocalLeader = errors.New("this node leads the shard")

// local adapts this node's replica to the Leader interface. Its methods fail with NOT_LEADER if the replica is not the
// leader.
type local struct{ Replica }

var _ Leader = local{}

// Ends implements Leader.
func (l local) Ends(_ context.Context, partitionID uint64) (shard.Bounds, error) {
	return l.LeaderBounds(partitionID)
}

// Fetch implements Leader.
func (l local) Fetch(context.Context, Fetch) (FetchResult, error) {
	return FetchResult{}, ErrLocalLeader
}

// FindTime implements Leader.
func (l local) FindTime(ctx context.Context, partitionID uint64, timestampMs int64) (FindTimeResult, error) {
	ends, err := l.LeaderBounds(partitionID)
	if err != nil {
		return FindTimeResult{}, err
	}
	found := FindTimeResult{Offset: -1, TimestampMs: -1, Bounds: ends}
	offset, foundMs, ok, err := l.Replica.FindTime(ctx, partitionID, timestampMs)
	if err != nil {
		return FindTimeResult{}, err
	}
	if ok {
		found.Offset, found.TimestampMs = offset, foundMs
	}
	found.Transactional = l.Aborted(partitionID, ends.HighWatermark, ends.HighWatermark).Transactional
	_, err = l.LeaderHighWatermark(partitionID) // confirm that this replica is still the leader
	return found, err
}
