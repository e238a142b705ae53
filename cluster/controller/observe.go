package controller

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// statusTimeout limits the duration of one status request.
	statusTimeout = time.Second
	// maxConcurrentGroups limits how many Raft groups are observed concurrently.
	maxConcurrentGroups = 16
	// catchUpChecks is how many consecutive checks a replica must pass to count as caught up.
	catchUpChecks = 2
	// catchUpTimeout is how long one check waits for a replica to catch up. The wait is needed because a follower
	// learns the commit index only from the leader's next message.
	catchUpTimeout = 500 * time.Millisecond
	// catchUpPoll is how often a check polls the replica.
	catchUpPoll = 25 * time.Millisecond
	// stateLeader is the name of the leader state in hashicorp/raft.
	stateLeader = "Leader"
)

// leaderTenure records a Raft group's leader and when it was first observed.
type leaderTenure struct {
	leader string
	since  time.Time
}

type nodeLiveness struct {
	nodeID string
	alive  bool
}

type moveState struct {
	id    uint64
	state fsm.MoveState
}

// firstSeen records since when each state has been observed without interruption.
type firstSeen[K comparable] map[K]time.Time

// update returns the times for the current states, and omits all others.
func (f firstSeen[K]) update(current []K) firstSeen[K] {
	now, next := time.Now(), make(firstSeen[K], len(current))
	for _, state := range current {
		next[state] = cmp.Or(f[state], now)
	}
	return next
}

// observer collects the state of the nodes and Raft groups. It is not safe for concurrent use.
type observer struct {
	cfg    *Config
	nodes  firstSeen[nodeLiveness]
	moves  firstSeen[moveState]
	groups map[GroupID]leaderTenure
}

func newObserver(cfg *Config) *observer {
	return &observer{cfg: cfg, groups: make(map[GroupID]leaderTenure)}
}

// reset discards all earlier observations. They are stale after a period in which this node was not the metadata
// leader.
func (ob *observer) reset() {
	clear(ob.nodes)
	clear(ob.moves)
	clear(ob.groups)
}

// observe checks which nodes are alive and queries the leader of every Raft group.
func (ob *observer) observe(ctx context.Context, view *fsm.View) *Observation {
	o := &Observation{
		Alive:        make(map[string]bool),
		DeadFor:      make(map[string]time.Duration),
		AliveFor:     make(map[string]time.Duration),
		MoveAge:      make(map[uint64]time.Duration),
		NowMs:        clustertime.Now().UnixMilli(),
		Groups:       make(map[GroupID]*Group),
		ReplaceAfter: ob.cfg.ReplaceAfter,
		NewReplicaID: func(nodeID string) string { return nodeID + "/" + ulid.Make().String() },
	}
	ob.observeNodes(view, o)
	ob.observeMoves(view, o)
	maps.DeleteFunc(ob.groups, func(id GroupID, _ leaderTenure) bool {
		return id != Metadata && view.ShardState(uint32(id)) == fsm.ShardRetired
	})
	candidates := map[GroupID][]string{Metadata: {ob.cfg.NodeID}}
	for _, s := range view.Shards() {
		if s.Initial == "" {
			candidates[GroupID(s.Number)] = ob.leaderCandidates(s)
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentGroups)
	for id, nodes := range candidates {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if g := ob.observeGroup(ctx, view, o, id, nodes); g != nil {
				mu.Lock()
				defer mu.Unlock()
				o.Groups[id] = g
			}
		})
	}
	wg.Wait()
	ob.recordLeaders(o)
	return o
}

// fitnessOf returns what a live node has announced. Once all nodes assess themselves, one that announces nothing is still
// starting, and may be about to report that it keeps crashing.
func (ob *observer) fitnessOf(view *fsm.View, nodeID string) fitness.State {
	state := ob.cfg.Gossip.Fitness(nodeID)
	if !state.Known && view.FeatureLevel() >= fsm.FeatureLevelCordons {
		state.Phase = fitness.Waiting
	}
	return state
}

func (ob *observer) observeNodes(view *fsm.View, o *Observation) {
	var states []nodeLiveness
	for _, n := range view.Nodes() {
		states = append(states, nodeLiveness{n.ID, n.ID == ob.cfg.NodeID || ob.cfg.Gossip.IncarnationAlive(n.ID, n.Incarnation)})
	}
	ob.nodes = ob.nodes.update(states)
	o.Fitness = make(map[string]fitness.State)
	for s, since := range ob.nodes {
		if s.alive {
			o.Alive[s.nodeID], o.AliveFor[s.nodeID] = true, time.Since(since)
			o.Fitness[s.nodeID] = ob.fitnessOf(view, s.nodeID)
		} else {
			o.DeadFor[s.nodeID] = time.Since(since)
		}
	}
}

func (ob *observer) observeMoves(view *fsm.View, o *Observation) {
	var states []moveState
	for _, mv := range slices.Concat(view.OpenMoves(), view.ClosedMoves()) {
		states = append(states, moveState{mv.ID, mv.State})
	}
	ob.moves = ob.moves.update(states)
	for s, since := range ob.moves {
		o.MoveAge[s.id] = time.Since(since)
	}
}

// leaderCandidates returns the nodes that may host the shard's leader, starting with the last known leader.
func (ob *observer) leaderCandidates(s *fsm.Shard) []string {
	var nodes []string
	if tenure, ok := ob.groups[GroupID(s.Number)]; ok {
		nodes = append(nodes, fsm.NodeOf(tenure.leader))
	}
	for _, r := range s.Replicas {
		if isStarted(r) && !slices.Contains(nodes, r.GetNodeId()) {
			nodes = append(nodes, r.GetNodeId())
		}
	}
	return nodes
}

