package simulation

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind is a kind of fault.
type Kind string

// Kinds of fault.
const (
	Partition      Kind = "partition"        // one node is isolated from the others
	OneWay         Kind = "one-way"          // one node cannot send to its peers, or cannot receive from them
	BrokenLink     Kind = "broken-link"      // two nodes cannot reach each other
	SlowNetwork    Kind = "slow-network"     // high latency and jitter; lost and duplicated datagrams
	KillNode       Kind = "kill"             // kill -9
	PowerCut       Kind = "power-cut"        // one node loses power; unsynced writes are lost or torn
	PowerCutAll    Kind = "power-cut-all"    // all nodes lose power at the same time
	Restart        Kind = "restart"          // SIGTERM
	WipeNode       Kind = "wipe"             // kill -9, then restart with an empty disk
	FlipBit        Kind = "flip-bit"         // kill -9, then restart with a flipped bit in a file
	DiskFails      Kind = "disk-fails"       // EIO or ENOSPC, then a power cut
	SlowDisk       Kind = "slow-disk"        // fsyncs are slow
	StoreFails     Kind = "store-fails"      // some or all object store requests fail with 503
	StoreFailsLate Kind = "store-fails-late" // object store requests take effect, but fail with 503
	StoreHangs     Kind = "store-hangs"      // object store requests take effect after the caller has timed out
	MoveLeader     Kind = "move-leader"      // the leadership of a shard is transferred
)

// IgnoreSyncs turns all later fsyncs on all disks into no-ops. It exists to prove that the checks detect data loss. No
// seed selects it, because no cluster with such disks can survive a power cut of all nodes.
const IgnoreSyncs Kind = "lying-disks"

// CorruptObject flips a bit in an object segment or removes the segment. It appears only in plans that lose no replica,
// so that the local logs still contain the segment's records.
const CorruptObject Kind = "corrupt-object"

// Kinds of fault that disturb merges, purges and compaction.
const (
	StoreThrottles     Kind = "store-throttles"      // some object store requests are throttled
	StoreDeniesDeletes Kind = "store-denies-deletes" // the object store denies all deletions
	SlowStore          Kind = "slow-store"           // object store requests take seconds
	LatePuts           Kind = "late-puts"            // PUT requests time out, and take effect several grace periods later
	ChangePolicy       Kind = "change-policy"        // compaction is turned off while a slow store prolongs the passes, and on again
)

// mergeKinds lists the kinds that addMergeFaults selects from.
var mergeKinds = []Kind{StoreThrottles, StoreDeniesDeletes, SlowStore, LatePuts, ChangePolicy}

// Kinds of fault in which a response is not the object store's own.
const (
	GatewayPages     Kind = "gateway-pages"     // a gateway responds with pages of the status 200, 302, 403, 404 or 502
	GatewayTruncates Kind = "gateway-truncates" // a gateway truncates downloads and listings
)

// gatewayKinds lists the kinds that addGatewayFaults adds.
var gatewayKinds = []Kind{GatewayPages, GatewayTruncates}

// kinds lists all kinds except IgnoreSyncs, CorruptObject, CorruptPage, mergeKinds and gatewayKinds. Seeds select from
// it by index, so changing the list changes the plans of existing seeds.
var kinds = []Kind{
	Partition, OneWay, BrokenLink, SlowNetwork, KillNode, PowerCut, PowerCutAll, Restart, WipeNode, FlipBit, DiskFails, SlowDisk,
	StoreFails, StoreFailsLate, StoreHangs, MoveLeader,
}

// losesReplica reports whether the fault makes a node lose acknowledged records. A cluster of three nodes tolerates the
// loss of one replica at a time.
func (k Kind) losesReplica() bool { return k == WipeNode || k == FlipBit }

// Fault is one fault of a plan.
type Fault struct {
	Kind Kind
	// At is the start of the fault, relative to the start of the workload. For is its duration.
	At, For time.Duration
	// Node is the index of the affected node. Other is the index of a second node, for faults that involve two.
	Node, Other int
	// Random is a random number from which the fault derives its details.
	Random uint64
}

// between returns the number from low to high that the fault's random number selects.
func (f Fault) between(low, high int) int { return low + int(f.Random%uint64(high-low+1)) }

