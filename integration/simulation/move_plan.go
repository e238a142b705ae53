package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// MovePlan is the plan of a move run. It adds an operator, who starts about two moves per second, to the workload of
// one of the other families. Most faults wait for a step of a move, and then strike a leader that takes part in it.
type MovePlan struct {
	// TransactionPlan is used in full if Transactional is set. Otherwise only its Plan is used, for the workload of the
	// log family.
	TransactionPlan
	Transactional bool
	// Shards is the initial number of shards. ShardCounts lists the numbers that the operator requests later.
	Shards      int
	ShardCounts []uint32
	// Disturbed is the fraction of HandOver requests and FinishMove proposals that are slow, late or repeated.
	Disturbed float64
	// LeaveDown adds a crash after the other faults are healed. The node stays down until the other two serve everything.
	LeaveDown bool
	// AwaitJanitor makes the run check that no object leaks. That takes about ten virtual seconds.
	AwaitJanitor bool
	// OutlastFence makes all handovers fail after a fence, until the source has canceled the move.
	OutlastFence bool
}

const (
	moveDuration = 6 * time.Second
	moveMinAcked = 100
)

// moveKinds lists the kinds of fault for move runs. Repeated entries are chosen more often. Seeds select from it by
// index, so changing the list changes the plans of existing seeds.
var moveKinds = []Kind{
	KillNode, KillNode, KillNode, KillNode, PowerCut, PowerCut, PowerCut, PowerCutAll, Restart, WipeNode, FlipBit, DiskFails,
	Partition, Partition, OneWay, OneWay, BrokenLink, BrokenLink, SlowNetwork, SlowDisk, SlowDisk, MoveLeader, MoveLeader,
	StoreFails, StoreFailsLate, StoreHangs, SlowStore, LatePuts,
}

// NewMovePlan returns the plan for a seed.
func NewMovePlan(seed uint64) MovePlan {
	p := newMovePlanWithoutSealing(seed)
	p.addSealing(sealingLead)
	return p
}

func newMovePlanWithoutSealing(seed uint64) MovePlan {
	r := rand.New(rand.NewPCG(seed, 35))
	between := func(low, high time.Duration) time.Duration { return low + time.Duration(r.Int64N(int64(high-low))) }
	p := MovePlan{Transactional: r.IntN(2) == 0, Shards: 2, Disturbed: []float64{0.05, 0.2, 0.4}[r.IntN(3)], LeaveDown: r.IntN(4) == 0}
	p.Plan = Plan{Seed: seed, Duration: moveDuration, PurgeWithin: time.Second}
	p.chooseUploadSize()
	if p.Transactional {
		p.Duration, p.Late, p.TruncateLogs = transactionDuration, 0.04, r.IntN(2) == 0
		p.Pipeline = [][]kafka.Protocol{{kafka.V1, kafka.V2}, {kafka.V2, kafka.V1}, nil}[r.IntN(3)]
		p.UploadInterval = []time.Duration{250 * time.Millisecond, 500 * time.Millisecond, time.Second}[r.IntN(3)]
	} else {
		p.PowerCutAtEnd = r.IntN(4) == 0
		p.LogRetainAge = []time.Duration{0, 0, time.Second}[r.IntN(3)]
	}
	switch r.IntN(8) {
	case 0:
		p.ShardCounts = []uint32{3}
	case 1:
		p.ShardCounts = []uint32{3, 2}
	case 2:
		p.Shards, p.ShardCounts = 3, []uint32{2}
	case 3:
		p.Shards = 3
	}
	if r.IntN(6) == 0 {
		p.RecoverAt = between(2*time.Second, p.Duration-500*time.Millisecond)
	}
	losesReplica := false
	for at := between(200*time.Millisecond, 1500*time.Millisecond); at < p.Duration-time.Second; {
		f := Fault{Kind: moveKinds[r.IntN(len(moveKinds))], At: at, For: between(100*time.Millisecond, 2500*time.Millisecond), Node: r.IntN(nodes), Random: r.Uint64()}
		f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
		if f.Kind.losesReplica() && losesReplica {
			f.Kind = KillNode
		}
		losesReplica = losesReplica || f.Kind.losesReplica()
		p.Faults = append(p.Faults, f)
		at += between(500*time.Millisecond, 3*time.Second)
	}
	p.AwaitJanitor, p.OutlastFence = r.IntN(3) == 0, r.IntN(12) == 0
	return p
}

// String returns a description of the plan, with one line per fault.
func (p MovePlan) String() string {
	workload := p.Plan.String()
	if p.Transactional {
		workload = p.TransactionPlan.String()
	}
	return fmt.Sprintf("%s\n\tshards: %d, then %v, disturbed requests: %.0f %%, a node stays down: %t, a fence times out: %t",
		workload, p.Shards, p.ShardCounts, 100*p.Disturbed, p.LeaveDown, p.OutlastFence)
}
