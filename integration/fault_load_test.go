package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

const (
	// loadTopic is written by the Go client's producers. It is read by a consumer group and by one reader per node.
	loadTopic = "orders"
	// batchTopic is written with ProduceBatch RPCs.
	batchTopic = "batches"
	// clientTimeout limits how long clients may take to finish after all faults are healed.
	clientTimeout = 2 * time.Minute
	// maxInconclusive is the fraction of linearizability checks that may be inconclusive.
	maxInconclusive = 0.1
	// maxStaleness is how long an isolated leader may keep serving requests. It is the default --raft-lease-timeout
	// plus a margin for a busy machine.
	maxStaleness = 2 * time.Second
)

// loadConfig configures the clients of a load.
type loadConfig struct {
	// partitions is the number of partitions in loadTopic and in batchTopic.
	partitions int32
	// interval is the time between two writes of a producer to the same partition.
	interval time.Duration
	// shortTimeout adds a producer with a short delivery timeout, so that some records have an unknown outcome.
	shortTimeout bool
	// changeTopics enables the continuous creation and deletion of topics.
	changeTopics bool
}

// load runs clients against a cluster and records their history. It consists of idempotent producers with several
// batches in flight, a consumer group that commits, readers on each node, and optionally topic creations and deletions.
type load struct {
	t       *testing.T
	c       *harness.Cluster
	cfg     loadConfig
	h       *history.History
	ledger  *harness.Ledger
	batches *harness.Producer
	group   *loadGroup
	acked   atomic.Int64

	stopProducers, stopObservers func()

	mu                 sync.Mutex
	ackedWithoutOffset map[string]bool  // guarded by mu; values that were acknowledged without an offset
	outcomes           map[string]int   // guarded by mu; number of records by outcome
	slowest            time.Duration    // guarded by mu; longest time from Produce to its callback
	callbacks          map[string]int64 // guarded by mu; number of callbacks by producer and partition
	firstFailure       error            // guarded by mu; first failure of the producer with the default timeout
}

// newLoad creates loadTopic but starts no clients.
func newLoad(t *testing.T, c *harness.Cluster, cfg loadConfig) *load {
	t.Helper()
	l := &load{t: t, c: c, cfg: cfg, h: history.New(), ackedWithoutOffset: make(map[string]bool), outcomes: make(map[string]int), callbacks: make(map[string]int64)}
	l.h.Lease, l.h.LinearizeTimeout = maxStaleness, 20*time.Second
	c.CreateTopic(loadTopic, cfg.partitions, nil)
	return l
}

// startLoad creates the topics and starts all clients.
func startLoad(t *testing.T, c *harness.Cluster, cfg loadConfig) *load {
	t.Helper()
	l := newLoad(t, c, cfg)
	l.ledger = harness.NewLedger(batchTopic)
	c.CreateTopic(batchTopic, cfg.partitions, nil)
	l.batches = c.StartProducer(l.ledger, harness.ProducerConfig{
		Name: "b", Partitions: cfg.partitions, Interval: 4 * cfg.interval, Window: 5, BatchRecords: 5,
	})
	producers := map[string]client.ProducerConfig{"default-timeout": {}}
	if cfg.shortTimeout {
		producers["short-timeout"] = client.ProducerConfig{DeliveryTimeout: 2 * time.Second}
	}
	var stops []func()
	for name, pc := range producers {
		stops = append(stops, l.produce(name, pc))
	}
	l.stopProducers = func() {
		for _, stop := range stops {
			stop()
		}
		l.batches.Stop(t)
	}
	l.group = startLoadGroup(t, l)
	l.stopObservers = l.startObservers()
	l.waitProducing(len(producers))
	l.waitMore(int64(4 * cfg.partitions))
	return l
}

// waitProducing waits until each producer has had a callback for each partition. Faults must not start earlier, because
// Produce fetches the metadata for a producer's first record, and fails immediately if no node is reachable.
func (l *load) waitProducing(producers int) {
	l.t.Helper()
	harness.Eventually(l.t, syncTimeout, "every producer writes to every partition", func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.callbacks) < producers*int(l.cfg.partitions) {
			return fmt.Errorf("only these have had callbacks: %v", l.callbacks)
		}
		return nil
	})
}

