package client

import (
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// maxTransactionalIDBytes is the length of the longest transactional ID that nodes accept.
const maxTransactionalIDBytes = 1<<15 - 1

// AtomicProducerConfig configures an [AtomicProducer]. TransactionalID is required. For all other fields, the zero value
// selects the default.
type AtomicProducerConfig struct {
	// TransactionalID names the writer, in at most 32,767 bytes. Only one producer can use an ID at a time: the first
	// write of a producer fences all that wrote with the ID before. Give each concurrent writer its own ID, and keep it
	// across restarts.
	TransactionalID string
	// Acks selects when a transaction is acknowledged. With AcksDurable, the whole transaction survives a recovery of the
	// cluster from the object store. The default is AcksQuorum.
	Acks Acks
	// Partitioner chooses the partition of each record. The default is ByKey. All Unassigned records of a topic go to
	// one partition, which is chosen at random for each transaction.
	Partitioner Partitioner
}

// Validate returns a [*ConfigError] for the first invalid field, or nil.
func (c AtomicProducerConfig) Validate() error {
	switch id := c.TransactionalID; {
	case id == "" || len(id) > maxTransactionalIDBytes:
		return configError("TransactionalID", "got %d bytes; must be between 1 and %d", len(id), maxTransactionalIDBytes)
	case !utf8.ValidString(id):
		return configError("TransactionalID", "%q is not valid UTF-8", id)
	}
	return ProducerConfig{Acks: c.Acks}.Validate()
}

// AtomicProducer writes records to any number of topics and partitions, so that consumers see either all of them or
// none. It buffers nothing and starts no goroutines, so it does not have to be closed. It is safe for concurrent use, but
// concurrent calls run one at a time.
type AtomicProducer struct {
	c       *Client
	output  OutputConfig
	lock    chan struct{} // guards session
	session transactionSession
}

// NewAtomicProducer returns an atomic producer, or an error if cfg is invalid. The producer takes over its transactional
// ID with the first call to [AtomicProducer.Produce].
func NewAtomicProducer(c *Client, cfg AtomicProducerConfig) (*AtomicProducer, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("atomic producer config: %w", err)
	}
	first := &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_TransactionalId{TransactionalId: cfg.TransactionalID}}
	return &AtomicProducer{
		c: c, output: OutputConfig{Acks: cfg.Acks, Partitioner: cfg.Partitioner}, lock: make(chan struct{}, 1), session: transactionSession{c: c, first: first},
	}, nil
}

// Produce writes records in one transaction, and returns nil once it is committed. Consumers see the records a few
// milliseconds later. Produce sets each record's Partition and any missing Timestamp, and sets its Offset to -1. Without
// records, it only takes over the transactional ID.
//
// Produce retries transient errors until the context's deadline, or for [Config].RequestTimeout if the context has none.
// If the error matches [ErrOutcomeUnknown], the transaction may have committed, and [AtomicProducer.Settle] can find out.
// After any other error, none of the records become visible. Possible errors include [ErrProducerFenced],
// [ErrRequestTooLarge], [ErrFeatureLevelTooLow] and a [*RecordError]. Produce may be called again after any error.
func (p *AtomicProducer) Produce(ctx context.Context, records ...*Record) error {
	return p.run(ctx, func(ctx context.Context) error {
		s := &p.session
		s.unsettled = nil
		if len(records) == 0 {
			return s.outcome(ctx, p.c.retryTransaction(ctx, func() error { return s.init(ctx) }))
		}
		req, err := p.c.transactionRequest(ctx, p.output, records)
		if err != nil {
			return err
		}
		err = s.commit(ctx, func() (*streamhousev1.CommitTransactionRequest, error) { return req, nil })
		p.c.finishTransaction(records, err)
		if s.unsettled != nil {
			return &unsettledError{err, s.unsettled}
		}
		return err
	})
}

// unsettledError ties an unknown outcome to its transaction, because another goroutine may have run a newer one by the
// time of Settle.
type unsettledError struct {
	error
	request *streamhousev1.CommitTransactionRequest
}

func (e *unsettledError) Unwrap() error { return e.error }

// Settle reports whether a transaction committed, after [AtomicProducer.Produce] has failed with [ErrOutcomeUnknown].
// produceErr is that error. If the transaction is still undecided, Settle aborts it, so its records can be written again
// without duplicates. Settle itself fails with ErrOutcomeUnknown if the cluster is unavailable, or if this or a newer
// producer has since used the transactional ID. It returns another error if produceErr reports no unknown outcome.
func (p *AtomicProducer) Settle(ctx context.Context, produceErr error) (committed bool, err error) {
	unknown, ok := errors.AsType[*unsettledError](produceErr)
	if !ok {
		return false, errors.New("settle: the error does not report a transaction with an unknown outcome")
	}
	err = p.run(ctx, func(ctx context.Context) error {
		s := &p.session
		if s.unsettled != unknown.request {
			return errors.New("the producer has since settled this transaction or started another")
		}
		return p.c.retryTransaction(ctx, func() error {
			err := s.settle(ctx)
			if committed = err == nil; s.unsettled == nil {
				return nil
			}
			return err
		})
	})
	if err != nil {
		return false, errors.Join(ctx.Err(), unknownOutcomeError(err))
	}
	return committed, nil
}

// run calls fn with the lock held, and with a context that has a deadline.
func (p *AtomicProducer) run(ctx context.Context, fn func(context.Context) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.c.cfg.RequestTimeout)
		defer cancel()
	}
	select {
	case p.lock <- struct{}{}:
		defer func() { <-p.lock }()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return fn(ctx)
}
