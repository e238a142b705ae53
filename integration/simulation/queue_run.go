package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/ledger"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The events that Coverage counts in queue runs, in addition to those of moves.
const (
	nativeDeliveries = "native deliveries"
	kafkaDeliveries  = "Kafka deliveries"
	redeliveries     = "redeliveries"
	lastDeliveries   = "deliveries at the limit"
	renewals         = "renewals"
	lostLocks        = "lost locks"
	inheritedLocks   = "settlements after an election or a move"
	fetchesAhead     = "fetches of records that were locked ahead"
	workerCrashes    = "crashes of workers"
	delayedRecords   = "sightings of delayed records"
	blockedRecords   = "sightings of blocked records"
	waitingLetters   = "sightings of refused letters"
	deadLetters      = "dead letters"
	automaticLetters = "automatic letters"
	movedLetters     = "moves of automatic letters"
	requeuedRecords  = "requeued records"
	resets           = "resets"
	lateSaves        = "late saves"
	loweredStarts    = "start offsets that a recovery lowered"
	// droppedRecords is followed by the reason.
	droppedRecords = "records dropped: "
)

const lettersTopic = "letters"

var (
	jobTopics     = []string{topic, compactedTopic.name, expiringTopic.name}
	jobPartitions = []history.Partition{topicPartition(0), topicPartition(1), {Topic: compactedTopic.name}, {Topic: expiringTopic.name}}
)

// queueRun is the state of one queue run.
type queueRun struct {
	*sim
	plan     QueuePlan
	log      *history.Queues
	queues   []*history.Queue
	topicIDs map[string][16]byte
	// ids numbers the jobs and the sessions.
	ids       atomic.Int64
	elections func() int
	// requesting gets a partition whose records are about to be locked or settled, if a fault is waiting for that.
	requesting chan history.Partition
	// draining stops the feeders, which are the writers and the operators. The workers then stop failing.
	draining atomic.Bool
	feeders  *clientGroup
	// ledger is nil unless the plan has one. started is when the first clients started.
	ledger  *ledger.Ledger
	started time.Time
}

// RunQueues is like Run, but executes the plan of a queue run.
func RunQueues(plan QueuePlan, dir string, trace *Trace) *Result {
	x := newQueueRun(plan, trace)
	return x.execute(dir, x.runWorkload)
}

func newQueueRun(plan QueuePlan, trace *Trace) *queueRun {
	_ = pause.For(context.Background(), time.Until(moveRunStart)) // the context is never done
	x := &queueRun{
		sim: newSim(plan.Plan, trace), plan: plan, log: history.NewQueues(), topicIDs: make(map[string][16]byte),
		elections: trace.CountLog("became shard leader"), requesting: make(chan history.Partition),
	}
	base := TransactionPlan{Plan: plan.Plan, UploadInterval: plan.UploadInterval, TruncateLogs: plan.TruncateLogs}
	x.flags = base.flags()
	var keys []string
	for _, q := range plan.Queues {
		keys = append(keys, sameSlotAs(q.Name))
	}
	newMover(x.sim, MovePlan{TransactionPlan: base, Shards: 2, Disturbed: plan.Disturbed}, append(slices.Clone(jobTopics), lettersTopic), func() []string { return keys })
	x.aim, x.onRecovery = x.aimAtRequest, x.recordRecovery
	return x
}

// execute creates the topics and the queues, runs a script that must drain them, and reads back the jobs and the letters.
func (x *queueRun) execute(dir string, script func(context.Context) error) *Result {
	countAhead := x.trace.CountLog("using the records that were locked ahead")
	result := x.sim.execute(dir, func(ctx context.Context) error {
		x.trace.Event("plan", "%s", x.plan)
		for _, step := range []func(context.Context) error{x.create, x.createLedger, script, x.awaitSealing, x.readBack} {
			if err := step(ctx); err != nil {
				return err
			}
		}
		x.mover.add(fetchesAhead, countAhead())
		return x.countDroppedRecords()
	})
	result.Coverage, result.Queues = x.mover.coverage, x.log
	return result
}

func (x *queueRun) create(ctx context.Context) error {
	for _, req := range []*streamhousev1.CreateTopicRequest{
		{Name: compactedTopic.name, Partitions: 1, Config: compactedTopic.config()},
		{Name: expiringTopic.name, Partitions: 1, Config: map[string]string{fsm.ConfigRetentionMs: "1000"}},
		{Name: lettersTopic, Partitions: 1, Config: map[string]string{fsm.ConfigDeadLetters: "true"}},
	} {
		if _, err := x.clients[0].CreateTopic(ctx, req); err != nil {
			return fmt.Errorf("create topic %s: %w", req.GetName(), err)
		}
	}
	for t := range x.c.Metadata().Topics() {
		x.topicIDs[t.Name] = t.UUID
	}
	for _, rules := range x.plan.Queues {
		if err := x.createQueue(ctx, x.clients[0], rules); err != nil {
			return err
		}
	}
	return nil
}

func (x *queueRun) createQueue(ctx context.Context, nc *nodeClient, rules history.QueueRules) error {
	if _, err := nc.queues.CreateQueue(ctx, &streamhousev1.CreateQueueRequest{Name: rules.Name, Topics: jobTopics, Config: queueConfig(rules)}); err != nil {
		return fmt.Errorf("create queue %s: %w", rules.Name, err)
	}
	x.queues = append(x.queues, x.log.Add(rules))
	return nil
}

