package admin

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/admin/health"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// maxBaselineAge is the age up to which the previous assessment decides whether a replica is lagging.
const maxBaselineAge = 10 * time.Second

// ClusterHealth is a cluster status with its verdict. Callers share it, so they must not modify it.
type ClusterHealth struct {
	*ClusterStatus

	// Time is when the status was complete.
	Time   time.Time
	Report health.Report
	// ShardPartitions holds the number of partitions in each shard.
	ShardPartitions map[uint32]int

	commits health.Commits
}

// ClusterHealth returns the cluster's status and evaluates it by the rules of `streamhouse cluster status`. It is meant
// for callers that poll. All callers share one result for health.CatchUpTime, so their number does not affect the load
// on the other nodes.
func (a *Cluster) ClusterHealth(ctx context.Context) (*ClusterHealth, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	result := a.assessing.DoChan("", func() (any, error) {
		h := a.lastHealth.Load()
		if h == nil || time.Since(h.Time) >= health.CatchUpTime || !h.View.SameTopics(a.meta.View()) {
			h = a.assess(context.WithoutCancel(ctx), h)
			a.lastHealth.Store(h)
		}
		return h, nil
	})
	select {
	case r := <-result:
		return r.Val.(*ClusterHealth), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// assess evaluates a new status. previous may be nil.
//
// The followers of a busy shard always trail their leader, so a replica lags only if it lacks entries that were
// committed some time ago. If somebody is polling, the previous assessment provides those commit indexes at no cost.
// Otherwise assess takes a second status after health.CatchUpTime, as the CLI does. It skips that step if the first
// status was slow, because an unresponsive node would delay the second one as well.
func (a *Cluster) assess(ctx context.Context, previous *ClusterHealth) *ClusterHealth {
	start := time.Now()
	h := &ClusterHealth{ClusterStatus: a.clusterStatus(ctx)}
	cluster := h.forAssessment()
	baseline := health.CommitsOf(cluster)
	h.Report = health.Assess(cluster, baseline)
	switch {
	case !h.Report.MayCatchUp():
	case previous != nil && start.Sub(previous.Time) >= health.CatchUpTime && start.Sub(previous.Time) <= maxBaselineAge:
		h.Report = health.Assess(cluster, previous.commits)
	case time.Since(start) < health.CatchUpTime:
		_ = pause.For(ctx, health.CatchUpTime) // ctx is never canceled
		h.ClusterStatus = a.clusterStatus(ctx)
		cluster = h.forAssessment()
		h.Report = health.Assess(cluster, baseline)
	}
	h.Time, h.commits = time.Now(), health.CommitsOf(cluster)
	h.ShardPartitions = make(map[uint32]int)
	for _, number := range h.View.ShardNumbers() {
		h.ShardPartitions[number] = h.View.ShardPartitions(number)
	}
	return h
}

// NodeStateNames maps the state of a node to its name in the client and in the HTTP API.
var NodeStateNames = map[streamhousev1.NodeState]client.NodeState{
	streamhousev1.NodeState_NODE_STATE_ACTIVE:          client.NodeActive,
	streamhousev1.NodeState_NODE_STATE_DRAINING:        client.NodeDraining,
	streamhousev1.NodeState_NODE_STATE_DECOMMISSIONING: client.NodeDecommissioning,
}

// forAssessment returns the fields of the status that health.Assess reads, as a client would receive them.
func (s *ClusterStatus) forAssessment() client.Cluster {
	c := client.Cluster{AskedNode: s.NodeId, MetadataLeader: s.MetadataLeader, Standing: client.Standing{
		JoiningNodes: s.JoiningNodes, WantedShards: int(s.WantedShards), MetadataVoters: int(s.MetadataVoters), Outdated: s.Outdated,
		MissingVoters: s.MissingVoters,
	}}
	if s.Founding != nil {
		c.Founding = &client.Founding{WaitsFor: s.Founding.WaitsFor}
	}
	c.FeatureLevel, c.Listeners = s.FeatureLevel, make(map[string]map[string]string)
	c.MetadataStalled, c.Fitness = s.MetadataStalled, make(map[string]client.Fitness)
	for _, n := range s.Nodes {
		c.Listeners[n.NodeId] = n.Listeners
		c.Fitness[n.NodeId] = client.Fitness{State: client.FitnessState(n.Fitness.State), Causes: n.Fitness.Causes, Description: n.Fitness.Description}
		node := client.Node{
			ID: n.NodeId, Zone: n.Zone, State: NodeStateNames[n.State], Alive: n.Alive, MetadataRole: n.MetadataRole, Leaders: int(n.Leaders),
			MetadataLagging: n.MetadataLagging,
		}
		if r := n.Report; r != nil {
			for _, l := range r.ShardLimits {
				c.ShardLimits = append(c.ShardLimits, client.ShardLimit{Shard: l.Shard, Name: l.Name, Used: l.Used, Limit: l.Limit})
			}
			for _, f := range r.LinkFaults {
				c.LinkFaults = append(c.LinkFaults, client.LinkFault{
					Node: n.NodeId, Peer: f.NodeId, Kind: client.LinkFaultKind(f.Kind), Message: f.Message,
				})
			}
			node.Report = client.NodeReport{
				Version: r.Version, RefusalMessage: r.RefusalMessage, ObjectStoreError: r.ObjectStoreError, CertificateError: r.CertificateError,
				LogOutputBlocked: r.LogOutputBlocked, ConnectionError: r.ConnectionError, ReplicaError: r.ReplicaError,
			}
		}
		c.Nodes = append(c.Nodes, node)
	}
	for _, sh := range s.Shards {
		shard := client.Shard{
			Number: sh.Shard, State: client.ShardState(sh.State), Leader: sh.Leader, CommitIndex: sh.CommitIndex, UploadBacklogBytes: sh.UploadBacklogBytes,
			Stalled: sh.Stalled,
		}
		for _, r := range sh.Replicas {
			shard.Replicas = append(shard.Replicas, client.Replica{Node: r.NodeId, Role: r.Role, AppliedIndex: r.AppliedIndex})
		}
		c.Shards = append(c.Shards, shard)
	}
	return c
}
