package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/shard/share"
)

// SettleRecords applies settlements, and returns one result for each.
func (t Target) SettleRecords(ctx context.Context, queue string, settlements []*nodev1.RecordSettlement) ([]*streamhousev1.SettleResult, error) {
	req := &nodev1.SettleRecordsRequest{Shard: t.Shard, Queue: queue, Settlements: settlements}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.SettleRecords, (*service).SettleRecords)
	if err == nil && len(res.GetResults()) != len(settlements) {
		return nil, OutcomeUnknown(errResultCount)
	}
	return res.GetResults(), err
}

// partitionSettlements is the part of a request that concerns one partition.
type partitionSettlements struct {
	settlements []share.Settlement
	results     []*streamhousev1.SettleResult
	pending     *share.Pending
}

// SettleRecords implements nodev1.NodeServiceServer. All partitions share one commit.
func (s *service) SettleRecords(ctx context.Context, req *nodev1.SettleRecordsRequest) (*nodev1.SettleRecordsResponse, error) {
	if err := checkLength("settlements", len(req.GetSettlements()), maxListElements); err != nil {
		return nil, err
	}
	res := &nodev1.SettleRecordsResponse{Results: make([]*streamhousev1.SettleResult, len(req.GetSettlements()))}
	var ids []uint64
	byID := make(map[uint64]*partitionSettlements)
	for i, st := range req.GetSettlements() {
		p := byID[st.GetPartitionId()]
		if p == nil {
			p = &partitionSettlements{}
			byID[st.GetPartitionId()], ids = p, append(ids, st.GetPartitionId())
		}
		res.Results[i] = &streamhousev1.SettleResult{}
		p.results = append(p.results, res.GetResults()[i])
		p.settlements = append(p.settlements, share.Settlement{
			Generation: st.GetGeneration(), LockID: st.GetLockId(), Offset: st.GetOffset(), Action: share.Action(st.GetAction()), DelayMs: st.DelayMs,
		})
	}
	// A follower must fail the whole request, because only that makes the caller look for another leader.
	leader, _, err := s.sharePartitions(&nodev1.SharePartitions{Shard: req.GetShard(), PartitionIds: ids})
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		byID[id].pending = leader.BeginSettle(share.Key{Group: req.GetQueue(), PartitionID: id}, byID[id].settlements)
	}
	for _, id := range ids {
		byID[id].wait(ctx)
	}
	return res, nil
}

func (p *partitionSettlements) wait(ctx context.Context) {
	err := p.pending.Wait(ctx)
	for i, result := range p.results {
		switch {
		case err != nil:
			result.Error = grpcserver.StreamError(err)
		case p.pending.Results[i] != nil:
			result.Error = grpcserver.StreamError(p.pending.Results[i])
		case p.settlements[i].Action == share.Renew:
			result.LockDurationMs = p.pending.LockDuration.Milliseconds()
		}
	}
}

// RefundRecords unlocks what remains of locks, and takes back those deliveries. It does not wait for the commit.
func (t Target) RefundRecords(ctx context.Context, queue string, locks []*nodev1.RecordLock) error {
	req := &nodev1.RefundRecordsRequest{Shard: t.Shard, Queue: queue, Locks: locks}
	_, err := send(ctx, t, req, nodev1.NodeServiceClient.RefundRecords, (*service).RefundRecords)
	return err
}

// RefundRecords implements nodev1.NodeServiceServer.
func (s *service) RefundRecords(_ context.Context, req *nodev1.RefundRecordsRequest) (*nodev1.RefundRecordsResponse, error) {
	if err := checkLength("locks", len(req.GetLocks()), maxListElements); err != nil {
		return nil, err
	}
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	for _, lock := range req.GetLocks() {
		leader, err := QueueLeader(local, lock.GetPartitionId())
		if err != nil {
			return nil, err
		}
		leader.Refund(share.Key{Group: req.GetQueue(), PartitionID: lock.GetPartitionId()}, lock.GetId())
	}
	return &nodev1.RefundRecordsResponse{}, nil
}

// RequeueRecords makes settled records available again. The offsets must be sorted and distinct. keyHashes has
// the XXH64 of their keys.
func (t Target) RequeueRecords(ctx context.Context, key share.Key, offsets []int64, keyHashes map[int64]uint64) (*nodev1.RequeueRecordsResponse, error) {
	req := &nodev1.RequeueRecordsRequest{
		From: &nodev1.SharePartitions{Shard: t.Shard, Queue: key.Group, PartitionIds: []uint64{key.PartitionID}}, Offsets: offsets,
		KeyHashes: keyHashes,
	}
	return send(ctx, t, req, nodev1.NodeServiceClient.RequeueRecords, (*service).RequeueRecords)
}

// RequeueRecords implements nodev1.NodeServiceServer.
func (s *service) RequeueRecords(ctx context.Context, req *nodev1.RequeueRecordsRequest) (*nodev1.RequeueRecordsResponse, error) {
	leader, keys, err := s.sharePartitions(req.GetFrom())
	if err != nil {
		return nil, err
	}
	n, err := leader.Requeue(ctx, keys[0], req.GetOffsets(), req.GetKeyHashes())
	return &nodev1.RequeueRecordsResponse{Requeued: int64(n.Requeued), Deleted: int64(n.Deleted), Unknown: int64(n.Unknown)}, err
}
