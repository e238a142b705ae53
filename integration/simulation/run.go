package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Result is the result of a run.
type Result struct {
	// History ends with the run. Earlier holds the histories that ended with a recovery from the bucket.
	History *history.History
	Earlier []*history.History
	// Mirror is set only by RunMirror.
	Mirror *history.Mirror
	// Queues is set only by RunQueues.
	Queues *history.Queues
	// Rewrites is not set by RunTransactions and RunQueues.
	Rewrites Rewrites
	// Coverage is not set by Run.
	Coverage Coverage
	// Sealing counts the events of sealed history, in all families.
	Sealing Coverage
	// Virtual is the duration of the run on the virtual clock.
	Virtual time.Duration
	// Err is set if the cluster or a client did not recover, or if the run recorded no shard leader.
	Err error
}

// Histories returns all histories of the run, in order.
func (r *Result) Histories() []*history.History { return append(slices.Clone(r.Earlier), r.History) }

const (
	// lease is how long an isolated leader may continue to serve reads. It is twice the Raft leader lease.
	lease = time.Second
	// recoveryTimeout limits how long a healed cluster may take to serve requests again.
	recoveryTimeout = 90 * time.Second
	// These are the producers' delivery timeouts. A fault can outlast the short one, but not the long one.
	shortDeliveryTimeout = 3 * time.Second
	longDeliveryTimeout  = 2 * time.Minute
)

// sim is the state of one run.
type sim struct {
	plan    Plan
	flags   map[string]string // node flags in addition to the simulation's defaults
	c       *cluster.Cluster
	h       *history.History
	trace   *Trace
	clients []*nodeClient
	stop    atomic.Bool // tells the workload to stop

	earlier []*history.History // the histories that ended with a recovery
	// withCleanup adds the cleaned topics and their clients, and the comparison of the manifest with the bucket.
	withCleanup bool
	keptObjects sync.Map    // the names from keepForOperator
	oldDisks    atomic.Bool // set if a script has started the cluster from old disks
	sealing     sealing

	// withTransactions adds Kafka listeners, and replaces the topics with those of a transaction run.
	withTransactions bool
	// aim, if set, is called when a fault is due. It may delay the fault and choose its nodes.
	aim     func(context.Context, *Fault)
	leaders sync.Map // the id of the node that last became the leader, by Raft group

	// minAcked is the number of acknowledged operations before which the workload does not stop.
	minAcked int
	// One in durableOneIn writes to the cleaned topics uses acks=durable.
	durableOneIn int
	// mover is set only in the runs of a MovePlan, a MirrorPlan or a QueuePlan.
	mover *mover

	// nodes is the size of the cluster. sourceOf is set if it is the source of a mirror.
	nodes    int
	sourceOf *cluster.Cluster
	// onRecovery, if set, is called after a recovery from the bucket and before the nodes start.
	onRecovery func(lost, recovered *fsm.View)
	// reusesOffsets makes a recovery leave no offset gaps.
	reusesOffsets bool
	// crashLock serializes the crashes of a bubble. It is a channel because a goroutine that waits for a mutex blocks the
	// virtual clock.
	crashLock chan struct{}
}

// Run executes a plan in the caller's synctest bubble, and stores the nodes' files in dir. It returns after all of its
// goroutines have exited.
func Run(plan Plan, dir string, trace *Trace) *Result {
	return newLogRun(plan, trace).executeLogRun(dir)
}

func newLogRun(plan Plan, trace *Trace) *sim {
	s := newSim(plan, trace)
	s.withCleanup, s.h.UnlistedLimit = true, unlistedLimit
	flags := mergeFlags(plan)
	if plan.Seals() && s.flags == nil { // otherwise the local logs would serve most reads
		maps.Copy(flags, truncationFlags())
	}
	maps.Copy(flags, s.flags)
	s.flags = flags
	return s
}

func (s *sim) executeLogRun(dir string) *Result {
	result := s.execute(dir, s.runWorkloadAndVerify)
	if result.Err == nil {
		result.Rewrites, result.Err = s.countRewrites()
	}
	return result
}

func (s *sim) runWorkloadAndVerify(ctx context.Context) error {
	if err := s.runWorkload(ctx); err != nil {
		return err
	}
	return s.verify(ctx)
}

func newSim(plan Plan, trace *Trace) *sim {
	s := &sim{plan: plan, h: history.New(), trace: trace, minAcked: minAcked, durableOneIn: 10, nodes: nodes, crashLock: make(chan struct{}, 1)}
	s.h.Lease, s.sealing.coverage = lease, make(Coverage)
	if plan.CorruptsObjects() {
		s.flags = scrubFlags()
	}
	if plan.LogRetainAge > 0 { // retain enough bytes that only the age truncates the logs
		s.flags = map[string]string{"log-retain-age": plan.LogRetainAge.String(), retainFlag: "1MiB"}
	}
	return s
}