// produce writes numbered records to all partitions until the returned function is called.
func (l *load) produce(name string, cfg client.ProducerConfig) (stop func()) {
	cfg.Partitioner, cfg.BatchBytes = client.Manual, 4<<10
	p, err := client.NewProducer(l.c.Client(client.Config{}), cfg)
	require.NoError(l.t, err)
	ctx, cancel := context.WithCancel(l.t.Context())
	var wg sync.WaitGroup
	for partition := range l.cfg.partitions {
		wg.Go(func() {
			tick := time.NewTicker(l.cfg.interval)
			defer tick.Stop()
			for i := 0; ctx.Err() == nil; i++ {
				if err := l.produceOne(p, name, partition, i); err != nil { //nolint:contextcheck // stopping the load must not cancel buffered records
					l.t.Errorf("%s, partition %d: %v", name, partition, err)
					return
				}
				<-tick.C
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
		closeCtx, cancel := context.WithTimeout(context.WithoutCancel(l.t.Context()), clientTimeout)
		defer cancel()
		if err := p.Close(closeCtx); err != nil && cfg.DeliveryTimeout == 0 {
			l.t.Errorf("close producer %s: %v", name, err)
		}
	}
}

func (l *load) produceOne(p *client.Producer, name string, partition int32, number int) error {
	value := fmt.Sprintf("%s/%d/%d/%s", name, partition, number, strings.Repeat("x", 80))
	op := l.h.Produce(name, history.Partition{Topic: loadTopic, Number: partition}, value)
	start := time.Now()
	return p.Produce(l.t.Context(), &client.Record{Topic: loadTopic, Partition: partition, Value: []byte(value)}, func(r *client.Record, err error) {
		l.recordOutcome(op, name, r, err, time.Since(start))
	})
}

// recordOutcome records the result of a produced record, and checks that callbacks run in order.
func (l *load) recordOutcome(op *history.Produce, name string, r *client.Record, err error, latency time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slowest = max(l.slowest, latency)
	key := fmt.Sprintf("%s/%d", name, r.Partition)
	if wantPrefix := fmt.Sprintf("%s/%d/", key, l.callbacks[key]); !strings.HasPrefix(string(r.Value), wantPrefix) {
		l.t.Errorf("got the callback for %.40q, want the callback for %s", r.Value, wantPrefix)
	}
	l.callbacks[key]++
	switch {
	case err == nil && r.Offset < 0:
		l.ackedWithoutOffset[string(r.Value)] = true
		op.Unknown(errors.New("acknowledged without an offset"))
	case err == nil:
		op.OK(r.Offset)
	case errors.Is(err, client.ErrOutcomeUnknown):
		l.outcomes["unknown"]++
		op.Unknown(err)
	default:
		l.outcomes["rejected"]++
		op.Fail(err)
	}
	if err == nil {
		l.outcomes["acknowledged"]++
		l.acked.Add(1)
	} else if name == "default-timeout" && l.firstFailure == nil {
		l.firstFailure = fmt.Errorf("partition %d: %w", r.Partition, err)
	}
}

// waitMore waits until the Go client's producers have received the given number of additional acknowledgements.
func (l *load) waitMore(more int64) {
	l.t.Helper()
	waitIncrease(l.t, "records", more, l.acked.Load)
}

// finish waits for the cluster to be in sync, stops all clients, reads everything back through each node, and checks
// the history.
func (l *load) finish() {
	l.t.Helper()
	l.c.WaitInSync(syncTimeout)
	l.waitMore(20) // let clients that are in backoff retry
	l.stopProducers()
	l.group.finish()
	l.stopObservers()
	l.c.WaitInSync(syncTimeout)
	violations := l.check()
	l.ledger.Verify(l.t, l.c.Running()...)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t.Logf("%d records acknowledged to the client's producers and %d in batches: %d lost, duplicated, reordered or otherwise wrong; outcomes %v, slowest record %v; %s",
		l.acked.Load(), l.ledger.Acked(), violations, l.outcomes, l.slowest.Round(time.Millisecond), l.group)
}

// totalAcked returns the number of acknowledged records of all clients.
func (l *load) totalAcked() int64 { return l.acked.Load() + l.ledger.Acked() }

// check reads everything back through each running node and checks the history. It returns the number of violations.
func (l *load) check() (violations int) {
	l.t.Helper()
	for _, n := range l.c.Running() {
		l.readBack(n)
	}
	all := l.h.Check()
	for _, v := range all {
		l.t.Error(v)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	searches, inconclusive := l.h.CheckCounts()
	l.t.Logf("outcomes %v, %d of %d linearizability checks inconclusive", l.outcomes, inconclusive, searches)
	require.NoError(l.t, l.firstFailure, "a record with the default delivery timeout was not acknowledged")
	require.LessOrEqual(l.t, float64(inconclusive), maxInconclusive*float64(searches), "too many inconclusive linearizability checks")
	return len(all)
}

// readBack reads all of loadTopic through a node and adds the records to the history.
func (l *load) readBack(n *harness.Node) {
	l.t.Helper()
	ends, err := n.HighWatermarks(l.t.Context(), loadTopic)
	require.NoErrorf(l.t, err, "high watermarks through %s", n.ID)
	for partition, end := range ends {
		var records []history.Record
		err := n.ReadBack(l.t.Context(), loadTopic, partition, end, func(r *consumedRecord) error {
			records = append(records, history.Record{Offset: r.GetOffset(), Value: string(r.GetValue())})
			return nil
		})
		require.NoErrorf(l.t, err, "partition %d through %s", partition, n.ID)
		l.h.ReadBack(n.ID, history.Partition{Topic: loadTopic, Number: partition}, 0, end, records)
		if l.group != nil {
			l.group.requireProcessed(partition, end)
		}
		present := make(map[string]bool, len(records))
		for _, r := range records {
			present[r.Value] = true
		}
		l.mu.Lock()
		for v := range l.ackedWithoutOffset {
			if strings.Split(v, "/")[1] == fmt.Sprint(partition) && !present[v] {
				l.t.Errorf("LOST: %q was acknowledged but is missing on %s", v, n.ID)
			}
		}
		l.mu.Unlock()
	}
}
