package simulation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/application"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The events that Coverage counts in mirror runs, in addition to those of moves.
const (
	plannedPromotions = "planned promotions"
	forcedPromotions  = "forced promotions"
	laggingPromotions = "promotions with lag"
	missedPromotions  = "promotions that a recovery missed"
	sourceRecoveries  = "recoveries of the source"
	stoppedTopics     = "stopped topics"
	mirroredReads     = "reads of mirrored topics"
	rejectedWrites    = "rejected writes"
	promotedWrites    = "writes after a promotion"
	takeovers         = "takeovers"
	copiedOffsets     = "failovers with copied offsets"
	followedTrims     = "trimmed copies"
	lateSegments      = "late commits of segments"
)

// mirrorRun is the state of one mirror run. The embedded sim is the cluster with the copy. The source has the topics of a
// transaction run.
type mirrorRun struct {
	*sim
	source *sim
	plan   MirrorPlan
	log    *history.Mirror
	ids    atomic.Int64
	// app is nil unless the plan has an application. appClient is its Kafka client.
	app       *application.App
	appClient *kafka.Client

	started time.Time
	// sourceReady is closed when the source has survived its faults, and sourceIdle when its clients have stopped.
	sourceReady, sourceIdle chan struct{}
	// promoted is set once the operator has seen the promotion finish in the current recovery epoch.
	promoted atomic.Bool
	// forcedTopics holds the names of the topics that the operator has promoted by force.
	forcedTopics sync.Map
	// trimmed is the highest log start offset that was requested for trimmedPartition at the source.
	trimmed atomic.Int64

	mu sync.Mutex
	// given holds the highest offset that the cluster has given to a reader since its last recovery.
	given map[history.Partition]int64 // guarded by mu
	// outputEnds maps each offset that the pipeline has tried to commit to the end of its output.
	outputEnds map[int64]int64 // guarded by mu
}

// RunMirror is like Run, but executes the plan of a mirror run.
func RunMirror(plan MirrorPlan, dir string, trace *Trace) *Result {
	x := newMirrorRun(plan, trace)
	return x.execute(dir, x.runWorkload)
}

func newMirrorRun(plan MirrorPlan, trace *Trace) *mirrorRun {
	_ = pause.For(context.Background(), time.Until(moveRunStart)) // the context is never done
	x := &mirrorRun{
		sim: newSim(plan.Plan, trace), source: newSim(plan.Source, trace), plan: plan, log: history.NewMirror(balancesTopic),
		sourceReady: make(chan struct{}), sourceIdle: make(chan struct{}), given: make(map[history.Partition]int64), outputEnds: make(map[int64]int64),
	}
	x.flags, x.source.flags = mergeFlags(plan.Plan), mergeFlags(plan.Plan)
	x.source.withTransactions, x.source.crashLock = true, x.crashLock
	keys := []string{sameSlotAs(pipelineGroup), sameSlotAs(movingGroup)}
	moves := MovePlan{TransactionPlan: TransactionPlan{Plan: plan.Plan}, Shards: plan.Shards, Disturbed: plan.Disturbed}
	newMover(x.sim, moves, []string{ordersTopic, invoicesTopic, balancesTopic}, func() []string { return keys })
	x.aim = func(ctx context.Context, f *Fault) {
		if f.Random>>32%3 == 0 {
			x.mover.aimAtStep(ctx, f)
		}
	}
	x.onRecovery = func(lost, recovered *fsm.View) {
		x.log.EndEpoch(copyEnds(lost))
		x.mover.count(recoveries)
		if x.promoted.Swap(false) && !mirrorOf(recovered).Finished {
			x.mover.count(missedPromotions)
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		clear(x.given)
	}
	x.source.onRecovery = func(_, recovered *fsm.View) {
		x.log.RecoverSource(uploadedEnds(recovered))
		x.mover.count(sourceRecoveries)
	}
	return x
}

// sameSlotAs returns a group that the mirror does not select. The mover can probe it regardless of the source.
func sameSlotAs(group string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("probe-", i); fsm.SlotOf(name) == fsm.SlotOf(group) {
			return name
		}
	}
}

func copyEnds(view *fsm.View) map[history.Partition]history.CopyEnds {
	ends := make(map[history.Partition]history.CopyEnds)
	for _, p := range transactionPartitions {
		part := manifestOf(view, p)
		ends[p] = history.CopyEnds{Mirrored: view.MirroredEnd(part), Uploaded: part.UploadedEnd}
	}
	return ends
}

// manifestOf returns a partition, which is empty if the view lacks it.
func manifestOf(view *fsm.View, p history.Partition) *fsm.Partition {
	id, _ := view.PartitionID(p.Topic, p.Number)
	if part, ok := view.Partition(id); ok {
		return part
	}
	return &fsm.Partition{}
}

