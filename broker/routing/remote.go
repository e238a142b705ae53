package routing

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
)

// ErrBelowLocalLogStart means that the replica has truncated the offset from its log. The caller should look up the
// offset in the manifest.
var ErrBelowLocalLogStart = errors.New("offset is no longer in the replica's log")

var errResultCount = errors.New("the leader's result count does not match the batch count")

// remote is a shard's leader on another node.
type remote struct {
	client nodev1.NodeServiceClient
	nodeID string
	shard  uint32
	tracer tracing.Tracer
}

var _ Leader = (*remote)(nil)

// call makes an RPC to another node and converts any error to a *reason.Error. An RPC that never got a connection is
// known not to have been sent.
func call[Req, Res any](ctx context.Context, req Req, method func(context.Context, Req, ...grpc.CallOption) (Res, error)) (Res, error) {
	var p peer.Peer
	res, err := method(ctx, req, grpc.Peer(&p))
	return res, grpcserver.FromStatus(err, p.Addr != nil)
}

// Append implements Leader.
func (r *remote) Append(ctx context.Context, batches []shard.AppendBatch, durable bool) ([]shard.AppendResult, error) {
	req := &nodev1.AppendRequest{Shard: r.shard, Durable: durable, Batches: batchesToProto(batches)}
	ctx, span := r.tracer.Child(ctx, "forward")
	if span.IsRecording() {
		span.SetAttributes(attribute.Int64("streamhouse.shard", int64(r.shard)), attribute.String("streamhouse.to_node", r.nodeID),
			attribute.Int("streamhouse.batches", len(batches)))
	}
	res, err := call(ctx, req, r.client.Append)
	tracing.End(span, err)
	if err != nil {
		return nil, err
	}
	if len(res.GetResults()) != len(batches) {
		return nil, OutcomeUnknown(errResultCount)
	}
	results := make([]shard.AppendResult, len(batches))
	for i, a := range res.GetResults() {
		results[i] = shard.AppendResult{
			Reason: reason.Reason(a.GetReason()), BaseOffset: a.GetBaseOffset(), Duplicate: a.GetDuplicate(), ExpectedSequence: a.GetExpectedSequence(),
		}
	}
	return results, nil
}

// Ends implements Leader.
func (r *remote) Ends(ctx context.Context, partitionID uint64) (shard.Bounds, error) {
	res, err := call(ctx, &nodev1.GetHighWatermarkRequest{Shard: r.shard, PartitionId: partitionID}, r.client.GetHighWatermark)
	return BoundsFromProto(res), err
}

// Fetch implements Leader. It returns ErrBelowLocalLogStart if the node has truncated the offset from its log.
// The result then has everything but the batches.
func (r *remote) Fetch(ctx context.Context, f Fetch) (FetchResult, error) {
	res, err := call(ctx, &nodev1.FetchRequest{
		Shard: r.shard, PartitionId: f.PartitionID, Offset: f.Offset, MaxBytes: int64(f.MaxBytes), MaxWaitMs: f.WaitMs, Committed: f.Committed,
	}, r.client.Fetch)
	if err == nil && res.GetBelowLocal() {
		err = ErrBelowLocalLogStart
	}
	aborted := shard.Aborted{Bounds: BoundsFromProto(res), Ranges: rangesFromProto(res.GetAborted()), CompleteFrom: res.GetAbortedCompleteFrom()}
	return FetchResult{Batches: res.GetRecordBatches(), Aborted: aborted}, err
}

// FindTime implements Leader.
func (r *remote) FindTime(ctx context.Context, partitionID uint64, timestampMs int64) (FindTimeResult, error) {
	res, err := call(ctx, &nodev1.FindOffsetRequest{Shard: r.shard, PartitionId: partitionID, TimestampMs: timestampMs}, r.client.FindOffset)
	return FindTimeResult{Offset: res.GetOffset(), TimestampMs: res.GetTimestampMs(), Bounds: BoundsFromProto(res), Transactional: res.GetTransactional()}, err
}

// TransferLeadership implements Leader.
func (r *remote) TransferLeadership(ctx context.Context, replicaID string) error {
	_, err := call(ctx, &nodev1.TransferLeadershipRequest{Group: &nodev1.Group{Shard: r.shard}, ReplicaId: replicaID}, r.client.TransferLeadership)
	return err
}

// RunGroup implements Leader.
func (r *remote) RunGroup(ctx context.Context, cmd group.Command) (group.Result, error) {
	data, err := cmd.Encode()
	if err != nil {
		return group.Result{}, err
	}
	res, err := call(ctx, &nodev1.RunGroupRequest{Shard: r.shard, Command: data}, r.client.RunGroup)
	return group.Result{Epoch: res.GetMemberEpoch(), Assigned: res.GetAssigned(), Waiting: res.GetWaiting()}, err
}

// Groups implements Leader.
func (r *remote) Groups(ctx context.Context, names []string) ([]group.NamedState, error) {
	res, err := call(ctx, &nodev1.GetGroupsRequest{Shard: r.shard, Groups: names}, r.client.GetGroups)
	if err != nil {
		return nil, err
	}
	return group.DecodeStates(res.GetGroups())
}

// CommitOffsets implements Leader.
func (r *remote) CommitOffsets(ctx context.Context, group string, committer group.Committer, offsets []group.Offset) error {
	_, err := call(ctx, &nodev1.CommitOffsetsRequest{
		Shard: r.shard, Group: group, Offsets: offsetsToProto(offsets), MemberId: committer.MemberID, MemberEpoch: committer.Epoch, CommitSequence: committer.Sequence,
	}, r.client.CommitOffsets)
	return err
}

// Offsets implements Leader.
func (r *remote) Offsets(ctx context.Context, group string, ids []uint64) ([]group.Offset, error) {
	res, err := call(ctx, &nodev1.FetchOffsetsRequest{Shard: r.shard, Group: group, PartitionIds: ids}, r.client.FetchOffsets)
	return offsetsFromProto(res.GetOffsets()), err
}

func offsetsToProto(offsets []group.Offset) []*nodev1.GroupOffset {
	out := make([]*nodev1.GroupOffset, len(offsets))
	for i, o := range offsets {
		out[i] = &nodev1.GroupOffset{PartitionId: o.PartitionID, Offset: o.Offset, Metadata: o.Metadata}
	}
	return out
}

func offsetsFromProto(offsets []*nodev1.GroupOffset) []group.Offset {
	out := make([]group.Offset, len(offsets))
	for i, o := range offsets {
		out[i] = group.Offset{PartitionID: o.GetPartitionId(), Offset: o.GetOffset(), Metadata: o.GetMetadata()}
	}
	return out
}
