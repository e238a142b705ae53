package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Writers write to ordersTopic and balancesTopic, which is compacted. The pipeline turns orders into invoices.
const ordersTopic, invoicesTopic, balancesTopic = "orders", "invoices", "balances"

var (
	orders   = []history.Partition{{Topic: ordersTopic}, {Topic: ordersTopic, Number: 1}}
	invoices = []history.Partition{{Topic: invoicesTopic}, {Topic: invoicesTopic, Number: 1}}
	balances = history.Partition{Topic: balancesTopic}

	writerPartitions      = append(slices.Clone(orders), balances)
	transactionPartitions = slices.Concat(writerPartitions, invoices)
)

const (
	transactionTimeout = 1500 * time.Millisecond
	// closeWithin is how long a part may stay open once the leaders are stable.
	closeWithin = transactionTimeout + 15*time.Second
	// pollInterval is how often the run checks a condition that it waits for.
	pollInterval = 200 * time.Millisecond
)

// Coverage counts what happened in transaction runs, by the name of the event.
type Coverage map[string]int

// The events that Coverage counts.
const (
	commits         = "commits"
	aborts          = "aborts"
	unknownOutcomes = "unknown outcomes"
	pipelineOutputs = "pipeline outputs"
	rebalances      = "rebalances"
	zombieCommits   = "commit attempts of zombies"
	lateDeliveries  = "late deliveries"
	timeouts        = "timeouts"
	orphans         = "orphans"
	recoveries      = "recoveries"
	merges          = "merges"
	compactions     = "compactions"
)

// transactionRun is the state of one transaction run.
type transactionRun struct {
	*sim
	plan TransactionPlan
	// committing gets a value when a client is about to request a commit, if a fault is waiting for that.
	// committingVia gets the index of the node to which the native writer is about to send one.
	committing    chan struct{}
	committingVia chan int
	// stopWriters stops the writers, so that the pipeline can catch up. sim.stop then stops the other clients.
	stopWriters atomic.Bool
	writers     *clientGroup
	// rebalance asks a worker of the pipeline to start a rebalance.
	rebalance atomic.Bool
	// ids numbers the transactions.
	ids atomic.Uint64

	mu       sync.Mutex
	coverage Coverage // guarded by mu
	// survivors holds a function for each producer that has outlived its cluster. It attempts another transaction.
	survivors []func(context.Context) // guarded by mu
}

// RunTransactions is like Run, but executes the plan of a transaction run.
func RunTransactions(plan TransactionPlan, dir string, trace *Trace) *Result {
	x := newTransactionRun(plan, trace)
	return x.execute(dir, x.runWorkloadAndVerify)
}

func newTransactionRun(plan TransactionPlan, trace *Trace) *transactionRun {
	x := &transactionRun{sim: newSim(plan.Plan, trace), plan: plan, committing: make(chan struct{}), committingVia: make(chan int), coverage: make(Coverage)}
	x.withTransactions, x.flags, x.aim = true, plan.flags(), x.aimAtCommit
	x.h.CompactsTransactions(balancesTopic)
	x.h.Pipeline(ordersTopic)
	return x
}

// execute is like sim.execute, but also sets the result's Coverage.
func (x *transactionRun) execute(dir string, script func(context.Context) error) *Result {
	timedOut, orphaned := x.trace.CountLog("cause=timeout"), x.trace.CountLog("that its coordinator does not track")
	result := x.sim.execute(dir, script)
	c := x.coverage
	c[timeouts], c[orphans], c[recoveries] = timedOut(), orphaned(), len(result.Earlier)
	for _, h := range result.Histories() {
		n := h.TransactionCounts()
		c[commits] += n.Committed
		c[aborts] += n.Aborted
		c[unknownOutcomes] += n.Unknown
		c[pipelineOutputs] += n.Outputs
	}
	if result.Coverage = c; result.Err == nil {
		var r Rewrites
		r, result.Err = x.countRewrites()
		c[merges], c[compactions], c[parallelUploads] = r.Merges+r.Purges, r.Compactions, r.ParallelUploads
	}
	return result
}

func (x *transactionRun) count(event string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.coverage[event]++
}