func (x *queueRun) runWorkload(ctx context.Context) error {
	end := time.Now().Add(x.plan.Duration)
	return x.withFaults(ctx, x.startClients, func() error {
		if err := x.heal(ctx); err != nil {
			return err
		}
		err := pause.For(ctx, max(time.Until(end), 500*time.Millisecond))
		x.draining.Store(true)
		return errors.Join(err, x.feeders.await(), x.checkLedger(ctx), x.awaitDrained(ctx))
	})
}

// feeding reports whether a writer or an operator continues.
func (x *queueRun) feeding(ctx context.Context) bool { return !x.draining.Load() && !x.stopping(ctx) }

func (x *queueRun) startClients(ctx context.Context) (await func() error) {
	feeders, others := new(clientGroup), new(clientGroup)
	if x.feeders = feeders; x.started.IsZero() {
		x.started = time.Now()
	}
	stream := uint64(800 + 50*len(x.earlier))
	random := func() *rand.Rand { stream++; return x.rand(stream) }
	feed := func(client func(context.Context, *rand.Rand)) {
		r := random()
		feeders.wg.Go(func() { client(ctx, r) })
	}
	feed(x.writeRepeatedly)
	feed(x.transactRepeatedly)
	if x.plan.RefuseLetters {
		feed(x.refuseLetters)
	}
	for _, q := range x.queues {
		feed(func(ctx context.Context, r *rand.Rand) { x.watch(ctx, q, r) })
		if x.plan.Resets && len(x.earlier) == 0 {
			feed(func(ctx context.Context, r *rand.Rand) { x.resetPartitions(ctx, q, r) })
		}
		if x.plan.Redrives && q.HasDeadLetters {
			feed(func(ctx context.Context, r *rand.Rand) { x.redriveRepeatedly(ctx, q, r) })
		}
		for i := range 2 {
			native := &worker{x: x, q: q, name: fmt.Sprint(q.Name, "-native", i+1), r: random()}
			others.run(native.name, func() error { native.runNative(ctx); return nil })
			consumer := &worker{x: x, q: q, name: fmt.Sprint(q.Name, "-kafka", i+1), r: random()}
			others.run(consumer.name, func() error { return consumer.runKafka(ctx) })
		}
	}
	if x.ledger != nil {
		feed(x.feedLedger)
		r := random()
		others.wg.Go(func() { x.workOnLedger(ctx, r) })
	}
	if x.plan.Moves && x.plan.Ledger.Automatic {
		feed(x.moveLetters)
	}
	if x.plan.Moves {
		x.mover.startClients(ctx, others)
	} else {
		x.mover.startLateRequests(ctx, others)
	}
	return func() error { return errors.Join(feeders.await(), others.await()) }
}

// announce triggers the fault that waits for a request.
func (x *queueRun) announce(p history.Partition) {
	select {
	case x.requesting <- p:
	default:
	}
}

// aimAtRequest delays a fault until records are being locked or settled, and usually directs it at their leader. A write and
// the lock that follows it take about 6 ms.
func (x *queueRun) aimAtRequest(ctx context.Context, f *Fault) {
	r := rand.New(rand.NewPCG(f.Random, 1))
	if x.plan.Moves && r.IntN(3) == 0 {
		x.mover.aimAtStep(ctx, f)
		return
	}
	select {
	case p := <-x.requesting:
		think(ctx, r, 3*time.Millisecond)
		shard := manifestOf(x.c.Metadata(), p).Shard
		if i := x.leaderOf(shard); i >= 0 && r.IntN(5) > 0 {
			f.Node, f.Other = i, (i+1+r.IntN(nodes-1))%nodes
		}
		if f.Kind == MoveLeader {
			f.Random = uint64(shard)
		}
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
}

// sample looks into the nodes, because a response reveals neither its generation nor a leader change.
func (x *queueRun) sample(q *history.Queue) history.Sample {
	newest, views, s := x.c.Metadata(), x.c.Views(), make(history.Sample)
	for _, p := range jobPartitions {
		part := manifestOf(newest, p)
		current, _ := newest.ShareStart(q.Name, part.ID)
		oldest := current.Generation
		for _, v := range views {
			if start, ok := v.ShareStart(q.Name, part.ID); ok {
				oldest = min(oldest, start.Generation)
			}
		}
		s[p] = history.PartitionSample{Oldest: oldest, Newest: current.Generation, Leadership: x.elections() + int(part.MovedMs)}
	}
	return s
}

func (x *queueRun) recordRecovery(lost, recovered *fsm.View) {
	ends := uploadedEnds(recovered)
	if x.log.Recover(ends); x.ledger != nil {
		x.ledger.Recover(ends)
	}
	x.mover.count(recoveries)
	for _, q := range x.queues {
		for _, p := range jobPartitions {
			before, _ := lost.ShareStart(q.Name, manifestOf(lost, p).ID)
			after, _ := recovered.ShareStart(q.Name, manifestOf(recovered, p).ID)
			x.trace.Event("run", "%s had saved %v in %s, and restarts at %v; the partition ends at %d", q.Name, before, p, after, ends[p])
			if after.Offset < before.Offset {
				x.mover.count(loweredStarts)
			}
		}
	}
}

func (x *queueRun) countDroppedRecords() error {
	families, err := x.c.Metrics()
	for _, f := range families {
		for _, m := range f.GetMetric() {
			for _, label := range m.GetLabel() {
				if f.GetName() == "streamhouse_queue_dropped_records_total" && label.GetName() == "reason" {
					x.mover.add(droppedRecords+label.GetValue(), int(m.GetCounter().GetValue()))
				}
			}
		}
	}
	return err
}
