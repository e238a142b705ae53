package client

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Reasons for which a transaction fails.
const (
	// ErrTransactionAborted means that the cluster aborted the transaction, so none of its records and offsets become
	// visible. If a retry would not help, the error also matches the cause, such as ErrPartitionNotFound.
	ErrTransactionAborted Reason = "TRANSACTION_ABORTED"
	// ErrProducerFenced means that a newer AtomicProducer has taken over the transactional ID. The older one can never
	// write again.
	ErrProducerFenced = reasonFencedProducer
	// ErrRequestTooLarge means that a transaction exceeds the node's --max-request-bytes, or writes to more than 10,000
	// partitions. Nothing was written.
	ErrRequestTooLarge Reason = "REQUEST_TOO_LARGE"
)

const (
	reasonConcurrentTransactions Reason = "CONCURRENT_TRANSACTIONS"
	reasonTooManyTransactions    Reason = "TOO_MANY_TRANSACTIONS"
)

// transactionSession runs the transactions of one transactional ID, one at a time. It is not safe for concurrent use.
//
// Every transaction uses its own producer epoch, and only a commit returns the next one. After any failure, the session
// asks for a new epoch. That request also guarantees that the failed transaction cannot commit later.
type transactionSession struct {
	c *Client
	// first is the request that starts the session.
	first *streamhousev1.InitTransactionsRequest
	// producer is nil until the session has started. used is set once a transaction has been sent with its epoch.
	producer *streamhousev1.TransactionalProducer
	used     bool
	// unsettled is the request that finds out whether the last transaction committed. It is nil if the outcome is known.
	unsettled *streamhousev1.CommitTransactionRequest
	// fenced is the error that showed that a successor has the ID. It is final, because the coordinator would give the ID
	// back to this session once it has expired.
	fenced error
}

// init makes sure that the session has an unused epoch.
func (s *transactionSession) init(ctx context.Context) error {
	if s.fenced != nil {
		return s.fenced
	}
	if s.producer != nil && !s.used {
		return nil
	}
	req := s.first
	if s.producer != nil {
		req = &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_Previous{Previous: s.producer}}
	}
	res, err := request(ctx, s.c, idempotent, api.InitTransactions, req)
	if errors.Is(err, ErrProducerFenced) && s.first.GetGroup() != "" { // a generated ID has no successor to yield to
		res, err = request(ctx, s.c, idempotent, api.InitTransactions, s.first)
	} else if errors.Is(err, ErrProducerFenced) {
		s.fenced = err
	}
	if status.Code(err) == codes.Unimplemented {
		return &Error{Code: codes.FailedPrecondition, Reason: ErrFeatureLevelTooLow, Message: "the cluster is too old to support transactions; upgrade all of its nodes"}
	}
	if err != nil {
		return err
	}
	s.producer, s.used = res.GetProducer(), false
	return nil
}

// commit commits the transaction that build returns. It retries transient failures until ctx is done, and calls build
// again for each new epoch. If the error does not match ErrOutcomeUnknown, the transaction is not committed.
func (s *transactionSession) commit(ctx context.Context, build func() (*streamhousev1.CommitTransactionRequest, error)) error {
	s.unsettled = nil // the outcome of an earlier transaction must not be taken for that of this one
	err := s.c.retryTransaction(ctx, func() error {
		if s.unsettled != nil {
			return s.settle(ctx)
		}
		req, err := build()
		if err == nil {
			err = s.init(ctx)
		}
		if err != nil {
			return err
		}
		err = s.send(ctx, req)
		switch {
		case s.unsettled != nil && ctx.Err() == nil:
			return s.settle(ctx)
		case s.unsettled == nil && errors.Is(err, ErrProducerFenced) && s.first.GetGroup() != "":
			return &Error{Code: codes.Aborted, Reason: ErrTransactionAborted, Message: "the generated transactional ID was fenced"} // init replaces it
		case s.unsettled == nil && errors.Is(err, ErrProducerFenced):
			s.fenced = err
			return err
		default:
			return err
		}
	})
	return s.outcome(ctx, err)
}

