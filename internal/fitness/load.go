package fitness

import (
	"slices"
	"time"
)

// Work delays a healthy node just as a fault would: consumers fill its link, and echoes then wait in the same queue as
// the records. Yielding does not help, because the work follows the leadership and fills the next node's link.
//
// A node does not know the capacity of its link, its disk or its CPUs, so the peers serve as the measure again. Each
// rule names the kinds of load that can cause its delay. If such a load is heavy, the delay is a fault only if a peer
// carries at least as much without that delay. Otherwise the node is busy, which is announced but moves nothing.
//
// No peer matches the node that works most, so its own past counts as another peer. If its link or its disk has just
// carried as much work without the delay, the device has changed and not the work.
//
// The comparison can err, for example if a peer or the past had as many bytes for fewer clients. If a node's work has
// grown just when a peer became slow or stopped being slow, the node therefore assumes that it has inherited that
// peer's work, and skips the comparison for as long as it is slow. The work thus moves at most once.

// heavyLoad holds, for each sign that measures work, the least value that can explain a delay. A device that less work
// saturates is too slow for a leader.
var heavyLoad = Figures{DiskKiB: 4 << 10, LedKiB: 4 << 10, SentKiB: 512, ReceivedKiB: 512, CPUTime: 50}

// LeastLoad returns the value of a sign that measures work below which that work never explains a delay.
func LeastLoad(s Sign) uint32 { return heavyLoad[s] / margin }

// delays holds the causes that work can imitate.
const delays Causes = 1<<Starved | 1<<Network | 1<<DiskSlow | 1<<CommitsSlow

// These replace StalledAfter and StoreTimeout on a congested node. A large entry or a probe can take seconds to cross a
// link that it shares with many consumers.
const (
	busyStalledAfter = 3 * StalledAfter
	busyStoreTimeout = 3 * StoreTimeout
)

// SaturatedCPUShare is the used share of the available CPU time from which the CPUs are busy even without a pause. Go's
// scheduler keeps timers punctual on a saturated node, while other goroutines wait.
const SaturatedCPUShare = 0.9

// Congested reports whether the node's own work delays everything that it sends, by filling its link or its CPUs.
func (s State) Congested() bool { return s.Busy&Of(Network, Starved) != 0 }

// StallLimit returns how long a Raft group that the node leads may stand still before it counts as stalled.
func (s State) StallLimit() time.Duration {
	if s.Congested() {
		return busyStalledAfter
	}
	return StalledAfter
}

// StoreLimit returns the timeout of the node's probes of the object store.
func (s State) StoreLimit() time.Duration {
	if s.Congested() {
		return busyStoreTimeout
	}
	return StoreTimeout
}

// inheritance tracks whether the node may be slow under the work that has made another node slow before.
type inheritance struct {
	slowPeers int
	// ticksLeft is how long the last change of slowPeers still counts, and before holds the node's loads before it.
	ticksLeft int
	before    Figures
	// slowCommits is set while commits are slow after a peer has yielded for that. It is the only delay that a follower
	// cannot measure, so it needs no evidence of more work.
	slowCommits bool
}

// inherit adds one tick to a.inherited.
func (a *Assessor) inherit(peers []Peer) {
	h, slowPeers := &a.inherited, 0
	for _, p := range peers {
		if (p.Faults|p.Busy)&delays != 0 {
			slowPeers++
		}
	}
	if h.ticksLeft == 0 {
		for load := range signCount {
			h.before[load] = a.history[load].usual()
		}
	}
	slow := slices.ContainsFunc(rules, func(r rule) bool { return delays.Has(r.cause) && a.isSlow(r) })
	switch {
	case slowPeers != h.slowPeers, h.ticksLeft > 0 && slow:
		h.slowPeers, h.ticksLeft = slowPeers, historyTicks
	case h.ticksLeft > 0:
		h.ticksLeft--
	}
	yielded := slices.ContainsFunc(peers, func(p Peer) bool { return (p.Faults | p.RecoversFrom).Has(CommitsSlow) })
	h.slowCommits = a.history[Commit].repeated() >= a.limits[Commit] && (h.slowCommits || yielded)
}

// includes reports whether a load has grown since a peer's work may have come here.
func (h *inheritance) includes(load Sign, now uint32) bool {
	return h.ticksLeft > 0 && hasGrown(h.before[load], now)
}

// hasGrown reports whether a load has grown by more than a quarter. A smaller change may be noise.
func hasGrown(before, now uint32) bool { return now > before+before/4 }

// devices holds the causes for which a node's past can match its work. The cost of a byte is about constant for a link
// or a disk, whereas a container's CPU limit can change, and a commit also depends on the followers.
const devices Causes = 1<<Network | 1<<DiskSlow

// precedent is a load that a device has carried for some time without being slow, and its delay under that load.
type precedent struct{ load, delay uint32 }

// recordPrecedents updates the precedents of the devices that are not slow.
//
// A node that has yielded has little work, and a fault that shows only under load returns with its leaderships. During
// a recovery, it therefore keeps the higher precedent.
func (a *Assessor) recordPrecedents() {
	for _, r := range rules {
		delay := a.history[r.sign].pessimistic()
		if !devices.Has(r.cause) || delay == 0 || delay >= a.limits[r.sign] {
			continue
		}
		for _, load := range r.loads {
			if usual := a.history[load].usual(); usual >= a.precedents[load].load || !a.recovery.from.Has(r.cause) {
				a.precedents[load] = precedent{usual, delay}
			}
		}
	}
}

// matches reports whether the device has carried about as much work with a far shorter delay. The margin excludes a
// queue that has been growing with the work.
func (p precedent) matches(load, delay uint32) bool {
	return !hasGrown(p.load, load) && delay >= margin*p.delay
}

// busyCauses returns the faults that the node would appear to have, but that its own work explains.
func (a *Assessor) busyCauses(peers, witnesses []Peer) (busy Causes) {
	if len(peers) > 0 && len(witnesses) == 0 { // Their figures are on the way.
		return 0
	}
	saturated := a.cpuCapacity > 0 && float64(a.history[CPUTime].repeated()) >= SaturatedCPUShare*float64(a.cpuCapacity)
	for _, r := range rules {
		switch {
		case !a.isSlow(r) || a.faults.Has(r.cause):
		case a.workExplains(r, r.loads, witnesses):
			busy |= Of(r.cause)
		case saturated && delays.Has(r.cause) && a.workExplains(r, []Sign{CPUTime}, witnesses):
			busy |= Of(Starved) // Every delay includes the wait for a CPU.
		}
	}
	return withoutConsequences(busy &^ consequencesOf(a.faults))
}

func (a *Assessor) isSlow(r rule) bool { return a.history[r.sign].repeated() >= a.limits[r.sign] }

// workExplains reports whether one of the loads can be the reason for the delay of a rule.
func (a *Assessor) workExplains(r rule, loads []Sign, witnesses []Peer) bool {
	return slices.ContainsFunc(loads, func(load Sign) bool {
		own, heavy := a.history[load].repeated(), heavyLoad[load]
		if load == CPUTime { // A process that is paused while it uses a small share of its CPUs has lost them to another.
			heavy = max(heavy, a.cpuCapacity/margin)
		}
		matched := slices.ContainsFunc(witnesses, func(p Peer) bool {
			return p.Figures[load] >= own && p.Figures[r.sign] < a.limits[r.sign]
		})
		matched = matched || devices.Has(r.cause) && a.precedents[load].matches(own, a.history[r.sign].repeated())
		return own >= heavy && !matched || own >= heavy/margin && a.inherited.includes(load, own)
	})
}
