package slots

import (
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
)

// All returns the set of all slots.
func All() (set Set) {
	for slot := range set {
		set[slot] = true
	}
	return set
}

// Shards returns the shards that a listing of all keys must query, in ascending order. They include the destinations of
// open moves, because a move may have finished since the view.
func Shards(view *fsm.View) []uint32 {
	shards := view.SlotShards()
	for _, mv := range view.OpenMoves() {
		if len(mv.Slots) > 0 {
			shards = append(shards, mv.To)
		}
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

// MovedBetween returns the slots that may have changed their shard between two views, even if they have moved back.
func MovedBetween(before, after *fsm.View) (set Set) {
	closed := after.ClosedMoves()
	if len(closed) > 0 && !before.MoveClosed(closed[0].ID) {
		return All() // the view may no longer list all moves that were closed in between
	}
	for _, mv := range closed {
		for _, slot := range mv.Slots {
			set[slot] = set[slot] || mv.State == fsm.MoveFinished && !before.MoveClosed(mv.ID)
		}
	}
	return set
}
