//go:build nightly && linux

package applications_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	killInterval = 5 * time.Second
	// inputKeys is the number of distinct keys in the topic "input". The key of a number is its remainder.
	inputKeys = 1000
)

// load is a number of records that are written evenly over a duration.
type load struct {
	records  int
	duration time.Duration
}

var shortLoad = load{records: 30_000, duration: 30 * time.Second}

// longLoad returns a million records in ten minutes, unless the environment overrides these values.
func longLoad(t *testing.T) load {
	t.Helper()
	records, err := strconv.Atoi(cmp.Or(os.Getenv("STREAMHOUSE_EXACTLY_ONCE_RECORDS"), "1000000"))
	require.NoError(t, err)
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("STREAMHOUSE_EXACTLY_ONCE_DURATION"), "10m"))
	require.NoError(t, err)
	return load{records: records, duration: duration}
}

// exactlyOnceApp is an application that copies numbers from its source to the topic "output" in transactions.
type exactlyOnceApp struct {
	workers int
	// start starts or restarts a worker.
	start func(worker int) *harness.Process
	// write adds the numbers from first up to end to the source, each once.
	write       func(ctx context.Context, first, end int) error
	parseNumber func(value []byte) (int, error)
	// group is the consumer group that reads the topic "input", if there is one.
	group string
	// transactionTimeout is the application's default.
	transactionTimeout time.Duration
}

func startRelayCluster(t *testing.T) *cluster {
	t.Helper()
	c := startCluster(t)
	c.CreateTopic("input", partitions, nil)
	c.CreateTopic("output", partitions, nil)
	return c
}

// produceInput returns the write function of an application that reads the topic "input".
func produceInput(t *testing.T, c *cluster) func(context.Context, int, int) error {
	t.Helper()
	producer := newClient(t, c.addrs, kgo.DefaultProduceTopic("input"), kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF())
	return func(ctx context.Context, first, end int) error {
		var records []*kgo.Record
		for number := first; number < end; number++ {
			records = append(records, kgo.KeyStringRecord(strconv.Itoa(number%inputKeys), strconv.Itoa(number)))
		}
		return producer.ProduceSync(ctx, records...).FirstErr()
	}
}

// runExactlyOnce feeds an application during a rolling restart, and then while a node or a worker is killed every five
// seconds. Each number must reach the output exactly once, and no transaction may stay open for long after its timeout.
func (c *cluster) runExactlyOnce(t *testing.T, l load, app exactlyOnceApp) {
	t.Helper()
	workers := make([]*harness.Process, app.workers)
	for i := range workers {
		workers[i] = app.start(i)
	}
	var background sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer background.Wait()
	defer stop()
	live := newTally(t, c, app, l.records)
	background.Go(func() {
		for ctx.Err() == nil {
			live.poll(ctx)
		}
	})
	waitOutput := func(count int) {
		// A worker may first have to wait for a transaction of its predecessor to time out.
		harness.Eventually(t, 2*timeout, "the application writes its output", func(context.Context) error {
			requireHealthy(t, workers)
			if got := int(live.distinct.Load()); got < count {
				return fmt.Errorf("%d of %d numbers have arrived", got, count)
			}
			return nil
		})
	}
	written := 0
	copyRecord := func() {
		require.Less(t, written, l.records, "the load has too few records")
		require.NoError(t, app.write(ctx, written, written+1))
		written++
		waitOutput(written)
	}
	copyRecord()
	for _, w := range workers {
		requireLoopbackListeners(t, w)
	}
	c.restartWithoutFindings(t, copyRecord)

	c.CreateTopic(abandonedTopic, partitions, nil)
	output, abandoned := newOpenTransactions(t, c, "output", app.transactionTimeout), newOpenTransactions(t, c, abandonedTopic, abandonedTimeout)
	fed := make(chan struct{})
	background.Go(func() { output.watch(ctx) })
	background.Go(func() { abandoned.watch(ctx) })
	background.Go(func() { c.abandonTransactions(ctx, t, fed) })
	background.Go(func() {
		defer close(fed)
		if err := l.feed(ctx, app, written); ctx.Err() == nil {
			assert.NoError(t, err, "write to the application's source")
		}
	})
	nodeKills, workerKills := c.killUntil(t, fed, app, workers, live)
	duringKills := live.distinct.Load()

	c.WaitInSync(timeout)
	waitOutput(l.records)
	if app.group != "" {
		c.waitCommitted(t, app.group, "input", l.records)
	}
	abandoned.waitNone()
	ends := output.waitNone()
	stop()
	background.Wait()

	// A new reader verifies what is stored, including any duplicates after the last number.
	final := newTally(t, c, app, l.records)
	final.readTo(ends)
	require.EqualValues(t, l.records, final.distinct.Load(), "numbers in the output")
	require.Positive(t, abandoned.longest, "no abandoned transaction was observed")
	t.Logf("%d records in %v, each with one output; %d arrived during %d node kills and %d worker kills", l.records, l.duration, duringKills, nodeKills, workerKills)
	t.Logf("the longest open transaction: %v in the output (timeout %v), %v when abandoned (timeout %v)",
		output.longest.Round(time.Second), app.transactionTimeout, abandoned.longest.Round(time.Second), abandonedTimeout)
}

