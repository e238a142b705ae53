package kafka

import (
	"sync"
	"time"
)

const (
	// A producer that has been told to retry this often and for this long, while all nodes were responsive, has given up on
	// the batches that the partition lacks. The time lets a node that has just stalled drop out of the in-sync replicas, and
	// lets a client resend a batch that a resumed node has rejected.
	gapRejections = 3
	gapTime       = 5 * time.Second
	// heldGapTime is the wait while an unresponsive node may hold those batches. It exceeds the default request timeouts of
	// clients, after which they resend the batches, and is below their delivery timeouts.
	heldGapTime = 45 * time.Second
	// reencodedGapTime is the wait for a client that encodes each retry again, and so also assigns its sequences again. In
	// KafkaJS, sends queue for a stalled connection for up to 66 seconds, and each holds sequence 0 until its own timeout.
	// The health of the nodes proves nothing here, because only the client's connection may have stalled.
	reencodedGapTime = 2 * time.Minute
)

// maxGaps limits the size of a node's sequenceGaps.
const maxGaps = 64 << 10

// sequenceGaps tracks the producers whose first batches a partition lacks. The partition rejects their later batches with
// a retriable error, because the first ones may be in flight to a former leader. The client normally resends those,
// which fills the gap.
//
// If they have failed permanently, a client that does not renumber its batches keeps retrying the later one. That batch may
// then create the producer's state, as in Kafka. Retries alone do not prove this, because KafkaJS also retries a batch while
// an earlier one hangs at an unresponsive node. Any leader can observe the retries and the nodes, so the loss of an entry
// only restarts the wait. If this node has itself rejected all earlier batches, one retry suffices.
//
// The zero value is ready for use, and it is safe for concurrent use.
type sequenceGaps struct {
	mu    sync.Mutex
	byKey map[sequenceKey]sequenceGap // guarded by mu
}

type sequenceGap struct {
	// rejectedEnd is the sequence below which this node has rejected every batch permanently.
	rejectedEnd int32
	// waiting is the base sequence of the batch that the client was last told to retry, or 0. waitingCRC is its checksum.
	waiting    int32
	waitingCRC uint32
	// reencoded is set once two batches with the same sequence have differed.
	reencoded bool
	// retries are those responses since the client last sent an earlier batch. clearRetries are the latest of them during
	// which no node could hold an earlier batch.
	retries, clearRetries retrySeries
	// abandoned is set once the client has shown that the batches before waiting will not arrive.
	abandoned bool
}

// retrySeries counts the responses that tell a client to retry.
type retrySeries struct {
	count int
	since time.Time
}

// add counts a response, and reports whether the series has at least gapRejections and has lasted for the given time.
func (s *retrySeries) add(wait time.Duration) bool {
	if s.count++; s.count == 1 {
		s.since = time.Now()
	}
	return s.count >= gapRejections && time.Since(s.since) >= wait
}

// mayHoldBatches reports whether another node may have received a partition's batches without responding to them.
func (c *requestContext) mayHoldBatches(topic string, partition int32) bool {
	view := c.broker.View()
	id, _ := view.PartitionID(topic, partition)
	p, ok := view.Partition(id)
	return !ok || !c.locator.AllResponsive(view, p.Shard)
}

// isAbandoned reports whether a batch is a retry whose predecessors the client has given up on.
func (g *sequenceGaps) isAbandoned(t trackedBatch) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	gap := g.byKey[t.key]
	return gap.abandoned && gap.waiting == t.base
}

// noteWaiting records that a batch lacks its predecessors, and that the client is told to retry it. mayBeHeld is
// set if another node may hold the predecessors.
func (g *sequenceGaps) noteWaiting(t trackedBatch, mayBeHeld bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	gap := g.byKey[t.key]
	// A later batch continues the wait, because a client with few retries spends less than gapTime on each batch.
	if gap.waiting == 0 || t.base < gap.waiting {
		gap = sequenceGap{rejectedEnd: gap.rejectedEnd}
	}
	gap.reencoded = gap.reencoded || t.base == gap.waiting && t.crc != gap.waitingCRC
	gap.waiting, gap.waitingCRC = t.base, t.crc
	wait := heldGapTime
	if gap.reencoded {
		wait = reencodedGapTime
	}
	gap.abandoned = gap.retries.add(wait) || t.base == gap.rejectedEnd
	if mayBeHeld || gap.reencoded {
		gap.clearRetries = retrySeries{}
	} else if gap.clearRetries.add(gapTime) {
		gap.abandoned = true
	}
	g.setLocked(t.key, gap)
}

// noteOutcome records the error code with which any other batch was answered.
func (g *sequenceGaps) noteOutcome(t trackedBatch, code int16) {
	// The connections of a node share the entries, so a caller that may not write must not affect them.
	if !t.tracked || code == codeTopicAuthorization || code == codeTransactionalIDAuthorization {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch gap := g.byKey[t.key]; {
	case code != 0 && !producerRetries(code) && t.base <= gap.rejectedEnd:
		g.setLocked(t.key, sequenceGap{rejectedEnd: t.next})
	case code == 0 || t.base < gap.rejectedEnd: // the gap is closed, or the client is trying to close it
		delete(g.byKey, t.key)
	case gap.waiting != 0 && t.base <= gap.waiting: // an earlier batch has arrived, or the leader may have changed
		g.byKey[t.key] = sequenceGap{rejectedEnd: gap.rejectedEnd}
	}
}

// setLocked stores an entry. At the limit, it evicts a random one, so that the other producers' waits continue.
func (g *sequenceGaps) setLocked(key sequenceKey, gap sequenceGap) {
	if g.byKey == nil {
		g.byKey = make(map[sequenceKey]sequenceGap)
	}
	if _, known := g.byKey[key]; !known && len(g.byKey) >= maxGaps {
		for victim := range g.byKey {
			delete(g.byKey, victim)
			break
		}
	}
	g.byKey[key] = gap
}
