package simulation

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/integration/simulation/trash"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The events that Coverage counts in undelete runs, in addition to those of moves and of package trash.
const (
	trashUploads    = "uploads of trashed partitions"
	trashMoves      = "moves of trashed partitions"
	trashPurges     = "purges of trashed segments"
	sealedInTrash   = "trashed partitions with sealed history"
	recoveredTrash  = "recovered trashed topics"
	racesWon        = "restores that beat the expiry"
	racesLost       = "restores that lost to the expiry"
	rejectedAppends = "rejected writes to the trash"
	openRestores    = "restores during a transaction"
	trimmedRestores = "restored partitions that retention has trimmed"
)

// idempotentProducer is the name of the producer that keeps running while its topics are deleted and replaced.
const idempotentProducer = "idempotent"

// undeleteRun is the state of one undelete run.
type undeleteRun struct {
	*sim
	plan     UndeletePlan
	workload *trash.Workload
	// changed gets a value when a topic is about to change, if a fault is waiting for that.
	changed chan struct{}
	// operatorsFrom is when the operators start.
	operatorsFrom time.Time
	// The operators stop first, and then the writers.
	stopOperators, stopWriters atomic.Bool
	operators, writers         *clientGroup
	// watched is the newest metadata that the run has checked. Only one goroutine at a time uses it.
	watched *fsm.View
}

// RunUndeletes is like Run, but executes the plan of an undelete run.
func RunUndeletes(plan UndeletePlan, dir string, trace *Trace) *Result {
	x := newUndeleteRun(plan, trace)
	return x.execute(dir, func(ctx context.Context) error {
		end := time.Now().Add(plan.Duration)
		return x.withFaults(ctx, x.startClients, func() error {
			if err := x.heal(ctx); err != nil {
				return err
			}
			return errors.Join(pause.For(ctx, max(time.Until(end), 500*time.Millisecond)), x.finish(ctx))
		})
	})
}

func newUndeleteRun(plan UndeletePlan, trace *Trace) *undeleteRun {
	_ = pause.For(context.Background(), time.Until(moveRunStart)) // the context is never done
	x := &undeleteRun{sim: newSim(plan.Plan, trace), plan: plan, changed: make(chan struct{})}
	x.flags = plan.flags()
	x.flags["undelete-window"] = plan.Window.String()
	keys := []string{sameSlotAs(trash.Queue), sameSlotAs(trash.Group)}
	newMover(x.sim, plan.MovePlan, []string{topic}, func() []string { return keys })
	x.aim, x.onRecovery, x.mover.reused = x.aimAtChange, x.recordRecovery, trash.Names
	x.workload = trash.New(trash.Config{
		Conn:   func() grpc.ClientConnInterface { return x.mover.runningClient().conn },
		Logf:   func(format string, args ...any) { trace.Event("trash", format, args...) },
		Window: plan.Window, Retention: plan.Retention, Transactions: plan.Transactions, Lease: lease, Watched: true,
	})
	return x
}

// execute creates the topics, runs a script that must call finish, and checks the workload.
func (x *undeleteRun) execute(dir string, script func(context.Context) error) *Result {
	result := x.sim.execute(dir, func(ctx context.Context) error {
		x.trace.Event("plan", "%s", x.plan)
		watchCtx, stopWatching := context.WithCancel(ctx)
		var watcher clientGroup
		watcher.wg.Go(func() { x.watchMetadata(watchCtx) })
		err := retryHealed(ctx, "create the topics", x.workload.Create)
		stopWatching()
		if err := errors.Join(err, watcher.await()); err != nil {
			return err
		}
		x.operatorsFrom = time.Now().Add(x.plan.Lead)
		if err := errors.Join(script(ctx), x.workload.Check()); err != nil {
			return err
		}
		if err := x.mover.settle(ctx); err != nil || x.plan.Seals() { // deleteHistory then compares the bucket
			return err
		}
		return x.takeInventories(ctx)
	})
	result.Coverage = x.mover.coverage
	maps.Copy(result.Coverage, x.workload.Counts())
	return result
}

// finish restores all topics that have not expired, and reads them.
func (x *undeleteRun) finish(ctx context.Context) error {
	retry := func(f func(context.Context) error) error { return retryHealed(ctx, "finish the workload", f) }
	x.stopOperators.Store(true)
	err := errors.Join(x.operators.await(), x.workload.RestoreAll(retry, idempotentProducer))
	x.stopWriters.Store(true)
	x.mover.paused.Store(true)
	if err := errors.Join(err, x.writers.await()); err != nil {
		return err
	}
	_, err = x.workload.Finish(retry)
	return err
}