// retainFlag is the flag that sets how many bytes a node retains in its local log.
const retainFlag = "log-retain-bytes"

// truncationFlags returns flags that make nodes drop uploaded records quickly, so that they read from the bucket.
func truncationFlags() map[string]string {
	return map[string]string{retainFlag: "0B", "checkpoint-bytes": "4KiB", "tail-bytes": "0B"}
}

// scrubFlags returns flags that make nodes scrub their objects continuously, and retain enough log to repair them.
func scrubFlags() map[string]string {
	return map[string]string{"scrub-interval": "2s", "scrub-bytes-per-second": "256MiB", retainFlag: "64MiB"}
}

// forceObjectReads gives the nodes time to repair corrupt objects, and then makes them truncate their logs. From then
// on, uploaded records are read from the object store. The nodes must run with scrubFlags.
func (s *sim) forceObjectReads(ctx context.Context) error {
	// Only a later read can tell whether an object that is still corrupt has lost any records.
	if err := s.awaitObjectRepairs(ctx); err != nil {
		s.trace.Event("run", "%v", err)
	}
	s.trace.Event("run", "restarting the nodes to truncate their logs")
	s.flags[retainFlag], s.flags["checkpoint-bytes"] = "0B", "1KiB"
	faults := newNemesis(s)
	for i := range s.c.Nodes {
		if err := errors.Join(faults.restart(ctx, &Fault{Kind: Restart, Node: i}), s.awaitRecovery(ctx)); err != nil {
			return err
		}
	}
	return pause.For(ctx, 5*time.Second) // wait for checkpoints
}

// execute starts a cluster, creates the topic and runs a script. It returns after all of its goroutines have exited.
func (s *sim) execute(dir string, script func(context.Context) error) *Result {
	trace := s.trace
	var leaderRecorded atomic.Bool
	trace.begin(func(group, node string, term uint64) {
		if strings.HasPrefix(node, cluster.SourcePrefix) {
			return
		}
		leaderRecorded.Store(true)
		s.leaders.Store(group, node)
		if !s.oldDisks.Load() { // old disks repeat the terms that followed their copy
			s.h.Leader(group, node, term)
		}
	})
	trace.Event("plan", "%s", s.plan)
	started := time.Now()
	err := s.run(dir, script)
	// The trace detects shard leaders by a log message. If that message were reworded, the check for two leaders in one
	// term would have no input and would always pass.
	if err == nil && !leaderRecorded.Load() {
		err = fmt.Errorf("no shard leader was recorded: no log line matches `%s`", becameLeaderLine)
	}
	if err != nil {
		trace.Event("run", "failed: %v", err)
	}
	took := time.Since(started)
	// The virtual clock stops when the caller returns, so first let the remaining memberlist and gRPC goroutines time
	// out and exit.
	_ = pause.For(context.Background(), time.Minute)
	trace.finish()
	return &Result{History: s.h, Earlier: s.earlier, Sealing: s.sealingCoverage(), Virtual: took, Err: err}
}

// rand returns a random number generator for one client or step of the run. Each stream number gives an independent
// sequence.
func (s *sim) rand(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(s.plan.Seed, 1000+stream)) }

// pickShard returns the shard that a random number selects.
func (s *sim) pickShard(random uint64) uint32 {
	numbers := s.c.Metadata().ShardNumbers()
	return numbers[random%uint64(len(numbers))]
}

// leaderOf returns the index of the node that last became the leader of a shard, or -1.
func (s *sim) leaderOf(shard uint32) int {
	leader, _ := s.leaders.Load(fmt.Sprintf("shard-%d", shard))
	return slices.IndexFunc(s.c.Nodes, func(n *cluster.Node) bool { return n.ID == leader })
}

func (s *sim) stopping(ctx context.Context) bool { return s.stop.Load() || ctx.Err() != nil }

