package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

const (
	// nativeCommitTimeout limits the writes and the decision of a native transaction. The participants abort a part
	// after about half of this time, so waiting longer would not help.
	nativeCommitTimeout = 10 * time.Second
	// nativeAbortTimeout limits the abort of a native transaction that has failed.
	nativeAbortTimeout = 5 * time.Second
	// installConcurrency limits how many moved partitions a durable commit queries concurrently.
	installConcurrency = 32
)

// CommitTransaction atomically stores the records and offsets of a native transaction, and returns the producer of the
// next one. It is safe to retry through any node.
//
// TRANSACTION_ABORTED means that no attempt has committed or will commit. OUTCOME_UNKNOWN means that the transaction may
// have committed. Any other error means only that this attempt did not commit it.
//
// Once it has started to write, CommitTransaction commits or aborts even if ctx is canceled, because open parts would
// block readers until their leaders report them.
func (b *Broker) CommitTransaction(ctx context.Context, t *NativeTransaction) (NativeProducer, error) {
	p := &plannedTransaction{}
	defer p.write.release()
	err := b.planTransaction(ctx, p, t)
	if err != nil {
		return NativeProducer{}, err
	}
	var result txn.Result
	undecided := false
	if !t.Abort {
		result, undecided, err = b.tryCommit(ctx, p)
	}
	if t.Abort || err != nil {
		result, err = b.abortNative(ctx, p, err, undecided)
	}
	if err == nil && t.Durable {
		err = b.awaitDurableTransaction(ctx, p)
	}
	if err != nil {
		return NativeProducer{}, err
	}
	for _, batch := range p.write.batches { // An abort has none.
		batch.count(auth.ClientRow(ctx))
	}
	if p.offsets != nil {
		auth.ClientRow(ctx).UseGroup(p.offsets.Group)
	}
	return nextProducer(p.ID, result), nil
}

// tryCommit appends to the other shards and then asks the coordinator to commit. The writes to the coordinator's own
// shard are part of that request. undecided means that the request may have committed the transaction despite the error.
func (b *Broker) tryCommit(ctx context.Context, p *plannedTransaction) (result txn.Result, undecided bool, err error) {
	deadline := time.Now().Add(nativeCommitTimeout)
	if caller, ok := ctx.Deadline(); ok && caller.Before(deadline) {
		deadline = caller
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	request := shard.TransactionRequest{
		Command: txn.Command{Op: txn.OpCommit, Ref: p.Ref, Commit: true, Participants: p.participants()}, Offsets: p.offsets,
	}
	var inline, others []*partitionBatch
	for _, batch := range p.write.batches {
		if batch.shard == p.coordinator {
			inline = append(inline, batch)
		} else {
			others = append(others, batch)
		}
	}
	for {
		if err := b.appendParts(ctx, others); err != nil {
			return result, undecided, err
		}
		request.Writes = wireBatches(inline)
		if result, err = b.decideNative(ctx, p, request); err == nil {
			return result, false, nil
		}
		undecided = undecided || !routing.IsDefiniteFailure(reason.Of(err).Reason)
		if len(inline) == 0 || lastRejection(err).Reason != reason.Moved {
			return result, undecided, err
		}
		// A partition or the coordinator has left the shard. As separate appends, the writes follow their partitions.
		inline, others = nil, inline
	}
}

// appendParts appends the batches of a transaction, and returns the first failure.
func (b *Broker) appendParts(ctx context.Context, batches []*partitionBatch) error {
	b.append(ctx, &plannedWrite{batches: batches})
	for _, batch := range batches {
		// DUPLICATE_SEQUENCE is a failure here. A retry repeats the only batch of its epoch and is reported as a plain
		// duplicate, so this reason means that an earlier attempt had different records.
		if err := batch.failure(); err != nil {
			return inPartition(err, batch.batch.Topic, batch.number)
		}
	}
	return nil
}

// decideNative sends an OpCommit. The router reports any rejection of a retry as an unknown outcome, but an abort is
// final for all attempts.
//
// A request with writes goes only to the planned shard, and fails with MOVED if the coordinator has left it. Another shard
// with stale metadata would take their partitions for new ones, and commit records that nobody can read.
func (b *Broker) decideNative(ctx context.Context, p *plannedTransaction, r shard.TransactionRequest) (txn.Result, error) {
	if current, _ := b.meta.View().GroupShard(txn.RoutingKey(p.ID)); len(r.Writes) > 0 && current != p.coordinator {
		return txn.Result{}, shard.ErrMoved // the planned shard may be retired, and would then never respond
	}
	if err := b.addProducerID(ctx, &r.Command); err != nil {
		return txn.Result{}, err
	}
	result, err := b.router.RunTransaction(ctx, p.coordinator, r)
	if rejection := lastRejection(err); rejection != nil && rejection.Reason == reason.TransactionAborted {
		return result, rejection
	}
	return result, err
}

// lastRejection returns the error of the router's last attempt, or nil if err is nil.
func lastRejection(err error) *reason.Error {
	if err == nil {
		return nil
	}
	e := reason.Of(err)
	if last, ok := errors.AsType[*reason.Error](e.Cause); ok && e.Reason == reason.OutcomeUnknown {
		return last
	}
	return e
}

// abortNative ends a transaction that this attempt could not commit because of cause, which is nil if the client asked
// for the abort. It succeeds if the transaction turns out to be committed. That is also how a retry succeeds after the
// commit markers have fenced its writes. undecided is the result of tryCommit.
func (b *Broker) abortNative(ctx context.Context, p *plannedTransaction, cause error, undecided bool) (result txn.Result, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), nativeAbortTimeout)
	defer cancel()
	if err = cause; cause == nil || reason.Of(cause).Reason != reason.TransactionAborted {
		result, err = b.decideNative(ctx, p, shard.TransactionRequest{Command: txn.Command{Op: txn.OpCommit, Ref: p.Ref, Participants: p.participants()}})
		if err == nil {
			return result, nil
		}
	} else {
		cause = nil // the coordinator's error already names it
	}
	switch lastRejection(err).Reason {
	case reason.TransactionAborted, reason.ProducerFenced, reason.UnknownProducer, reason.InvalidTransactionState:
		b.abortOrphans(ctx, p)
	default:
	}
	switch why := reason.Of(err).Reason; {
	case why == reason.TransactionAborted && cause != nil:
		return result, abortedBecause(reason.Of(cause))
	case why != reason.TransactionAborted && undecided:
		return result, routing.OutcomeUnknown(err)
	default:
		return result, err
	}
}

