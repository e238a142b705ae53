package fitness

import "slices"

// rule derives a fault from the comparison of one sign.
type rule struct {
	cause        Cause
	sign         Sign
	confirmTicks int
	// loads holds the kinds of work that can cause the same delay on a healthy node.
	loads []Sign
	// baseline returns the value that this node would have if it were healthy, or false if the peers cannot tell.
	baseline func(a *Assessor, peers []Peer) (value uint32, known bool)
}

var rules = []rule{
	{Starved, Pause, confirmTicks, []Sign{CPUTime}, func(_ *Assessor, peers []Peer) (uint32, bool) {
		value, count := worst(peers, Pause)
		return value, count > 0
	}},
	{DiskSlow, DiskWrite, confirmTicks, []Sign{DiskKiB}, func(_ *Assessor, peers []Peer) (uint32, bool) {
		value, count := worst(peers, DiskWrite)
		return value, count > 0
	}},
	// With a single peer, either end of the link could be at fault.
	{Network, BestLink, confirmTicks, []Sign{SentKiB, ReceivedKiB}, func(_ *Assessor, peers []Peer) (uint32, bool) {
		value, count := worst(peers, BestLink)
		return value, count > 1
	}},
	{PeerUnreachable, WorstLink, confirmTicks, nil, (*Assessor).cutLinkBaseline},
	// One node that can use the store proves that it is up.
	{StoreUnavailable, StoreProbe, storeConfirmTicks, nil, func(_ *Assessor, peers []Peer) (uint32, bool) {
		return best(peers, StoreProbe)
	}},
	// A commit waits for the followers, so every kind of delay at a peer can explain it.
	{CommitsSlow, Commit, confirmTicks, []Sign{LedKiB, SentKiB, ReceivedKiB, CPUTime}, func(a *Assessor, peers []Peer) (uint32, bool) {
		value, count := worst(peers, Commit, DiskWrite, BestLink, Pause)
		inherited := a.inherited.slowCommits && a.history[Commit].typical() < millis(StalledAfter)
		return value, count > 1 && !inherited
	}},
}

// consequences holds the faults that each cause explains.
var consequences = [causeCount]Causes{
	DiskStalled: Of(DiskSlow, CommitsSlow),
	Starved:     Of(Network, DiskSlow, PeerUnreachable, CommitsSlow),
	Network:     Of(PeerUnreachable, CommitsSlow),
	DiskSlow:    Of(CommitsSlow),
}

// consequencesOf returns the faults that any of the causes explains.
func consequencesOf(set Causes) (explained Causes) {
	for _, c := range set.List() {
		explained |= consequences[c]
	}
	return explained
}

func withoutConsequences(set Causes) Causes { return set &^ consequencesOf(set) }

// cutLinkBaseline requires a peer that is cut off from this node but reaches others, which a dead or sick peer does not.
// A busy peer may only be late. The baseline then comes from the reachable peer with the best links, which would be the
// better leader.
func (a *Assessor) cutLinkBaseline(peers []Peer) (uint32, bool) {
	cut := slices.ContainsFunc(peers, func(p Peer) bool {
		reachesOnlyOthers := p.Figures[WorstLink] >= a.limits[WorstLink] && p.Figures[BestLink] < a.limits[WorstLink]
		return p.Unreachable && reachesOnlyOthers && !consequencesOf(p.Busy).Has(PeerUnreachable)
	})
	value, known := best(slices.DeleteFunc(slices.Clone(peers), func(p Peer) bool { return p.Unreachable }), WorstLink)
	return value, cut && known
}

// worst returns the highest value of the signs, and the number of peers that have measured any. It ignores the peers
// that are known to be slow or stalled, because they would hide a second sick node.
func worst(peers []Peer, signs ...Sign) (value uint32, count int) {
	for _, p := range peers {
		var v uint32
		for _, sign := range signs {
			v = max(v, p.Figures[sign])
		}
		if v > 0 && p.Faults&Of(Starved, Network, DiskSlow) == 0 {
			value, count = max(value, v), count+1
		}
	}
	return value, count
}

// best returns the lowest value of a sign, or false if no peer has measured it.
func best(peers []Peer, sign Sign) (value uint32, known bool) {
	for _, p := range peers {
		if v := p.Figures[sign]; v > 0 && (!known || v < value) {
			value, known = v, true
		}
	}
	return value, known
}
