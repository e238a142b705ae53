package fitness

import (
	"slices"
	"time"
)

// A slow leader may be sick, but it may also have slow followers, too much work, or an object store that is down for
// everyone. Moving its leaderships helps only in the first case. No fixed threshold tells these cases apart, so a node
// compares itself with its peers:
//
//  1. A node whose sign repeatedly exceeds its limit becomes worried, and announces that with its figures.
//  2. While any node is worried, all nodes announce their figures. A healthy cluster announces none.
//  3. A node has a fault once its typical value has been over the limit, and margin times the pessimistic value of
//     its peers, for the confirmation time. If its own work explains the value, it is busy instead (see load.go).
//  4. The fault ends when the sign is below the limit again, or the peers are as bad.
//
// Each node judges only itself. The rejected alternative, a controller that judges all nodes, fails when the sick node is
// the controller.
const (
	// Tick is the interval between two samples.
	Tick = time.Second
	// StalledAfter is how long a disk or a Raft group may stand still before it counts as stalled.
	StalledAfter = 4 * time.Second
	// StoreTimeout limits a probe of the object store.
	StoreTimeout = 5 * time.Second

	// slowWrite is the limit of DiskWrite, and minSlowDelay the lowest limit of Pause, BestLink and Commit.
	slowWrite    = 50 * time.Millisecond
	minSlowDelay = 200 * time.Millisecond
	margin       = 4
	// confirmTicks gives the peers time to measure and announce. A probe of the store takes longer.
	confirmTicks      = 3
	storeConfirmTicks = 10
)

// Sample is what a node has measured during one Tick.
type Sample struct {
	Figures Figures
	// DiskStalled means that a write has been in flight for StalledAfter.
	DiskStalled bool
	// RejectsWrites means that the disk or the log is full.
	RejectsWrites bool
	// LostLeadership means that a leadership ended without a transfer.
	LostLeadership bool
	// CPUCapacity is the highest CPUTime that the node could have, or 0 if that is unknown.
	CPUCapacity uint32
}

// Add merges the measurements of another part of the node.
func (s *Sample) Add(part Sample) {
	for sign := range signCount {
		if heavyLoad[sign] > 0 {
			s.Figures[sign] += part.Figures[sign]
		} else {
			s.Figures[sign] = max(s.Figures[sign], part.Figures[sign])
		}
	}
	s.CPUCapacity = max(s.CPUCapacity, part.CPUCapacity)
	s.DiskStalled = s.DiskStalled || part.DiskStalled
	s.RejectsWrites = s.RejectsWrites || part.RejectsWrites
	s.LostLeadership = s.LostLeadership || part.LostLeadership
}

// Peer is another live node.
type Peer struct {
	State
	// Unreachable means that this node's last echo to the peer failed.
	Unreachable bool
	// Started is when the peer's process started.
	Started time.Time
}

// Assessor derives a node's State from its samples. It is not safe for concurrent use.
type Assessor struct {
	limits  Figures
	history [signCount]series
	// faults holds the causes that this node is known not to share with its peers.
	faults Causes
	// outlying counts the consecutive ticks in which the node has stood out from its peers.
	outlying [causeCount]int
	// busy holds the causes that the node's own work imitates.
	busy      Causes
	inherited inheritance
	// precedents holds, by the sign of a load, what the node's link and disk have carried before they became slow.
	precedents [signCount]precedent
	// cpuCapacity is the last Sample.CPUCapacity.
	cpuCapacity uint32
	// crashes holds the restarts after a crash, until a peer has been compared with them.
	crashes  []time.Time
	recovery recovery
}

// SlowDelay returns the delay that counts as slow. It grows with Raft's lease, which operators raise for slow networks.
func SlowDelay(lease time.Duration) time.Duration { return max(minSlowDelay, lease*2/5) }

// EchoTimeout returns the time after which an echo has failed.
func EchoTimeout(lease time.Duration) time.Duration { return 5 * SlowDelay(lease) }

// NewAssessor returns the assessor of a node that has just started. crashes holds the times at which the node has started
// after a crash since its last graceful shutdown.
func NewAssessor(lease time.Duration, crashes []time.Time) *Assessor {
	slow := millis(SlowDelay(lease))
	return &Assessor{crashes: crashes, limits: Figures{
		Pause: slow, DiskWrite: millis(slowWrite), BestLink: slow, WorstLink: millis(EchoTimeout(lease)), StoreProbe: millis(StoreTimeout), Commit: slow,
	}}
}

// Assess adds the sample of one Tick, and returns the state to announce.
func (a *Assessor) Assess(now time.Time, s Sample, peers []Peer) State {
	a.record(s.Figures)
	a.cpuCapacity = s.CPUCapacity
	evident := a.confirmEvident(s, peers)
	a.compare(peers)
	state := State{Known: true, Faults: a.rootCauses(a.faults | evident), Busy: a.busy}
	a.advanceRecovery(now, s, peers, &state)
	a.describe(&state, peers)
	return state
}

// confirmEvident returns the faults that need no comparison to be true. They are announced immediately, but start a
// recovery only if they last and some peer does not share them.
func (a *Assessor) confirmEvident(s Sample, peers []Peer) (evident Causes) {
	if s.DiskStalled && s.Figures[Pause] < millis(Tick) {
		evident |= Of(DiskStalled)
	}
	if s.RejectsWrites {
		evident |= Of(WritesRejected)
	}
	for _, c := range []Cause{DiskStalled, WritesRejected} {
		alone := evident.Has(c) && slices.ContainsFunc(peers, func(p Peer) bool { return !p.Faults.Has(c) })
		a.confirm(c, alone, confirmTicks)
		if !evident.Has(c) {
			a.faults &^= Of(c)
		}
	}
	return evident
}

