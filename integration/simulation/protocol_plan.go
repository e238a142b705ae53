package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// memberKind is the client that a member of a protocol run uses.
type memberKind string

const (
	eagerMember       memberKind = "eager"
	cooperativeMember memberKind = "cooperative"
	consumerMember    memberKind = "consumer" // KIP-848
	nativeMember      memberKind = "native"
)

func (k memberKind) isClassic() bool { return k == eagerMember || k == cooperativeMember }

// Seat is a place in the group that one member after another takes, as the instances of an application do.
type Seat struct {
	// Static gives all members of the seat the same instance id.
	Static bool
	// Classic is the fraction of the members that use the classic protocol.
	Classic float64
	// Life is the average time for which a member stays, and Gap the average time until the next one starts.
	Life, Gap time.Duration
}

// ProtocolPlan is the plan of a protocol run, in which the members of one consumer group use different protocols. Most
// faults wait until a member is about to convert the group, and then strike its coordinator.
type ProtocolPlan struct {
	MovePlan
	Seats []Seat
	// ClassicKinds lists the kinds of the classic members.
	ClassicKinds []memberKind
	// Mishaps is the fraction of members that crash, and the rate per second at which a member stalls or is busy.
	Mishaps float64
	// Lossy is the fraction of the Kafka members' requests that are lost or delayed, or whose responses are.
	Lossy float64
	// MoveInterval is the average time between two moves of the group, or 0 if the group stays on its shard.
	MoveInterval time.Duration
}

const (
	protocolDuration = 14 * time.Second
	restartTime      = 200 * time.Millisecond
)

// protocolKinds lists the kinds of fault for protocol runs. Repeated entries are chosen more often. Seeds select from
// it by index, so changing the list changes the plans of existing seeds.
var protocolKinds = []Kind{
	MoveLeader, MoveLeader, MoveLeader, MoveLeader, MoveLeader, KillNode, KillNode, PowerCut, PowerCutAll, PowerCutAll, Restart, WipeNode,
	Partition, Partition, OneWay, BrokenLink, SlowNetwork, SlowDisk, SlowDisk, SlowDisk,
}

// NewProtocolPlan returns the plan for a seed.
func NewProtocolPlan(seed uint64) ProtocolPlan {
	r := rand.New(rand.NewPCG(seed, 848))
	between := func(low, high time.Duration) time.Duration { return low + time.Duration(r.Int64N(int64(high-low))) }
	p := ProtocolPlan{
		ClassicKinds: [][]memberKind{{eagerMember}, {cooperativeMember}, {cooperativeMember}, {eagerMember, cooperativeMember}}[r.IntN(4)],
		Mishaps:      []float64{0, 0.05, 0.2}[r.IntN(3)], Lossy: []float64{0, 0.02, 0.08}[r.IntN(3)],
		MoveInterval: time.Duration(r.IntN(3)) * 1500 * time.Millisecond,
	}
	p.Plan = Plan{Seed: seed, Duration: protocolDuration, PurgeWithin: time.Second}
	p.Shards, p.Disturbed, p.UploadInterval, p.TruncateLogs = 2, 0.2, 500*time.Millisecond, r.IntN(3) > 0
	// The first seats keep classic members in the group, the next one converts it, and the last one changes its protocol.
	for range 1 + r.IntN(3) {
		p.Seats = append(p.Seats, Seat{Static: r.IntN(3) == 0, Classic: 1, Life: between(time.Second, 8*time.Second), Gap: restartTime})
	}
	p.Seats = append(p.Seats, Seat{Life: between(100*time.Millisecond, 800*time.Millisecond), Gap: between(100*time.Millisecond, time.Second)})
	if r.IntN(3) > 0 {
		p.Seats = append(p.Seats, Seat{Static: r.IntN(3) > 0, Classic: 0.6, Life: 800 * time.Millisecond, Gap: restartTime})
	}
	if r.IntN(4) == 0 { // many more requests then arrive while a conversion is in flight
		p.Faults = append(p.Faults, Fault{Kind: AllDisksSlow, For: p.Duration, Other: 1, Random: r.Uint64()})
	}
	wiped := false
	for at := between(time.Second, 4*time.Second); at < p.Duration-2*time.Second; at += between(time.Second, 6*time.Second) {
		f := Fault{Kind: protocolKinds[r.IntN(len(protocolKinds))], At: at, For: between(100*time.Millisecond, 2*time.Second), Random: r.Uint64()}
		f.Node = r.IntN(nodes)
		f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
		if f.Kind.losesReplica() && wiped {
			f.Kind = KillNode
		}
		wiped = wiped || f.Kind.losesReplica()
		p.Faults = append(p.Faults, f)
	}
	return p
}

// assignors returns the assignors of a classic member. An eager member can share a group with cooperative ones only if
// it supports their assignor too.
func (p ProtocolPlan) assignors(kind memberKind) []string {
	switch {
	case kind == cooperativeMember:
		return []string{kafka.CooperativeSticky}
	case len(p.ClassicKinds) > 1:
		return []string{kafka.CooperativeSticky, kafka.Range}
	default:
		return []string{kafka.Range}
	}
}

// String returns a description of the plan, with one line per fault.
func (p ProtocolPlan) String() string {
	return fmt.Sprintf("%s\n\tseats: %+v\n\tclassic members: %v, mishaps: %.2f, lossy: %.2f, move interval: %s, truncated logs: %t",
		p.Plan, p.Seats, p.ClassicKinds, p.Mishaps, p.Lossy, p.MoveInterval, p.TruncateLogs)
}
