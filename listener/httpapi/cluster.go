package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Cluster is the state of the cluster as one node sees it.
type Cluster struct {
	State              string        `json:"state" enum:"ok,degraded,unavailable" doc:"The verdict of streamhouse cluster status. A degraded cluster has a problem, but all of its shards accept writes."`
	Problems           []string      `json:"problems" example:"[\"n3 is down\"]" doc:"The reasons why the state is not ok. The likely root cause comes first."`
	ClusterID          string        `json:"cluster_id" doc:"The id that was generated when the cluster was bootstrapped."`
	ClusterName        string        `json:"cluster_name" example:"streamhouse" doc:"The value of --cluster-name."`
	NodeID             string        `json:"node_id" example:"n1" doc:"The responding node."`
	TimeMs             int64         `json:"time_ms" doc:"When the status was taken, by the responding node's clock."`
	Outdated           bool          `json:"outdated" doc:"True if the responding node could not confirm that its metadata is current."`
	OutdatedSinceMs    int64         `json:"outdated_since_ms,omitzero" doc:"When an outdated node last heard from the metadata leader. It is absent if the node has not caught up since it started."`
	FeatureLevel       uint32        `json:"feature_level" doc:"The feature level in effect."`
	ObjectStore        string        `json:"object_store" example:"s3://logs/prod" doc:"The URL of the object store, without credentials."`
	Topics             int           `json:"topics" doc:"The number of topics."`
	Partitions         int           `json:"partitions" doc:"The number of partitions in all topics."`
	UploadBacklogBytes int64         `json:"upload_backlog_bytes" doc:"The size of the committed records that are not in the object store yet."`
	UnreportedShards   []uint32      `json:"unreported_shards,omitzero" doc:"The shards of which no replica responded. Their term and sizes are unknown, and upload_backlog_bytes omits them."`
	Metadata           MetadataGroup `json:"metadata" doc:"The Raft group that stores topics, nodes and users."`
	Nodes              []Node        `json:"nodes" doc:"The nodes, sorted by id."`
	Shards             []Shard       `json:"shards" doc:"The shards, sorted by number."`
}

// MetadataGroup describes the quorum of the metadata group.
type MetadataGroup struct {
	Leader  string `json:"leader,omitzero" example:"n1" doc:"The leading node, if one is known."`
	Voters  int    `json:"voters" doc:"The number of voters."`
	Alive   int    `json:"alive" doc:"The number of voters that are alive."`
	Quorum  int    `json:"quorum" doc:"The number of voters that the group needs."`
	Current int    `json:"current" doc:"The number of live voters that respond and keep up with the leader."`
	Stalled bool   `json:"stalled" doc:"True if the leader makes no progress or does not serve requests."`
}

// Node describes a node of the cluster.
type Node struct {
	ID               string            `json:"id" example:"n1" doc:"The node's id."`
	Zone             string            `json:"zone,omitzero" doc:"The value of the node's --zone."`
	State            string            `json:"state" enum:"active,draining,decommissioning" doc:"The state that an operator has set."`
	Alive            bool              `json:"alive" doc:"Whether gossip considers the node alive. Gossip needs several seconds to detect a crash."`
	Responsive       bool              `json:"responsive" doc:"Whether the node responded to this status request within a second."`
	DownSinceMs      int64             `json:"down_since_ms,omitzero" doc:"When the responding node saw this node go down. It is absent if that was before the responding node started."`
	MetadataRole     string            `json:"metadata_role,omitzero" enum:"voter,non-voter" doc:"The node's role in the metadata group."`
	Version          string            `json:"version,omitzero" doc:"The version of the node's binary, if the node responded."`
	Listeners        map[string]string `json:"listeners" doc:"The node's addresses for clients by listener name, such as grpc or http."`
	Replicas         int32             `json:"replicas" doc:"The number of shard replicas assigned to the node."`
	Leaders          int32             `json:"leaders" doc:"The number of shards that the node leads."`
	Disk             *Disk             `json:"disk,omitzero" doc:"The disk of the node's data directory, if the node reported it."`
	StopImpact       StopImpact        `json:"stop_impact" doc:"What would become unavailable if the node stopped now."`
	Fitness          Fitness           `json:"fitness" doc:"What the node has announced by gossip. It can be known although the node did not respond."`
	Cordoned         bool              `json:"cordoned" doc:"True if an operator keeps leaders off the node."`
	LogOutputBlocked bool              `json:"log_output_blocked,omitzero" doc:"True if the node reports that it cannot write its log output or its audit file."`
	Busy             string            `json:"busy,omitzero" doc:"A human-readable description of what the node's own work saturates. A busy node is healthy."`
	BusiestTopic     string            `json:"busiest_topic,omitzero" doc:"The topic with the most traffic on a busy node, if the caller may describe it."`
	HeaviestClient   string            `json:"heaviest_client,omitzero" doc:"The name of the client with the most traffic on a busy node."`
	HeaviestUser     string            `json:"heaviest_client_user,omitzero" doc:"The user of that client."`
	MembershipID     string            `json:"membership_id" doc:"A value for if_id. It tells the node from one that had its id and has been removed."`
}

