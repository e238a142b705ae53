package client

import (
	"context"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Roles of a replica in its Raft group.
const (
	// RoleVoter is a full member, which counts toward the quorum.
	RoleVoter = "voter"
	// RoleNonVoter is a member that must catch up before it becomes a voter.
	RoleNonVoter = "non-voter"
	// RoleWished is a planned replica that has not been added to the Raft group yet.
	RoleWished = "wished"
)

// NodeState is the administrative state of a node, as set by an operator.
type NodeState string

// Node states.
const (
	// NodeActive means that the node can hold replicas and lead shards.
	NodeActive NodeState = "active"
	// NodeDraining means that the node's replicas and leaderships are moving to other nodes, and that the node receives
	// no new ones.
	NodeDraining NodeState = "draining"
	// NodeDecommissioning means that the node is draining and will be removed from the cluster once it is empty.
	NodeDecommissioning NodeState = "decommissioning"
)

// Cluster is the state of a cluster as seen by one node.
type Cluster struct {
	// ID is generated when the cluster is bootstrapped. Name is the value of --cluster-name.
	ID, Name string
	// AskedNode is the ID of the node that served the request.
	AskedNode string
	// MetadataLeader is the ID of the node that leads the metadata group, or empty if the leader is unknown.
	MetadataLeader string
	// ObjectStore is the URL of the object store, without credentials.
	ObjectStore string
	// Standing reports the progress of the cluster's bootstrap, node joins and upgrades.
	Standing
	// Nodes is sorted by node ID.
	Nodes []Node
	// Shards is sorted by shard number.
	Shards []Shard
	// Listeners maps the ID of a node to the addresses of its client listeners, by names such as "grpc", "kafka" or
	// "kafka/external".
	Listeners map[string]map[string]string
	// ShardLimits lists the usage of the shards' limits, as reported by their leaders. It omits unused limits.
	ShardLimits []ShardLimit
	// Fitness maps the ID of each node to its fitness to lead.
	Fitness map[string]Fitness
	// MetadataStalled is true if MetadataLeader makes no progress or does not serve requests.
	MetadataStalled bool
	// LinkFaults lists what fails between live nodes, as reported by either end.
	LinkFaults []LinkFault
}

// LinkFaultKind says which traffic between two nodes fails.
type LinkFaultKind string

// The kinds of link fault.
const (
	// LinkTLS means that the TLS handshake fails because of a certificate.
	LinkTLS LinkFaultKind = "tls"
	// LinkConnect means that new TCP connections fail, although the other node responds to gossip.
	LinkConnect LinkFaultKind = "connect"
	// LinkGossipKey means that the other node's gossip packets cannot be decrypted.
	LinkGossipKey LinkFaultKind = "gossip_key"
	// LinkGossip means that no gossip packets arrive from the other node, although it accepts TCP connections.
	LinkGossip LinkFaultKind = "gossip"
)

// LinkFault is a fault in one kind of traffic between two nodes.
type LinkFault struct {
	// Node is the ID of the node that reports the fault, and Peer is the ID of the node at the other end.
	Node, Peer string
	// Kind says which traffic fails.
	Kind LinkFaultKind
	// Message gives the details in human-readable form.
	Message string
}

// ShardLimit is the usage of a limit on the consumer groups or transactions of a shard.
type ShardLimit struct {
	// Shard is the number of the shard.
	Shard uint32
	// Name says what the limit counts, such as "committed offsets".
	Name string
	// Used is the current count, and Limit is the count at which the shard rejects more.
	Used, Limit int64
}

// Node describes one node of a cluster.
type Node struct {
	// ID identifies the node. Zone is the zone that the node was started with, and may be empty.
	ID, Zone string
	// State is the node's administrative state.
	State NodeState
	// Alive reports whether gossip considers the node alive.
	Alive bool
	// MetadataRole is the node's role in the metadata group: RoleVoter, RoleNonVoter, or empty if it is not a member.
	MetadataRole string
	// GRPCAddr, HTTPAddr and RaftAddr are the node's addresses, in the form HOST:PORT.
	GRPCAddr, HTTPAddr, RaftAddr string
	// Replicas is the number of replicas assigned to the node. Leaders is the number of shards it leads.
	Replicas, Leaders int
	// FeatureLevel is the highest feature level that the node supports. It is 0 if the responding node runs a version
	// that does not report feature levels.
	FeatureLevel uint32
	// Report is the status that the node reports about itself.
	Report NodeReport
	// Cordoned is true if an operator keeps leaders off the node. See [Admin.CordonNode].
	Cordoned bool
	// MetadataLagging is true if the node is a live voter of the metadata group on which a quorum cannot rely. Either it
	// lacks entries that were committed several seconds ago, or it has a fault that stalls replication.
	MetadataLagging bool
}

// ShardState is the lifecycle state of a shard.
type ShardState string

// The states of a shard.
const (
	// ShardStarting means that the shard was added and does not have all of its replicas yet. It holds no partitions.
	ShardStarting ShardState = "starting"
	// ShardActive means that the shard serves its partitions and can receive more.
	ShardActive ShardState = "active"
	// ShardDraining means that the shard's partitions are moving to other shards. It is retired once it is empty.
	ShardDraining ShardState = "draining"
)

// Shard describes a shard, the Raft group that replicates a set of partitions.
type Shard struct {
	// Number is the shard number, starting at 0. The number of a retired shard is never used again, so there may be gaps.
	Number uint32
	// State is empty if the responding node runs a version in which all shards are active.
	State ShardState
	// Leader is the ID of the leading node, or empty if the leader is unknown.
	Leader string
	// Term is the Raft term, which increases with every election.
	Term uint64
	// CommitIndex is the index of the last committed entry in the shard's log.
	CommitIndex uint64
	// UploadBacklogBytes is the size of the committed data that is not in the object store yet. LogBytes is the size of
	// the leader's local log.
	UploadBacklogBytes, LogBytes int64
	// Replicas lists the current and the planned replicas of the shard.
	Replicas []Replica
	// Stalled is true if Leader makes no progress or does not serve requests.
	Stalled bool
}

// Replica describes one replica of a shard.
type Replica struct {
	// ID identifies the replica, and is empty if the replica is only planned. Node is the ID of the node that holds it.
	ID, Node string
	// Role is RoleVoter, RoleNonVoter, or RoleWished.
	Role string
	// AppliedIndex is the index of the last log entry that the replica applied, or 0 if its node did not respond.
	AppliedIndex uint64
}

// ClusterStatus returns the state of the cluster.
func (a *Admin) ClusterStatus(ctx context.Context) (Cluster, error) {
	res, err := request(ctx, a.c, idempotent, api.GetClusterStatus, &streamhousev1.GetClusterStatusRequest{})
	if err != nil {
		return Cluster{}, err
	}
	c := Cluster{ID: res.GetClusterId(), Name: res.GetClusterName(), AskedNode: res.GetNodeId(), MetadataLeader: res.GetMetadataLeader(), ObjectStore: res.GetObjectStore(), Standing: standingOf(res)}
	c.Listeners = make(map[string]map[string]string)
	c.Fitness, c.MetadataStalled = make(map[string]Fitness), res.GetMetadataStalled()
	for _, n := range res.GetNodes() {
		c.Listeners[n.GetNodeId()] = n.GetListeners()
		c.Fitness[n.GetNodeId()] = fitnessOf(n.GetFitness())
		for _, l := range n.GetReport().GetShardLimits() {
			c.ShardLimits = append(c.ShardLimits, ShardLimit{Shard: l.GetShard(), Name: l.GetName(), Used: l.GetUsed(), Limit: l.GetLimit()})
		}
		for _, f := range n.GetReport().GetLinkFaults() {
			c.LinkFaults = append(c.LinkFaults, LinkFault{
				Node: n.GetNodeId(), Peer: f.GetNodeId(), Kind: LinkFaultKind(f.GetKind()), Message: f.GetMessage(),
			})
		}
		c.Nodes = append(c.Nodes, Node{
			ID: n.GetNodeId(), Zone: n.GetZone(), State: NodeState(strings.ToLower(strings.TrimPrefix(n.GetState().String(), "NODE_STATE_"))),
			Alive: n.GetAlive(), MetadataRole: n.GetMetadataRole(), GRPCAddr: n.GetGrpcAddr(), HTTPAddr: n.GetHttpAddr(), RaftAddr: n.GetRaftAddr(),
			Replicas: int(n.GetReplicas()), Leaders: int(n.GetLeaders()),
			FeatureLevel: n.GetFeatureLevel(), Report: reportOf(n.GetReport()), Cordoned: n.GetCordoned(), MetadataLagging: n.GetMetadataLagging(),
		})
	}
	for _, s := range res.GetShards() {
		shard := Shard{
			Number: s.GetShard(), State: ShardState(s.GetState()), Leader: s.GetLeader(), Term: s.GetTerm(), CommitIndex: s.GetCommitIndex(),
			UploadBacklogBytes: s.GetUploadBacklogBytes(), LogBytes: s.GetLogBytes(), Stalled: s.GetStalled(),
		}
		for _, r := range s.GetReplicas() {
			shard.Replicas = append(shard.Replicas, Replica{ID: r.GetReplicaId(), Node: r.GetNodeId(), Role: r.GetRole(), AppliedIndex: r.GetAppliedIndex()})
		}
		c.Shards = append(c.Shards, shard)
	}
	return c, nil
}

// DrainNode starts moving a node's replicas and leaderships to other nodes, and returns without waiting for the moves.
// It returns [ErrNodeNotFound] for an unknown node, and an error with the reason CANNOT_PLACE_REPLICAS if no other node
// can hold the replicas.
func (a *Admin) DrainNode(ctx context.Context, node string) error {
	_, err := request(ctx, a.c, idempotent, api.DrainNode, &streamhousev1.DrainNodeRequest{NodeId: node})
	return err
}

// UndrainNode makes a draining node active again. It returns [ErrNodeNotFound] for an unknown node.
func (a *Admin) UndrainNode(ctx context.Context, node string) error {
	_, err := request(ctx, a.c, idempotent, api.UndrainNode, &streamhousev1.UndrainNodeRequest{NodeId: node})
	return err
}

// DecommissionNode starts draining a node and returns without waiting. The cluster removes the node once it holds no
// replicas. The errors are the same as for [Admin.DrainNode].
func (a *Admin) DecommissionNode(ctx context.Context, node string) error {
	_, err := request(ctx, a.c, idempotent, api.DecommissionNode, &streamhousev1.DecommissionNodeRequest{NodeId: node})
	return err
}

// TransferLeader transfers the leadership of a shard to a node. The node must hold an up-to-date replica of the shard.
func (a *Admin) TransferLeader(ctx context.Context, shard uint32, node string) error {
	_, err := request(ctx, a.c, idempotent, api.TransferLeader, &streamhousev1.TransferLeaderRequest{Shard: shard, NodeId: node})
	return err
}

// HoldUpgrade pins the cluster to its current feature level and returns that level. Until [Admin.FinishUpgrade] is
// called, upgraded nodes can still be rolled back to the previous version.
func (a *Admin) HoldUpgrade(ctx context.Context) (level uint32, err error) {
	return a.setUpgradeHold(ctx, true)
}

// FinishUpgrade releases the hold set by [Admin.HoldUpgrade]. The cluster switches to the highest feature level that
// all its nodes support. After the switch, nodes can no longer be rolled back.
func (a *Admin) FinishUpgrade(ctx context.Context) error {
	_, err := a.setUpgradeHold(ctx, false)
	return err
}

// UpgradeHeld reports whether [Admin.HoldUpgrade] has pinned the feature level. It returns nil if that is unknown,
// because the object store does not respond or the node is too old to report it.
func (a *Admin) UpgradeHeld(ctx context.Context) (*bool, error) {
	res, err := request(ctx, a.c, idempotent, api.GetClusterStatus, &streamhousev1.GetClusterStatusRequest{IncludeUpgradeHold: true})
	if err != nil {
		return nil, err
	}
	return res.UpgradeHeld, nil
}

func (a *Admin) setUpgradeHold(ctx context.Context, hold bool) (uint32, error) {
	res, err := request(ctx, a.c, idempotent, api.HoldUpgrade, &streamhousev1.HoldUpgradeRequest{Hold: hold})
	return res.GetFeatureLevel(), err
}

// Standing reports the progress of a cluster's bootstrap, node joins and upgrades. It is empty if the responding node
// runs a version that does not report this progress.
type Standing struct {
	// FeatureLevel is the feature level in effect. All nodes support it.
	FeatureLevel uint32
	// Founding is non-nil until the cluster has been bootstrapped.
	Founding *Founding
	// JoiningNodes lists the nodes that have been discovered but are not registered with the cluster yet.
	JoiningNodes []string
	// WantedShards is the configured number of shards.
	WantedShards int
	// MetadataVoters is the number of voters in the metadata group. It includes voters that were replaced but have not
	// been removed yet.
	MetadataVoters int
	// Outdated is true if the responding node could not catch up with the metadata group, so the status may be stale.
	Outdated bool
	// MissingVoters lists the nodes that are voters in the responding node's log of the metadata group, but are down or
	// have lost their data. It is set only while no metadata leader is known.
	MissingVoters []string
	// UnenforcedACLs is the number of ACLs that have no effect, because the security mode is off.
	UnenforcedACLs int
}

// Founding describes a node that is waiting to bootstrap or join a cluster.
type Founding struct {
	// NodesSeen is the number of new nodes discovered so far. NodesExpected is the number needed to bootstrap the
	// cluster, or 0 if the node is joining an existing cluster.
	NodesSeen, NodesExpected int
	// WaitsFor is a human-readable description of what the node is waiting for.
	WaitsFor string
}

// NodeReport is the status that a node reports about itself. It is empty if the node did not respond or runs a version
// that sends no report.
type NodeReport struct {
	// Version is the version of the node's binary.
	Version string
	// Refusal is the reason why the node currently rejects writes, such as ErrDiskFull. It is empty if the node accepts
	// writes.
	Refusal Reason
	// RefusalMessage explains Refusal in human-readable form, with the relevant values.
	RefusalMessage string
	// ObjectStore is the URL of the node's object store, without credentials. ObjectStoreError says why the object
	// store is unavailable, and is empty while it is available.
	ObjectStore, ObjectStoreError string
	// CertificateError says why clients reject the node's certificate, or why the node rejects the certificate of
	// another node.
	CertificateError string
	// DiskTotalBytes and DiskFreeBytes describe the disk of the node's data directory, and LogBytes is the total size of
	// the shard logs on it. All are 0 if the node does not report its disk.
	DiskTotalBytes, DiskFreeBytes, LogBytes int64
	// LogOutputBlocked is true if the node cannot write its log output or its audit file.
	LogOutputBlocked bool
	// Busy describes what the node's own work saturates, such as its network link. It is empty if the node is not busy.
	// BusiestTopic is the topic with the most traffic on a busy node, if the caller may describe it.
	Busy, BusiestTopic string
	// HeaviestClient and HeaviestClientUser identify the client with the most traffic on a busy node. The client chooses
	// its name, which may contain control characters.
	HeaviestClient, HeaviestClientUser string
	// ConnectionError names the limit at which the node rejects new client connections. It is empty while the node
	// accepts them.
	ConnectionError string
	// ReplicaError says why the node cannot open some of its replicas.
	ReplicaError string
}

func standingOf(res *streamhousev1.GetClusterStatusResponse) Standing {
	s := Standing{
		FeatureLevel: res.GetFeatureLevel(), JoiningNodes: res.GetJoiningNodes(), WantedShards: int(res.GetWantedShards()),
		MetadataVoters: int(res.GetMetadataVoters()), Outdated: res.GetOutdated(), MissingVoters: res.GetMissingVoters(),
		UnenforcedACLs: int(res.GetUnenforcedAcls()),
	}
	if f := res.GetFounding(); f != nil {
		s.Founding = &Founding{NodesSeen: int(f.GetNodesSeen()), NodesExpected: int(f.GetNodesExpected()), WaitsFor: f.GetWaitsFor()}
	}
	return s
}

func reportOf(r *streamhousev1.NodeReport) NodeReport {
	out := NodeReport{
		Version: r.GetVersion(), RefusalMessage: r.GetRefusalMessage(),
		ObjectStore: r.GetObjectStore(), ObjectStoreError: r.GetObjectStoreError(), CertificateError: r.GetCertificateError(),
		Busy: r.GetBusy(), BusiestTopic: r.GetBusiestTopic(),
		HeaviestClient: r.GetHeaviestClient(), HeaviestClientUser: r.GetHeaviestClientUser(),
		DiskTotalBytes: r.GetDiskTotalBytes(), DiskFreeBytes: r.GetDiskFreeBytes(), LogBytes: r.GetLogBytes(), LogOutputBlocked: r.GetLogOutputBlocked(),
		ConnectionError: r.GetConnectionError(), ReplicaError: r.GetReplicaError(),
	}
	if r.GetRefusal() != streamhousev1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		out.Refusal = Reason(r.GetRefusal().Name())
	}
	return out
}
