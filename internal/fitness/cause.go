package fitness

import "strings"

// Cause is a reason why a node is unfit to lead. The values are part of the gossip format.
type Cause uint8

// The causes. One that can explain another has the lower value.
const (
	DiskStalled Cause = iota
	WritesRejected
	Starved
	Network
	DiskSlow
	StoreUnavailable
	PeerUnreachable
	CommitsStalled
	CommitsSlow
	LostLeadership
	Crashed
	causeCount
)

// Severity orders the causes by how much of a leader's work they prevent.
type Severity int

// The severities.
const (
	Harmless Severity = iota
	// Slows means that the leader serves every request, but later than another node would.
	Slows
	// Impairs means that some requests fail or time out.
	Impairs
	// Rejects means that all writes fail.
	Rejects
	// Stalls means that the Raft group makes no progress.
	Stalls
)

var causes = [causeCount]struct {
	name     string
	severity Severity
	text     string
}{
	DiskStalled:      {"disk_stalled", Stalls, "a write to its disk does not complete"},
	WritesRejected:   {"writes_rejected", Rejects, "it rejects writes, because its disk or its log is full"},
	Starved:          {"starved", Impairs, "its process is paused or starved of CPU"},
	Network:          {"network", Impairs, "its network loses or delays data to all other nodes"},
	DiskSlow:         {"disk_slow", Slows, "its disk is much slower than those of the other nodes"},
	StoreUnavailable: {"store_unavailable", Impairs, "it cannot use the object store, although another node can"},
	PeerUnreachable:  {"peer_unreachable", Slows, "its network link to another live node is broken"},
	CommitsStalled:   {"commits_stalled", Stalls, "one of its Raft groups makes no progress"},
	CommitsSlow:      {"commits_slow", Slows, "it commits much more slowly than the other nodes"},
	LostLeadership:   {"lost_leadership", Harmless, "it lost a leadership that it did not transfer"},
	Crashed:          {"crashed", Harmless, "it has crashed repeatedly"},
}

// String returns the name that metrics, logs and the API use.
func (c Cause) String() string { return causes[c].name }

// Description returns a clause that completes "n1 is unfit to lead: ".
func (c Cause) Description() string { return causes[c].text }

// Causes is a set of causes.
type Causes uint16

// AllCauses holds every cause that this version knows.
const AllCauses Causes = 1<<causeCount - 1

// Events holds the causes that are never among the faults of a node, because they do not last. They only start a recovery.
const Events Causes = 1<<LostLeadership | 1<<Crashed

// Of returns the set of the given causes.
func Of(list ...Cause) (set Causes) {
	for _, c := range list {
		set |= 1 << c
	}
	return set
}

// Has reports whether the set contains a cause.
func (s Causes) Has(c Cause) bool { return s&Of(c) != 0 }

// List returns the causes, starting with the likely root cause. It omits those of later versions.
func (s Causes) List() (list []Cause) {
	for c := range causeCount {
		if s.Has(c) {
			list = append(list, c)
		}
	}
	return list
}

// Severity returns the highest severity in the set. A cause of a later version counts as Slows.
func (s Causes) Severity() Severity {
	if s == 0 {
		return Harmless
	}
	worst := Slows
	for _, c := range s.List() {
		worst = max(worst, causes[c].severity)
	}
	return worst
}

// DisruptsReplication reports whether a node with these faults may be unable to send or acknowledge entries in time.
func (s Causes) DisruptsReplication() bool {
	return s&Of(DiskStalled, Starved, Network, CommitsStalled) != 0
}

// String returns the names of the causes, separated by commas.
func (s Causes) String() string { return s.join(Cause.String, ",") }

// Description returns the descriptions of the causes, separated by semicolons.
func (s Causes) Description() string { return s.join(Cause.Description, "; ") }

func (s Causes) join(text func(Cause) string, separator string) string {
	var parts []string
	for _, c := range s.List() {
		parts = append(parts, text(c))
	}
	return strings.Join(parts, separator)
}
