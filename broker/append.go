package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

const (
	// appendAttemptTimeout limits one attempt of an idempotent append. durableAttemptTimeout applies instead if the
	// append is durable. Appends that cannot be retried wait until the caller's deadline.
	appendAttemptTimeout  = 5 * time.Second
	durableAttemptTimeout = 20 * time.Second
)

// partitionBatch is a record batch to append to a partition, together with the outcome of the append.
type partitionBatch struct {
	number  int32 // partition number within the topic
	shard   uint32
	batch   shard.AppendBatch
	records int32
	queued  time.Time // when the batch was assigned to an append
	// The outcome of the append.
	forwarded bool // the append was forwarded to the leader on another node
	result    shard.AppendResult
	err       error
}

// failure returns the reason why the batch was not written, or nil if it was.
func (p *partitionBatch) failure() error {
	switch {
	case p.err == nil && p.moved():
		return routing.NoLeader(p.shard, shard.ErrMoved) // clients do not know MOVED
	case p.err != nil && reason.Of(p.err).Reason == reason.Canceled && !p.queued.IsZero() && time.Since(p.queued) >= routing.StallTime:
		return reason.Outage(routing.NoLeader(p.shard, p.err)) // the batch was stuck behind earlier ones
	case p.err != nil || p.result.Reason == reason.None:
		return p.err
	}
	e := &reason.Error{Reason: p.result.Reason}
	b := p.batch.Data
	switch p.result.Reason {
	case reason.OutOfOrderSequence:
		e.Message = fmt.Sprintf("producer %d sent sequence %d; expected %d", b.ProducerID(), b.BaseSequence(), p.result.ExpectedSequence)
		e = e.With("expected", strconv.Itoa(int(p.result.ExpectedSequence)))
	case reason.ProducerFenced:
		e.Message = fmt.Sprintf("producer %d is fenced: epoch %d is older than its current epoch", b.ProducerID(), b.ProducerEpoch())
	case reason.UnknownProducer:
		e.Message = fmt.Sprintf("producer %d is unknown to this partition or has expired; call InitProducer again", b.ProducerID())
	case reason.DuplicateSequence:
		e.Message = fmt.Sprintf("sequence %d of producer %d is a duplicate, and its original offset is no longer known", b.BaseSequence(), b.ProducerID())
	case reason.InvalidTransactionState:
		e.Message = fmt.Sprintf("the batch does not continue the transaction that producer %d has open in the partition; abort it", b.ProducerID())
	case reason.ConcurrentTransactions:
		e.Message = fmt.Sprintf("the previous transaction of producer %d is still completing in the partition", b.ProducerID())
	case reason.TooManyTransactions:
		e.Message = "the partition's shard has reached its limit on open or recently aborted transactions"
	case reason.TopicMirrored:
		e.Message = fmt.Sprintf("topic %q is read-only until it is promoted, because a mirror copies it", p.batch.Topic)
	case reason.TopicPromoting:
		e.Message = fmt.Sprintf("topic %q is being promoted and does not accept writes yet; retry", p.batch.Topic)
	case reason.OffsetConflict:
		e = p.conflictError()
	case reason.PartitionNotFound:
		return locate.PartitionNotFound(p.batch.Topic, p.number)
	default:
		e.Message = "the batch was rejected"
	}
	return e.With("partition", strconv.Itoa(int(p.number)))
}

// append stores a write and records the outcome of every batch. The batches of one shard are appended together, and
// different shards are written concurrently.
func (b *Broker) append(ctx context.Context, w *plannedWrite) {
	requests := b.groupByShard(w)
	if len(requests) == 1 {
		requests[0].run(ctx)
		return
	}
	var wg sync.WaitGroup
	for _, r := range requests {
		wg.Go(func() { r.run(ctx) })
	}
	wg.Wait()
}

// groupByShard groups the batches of a write into one append per shard.
func (b *Broker) groupByShard(w *plannedWrite) []*appendRequest {
	var requests []*appendRequest
	now := time.Now()
	for _, p := range w.batches {
		p.queued = now
		i := slices.IndexFunc(requests, func(r *appendRequest) bool { return r.shard == p.shard })
		if i < 0 {
			i = len(requests)
			requests = append(requests, &appendRequest{b: b, shard: p.shard, durable: w.durable, idempotent: true})
		}
		requests[i].batches = append(requests[i].batches, p)
		requests[i].bytes += len(p.batch.Data)
		requests[i].idempotent = requests[i].idempotent && p.batch.Data.ProducerID() >= 0
	}
	return requests
}

// appendRequest atomically appends batches to one shard. Both unary and streaming writes use it.
type appendRequest struct {
	b       *Broker
	shard   uint32
	batches []*partitionBatch
	bytes   int // total size of the batches
	durable bool
	// idempotent means that all batches carry a producer id, so a retry cannot store them twice.
	idempotent bool
}

