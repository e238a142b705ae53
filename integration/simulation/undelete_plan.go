package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// UndeletePlan is the plan of an undelete run. Operators delete and restore topics while partitions move, and each
// fault waits for a deletion, a restore or a step of a move.
type UndeletePlan struct {
	MovePlan
	// Window is the nodes' --undelete-window.
	Window time.Duration
	// Lead is how long the clients write before the operators start, so that the trash gets sealed history.
	Lead time.Duration
	// Transactions adds a Kafka producer for each transaction protocol.
	Transactions bool
	// Retention is the retention.ms of the topics that the operators change, unless it is 0.
	Retention time.Duration
}

// NewUndeletePlan returns the plan for a seed. It takes its faults, its shards and its recovery from the seed's move
// run.
func NewUndeletePlan(seed uint64) UndeletePlan {
	r := rand.New(rand.NewPCG(seed, 7919))
	p := UndeletePlan{MovePlan: newMovePlanWithoutSealing(seed), Window: time.Duration(2+r.IntN(3)) * time.Second}
	p.Transactional, p.LeaveDown, p.OutlastFence, p.PowerCutAtEnd = false, false, false, false
	p.UploadInterval, p.TruncateLogs = 250*time.Millisecond<<r.IntN(3), r.IntN(3) > 0
	if r.IntN(2) == 0 { // a run that seals costs twice as much
		p.addSealing(sealingLead)
	}
	if p.Seals() {
		p.Lead = sealingLead
	}
	if len(p.ShardCounts) == 0 && r.IntN(4) == 0 { // more runs drain a shard that has trashed partitions
		p.Shards, p.ShardCounts = 3, []uint32{2}
	}
	// Some seeds have neither of these, such as the regression seeds that depend on the timing of the other clients.
	p.Transactions = seed%3 != 0
	if seed%4 != 2 && !p.Seals() && p.RecoverAt == 0 { // the checks of pages and of a recovery expect all records
		p.Retention = 3 * time.Second
	}
	return p
}

// String returns a description of the plan, with one line per fault.
func (p UndeletePlan) String() string {
	return fmt.Sprintf("%s\n\tundelete window: %s, upload interval: %s, truncated logs: %t, transactions: %t, retention: %s",
		p.MovePlan, p.Window, p.UploadInterval, p.TruncateLogs, p.Transactions, p.Retention)
}