// Fitness is a node's assessment of whether it should lead Raft groups.
type Fitness struct {
	State       string   `json:"state" enum:"fit,unfit,waiting,on_trial,unknown" doc:"After a fault, a node first waits without receiving leaderships, and then receives one at a time while it is on trial."`
	Causes      []string `json:"causes" example:"[\"disk_stalled\"]" doc:"Why the node is unfit or recovering. The likely root cause comes first."`
	Description string   `json:"description,omitzero" doc:"A human-readable form of the causes."`
	Relapses    uint32   `json:"relapses" doc:"How often the node has failed again soon after a recovery."`
}

// Disk describes the disk of a node.
type Disk struct {
	TotalBytes int64 `json:"total_bytes" doc:"The size of the disk."`
	FreeBytes  int64 `json:"free_bytes" doc:"The space that is available to the node."`
	LogBytes   int64 `json:"log_bytes" doc:"The total size of the node's shard logs."`
}

// StopImpact lists the Raft groups that need a node for their quorum.
type StopImpact struct {
	Metadata bool     `json:"metadata" doc:"Whether the metadata group would lose its quorum."`
	Shards   []uint32 `json:"shards" doc:"The shards that would lose their quorum."`
}

// Shard describes a Raft group that replicates partitions.
type Shard struct {
	Shard              uint32    `json:"shard" doc:"The shard's number. The numbers of removed shards are not reused, so they can have gaps."`
	State              string    `json:"state" enum:"starting,active,draining" doc:"A starting shard has no partitions yet. A draining shard is removed once it is empty."`
	Leader             string    `json:"leader,omitzero" example:"n1" doc:"The leading node, if one is known."`
	Term               uint64    `json:"term" doc:"The Raft term, which increases with every election."`
	Partitions         int       `json:"partitions" doc:"The number of partitions in the shard."`
	UploadBacklogBytes int64     `json:"upload_backlog_bytes" doc:"The size of the committed records that are not in the object store yet."`
	LogBytes           int64     `json:"log_bytes" doc:"The size of the leader's log."`
	Replicas           []Replica `json:"replicas" doc:"The current and the planned replicas."`
	Stalled            bool      `json:"stalled" doc:"True if the leader makes no progress or does not serve requests."`
}

// Replica describes a replica of a shard.
type Replica struct {
	Node    string `json:"node" example:"n2" doc:"The node that holds the replica."`
	Role    string `json:"role" enum:"voter,non-voter,wished" doc:"A non-voter is catching up. A wished replica is planned, but not a member of the Raft group yet."`
	Lagging bool   `json:"lagging" doc:"True if the replica does not respond, or has not applied entries that were committed more than half a second ago."`
}

// NodePath selects a node.
type NodePath struct {
	Node string `path:"node" example:"n1" doc:"The node's id."`
}

// LeaderChange names the new leader of a shard.
type LeaderChange struct {
	Node string `json:"node" minLength:"1" example:"n2" doc:"A node with an up-to-date replica of the shard."`
}

func (s *Server) registerCluster() {
	const tag = "Cluster"
	handle(s, route{
		ID: "GetCluster", Method: http.MethodGet, Path: "/cluster", Tag: tag, Summary: "Describe the cluster and its health",
		Description: "The status may be half a second old. A node without a leader responds with what it knows, and sets outdated.",
	}, s.getCluster)
	handle(s, route{
		ID: "ListClusterEvents", Method: http.MethodGet, Path: "/cluster/events", Tag: tag, Summary: "List recent events",
		Description: "Nodes keep their events in memory, so a restart of all nodes clears the list.",
	}, s.listClusterEvents)
	handle(s, route{ID: "GetClusterStorage", Method: http.MethodGet, Path: "/cluster/storage", Tag: tag, Summary: "Describe what the shards store in the bucket"}, s.getClusterStorage)
	handle(s, route{
		ID: "DrainNode", Method: http.MethodPost, Path: "/cluster/nodes/{node}/drain", Tag: tag, Summary: "Start moving all replicas and leaders off a node",
	}, func(ctx context.Context, in *NodePath) (*noContent, error) {
		return withoutContent(s.admin.DrainNode(ctx, &streamhousev1.DrainNodeRequest{NodeId: in.Node}))
	})
	handle(s, route{
		ID: "UndrainNode", Method: http.MethodPost, Path: "/cluster/nodes/{node}/undrain", Tag: tag, Summary: "Let a drained node hold replicas again",
	}, func(ctx context.Context, in *NodePath) (*noContent, error) {
		return withoutContent(s.admin.UndrainNode(ctx, &streamhousev1.UndrainNodeRequest{NodeId: in.Node}))
	})
	handle(s, route{
		ID: "CordonNode", Method: http.MethodPost, Path: "/cluster/nodes/{node}/cordon", Tag: tag, Summary: "Keep leaders off a node",
	}, func(ctx context.Context, in *NodePath) (*noContent, error) {
		return withoutContent(s.admin.CordonNode(ctx, &streamhousev1.CordonNodeRequest{NodeId: in.Node}))
	})
	handle(s, route{
		ID: "UncordonNode", Method: http.MethodPost, Path: "/cluster/nodes/{node}/uncordon", Tag: tag, Summary: "Let a cordoned node lead again",
	}, func(ctx context.Context, in *NodePath) (*noContent, error) {
		return withoutContent(s.admin.UncordonNode(ctx, &streamhousev1.UncordonNodeRequest{NodeId: in.Node}))
	})
	handle(s, route{
		ID: "DecommissionNode", Method: http.MethodPost, Path: "/cluster/nodes/{node}/decommission", Tag: tag, Summary: "Drain a node and then remove it from the cluster",
	}, func(ctx context.Context, in *NodePath) (*noContent, error) {
		return withoutContent(s.admin.DecommissionNode(ctx, &streamhousev1.DecommissionNodeRequest{NodeId: in.Node}))
	})
	handle(s, route{ID: "TransferLeader", Method: http.MethodPut, Path: "/cluster/shards/{shard}/leader", Tag: tag, Summary: "Transfer the leadership of a shard"}, s.transferLeader)
}