// execute starts both clusters, creates the mirror, runs a script that must promote it, and checks the copy.
func (x *mirrorRun) execute(dir string, script func(context.Context) error) *Result {
	result := x.sim.execute(dir, func(context.Context) error {
		x.trace.Event("plan", "%s", x.plan)
		x.source.sourceOf, x.source.nodes = x.c, x.plan.SourceNodes
		return x.source.run(dir, func(ctx context.Context) error { //nolint:contextcheck // the source's run provides the context
			defer func() { x.log.EndEpoch(copyEnds(x.c.Metadata())) }()
			x.appClient = kafka.NewClient(x.source.kafkaConfig("application", x.rand(592)))
			defer x.appClient.Close(ctx)
			for _, step := range []func(context.Context) error{x.fillSource, x.createApplication, x.createMirror, x.awaitApplicationGroup, script, x.verify} {
				if err := step(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	})
	result.Coverage, result.Mirror = x.mover.coverage, x.log
	if result.Err == nil {
		result.Rewrites, result.Err = x.countRewrites()
		result.Coverage[merges], result.Coverage[compactions] = result.Rewrites.Merges+result.Rewrites.Purges, result.Rewrites.Compactions
	}
	return result
}

// runWorkload runs the clients and the faults of both clusters until the topics are promoted and have been written to.
func (x *mirrorRun) runWorkload(ctx context.Context) error {
	var source clientGroup
	source.run("source", func() error { return x.runSource(ctx) })
	err := x.withFaults(ctx, x.startClients, func() error {
		if err := x.heal(ctx); err != nil {
			return err
		}
		if err := awaitCondition(ctx, "the promotion", x.promoted.Load); err != nil {
			return err
		}
		return pause.For(ctx, time.Second)
	})
	x.source.stop.Store(true)
	return errors.Join(err, source.await())
}

func (x *mirrorRun) runSource(ctx context.Context) error {
	defer close(x.sourceIdle)
	return x.source.withFaults(ctx, x.startSourceClients, func() error {
		err := x.source.awaitRecovery(ctx)
		close(x.sourceReady)
		for err == nil && !x.source.stop.Load() {
			err = pause.For(ctx, pollInterval)
		}
		return err
	})
}

// withFaults runs clients during the plan's faults and its recovery, and then until finish returns.
func (s *sim) withFaults(ctx context.Context, startClients func(context.Context) (await func() error), finish func() error) error {
	before, after := s.plan.splitFaults()
	if s.plan.RecoverAt > 0 {
		if err := s.runUntilRecovery(ctx, before, startClients); err != nil {
			return err
		}
	}
	awaitClients := startClients(ctx)
	err := newNemesis(s).run(ctx, after)
	if err == nil {
		err = finish()
	}
	s.stop.Store(true)
	return errors.Join(err, awaitClients())
}

// retryHealed is like retry, with the time that a cluster without faults may take.
func retryHealed(ctx context.Context, what string, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err := retry(ctx, f); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

func awaitCondition(ctx context.Context, what string, reached func() bool) error {
	return retryHealed(ctx, "wait for "+what, func(context.Context) error {
		if !reached() {
			return errors.New("it has not happened")
		}
		return nil
	})
}

func (x *mirrorRun) startSourceClients(ctx context.Context) (await func() error) {
	var clients clientGroup
	s, stream := x.source, uint64(600+10*len(x.source.earlier))
	clients.run("writer", func() error { x.writeRepeatedly(ctx, s, s.rand(stream)); return nil })
	clients.run("transactions", func() error { x.transactRepeatedly(ctx, s, s.rand(stream+1)); return nil })
	clients.run("groups", func() error { x.consumeAtSource(ctx, s.rand(stream+2)); return nil })
	if x.app != nil {
		clients.run("application", func() error { return x.runApplication(ctx, s.rand(stream+4)) })
	}
	if s.plan.RecoverAt == 0 { // the mirror cannot compare the records that the source has deleted
		clients.run("trims", func() error { x.trimRepeatedly(ctx, s.rand(stream+3)); return nil })
	}
	return clients.await
}

func (x *mirrorRun) startClients(ctx context.Context) (await func() error) {
	if x.started.IsZero() {
		x.started = time.Now()
	}
	var clients clientGroup
	stream := uint64(700 + 10*len(x.earlier))
	clients.run("mirror operator", func() error { return x.operate(ctx) })
	clients.run("writer", func() error { x.writeRepeatedly(ctx, x.sim, x.rand(stream)); return nil })
	clients.run("transactions", func() error { x.transactRepeatedly(ctx, x.sim, x.rand(stream+1)); return nil })
	clients.run("moving group", func() error { return x.consumeAtCopy(ctx, x.rand(stream+2)) })
	for node := range nodes {
		clients.run("reader", func() error { return x.readRepeatedly(ctx, node, x.rand(stream+3+uint64(node))) })
	}
	x.mover.startClients(ctx, &clients)
	return clients.await
}

// verify checks what the promotion has kept, and reads all records through every node before and after their upload.
func (x *mirrorRun) verify(ctx context.Context) error {
	for _, step := range []func(context.Context) error{
		x.checkEnds, x.checkPipeline, x.checkApplication, x.writeEverywhere, x.readBack, x.awaitSealing, x.takeInventories, x.readBack,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}
