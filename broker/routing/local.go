package routing

import (
	"context"
	"errors"
)

// ErrLeadsHere means that this node leads the shard, so that its own replica is the one to read.
var ErrLeadsHere = errors.New("this node leads the shard")

// local is this node's replica as a Leader. It refuses with NOT_LEADER if it does not lead.
type local struct{ Replica }

var _ Leader = local{}

// HighWatermark implements Leader.
func (l local) HighWatermark(_ context.Context, partitionID uint64) (int64, error) {
	return l.LeaderHighWatermark(partitionID)
}

// Fetch implements Leader.
func (l local) Fetch(context.Context, Fetch) (Fetched, error) { return Fetched{}, ErrLeadsHere }

// FindTime implements Leader.
func (l local) FindTime(ctx context.Context, partitionID uint64, timestampMs int64) (FoundTime, error) {
	end, err := l.LeaderHighWatermark(partitionID)
	if err != nil {
		return FoundTime{}, err
	}
	found := FoundTime{Offset: -1, TimestampMs: -1, HighWatermark: end}
	offset, foundMs, ok, err := l.Replica.FindTime(ctx, partitionID, timestampMs)
	if err != nil {
		return FoundTime{}, err
	}
	if ok {
		found.Offset, found.TimestampMs = offset, foundMs
	}
	_, err = l.LeaderHighWatermark(partitionID) // it still leads
	return found, err
}
