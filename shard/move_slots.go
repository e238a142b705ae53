package shard

import (
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/slots"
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
