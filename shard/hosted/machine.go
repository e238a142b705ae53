package hosted

import (
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Part is what a move hands over. Either field may be empty.
type Part struct {
	Partitions map[uint64]bool
	Slots      slots.Set
}

// NewPart returns the part that consists of some partitions and slots.
func NewPart(partitionIDs []uint64, slotNumbers []uint32) *Part {
	p := &Part{Partitions: make(map[uint64]bool, len(partitionIDs)), Slots: slots.SetOf(slotNumbers...)}
	for _, id := range partitionIDs {
		p.Partitions[id] = true
	}
	return p
}

// HasSlots reports whether the part includes any slot.
func (p *Part) HasSlots() bool { return p.Slots != slots.Set{} }

// Machine is replicated state that a shard hosts beside its partitions. Its methods must be deterministic and must not
// block, because they run under the lock of the shard's state. Items and Usage share that lock with other readers.
//
// A canceled move needs no method: the source has released nothing, and the destination has adopted nothing.
type Machine interface {
	// Items returns the state of a part, or all state if p is nil. The items must not share mutable memory with the
	// machine.
	Items(p *Part) []*metav1.ShardSnapshotItem
	// Restore adds an item to a new machine, and reports whether the item is one of its own. The machine's items arrive
	// in their order, and at least one other item follows them. An error means that the snapshot is corrupt.
	Restore(item *metav1.ShardSnapshotItem) (ok bool, err error)
	// Usage returns how much a part, or all state if p is nil, uses of each of the machine's limits. A shard rejects a
	// move that does not fit.
	Usage(p *Part) []slots.Usage
	// Adopt replaces the state of a part that has arrived. It must ignore the limits, because the move is already
	// decided. from has the machine's own type, was restored from the source's Items, and is not used afterward.
	//
	// A topic may have been deleted during the move. p omits its partitions, and dropped identifies them for the state of
	// slots.
	Adopt(from Machine, p *Part, dropped func(partitionID uint64) bool)
	// Release removes the state of a part that has left. State that belongs to a slot stays with that slot, even if it
	// refers to one of the part's partitions.
	Release(p *Part)
	// Drop removes the state for the partitions of deleted topics, whichever shards hold them.
	Drop(deleted map[uint64]bool)
}
