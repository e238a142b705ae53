// Package slots tells the coordinators of a shard which consumer groups and transactional ids they may serve. Both are
// assigned to shards in slots (see fsm.SlotOf), and a slot can move to another shard.
//
// A key is the name of a consumer group or the routing key of a transactional id.
package slots

import (
	"context"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ErrMoved means that the shard does not hold the slot of a key. Nothing has changed.
var ErrMoved = reason.Sentinel(reason.Moved, "the coordinator is moving or has moved to another shard")

// ErrArriving means that the shard cannot list its keys yet, because it lacks some that their former shard may already
// have forgotten.
var ErrArriving = reason.Sentinel(reason.ReplicaNotReady, "the coordinator is loading consumer groups and transactional ids from another shard")

// Phase says whether a shard serves a slot.
type Phase = metav1.ShardPhase

// The phases of a slot. A shard serves a slot only while it is held. It also has the slot's state while it is leaving.
const (
	Held     = metav1.ShardPhase_SHARD_PHASE_UNSPECIFIED
	Leaving  = metav1.ShardPhase_SHARD_PHASE_LEAVING
	Arriving = metav1.ShardPhase_SHARD_PHASE_ARRIVING
	Gone     = metav1.ShardPhase_SHARD_PHASE_GONE
)

// Custody is a shard's relation to a slot. It changes with every step of a move, and never returns to an earlier value.
// The zero value describes a slot that has not taken part in a move of this shard.
type Custody struct {
	// Move is the newest move that the shard has seen for the slot.
	Move  uint64
	Phase Phase
}

// Check returns ErrMoved unless the slot is held.
func (c Custody) Check() error {
	if c.Phase != Held {
		return ErrMoved
	}
	return nil
}

// State is the part of a shard's replicated state that has the custody of its slots.
type State interface {
	Custody(slot uint32) Custody
}

// Source looks up keys in a State. The zero value holds all slots.
type Source struct{ State State }

// Of returns the custody of a key's slot.
func (s Source) Of(key string) Custody {
	if s.State == nil {
		return Custody{}
	}
	return s.State.Custody(fsm.SlotOf(key))
}

// Check returns ErrMoved unless the slot of a key is held.
func (s Source) Check(key string) error { return s.Of(key).Check() }

// Table is a copy of the custody of all slots.
type Table [fsm.GroupSlots]Custody

// Table returns the custody of all slots.
func (s Source) Table() (t Table) {
	for slot := uint32(0); s.State != nil && slot < fsm.GroupSlots; slot++ {
		t[slot] = s.State.Custody(slot)
	}
	return t
}

// Custody implements State.
func (t *Table) Custody(slot uint32) Custody { return t[slot] }

// In returns the slots that are in one of the phases.
func (t *Table) In(phases ...Phase) (set Set) {
	for slot := range uint32(fsm.GroupSlots) {
		for _, phase := range phases {
			set[slot] = set[slot] || t[slot].Phase == phase
		}
	}
	return set
}

// Set is a set of slots.
type Set [fsm.GroupSlots]bool

// SetOf returns a set of the given slots. It ignores invalid ones.
func SetOf(slots ...uint32) (set Set) {
	for _, slot := range slots {
		if slot < fsm.GroupSlots {
			set[slot] = true
		}
	}
	return set
}

// Has reports whether the set contains the slot of a key.
func (s *Set) Has(key string) bool { return s[fsm.SlotOf(key)] }

// Slots returns the slots in ascending order.
func (s *Set) Slots() (slots []uint32) {
	for slot := range uint32(fsm.GroupSlots) {
		if s[slot] {
			slots = append(slots, slot)
		}
	}
	return slots
}

// Tracker keeps a coordinator's in-memory state in step with the custody of its slots. The zero value is ready for use,
// and it is safe for concurrent use.
type Tracker struct {
	mu   sync.Mutex
	seen Table
}

// Current reports whether the last Update saw this custody for the slot of a key. It waits for an Update in progress.
func (t *Tracker) Current(key string, c Custody) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.seen[fsm.SlotOf(key)] == c
}

// Update calls reset with the slots whose custody has changed since the last Update, if there are any.
func (t *Tracker) Update(read func() Table, reset func(changed *Set)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := read()
	if now == t.seen {
		return
	}
	var changed Set
	for slot := range now {
		changed[slot] = now[slot] != t.seen[slot]
	}
	t.seen = now
	reset(&changed)
}

const (
	// settleTimeout limits AwaitSettled. A handover normally takes a few Raft commits.
	settleTimeout = 500 * time.Millisecond
	settlePoll    = 5 * time.Millisecond
)

// AwaitSettled waits briefly until no slot is leaving or arriving. During a handover, a listing of all shards could
// otherwise find a key in both shards or in neither. It returns ErrArriving if the shard's list may still be incomplete.
func AwaitSettled(ctx context.Context, read func() Table) error {
	t, deadline := read(), time.Now().Add(settleTimeout)
	for t.In(Leaving, Arriving) != (Set{}) && time.Now().Before(deadline) && pause.For(ctx, settlePoll) == nil {
		t = read()
	}
	if t.In(Arriving) != (Set{}) {
		return ErrArriving
	}
	return nil
}