// compare starts and ends the faults that only a comparison with the peers can show.
func (a *Assessor) compare(peers []Peer) {
	witnesses := slices.DeleteFunc(slices.Clone(peers), func(p Peer) bool { return p.Figures == Figures{} })
	a.inherit(peers)
	a.recordPrecedents()
	a.busy = a.busyCauses(peers, witnesses)
	for _, r := range rules {
		a.judge(r, witnesses)
	}
}

// advanceRecovery starts, prolongs or continues the node's recovery, and describes it in state.
func (a *Assessor) advanceRecovery(now time.Time, s Sample, peers []Peer, state *State) {
	setbacks := a.rootCauses(a.faults)
	if setbacks == 0 && s.LostLeadership && a.busy == 0 {
		setbacks = Of(LostLeadership)
	}
	for _, sign := range []Sign{Pause, BestLink} { // A symptom that comes and goes may never be confirmed as a fault.
		others, _ := worst(peers, sign)
		if a.busy == 0 && s.Figures[sign] >= max(a.limits[sign], margin*others) {
			a.recovery.prolong(now)
		}
	}
	if a.recovery.resume(a.crashes, peers) {
		a.crashes = nil
	}
	a.recovery.update(now, setbacks, peers, state)
}

// record adds the figures of one tick to the history. A pause of the process lengthens everything that was in flight,
// and must not be counted a second time as a fault of the disk or the network.
func (a *Assessor) record(f Figures) {
	paused := f[Pause] >= millis(Tick)
	if paused { // The pause also stands for a tick that it has swallowed.
		a.history[Pause].add(f[Pause])
	}
	for sign, v := range f {
		switch sign := Sign(sign); {
		case heavyLoad[sign] > 0:
			v = max(v, 1) // Unlike a delay, the absence of work is a measurement.
		case paused && sign != Pause:
			v = 0
		case sign == DiskWrite && v > 0 && f[Pause] >= millis(slowWrite)/margin: // Its limit is below that of Pause.
			v -= min(f[Pause], a.limits[Pause], v-1)
		}
		a.history[sign].add(v)
	}
}

// judge starts or ends the fault of one rule.
func (a *Assessor) judge(r rule, witnesses []Peer) {
	own, limit := &a.history[r.sign], a.limits[r.sign]
	baseline, known := r.baseline(a, witnesses)
	if !a.faults.Has(r.cause) {
		standsOut := known && own.typical() >= max(limit, margin*baseline)
		excused := (a.busy | consequencesOf(a.busy)).Has(r.cause) && own.typical() < millis(busyStalledAfter)
		a.confirm(r.cause, standsOut && !excused, r.confirmTicks)
		return
	}
	if own.repeated() < limit {
		// The history would hide the same fault on another node, and a consequence would outlive its cause.
		for _, ended := range rules {
			if ended.cause == r.cause || consequences[r.cause].Has(ended.cause) {
				a.faults, a.history[ended.sign] = a.faults&^Of(ended.cause), series{}
			}
		}
	} else if known && own.repeated() <= baseline {
		a.faults &^= Of(r.cause)
	}
}

// confirm adds a fault once the node has stood out for the given number of ticks in a row.
func (a *Assessor) confirm(c Cause, standsOut bool, ticks int) {
	if a.outlying[c]++; !standsOut {
		a.outlying[c] = 0
	} else if a.outlying[c] >= ticks {
		a.faults, a.outlying[c] = a.faults|Of(c), 0
	}
}

// rootCauses removes the faults that another one explains, and renames a delay that amounts to a stall.
func (a *Assessor) rootCauses(faults Causes) Causes {
	faults = withoutConsequences(faults)
	if faults.Has(DiskSlow) && a.history[DiskWrite].repeated() >= millis(StalledAfter) {
		faults = faults&^Of(DiskSlow) | Of(DiskStalled)
	}
	if faults.Has(CommitsSlow) && a.history[Commit].repeated() >= millis(StalledAfter) {
		faults = faults&^Of(CommitsSlow) | Of(CommitsStalled)
	}
	return faults
}

// describe fills in what the peers need for their own comparison.
func (a *Assessor) describe(state *State, peers []Peer) {
	var figures Figures
	for sign := range signCount {
		own, limit := &a.history[sign], a.limits[sign]
		// Values below these minimums make no difference to any rule.
		switch v := own.pessimistic(); {
		case heavyLoad[sign] > 0:
			figures[sign] = max(coarse(v, loadBits), heavyLoad[sign]/2)
		case v > 0:
			figures[sign] = max(coarse(v, delayBits), limit/margin)
		}
		if limit == 0 {
			continue
		}
		stuck := own.current() >= max(limit, millis(Tick))
		state.Worried = state.Worried || stuck || own.repeated() >= limit
		// The link to a single peer may be that peer's fault.
		state.Stuck = state.Stuck || stuck && (sign == Pause || sign == DiskWrite || sign == Commit || sign == BestLink && len(peers) > 1)
	}
	if state.Worried || slices.ContainsFunc(peers, func(p Peer) bool { return p.Worried }) {
		state.Figures = figures
	}
}