func (s *sim) run(dir string, script func(context.Context) error) (err error) {
	cfg := cluster.Config{Dir: dir, Nodes: s.nodes, Seed: s.plan.Seed, Logs: s.trace.logs, Flags: s.flags, Kafka: s.withTransactions, SourceOf: s.sourceOf}
	if s.plan.SmallUploads && s.withTransactions {
		cfg.UploadJitter = time.Second // these clients write too little to outpace a fast store
	}
	cfg.Kafka = cfg.Kafka || s.plan.Seals() // only a Kafka client can delete records
	var interceptors []grpc.UnaryClientInterceptor
	if s.mover != nil {
		cfg.Kafka, cfg.Intercept, interceptors = true, s.mover.intercept, append(interceptors, s.inspectResponse)
	}
	if s.c, err = cluster.Start(context.Background(), cfg); err != nil {
		return err
	}
	defer func() {
		for _, nc := range s.clients {
			err = errors.Join(err, nc.conn.Close())
		}
		if closeErr := s.c.Close(); closeErr != nil {
			s.trace.Event("run", "failed to stop the cluster cleanly: %v", closeErr)
		}
	}()
	for i, n := range s.c.Nodes {
		nc, err := newNodeClient(s.c, n, 10+i, interceptors...)
		if err != nil {
			return err
		}
		s.clients = append(s.clients, nc)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if err := s.prepare(ctx); err != nil {
		return err
	}
	if s.mover != nil {
		return s.mover.run(ctx, func(ctx context.Context) error { return s.withSealing(ctx, script) })
	}
	return s.withSealing(ctx, script)
}

// prepare waits until the cluster is healthy, and creates the topic.
func (s *sim) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err := retry(ctx, s.checkHealthy); err != nil {
		return fmt.Errorf("the cluster did not become healthy: %w", err)
	}
	if s.withTransactions {
		return s.createTransactionTopics(ctx)
	}
	_, err := s.clients[0].CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: topic, Partitions: partitions})
	if err != nil {
		return fmt.Errorf("create the topic: %w", err)
	}
	s.trace.Event("run", "the cluster is healthy")
	if s.withCleanup {
		return s.createCleanedTopics(ctx)
	}
	return nil
}

// checkHealthy returns nil if all nodes are ready, and every Raft group has a leader and a voter on each node.
func (s *sim) checkHealthy(ctx context.Context) error {
	if err := s.c.Ready(ctx); err != nil {
		return err
	}
	resp, err := s.clients[0].cluster.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
	if err != nil {
		return err
	}
	// A node whose metadata replica was replaced can be ready before that replica votes. The loss of another node would
	// then leave the metadata group without a majority.
	for _, n := range resp.GetNodes() {
		if n.GetMetadataRole() != "voter" {
			return fmt.Errorf("%s is not a voter of the metadata group", n.GetNodeId())
		}
	}
	if voters := int(resp.GetMetadataVoters()); voters != s.nodes {
		return fmt.Errorf("the metadata group has %d voters; expected %d", voters, s.nodes)
	}
	if len(resp.GetShards()) == 0 {
		return errors.New("no shards yet")
	}
	for _, sh := range resp.GetShards() {
		voters := 0
		for _, r := range sh.GetReplicas() {
			if r.GetRole() == "voter" {
				voters++
			}
		}
		if voters != s.nodes || len(sh.GetReplicas()) != s.nodes || sh.GetLeader() == "" {
			return fmt.Errorf("shard %d has leader %q, %d replicas and %d voters", sh.GetShard(), sh.GetLeader(), len(sh.GetReplicas()), voters)
		}
	}
	return nil
}

// clientGroup runs clients concurrently and collects their errors.
type clientGroup struct {
	wg   sync.WaitGroup
	mu   sync.Mutex
	errs []error // guarded by mu
}

func (g *clientGroup) run(name string, f func() error) {
	g.wg.Go(func() {
		if err := f(); err != nil {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.errs = append(g.errs, fmt.Errorf("%s: %w", name, err))
		}
	})
}

func (g *clientGroup) await() error {
	g.wg.Wait()
	return errors.Join(g.errs...)
}

// startClients starts the workload, and returns a function that waits for the clients to stop.
func (s *sim) startClients(ctx context.Context) (await func() error) {
	var clients clientGroup
	run := clients.run
	run("producer a", func() error { return s.produce(ctx, s.inEpoch("a"), 20, longDeliveryTimeout) })
	run("producer b", func() error { return s.produce(ctx, s.inEpoch("b"), 21, shortDeliveryTimeout) })
	run("producer without an id", func() error { s.produceWithoutID(ctx, s.clients[s.plan.Seed%nodes], 22); return nil })
	for i, nc := range s.clients {
		run("reader "+nc.node, func() error { s.read(ctx, nc, 30+i); return nil })
	}
	run("member m1", func() error { return s.consume(ctx, "m1", 40) })
	run("member m2", func() error { return s.consume(ctx, "m2", 41) })
	run("offsets", func() error { s.watchOffsets(ctx, s.clients); return nil })
	run("topics 1", func() error { s.changeTopics(ctx, s.clients[0], 50); return nil })
	run("topics 2", func() error { s.changeTopics(ctx, s.clients[1+s.plan.Seed%2], 51); return nil })
	if s.withCleanup {
		for i, p := range cleanedPartitions(cleanedTopics...) {
			run("writer of "+p.String(), func() error { return s.writeCleaned(ctx, p, uint64(60+i)) })
		}
		for i, nc := range s.clients {
			run("scanner "+nc.node, func() error { return s.scanRepeatedly(ctx, nc, uint64(70+i)) })
		}
	}
	if s.mover != nil {
		s.mover.startClients(ctx, &clients)
	}
	return clients.await
}

