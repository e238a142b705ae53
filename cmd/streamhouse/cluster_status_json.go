package main

import (
	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

// statusJSON is the output of -o json. Its field names, and those of the nested types, are stable.
type statusJSON struct {
	ClusterID      string          `json:"cluster_id"`
	ClusterName    string          `json:"cluster_name"`
	ObjectStore    string          `json:"object_store"`
	AnsweredBy     string          `json:"answered_by"`
	MetadataLeader string          `json:"metadata_leader"`
	FeatureLevel   uint32          `json:"feature_level"`
	JoiningNodes   []string        `json:"joining_nodes"`
	Health         healthJSON      `json:"health"`
	Nodes          []nodeJSON      `json:"nodes"`
	Shards         []shardJSON     `json:"shards"`
	OpenMoves      []moveJSON      `json:"open_moves"`
	LinkFaults     []linkFaultJSON `json:"link_faults"`
	// UpgradeHeld is null if it is unknown.
	UpgradeHeld *bool `json:"upgrade_held"`
	// OpenMovesUnknown is present only if OpenMoves is empty for lack of a response.
	OpenMovesUnknown bool `json:"open_moves_unknown,omitempty"`
	// UnenforcedACLs is present only if the cluster has ACLs and its security mode is off.
	UnenforcedACLs int `json:"unenforced_acls,omitempty"`
	// Addrs is present only with --check-addrs.
	Addrs []addrJSON `json:"addrs,omitempty"`
}

type linkFaultJSON struct {
	Node    string               `json:"node"`
	Peer    string               `json:"peer"`
	Kind    client.LinkFaultKind `json:"kind"`
	Message string               `json:"message"`
}

type healthJSON struct {
	// State is ok, degraded or unavailable.
	State health.State `json:"state"`
	// Problems are human-readable reasons why the state is not ok.
	Problems           []string             `json:"problems"`
	Metadata           quorumJSON           `json:"metadata"`
	Shards             int                  `json:"shards"`
	ShardsWithout      []uint32             `json:"shards_without_leader"`
	ShardsStalled      []uint32             `json:"shards_stalled"`
	ReplicasBehind     []laggingReplicaJSON `json:"replicas_behind"`
	UploadBacklogBytes int64                `json:"upload_backlog_bytes"`
	// ShardsUnreported lists the shards of which no replica responded. Their figures are unknown, and count as 0.
	ShardsUnreported []uint32 `json:"shards_unreported"`
}

type quorumJSON struct {
	Voters  int  `json:"voters"`
	Alive   int  `json:"voters_alive"`
	Current int  `json:"voters_current"`
	Quorum  int  `json:"quorum"`
	MayStop int  `json:"may_stop"`
	Stalled bool `json:"stalled"`
	// Missing lists the voters that are down or have lost their data, while there is no leader.
	Missing []string `json:"voters_missing"`
}

type laggingReplicaJSON struct {
	Shard     uint32 `json:"shard"`
	Node      string `json:"node"`
	Role      string `json:"role"`
	Answers   bool   `json:"answers"`
	Applied   uint64 `json:"applied_index"`
	Committed uint64 `json:"committed_index"`
}

type nodeJSON struct {
	ID           string      `json:"id"`
	Zone         string      `json:"zone"`
	State        string      `json:"state"`
	Alive        bool        `json:"alive"`
	MetadataRole string      `json:"metadata_role"`
	GRPCAddr     string      `json:"grpc_addr"`
	HTTPAddr     string      `json:"http_addr"`
	RaftAddr     string      `json:"raft_addr"`
	Replicas     int         `json:"replicas"`
	Leaders      int         `json:"leaders"`
	Cordoned     bool        `json:"cordoned"`
	Fitness      fitnessJSON `json:"fitness"`
	// Stop lists the Raft groups that would become unavailable if the node stopped now.
	Stop lossJSON `json:"unavailable_if_stopped"`
	// The fields below are empty if the node is unresponsive or runs a release that does not report them.
	Version          string `json:"version"`
	FeatureLevel     uint32 `json:"feature_level"`
	Refusal          string `json:"refuses_writes"`
	ObjectStore      string `json:"object_store"`
	ObjectStoreError string `json:"object_store_error"`
	CertificateError string `json:"certificate_error"`
	DiskTotalBytes   int64  `json:"disk_total_bytes"`
	DiskFreeBytes    int64  `json:"disk_free_bytes"`
	LogBytes         int64  `json:"log_bytes"`
	LogOutputBlocked bool   `json:"log_output_blocked"`
	Busy             string `json:"busy"`
	BusiestTopic     string `json:"busiest_topic"`
	HeaviestClient   string `json:"heaviest_client"`
	HeaviestUser     string `json:"heaviest_client_user"`
	ConnectionError  string `json:"connection_error"`
	ReplicaError     string `json:"replica_error"`
}

type fitnessJSON struct {
	State       client.FitnessState `json:"state"`
	Causes      []string            `json:"causes"`
	Description string              `json:"description"`
	Relapses    int                 `json:"relapses"`
}

type lossJSON struct {
	Metadata bool     `json:"metadata_group"`
	Shards   []uint32 `json:"shards"`
}

type shardJSON struct {
	Shard              uint32            `json:"shard"`
	State              client.ShardState `json:"state"`
	Leader             string            `json:"leader"`
	Term               uint64            `json:"term"`
	CommitIndex        uint64            `json:"commit_index"`
	UploadBacklogBytes int64             `json:"upload_backlog_bytes"`
	LogBytes           int64             `json:"log_bytes"`
	Replicas           []replicaJSON     `json:"replicas"`
}

type replicaJSON struct {
	ID           string `json:"id"`
	Node         string `json:"node"`
	Role         string `json:"role"`
	AppliedIndex uint64 `json:"applied_index"`
}

func newStatusJSON(c client.Cluster, r health.Report, d statusDetails) statusJSON {
	s := statusJSON{
		ClusterID: c.ID, ClusterName: c.Name, ObjectStore: c.ObjectStore, AnsweredBy: c.AskedNode, MetadataLeader: c.MetadataLeader,
		FeatureLevel: c.FeatureLevel, JoiningNodes: append([]string{}, c.JoiningNodes...),
		Health: newHealthJSON(r, len(c.Shards)), Nodes: []nodeJSON{}, Shards: []shardJSON{}, OpenMoves: newMovesJSON(d.moves),
		LinkFaults: []linkFaultJSON{}, UnenforcedACLs: c.UnenforcedACLs, UpgradeHeld: d.upgradeHeld, OpenMovesUnknown: d.movesUnknown,
	}
	s.Health.Metadata.Missing = append([]string{}, c.MissingVoters...)
	for _, f := range c.LinkFaults {
		s.LinkFaults = append(s.LinkFaults, linkFaultJSON(f))
	}
	for _, n := range c.Nodes {
		stop, fitness := r.StopImpacts[n.ID], fitnessJSON(c.Fitness[n.ID])
		fitness.Causes = append([]string{}, fitness.Causes...)
		s.Nodes = append(s.Nodes, nodeJSON{
			ID: n.ID, Zone: n.Zone, State: string(n.State), Alive: n.Alive, MetadataRole: n.MetadataRole,
			GRPCAddr: n.GRPCAddr, HTTPAddr: n.HTTPAddr, RaftAddr: n.RaftAddr, Replicas: n.Replicas, Leaders: n.Leaders,
			Stop:    lossJSON{Metadata: stop.Metadata, Shards: append([]uint32{}, stop.Shards...)},
			Version: n.Report.Version, FeatureLevel: n.FeatureLevel, Refusal: string(n.Report.Refusal),
			ObjectStore: n.Report.ObjectStore, ObjectStoreError: n.Report.ObjectStoreError, CertificateError: n.Report.CertificateError,
			DiskTotalBytes: n.Report.DiskTotalBytes, DiskFreeBytes: n.Report.DiskFreeBytes, LogBytes: n.Report.LogBytes,
			Busy: n.Report.Busy, BusiestTopic: n.Report.BusiestTopic,
			HeaviestClient: n.Report.HeaviestClient, HeaviestUser: n.Report.HeaviestClientUser,
			Cordoned: n.Cordoned, Fitness: fitness, LogOutputBlocked: n.Report.LogOutputBlocked,
			ConnectionError: n.Report.ConnectionError, ReplicaError: n.Report.ReplicaError,
		})
	}
	for _, sh := range c.Shards {
		j := shardJSON{
			Shard: sh.Number, State: shardState(sh), Leader: sh.Leader, Term: sh.Term, CommitIndex: sh.CommitIndex,
			UploadBacklogBytes: sh.UploadBacklogBytes, LogBytes: sh.LogBytes, Replicas: []replicaJSON{},
		}
		for _, p := range sh.Replicas {
			j.Replicas = append(j.Replicas, replicaJSON{ID: p.ID, Node: p.Node, Role: p.Role, AppliedIndex: p.AppliedIndex})
		}
		s.Shards = append(s.Shards, j)
	}
	return s
}

func newHealthJSON(r health.Report, shards int) healthJSON {
	m := r.Metadata
	j := healthJSON{
		State: r.State, Problems: append([]string{}, r.Problems...),
		Metadata: quorumJSON{Voters: m.Voters, Alive: m.Alive, Current: m.Current, Quorum: m.Quorum, MayStop: m.FailureTolerance(), Stalled: m.Stalled},
		Shards:   shards, ShardsStalled: append([]uint32{}, r.Stalled...), ShardsUnreported: append([]uint32{}, r.Unreported...),
		ShardsWithout: append([]uint32{}, r.Leaderless...), ReplicasBehind: []laggingReplicaJSON{}, UploadBacklogBytes: r.UploadBacklogBytes,
	}
	for _, b := range r.Lagging {
		j.ReplicasBehind = append(j.ReplicasBehind, laggingReplicaJSON{
			Shard: b.Shard, Node: b.Node, Role: b.Role, Answers: b.Responsive(), Applied: b.Applied, Committed: b.Committed,
		})
	}
	return j
}
