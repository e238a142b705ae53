package locate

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

// CompareEpochs checks the leader epoch of a request against the current epoch, which is -1 if it is unknown. Raft
// terms start above 0, so a request with epoch 0 comes from a client that left the field unset. Apache Kafka accepts
// such requests until a partition's first election.
func CompareEpochs(requested, current int32) error {
	switch {
	case requested <= 0 || current < 0 || requested == current:
		return nil
	case requested < current:
		return ErrFencedEpoch
	default:
		return ErrUnknownEpoch
	}
}

// LocalLeaderEpoch returns the leader epoch of a partition that this node leads. It returns -1 if epochs are not
// checked or a leader transfer is in progress.
func (l *Locator) LocalLeaderEpoch(local routing.Replica, p *fsm.Partition) int32 {
	view, term := l.meta.View(), local.LedTerm()
	if term == 0 || !checksEpochs(view) {
		return -1
	}
	return leaderEpoch(view, p, routing.LeaderInfo{NodeID: l.nodeID, Term: term})
}

// CheckLeaderEpoch compares a request's leader epoch, if it has one, with the partition's current epoch, and returns
// the current epoch. It returns -1 at feature levels that do not check epochs.
// At the other levels, the caller must be allowed to describe the topic.
func (l *Locator) CheckLeaderEpoch(ctx context.Context, topic string, number, requested int32) (int32, error) {
	if !checksEpochs(l.meta.View()) {
		return -1, nil
	}
	if err := l.auth.Authorize(ctx, access.Describe, access.Topic(topic)); err != nil {
		return -1, err
	}
	ref, err := l.Partition(ctx, topic, number)
	if err != nil {
		return -1, err
	}
	leader := l.router.LiveLeader(ctx, ref.Partition.Shard)
	if leader.NodeID == "" {
		return -1, routing.NoLeader(ref.Partition.Shard, nil)
	}
	current := leaderEpoch(l.meta.View(), ref.Partition, leader)
	return current, CompareEpochs(requested, current)
}