// millis is like between, for milliseconds.
func (f Fault) millis(low, high int) time.Duration {
	return time.Duration(f.between(low, high)) * time.Millisecond
}

// String returns a one-line description of the fault.
func (f Fault) String() string {
	return fmt.Sprintf("%6.2fs for %5.2fs: %s of n%d (n%d)", f.At.Seconds(), f.For.Seconds(), f.Kind, f.Node+1, f.Other+1)
}

// Plan is the schedule of faults that a seed determines.
type Plan struct {
	Seed   uint64
	Faults []Fault
	// Duration is how long the workload runs with faults.
	Duration time.Duration
	// PowerCutAtEnd cuts the power of all nodes after the producers have stopped and before the data is read back.
	PowerCutAtEnd bool
	// LogRetainAge is the age by which nodes remove records from their logs, or 0 if they do not.
	LogRetainAge time.Duration
	// PurgeWithin is how long an object may hold dead bytes. A short time favors purges, and a long time favors merges.
	PurgeWithin time.Duration
	// SmallUploads makes the workload fill uploads so fast that they overlap.
	SmallUploads bool
	// RecoverAt is when all nodes lose their disks and the cluster is recovered from the bucket, or 0 if that does not
	// happen. The faults that are active at that time end, and the later ones affect the recovered cluster.
	RecoverAt time.Duration
	// GenerationInterval is set if the cluster seals its history into small pages. Otherwise it has the default settings.
	GenerationInterval time.Duration
}

const (
	nodes        = 3
	minDuration  = 30 * time.Second
	minKinds     = 3
	minAcked     = 500
	firstFaultAt = 500 * time.Millisecond
)

// NewPlan returns the plan for a seed.
func NewPlan(seed uint64) Plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := Plan{Seed: seed, Duration: minDuration, PowerCutAtEnd: r.IntN(2) == 0}
	chosen := slices.Clone(kinds)
	r.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	chosen = chosen[:minKinds+r.IntN(3)]
	target := -1 // the node that loses a replica; at most one fault per plan may cause a loss
	for at := firstFaultAt; at < p.Duration-2*time.Second; {
		f := Fault{
			Kind: chosen[r.IntN(len(chosen))], At: at, For: 200*time.Millisecond + time.Duration(r.Int64N(int64(5*time.Second))),
			Node: r.IntN(nodes), Random: r.Uint64(),
		}
		if n := len(p.Faults); n < len(chosen) {
			f.Kind = chosen[n] // every chosen kind occurs at least once
		}
		f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
		if f.Kind.losesReplica() {
			if target >= 0 {
				f.Kind = Restart
			}
			target = f.Node
		}
		p.Faults = append(p.Faults, f)
		// The next fault either overlaps with this one or follows a quiet period.
		at += time.Duration(r.Int64N(int64(f.For + 3*time.Second)))
	}
	if target < 0 {
		p.addObjectCorruption()
	}
	p.addLogExpiry()
	p.addMergeFaults()
	p.addGatewayFaults()
	p.addRecovery()
	p.chooseUploadSize()
	p.addSealing(0)
	return p
}

// chooseUploadSize sets SmallUploads in one plan in five. It draws no random number, so a seed keeps its faults.
func (p *Plan) chooseUploadSize() { p.SmallUploads = p.Seed%5 == 0 }

// addMergeFaults selects PurgeWithin, and adds two or three of mergeKinds to one plan in two. Like addObjectCorruption, it
// uses a separate random number generator.
func (p *Plan) addMergeFaults() {
	r := rand.New(rand.NewPCG(p.Seed, 2591)) // this stream selects none of the regression seeds
	selected := r.IntN(2) == 0
	p.PurgeWithin = time.Duration(1+r.IntN(8)) * time.Second
	if !selected {
		return
	}
	for _, i := range r.Perm(len(mergeKinds))[:2+r.IntN(2)] {
		p.addStoreFault(r, mergeKinds[i])
	}
}

// addGatewayFaults adds gatewayKinds to one plan in two. Like addObjectCorruption, it uses a separate random number
// generator.
func (p *Plan) addGatewayFaults() {
	r := rand.New(rand.NewPCG(p.Seed, 7052)) // this stream selects none of the regression seeds
	if r.IntN(2) == 0 {
		for _, kind := range gatewayKinds {
			p.addStoreFault(r, kind)
		}
	}
}