// send sends a transaction with the session's epoch. It sets unsettled if any attempt may have committed it.
func (s *transactionSession) send(ctx context.Context, req *streamhousev1.CommitTransactionRequest) error {
	req.Producer, s.used = s.producer, true
	maybeCommitted := false
	res, err := call(ctx, s.c, idempotent, func(ctx context.Context, n *conn) (*streamhousev1.CommitTransactionResponse, error) {
		res, err := n.api().CommitTransaction(ctx, req)
		maybeCommitted = maybeCommitted || !notWritten(err)
		return res, err
	})
	switch {
	case err == nil:
		s.producer, s.used = res.GetProducer(), false
	case maybeCommitted && !errors.Is(err, ErrTransactionAborted):
		s.unsettled = &streamhousev1.CommitTransactionRequest{Producer: req.GetProducer(), Acks: req.GetAcks(), Abort: true}
		for _, w := range req.GetWrites() {
			s.unsettled.Writes = append(s.unsettled.Writes, &streamhousev1.TransactionWrite{Topic: w.GetTopic(), Partition: w.GetPartition()})
		}
	}
	return err
}

// settle returns nil if the unsettled transaction has committed, and otherwise aborts it. The transaction stays
// unsettled after any error other than ErrTransactionAborted.
func (s *transactionSession) settle(ctx context.Context) error {
	res, err := request(ctx, s.c, idempotent, api.CommitTransaction, s.unsettled)
	switch {
	case err == nil:
		s.producer, s.used, s.unsettled = res.GetProducer(), false, nil
	case errors.Is(err, ErrTransactionAborted):
		s.unsettled = nil
	case errors.Is(err, ErrProducerFenced), errors.Is(err, reasonUnknownProducer):
		// The coordinator no longer remembers the transaction. The error has no reason, so that it is not retried.
		return fmt.Errorf("the transactional ID has expired or was taken over: %s", err.Error())
	}
	return err
}

// outcome converts the last error of a transaction to the error for the application.
func (s *transactionSession) outcome(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if s.unsettled != nil {
		err = unknownOutcomeError(err)
	} else if cause := abortCause(err); cause != "" && !isTransientTransactionError(err) {
		err = fmt.Errorf("%w: %w", cause, err)
	} else if errors.Is(err, ErrOutcomeUnknown) { // only InitTransactions had an unknown outcome
		err = &Error{Code: codes.Unavailable, Reason: ErrNoLeader, Message: "failed to start a transaction: the coordinator did not respond"}
	}
	if ctxErr := contextError(ctx); ctxErr != nil && !errors.Is(err, ctxErr) {
		return fmt.Errorf("%w: %w", ctxErr, err)
	}
	return err
}

// unknownOutcomeError does not wrap the last error of a transaction, because its reason would suggest that nothing was
// written.
func unknownOutcomeError(last error) error {
	return &Error{Code: codes.Unavailable, Reason: ErrOutcomeUnknown, Message: "the transaction may or may not have committed: " + last.Error()}
}

// abortCause returns the reason why the cluster aborted a transaction, or "" if err names none.
func abortCause(err error) Reason {
	if e, ok := errors.AsType[*Error](err); ok && e.Reason == ErrTransactionAborted {
		return Reason(e.Metadata["cause"])
	}
	return ""
}

// isTransientTransactionError reports whether the same transaction may succeed with a new epoch.
func isTransientTransactionError(err error) bool {
	switch reasonOf(err) {
	case reasonUnknownProducer, reasonTooManyTransactions:
		return true
	case ErrTransactionAborted:
	default:
		return retryable(err, idempotent)
	}
	switch abortCause(err) {
	case "", ErrNoLeader, ErrOutcomeUnknown, ErrLogFull, ErrDiskFull, reasonInflight, reasonShuttingDown, reasonConcurrentTransactions,
		reasonTooManyTransactions, reasonUnknownProducer, reasonFencedProducer, ErrFencedMember, ErrUnknownMember, "DEADLINE_EXCEEDED",
		ErrTopicPromoting, ErrGroupMirrored:
		return true
	default:
		return false
	}
}

// retryTransaction calls attempt until it succeeds or fails permanently, or until ctx is done. It returns the last error.
func (c *Client) retryTransaction(ctx context.Context, attempt func() error) error {
	for tries := 0; ; tries++ {
		err := attempt()
		if err == nil || ctx.Err() != nil || !isTransientTransactionError(err) {
			return err
		}
		c.metrics.retries.Inc()
		if tries%warnAfterTries == warnAfterTries-1 {
			c.cfg.Logger.Warn("failed to commit a transaction; retrying", "err", err)
		}
		if pause.For(ctx, max(backoffAfter(tries), retryDelay(err))) != nil {
			return err
		}
	}
}

// warnAfterTries is the number of failed attempts of a transaction for each warning in the log.
const warnAfterTries = 10
