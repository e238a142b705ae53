package admin

import (
	"context"
	"math"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/slots"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Transactions lists, describes and aborts transactions.
type Transactions struct{ *core }

// mayDescribeTransaction reports whether a caller may see a transactional id. No ACL can name a generated id in
// advance, so the permissions on its consumer group also apply to it.
func mayDescribeTransaction(scope auth.Scope, id string) bool {
	group, generated := txn.GroupOf(id)
	return scope.Allows(access.Describe, access.TransactionalID(id)) || generated && scope.Allows(access.Describe, access.Group(group))
}

// MayAbortTransaction reports whether the caller may abort the transactions of an id: with Write on the id, with Read
// on the group of a generated id, or with Alter on the cluster.
func (a *Transactions) MayAbortTransaction(ctx context.Context, id string) bool {
	scope := a.auth.Scope(ctx)
	group, generated := txn.GroupOf(id)
	return scope.Allows(access.Write, access.TransactionalID(id)) || scope.Allows(access.Alter, access.Cluster) ||
		generated && scope.Allows(access.Read, access.Group(group))
}

// permission is an operation on a resource.
type permission struct {
	op       access.Operation
	resource access.Resource
}

// authorizeAny returns nil if the caller has one of the permissions. A denial names the first one.
func (a *Transactions) authorizeAny(ctx context.Context, needs []permission) error {
	for _, need := range needs {
		if a.auth.Allows(ctx, need.op, need.resource) {
			return a.auth.Authorize(ctx, need.op, need.resource)
		}
	}
	err := a.auth.Authorize(ctx, needs[0].op, needs[0].resource)
	for _, need := range needs[1:] {
		if err != nil && a.auth.Allows(ctx, need.op, need.resource) { // the denial has refreshed this node's ACLs
			return a.auth.Authorize(ctx, need.op, need.resource)
		}
	}
	return err
}

// transactionPermissions returns onID on a transactional id, and onGroup on the group of a generated id.
func transactionPermissions(id string, onID, onGroup access.Operation) []permission {
	needs := []permission{{onID, access.TransactionalID(id)}}
	if group, generated := txn.GroupOf(id); generated {
		needs = append(needs, permission{onGroup, access.Group(group)})
	}
	return needs
}

// DescribeTransaction describes a transactional id. If its coordinator does not respond, the call fails unless another
// shard has an open part of the id.
func (a *Transactions) DescribeTransaction(ctx context.Context, r *streamhousev1.DescribeTransactionRequest) (*streamhousev1.DescribeTransactionResponse, error) {
	res, _, err := a.InspectTransaction(ctx, r.GetTransactionalId())
	return res, err
}

// InspectTransaction is like DescribeTransaction, but also reports whether the id has an open transaction. The state
// does not show that while the markers of an earlier transaction are in flight.
func (a *Transactions) InspectTransaction(ctx context.Context, id string) (res *streamhousev1.DescribeTransactionResponse, open bool, err error) {
	if err := a.authorizeAny(ctx, transactionPermissions(id, access.Describe, access.Describe)); err != nil {
		return nil, false, err
	}
	number, err := a.locator.TransactionShard(ctx, id)
	if err != nil {
		return nil, false, err
	}
	s := &transactionSurvey{view: a.meta.View(), scope: a.auth.Scope(ctx), query: a.shardTransactions}
	found, _ := s.collect(ctx, shard.TransactionQuery{ID: id})
	if latest := a.meta.View(); new(slots.MovedBetween(s.view, latest)).Has(txn.RoutingKey(id)) { // both shards may have missed it
		s.view, s.failed = latest, nil
		found, _ = s.collect(ctx, shard.TransactionQuery{ID: id})
	}
	switch {
	case len(found) > 0:
		return &streamhousev1.DescribeTransactionResponse{
			Transaction: found[0].TransactionDescription, UnavailableShards: s.unavailableShards(), TimeMs: time.Now().UnixMilli(),
		}, found[0].open, nil
	case s.failed[number] != nil:
		return nil, false, s.failed[number]
	default:
		return nil, false, explainTransactionError(txn.ErrNotFound, id)
	}
}

// expectedProducer returns the producer that an abort request names, or txn.NoProducer if id is nil.
func expectedProducer(id *int64, epoch int32) (txn.Producer, error) {
	switch {
	case id == nil && epoch != 0:
		return txn.NoProducer, reason.Invalid("producer_id", "must be set if producer_epoch is set")
	case id == nil:
		return txn.NoProducer, nil
	case *id < 0:
		return txn.NoProducer, reason.Invalid("producer_id", "got %d; must not be negative", *id)
	case epoch < 0 || epoch > math.MaxInt16:
		return txn.NoProducer, reason.Invalid("producer_epoch", "got %d; must be between 0 and %d", epoch, math.MaxInt16)
	default:
		return txn.Producer{ID: *id, Epoch: int16(epoch)}, nil
	}
}

// AbortTransaction aborts the open transaction of a transactional id for an operator, and fences its producer. If the
// request names a producer, the transaction must belong to it. The call returns once the decision is logged.
func (a *Transactions) AbortTransaction(ctx context.Context, r *streamhousev1.AbortTransactionRequest) (*streamhousev1.AbortTransactionResponse, error) {
	producer, err := expectedProducer(r.ProducerId, r.GetProducerEpoch())
	if err != nil {
		return nil, err
	}
	id := r.GetTransactionalId()
	needs := append(transactionPermissions(id, access.Write, access.Read), permission{access.Alter, access.Cluster})
	if err := a.authorizeAny(ctx, needs); err != nil {
		return nil, err
	}
	if err := a.auth.CheckAudit(ctx); err != nil {
		return nil, err
	}
	cmd := txn.Command{Op: txn.OpAbort, Ref: txn.Ref{ID: id, Name: txn.Name{Producer: producer, Number: txn.AnyNumber}}}
	_, err = a.broker.RunTransaction(ctx, shard.TransactionRequest{Command: cmd})
	return &streamhousev1.AbortTransactionResponse{}, a.auth.AuditChange(ctx, explainTransactionError(err, id), "abort the transaction of transactional id %+.1024q", id)
}

// explainTransactionError rewords a coordinator's rejection, which addresses a producer, for an operator.
func explainTransactionError(err error, id string) error {
	if err == nil {
		return nil
	}
	switch reason.Of(err).Reason {
	case reason.TransactionNotFound:
		return reason.New(reason.TransactionNotFound, "transactional id %.128q does not exist", id)
	case reason.InvalidTransactionState:
		return reason.New(reason.InvalidTransactionState, "transactional id %.128q has no open transaction; a decided transaction cannot be aborted", id)
	case reason.ProducerFenced, reason.UnknownProducer, reason.TransactionAborted:
		return reason.New(reason.InvalidTransactionState, "the open transaction of transactional id %.128q belongs to another producer or epoch", id)
	default:
		return err
	}
}