func (x *undeleteRun) startClients(ctx context.Context) (await func() error) {
	operators, writers, others := new(clientGroup), new(clientGroup), new(clientGroup)
	x.operators, x.writers = operators, writers
	stream := uint64(1200 + 50*len(x.earlier))
	// repeat runs a step until stop is set. It ignores errors, because any fault can explain them.
	repeat := func(g *clientGroup, stop *atomic.Bool, average time.Duration, step func(context.Context, *rand.Rand) error) {
		stream++
		r := x.rand(stream)
		g.wg.Go(func() {
			if g == operators {
				_ = pause.For(ctx, time.Until(x.operatorsFrom))
			}
			for think(ctx, r, average); !stop.Load() && !x.stopping(ctx); think(ctx, r, average) {
				_ = step(ctx, r)
			}
		})
	}
	limited := func(step func(context.Context, *rand.Rand) error) func(context.Context, *rand.Rand) error {
		return func(ctx context.Context, r *rand.Rand) error {
			ctx, cancel := context.WithTimeout(ctx, 3*operatorTimeout)
			defer cancel()
			return step(ctx, r)
		}
	}
	for range 2 {
		repeat(operators, &x.stopOperators, 500*time.Millisecond, limited(x.operate))
	}
	repeat(operators, &x.stopOperators, 300*time.Millisecond, x.raceWithExpiry)
	repeat(operators, &x.stopOperators, 300*time.Millisecond, limited(x.probeTrash))
	repeat(writers, &x.stopWriters, 400*time.Millisecond, limited(func(ctx context.Context, r *rand.Rand) error {
		return x.workload.Consume(ctx, trash.Names[r.IntN(len(trash.Names))])
	}))
	repeat(others, &x.stop, 200*time.Millisecond, limited(x.workload.Work))
	r := x.rand(stream + 1)
	writers.run("producer", func() error { return x.produce(ctx, r) })
	if x.plan.Transactions {
		for _, protocol := range []kafka.Protocol{kafka.V1, kafka.V2} {
			t := &undeleteTransactor{x: x, protocol: protocol, r: x.rand(stream + 1 + uint64(protocol))}
			operators.wg.Go(func() { t.run(ctx) })
		}
	}
	others.wg.Go(func() { x.watchMetadata(ctx) })
	others.wg.Go(func() {
		if pause.For(ctx, time.Until(x.operatorsFrom)) == nil {
			x.mover.startClients(ctx, others)
		}
	})
	return func() error { return errors.Join(operators.await(), writers.await(), others.await()) }
}

// operate changes a topic, and triggers the fault that waits for that.
func (x *undeleteRun) operate(ctx context.Context, r *rand.Rand) error {
	select {
	case x.changed <- struct{}{}:
	default:
	}
	return x.workload.Operate(ctx, r)
}

// aimAtChange delays a fault until a topic changes, which takes about 15 ms, or until a move takes a step.
func (x *undeleteRun) aimAtChange(ctx context.Context, f *Fault) {
	r := rand.New(rand.NewPCG(f.Random, 2))
	if r.IntN(3) == 0 {
		x.mover.aimAtStep(ctx, f)
		return
	}
	select {
	case <-x.changed:
		think(ctx, r, 10*time.Millisecond)
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
}

// produce writes to all names with one idempotent producer, until the writers stop.
func (x *undeleteRun) produce(ctx context.Context, r *rand.Rand) error {
	c, err := x.c.Client(20, nil)
	if err != nil {
		return err
	}
	p, err := client.NewProducer(c, client.ProducerConfig{Partitioner: client.Manual, DeliveryTimeout: shortDeliveryTimeout})
	if err != nil {
		return errors.Join(err, c.Close())
	}
	for next := 0; !x.stopWriters.Load() && !x.stopping(ctx); think(ctx, r, 60*time.Millisecond) {
		next++
		w := x.workload.Begin(idempotentProducer, trash.Names[next%len(trash.Names)], int32(next%trash.Partitions))
		record := &client.Record{Topic: w.Topic, Partition: w.Partition, Value: []byte(w.Value)}
		if err := p.Produce(ctx, record, func(rec *client.Record, err error) { x.workload.End(w, rec.Offset, err) }); err != nil {
			x.workload.End(w, -1, err)
		}
	}
	if err := p.Close(ctx); err != nil {
		x.trace.Event(idempotentProducer, "close: %v", err) // the workload records the outcome of each record
	}
	return c.Close()
}

// raceWithExpiry restores the topic that expires next at about the end of its window, and sometimes deletes it again.
// The controller's own proposal rarely falls into these milliseconds, so the run proposes the expiry too. Half of its
// proposals are late, like those of a controller that has been paused.
func (x *undeleteRun) raceWithExpiry(ctx context.Context, r *rand.Rand) error {
	var next trash.Topic
	for _, t := range topicsOf(x.c.Metadata()) {
		if t.Restorable() && time.Now().Before(t.Expires) && (next.Name == "" || t.Expires.Before(next.Expires)) {
			next = t
		}
	}
	if next.Name == "" || time.Until(next.Expires) > time.Second {
		return nil
	}
	lead, delay := time.Duration(r.Int64N(int64(15*time.Millisecond))), time.Duration(r.IntN(2)*r.IntN(300))*time.Millisecond
	err := pause.For(ctx, time.Until(next.Expires)-lead)
	view := x.c.Metadata()
	if !isTrashed(view, next) || err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var expiry clientGroup
	expiry.wg.Go(func() { x.expireAfter(ctx, view, next.ID, lead+delay) })
	switch err = x.workload.Restore(ctx, next, next.Name, true); {
	case err == nil:
		if x.mover.count(racesWon); r.IntN(2) == 0 {
			err = x.workload.Delete(ctx, next.Name)
		}
	case errorReason(err) == "TOPIC_NOT_FOUND":
		x.mover.count(racesLost)
	}
	return errors.Join(err, expiry.await())
}

// expireAfter proposes the expiry that a controller plans from a view. The metadata shows its outcome.
func (x *undeleteRun) expireAfter(ctx context.Context, view *fsm.View, id trash.ID, delay time.Duration) {
	if pause.For(ctx, delay) == nil {
		t, _ := view.StoredTopic(id)
		result, err := x.mover.propose(ctx, fsm.NewCommand(t.DeleteCommand(time.Now().UnixMilli())))
		x.trace.Event("operator", "expire %s: %v, %v", id, result, err)
	}
}
