package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// defaultInputBytes is the default MaxPollBytes of a Transactor. It leaves room for an output that is three times as
// large within the default --max-request-bytes.
const defaultInputBytes = 4 << 20

// Transactor reads records as a member of a consumer group, and writes the results together with the input's offsets in
// one transaction. Each input record therefore contributes to the output exactly once, whichever process or node fails.
// A Transactor is safe for concurrent use, but concurrent calls to Transact run one at a time. To process partitions in
// parallel, run several Transactors with the same group.
type Transactor struct {
	c        *Client
	consumer *Consumer
	// closing is canceled when Close is called.
	closing    context.Context //nolint:containedctx // scoped to the transactor, not to a request
	beginClose context.CancelFunc

	lock    chan struct{} // held while Transact or Close runs; guards the fields below
	session transactionSession
	// input describes the records that the consumer has returned and that are not known to be committed. The consumer must
	// not be polled while it is set, because a rebalance could then read an offset that is about to change.
	input map[TopicPartition]inputRange
}

// inputRange describes a transaction's input from one partition.
type inputRange struct {
	ownershipID uint64
	// first is the offset of the first record, and end is the offset after the last one.
	first, end int64
}

// NewTransactor returns a transactor, or an error if cfg is invalid. Group and Topics are required. MaxPollRecords and
// MaxPollBytes limit the input of one transaction, and Output configures the writes. ManualCommit and AutoCommitInterval
// are ignored, because only transactions commit offsets.
//
// The transactor joins its group on the first call to [Transactor.Transact]. Call [Transactor.Close] to stop it.
func NewTransactor(c *Client, cfg ConsumerConfig) (*Transactor, error) {
	if err := validateTransactor(cfg); err != nil {
		return nil, fmt.Errorf("transactor config: %w", err)
	}
	cfg.ManualCommit, cfg.MaxPollBytes = true, cmp.Or(cfg.MaxPollBytes, defaultInputBytes)
	consumer, err := NewConsumer(c, cfg)
	if err != nil {
		return nil, err
	}
	first := &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_Group{Group: cfg.Group}}
	t := &Transactor{c: c, consumer: consumer, lock: make(chan struct{}, 1), session: transactionSession{c: c, first: first}}
	t.closing, t.beginClose = context.WithCancel(consumer.ctx)
	return t, nil
}

func validateTransactor(cfg ConsumerConfig) error {
	switch acks := cfg.Output.Acks; {
	case cfg.Group == "":
		return configError("Group", "must be set")
	case len(cfg.Topics) == 0:
		return configError("Topics", "must be set, because only a member of the group can commit offsets in a transaction")
	case cfg.Isolation != ReadCommitted:
		return configError("Isolation", "must be ReadCommitted, because aborted input would produce output")
	case acks != "" && acks != AcksQuorum && acks != AcksDurable:
		return configError("Output.Acks", "%q must be quorum or durable", acks)
	}
	return cfg.Validate()
}

