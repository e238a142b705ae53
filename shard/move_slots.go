package shard

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/slots"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// slotCustodies exposes the custody of the slots to the coordinators.
type slotCustodies [fsm.GroupSlots]custody

// Custody implements slots.State.
func (c *slotCustodies) Custody(slot uint32) slots.Custody {
	return slots.Custody{Move: c[slot].move, Phase: c[slot].phase}
}

func (s *state) slotSource() slots.Source { return slots.Source{State: (*slotCustodies)(&s.slots)} }

// slotTable returns the custody of all slots in this replica's applied state.
func (s *Shard) slotTable() slots.Table {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.slotSource().Table()
}

func (s *state) holdsGroup(name string) bool { return s.holdsSlot(fsm.SlotOf(name)) }

// holdsCommand reports whether the shard holds the transactional id of a step's command, and everything that the command
// writes to. The step's marker is optional, because the coordinator delivers whatever it leaves out.
func (a *stepsApplier) holdsCommand(st *step) bool {
	return a.state.holdsGroup(txn.RoutingKey(st.command.ID)) && (st.offsets == nil || a.state.holdsGroup(st.offsets.Group)) &&
		!slices.ContainsFunc(a.batches[st.position:st.position+st.writes], func(b entryBatch) bool { return !a.state.holdsPartition(b.PartitionID) })
}

// exportSlots returns the consumer groups and transactional ids of fenced slots as snapshot items.
func (s *state) exportSlots(moving []uint32) []*metav1.ShardSnapshotItem {
	if len(moving) == 0 {
		return nil
	}
	set := slots.SetOf(moving...)
	return append(s.groups.SlotItems(&set), s.transactions.SlotItems(&set)...)
}

// installSlotsLocked adds the groups and transactional ids of the slots from the source's state. index is that of the
// entry.
func (f *replicaFSM) installSlotsLocked(index uint64, moved []uint32, source *state) {
	if len(moved) == 0 {
		return
	}
	s, set := f.state, slots.SetOf(moved...)
	s.groups.Adopt(source.groups, &set, s.isDropped)
	s.transactions.Adopt(source.transactions, &set)
	s.groupsIndex = index
	if source.transactionalOffsetsIndex > 0 {
		s.transactionalOffsetsIndex = index // the records that belong to these offsets may not be uploaded yet
	}
}

// releaseSlotsLocked removes the groups and transactional ids of slots that have gone.
func (f *replicaFSM) releaseSlotsLocked(index uint64, moved []uint32) {
	if len(moved) == 0 {
		return
	}
	set := slots.SetOf(moved...)
	f.state.groups.Forget(&set)
	f.state.transactions.Forget(&set)
	f.state.groupsIndex = index
	f.pruneGroupCountersLocked()
}

// slotsSettled is called on the leader after the outcome of a move is applied. here reports whether the shard now holds
// the slots.
func (s *Shard) slotsSettled(moved []uint32, here bool) {
	if len(moved) == 0 {
		return
	}
	s.FollowMoves()
	s.transactions.FollowMoves()
	if here {
		signal(s.backups.wake) // the source cannot prune its backups or retire until this shard has saved the slots
	}
}
