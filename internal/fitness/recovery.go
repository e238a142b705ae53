package fitness

import (
	"math"
	"time"
)

const (
	// firstWait is how long a node is given no leadership after its first fault. Each relapse quadruples the wait.
	firstWait = 15 * time.Second
	maxWait   = 16 * time.Minute
	// TrialInterval is how long a node on trial must keep a leadership before it gets the next one. A fault that only
	// shows in a leader is detected sooner, so it affects one shard.
	TrialInterval = 15 * time.Second
	trialLength   = time.Minute
	// forgetAfter is how long after the end of a wait a new fault counts as a relapse.
	forgetAfter = 30 * time.Minute
)

// recovery remembers a node's faults after they have ended. Some faults cannot be measured on a follower, and others come
// and go, so the end of a fault does not prove that the node can lead.
type recovery struct {
	from      Causes
	relapses  uint8
	waitUntil time.Time // zero before the first fault
}

// update records the faults of one tick, and fills in the state's fields for the recovery.
func (r *recovery) update(now time.Time, setbacks Causes, state *State) {
	if now.Sub(r.waitUntil) >= forgetAfter {
		*r = recovery{}
	}
	if setbacks != 0 {
		waiting := now.Before(r.waitUntil) // A fault that returns during the wait has cost nothing, and only restarts it.
		if !waiting && r.from != 0 && r.relapses < math.MaxUint8 {
			r.relapses++
		}
		if !waiting || setbacks != Of(LostLeadership) {
			r.from = setbacks
		}
		r.waitUntil = now.Add(min(firstWait<<(2*min(r.relapses, 8)), maxWait))
	}
	state.Relapses = r.relapses
	switch {
	case state.Faults != 0:
	case now.Before(r.waitUntil):
		state.Phase, state.RecoversFrom = Waiting, r.from
	case now.Before(r.waitUntil.Add(trialLength)):
		state.Phase, state.RecoversFrom = OnTrial, r.from
	}
}
