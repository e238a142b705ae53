package benchmarks

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// jobsPerReceive is the default of max.poll.records.
	jobsPerReceive = 500
	// tailFillRecords of 1 KiB are twice the default of --tail-bytes, which the shards share unequally.
	tailFillRecords = 512 << 10
)

// defaultQueue is a native queue with default configs, and a topic with the same name.
type defaultQueue struct {
	*system

	queue    string
	producer *kgo.Client
}

func newDefaultQueue(b *testing.B, binary string, codec kgo.CompressionCodec) *defaultQueue {
	b.Helper()
	q := &defaultQueue{system: startStreamHouse(b, setup{binary: binary}), queue: topicNames(1)[0]}
	q.producer = kafkaClient(b, q.addrs, kgo.DefaultProduceTopic(q.queue), kgo.ProducerBatchCompression(codec),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	createKafkaTopic(b, q.producer, q.queue, queuePartitions)
	_, err := q.service(0).CreateQueue(b.Context(), &streamhousev1.CreateQueueRequest{Name: q.queue, Topics: []string{q.queue}})
	require.NoError(b, err)
	return q
}

func (q *defaultQueue) service(worker int) streamhousev1.QueueServiceClient {
	return streamhousev1.NewQueueServiceClient(q.cluster.Nodes[worker%len(q.cluster.Nodes)].Conn)
}

// write writes jobs of about 100 bytes.
func (q *defaultQueue) write(b *testing.B, jobs int) {
	b.Helper()
	const format = `{"id":%d,"template":"order-confirmation","to":"customer-%d@example.com","locale":"en-US"}`
	firstErr := kgo.AbortingFirstErrPromise(q.producer)
	for i := range jobs {
		q.producer.Produce(b.Context(), &kgo.Record{Value: fmt.Appendf(nil, format, i, i*7919%100_000)}, firstErr.Promise())
	}
	require.NoError(b, firstErr.Err())
}

// drain settles a number of jobs with queueConsumers workers.
func (q *defaultQueue) drain(b *testing.B, jobs int, action streamhousev1.SettleAction) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
	defer cancel()
	workers, ctx := errgroup.WithContext(ctx)
	var settled atomic.Int64
	for i := range queueConsumers {
		workers.Go(func() error {
			for settled.Load() < int64(jobs) {
				n, err := q.settleNext(ctx, q.service(i), action)
				if err != nil {
					return err
				}
				settled.Add(n)
			}
			return nil
		})
	}
	require.NoError(b, workers.Wait())
}

// settleNext returns how many jobs it has settled. Its wait is short, because the last one is part of the measurement.
func (q *defaultQueue) settleNext(
	ctx context.Context, service streamhousev1.QueueServiceClient, action streamhousev1.SettleAction,
) (n int64, _ error) {
	received, err := service.Receive(ctx, &streamhousev1.ReceiveRequest{Queue: q.queue, MaxRecords: jobsPerReceive, MaxWaitMs: 10})
	if len(received.GetDeliveries()) == 0 {
		return 0, err
	}
	req := &streamhousev1.SettleRequest{Queue: q.queue}
	for _, d := range received.GetDeliveries() {
		req.Settlements = append(req.Settlements, &streamhousev1.Settlement{Receipt: d.GetReceipt(), Action: action})
	}
	res, err := service.Settle(ctx, req)
	for _, r := range res.GetResults() {
		if r.GetError() == nil { // Any other job is delivered again.
			n++
		}
	}
	return n, err
}

