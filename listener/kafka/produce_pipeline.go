package kafka

import (
	"hash/maphash"
	"math"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxUnresolved limits the size of a connection's unresolvedBatches. A client needs one entry for each partition with a
// batch in flight or a retry pending.
const maxUnresolved = 16 << 10

// unresolvedBatches tracks the idempotent batches of one connection that are in flight or have failed with a retriable
// error.
//
// A partition that may have lost a producer's state accepts any sequence number. That is unsafe for pipelined batches.
// Suppose that batch 1 times out and batch 2 then creates the producer's state. librdkafka concludes from the success
// of batch 2 that batch 1 is stored, and other clients can no longer store batch 1 in order.
//
// A batch that directly follows an unresolved batch may therefore continue a producer's state, but not create it. If no
// state exists, the batch gets a retriable error. The client then retries from its oldest batch, which has no
// unresolved predecessor.
//
// The zero value is ready for use, and it is safe for concurrent use.
type unresolvedBatches struct {
	mu   sync.Mutex
	next map[sequenceKey]int32 // the sequence after the newest unresolved batch; guarded by mu
}

// sequenceKey identifies the sequence of a producer in a partition. It holds a hash of the topic name, so that its size
// is fixed. A collision costs at most one retry.
type sequenceKey struct {
	topic      uint64
	producerID int64
	partition  int32
	epoch      int16
}

var topicSeed = maphash.MakeSeed()

// trackedBatch is the position of a batch in its producer's sequence. The zero value represents a batch without a
// producer id.
type trackedBatch struct {
	key        sequenceKey
	base, next int32
	crc        uint32
	tracked    bool
}

// track marks a batch as unresolved, and reports whether it directly follows another unresolved batch.
func (u *unresolvedBatches) track(topic string, partition int32, b record.Batch) (t trackedBatch, follows bool) {
	if b.ProducerID() < 0 {
		return trackedBatch{}, false
	}
	t = trackedBatch{
		key:     sequenceKey{maphash.String(topicSeed, topic), b.ProducerID(), partition, b.ProducerEpoch()},
		base:    b.BaseSequence(),
		next:    (b.BaseSequence() + b.NumRecords()) & math.MaxInt32,
		tracked: true,
	}
	t.crc, _ = b.CRC()
	u.mu.Lock()
	defer u.mu.Unlock()
	next, known := u.next[t.key]
	if u.next == nil || !known && len(u.next) >= maxUnresolved {
		u.next = make(map[sequenceKey]int32)
	}
	u.next[t.key] = t.next
	return t, known && next == b.BaseSequence()
}

// resolve records that a batch was stored, or was rejected with an error that the client does not retry.
func (u *unresolvedBatches) resolve(t trackedBatch) {
	if !t.tracked {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.next[t.key] == t.next {
		delete(u.next, t.key)
	}
}

// moveGrace is how long after a move the former leader may still have a producer's first batch unresolved.
const moveGrace = 5 * time.Second

// mayFollowAcrossMove reports whether a batch may follow an unresolved batch on the connection to another node. A client
// that learns of a move sends new batches to the new leader while the former leader still holds earlier ones. The price
// of this guess is that a producer whose state has expired is delayed until moveGrace has passed.
func mayFollowAcrossMove(view *fsm.View, topic string, partition int32, b record.Batch) bool {
	isRecent := func(ms int64) bool { return clustertime.Since(time.UnixMilli(ms)).Abs() < moveGrace }
	closed := view.ClosedMoves()
	if b.ProducerID() < 0 || b.BaseSequence() == 0 || len(closed) == 0 || !isRecent(closed[len(closed)-1].ClosedMs) {
		return false
	}
	id, _ := view.PartitionID(topic, partition)
	p, ok := view.Partition(id)
	return ok && isRecent(p.MovedMs)
}