func (s *Server) getCluster(ctx context.Context, _ *noInput) (*Cluster, error) {
	h, err := s.admin.ClusterHealth(ctx)
	if err != nil {
		return nil, err
	}
	view, report := h.View, &h.Report
	return &Cluster{
		State: string(report.State), Problems: report.Problems, ClusterID: h.ClusterId, ClusterName: h.ClusterName,
		NodeID: h.NodeId, TimeMs: h.Time.UnixMilli(), Outdated: h.Outdated, OutdatedSinceMs: millisOrZero(h.OutdatedSince),
		FeatureLevel: view.FeatureLevel(), ObjectStore: h.ObjectStore, Topics: view.NumTopics(), Partitions: view.NumPartitions(),
		UploadBacklogBytes: report.UploadBacklogBytes, UnreportedShards: report.Unreported,
		Metadata: MetadataGroup(report.Metadata), Nodes: s.newNodes(ctx, h), Shards: newShards(h),
	}, nil
}

// millisOrZero returns 0 for the zero time.
func millisOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func (s *Server) newNodes(ctx context.Context, h *admin.ClusterHealth) []Node {
	nodes := make([]Node, len(h.Nodes))
	for i, n := range h.Nodes {
		nodes[i] = Node{
			ID: n.NodeId, Zone: n.Zone, State: string(admin.NodeStateNames[n.State]), Alive: n.Alive, DownSinceMs: millisOrZero(h.DownSince[n.NodeId]),
			MetadataRole: n.MetadataRole, Listeners: n.Listeners, Replicas: n.Replicas, Leaders: n.Leaders, MembershipID: n.MembershipId,
			StopImpact: StopImpact(h.Report.StopImpacts[n.NodeId]), Cordoned: n.Cordoned, LogOutputBlocked: n.Report.GetLogOutputBlocked(),
			Fitness: Fitness{State: n.Fitness.State, Causes: n.Fitness.Causes, Description: n.Fitness.Description, Relapses: n.Fitness.Relapses},
		}
		if r := n.Report; r != nil {
			nodes[i].Responsive, nodes[i].Version = true, r.Version
			nodes[i].Busy, nodes[i].BusiestTopic = r.Busy, s.admin.BusiestTopic(ctx, n)
			nodes[i].HeaviestClient, nodes[i].HeaviestUser = r.GetHeaviestClient(), r.GetHeaviestClientUser()
			if r.DiskTotalBytes > 0 {
				nodes[i].Disk = &Disk{TotalBytes: r.DiskTotalBytes, FreeBytes: r.DiskFreeBytes, LogBytes: r.LogBytes}
			}
		}
	}
	return nodes
}

func newShards(h *admin.ClusterHealth) []Shard {
	type replicaKey struct {
		shard      uint32
		node, role string
	}
	lagging := make(map[replicaKey]bool, len(h.Report.Lagging))
	for _, r := range h.Report.Lagging {
		lagging[replicaKey{r.Shard, r.Node, r.Role}] = true
	}
	shards := make([]Shard, len(h.Shards))
	for i, sh := range h.Shards {
		shards[i] = Shard{
			Shard: sh.Shard, State: sh.State, Leader: sh.Leader, Term: sh.Term, Partitions: h.ShardPartitions[sh.Shard],
			UploadBacklogBytes: sh.UploadBacklogBytes, LogBytes: sh.LogBytes, Stalled: sh.Stalled,
		}
		for _, r := range sh.Replicas {
			shards[i].Replicas = append(shards[i].Replicas, Replica{Node: r.NodeId, Role: r.Role, Lagging: lagging[replicaKey{sh.Shard, r.NodeId, r.Role}]})
		}
	}
	return shards
}

type transferLeaderInput struct {
	Shard uint32 `path:"shard" maximum:"1023" doc:"The shard's number."`
	Body  LeaderChange
}

func (s *Server) transferLeader(ctx context.Context, in *transferLeaderInput) (*noContent, error) {
	return withoutContent(s.admin.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{Shard: in.Shard, NodeId: in.Body.Node}))
}