// compareDrainWithRelease compares the rate at which workers accept a backlog, and the CPU time of the nodes.
func compareDrainWithRelease(b *testing.B, baseline string) {
	b.Helper()
	jobs := fullOrShort(200_000, 2000)
	side := func(binary string) func() [2]float64 {
		// A queue with delays must look into the batches, which costs more if they are compressed.
		q := newDefaultQueue(b, binary, kgo.SnappyCompression())
		round := func() [2]float64 {
			q.write(b, jobs)
			cpu, start := cpuSeconds(b, q.cluster), time.Now()
			q.drain(b, jobs, streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT)
			return [2]float64{float64(jobs) / time.Since(start).Seconds(), (cpuSeconds(b, q.cluster) - cpu) / float64(jobs) * 1e6}
		}
		round() // New clients must first discover the leaders.
		return round
	}
	rounds := interleave(b, 20, side(""), side(baseline))
	for i, column := range []struct{ label, unit string }{{"", "jobs/s"}, {", CPU time of all nodes", "µs/job"}} {
		var ours, theirs []float64
		for round := range rounds[0] {
			ours, theirs = append(ours, rounds[0][round][i]), append(theirs, rounds[1][round][i])
		}
		addRatio(b, "baseline: draining a default queue"+column.label, column.unit, nil, ours, theirs)
		logPairedRatio(b, ours, theirs)
	}
}

// compareFailedJobsWithRelease measures what a million rejected jobs add to the heap of a node.
func compareFailedJobsWithRelease(b *testing.B, baseline string) {
	b.Helper()
	for b.Loop() {
		theirMiB, theirRate := failJobs(b, baseline)
		ourMiB, ourRate := failJobs(b, "")
		const label = "a million failed jobs: growth of the live heap, worst node"
		checkResult(b, label, ourMiB, "MiB", atMost(16))
		checkResult(b, label+" of the baseline", theirMiB, "MiB", nil)
		addRatio(b, "baseline, which writes no letters: rejecting jobs", "jobs/s", nil, []float64{ourRate}, []float64{theirRate})
	}
}

// settledHeaps returns the live heap of each node in MiB, without the cache of the bucket. It first fills the tail with
// other records, because that cache has a fixed size, and would otherwise count for whichever records came last.
func (q *defaultQueue) settledHeaps(b *testing.B) []float64 {
	b.Helper()
	dataset{topicNames(1)[0], systemPartitions, fullOrShort[int64](tailFillRecords, 100)}.load(b, q.addrs)
	quiesce(b, q.cluster)
	mib := slices.Repeat([]float64{math.Inf(1)}, len(q.cluster.Nodes))
	for range fullOrShort(4, 1) { // Further collections empty the pools, and miss the buffers of an upload.
		sleep(b.Context(), fullOrShort(time.Second, 0))
		for i, n := range q.cluster.Nodes {
			m, err := n.Metrics(b.Context())
			require.NoError(b, err)
			mib[i] = min(mib[i], liveHeapMiB(b, n)-m.Sum("streamhouse_cache_size_bytes", nil)/(1<<20))
		}
	}
	return mib
}

// failJobs rejects jobs in a new cluster, and returns the largest growth of a node's heap and the rate.
func failJobs(b *testing.B, binary string) (grownMiB, rate float64) {
	b.Helper()
	// Compressed jobs would fill the cache of decompressed batches, whether they fail or not.
	q, jobs := newDefaultQueue(b, binary, kgo.NoCompression()), fullOrShort(1_000_000, 2000)
	defer func() { // The other side must not share the cores with these nodes.
		q.producer.Close()
		for _, n := range q.cluster.Nodes {
			n.Kill()
		}
	}()
	before := q.settledHeaps(b)
	q.write(b, jobs)
	start := time.Now()
	q.drain(b, jobs, streamhousev1.SettleAction_SETTLE_ACTION_REJECT)
	harness.Eventually(b, 2*time.Minute, "every job has its letter", func(ctx context.Context) error {
		res, err := q.service(0).DescribeQueue(ctx, &streamhousev1.DescribeQueueRequest{Name: q.queue})
		summary := res.GetSummary()
		// The count of the letters is part of the cost, because every list of queues makes it.
		if err == nil && summary.GetDeadLetters()+summary.GetDropped().GetFailed() < int64(jobs) {
			return fmt.Errorf("the queue reports %v", summary)
		}
		return err
	})
	rate = float64(jobs) / time.Since(start).Seconds()
	grown := q.settledHeaps(b)
	b.Logf("live heaps: %.1f MiB before, and %.1f MiB after %.0f rejects per second", before, grown, rate)
	for i := range grown {
		grown[i] -= before[i]
	}
	return slices.Max(grown), rate
}
