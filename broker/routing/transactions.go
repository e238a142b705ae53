package routing

import (
	"context"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
)

const (
	// markerAttemptTimeout limits one attempt to write a marker, in case the presumed leader is unreachable.
	markerAttemptTimeout = 2 * time.Second
	// coordinatorAttemptTimeout limits one request to a transaction coordinator, which may hold the request.
	coordinatorAttemptTimeout = txn.HoldTimeout + markerAttemptTimeout
)

// TransactionReplica is the part of this node's replica that takes part in transactions. shard.Shard documents the
// methods.
type TransactionReplica interface {
	RunTransaction(ctx context.Context, r shard.TransactionRequest) (txn.Result, error)
	WriteMarker(ctx context.Context, m txn.Marker) error
	AwaitTransactions(ctx context.Context, stage shard.Stage, id string) error
	Transactions(ctx context.Context, q shard.TransactionQuery) (shard.TransactionPage, error)
	// TransactionCoordinator returns the coordinator for Kafka clients, which connect directly to the leader.
	TransactionCoordinator() *txn.Coordinator
	CommitPending(ctx context.Context, p group.PendingCommit) error
	OpenTransaction(partitionID uint64, producerID int64) (txn.Ref, bool)
	OpenParts(partitionIDs []uint64) []shard.Part
	Bounds(partitionID uint64) shard.Bounds
	LeaderBounds(partitionID uint64) (shard.Bounds, error)
	WaitBounds(ctx context.Context, partitionID uint64, reached func(shard.Bounds) bool) error
	Aborted(partitionID uint64, from, to int64) shard.Aborted
}

var _ shard.Leaders = (*Router)(nil)

// RunTransaction implements shard.Leaders.
func (r *Router) RunTransaction(ctx context.Context, number uint32, req shard.TransactionRequest) (result txn.Result, err error) {
	c := Call{Shard: number, Idempotent: true, Read: req.Op == txn.OpVerify || req.Op == txn.OpExpect, AttemptTimeout: coordinatorAttemptTimeout}
	if len(req.Writes) == 0 { // writes belong to one shard, so the caller must send them elsewhere after a move
		c.Locate = GroupShard(txn.RoutingKey(req.ID))
	}
	err = r.OnLeader(ctx, c, func(ctx context.Context, t Target) (err error) {
		result, err = t.RunTransaction(ctx, req)
		return err
	})
	return result, err
}

// WriteMarker implements shard.Leaders.
func (r *Router) WriteMarker(ctx context.Context, number uint32, m txn.Marker) error {
	return r.OnLeader(ctx, Call{Shard: number, Idempotent: true, AttemptTimeout: markerAttemptTimeout}, func(ctx context.Context, t Target) error {
		return t.WriteMarker(ctx, m)
	})
}

// AwaitTransactions implements shard.Leaders. Attempts have no timeout of their own, because every attempt waits for
// newer transactions than the previous one.
func (r *Router) AwaitTransactions(ctx context.Context, number uint32, stage shard.Stage, id string) error {
	c := Call{Shard: number, Idempotent: true, Read: true, Locate: GroupShard(txn.RoutingKey(id))}
	if id == "" {
		// A retired shard has nothing left to wait for, and no leader to say so. Any other shard responds in its place.
		c.Locate = func(v *fsm.View) (uint32, bool) {
			if v.ShardState(number) == fsm.ShardRetired {
				return v.SlotShard(0)
			}
			return number, true
		}
	}
	return r.OnLeader(ctx, c, func(ctx context.Context, t Target) error {
		return t.AwaitTransactions(ctx, stage, id)
	})
}

// RunTransaction executes a request on the coordinator. As with Append, a local leader is called directly, because
// the request may have batches.
func (t Target) RunTransaction(ctx context.Context, req shard.TransactionRequest) (txn.Result, error) {
	if t.local != nil {
		return t.local.RunTransaction(ctx, req)
	}
	out := &nodev1.RunTransactionRequest{Shard: t.Shard, Command: req.Proto(), Writes: batchesToProto(req.Writes)}
	if req.Offsets != nil {
		kind, body := req.Offsets.Encode()
		out.CommitKind, out.Commit = uint32(kind), body
	}
	res, err := call(ctx, out, t.client.RunTransaction)
	return txn.Result{Name: txn.RefFromProto(res.GetTransaction()).Name, Orphan: res.GetOrphan()}, err
}

// RunTransaction implements nodev1.NodeServiceServer.
func (s *service) RunTransaction(ctx context.Context, req *nodev1.RunTransactionRequest) (*nodev1.RunTransactionResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	var r shard.TransactionRequest
	if r.Command, err = txn.CommandFromProto(req.GetCommand()); err != nil {
		return nil, reason.Invalid("command", "%s", err)
	}
	if r.Writes, err = batchesFromProto(req.GetWrites()); err != nil {
		return nil, err
	}
	if req.GetCommitKind() != 0 {
		offsets, err := group.DecodeCommit(group.Kind(req.GetCommitKind()), req.GetCommit()) //nolint:gosec // encoded from a group.Kind
		if err != nil {
			return nil, reason.Invalid("commit", "%s", err)
		}
		r.Offsets = &offsets
	}
	result, err := local.RunTransaction(ctx, r)
	return &nodev1.RunTransactionResponse{Transaction: txn.Ref{Name: result.Name}.Proto(), Orphan: result.Orphan}, err
}

// WriteMarker applies a marker to partitions and consumer groups of the shard.
func (t Target) WriteMarker(ctx context.Context, m txn.Marker) error {
	req := &nodev1.WriteMarkerRequest{Shard: t.Shard, Marker: m.Proto()}
	_, err := send(ctx, t, req, nodev1.NodeServiceClient.WriteMarker, (*service).WriteMarker)
	return err
}

// WriteMarker implements nodev1.NodeServiceServer.
func (s *service) WriteMarker(ctx context.Context, req *nodev1.WriteMarkerRequest) (*nodev1.WriteMarkerResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	return &nodev1.WriteMarkerResponse{}, local.WriteMarker(ctx, txn.MarkerFromProto(req.GetMarker()))
}

// AwaitTransactions waits as shard.Shard.AwaitTransactions does.
func (t Target) AwaitTransactions(ctx context.Context, stage shard.Stage, id string) error {
	req := &nodev1.AwaitTransactionsRequest{Shard: t.Shard, Stage: int32(stage), TransactionalId: id}
	_, err := send(ctx, t, req, nodev1.NodeServiceClient.AwaitTransactions, (*service).AwaitTransactions)
	return err
}

// AwaitTransactions implements nodev1.NodeServiceServer.
func (s *service) AwaitTransactions(ctx context.Context, req *nodev1.AwaitTransactionsRequest) (*nodev1.AwaitTransactionsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	return &nodev1.AwaitTransactionsResponse{}, local.AwaitTransactions(ctx, shard.Stage(req.GetStage()), req.GetTransactionalId())
}
