package simulation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// TransactionPlan is the plan of a transaction run. Such a run is much shorter than one of a Plan, so it does not leave
// the timing of its faults to chance: each one waits for the next commit, and usually strikes the leader of a shard.
type TransactionPlan struct {
	Plan
	// Pipeline holds the protocol of each of the pipeline's two workers. It is empty if they use client.Transactor.
	Pipeline []kafka.Protocol
	// Late is the fraction of requests that are delivered late on an abandoned connection; see kafka.Config.
	Late float64
	// UploadInterval determines how many transactions span segments, and how many a recovery loses.
	UploadInterval time.Duration
	// TruncateLogs makes nodes take snapshots and drop uploaded records quickly, so that they read from the bucket.
	TruncateLogs bool
	// AbortBurst adds more aborts than a partition remembers, so that readers need the lists in the bucket.
	AbortBurst bool
}

const transactionDuration = 4 * time.Second

// transactionKinds lists the kinds of fault for transaction runs. Repeated entries are chosen more often. Seeds select
// from it by index, so changing the list changes the plans of existing seeds.
var transactionKinds = []Kind{
	KillNode, KillNode, PowerCut, PowerCutAll, Restart, WipeNode, DiskFails, Partition, Partition, OneWay, BrokenLink, BrokenLink,
	SlowNetwork, SlowDisk, MoveLeader, MoveLeader, MoveLeader, StoreFails, StoreFailsLate, SlowStore,
}

// NewTransactionPlan returns the plan for a seed.
func NewTransactionPlan(seed uint64) TransactionPlan {
	r := rand.New(rand.NewPCG(seed, 33))
	between := func(low, high time.Duration) time.Duration { return low + time.Duration(r.Int64N(int64(high-low))) }
	p := TransactionPlan{
		Plan:           Plan{Seed: seed, Duration: transactionDuration, PurgeWithin: time.Second},
		Pipeline:       [][]kafka.Protocol{{kafka.V1, kafka.V1}, {kafka.V1, kafka.V2}, {kafka.V2, kafka.V2}, nil, nil}[r.IntN(5)],
		Late:           []float64{0.02, 0.06, 0.12}[r.IntN(3)],
		UploadInterval: []time.Duration{250 * time.Millisecond, 500 * time.Millisecond, time.Second}[r.IntN(3)],
		TruncateLogs:   r.IntN(3) > 0,
	}
	if p.AbortBurst = r.IntN(25) == 0; !p.AbortBurst { // a burst would take too long in small uploads
		p.chooseUploadSize()
	}
	if r.IntN(5) == 0 {
		p.RecoverAt = between(2*time.Second, p.Duration-500*time.Millisecond)
	}
	losesReplica := false
	for at := between(200*time.Millisecond, 1200*time.Millisecond); at < p.Duration-time.Second; {
		f := Fault{Kind: transactionKinds[r.IntN(len(transactionKinds))], At: at, For: between(100*time.Millisecond, 2*time.Second), Node: r.IntN(nodes), Random: r.Uint64()}
		f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
		if f.Kind.losesReplica() && losesReplica {
			f.Kind = KillNode
		}
		losesReplica = losesReplica || f.Kind.losesReplica()
		p.Faults = append(p.Faults, f)
		at += between(300*time.Millisecond, 2*time.Second)
	}
	p.addSealing(sealingLead)
	return p
}

// String returns a description of the plan, with one line per fault.
func (p TransactionPlan) String() string {
	return fmt.Sprintf("%s\n\tKafka protocols of the pipeline: %v, late requests: %.0f %%, upload interval: %s, truncated logs: %t, burst of aborts: %t",
		p.Plan, p.Pipeline, 100*p.Late, p.UploadInterval, p.TruncateLogs, p.AbortBurst)
}

func (p TransactionPlan) flags() map[string]string {
	flags := mergeFlags(p.Plan)
	flags["upload-interval"] = p.UploadInterval.String()
	if p.TruncateLogs {
		maps.Copy(flags, truncationFlags())
	}
	return flags
}
