package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Errors for a request whose leader epoch differs from the current one (KIP-320).
var (
	ErrFencedEpoch  = reason.Sentinel(reason.NotLeader, "the leader epoch of the request is older than the current one")
	ErrUnknownEpoch = reason.Sentinel(reason.NotLeader, "the leader epoch of the request is newer than the current one")
)

// checksEpochs reports whether the leader epochs of requests are checked. Below fsm.FeatureLevelKafkaRules, recreating
// a topic may decrease its epoch, and a client that remembers the higher epoch would be rejected forever.
func checksEpochs(view *fsm.View) bool { return view.FeatureLevel() >= fsm.FeatureLevelKafkaRules }

// compareEpochs checks the leader epoch of a request against the current epoch, which is -1 if it is unknown. Raft
// terms start above 0, so a request with epoch 0 comes from a client that left the field unset. Apache Kafka accepts
// such requests until a partition's first election.
func compareEpochs(requested, current int32) error {
	switch {
	case requested <= 0 || current < 0 || requested == current:
		return nil
	case requested < current:
		return ErrFencedEpoch
	default:
		return ErrUnknownEpoch
	}
}

// localLeaderEpoch returns the leader epoch of a partition that this node leads. It returns -1 if epochs are not checked or
// a leader transfer is in progress.
func (b *Broker) localLeaderEpoch(local routing.Replica, p *fsm.Partition) int32 {
	view, term := b.meta.View(), local.LedTerm()
	if term == 0 || !checksEpochs(view) {
		return -1
	}
	return leaderEpoch(view, p, routing.LeaderInfo{NodeID: b.cfg.NodeID, Term: term})
}

// CheckLeaderEpoch compares a request's leader epoch, if it has one, with the partition's current epoch, and returns
// the current epoch. It returns -1 at feature levels that do not check epochs.
func (b *Broker) CheckLeaderEpoch(ctx context.Context, topic string, number, requested int32) (int32, error) {
	if !checksEpochs(b.meta.View()) {
		return -1, nil
	}
	if err := b.auth.Authorize(ctx, access.Describe, access.Topic(topic)); err != nil {
		return -1, err
	}
	ref, err := b.partitionOf(ctx, topic, number)
	if err != nil {
		return -1, err
	}
	leader := b.router.LiveLeader(ctx, ref.partition.Shard)
	if leader.NodeID == "" {
		return -1, routing.NoLeader(ref.partition.Shard, nil)
	}
	current := leaderEpoch(b.meta.View(), ref.partition, leader)
	return current, compareEpochs(requested, current)
}

// batchLeaderEpoch returns the leader epoch to store in a batch. Leaders never truncate readable records, so all
// batches can use the same epoch.
//
// The epoch is 0 rather than -1, because franz-go 1.7 to 1.20 sorts a position with epoch -1 before offset 0 of epoch
// 0, and then commits offset 0 when it closes. Older nodes store -1, and clients expect that epochs never decrease
// within a partition, so the epoch stays -1 until the upgrade is complete.
func batchLeaderEpoch(view *fsm.View) int32 {
	if view.FeatureLevel() < fsm.FeatureLevelKafkaRules {
		return -1
	}
	return 0
}
