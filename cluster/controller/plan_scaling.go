package controller

import (
	"cmp"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// shardsPerNode is the number of shards that each node brings to a cluster that adds shards automatically.
	shardsPerNode = 2
	// growthDelay is how long all nodes must have been alive before a shard is added automatically. Shards are never
	// removed automatically, so a node that joins only briefly must not leave any behind.
	growthDelay = time.Minute
)

// planShardCount activates, adds and drains shards. It reports whether it planned a change.
func (p *planner) planShardCount() bool {
	before := len(p.actions)
	serving := p.view.ShardsIn(fsm.ShardActive, fsm.ShardStarting)
	want := p.wantedShards()
	if len(serving) > want {
		p.drainShards(serving, len(serving)-want)
		return len(p.actions) > before
	}
	starting := p.view.ShardsIn(fsm.ShardStarting)
	for _, number := range starting {
		switch {
		case p.hasAllVoters(number):
			p.setShardState(number, fsm.ShardActive)
		case p.isStranded(number):
			p.setShardState(number, fsm.ShardRetired) // A later pass adds another shard.
		}
	}
	if len(serving) < want && len(starting) == 0 && p.view.Scaling().ShrinkTo == "" {
		p.growShards(want - len(serving))
	}
	return len(p.actions) > before
}

// wantedShards returns how many shards should be active.
func (p *planner) wantedShards() int {
	scaling := p.view.Scaling()
	want := len(p.view.ShardsIn(fsm.ShardActive, fsm.ShardStarting))
	switch {
	case scaling.ShardTarget > 0:
		want = int(scaling.ShardTarget)
	case scaling.AutoShards:
		want = max(want, shardsPerNode*p.view.CountNodes(fsm.NodeActive))
	}
	existing := len(p.view.ShardNumbers())
	return min(want, max(existing, p.view.ShardCapacity()), existing+p.view.UnusedShardNumbers())
}

// growShards reactivates draining shards, or adds one shard if there are none.
func (p *planner) growShards(missing int) {
	if draining := p.view.ShardsIn(fsm.ShardDraining); len(draining) > 0 {
		ready := slices.DeleteFunc(draining, func(number uint32) bool { return !p.hasAllVoters(number) })
		for _, number := range ready[:min(missing, len(ready))] {
			p.setShardState(number, fsm.ShardActive)
		}
		return
	}
	usable := len(slices.DeleteFunc(p.view.Nodes(), func(n *fsm.Node) bool { return !p.usable(n) }))
	if usable < p.wantedReplicas() || p.view.Scaling().ShardTarget == 0 && !p.allAliveFor(growthDelay) {
		return
	}
	number := p.view.NumShards()
	p.add(GroupID(number), &Propose{Command: fsm.NewCommand(&metav1.AddShard{Shard: number})})
}

// isStranded reports whether a starting shard has lost a replica and its leader. A shard starts with a single voter, so
// one failure can leave it without a quorum forever.
func (p *planner) isStranded(number uint32) bool {
	s, ok := p.view.Shard(number)
	return ok && s.Initial == "" && !p.observed.group(GroupID(number)).Known() && slices.ContainsFunc(s.Replicas, p.hasFailed)
}

// drainShards removes the surplus shards. Starting shards go first, and are retired immediately. Then the highest numbers
// are marked as draining, all before the first move, so that no partition moves twice.
func (p *planner) drainShards(serving []uint32, surplus int) {
	rank := func(number uint32) int {
		if p.view.ShardState(number) == fsm.ShardStarting {
			return 0
		}
		return 1
	}
	slices.SortFunc(serving, func(a, b uint32) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b, a)) })
	for _, number := range serving[:surplus] {
		if p.view.ShardState(number) == fsm.ShardStarting {
			p.setShardState(number, fsm.ShardRetired)
		} else {
			p.setShardState(number, fsm.ShardDraining)
		}
	}
}

func (p *planner) setShardState(number uint32, state fsm.ShardState) {
	p.add(GroupID(number), &Propose{Command: fsm.ShardStateCommand(number, state, 0)})
}

// wantedReplicas returns the number of replicas that each shard should have.
func (p *planner) wantedReplicas() int {
	if p.view.Scaling().ShrinkTo != "" {
		return 1
	}
	return min(fsm.ReplicationFactor, countMembers(p.view))
}

// hasAllVoters reports whether a shard has a leader and as many healthy voters as it should have.
func (p *planner) hasAllVoters(number uint32) bool {
	s, ok := p.view.Shard(number)
	if !ok {
		return false
	}
	healthy := p.healthyVoter(s)
	voters := slices.DeleteFunc(p.observed.group(GroupID(number)).voters(), func(srv Server) bool { return !healthy(srv.ReplicaID) })
	return len(voters) >= p.wantedReplicas()
}

// allAliveFor reports whether every active node has been alive for at least d.
func (p *planner) allAliveFor(d time.Duration) bool {
	return !slices.ContainsFunc(p.view.Nodes(), func(n *fsm.Node) bool {
		return n.State == fsm.NodeActive && (!p.observed.Alive[n.ID] || p.observed.AliveFor[n.ID] < d)
	})
}
