package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// Kinds of fault that leave one node alive but sick.
const (
	SmallWrites  Kind = "small-writes"  // its links to the other nodes pass heartbeats, but no full packet
	LongDelay    Kind = "long-delay"    // these links delay everything by hundreds of milliseconds
	NarrowLink   Kind = "narrow-link"   // these links carry a few kilobytes per second
	PacketLoss   Kind = "packet-loss"   // these links lose packets, so connections stall until they retransmit
	Flapping     Kind = "flapping"      // it is isolated again and again, which is how its peers see a starved process
	FrozenDisk   Kind = "frozen-disk"   // no fsync completes, which also blocks Raft's loops
	CrawlingDisk Kind = "crawling-disk" // like SlowDisk, but always slow enough to count as a fault
	LostStore    Kind = "lost-store"    // all of its object store requests fail or hang
	BlockedLog   Kind = "blocked-log"   // nobody reads its log output
)

// Kinds of fault that affect all nodes equally.
const (
	StoreOutage    Kind = "store-outage"
	AllDisksSlow   Kind = "all-disks-slow"
	AllDisksFrozen Kind = "all-disks-frozen"
	AllLinksSlow   Kind = "all-links-slow"
	Replays        Kind = "replays" // all links are narrow, and consumers fill that of whichever node leads one partition
)

// sickness is a kind of fault, together with the reaction that a sick run expects.
type sickness struct {
	kind Kind
	// shared is set if the fault affects all nodes.
	shared bool
	// causes holds the causes of which the status must name one. For a shared fault, it holds those that it may name.
	causes fitness.Causes
	// mayLookDown is set if the status may instead report that the node is down or does not respond.
	mayLookDown bool
}

var networkCauses = fitness.Of(fitness.Network, fitness.CommitsSlow, fitness.CommitsStalled)

// Consecutive seeds select consecutive rows, so that a short run covers as many as possible. The regression seeds and
// tools/mutate rely on the positions, so add new rows at the end.
var sicknesses = []sickness{
	{kind: SmallWrites, causes: networkCauses, mayLookDown: true},
	{kind: LostStore, causes: fitness.Of(fitness.StoreUnavailable)},
	{kind: AllDisksSlow, shared: true},
	{kind: LongDelay, causes: networkCauses, mayLookDown: true},
	{kind: FrozenDisk, causes: fitness.Of(fitness.DiskStalled)},
	{kind: BrokenLink, causes: fitness.Of(fitness.PeerUnreachable)},
	{kind: StoreOutage, shared: true},
	{kind: NarrowLink, causes: networkCauses, mayLookDown: true},
	{kind: CrawlingDisk, causes: fitness.Of(fitness.DiskSlow)},
	{kind: OneWay, causes: networkCauses, mayLookDown: true},
	{kind: AllDisksFrozen, shared: true, causes: fitness.Of(fitness.DiskStalled)},
	{kind: PacketLoss, causes: networkCauses, mayLookDown: true},
	{kind: BlockedLog},
	{kind: Flapping, causes: networkCauses | fitness.Of(fitness.LostLeadership), mayLookDown: true},
	{kind: AllLinksSlow, shared: true},
	{kind: Replays, shared: true},
}

// movesLeaders reports whether the leaders must leave the sick node. Otherwise, no leader may change.
func (s sickness) movesLeaders() bool { return !s.shared && s.kind != BlockedLog }

// reactionLimit returns how long the cluster may take to name the fault and to move the leaders.
func (s sickness) reactionLimit() time.Duration {
	if s.kind == LostStore {
		return storeResumeLimit
	}
	return resumeLimit
}

// SickPlan is the plan of a sick run. It has one long fault, during which the cluster must make progress.
type SickPlan struct {
	Plan
	sickness
	// AtMetadataLeader aims the fault at the leader of the metadata group. Every node leads a shard.
	AtMetadataLeader bool
	// Busy runs the clients of the log family while the fault sets in. Otherwise, only the probes write.
	Busy bool
}

// NewSickPlan returns the plan for a seed.
func NewSickPlan(seed uint64) SickPlan {
	r := rand.New(rand.NewPCG(seed, 56))
	p := SickPlan{sickness: sicknesses[(seed-1)%uint64(len(sicknesses))], AtMetadataLeader: r.IntN(2) == 0, Busy: r.IntN(3) == 0}
	f := Fault{
		Kind: p.kind, At: 3*time.Second + time.Duration(r.Int64N(int64(5*time.Second))),
		For: p.reactionLimit() + 25*time.Second + time.Duration(r.Int64N(int64(10*time.Second))), Node: r.IntN(nodes), Random: r.Uint64(),
	}
	f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
	p.Plan = Plan{Seed: seed, Faults: []Fault{f}, Duration: f.At + f.For, PowerCutAtEnd: r.IntN(2) == 0}
	return p
}

// String returns a description of the plan.
func (p SickPlan) String() string {
	return fmt.Sprintf("%s\n\taimed at the metadata leader instead: %t, busy: %t", p.Plan, p.AtMetadataLeader, p.Busy)
}
