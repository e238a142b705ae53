package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// Cluster describes the cluster, and changes the state of its nodes.
type Cluster struct {
	*core
	assessing  singleflight.Group // see ClusterHealth
	lastHealth atomic.Pointer[ClusterHealth]
}

// statusConcurrency limits the concurrent queries of a status request.
const statusConcurrency = 32

// ClusterStatus adds to the status of the gRPC API what only the HTTP API reports.
type ClusterStatus struct {
	*streamhousev1.GetClusterStatusResponse
	// View is the metadata on which the status is based.
	View *fsm.View
	// OutdatedSince is when an outdated node last knew that its metadata was current, or the zero time if it has not
	// caught up since it started.
	OutdatedSince time.Time
	// DownSince holds, by node id, when a node went down. It is the zero time if the node is alive, or was already down
	// when this node started.
	DownSince map[string]time.Time
}

var nodeStates = map[fsm.NodeState]streamhousev1.NodeState{
	fsm.NodeActive:          streamhousev1.NodeState_NODE_STATE_ACTIVE,
	fsm.NodeDraining:        streamhousev1.NodeState_NODE_STATE_DRAINING,
	fsm.NodeDecommissioning: streamhousev1.NodeState_NODE_STATE_DECOMMISSIONING,
}

// GetClusterStatus queries every node for its replicas and its report. A node that does not respond within a second is
// described from this node's metadata.
func (a *Cluster) GetClusterStatus(
	ctx context.Context, r *streamhousev1.GetClusterStatusRequest,
) (*streamhousev1.GetClusterStatusResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	s := a.clusterStatus(ctx).GetClusterStatusResponse
	if r.GetIncludeUpgradeHold() && s.GetFounding() == nil {
		s.UpgradeHeld = a.upgradeHeld(ctx)
	}
	for _, n := range s.GetNodes() {
		if n.Report != nil {
			n.Report.BusiestTopic = a.BusiestTopic(ctx, n)
		}
	}
	return s, nil
}

// BusiestTopic returns the topic that a busy node has named in its report, or "" if the caller may not describe it.
func (a *Cluster) BusiestTopic(ctx context.Context, n *streamhousev1.NodeStatus) string {
	topic := n.GetReport().GetBusiestTopic()
	if topic == "" || a.locator.IsHidden(ctx, access.Topic(topic)) {
		return ""
	}
	return topic
}

// clusterStatus catches up with the metadata group while it queries the nodes, so that an unresponsive metadata leader
// costs one timeout and not two. It repeats the queries in the rare case that the nodes or replicas have changed.
func (a *Cluster) clusterStatus(ctx context.Context) *ClusterStatus {
	timeout := routing.QueryTimeout
	for _, n := range a.meta.View().Nodes() {
		timeout = max(timeout, a.router.StatusTimeout(n.ID))
	}
	ctx, cancel := context.WithTimeout(ctx, 3*timeout)
	defer cancel()
	fresh := a.cfg.FreshNodes() // read first, so that the view includes every node that has already joined
	current := make(chan bool, 1)
	go func() { current <- a.locator.CatchUpWithin(ctx, timeout) }()
	s := a.queryNodes(ctx, a.meta.View())
	outdated := !<-current
	view := a.meta.View()
	if !view.SamePlacement(s.View) {
		s = a.queryNodes(ctx, view)
	}
	s.View, s.NodeId, s.JoiningNodes = view, a.cfg.NodeID, unregistered(fresh, view)
	membership := a.cfg.Membership()
	s.ClusterId, s.ClusterName = cmp.Or(view.ClusterID(), membership.ClusterID), cmp.Or(view.ClusterName(), membership.ClusterName)
	s.FeatureLevel, s.WantedShards = view.FeatureLevel(), uint32(len(view.ShardNumbers()))
	s.ObjectStore = cmp.Or(a.cfg.ObjectStore, view.ObjectStore())
	if leader, _ := a.meta.Leader(); leader != "" && !s.MetadataStalled {
		s.MetadataLeader = leader // An election may have ended during the queries.
	}
	if s.MetadataLeader == "" {
		s.MissingVoters = membership.Missing
	}
	if state := view.Access(); state.Mode() == access.Off {
		s.UnenforcedAcls = uint32(len(state.ACLs()))
	}
	if outdated {
		s.Outdated, s.OutdatedSince = true, a.cfg.CurrentAt()
	}
	if view.ClusterID() == "" && len(membership.Voters) == 0 {
		s.Founding = &streamhousev1.Founding{WaitsFor: "the first entry of the metadata group"}
	}
	return s
}