func (s *sim) createTransactionTopics(ctx context.Context) error {
	deleteRetentionMs := "1000"
	if s.sourceOf != nil {
		deleteRetentionMs = "3600000" // a mirror stops a topic that lags by more than this
	}
	for _, req := range []*streamhousev1.CreateTopicRequest{
		{Name: ordersTopic, Partitions: int32(len(orders))},
		{Name: invoicesTopic, Partitions: int32(len(invoices))},
		{Name: balancesTopic, Partitions: 1, Config: map[string]string{
			fsm.ConfigCleanupPolicy: "compact", fsm.ConfigDeleteRetention: deleteRetentionMs, fsm.ConfigMinDirtyRatio: "0.1",
		}},
	} {
		if _, err := s.clients[0].CreateTopic(ctx, req); err != nil {
			return fmt.Errorf("create topic %s: %w", req.GetName(), err)
		}
	}
	return nil
}

// named returns a transactional id or a group name. It includes the seed, so that its coordinator's shard varies.
func (x *transactionRun) named(name string) string { return fmt.Sprintf("%s-%d", name, x.plan.Seed) }

func (x *transactionRun) group() string { return x.named("billing") }

// kafkaClient returns a new client with its own connections. name identifies it in the trace.
func (x *transactionRun) kafkaClient(name string, r *rand.Rand) *kafka.Client {
	cfg := x.kafkaConfig(name, r)
	cfg.Late, cfg.OnLate = x.plan.Late, func() { x.count(lateDeliveries) }
	return kafka.NewClient(cfg)
}

// kafkaConfig configures a client that delays no requests.
func (s *sim) kafkaConfig(name string, r *rand.Rand) kafka.Config {
	cfg := kafka.Config{
		Dial: s.c.Net.Host(cluster.ClientIP(20)).Dial, Rand: rand.New(rand.NewPCG(r.Uint64(), 0)),
		Logf:    func(format string, args ...any) { s.trace.Event(name, format, args...) },
		OnError: func(p history.Partition, err error) { s.inspectError(name, p, err) },
	}
	for _, n := range s.c.Nodes {
		cfg.Brokers = append(cfg.Brokers, n.KafkaAddr())
	}
	return cfg
}

// begin records the start of a transaction, and returns its name.
func (x *transactionRun) begin(client string, by *history.Instance) (*history.Transaction, string) {
	name := fmt.Sprintf("%s#%d", client, x.ids.Add(1))
	return x.h.Begin(name, by), name
}

// announceCommit records that a commit is about to be requested, and triggers the fault that waits for one.
func (x *transactionRun) announceCommit(t *history.Transaction, durable bool) {
	t.Committing(durable)
	select {
	case x.committing <- struct{}{}:
	default:
	}
}