// run appends the batches and records their outcomes. If this node leads the shard, the first attempt has no timeout of
// its own: a retry would go to the same replica, and Raft fails the attempt if that replica loses leadership.
func (r *appendRequest) run(ctx context.Context) {
	local, leads := r.b.router.LocalLeader(r.shard)
	if !leads {
		r.appendOnLeader(ctx, r.batches, false)
		return
	}
	results, err := local.Append(ctx, wireBatches(r.batches), r.durable)
	if r.finishOrRetry(results, err) {
		r.appendOnLeader(ctx, r.batches, !routing.IsDefiniteFailure(reason.Of(err).Reason))
		return
	}
	if moved := r.b.awaitMovedBatches(ctx, r.batches, false); len(moved) > 0 {
		r.appendOnLeader(ctx, moved, false)
	}
}

// finishOrRetry handles the result of the first attempt on the local replica. It returns true if the append must be
// retried on the shard's leader, and otherwise records the outcome, which may be MOVED.
func (r *appendRequest) finishOrRetry(results []shard.AppendResult, err error) (retry bool) {
	if err != nil && !locate.IsMoved(err) {
		switch routing.Decide(reason.Of(err).Reason, r.idempotent) {
		case routing.Retry:
			return true
		case routing.Unknown:
			err = routing.OutcomeUnknown(reason.Of(err))
		case routing.Fail: // report err as it is
		}
	}
	r.setOutcome(results, err)
	return false
}

// setOutcome records the outcome of one attempt in all batches.
func (r *appendRequest) setOutcome(results []shard.AppendResult, err error) {
	for i, p := range r.batches {
		switch {
		case err == nil:
			p.result = results[i]
		case locate.IsMoved(err):
			p.result = shard.AppendResult{Reason: reason.Moved}
		default:
			p.err = reason.Of(err)
		}
	}
}

func wireBatches(batches []*partitionBatch) []shard.AppendBatch {
	out := make([]shard.AppendBatch, len(batches))
	for i, p := range batches {
		out[i] = p.batch
	}
	return out
}

// mayHideEarlierWrite reports whether an earlier attempt may have stored a batch even though its retry was rejected.
// That is possible if the cause of the rejection can arise between two attempts.
func mayHideEarlierWrite(why reason.Reason) bool {
	return why == reason.ProducerFenced || why == reason.UnknownProducer || why == reason.PartitionNotFound || why == reason.Moved ||
		why == reason.TopicPromoting // a new leader may not know of the promotion yet
}

// outcome returns the written batches, or an error if any batch was not written. After a partial write, the error lists
// the partitions that were written to, because resending the request would duplicate their records.
//
// It also counts the written batches for the client, so it must be called only once.
func (w *plannedWrite) outcome() ([]StoredBatch, error) {
	written := make([]StoredBatch, 0, len(w.batches))
	var firstErr error
	idempotent, allDefinite := true, true
	for _, p := range w.batches {
		err := p.failure()
		if err == nil {
			p.count(w.client)
			written = append(written, StoredBatch{
				Partition: p.number, BaseOffset: p.result.BaseOffset, Records: p.records, Duplicate: p.result.Duplicate, Forwarded: p.forwarded,
			})
			continue
		}
		definite := routing.IsDefiniteFailure(reason.Of(err).Reason)
		idempotent = idempotent && p.batch.Data.ProducerID() >= 0
		allDefinite = allDefinite && definite
		// DUPLICATE_SEQUENCE tells the client that the whole request is stored, so any other failure takes precedence.
		if firstErr == nil || !definite || reason.Of(firstErr).Reason == reason.DuplicateSequence {
			firstErr = err
		}
	}
	switch {
	case firstErr == nil:
		return written, nil
	case len(written) == 0 && allDefinite:
		return nil, firstErr
	case len(written) == 0:
		return nil, routing.OutcomeUnknown(firstErr)
	}
	e := reason.Of(firstErr)
	if !idempotent || !allDefinite {
		e = routing.OutcomeUnknown(firstErr)
	}
	return nil, partialWriteError(e, written)
}

// count counts a stored batch for its client, in the measure of streamhouse_producer_bytes_total.
func (p *partitionBatch) count(client *clients.Row) {
	client.CountWrite(p.batch.Topic, int(p.batch.PayloadBytes), int(p.records), 1)
}

// partialWriteError returns a copy of e that also describes the batches that were written.
func partialWriteError(e *reason.Error, written []StoredBatch) *reason.Error {
	var numbers []int32
	for _, w := range written {
		numbers = append(numbers, w.Partition)
	}
	slices.Sort(numbers)
	var list []string
	for _, n := range slices.Compact(numbers) {
		list = append(list, strconv.Itoa(int(n)))
	}
	partitions := strings.Join(list, ",")
	out := reason.New(e.Reason, "the write partially failed: %d batches were written to partitions %s, and the others failed: %s", len(written), partitions, e.Message)
	out.Cause, out.Metadata = e, maps.Clone(e.Metadata)
	return out.With("written_partitions", partitions).With("written_batches", strconv.Itoa(len(written)))
}
