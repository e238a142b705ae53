package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// loadRecords and loadValueBytes define the size of each batch that a countedLoad writes.
	loadRecords    = 3
	loadValueBytes = 100
	// loadMaxReadRecords is the maximum number of records that a countedLoad reads per request.
	loadMaxReadRecords = 5
	// archiveRecords is the number of records that workload.readHistory writes.
	archiveRecords = 5
	// archiveRecordBytes is the size of each of those records.
	archiveRecordBytes = 500_000
	// cacheReadsPerSegment is how often the first read of a segment uses the cache: for the index and for the batches.
	cacheReadsPerSegment = 2
)

// tally counts requests on the client side. It treats the outcome of failed and in-flight requests as unknown. A tally
// is safe for concurrent use.
type tally struct {
	mu          sync.Mutex
	started, ok int
	records     int           // records returned by successful requests
	spent       time.Duration // total duration of finished requests
	startTimes  map[int]time.Time
}

// do runs and counts one request. The call function returns the number of records that it wrote or read.
func (c *tally) do(ctx context.Context, call func(context.Context) (int, error)) error {
	c.mu.Lock()
	id := c.started
	c.started++
	if c.startTimes == nil {
		c.startTimes = make(map[int]time.Time)
	}
	c.startTimes[id] = time.Now()
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	records, err := call(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spent += time.Since(c.startTimes[id])
	delete(c.startTimes, id)
	if err == nil {
		c.ok++
		c.records += records
	}
	return err
}

// succeeded returns the number of successful requests.
func (c *tally) succeeded() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ok
}

// total returns the number of requests that were started.
func (c *tally) total() float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return float64(c.started)
}

// maxFailed returns an upper bound for the number of failed requests. It includes the requests that are still in
// flight.
func (c *tally) maxFailed() float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return float64(c.started - c.ok)
}

// maxServed returns an upper bound for the number of records that the nodes sent, given the maximum per request.
func (c *tally) maxServed(maxPerRequest int) float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return float64(c.records + (c.started-c.ok)*maxPerRequest)
}

// seconds returns the total duration of all requests so far.
func (c *tally) seconds() float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.spent
	for _, start := range c.startTimes {
		all += time.Since(start)
	}
	return all.Seconds()
}

// countedLoad is a background load that keeps increasing every counter metric and counts its own requests. It sends
// requests to all nodes in round-robin order, including nodes that are down.
type countedLoad struct {
	w         *workload
	survivors []*harness.Node // nodes that have a replica and are never killed

	writes, reads, history, invalidWrites, invalidReads tally // the last two count requests that are meant to fail

	keysBefore    map[string]bool // keys of the segment objects that were sent to S3 before the load started
	objectsBefore int             // number of segment objects in S3 before the load started
	cancel        context.CancelFunc
	running       sync.WaitGroup
}

// startLoad starts a countedLoad on a new topic.
func (w *workload) startLoad() *countedLoad {
	w.t.Helper()
	w.c.CreateTopic("feed", 2, nil)
	w.commit(w.nonReplica, "churn", "feed", 0)
	w.commit(w.nonReplica, "readers", "feed", 0)
	l := &countedLoad{w: w, keysBefore: w.uploadedKeys(), survivors: w.followers()}
	var err error
	l.objectsBefore, err = w.countStoredObjects(w.t.Context())
	require.NoError(w.t, err)
	ctx, cancel := context.WithCancel(w.t.Context())
	l.cancel = cancel
	w.t.Cleanup(l.stop)
	for partition := range int32(2) {
		l.repeat(ctx, 20*time.Millisecond, func(ctx context.Context, i int) { l.write(ctx, partition, i) })
	}
	l.repeat(ctx, 50*time.Millisecond, func(ctx context.Context, i int) {
		if l.writes.succeeded() > 100 { // wait until the offsets that l.read requests exist
			l.read(ctx, i)
		}
	})
	l.repeat(ctx, 200*time.Millisecond, l.readHistory)
	l.repeat(ctx, 100*time.Millisecond, l.sendInvalid)
	l.repeat(ctx, 200*time.Millisecond, l.churn)
	l.repeat(ctx, 5*time.Second, l.failUploads)
	return l
}

// stop stops the load. It is idempotent.
func (l *countedLoad) stop() {
	l.cancel()
	l.running.Wait()
}

// repeat calls f at each tick until ctx is done, passing the iteration number.
func (l *countedLoad) repeat(ctx context.Context, interval time.Duration, f func(context.Context, int)) {
	l.running.Go(func() { repeatEvery(ctx, interval, func(i int) { f(ctx, i) }) })
}

// node returns the node for iteration i, in round-robin order.
func (l *countedLoad) node(i int) *harness.Node { return l.w.c.Nodes[i%len(l.w.c.Nodes)] }