// aimAtCommit delays a fault until a commit is in progress. A commit and its markers take about 8 ms. Three faults in
// four are redirected to the leader of a shard. Half of the crashes instead strike the node that serves a native commit,
// between its writes and its decision, which leaves orphans.
func (x *transactionRun) aimAtCommit(ctx context.Context, f *Fault) {
	r := rand.New(rand.NewPCG(f.Random, 0))
	committing, committingVia := x.committing, x.committingVia
	if slices.Contains([]Kind{KillNode, PowerCut, WipeNode}, f.Kind) && r.IntN(2) == 0 {
		committing = nil
	} else {
		committingVia = nil
	}
	select {
	case f.Node = <-committingVia:
		_ = pause.For(ctx, time.Millisecond+time.Duration(r.Int64N(int64(2*time.Millisecond))))
		return
	case <-committing:
		_ = pause.For(ctx, time.Duration(r.Int64N(int64(8*time.Millisecond))))
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	if i := x.leaderOf(x.pickShard(f.Random)); i >= 0 && r.IntN(4) > 0 {
		f.Node, f.Other = i, (i+1+r.IntN(nodes-1))%nodes
	}
}

// startClients starts the workload, and returns a function that waits for the clients to stop.
func (x *transactionRun) startClients(ctx context.Context) (await func() error) {
	writers, others := new(clientGroup), new(clientGroup)
	x.writers = writers
	stream := uint64(100 * len(x.earlier))
	start := func(g *clientGroup, name string, client func(context.Context, string, *rand.Rand) error) {
		stream++
		r := x.rand(stream)
		g.run(name, func() error { return client(ctx, name, r) })
	}
	start(writers, "v1", x.kafkaWriter(kafka.V1))
	start(writers, "v2", x.kafkaWriter(kafka.V2))
	start(writers, "native", x.writeNatively)
	if x.plan.AbortBurst && len(x.earlier) == 0 {
		start(writers, "burst", x.abortRepeatedly)
	}
	for i, name := range []string{"worker1", "worker2"} {
		if len(x.plan.Pipeline) == 0 {
			start(others, name, x.transformNatively)
		} else {
			start(others, name, x.kafkaWorker(x.plan.Pipeline[i]))
		}
	}
	start(others, "reader1", x.readRepeatedly)
	start(others, "reader2", x.readRepeatedly)
	start(others, "watcher", x.watchEnds)
	if x.mover != nil {
		x.mover.startClients(ctx, others)
	}
	return func() error { return errors.Join(writers.await(), others.await()) }
}

func (x *transactionRun) runWorkloadAndVerify(ctx context.Context) error {
	before, faults := x.plan.splitFaults()
	if x.plan.RecoverAt > 0 {
		if err := x.runUntilRecovery(ctx, before, x.startClients); err != nil {
			return err
		}
		if err := x.checkRecovered(ctx); err != nil {
			return err
		}
	}
	clientCtx, abandonClients := context.WithCancel(ctx)
	defer abandonClients()
	awaitClients := x.startClients(clientCtx)
	err := x.runFaults(ctx, faults)
	if err == nil {
		err = x.catchUp(ctx)
	}
	if err != nil {
		abandonClients()
	}
	x.stop.Store(true)
	if err := errors.Join(err, awaitClients()); err != nil {
		return err
	}
	if x.mover == nil {
		return x.verifyTransactions(ctx)
	}
	if err := x.mover.settle(ctx); err != nil {
		return err
	}
	if err := x.verifyTransactions(ctx); err != nil {
		return err
	}
	return x.takeInventories(ctx)
}

// runFaults injects the faults and heals them. It returns when the writers have also worked on a healthy cluster.
func (x *transactionRun) runFaults(ctx context.Context, faults []Fault) error {
	end := time.Now().Add(x.plan.Duration - x.plan.RecoverAt)
	if err := newNemesis(x.sim).run(ctx, faults); err != nil {
		return err
	}
	if err := x.heal(ctx); err != nil {
		return err
	}
	x.h.Healed(closeWithin)
	return pause.For(ctx, max(time.Until(end), 300*time.Millisecond))
}

// checkRecovered records the ends of the recovered partitions, and lets the old producers try to commit.
func (x *transactionRun) checkRecovered(ctx context.Context) error {
	if err := x.awaitClosedParts(ctx); err != nil {
		return err
	}
	for _, attempt := range x.survivors {
		attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		attempt(attemptCtx)
		cancel()
	}
	return nil
}

// survive registers a producer whose cluster may have been lost.
func (x *transactionRun) survive(attempt func(context.Context)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.survivors = append(x.survivors, attempt)
}

// writing reports whether a writer continues.
func (x *transactionRun) writing(ctx context.Context) bool {
	return !x.stopWriters.Load() && ctx.Err() == nil
}

// randomWrites returns the writes of a transaction, as one batch for each of up to three partitions.
func randomWrites(r *rand.Rand, name string) (batches [][]history.Write) {
	for i, at := range r.Perm(len(writerPartitions))[:1+r.IntN(len(writerPartitions))] {
		batch := make([]history.Write, 1+r.IntN(2))
		for j := range batch {
			batch[j] = history.Write{Partition: writerPartitions[at], Key: fmt.Sprint("k", r.IntN(6)), Value: fmt.Sprintf("%s.%d%d", name, i, j)}
		}
		batches = append(batches, batch)
	}
	return batches
}

// think pauses a client between two operations.
func think(ctx context.Context, r *rand.Rand, average time.Duration) {
	_ = pause.For(ctx, time.Duration(r.Int64N(int64(2*average))))
}
