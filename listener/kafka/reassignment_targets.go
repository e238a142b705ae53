package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/fsm"
)

// maxReplicaSetsShown limits the replica sets that an error message lists.
const maxReplicaSetsShown = 12

// shardTarget describes a shard with broker ids.
type shardTarget struct {
	number uint32
	// replicas is in the order in which Metadata reports them. If hasLeader is set, the leader is first.
	replicas  []int32
	hasLeader bool
	active    bool
	// partitions includes those that the request has assigned to the shard so far.
	partitions int
}

// reassignmentTargets translates between lists of replicas and shards.
type reassignmentTargets struct {
	view *fsm.View
	// shards looks up the leaders on its first call.
	shards    func() map[uint32]*shardTarget
	numbers   []uint32
	brokers   map[int32]bool
	mayResize bool
	// choices caches the list of replica sets for error messages.
	choices func() string
}

func (c *requestContext) newReassignmentTargets(ctx context.Context, view *fsm.View, mayResize bool) *reassignmentTargets {
	nodes := c.endpoints(view)
	t := &reassignmentTargets{view: view, numbers: view.ShardsIn(fsm.ShardActive, fsm.ShardDraining), brokers: make(map[int32]bool), mayResize: mayResize}
	for _, e := range nodes {
		t.brokers[e.number] = true
	}
	t.shards = sync.OnceValue(func() map[uint32]*shardTarget {
		all := make(map[uint32]*shardTarget)
		for _, p := range c.admin.Placements(ctx, view, t.numbers) {
			all[p.Shard] = newShardTarget(view, p, nodes)
		}
		return all
	})
	t.choices = sync.OnceValue(t.listReplicaSets)
	return t
}

func newShardTarget(view *fsm.View, p admin.Placement, nodes map[string]endpoint) *shardTarget {
	s := &shardTarget{number: p.Shard, active: view.ShardState(p.Shard) == fsm.ShardActive, partitions: p.Partitions}
	for _, id := range p.Replicas {
		if e, ok := nodes[id]; ok {
			s.replicas = append(s.replicas, e.number)
		}
	}
	if leader, ok := nodes[p.Leader]; ok {
		s.replicas, s.hasLeader = withLeaderFirst(s.replicas, leader.number), true
	}
	return s
}

// withLeaderFirst rotates a list of replicas so that it starts with the leader. It adds a leader that is not in the list
// because its replica is about to be removed.
func withLeaderFirst(replicas []int32, leader int32) []int32 {
	switch index := slices.Index(replicas, leader); {
	case index < 0:
		return slices.Insert(replicas, 0, leader)
	case index > 0:
		return slices.Concat(replicas[index:], replicas[:index])
	default:
		return replicas
	}
}

// choose returns the shard that best matches a list of replicas, or an error code and its message. The partition is in
// the shard current, and will be in headedTo after its open move, if any.
func (t *reassignmentTargets) choose(current, headedTo uint32, replicas []int32) (to uint32, code int16, message string) {
	if message := t.validate(replicas); message != "" {
		return 0, codeInvalidReplicaAssignment, message
	}
	shards := t.shards()
	if have := len(shards[headedTo].replicas); !t.mayResize && len(replicas) != have {
		return 0, codeInvalidReplicationFactor, fmt.Sprintf(
			"got %d replicas; the partition has %d, and the request does not allow changing the replication factor", len(replicas), have)
	}
	var best *shardTarget
	var bestScore []int
	for _, number := range t.numbers {
		s := shards[number]
		if !s.active && number != current || len(s.replicas) != len(replicas) || len(missingFrom(s.replicas, replicas)) > 0 {
			continue
		}
		// The exact order comes first, because kafka-reassign-partitions --verify compares the lists.
		stays := number == current || number == headedTo
		score := []int{
			oneIf(s.hasLeader || stays), oneIf(slices.Equal(s.replicas, replicas)), oneIf(s.replicas[0] == replicas[0]),
			oneIf(number == headedTo), oneIf(number == current), -s.partitions,
		}
		if best == nil || slices.Compare(score, bestScore) > 0 {
			best, bestScore = s, score
		}
	}
	if best == nil {
		return 0, codeInvalidReplicaAssignment, fmt.Sprintf(
			"no active shard has the replicas %v; a partition can only move to the replicas of a shard, which are %s", replicas, t.choices())
	}
	shards[headedTo].partitions--
	best.partitions++
	return best.number, 0, ""
}

// validate returns why a list of replicas is invalid regardless of the shards, or "".
func (t *reassignmentTargets) validate(replicas []int32) string {
	if len(replicas) == 0 {
		return "the list of replicas is empty"
	}
	for i, id := range replicas {
		switch {
		case !t.brokers[id]:
			return fmt.Sprintf("the replicas include broker %d, but no such broker is registered", id)
		case slices.Contains(replicas[:i], id):
			return fmt.Sprintf("the replicas include broker %d more than once", id)
		}
	}
	return ""
}

// listReplicaSets formats the distinct replica lists of the active shards.
func (t *reassignmentTargets) listReplicaSets() string {
	var lists [][]int32
	for _, s := range t.shards() {
		if s.active {
			lists = append(lists, s.replicas)
		}
	}
	slices.SortFunc(lists, slices.Compare)
	lists = slices.CompactFunc(lists, slices.Equal)
	var texts []string
	for _, list := range lists[:min(len(lists), maxReplicaSetsShown)] {
		texts = append(texts, fmt.Sprint(list))
	}
	if len(lists) > maxReplicaSetsShown {
		texts = append(texts, fmt.Sprintf("and %d more", len(lists)-maxReplicaSetsShown))
	}
	return strings.Join(texts, ", ")
}

// missingFrom returns the brokers of other that list lacks, in ascending order.
func missingFrom(list, other []int32) []int32 {
	missing := slices.DeleteFunc(slices.Clone(other), func(id int32) bool { return slices.Contains(list, id) })
	slices.Sort(missing)
	return missing
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
