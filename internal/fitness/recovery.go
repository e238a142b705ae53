package fitness

import (
	"math"
	"slices"
	"time"
)

// waits holds how long a node is given no leadership after a fault, by the number of relapses. A fault that shows only in a
// leader thus causes two trials in its first ten minutes.
var waits = [...]time.Duration{15 * time.Second, time.Minute, 8 * time.Minute, 16 * time.Minute}

const (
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
	lastFault time.Time // zero before the first fault
}

func (r *recovery) waitUntil() time.Time {
	return r.lastFault.Add(waits[min(int(r.relapses), len(waits)-1)])
}

// prolong makes a wait that is in progress last for at least the shortest wait from now.
func (r *recovery) prolong(now time.Time) {
	if left := r.waitUntil().Sub(now); left > 0 && left < waits[0] {
		r.lastFault = r.lastFault.Add(waits[0] - left)
	}
}

// resume continues the recovery of a node that keeps crashing, and reports whether it did. A crash counts only if a peer has
// been running since well before the restart, so that repeated power cuts of the whole cluster blame no node. A single
// crash causes no wait, because it does not predict another one.
func (r *recovery) resume(crashes []time.Time, peers []Peer) bool {
	var past recovery
	for _, at := range crashes {
		if !slices.ContainsFunc(peers, func(p Peer) bool { return p.Started.Before(at.Add(-StalledAfter)) }) {
			continue
		}
		if at.Sub(past.waitUntil()) >= forgetAfter {
			past = recovery{from: Of(Crashed)}
		} else if past.relapses < math.MaxUint8 {
			past.relapses++
		}
		past.lastFault = at
	}
	if past.relapses == 0 {
		return false
	}
	*r = past
	return true
}

// update records the faults of one tick, and fills in the state's fields for the recovery.
func (r *recovery) update(now time.Time, setbacks Causes, peers []Peer, state *State) {
	if now.Sub(r.waitUntil()) >= forgetAfter {
		*r = recovery{}
	}
	if setbacks != 0 {
		waiting := now.Before(r.waitUntil()) // A fault that returns during the wait has cost nothing, and only restarts it.
		if !waiting && r.from != 0 && r.relapses < math.MaxUint8 {
			r.relapses++
		}
		if !waiting || setbacks != Of(LostLeadership) {
			r.from = setbacks
		}
		r.lastFault = now
	}
	// A healthy leader also loses its leaderships if its followers crash.
	peerRestarted := slices.ContainsFunc(peers, func(p Peer) bool { return p.Started.After(r.lastFault.Add(-StalledAfter)) })
	if r.from == Of(LostLeadership) && (peerRestarted || now.Sub(r.lastFault) < waits[1] && lossIsShared(peers)) {
		r.relapses = 0
	}
	state.Relapses = r.relapses
	switch {
	case state.Faults != 0:
	case now.Before(r.waitUntil()):
		state.Phase, state.RecoversFrom = Waiting, r.from
	case now.Before(r.waitUntil().Add(trialLength)):
		state.Phase, state.RecoversFrom = OnTrial, r.from
	}
}

// lossIsShared reports whether this node and the peers that have also just lost a leadership are a majority.
func lossIsShared(peers []Peer) bool {
	lost := 0
	for _, p := range peers {
		if p.RecoversFrom == Of(LostLeadership) {
			lost++
		}
	}
	return lost > 0 && 2*lost >= len(peers)
}
