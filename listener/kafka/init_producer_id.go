package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/abandon"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// initProducerID handles InitProducerId v0-v5 (KIP-98, KIP-360, KIP-588). As in Kafka, a request without a transactional
// id always gets a new producer id with epoch 0. The current id, the epoch and the transaction timeout in the request
// apply only to transactions.
func (c *requestContext) initProducerID(ctx context.Context, r *kmsg.InitProducerIDRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrInitProducerIDResponse()
	if r.TransactionalID != nil {
		producer, code := c.initTransactions(ctx, r)
		res.ProducerID, res.ProducerEpoch, res.ErrorCode = producer.ID, producer.Epoch, code
		return res, nil
	}
	res.ProducerID, res.ProducerEpoch = -1, -1
	ctx, stop := abandon.When(ctx, c.locator.SelfAvoided) // A sick node may never apply its new block of ids.
	defer stop()
	id, _, err := c.broker.InitProducer(ctx, 0, 0)
	switch {
	case err == nil:
		res.ProducerID, res.ProducerEpoch = id, 0
	case reason.Of(err).Reason == reason.PermissionDenied:
		res.ErrorCode = codeClusterAuthorization
	default:
		// Every other failure is temporary. Kafka returns this code when it has run out of ids, so all clients retry
		// it.
		res.ErrorCode = codeCoordinatorLoading
	}
	return res, nil
}

// initTransactions starts a new epoch of the request's transactional id. It returns the producer and the error code.
func (c *requestContext) initTransactions(ctx context.Context, r *kmsg.InitProducerIDRequest) (txn.Producer, int16) {
	if *r.TransactionalID == "" || (r.ProducerID == txn.NoProducer.ID) != (r.ProducerEpoch == txn.NoProducer.Epoch) {
		return txn.NoProducer, codeInvalidRequest
	}
	if err := c.broker.CheckTransactionsEnabled(ctx); err != nil {
		if reason.Of(err).Reason == reason.FeatureLevelTooLow {
			return txn.NoProducer, codeUnsupportedVersion
		}
		return txn.NoProducer, transactionCode(err, r)
	}
	transaction, err := c.broker.LocalTransaction(ctx, c.transactionalProducer(*r.TransactionalID, r.ProducerID, r.ProducerEpoch, false))
	if err != nil {
		return txn.NoProducer, transactionCode(err, r)
	}
	if r.TransactionTimeoutMillis <= 0 || int64(r.TransactionTimeoutMillis) > c.cfg.MaxTransactionTimeout.Milliseconds() {
		return txn.NoProducer, codeInvalidTransactionTimeout
	}
	producer, err := transaction.Init(ctx, r.TransactionTimeoutMillis)
	return producer, transactionCode(err, r)
}
