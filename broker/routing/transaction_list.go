package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Transactions returns the first page of the selected transactional ids.
func (t Target) Transactions(ctx context.Context, q shard.TransactionQuery) (shard.TransactionPage, error) {
	req := &nodev1.GetTransactionsRequest{Shard: t.Shard, TransactionalId: q.ID, After: q.After, Idle: q.Idle, MaxBytes: int64(q.MaxBytes)}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.GetTransactions, (*service).GetTransactions)
	page := shard.TransactionPage{Through: res.GetThrough()}
	for _, s := range res.GetStates() {
		page.States = append(page.States, txn.StateFromProto(s))
	}
	var ref txn.Ref
	for _, p := range res.GetParts() {
		if p.GetTransaction() != nil {
			ref = txn.RefFromProto(p.GetTransaction())
		}
		page.Parts = append(page.Parts, shard.ListedPart{
			Part:     shard.Part{Ref: ref, Group: p.GetGroup(), PartitionID: p.GetPartitionId(), FirstOffset: p.GetFirstOffset(), SinceMs: p.GetTimeMs()},
			Blocking: p.GetBlocking(),
		})
	}
	return page, err
}

// GetTransactions implements nodev1.NodeServiceServer.
func (s *service) GetTransactions(ctx context.Context, req *nodev1.GetTransactionsRequest) (*nodev1.GetTransactionsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	page, err := local.Transactions(ctx, shard.TransactionQuery{
		ID: req.GetTransactionalId(), After: req.GetAfter(), Idle: req.GetIdle(), MaxBytes: int(req.GetMaxBytes()),
	})
	res := &nodev1.GetTransactionsResponse{Through: page.Through}
	for i := range page.States {
		res.States = append(res.States, page.States[i].Proto())
	}
	for i, p := range page.Parts {
		part := &nodev1.OpenPart{Group: p.Group, PartitionId: p.PartitionID, FirstOffset: p.FirstOffset, TimeMs: p.SinceMs, Blocking: p.Blocking}
		if i == 0 || p.Ref != page.Parts[i-1].Ref {
			part.Transaction = p.Proto()
		}
		res.Parts = append(res.Parts, part)
	}
	return res, err
}
