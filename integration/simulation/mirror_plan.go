package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// MirrorPlan is the plan of a mirror run. A second cluster is the source of a mirror, whose topics an operator moves between
// shards and finally promotes.
type MirrorPlan struct {
	// Plan holds the faults of the cluster with the copy, and Source those of the source.
	Plan
	Source              Plan
	Shards, SourceNodes int
	Interval            time.Duration
	// Keep makes the mirror ignore the source's log start offsets.
	Keep bool
	// Disturbed is the fraction of the requests of moves, and of the commits of mirrored segments, that are slow, late or
	// repeated.
	Disturbed float64
	// TakeOverAt is when a consumer group starts to commit at the copy.
	TakeOverAt time.Duration
	// PromoteAt is when the operator starts the promotion. Unless Force is set, the source's clients stop first.
	PromoteAt time.Duration
	Force     bool
	// Application runs at the source, and continues at the copy after the promotion.
	Application ApplicationPlan
}

// SourceUnreachable cuts one node, or all nodes, off from the source of the mirror.
const SourceUnreachable Kind = "source-unreachable"

const mirrorDuration = 10 * time.Second

// Seeds select from these lists by index. The source's kinds do not change the network, which both clusters share.
var (
	mirrorKinds = append(slices.Clone(moveKinds), SourceUnreachable, SourceUnreachable, SourceUnreachable)
	sourceKinds = []Kind{KillNode, PowerCut, Restart, MoveLeader}
)

// NewMirrorPlan returns the plan for a seed.
func NewMirrorPlan(seed uint64) MirrorPlan {
	r := rand.New(rand.NewPCG(seed, 46))
	between := func(low, high time.Duration) time.Duration { return low + time.Duration(r.Int64N(int64(high-low))) }
	p := MirrorPlan{
		Plan: Plan{Seed: seed, Duration: mirrorDuration, PurgeWithin: time.Second}, Source: Plan{Seed: seed},
		Shards: 2, SourceNodes: []int{1, 1, nodes}[r.IntN(3)], Interval: time.Duration(1+r.IntN(5)) * 100 * time.Millisecond,
		Keep: r.IntN(3) == 0, Disturbed: []float64{0.02, 0.1, 0.3}[r.IntN(3)], TakeOverAt: between(0, 7*time.Second), Force: r.IntN(2) == 0,
	}
	if p.PromoteAt = between(2*time.Second, 6*time.Second); p.Force {
		p.PromoteAt += 3 * time.Second // it does not wait for the source to be idle
	}
	switch r.IntN(8) {
	case 0:
		p.RecoverAt = between(time.Second, p.Duration)
	case 1: // the backup often misses a forced promotion
		p.RecoverAt = p.PromoteAt + between(0, time.Second)
	case 2:
		p.Source.RecoverAt, p.Force = between(500*time.Millisecond, 3*time.Second), true
	}
	losesReplica := false
	for at := between(0, 2*time.Second); at < p.Duration-time.Second; at += between(time.Second, 4*time.Second) {
		f := Fault{Kind: mirrorKinds[r.IntN(len(mirrorKinds))], At: at, For: between(100*time.Millisecond, 2500*time.Millisecond), Node: r.IntN(nodes), Random: r.Uint64()}
		f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
		if f.Kind.losesReplica() && losesReplica {
			f.Kind = KillNode
		}
		losesReplica, p.Faults = losesReplica || f.Kind.losesReplica(), append(p.Faults, f)
	}
	p.Source.Duration = p.PromoteAt
	for at := between(0, 7*time.Second); at < p.PromoteAt; at += between(3*time.Second, 7*time.Second) {
		p.Source.Faults = append(p.Source.Faults, Fault{
			Kind: sourceKinds[r.IntN(len(sourceKinds))], At: at, For: between(100*time.Millisecond, time.Second),
			Node: r.IntN(p.SourceNodes), Other: r.IntN(p.SourceNodes), Random: r.Uint64(),
		})
	}
	p.addApplication()
	p.addSealing(0)
	return p
}

// String returns a description of the plan, with one line per fault.
func (p MirrorPlan) String() string {
	return fmt.Sprintf("%s\n\tinterval: %s, keep: %t, disturbed requests: %.0f %%, takeover at %.2fs, promotion at %.2fs, forced: %t\n\tapplication: %+v\nsource with %d nodes, %s",
		p.Plan, p.Interval, p.Keep, 100*p.Disturbed, p.TakeOverAt.Seconds(), p.PromoteAt.Seconds(), p.Force, p.Application, p.SourceNodes, p.Source)
}
