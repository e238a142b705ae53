package fitness

import "time"

// Phase is how far a node has recovered from its last fault. The values are part of the gossip format.
type Phase uint8

// The phases of a recovery.
const (
	// Trusted means that no recovery is in progress.
	Trusted Phase = iota
	// Waiting means that the node is not given leaderships yet. It keeps those that it has.
	Waiting
	// OnTrial means that the node is given one leadership at a time.
	OnTrial
)

// State is what a node announces about its fitness to lead. The zero value stands for a node that announces nothing.
type State struct {
	// Known is false for a node that is down, is starting, or runs a release that does not assess itself. Faults may
	// still contain WritesRejected.
	Known bool
	// Faults holds the reasons why the node is unfit now.
	Faults Causes
	// Phase is the progress of the node's recovery, and RecoversFrom holds the causes that made it necessary.
	Phase        Phase
	RecoversFrom Causes
	// Relapses counts how often the node has failed again soon after a recovery.
	Relapses uint8

	// Busy holds the faults that the node would appear to have, but that its own work explains. It moves no leader.
	Busy Causes
	// Worried means that one of the node's signs is over its limit, whoever is at fault.
	Worried bool
	// Stuck means that the node's process, disk, network or commits have just stood still for a Tick, whoever is at fault.
	Stuck bool
	// Figures holds pessimistic values of the signs while any node is worried.
	Figures Figures
}

// Fit reports whether the node has neither a known fault nor a recovery in progress.
func (s State) Fit() bool { return s.Faults == 0 && s.Phase == Trusted }

// maxUnexplainedStall is how long a stall counts as shared only because another node is stuck too. After that, two unrelated
// faults must not keep each other in place.
const maxUnexplainedStall = 10 * time.Second

// SharesStall reports whether the node would do no better than a leader that has made no progress for d.
func (s State) SharesStall(d time.Duration) bool {
	f := s.Figures
	return s.Stuck && (d < maxUnexplainedStall || f[BestLink] >= millis(Tick) || margin*max(f[DiskWrite], f[Pause]) >= millis(d))
}

// DoubtsStore reports whether the node needs its peers to probe the object store.
func (s State) DoubtsStore() bool { return s.Worried && s.Figures[StoreProbe] >= millis(StoreTimeout) }
