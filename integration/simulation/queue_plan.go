package simulation

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// QueuePlan is the plan of a queue run. Each fault waits for a worker's request or for a step of a move, and usually
// strikes a leader that takes part in it.
type QueuePlan struct {
	Plan
	// Queues consume the same topics, and share their dead-letter topics.
	Queues []history.QueueRules
	// Moves adds the operator of a move run. Resets and Redrives let the queues' operator do these things.
	Moves, Resets, Redrives bool
	// RefuseLetters makes the dead-letter topic unusable for a while.
	RefuseLetters bool
	// Burst adds a batch with more records than a share partition may lock.
	Burst bool
	// Steady keeps a backlog, which only Kafka members consume until the writers stop. They repeat one small fetch and
	// acknowledge separately, so their nodes lock ahead.
	Steady bool
	// TruncateLogs and UploadInterval are as in a TransactionPlan, and Disturbed is as in a MovePlan.
	TruncateLogs   bool
	UploadInterval time.Duration
	Disturbed      float64
	// Ledger is one more queue, with topics of its own.
	Ledger LedgerPlan
}

const (
	queueDuration = 5 * time.Second
	// lockDuration and maxLocks are the lowest valid values.
	lockDuration = time.Second
	maxLocks     = 100
	// unreachableLimit is the delivery limit of a queue without dead letters. With a low limit, deliveries whose responses
	// were lost could explain every skipped record.
	unreachableLimit = 1000
)

// NewQueuePlan returns the plan for a seed.
func NewQueuePlan(seed uint64) QueuePlan {
	r := rand.New(rand.NewPCG(seed, 932))
	between := func(low, high time.Duration) time.Duration { return low + time.Duration(r.Int64N(int64(high-low))) }
	p := QueuePlan{
		Plan:  Plan{Seed: seed, Duration: queueDuration, PurgeWithin: time.Second},
		Moves: r.IntN(2) == 0, Resets: r.IntN(3) == 0, Redrives: r.IntN(2) == 0, RefuseLetters: r.IntN(4) == 0, Burst: r.IntN(10) == 0,
		TruncateLogs: r.IntN(3) > 0, UploadInterval: 250 * time.Millisecond << r.IntN(3), Disturbed: []float64{0.05, 0.3}[r.IntN(2)],
	}
	for i := range 1 + r.IntN(4)/3 {
		q := history.QueueRules{
			Name: fmt.Sprint("q", i+1), Lock: lockDuration, Limit: unreachableLimit, Backoff: time.Duration(r.IntN(3)) * 80 * time.Millisecond,
			Committed: r.IntN(4) > 0, Delays: r.IntN(2) == 0, Ordered: r.IntN(2) == 0, HasDeadLetters: r.IntN(5) > 0,
		}
		if q.MaxBackoff = 3 * q.Backoff; q.HasDeadLetters {
			q.Limit = 2 + r.IntN(4)
		}
		p.Queues = append(p.Queues, q)
	}
	if r.IntN(5) == 0 {
		p.RecoverAt = between(2*time.Second, p.Duration-time.Second)
	}
	losesReplica := false
	for at := between(300*time.Millisecond, 1500*time.Millisecond); at < p.Duration-time.Second; {
		f := Fault{Kind: moveKinds[r.IntN(len(moveKinds))], At: at, For: between(100*time.Millisecond, 2500*time.Millisecond), Node: r.IntN(nodes), Random: r.Uint64()}
		f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
		if f.Kind.losesReplica() && losesReplica || r.IntN(8) == 0 {
			f.Kind = MoveLeader
		}
		if f.Kind == PowerCut && p.TruncateLogs && at > time.Second {
			f.Kind = PowerCutAll // otherwise, a node that has restored a snapshot rarely becomes the leader
		}
		losesReplica = losesReplica || f.Kind.losesReplica()
		p.Faults = append(p.Faults, f)
		at += between(400*time.Millisecond, 2500*time.Millisecond)
	}
	p.Steady = !p.Queues[0].Ordered && r.IntN(3) == 0
	p.addLedger()
	p.addAutomaticLetters()
	p.addSealing(sealingLead)
	return p
}

// addAutomaticLetters makes the queues of half of the runs name no dead-letter topic. Like addLedger, it uses a
// separate random number generator.
func (p *QueuePlan) addAutomaticLetters() {
	automatic := rand.New(rand.NewPCG(p.Seed, 1260)).IntN(2) == 0
	for i := range p.Queues {
		p.Queues[i].Automatic = automatic && p.Queues[i].HasDeadLetters
	}
	p.Ledger.Automatic = automatic
}

// String returns a description of the plan, with one line per fault.
func (p QueuePlan) String() string {
	return fmt.Sprintf("%s\n\tqueues: %+v\n\tmoves: %t, resets: %t, redrives: %t, refused letters: %t, burst: %t, steady: %t, truncated logs: %t, upload interval: %s\n\tledger: %+v",
		p.Plan, p.Queues, p.Moves, p.Resets, p.Redrives, p.RefuseLetters, p.Burst, p.Steady, p.TruncateLogs, p.UploadInterval, p.Ledger)
}

// queueConfig returns the group configs that put rules into effect.
func queueConfig(q history.QueueRules) map[string]string {
	ms := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	config := map[string]string{
		groupconfig.LockDurationMs: ms(q.Lock), groupconfig.DeliveryLimit: strconv.Itoa(q.Limit), groupconfig.MaxLocks: strconv.Itoa(maxLocks),
		groupconfig.DelayEnable:              strconv.FormatBool(q.Delays),
		groupconfig.BacklogRetain:            "false", // the ledger covers a retained backlog
		groupconfig.ShareHeartbeatIntervalMs: "200",   // a new coordinator delays resets by this interval
	}
	if config[groupconfig.BackoffMs] = ms(q.Backoff); q.Backoff > 0 {
		config[groupconfig.BackoffMaxMs] = ms(q.MaxBackoff)
	}
	if !q.Committed {
		config[groupconfig.IsolationLevel] = "read_uncommitted"
	}
	if q.Ordered {
		config[groupconfig.Ordering] = "key"
	}
	if !q.HasDeadLetters {
		config[groupconfig.DeadLetterEnable] = "false"
	} else if !q.Automatic {
		config[groupconfig.DeadLetterTopic], config[groupconfig.DeadLetterCopy] = lettersTopic, "true"
	}
	return config
}