// abortedBecause returns the error of an aborted transaction, with the details of the cause.
func abortedBecause(cause *reason.Error) *reason.Error {
	e := reason.New(reason.TransactionAborted, "the transaction was aborted: %s", cause.Message)
	switch cause.Reason {
	case reason.OutcomeUnknown, reason.NoLeader, reason.Internal, reason.CorruptData, reason.DiskFull, reason.LogFull:
		// These messages describe a single write, and may include addresses and paths that auth.Redact would remove.
		e.Message = "the transaction was aborted because a shard failed to store it: " + cause.Reason.String()
	default:
	}
	for _, key := range []string{"topic", "partition"} {
		if value, ok := cause.Metadata[key]; ok {
			e = e.With(key, value)
		}
	}
	e.Cause = cause
	if cause.Reason == reason.TopicPromoting || cause.Reason == reason.GroupMirrored {
		return e.With("cause", reason.NoLeader.String()) // older clients retry only the causes that they know
	}
	return e.With("cause", cause.Reason.String())
}

// abortOrphans aborts the parts for which the coordinator will send no marker, such as those of a fenced producer. It
// ignores failures, because the leaders of the parts do the same a few seconds later.
func (b *Broker) abortOrphans(ctx context.Context, p *plannedTransaction) {
	byShard := locate.GroupIDsByShard(b.meta.View(), p.partitions)
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(byShard)), func(number uint32) bool { return number == p.coordinator })
	if len(others) == 0 {
		return
	}
	res, err := b.RunTransaction(ctx, shard.TransactionRequest{Command: txn.Command{Op: txn.OpResolve, Ref: p.Ref}})
	if err != nil || !res.Orphan {
		return
	}
	var wg sync.WaitGroup
	for _, number := range others {
		wg.Go(func() {
			_ = b.router.WriteMarker(ctx, number, txn.Marker{Ref: p.Ref, Participants: txn.NewParticipants(byShard[number], nil)})
		})
	}
	wg.Wait()
}

// awaitDurableTransaction waits until the records and markers of a committed transaction are in the object store.
func (b *Broker) awaitDurableTransaction(ctx context.Context, p *plannedTransaction) error {
	err := b.router.AwaitTransactions(ctx, p.coordinator, shard.StageDelivered, p.ID)
	if err == nil {
		err = b.awaitFlushed(ctx, p)
	}
	if err != nil {
		return &reason.Error{Reason: reason.OutcomeUnknown, Cause: err, Message: "the transaction is committed, but is not in the object store yet"}
	}
	return nil
}

// awaitFlushed waits until the partitions of a transaction are uploaded up to its markers, which must be delivered.
func (b *Broker) awaitFlushed(ctx context.Context, p *plannedTransaction) error {
	if b.meta.View().FeatureLevel() >= fsm.FeatureLevelMoves {
		if err := b.meta.Barrier(ctx); err != nil { // a marker may be in a shard that this node does not know of yet
			return err
		}
	}
	view := b.meta.View()
	if err := b.awaitInstalled(ctx, view, p.partitions); err != nil {
		return err
	}
	shards, ctx := errgroup.WithContext(ctx)
	for _, number := range slices.Sorted(maps.Keys(locate.GroupIDsByShard(view, p.partitions))) {
		shards.Go(func() error { return b.router.AwaitTransactions(ctx, number, shard.StageFlushed, "") })
	}
	return shards.Wait()
}

// awaitInstalled waits until the partitions that have ever moved are open in their shards. Before that, a shard does not
// know that they have markers to upload. Even a move from before this attempt counts, because an earlier attempt may have
// written the markers.
func (b *Broker) awaitInstalled(ctx context.Context, view *fsm.View, ids []uint64) error {
	partitions, ctx := errgroup.WithContext(ctx)
	partitions.SetLimit(installConcurrency)
	for p := range locate.PartitionsOf(view, ids) {
		if p.MovedMs != 0 {
			partitions.Go(func() error { _, err := b.router.Ends(ctx, p); return err })
		}
	}
	return partitions.Wait()
}
