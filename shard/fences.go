package shard

import (
	"container/list"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/txn"
)

const (
	// fenceRetentionMs is how long a fence is kept. A write is in flight for seconds, so this is ample.
	fenceRetentionMs = 60 * 60 * 1000
	// maxFences limits the total txn.Weight of a shard's fences. If a write arrives after its fence was evicted, it opens
	// a part that the leader reports and then aborts.
	maxFences = 100_000
)

// fences holds, for each producer, the newest transaction for which the shard has applied a marker. Batches and offsets
// of that transaction and of older ones are rejected. One fence covers all partitions and groups of the shard, because
// a marker for any of them proves that the transaction is decided.
type fences struct {
	byKey  map[fenceKey]*list.Element
	order  *list.List // elements are *fence, oldest first
	weight int
}

// fenceKey includes the transactional id, so that a client cannot fence a producer whose id it may not use.
type fenceKey struct {
	id         string
	producerID int64
}

type fence struct {
	txn.Ref
	timeMs int64
}

func newFences() *fences { return &fences{byKey: make(map[fenceKey]*list.Element), order: list.New()} }

// covers reports whether a transaction is fenced.
func (fs *fences) covers(ref txn.Ref) bool {
	el := fs.byKey[fenceKey{ref.ID, ref.Producer.ID}]
	return el != nil && ref.Compare(el.Value.(*fence).Name) <= 0
}

// raise fences a transaction and all older ones of its producer.
func (fs *fences) raise(ref txn.Ref, timeMs int64) {
	if fs.covers(ref) {
		return
	}
	key := fenceKey{ref.ID, ref.Producer.ID}
	if el := fs.byKey[key]; el != nil {
		*el.Value.(*fence) = fence{ref, timeMs}
		fs.order.MoveToBack(el)
		return
	}
	fs.byKey[key] = fs.order.PushBack(&fence{ref, timeMs})
	fs.weight += txn.Weight(ref.ID)
	for fs.weight > maxFences {
		fs.removeOldest()
	}
}

func (fs *fences) expire(nowMs int64) {
	for fs.order.Len() > 0 && nowMs-fs.order.Front().Value.(*fence).timeMs > fenceRetentionMs {
		fs.removeOldest()
	}
}

func (fs *fences) removeOldest() {
	f := fs.order.Remove(fs.order.Front()).(*fence)
	fs.weight -= txn.Weight(f.ID)
	delete(fs.byKey, fenceKey{f.ID, f.Producer.ID})
}

// items returns the fences that were raised at or after a time.
func (fs *fences) items(sinceMs int64) (items []*metav1.ShardSnapshotItem) {
	for el := fs.order.Front(); el != nil; el = el.Next() {
		f := el.Value.(*fence)
		if f.timeMs < sinceMs {
			continue
		}
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Fence{Fence: &metav1.ShardFence{Transaction: f.Proto(), TimeMs: f.timeMs}}})
	}
	return items
}