// Transact waits for input, passes it to fn, and commits the records that fn adds to out together with the offsets of
// the input. It returns nil once the output of the last call to fn is committed. An empty output commits only the
// offsets. The whole output must fit in one request; see [ErrRequestTooLarge].
//
// The same input can be passed to fn more than once, here or in another member of the group, but only one of the outputs
// becomes visible. Effects of fn outside the transaction, such as a write to a database, can therefore be repeated. fn
// must return within MaxPollInterval, and must not call Transact or Close.
//
// Transact retries transient errors until ctx is done. If the member loses a partition of the input before the commit,
// Transact discards the output and starts over. It returns:
//
//   - The error of fn, unchanged. Nothing was written.
//   - The errors of [Consumer.Poll], including the context's error. If such an error stops a partition, as
//     [ErrNoOffset] does, every later call returns it while the member owns that partition.
//   - A permanent error of the transaction, such as [ErrRequestTooLarge], [ErrPermissionDenied], [ErrFeatureLevelTooLow]
//     or a [*RecordError]. None of the output becomes visible.
//   - [ErrOutcomeUnknown] if the transaction may have committed, typically because ctx was done during the commit.
//
// Transact may be called again after any error except [ErrClosed], and after a panic in fn. It continues with the first
// record whose output is not committed.
//
// If the group revokes a partition while fn runs, Transact commits, and releases the partition in the next call. To
// skip a record that cannot be processed, add no output for it, or add it to a dead-letter topic, and return nil.
func (t *Transactor) Transact(ctx context.Context, fn func(in []Record, out *Output) error) error {
	if err := t.consumer.acquire(ctx, t.lock); err != nil {
		return err
	}
	defer func() { <-t.lock }()
	for tries := 0; ; tries++ {
		in, err := t.poll(ctx)
		if err != nil {
			return err
		}
		out := &Output{}
		if err := fn(in, out); err != nil {
			return err
		}
		if err = t.commit(ctx, out.records); !errors.Is(err, ErrNotOwned) {
			return err
		}
		t.c.cfg.Logger.Info("lost a partition of a transaction's input; starting over", "group", t.consumer.cfg.Group, "err", err)
		if err := pause.For(ctx, backoffAfter(tries)); err != nil {
			return err
		}
	}
}