// queryNodes returns a status that describes the nodes and shards of a view.
func (a *Cluster) queryNodes(ctx context.Context, view *fsm.View) *ClusterStatus {
	s := &ClusterStatus{GetClusterStatusResponse: new(streamhousev1.GetClusterStatusResponse), View: view, DownSince: make(map[string]time.Time)}
	var membership bootstrap.Membership
	if _, hasLeader := a.meta.Leader(); !hasLeader || view.ClusterID() == "" {
		membership = a.cfg.Membership()
	}
	nodes := withVoters(view.Nodes(), membership)
	reports := make([]*routing.NodeReport, len(nodes))
	var meta groupStatus
	var wg sync.WaitGroup
	wg.Go(func() { forEachConcurrently(len(nodes), func(i int) { reports[i] = a.report(ctx, nodes[i].ID) }) })
	wg.Go(func() { meta = a.metadataStatus(ctx, nodes) })
	s.Shards = a.shardStatus(ctx, view)
	wg.Wait()
	metaRoles := roles(meta.best)
	// A removed node can still query the group, but must not look like a part of it.
	if self, ok := view.Node(a.cfg.NodeID); meta.stalled || ok && metaRoles[self.MetadataReplicaID] != "" {
		s.MetadataLeader, s.MetadataStalled = meta.leader, meta.stalled
	}
	if meta.leader == "" && len(membership.Voters) > 0 {
		metaRoles = loggedRoles(membership)
	}
	for _, role := range metaRoles {
		if role == client.RoleVoter {
			s.MetadataVoters++
		}
	}
	replicas, leaders := make(map[string]int32), make(map[string]int32)
	for _, sh := range s.Shards {
		leaders[sh.Leader]++
	}
	for _, sh := range view.Shards() {
		for _, r := range sh.Replicas {
			replicas[r.GetNodeId()]++
		}
	}
	for i, n := range nodes {
		s.DownSince[n.ID] = a.cfg.DownSince(n.ID)
		alive, role, announced := a.locator.Alive(n.ID), metaRoles[n.MetadataReplicaID], a.cfg.Fitness(n.ID)
		s.Nodes = append(s.Nodes, &streamhousev1.NodeStatus{
			NodeId: n.ID, Zone: n.Zone, State: nodeStates[n.State], Alive: alive, MetadataRole: role,
			GrpcAddr: n.Listeners[fsm.ListenerGRPC], HttpAddr: n.Listeners[fsm.ListenerHTTP], RaftAddr: n.RaftAddr, Listeners: n.Listeners,
			Replicas: replicas[n.ID], Leaders: leaders[n.ID], FeatureLevel: n.FeatureLevel, Report: reports[i].Proto(),
			Fitness: describeFitness(announced), Cordoned: n.Cordoned, MembershipId: n.MembershipID(),
			MetadataLagging: alive && role == client.RoleVoter && (meta.lags(n.MetadataReplicaID, announced.Faults) ||
				slices.Contains(membership.Missing, n.ID)),
		})
	}
	blameCertificates(s.Nodes)
	return s
}