// feed writes the numbers from first on at an even pace.
func (l load) feed(ctx context.Context, app exactlyOnceApp, first int) error {
	start := time.Now()
	for next := first; next < l.records; {
		if err := pause.For(ctx, 50*time.Millisecond); err != nil {
			return err
		}
		due := max(next, min(l.records, int(float64(l.records)*time.Since(start).Seconds()/l.duration.Seconds())))
		if err := app.write(ctx, next, due); err != nil {
			return err
		}
		next = due
	}
	return nil
}

// killUntil kills and restarts a worker and a node alternately until done is closed. If nothing was committed since the
// last worker was killed, a node takes the worker's turn. Otherwise a slow machine would only test the start of JVMs.
func (c *cluster) killUntil(t *testing.T, done <-chan struct{}, app exactlyOnceApp, workers []*harness.Process, live *tally) (nodeKills, workerKills int) {
	t.Helper()
	ticker := time.NewTicker(killInterval)
	defer ticker.Stop()
	workersTurn, outputAtKill := true, int64(0)
	for {
		select {
		case <-done:
			require.Positive(t, nodeKills, "the run is too short to kill a node")
			return nodeKills, workerKills
		case <-ticker.C:
		}
		requireHealthy(t, workers)
		if output := live.distinct.Load(); workersTurn && output > outputAtKill {
			i := workerKills % len(workers)
			workers[i].Kill()
			workers[i] = app.start(i)
			workerKills, workersTurn, outputAtKill = workerKills+1, false, output
			continue
		}
		n := c.Nodes[nodeKills%len(c.Nodes)]
		require.True(t, n.Running(), "%s has exited", n.ID)
		n.Kill()
		n.Start()
		nodeKills, workersTurn = nodeKills+1, true
	}
}

// requireHealthy ends the test if a worker has exited or a background check has failed.
func requireHealthy(t *testing.T, workers []*harness.Process) {
	t.Helper()
	for i, w := range workers {
		require.True(t, w.Running(), "worker %d has exited", i)
	}
	if t.Failed() {
		t.FailNow()
	}
}

// tally reads the committed records of the topic "output", and fails the test if one is invalid or a duplicate.
type tally struct {
	t           *testing.T
	client      *kgo.Client
	parseNumber func(value []byte) (int, error)
	seen        []bool
	distinct    atomic.Int64
	// next is the offset after the last record or marker that was read from each partition.
	next [partitions]int64
}

func newTally(t *testing.T, c *cluster, app exactlyOnceApp, records int) *tally {
	t.Helper()
	return &tally{
		t: t, parseNumber: app.parseNumber, seen: make([]bool, records),
		client: newClient(t, c.addrs, kgo.ConsumeTopics("output"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords()),
	}
}

func (y *tally) poll(ctx context.Context) {
	y.client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
		y.next[r.Partition] = r.Offset + 1
		if r.Attrs.IsControl() {
			return
		}
		if err := y.add(r.Value); err != nil && !y.t.Failed() {
			y.t.Errorf("offset %d of partition %d, from producer %d with epoch %d: %v", r.Offset, r.Partition, r.ProducerID, r.ProducerEpoch, err)
		}
	})
}

func (y *tally) add(value []byte) error {
	number, err := y.parseNumber(value)
	switch {
	case err != nil:
		return err
	case number < 0 || number >= len(y.seen):
		return fmt.Errorf("the number %d was never written", number)
	case y.seen[number]:
		return fmt.Errorf("the number %d is a duplicate", number)
	}
	y.seen[number] = true
	y.distinct.Add(1)
	return nil
}

// readTo reads each partition up to the given offset.
func (y *tally) readTo(ends [partitions]int64) {
	ctx, cancel := context.WithTimeout(y.t.Context(), timeout)
	defer cancel()
	for partition, end := range ends {
		for y.next[partition] < end {
			require.NoError(y.t, ctx.Err(), "the reader is at %v; the ends are %v", y.next, ends)
			y.poll(ctx)
		}
	}
}
