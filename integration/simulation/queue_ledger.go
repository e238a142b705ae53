package simulation

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/ledger"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The events that Coverage counts for the ledger of a queue run.
const (
	accountedJobs   = "jobs in the ledger"
	waitingJobs     = "jobs that waited"
	droppedJobs     = "jobs that were counted as dropped"
	completeLetters = "complete letters"
	copiedJobs      = "jobs that a redrive copied"
	oldJobs         = "old jobs at a recovery"
)

// LedgerPlan describes the queue of package ledger in a queue run. Its times count from the start of the workload.
type LedgerPlan struct {
	Enabled, Ordered, Automatic   bool
	GrowAt, RecreateAt, RedriveAt time.Duration
	// IdleAt is when the worker stops for longer than the retention.
	IdleAt time.Duration
	// RetainsBacklog means that retention must keep all jobs meanwhile.
	RetainsBacklog bool
}

const (
	// outlastRetention exceeds an upload interval, the retention of the ledger's topics, and a round of retention together.
	outlastRetention = 4200 * time.Millisecond
	// backupDelay and the objectGrace that precedes the faults cover a save of the queues and the next metadata backup.
	backupDelay = 2500 * time.Millisecond
)

// addLedger adds the ledger. Like addObjectCorruption, it uses a separate random number generator.
func (p *QueuePlan) addLedger() {
	r := rand.New(rand.NewPCG(p.Seed, 1191))
	p.Ledger = LedgerPlan{
		Enabled: true, Ordered: r.IntN(4) == 0, GrowAt: sometimes(r, 2, 0, 3*time.Second), RecreateAt: sometimes(r, 2, time.Second, 4*time.Second),
		RedriveAt: sometimes(r, 3, 2*time.Second, p.Duration), IdleAt: sometimes(r, 4, 0, time.Second),
		RetainsBacklog: p.Seed%4 == 0,
	}
}

// createLedger creates the ledger. If a recovery follows, it first gives the queue some old work behind a waiting job.
func (x *queueRun) createLedger(ctx context.Context) error {
	if !x.plan.Ledger.Enabled {
		return nil
	}
	x.ledger = ledger.New(ledger.Config{
		Conn: x.anyConn, Ordered: x.plan.Ledger.Ordered, Automatic: x.plan.Ledger.Automatic, RetainsBacklog: x.plan.Ledger.RetainsBacklog,
		// Later jobs wait less, so that they do not prolong the run.
		Delay: func() time.Duration {
			return min(outlastRetention, max(x.plan.Duration+time.Second-time.Since(x.started), 200*time.Millisecond))
		},
		Logf: func(format string, args ...any) { x.trace.Event("ledger", format, args...) },
	})
	if err := retryHealed(ctx, "create the ledger", x.ledger.Create); err != nil || x.plan.RecoverAt == 0 {
		return err
	}
	if err := retryHealed(ctx, "park a job", x.ledger.Park); err != nil {
		return err
	}
	return pause.For(ctx, backupDelay)
}

// feedLedger is the ledger's writer and operator. It ignores errors, because any fault can explain them.
func (x *queueRun) feedLedger(ctx context.Context, r *rand.Rand) {
	plan := x.plan.Ledger
	actions := []timedAction{
		{plan.GrowAt, addedPartitions, func(ctx context.Context) error { return x.ledger.Grow(ctx, int32(2+len(x.earlier))) }},
		{plan.RecreateAt, recreatedTopics, x.ledger.Recreate},
		{at: plan.RedriveAt, do: x.ledger.Redrive},
	}
	for ; x.feeding(ctx); think(ctx, r, 200*time.Millisecond) {
		actions = x.mover.attemptDue(ctx, time.Since(x.started), actions)
		_ = attempt(ctx, func(ctx context.Context) error { return x.ledger.Write(ctx, r) })
	}
}

func (x *queueRun) workOnLedger(ctx context.Context, r *rand.Rand) {
	for expiries := make(map[uint64]int64); !x.stopping(ctx); think(ctx, r, 100*time.Millisecond) {
		x.countExpiries(expiries)
		if idle := time.Since(x.started) - x.plan.Ledger.IdleAt; idle < 0 || idle > outlastRetention {
			_ = attempt(ctx, x.ledger.Work) // any fault can explain an error
		}
	}
}

// checkLedger checks that every acknowledged job of the ledger is accounted for.
func (x *queueRun) checkLedger(ctx context.Context) error {
	if x.ledger == nil {
		return nil
	}
	// Each move restarts the timers of locks, so the letters that an interrupted redrive has locked would never return.
	x.mover.paused.Store(true)
	defer x.mover.paused.Store(false)
	totals, err := x.ledger.Finish(ctx, func(f func(context.Context) error) error { return retryHealed(ctx, "check the ledger", f) })
	for event, n := range map[string]int{
		accountedJobs: totals.Acknowledged, waitingJobs: totals.Waited, droppedJobs: totals.Dropped,
		completeLetters: totals.Letters, copiedJobs: totals.Copied, oldJobs: totals.Old,
	} {
		x.mover.add(event, n)
	}
	return err
}