// withCancelOn returns a context that is also canceled when other is done.
func withCancelOn(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(other, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// poll returns the input of the next transaction. Close interrupts it.
func (t *Transactor) poll(ctx context.Context) (in []Record, err error) {
	if t.closing.Err() != nil {
		return nil, ErrClosed
	}
	ctx, cancel := withCancelOn(ctx, t.closing)
	defer cancel()
	if err = t.c.retryTransaction(ctx, func() error { return t.rewind(ctx) }); ctx.Err() != nil {
		err = ctx.Err()
	}
	if err == nil {
		err = t.stoppedPartition()
	}
	if err == nil {
		in, err = t.consumer.Poll(ctx)
	}
	if err != nil && t.closing.Err() != nil {
		return nil, ErrClosed
	}
	if err != nil {
		return nil, err
	}
	t.input = make(map[TopicPartition]inputRange)
	for i := range in {
		r, tp := &in[i], TopicPartition{in[i].Topic, in[i].Partition}
		input, ok := t.input[tp]
		if !ok {
			input = inputRange{ownershipID: r.ownershipID, first: r.Offset}
		}
		input.end = r.Offset + 1
		t.input[tp] = input
	}
	return in, nil
}

// stoppedPartition returns the error that stopped one of the member's partitions, or nil. A Transactor cannot seek, so
// it would otherwise keep the partition and silently never read it.
func (t *Transactor) stoppedPartition() error {
	r := t.consumer
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range r.stopped.all() {
		if !p.revoked {
			return &PartitionError{p.TopicPartition, p.failure}
		}
	}
	return nil
}

// rewind prepares the session for a transaction, and returns the consumer to the start of any input that is not
// committed. It does not simply seek to the group's offsets, because a partition may not have one yet.
func (t *Transactor) rewind(ctx context.Context) error {
	if err := t.session.init(ctx); err != nil || t.input == nil {
		return err
	}
	// After init, the previous transaction can no longer commit, so the group's offsets show its outcome.
	var committed map[TopicPartition]Committed
	if owned := t.ownedInput(); t.session.unsettled != nil && len(owned) > 0 {
		var err error
		if committed, err = t.committed(ctx, owned); err != nil {
			return err
		}
	}
	r := t.consumer
	r.mu.Lock()
	defer r.mu.Unlock()
	for tp, input := range t.input {
		if p := r.partitions[tp]; p != nil && p.ownershipID == input.ownershipID && committed[tp].Offset != input.end {
			r.seekLocked(p, input.first)
		}
	}
	t.input, t.session.unsettled = nil, nil
	return nil
}

// ownedInput returns the numbers of the input's partitions that the consumer still reads, by topic.
func (t *Transactor) ownedInput() map[string][]int32 {
	r := t.consumer
	r.mu.Lock()
	defer r.mu.Unlock()
	owned := make(map[string][]int32)
	for tp, input := range t.input {
		if p := r.partitions[tp]; p != nil && p.ownershipID == input.ownershipID {
			owned[tp.Topic] = append(owned[tp.Topic], tp.Partition)
		}
	}
	return owned
}

// committed returns the group's offsets for the given partitions. It omits deleted topics.
func (t *Transactor) committed(ctx context.Context, partitions map[string][]int32) (map[TopicPartition]Committed, error) {
	committed := make(map[TopicPartition]Committed)
	for topic, numbers := range partitions {
		offsets, err := t.c.getOffsets(ctx, t.consumer.cfg.Group, topic, numbers...)
		if err != nil && !isNotFound(err) {
			return nil, err
		}
		for _, o := range offsets {
			committed[TopicPartition{topic, o.GetPartition()}] = Committed{Offset: o.GetOffset()}
		}
	}
	return committed, nil
}

// commit commits the records together with the offsets of the input.
func (t *Transactor) commit(ctx context.Context, records []*Record) error {
	ctx, cancel := withCancelOn(ctx, t.consumer.ctx)
	defer cancel()
	var req *streamhousev1.CommitTransactionRequest
	err := t.c.retryTransaction(ctx, func() (err error) {
		req, err = t.c.transactionRequest(ctx, t.consumer.cfg.Output, records)
		return err
	})
	if err = cmp.Or(ctx.Err(), err); err == nil {
		retry := false
		err = t.session.commit(ctx, func() (*streamhousev1.CommitTransactionRequest, error) {
			if retry { // the member's epoch may be stale
				t.consumer.member.notify()
			}
			retry = true
			return req, t.addOffsets(req)
		})
		t.c.finishTransaction(records, err)
	}
	if err == nil {
		t.input = nil
		t.c.metrics.commits.WithLabelValues("ok").Inc()
		return nil
	}
	t.c.metrics.commits.WithLabelValues("failed").Inc()
	switch {
	case t.consumer.ctx.Err() != nil:
		return fmt.Errorf("%w: %w", ErrClosed, err)
	case errors.Is(err, ErrRequestTooLarge):
		return fmt.Errorf("%w; lower MaxPollRecords or MaxPollBytes", err)
	default:
		return err
	}
}

// addOffsets sets the offsets of the input and the member's current epoch in a request. It fails if the consumer has
// lost a partition since it returned the input, even if it owns that partition again, because another member may have
// processed the same records in between.
func (t *Transactor) addOffsets(req *streamhousev1.CommitTransactionRequest) error {
	r := t.consumer
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checkExpiredLocked()
	req.MemberId, req.MemberEpoch, req.Offsets = r.member.id, r.member.epoch, nil
	var topic *streamhousev1.TransactionOffsets
	for _, tp := range sortPartitions(slices.Collect(maps.Keys(t.input))) {
		p, input := r.partitions[tp], t.input[tp]
		if p == nil || p.ownershipID != input.ownershipID {
			return r.notOwnedLocked(tp)
		}
		if topic.GetTopic() != tp.Topic {
			topic = &streamhousev1.TransactionOffsets{Topic: tp.Topic}
			req.Offsets = append(req.Offsets, topic)
		}
		topic.Offsets = append(topic.Offsets, &streamhousev1.CommittedOffset{Partition: tp.Partition, PartitionId: p.id, Offset: input.end})
	}
	return nil
}

// Assignment returns the partitions that the transactor currently reads, sorted by topic and number.
func (t *Transactor) Assignment() []TopicPartition { return t.consumer.Assignment() }

// Close leaves the group and stops the background goroutines. It commits nothing itself. It interrupts a concurrent
// Transact that is waiting for input, and waits until ctx is done for one that already has its input.
//
// Close returns an error if the leave request failed. The transactor is closed in either case. Calling Close again has no
// effect.
func (t *Transactor) Close(ctx context.Context) error {
	t.beginClose()
	if t.consumer.acquire(ctx, t.lock) == nil {
		defer func() { <-t.lock }()
	}
	return t.consumer.Close(ctx)
}
