package fsm

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).createShard, commandRules{})
	declare((*mutation).setShardReplicas, commandRules{})
	declare((*mutation).noteReplica, commandRules{})
}

func shardNotFound(number uint32) *Rejection {
	return reject(reason.ShardNotFound, "shard %d does not exist", number)
}

func (m *mutation) setShard(s *Shard) {
	shards := slices.Clone(m.shards)
	shards[s.Number] = s
	m.shards = shards
}

// setReplicaState advances a replica through the states new, started and lost. It returns false if the replica is
// already in a later state.
func (m *mutation) setReplicaState(number uint32, replicaID string, state metav1.ReplicaState) bool {
	s := *m.shards[number]
	i := slices.IndexFunc(s.Replicas, func(r *metav1.Replica) bool { return r.GetReplicaId() == replicaID })
	r := s.Replicas[i]
	if state <= r.GetState() {
		return state == r.GetState()
	}
	s.Replicas = slices.Clone(s.Replicas)
	s.Replicas[i] = &metav1.Replica{ReplicaId: r.GetReplicaId(), NodeId: r.GetNodeId(), State: state}
	if state == metav1.ReplicaState_REPLICA_STATE_STARTED {
		s.Initial = ""
	}
	m.setShard(&s)
	return true
}

func (m *mutation) checkReplica(field string, r *metav1.Replica) *Rejection {
	if _, ok := m.Node(r.GetNodeId()); !ok {
		return nodeNotFound(r.GetNodeId())
	}
	return validateReplicaID(field, r.GetReplicaId(), r.GetNodeId())
}

// createShard creates a shard with its initial replica, which bootstraps the Raft group. Until that replica has
// started, nothing can have been written, so a later command may name a different initial replica.
func (m *mutation) createShard(c *metav1.CreateShard) *Rejection {
	number := c.GetShard()
	if number >= m.NumShards() {
		return invalid("shard", "got %d; must be below the shard count %d", number, m.NumShards())
	}
	if m.ShardState(number) == ShardRetired {
		return shardNotFound(number)
	}
	id := c.GetReplica().GetReplicaId()
	version := uint64(1)
	if s, ok := m.Shard(number); ok {
		if _, listed := s.Replica(id); listed {
			return nil
		}
		if s.Initial == "" {
			return wrongState("shard %d is already bootstrapped", number)
		}
		version = s.Version + 1
	}
	if r := m.checkReplica("replica", c.GetReplica()); r != nil {
		return r
	}
	m.setShard(&Shard{
		Number:   number,
		Replicas: []*metav1.Replica{newReplica(c.GetReplica())},
		Version:  version,
		Initial:  id,
	})
	return nil
}

func newReplica(r *metav1.Replica) *metav1.Replica {
	return &metav1.Replica{
		ReplicaId: r.GetReplicaId(), NodeId: r.GetNodeId(), State: metav1.ReplicaState_REPLICA_STATE_NEW,
	}
}

// setShardReplicas replaces the desired replicas of a shard. It ignores the states in the command: existing replicas
// keep their state, and added replicas start in the state NEW.
func (m *mutation) setShardReplicas(c *metav1.SetShardReplicas) *Rejection {
	s, ok := m.Shard(c.GetShard())
	if !ok {
		return shardNotFound(c.GetShard())
	}
	if sameReplicas(s.Replicas, c.GetReplicas()) {
		return nil
	}
	if c.GetVersion() != s.Version {
		return invalid("version", "the replica list of shard %d is at version %d, but the request expects version %d", s.Number, s.Version, c.GetVersion())
	}
	if n := len(c.GetReplicas()); n < 1 || n > MaxReplicas {
		return invalid("replicas", "got %d replicas; must be between 1 and %d", n, MaxReplicas)
	}
	desired := make([]*metav1.Replica, 0, len(c.GetReplicas()))
	ids, nodes := make(map[string]bool), make(map[string]bool)
	for _, r := range c.GetReplicas() {
		known, ok := s.Replica(r.GetReplicaId())
		if !ok {
			if rej := m.checkReplica("replicas", r); rej != nil {
				return rej
			}
			known = newReplica(r)
		}
		if ids[known.GetReplicaId()] {
			return invalid("replicas", "replica %s is listed twice", known.GetReplicaId())
		}
		ids[known.GetReplicaId()] = true
		if known.GetState() != metav1.ReplicaState_REPLICA_STATE_LOST {
			if nodes[known.GetNodeId()] {
				return invalid("replicas", "node %s is listed twice", known.GetNodeId())
			}
			nodes[known.GetNodeId()] = true
		}
		desired = append(desired, known)
	}
	if s.Initial != "" && !ids[s.Initial] {
		return wrongState("shard %d is not bootstrapped yet; its initial replica %s cannot be removed", s.Number, s.Initial)
	}
	m.setShard(&Shard{Number: s.Number, Replicas: desired, Version: s.Version + 1, Initial: s.Initial})
	return nil
}

// sameReplicas reports whether two lists contain the same replica ids, in any order.
func sameReplicas(a, b []*metav1.Replica) bool {
	ids := func(rs []*metav1.Replica) []string {
		out := make([]string, 0, len(rs))
		for _, r := range rs {
			out = append(out, r.GetReplicaId())
		}
		slices.Sort(out)
		return out
	}
	return slices.Equal(ids(a), ids(b))
}

// noteReplica records that a replica has started or has lost its files.
func (m *mutation) noteReplica(c *metav1.NoteReplica) *Rejection {
	s, ok := m.Shard(c.GetShard())
	if !ok {
		return shardNotFound(c.GetShard())
	}
	switch c.GetState() {
	case metav1.ReplicaState_REPLICA_STATE_STARTED, metav1.ReplicaState_REPLICA_STATE_LOST:
	default:
		return invalid("state", "got %d; must be STARTED or LOST", c.GetState())
	}
	r, ok := s.Replica(c.GetReplicaId())
	if !ok {
		return wrongState("replica %s does not belong to shard %d", quoteShort(c.GetReplicaId()), s.Number)
	}
	if s.Initial != "" && s.Initial != r.GetReplicaId() && c.GetState() == metav1.ReplicaState_REPLICA_STATE_STARTED {
		return wrongState("shard %d must be bootstrapped by replica %s, not by %s", s.Number, s.Initial, r.GetReplicaId())
	}
	if !m.setReplicaState(s.Number, r.GetReplicaId(), c.GetState()) {
		return wrongState("replica %s is lost", r.GetReplicaId())
	}
	return nil
}