// addStoreFault adds a fault that affects no particular node and lasts a few seconds.
func (p *Plan) addStoreFault(r *rand.Rand, kind Kind) {
	p.Faults = append(p.Faults, Fault{
		Kind: kind, At: time.Second + time.Duration(r.Int64N(int64(p.Duration-7*time.Second))),
		For: time.Second + time.Duration(r.Int64N(int64(4*time.Second))), Other: 1, Random: r.Uint64(),
	})
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

// addRecovery gives one plan in four a RecoverAt. Like addObjectCorruption, it uses a separate random number generator.
// It skips plans that corrupt objects, because a repair needs the records in a log.
func (p *Plan) addRecovery() {
	r := rand.New(rand.NewPCG(p.Seed, 10)) // this stream selects none of the regression seeds
	if r.IntN(4) == 0 && !p.CorruptsObjects() {
		p.RecoverAt = 8*time.Second + time.Duration(r.Int64N(int64(p.Duration-12*time.Second)))
	}
}

// splitFaults returns the faults that start before the recovery, and the others with times relative to the recovery.
func (p Plan) splitFaults() (before, after []Fault) {
	for _, f := range p.Faults {
		if f.At < p.RecoverAt {
			before = append(before, f)
		} else {
			f.At -= p.RecoverAt
			after = append(after, f)
		}
	}
	return before, after
}

// addLogExpiry gives one plan in three a LogRetainAge of a few seconds. Like addObjectCorruption, it uses a separate
// random number generator. It skips plans that corrupt objects, because a repair needs the records in a log.
func (p *Plan) addLogExpiry() {
	r := rand.New(rand.NewPCG(p.Seed, 287)) // this stream selects none of the regression seeds
	if r.IntN(3) == 0 && !p.CorruptsObjects() {
		p.LogRetainAge = time.Duration(2+r.IntN(10)) * time.Second
	}
}

// addObjectCorruption adds CorruptObject faults to one plan in four. It uses a separate random number generator, so
// that it does not change the other faults of a seed.
func (p *Plan) addObjectCorruption() {
	r := rand.New(rand.NewPCG(p.Seed, 6))
	if r.IntN(4) > 0 {
		return
	}
	for range 1 + r.IntN(4) {
		at := 4*time.Second + time.Duration(r.Int64N(int64(p.Duration-8*time.Second)))
		p.Faults = append(p.Faults, Fault{Kind: CorruptObject, At: at, Other: 1, Random: r.Uint64()})
	}
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

// CorruptsObjects reports whether the plan contains a CorruptObject fault.
func (p Plan) CorruptsObjects() bool { return slices.Contains(p.Kinds(), CorruptObject) }

// corruptsData reports whether the plan corrupts an object or a file.
func (p Plan) corruptsData() bool { return p.CorruptsObjects() || slices.Contains(p.Kinds(), FlipBit) }

// Kinds returns the distinct kinds of fault in the plan.
func (p Plan) Kinds() []Kind {
	var list []Kind
	for _, f := range p.Faults {
		if !slices.Contains(list, f.Kind) {
			list = append(list, f.Kind)
		}
	}
	return list
}

// String returns a description of the plan, with one line per fault.
func (p Plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %s with faults, power cut at the end: %t", p.Seed, p.Duration, p.PowerCutAtEnd)
	if p.LogRetainAge > 0 {
		fmt.Fprintf(&b, ", records leave the logs after %s", p.LogRetainAge)
	}
	if p.PurgeWithin > 0 {
		fmt.Fprintf(&b, ", purge within %s", p.PurgeWithin)
	}
	if p.SmallUploads {
		b.WriteString(", small uploads")
	}
	if p.Seals() {
		fmt.Fprintf(&b, ", small pages and generations of %s", p.GenerationInterval)
	}
	if p.RecoverAt > 0 {
		fmt.Fprintf(&b, ", recovery from the bucket at %.2fs", p.RecoverAt.Seconds())
	}
	for _, f := range p.Faults {
		b.WriteString("\n\t" + f.String())
	}
	return b.String()
}