// unregistered returns the ids of the fresh nodes that have not joined the cluster yet. fresh maps node ids to
// incarnations.
func unregistered(fresh map[string]string, view *fsm.View) []string {
	var ids []string
	for id, incarnation := range fresh {
		if n, ok := view.Node(id); !ok || n.Incarnation != incarnation {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// roles returns the roles in a Raft group by replica id.
func roles(s *replica.Status) map[string]string {
	out := make(map[string]string)
	if s == nil {
		return out
	}
	for _, server := range s.Servers {
		out[server.ReplicaID] = client.RoleNonVoter
		if server.Voter {
			out[server.ReplicaID] = client.RoleVoter
		}
	}
	return out
}

// replicaStatus returns the status of a node's replica of a Raft group, or nil if the node does not respond.
func (a *Cluster) replicaStatus(ctx context.Context, nodeID string, g transport.Group) *replica.Status {
	if nodeID == a.cfg.NodeID {
		s, err := a.cfg.Status(g)
		if err != nil {
			return nil
		}
		return s
	}
	if nodeID == "" || !a.locator.Alive(nodeID) {
		return nil
	}
	return a.router.Status(ctx, nodeID, g)
}

// shardReplica identifies a replica by its id and by the index of its shard in a view.
type shardReplica struct {
	index int
	id    string
}

// shardStatus queries the assigned replicas of every shard, and then any other replicas that their responses mention. A
// replica that is being removed may still be the leader.
func (a *Cluster) shardStatus(ctx context.Context, view *fsm.View) []*streamhousev1.ShardStatus {
	shards := listedShards(view)
	statuses := make([]map[string]*replica.Status, len(shards)) // by shard index and queried replica id
	var assigned, others []shardReplica
	for i, sh := range shards {
		statuses[i] = make(map[string]*replica.Status)
		for _, r := range sh.Replicas {
			assigned = append(assigned, shardReplica{i, r.GetReplicaId()})
		}
	}
	unresponsive := a.queryReplicas(ctx, shards, assigned, statuses)
	for i := range shards {
		mentioned := roles(mostRecentStatus(statuses[i]))
		for _, status := range statuses[i] {
			if status != nil && status.LeaderReplicaID != "" {
				mentioned[status.LeaderReplicaID] = ""
			}
		}
		for id := range mentioned {
			if _, queried := statuses[i][id]; !queried && !unresponsive[fsm.NodeOf(id)] {
				others = append(others, shardReplica{i, id})
			}
		}
	}
	a.queryReplicas(ctx, shards, others, statuses)
	out := make([]*streamhousev1.ShardStatus, len(shards))
	forEachConcurrently(len(shards), func(i int) {
		number := shards[i].Number
		out[i] = describeShard(shards[i], a.judgeGroup(ctx, transport.Shard(number), statuses[i]), statuses[i])
		out[i].State = string(shardStates[view.ShardState(number)])
	})
	return out
}

var shardStates = map[fsm.ShardState]client.ShardState{
	fsm.ShardStarting: client.ShardStarting, fsm.ShardActive: client.ShardActive, fsm.ShardDraining: client.ShardDraining,
}

// listedShards returns the shards that a status lists. It includes a starting shard that has no replica yet, because
// clients would otherwise report that shard as missing.
func listedShards(view *fsm.View) []*fsm.Shard {
	var shards []*fsm.Shard
	for _, number := range view.ShardNumbers() {
		if sh, ok := view.Shard(number); ok {
			shards = append(shards, sh)
		} else if view.ShardState(number) == fsm.ShardStarting {
			shards = append(shards, &fsm.Shard{Number: number})
		}
	}
	return shards
}

// queryReplicas stores the status of each replica in statuses, or nil if the replica does not respond. It sends one
// request to each node, and returns the nodes that did not respond.
func (a *Cluster) queryReplicas(ctx context.Context, shards []*fsm.Shard, replicas []shardReplica, statuses []map[string]*replica.Status) map[string]bool {
	wanted := make(map[string][]uint32)
	for _, r := range replicas {
		wanted[fsm.NodeOf(r.id)] = append(wanted[fsm.NodeOf(r.id)], shards[r.index].Number)
	}
	nodes := slices.Sorted(maps.Keys(wanted))
	responses := make([]map[uint32]*replica.Status, len(nodes))
	forEachConcurrently(len(nodes), func(i int) { responses[i] = a.shardStatuses(ctx, nodes[i], wanted[nodes[i]]) })
	unresponsive := make(map[string]bool)
	for _, r := range replicas {
		i, _ := slices.BinarySearch(nodes, fsm.NodeOf(r.id))
		statuses[r.index][r.id] = responses[i][shards[r.index].Number]
		unresponsive[nodes[i]] = responses[i] == nil
	}
	return unresponsive
}

// shardStatuses returns the status of a node's replicas of the given shards, or nil if the node does not respond.
func (a *Cluster) shardStatuses(ctx context.Context, nodeID string, shards []uint32) map[uint32]*replica.Status {
	if nodeID != a.cfg.NodeID {
		if !a.locator.Alive(nodeID) {
			return nil
		}
		return a.router.ShardStatuses(ctx, nodeID, shards)
	}
	out := make(map[uint32]*replica.Status, len(shards))
	for _, number := range shards {
		out[number] = a.replicaStatus(ctx, nodeID, transport.Shard(number))
	}
	return out
}

// forEachConcurrently calls fn for each i from 0 to n-1, with at most statusConcurrency calls at a time, and waits for
// all calls to return.
func forEachConcurrently(n int, fn func(i int)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, statusConcurrency)
	for i := range n {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			fn(i)
		})
	}
}

// mostRecentStatus returns the most up-to-date status, or nil if no replica responded. Sorting by id makes ties
// deterministic.
func mostRecentStatus(byID map[string]*replica.Status) *replica.Status {
	statuses := make([]*replica.Status, 0, len(byID))
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		statuses = append(statuses, byID[id])
	}
	return replica.MostRecent(statuses)
}

// describeShard describes a shard according to its most up-to-date replica.
func describeShard(sh *fsm.Shard, group groupStatus, statuses map[string]*replica.Status) *streamhousev1.ShardStatus {
	best := group.best
	s := &streamhousev1.ShardStatus{
		Shard: sh.Number, Leader: group.leader, Stalled: group.stalled, Term: best.Term, CommitIndex: best.CommitIndex,
		UploadBacklogBytes: best.UploadBacklogBytes, LogBytes: best.LogBytes,
	}
	applied := make(map[string]uint64)
	for _, status := range statuses {
		if status != nil {
			applied[status.ReplicaID] = status.AppliedIndex
		}
	}
	role := roles(best)
	for _, r := range sh.Replicas {
		if role[r.GetReplicaId()] == "" {
			role[r.GetReplicaId()] = client.RoleWished
		}
	}
	for _, id := range slices.Sorted(maps.Keys(role)) {
		s.Replicas = append(s.Replicas, &streamhousev1.ReplicaStatus{ReplicaId: id, NodeId: fsm.NodeOf(id), Role: role[id], AppliedIndex: applied[id]})
	}
	return s
}
