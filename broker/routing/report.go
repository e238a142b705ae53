package routing

import (
	"context"
	"strings"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// NodeReport is what a node reports about its own health.
type NodeReport struct {
	// Version is the version of the node's binary.
	Version string
	// RejectReason is the reason why the node currently rejects writes, or reason.None. RejectMessage gives the
	// details.
	RejectReason  reason.Reason
	RejectMessage string
	// ObjectStore is the URL of the node's object store, without credentials. ObjectStoreError is set if the store is
	// unavailable.
	ObjectStore, ObjectStoreError string
	// CertificateError explains why clients reject the node's certificate, or why the node rejects another node's
	// certificate.
	CertificateError string
	// Merges is nil if the node runs a release without merges.
	Merges *MergeReport
	// History is nil if the node is starting, or runs a release without sealed history.
	History *streamhousev1.HistoryReport
	// Disk is zero if the node cannot query its disk or runs a release that does not report it.
	Disk DiskUsage
	// ShardLimits covers the shards that the node leads. It omits unused limits.
	ShardLimits []ShardLimit
	// LogOutputBlocked means that the node cannot write its log output or its audit file.
	LogOutputBlocked bool
	// ConnectionError names the limit at which the node rejects new client connections.
	ConnectionError string
	// ReplicaError explains why the node cannot open some of its replicas.
	ReplicaError string
	// LinkFaults holds what fails between the node and other live nodes.
	LinkFaults []*streamhousev1.LinkFault
	// Busy describes what the node's own work saturates, and BusiestTopic names the topic with most of its traffic.
	Busy, BusiestTopic string
	// HeaviestClient and HeaviestClientUser identify the client with the most traffic on a busy node.
	HeaviestClient, HeaviestClientUser string
}

// DiskUsage describes the disk of a node's data directory. LogBytes is the total size of the shard logs on it.
type DiskUsage struct {
	TotalBytes, FreeBytes, LogBytes int64
}

// MergeReport describes the merges, purges and compaction in the shards that a node leads.
type MergeReport struct {
	// Disabled means that the node's settings turn them off. Paused means that they currently yield to uploads.
	Disabled, Paused bool
	// Failures holds the last failure in each shard, sorted by shard.
	Failures []MergeFailure
	// OldestOverdueMarkMs is when the oldest object whose deletion is overdue was marked, or 0 if there is none. Only the
	// leader of the metadata group sets it.
	OldestOverdueMarkMs int64
}

// MergeFailure is an error of a merge, a purge or a compaction pass.
type MergeFailure struct {
	Shard  uint32
	TimeMs int64
	// Reason is the name of a merge.Reason.
	Reason, Message string
}

// Proto converts the failure to its protobuf message. It returns nil for a nil failure.
func (f *MergeFailure) Proto() *streamhousev1.MergeFailure {
	if f == nil {
		return nil
	}
	// An error may quote a response of the object store, and protobuf rejects a string that is not valid UTF-8.
	return &streamhousev1.MergeFailure{Shard: f.Shard, TimeMs: f.TimeMs, Reason: f.Reason, Message: strings.ToValidUTF8(f.Message, "?")}
}

func (r *MergeReport) proto() *streamhousev1.MergeReport {
	if r == nil {
		return nil
	}
	out := &streamhousev1.MergeReport{Disabled: r.Disabled, Paused: r.Paused, OldestOverdueMarkMs: r.OldestOverdueMarkMs}
	for _, f := range r.Failures {
		out.Failures = append(out.Failures, f.Proto())
	}
	return out
}

func mergeReportFromProto(r *streamhousev1.MergeReport) *MergeReport {
	if r == nil {
		return nil
	}
	out := &MergeReport{Disabled: r.GetDisabled(), Paused: r.GetPaused(), OldestOverdueMarkMs: r.GetOldestOverdueMarkMs()}
	for _, f := range r.GetFailures() {
		out.Failures = append(out.Failures, MergeFailure{Shard: f.GetShard(), TimeMs: f.GetTimeMs(), Reason: f.GetReason(), Message: f.GetMessage()})
	}
	return out
}

// Proto converts the report to its protobuf message. It returns nil for a nil report.
func (r *NodeReport) Proto() *streamhousev1.NodeReport {
	if r == nil {
		return nil
	}
	return &streamhousev1.NodeReport{
		Version: r.Version, Refusal: streamhousev1.ErrorReason(r.RejectReason), RefusalMessage: r.RejectMessage,
		ObjectStore: r.ObjectStore, ObjectStoreError: r.ObjectStoreError, CertificateError: r.CertificateError, Merges: r.Merges.proto(),
		DiskTotalBytes: r.Disk.TotalBytes, DiskFreeBytes: r.Disk.FreeBytes, LogBytes: r.Disk.LogBytes, ShardLimits: shardLimitsToProto(r.ShardLimits),
		Busy: r.Busy, BusiestTopic: r.BusiestTopic, History: r.History,
		HeaviestClient: r.HeaviestClient, HeaviestClientUser: r.HeaviestClientUser,
		LogOutputBlocked: r.LogOutputBlocked, ConnectionError: r.ConnectionError, LinkFaults: r.LinkFaults,
		ReplicaError: strings.ToValidUTF8(r.ReplicaError, "?"), // It contains paths, which can be any bytes.
	}
}

func reportFromProto(r *streamhousev1.NodeReport) *NodeReport {
	return &NodeReport{
		Version: r.GetVersion(), RejectReason: reason.Reason(r.GetRefusal()), RejectMessage: r.GetRefusalMessage(),
		ObjectStore: r.GetObjectStore(), ObjectStoreError: r.GetObjectStoreError(), CertificateError: r.GetCertificateError(),
		Busy: r.GetBusy(), BusiestTopic: r.GetBusiestTopic(), History: r.GetHistory(),
		HeaviestClient: r.GetHeaviestClient(), HeaviestClientUser: r.GetHeaviestClientUser(),
		ShardLimits: shardLimitsFromProto(r.GetShardLimits()), LogOutputBlocked: r.GetLogOutputBlocked(),
		ConnectionError: r.GetConnectionError(), ReplicaError: r.GetReplicaError(), LinkFaults: r.GetLinkFaults(),
		Merges: mergeReportFromProto(r.GetMerges()),
		Disk:   DiskUsage{TotalBytes: r.GetDiskTotalBytes(), FreeBytes: r.GetDiskFreeBytes(), LogBytes: r.GetLogBytes()},
	}
}

func groupToProto(g transport.Group) *nodev1.Group {
	number, isShard := g.Shard()
	if !isShard {
		return &nodev1.Group{Metadata: true}
	}
	return &nodev1.Group{Shard: number}
}

func groupFromProto(g *nodev1.Group) transport.Group {
	if g.GetMetadata() {
		return transport.Metadata
	}
	return transport.Shard(g.GetShard())
}

// Report queries another node for its report. It returns nil if the node does not respond or its release does not
// support reports.
func (r *Router) Report(ctx context.Context, nodeID string) *NodeReport {
	res, err := query(ctx, r, nodeID, r.StatusTimeout(nodeID), &nodev1.GetNodeReportRequest{}, nodev1.NodeServiceClient.GetNodeReport)
	if err != nil || res.GetReport() == nil {
		return nil
	}
	return reportFromProto(res.GetReport())
}

// GetNodeReport implements nodev1.NodeServiceServer.
func (s *service) GetNodeReport(ctx context.Context, _ *nodev1.GetNodeReportRequest) (*nodev1.GetNodeReportResponse, error) {
	return &nodev1.GetNodeReportResponse{Report: s.cfg.Report(ctx).Proto()}, nil
}
