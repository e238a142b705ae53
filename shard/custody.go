package shard

import (
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// phase says whether the shard serves a partition or a slot. MOVES.md shows the transitions.
type phase = metav1.ShardPhase

const (
	// held is the phase of everything that has never moved. The shard cannot tell such partitions and slots from those
	// of other shards, and does not need to: no version of the metadata routes their requests here.
	held     = metav1.ShardPhase_SHARD_PHASE_UNSPECIFIED
	leaving  = metav1.ShardPhase_SHARD_PHASE_LEAVING
	arriving = metav1.ShardPhase_SHARD_PHASE_ARRIVING
	gone     = metav1.ShardPhase_SHARD_PHASE_GONE
)

// custody is the part of a partition's or slot's state that moves change. It is kept after the partition or slot has
// gone, so that the shard rejects requests from nodes with stale metadata, and entries of earlier moves.
type custody struct {
	// move is the newest move that the shard has seen for the partition or slot.
	move  uint64
	phase phase
	// leftAt is the high watermark at which a partition last left the shard.
	leftAt int64
}

func (c custody) proto() *metav1.ShardCustody {
	if c == (custody{}) {
		return nil
	}
	return &metav1.ShardCustody{Move: c.move, Phase: c.phase, LeftAtOffset: c.leftAt}
}

func custodyFromProto(in *metav1.ShardCustody) (custody, error) {
	if in.GetPhase() < held || in.GetPhase() > gone {
		return custody{}, fmt.Errorf("unknown phase %d", in.GetPhase())
	}
	return custody{move: in.GetMove(), phase: in.GetPhase(), leftAt: in.GetLeftAtOffset()}, nil
}

// in reports whether a partition is in a phase. p may be nil.
func (p *partition) in(ph phase) bool {
	if p == nil {
		return ph == held
	}
	return p.custody.phase == ph
}

// uploadsHere reports whether the shard is responsible for the partition's pending batches.
func (p *partition) uploadsHere() bool { return p.in(held) || p.in(leaving) }

// lacksAbortedRanges reports whether the partition has arrived with batches that its source has uploaded since the copy,
// and whose aborted ranges the source has dropped. They must not be uploaded again. The manifest would reject the object,
// but a recovery could still choose it, and would then expose aborted records.
func (p *partition) lacksAbortedRanges() bool {
	return p != nil && p.txns != nil && p.uploaded < p.txns.completeFrom
}

// countedParts returns the partition's contribution to state.openParts. A partition that has gone keeps its open parts
// only so that its last stable offset does not change.
func (p *partition) countedParts() int {
	if p.txns == nil || p.in(gone) {
		return 0
	}
	return len(p.txns.open)
}

// holdsPartition reports whether the shard may change a partition.
func (s *state) holdsPartition(id uint64) bool { return s.partitions[id].in(held) }

// holdsSlot reports whether the shard may serve the consumer groups and transactional ids of a slot.
func (s *state) holdsSlot(slot uint32) bool { return s.slots[slot].phase == held }

// heldOf returns the participants of a transaction that the shard may change.
func (s *state) heldOf(all txn.Participants) txn.Participants {
	var others txn.Participants
	for _, id := range all.Partitions {
		if !s.holdsPartition(id) {
			others.Partitions = append(others.Partitions, id)
		}
	}
	for _, name := range all.Groups {
		if !s.holdsSlot(fsm.SlotOf(name)) {
			others.Groups = append(others.Groups, name)
		}
	}
	if others.Len() == 0 {
		return all
	}
	return all.Without(others)
}

// transfer is a move for which the shard has applied an entry, but not yet the outcome. Its partitions and slots are
// leaving or arriving, and take part in no other transfer.
type transfer struct {
	incoming   bool
	partitions []uint64
	slots      []uint32
	// sinceMs is the time of the first entry, which for the source is the fence.
	sinceMs int64
	// staged is the state that the destination has received. It is installed only if the move finishes.
	staged stagedState
}

// stagedState is the beginning of a source's state, in the format of a snapshot.
type stagedState struct {
	crc   uint32
	total uint64
	data  []byte // only appended to, so snapshots can share it
}

func (st *stagedState) complete() bool { return st.total > 0 && uint64(len(st.data)) == st.total }

// add appends the next part and reports whether it fits. The first part of another attempt replaces what is staged, and
// a repeated part changes nothing.
func (st *stagedState) add(part *metav1.ShardMoveState) bool {
	if part.GetCrc32C() != st.crc || part.GetTotalBytes() != st.total {
		if part.GetPosition() != 0 {
			return false
		}
		*st = stagedState{crc: part.GetCrc32C(), total: part.GetTotalBytes()}
	}
	have, end := uint64(len(st.data)), part.GetPosition()+uint64(len(part.GetData()))
	if part.GetPosition() == have && end <= st.total {
		st.data = append(st.data, part.GetData()...)
		return true
	}
	return end <= have
}

// parts splits the staged state into parts of at most maxHandOverBytes.
func (st *stagedState) parts() (parts []*metav1.ShardMoveState) {
	var position uint64
	for data := range slices.Chunk(st.data, maxHandOverBytes) {
		parts = append(parts, &metav1.ShardMoveState{Crc32C: st.crc, TotalBytes: st.total, Position: position, Data: data})
		position += uint64(len(data))
	}
	return parts
}

// slotItems returns the snapshot items of the slots that have taken part in a move.
func (s *state) slotItems() (items []*metav1.ShardSnapshotItem) {
	for slot, c := range s.slots {
		if c != (custody{}) {
			items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Slot{Slot: &metav1.ShardSlot{Slot: uint32(slot), Custody: c.proto()}}})
		}
	}
	return items
}

func (s *state) restoreSlot(item *metav1.ShardSlot) (err error) {
	if item.GetSlot() >= fsm.GroupSlots {
		return fmt.Errorf("slot %d is out of range", item.GetSlot())
	}
	s.slots[item.GetSlot()], err = custodyFromProto(item.GetCustody())
	return err
}

func (s *state) transferItems() (items []*metav1.ShardSnapshotItem) {
	add := func(t *metav1.ShardTransfer) {
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Transfer{Transfer: t}})
	}
	for _, id := range slices.Sorted(maps.Keys(s.transfers)) {
		t := s.transfers[id]
		add(&metav1.ShardTransfer{Move: id, Incoming: t.incoming, PartitionIds: t.partitions, Slots: t.slots, TimeMs: t.sinceMs})
		for _, part := range t.staged.parts() {
			add(&metav1.ShardTransfer{Move: id, State: part})
		}
	}
	return items
}

func (s *state) restoreTransfer(item *metav1.ShardTransfer) error {
	switch t := s.transfers[item.GetMove()]; {
	case t != nil && t.staged.add(item.GetState()):
		return nil
	case t != nil || slices.ContainsFunc(item.GetSlots(), isInvalidSlot):
		return fmt.Errorf("move %d has an invalid slot or an invalid part of its state", item.GetMove())
	}
	s.transfers[item.GetMove()] = &transfer{incoming: item.GetIncoming(), partitions: item.GetPartitionIds(), slots: item.GetSlots(), sinceMs: item.GetTimeMs()}
	return nil
}

func isInvalidSlot(slot uint32) bool { return slot >= fsm.GroupSlots }
