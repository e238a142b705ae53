package client

import (
	"cmp"
	"slices"
	"time"
)

// maxInFlight limits the batches in flight per partition. As in Kafka, it equals the number of recent batches that
// nodes remember for deduplication.
const maxInFlight = 5

// queue holds the pending batches of one partition, in order. Producer.mu guards it.
type queue struct {
	topic     string
	partition int32
	sender    *sender
	// active reports whether the queue is in sender.active. index is its position there, which checkAt and turn determine.
	active  bool
	index   int
	checkAt time.Time
	turn    uint64
	// successor is the sender of the shard to which the partition has moved, or nil. See sender.handOver.
	successor *sender

	open   *batch // the batch that accepts new records
	sealed []*batch
	// sent is the number of batches at the front of sealed that were sent since the last failure. inFlight is the
	// number of sent batches that await a response.
	sent, inFlight int
	// failure is the first error since the queue last resumed sending, or nil. After an error, sending stops until all
	// batches in flight have a response. resolveFailureLocked then decides which batches to retry.
	failure error
	// failedBatch is the batch that failed first.
	failedBatch *batch
	// notBefore is the end of the backoff after a failure.
	notBefore time.Time
	// heldResults are the results whose promises must wait for earlier batches.
	heldResults []result

	// Each partition has its own producer ID, epoch and sequence, so that a failure does not affect other partitions.
	producerID    int64 // negative until assigned
	epoch         int32
	nextSequence  int32 // sequence number of the next record
	needsNewEpoch bool  // sending must wait for a new epoch
	// initPending is set while an InitProducer request is in flight. initErr is the error of the last request, and
	// initFailures counts consecutive failures.
	initPending  bool
	initErr      error
	initFailures int
}

// sealLocked closes the open batch to new records and makes it ready to send.
func (p *Producer) sealLocked(q *queue) {
	if q.open == nil {
		return
	}
	q.sealed = append(q.sealed, q.open)
	q.open = nil
	p.gathering.remove(q)
}

// maxGatherDelay is how long a small batch may wait for more records while larger batches are in flight.
const maxGatherDelay = 5 * time.Millisecond

// bytesAhead returns the total size of the first maxInFlight sealed batches.
func (q *queue) bytesAhead() (n int) {
	for _, b := range q.sealed[:min(len(q.sealed), maxInFlight)] {
		n += b.bytes
	}
	return n
}

// due returns when the open batch should be sent. While the batch is smaller than the batches in flight combined, it
// waits for more records even without Linger, because every batch costs an fsync on each replica regardless of its
// size.
func (q *queue) due(linger time.Duration) time.Time {
	if q.open.bytes < q.bytesAhead() {
		linger = max(linger, maxGatherDelay)
	}
	return q.open.createdAt.Add(linger)
}

// assignSequence gives b the partition's next sequence numbers, unless it already has some. Sequence numbers wrap to 0
// after the largest int32.
func (q *queue) assignSequence(b *batch) {
	if b.sequenced {
		return
	}
	b.sequenced, b.sequence = true, q.nextSequence
	q.nextSequence = int32((int64(q.nextSequence) + int64(len(b.pending))) & 0x7fffffff)
}

// startEpoch restarts the sequence at 0 under a new producer ID or epoch. Sealed batches get new sequence numbers when
// they are next sent.
func (q *queue) startEpoch(id int64, epoch int32) {
	q.producerID, q.epoch, q.nextSequence, q.needsNewEpoch = id, epoch, 0, false
	for _, b := range q.sealed {
		b.sequenced = false
	}
}

// remove removes a sealed batch from the queue.
func (q *queue) remove(b *batch) {
	i := slices.Index(q.sealed, b)
	q.sealed = slices.Delete(q.sealed, i, i+1)
	if i < q.sent {
		q.sent--
	}
}

// collectResults stores the results of removed batches. It returns, in batch order, the stored results that are not
// waiting for an earlier batch.
func (q *queue) collectResults(results ...result) []result {
	q.heldResults = append(q.heldResults, results...)
	slices.SortFunc(q.heldResults, func(a, b result) int { return cmp.Compare(a.batch.id, b.batch.id) })
	n := len(q.heldResults)
	if len(q.sealed) > 0 {
		n, _ = slices.BinarySearchFunc(q.heldResults, q.sealed[0].id, func(r result, id uint64) int { return cmp.Compare(r.batch.id, id) })
	}
	ready := slices.Clone(q.heldResults[:n])
	q.heldResults = slices.Delete(q.heldResults, 0, n)
	return ready
}

// batches returns the number of batches that have no result yet.
func (q *queue) batches() int {
	n := len(q.sealed)
	if q.open != nil {
		n++
	}
	return n
}

// empty reports whether the queue has no batches.
func (q *queue) empty() bool { return q.batches() == 0 }

// oldest returns the first batch of the queue, or nil if the queue is empty.
func (q *queue) oldest() *batch {
	if len(q.sealed) > 0 {
		return q.sealed[0]
	}
	return q.open
}