// observeGroup returns the state of a Raft group as reported by its leader, or nil if no leader responds.
func (ob *observer) observeGroup(ctx context.Context, view *fsm.View, o *Observation, id GroupID, nodes []string) *Group {
	leader := ob.findLeader(ctx, o, id, nodes)
	if leader == nil {
		return nil
	}
	g := &Group{Leader: leader.ReplicaID, Index: leader.ConfigurationIndex, Outdated: !leader.ConfigurationCurrent}
	var toCheck []string
	for _, s := range leader.Servers {
		g.Servers = append(g.Servers, Server{ReplicaID: s.ReplicaID, Voter: s.Voter, Lagging: leader.Lags(s.ReplicaID)})
		if id != Metadata && !s.Voter {
			toCheck = append(toCheck, s.ReplicaID)
		}
	}
	slices.SortFunc(g.Servers, func(a, b Server) int { return strings.Compare(a.ReplicaID, b.ReplicaID) })
	if id == Metadata {
		toCheck = newPlanner(view, o).nonVotersToCheck(g)
	}
	for i := range g.Servers {
		if s := &g.Servers[i]; slices.Contains(toCheck, s.ReplicaID) {
			s.Responded, s.CaughtUp = ob.checkCaughtUp(ctx, id, leader, s.ReplicaID)
		}
	}
	return g
}

// findLeader returns the status of a Raft group's leader, or nil if no leader responds. It queries the last known
// leader, then all other candidates concurrently, and then any other node that a candidate reports as its leader. The
// last step is needed if the leader is no longer a desired replica and this observer has never seen it.
func (ob *observer) findLeader(ctx context.Context, o *Observation, id GroupID, nodes []string) *replica.Status {
	if len(nodes) == 0 {
		return nil
	}
	firstStatus := ob.status(ctx, id, nodes[0])
	if inLeaderState(firstStatus) {
		return firstStatus
	}
	statuses := append(ob.statusAll(ctx, o, id, nodes[1:]), firstStatus)
	var reportedLeaders []string
	for _, r := range statuses {
		if r == nil {
			continue
		}
		if node := fsm.NodeOf(r.LeaderReplicaID); node != "" && !slices.Contains(nodes, node) && !slices.Contains(reportedLeaders, node) {
			reportedLeaders = append(reportedLeaders, node)
		}
	}
	statuses = append(statuses, ob.statusAll(ctx, o, id, reportedLeaders)...)
	var best *replica.Status
	for _, r := range statuses {
		if inLeaderState(r) && (best == nil || r.Term > best.Term) {
			best = r
		}
	}
	return best
}

// inLeaderState reports whether a replica responded and is in Raft's leader state.
func inLeaderState(s *replica.Status) bool {
	return s != nil && s.State == stateLeader && s.ReplicaID != ""
}

// statusAll queries the given nodes concurrently. The status is nil for each node that is down or does not respond.
func (ob *observer) statusAll(ctx context.Context, o *Observation, id GroupID, nodes []string) []*replica.Status {
	statuses := make([]*replica.Status, len(nodes))
	var wg sync.WaitGroup
	for i, nodeID := range nodes {
		if o.Alive[nodeID] {
			wg.Go(func() { statuses[i] = ob.status(ctx, id, nodeID) })
		}
	}
	wg.Wait()
	return statuses
}

// checkCaughtUp checks catchUpChecks times that a replica has applied everything that the leader had committed.
func (ob *observer) checkCaughtUp(ctx context.Context, id GroupID, leader *replica.Status, replicaID string) (responded, caughtUp bool) {
	for i := range catchUpChecks {
		if i > 0 {
			leader = ob.status(ctx, id, fsm.NodeOf(leader.ReplicaID))
			if leader == nil || leader.State != stateLeader {
				return responded, false
			}
		}
		if responded, caughtUp = ob.awaitApplied(ctx, id, leader.CommitIndex, replicaID); !caughtUp {
			return responded, false
		}
	}
	return true, true
}

// awaitApplied waits up to catchUpTimeout for a replica to apply the entry at index.
func (ob *observer) awaitApplied(ctx context.Context, id GroupID, index uint64, replicaID string) (responded, applied bool) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for {
		r := ob.status(ctx, id, fsm.NodeOf(replicaID))
		if r == nil || r.ReplicaID != replicaID {
			return responded, false
		}
		responded = true
		if r.AppliedIndex >= index {
			return true, true
		}
		if pause.For(ctx, catchUpPoll) != nil {
			return true, false
		}
	}
}

// status returns the status of a node's replica, or nil if the node does not respond or has no replica of the group.
func (ob *observer) status(ctx context.Context, id GroupID, nodeID string) *replica.Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	client, err := ob.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil
	}
	status, _ := replica.QueryStatus(ctx, client, id.proto()) // The status is nil if the RPC fails.
	return status
}

// recordLeaders updates the leader tenures and sets LedFor.
func (ob *observer) recordLeaders(o *Observation) {
	now := time.Now()
	for id, g := range o.Groups {
		tenure, ok := ob.groups[id]
		if !ok || tenure.leader != g.Leader {
			tenure = leaderTenure{leader: g.Leader, since: now}
			ob.groups[id] = tenure
		}
		g.LedFor = now.Sub(tenure.since)
	}
}

// resetTenure treats a group's leader as new, which postpones the next balancing transfer.
func (ob *observer) resetTenure(id GroupID) {
	if tenure, ok := ob.groups[id]; ok {
		tenure.since = time.Now()
		ob.groups[id] = tenure
	}
}