func (l *countedLoad) write(ctx context.Context, partition int32, i int) {
	req := &streamhousev1.ProduceBatchRequest{Topic: "feed", Partition: &partition}
	for range loadRecords {
		req.Records = append(req.Records, &streamhousev1.Record{Value: []byte(strings.Repeat("v", loadValueBytes))})
	}
	if i%50 == 0 {
		req.Acks = streamhousev1.Acks_ACKS_DURABLE // in this test, only acks=durable triggers an upload
	}
	_ = l.writes.do(ctx, func(ctx context.Context) (int, error) {
		_, err := l.node(i).ProduceBatch(ctx, req)
		return loadRecords, err
	})
}

// read reads from the nodes that are never killed. Their replicas do not lag far behind, so these reads never use the
// cache.
func (l *countedLoad) read(ctx context.Context, i int) {
	_ = l.reads.do(ctx, func(ctx context.Context) (int, error) {
		res, err := l.survivors[i%len(l.survivors)].Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "feed", Group: "readers", MaxRecords: loadMaxReadRecords, Offset: int64(i % 50)})
		return len(res.GetRecords()), err
	})
}

// readHistory reads through the cache of the node that has no replica.
func (l *countedLoad) readHistory(ctx context.Context, _ int) {
	_ = l.history.do(ctx, func(ctx context.Context) (int, error) {
		res, err := l.w.nonReplica.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "archive", Group: "auditors", MaxBytes: 8 << 20})
		return len(res.GetRecords()), err
	})
}

// sendInvalid produces to a nonexistent partition and consumes from a nonexistent offset.
func (l *countedLoad) sendInvalid(ctx context.Context, i int) {
	_ = l.invalidWrites.do(ctx, func(ctx context.Context) (int, error) {
		_, err := l.node(i).ProduceBatch(ctx, batchOf("feed", 9, 1))
		return 0, err
	})
	_ = l.invalidReads.do(ctx, func(ctx context.Context) (int, error) {
		_, err := l.node(i).Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "feed", Group: "readers", Offset: 1 << 40})
		return 0, err
	})
}

// churn makes a member join and leave a consumer group. Each of the two steps starts a new group epoch.
func (l *countedLoad) churn(ctx context.Context, i int) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req := &streamhousev1.GroupHeartbeatRequest{Group: "churn", MemberId: fmt.Sprint("m", i), Sequence: 1, Topics: []string{"feed"}, SessionTimeoutMs: 1_000}
	res, err := l.node(i).GroupHeartbeat(ctx, req)
	if err == nil {
		_, _ = l.node(i+1).LeaveGroup(ctx, &streamhousev1.LeaveGroupRequest{Group: "churn", MemberId: req.GetMemberId(), MemberEpoch: res.GetMemberEpoch()})
	}
}

// failUploads makes S3 throttle, reject or drop one upload, depending on the iteration.
func (l *countedLoad) failUploads(_ context.Context, i int) {
	fault := []harness.ProxyFault{{Status: http.StatusServiceUnavailable}, {Status: http.StatusForbidden}, {Drop: true}}[i%3]
	fault.Methods, fault.Key, fault.Times = []string{http.MethodPut}, ".seg", 1
	l.w.c.Proxy.Heal() // clear the previous fault if no upload has triggered it
	l.w.c.Proxy.Inject(fault)
}

// waitProgress waits for a substantial number of additional writes and reads.
func (l *countedLoad) waitProgress() {
	l.w.t.Helper()
	writes, reads := l.writes.succeeded(), l.reads.succeeded()
	harness.Eventually(l.w.t, syncTimeout, "the load makes progress", func(context.Context) error {
		if w, r := l.writes.succeeded()-writes, l.reads.succeeded()-reads; w < 100 || r < 20 {
			return fmt.Errorf("%d writes, %d reads", w, r)
		}
		return nil
	})
}

// waitServing waits until a node responds to requests. If the node has no replica, waitServing also waits for a
// successful read through its cache.
func (l *countedLoad) waitServing(n *harness.Node) {
	l.w.t.Helper()
	harness.Eventually(l.w.t, syncTimeout, n.ID+" serves requests", func(ctx context.Context) error {
		err := l.invalidReads.do(ctx, func(ctx context.Context) (int, error) {
			_, err := n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "feed", Offset: 1 << 40})
			return 0, err
		})
		if reason := harness.Reason(err); reason != "OFFSET_OUT_OF_RANGE" {
			return fmt.Errorf("%s: %w", reason, err)
		}
		return nil
	})
	if n != l.w.nonReplica {
		return
	}
	from := l.history.succeeded()
	harness.Eventually(l.w.t, syncTimeout, n.ID+" reads history", func(context.Context) error {
		if l.history.succeeded() == from {
			return errors.New("no successful read yet")
		}
		return nil
	})
}