// runWorkload runs the workload while it injects the plan's faults. It then heals the cluster and waits for the clients
// to stop.
func (s *sim) runWorkload(ctx context.Context) error {
	before, faults := s.plan.splitFaults()
	if s.plan.RecoverAt > 0 {
		if err := s.runUntilRecovery(ctx, before, s.startClients); err != nil {
			return err
		}
	}
	awaitClients := s.startClients(ctx)
	started := time.Now().Add(-s.plan.RecoverAt)
	err := newNemesis(s).run(ctx, faults)
	if err == nil {
		err = s.heal(ctx)
	}
	for err == nil && (time.Since(started) < s.plan.Duration || s.h.Acked() < s.minAcked) {
		if time.Since(started) > s.plan.Duration+recoveryTimeout {
			err = fmt.Errorf("only %d operations were acknowledged, although all faults are healed", s.h.Acked())
			break
		}
		_ = pause.For(ctx, 100*time.Millisecond)
	}
	s.stop.Store(true)
	return errors.Join(awaitClients(), err)
}

// start starts a node unless it is already running.
func (s *sim) start(ctx context.Context, n *cluster.Node) error {
	if n.Up() {
		return nil // another fault has already started it
	}
	if _, err := n.Exited(); errors.Is(err, recovery.ErrBehindBucket) && !s.oldDisks.Load() {
		return fmt.Errorf("%s has mistaken its disk for an old one: %w", n.ID, err)
	}
	if err := n.Start(ctx); err != nil && !n.Up() {
		return fmt.Errorf("start %s: %w", n.ID, err)
	}
	s.h.Restarted(n.ID)
	s.trace.Event(n.ID, "started")
	return nil
}

// heal ends all faults, starts the nodes that are down, and waits until the cluster is healthy.
func (s *sim) heal(ctx context.Context) error {
	s.c.Net.Heal()
	s.c.Bucket.Set(cluster.HealthyBucket)
	s.trace.Event("run", "all faults are healed")
	if err := s.awaitRecovery(ctx); err != nil || s.mover == nil {
		return err
	}
	return s.mover.checkHealed(ctx)
}

// errNoRecovery means that the cluster did not become healthy after all faults were healed.
var errNoRecovery = errors.New("the cluster did not recover")

// awaitRecovery starts the nodes that are down, and waits until the cluster is healthy.
func (s *sim) awaitRecovery(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	err := retry(ctx, func(ctx context.Context) error {
		for _, n := range s.c.Nodes {
			if ended, err := n.Exited(); ended {
				s.trace.Event(n.ID, "exited: %v", err)
			}
			if err := s.start(ctx, n); err != nil {
				return err
			}
			n.SetDisk(cluster.HealthyDisk)
		}
		return s.checkHealthy(ctx)
	})
	if err != nil {
		return fmt.Errorf("%w within %s: %w", errNoRecovery, recoveryTimeout, err)
	}
	s.trace.Event("run", "the cluster is healthy again")
	return nil
}

// verify reads all data back through every node twice: immediately, and again after the data has been uploaded.
func (s *sim) verify(ctx context.Context) error {
	if s.mover != nil {
		if err := s.mover.settle(ctx); err != nil {
			return err
		}
	}
	if s.plan.CorruptsObjects() {
		if err := s.forceObjectReads(ctx); err != nil {
			return err
		}
	}
	if s.plan.PowerCutAtEnd {
		if err := newNemesis(s).crashAll(disk.LoseAll); err != nil {
			return err
		}
		if err := s.awaitRecovery(ctx); err != nil {
			return err
		}
	}
	if err := s.readAllBack(ctx); err != nil {
		return err
	}
	if s.withCleanup && s.mover == nil { // a move run is too short to be sure that a rewrite is due
		if err := s.awaitRewrites(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(s.awaitSealing(ctx), s.awaitUploads(ctx)); err != nil {
		return err
	}
	return s.readAllBack(ctx)
}

// awaitUploads waits for several upload intervals.
func (s *sim) awaitUploads(ctx context.Context) error {
	if s.withCleanup {
		return s.takeInventories(ctx)
	}
	return pause.For(ctx, 8*time.Second)
}

// readAllBack reads all records and committed offsets through every node.
func (s *sim) readAllBack(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for _, nc := range s.clients {
		if err := s.readBack(ctx, nc); err != nil {
			return fmt.Errorf("read back: %w", err)
		}
		if err := retry(ctx, func(ctx context.Context) error { return s.fetchCommitted(ctx, nc) }); err != nil {
			return fmt.Errorf("fetch committed offsets from node %s: %w", nc.node, err)
		}
		if s.withCleanup {
			if err := s.scanBack(ctx, nc); err != nil {
				return fmt.Errorf("read back: %w", err)
			}
		}
	}
	return nil
}
