package benchmarks

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// path is one of the ways to produce or consume batches.
type path struct {
	name string
	// work is the loop of one worker. It produces or consumes until done returns true, and returns the number of
	// batches.
	work func(ctx context.Context, c *harness.Cluster, worker int, done func() bool) (batches int, err error)
}

const (
	groupName = "readers"
	// storedRecords is the number of records written to each partition in advance.
	storedRecords = 1000
	// pathWorkers is the number of workers that run a path concurrently.
	pathWorkers = 9
)

// paths lists the client APIs to profile. Requests go to all nodes regardless of leadership, so two out of three writes
// are forwarded.
var paths = []path{
	{"produce, one record per RPC", produceUnary},
	{"produce, stream of batches of 100", produceStream},
	{"consume, one record per RPC", consumeUnary},
	{"consume, stream of 1,000 records", consumeStream},
}

// singleRecordPaths returns the paths with one record in each request, on which the cost of a request matters most. The
// cluster must come from newPathCluster.
func singleRecordPaths(b *testing.B, kafkaAddrs []string) []path {
	b.Helper()
	var producers [pathWorkers]*kgo.Client
	for i := range producers {
		producers[i] = kafkaClient(b, kafkaAddrs, noLinger, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	produceKafka := func(ctx context.Context, _ *harness.Cluster, worker int, done func() bool) (int, error) {
		value, n := incompressibleValue(), 0
		for ; !done(); n++ {
			if err := producers[worker].ProduceSync(ctx, &kgo.Record{Partition: int32(worker % 3), Value: value}).FirstErr(); err != nil {
				return n, err
			}
		}
		return n, nil
	}
	return []path{{"produce, one record per Kafka request", produceKafka}, paths[0], paths[2]}
}

func batchRequest(records int, partition int32) *streamhousev1.ProduceBatchRequest {
	req := &streamhousev1.ProduceBatchRequest{Topic: topicName, Partition: &partition}
	for range records {
		req.Records = append(req.Records, &streamhousev1.Record{Value: incompressibleValue()})
	}
	return req
}

func produceUnary(ctx context.Context, c *harness.Cluster, worker int, done func() bool) (int, error) {
	req, n := batchRequest(1, int32(worker%3)), 0
	for ; !done(); n++ {
		if _, err := c.Nodes[n%len(c.Nodes)].ProduceBatch(ctx, req); err != nil {
			return n, err
		}
	}
	return n, nil
}

// streamWindow is the number of batches in flight on a stream.
const streamWindow = 16

func produceStream(ctx context.Context, c *harness.Cluster, worker int, done func() bool) (int, error) {
	s, err := c.Nodes[worker%len(c.Nodes)].ProduceStream(ctx)
	if err != nil {
		return 0, err
	}
	req := &streamhousev1.ProduceStreamRequest{Write: &streamhousev1.ProduceStreamRequest_Batch{Batch: batchRequest(100, int32(worker/3%3))}}
	for sent, n := 0, 0; ; n++ {
		for ; sent < n+streamWindow && !done(); sent++ {
			if err := s.Send(req); err != nil {
				return n, err
			}
		}
		if n == sent {
			return n, s.CloseSend()
		}
		res, err := s.Recv()
		if err == nil && res.GetError() != nil {
			err = status.Error(codes.Code(res.GetError().GetCode()), res.GetError().GetMessage()) //nolint:gosec // gRPC codes are small
		}
		if err != nil {
			return n, err
		}
	}
}

func consumeUnary(ctx context.Context, c *harness.Cluster, worker int, done func() bool) (int, error) {
	n := 0
	for ; !done(); n++ {
		res, err := c.Nodes[n%len(c.Nodes)].Consume(ctx, &streamhousev1.ConsumeRequest{
			Topic: topicName, Partition: int32(worker % 3), Group: groupName, Offset: int64(n % storedRecords), MaxRecords: 1,
		})
		if err == nil && len(res.GetRecords()) == 0 {
			err = errors.New("the response has no records")
		}
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func consumeStream(ctx context.Context, c *harness.Cluster, worker int, done func() bool) (int, error) {
	n := 0
	for !done() {
		s, err := c.Nodes[n%len(c.Nodes)].ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{
			Topic: topicName, Partition: int32(worker % 3), Group: groupName, MaxBytes: 100 << 10, MaxRecords: storedRecords,
		})
		for err == nil {
			if _, err = s.Recv(); err == nil {
				n++
			}
		}
		if !errors.Is(err, io.EOF) {
			return n, err
		}
	}
	return n, nil
}

// newPathCluster starts a cluster with the production log level. It creates a topic with three partitions and a
// consumer group, and also returns the Kafka addresses. If binary is empty, the nodes run this version.
func newPathCluster(b *testing.B, nodes int, binary string, env []string) (*harness.Cluster, []string) {
	b.Helper()
	c := harness.NewCluster(b, harness.Options{Plaintext: true, Nodes: nodes, Flags: flags(map[string]string{"log-level": "info"}), Env: env})
	for _, n := range c.Nodes {
		n.Binary = binary
	}
	addrs := startForKafka(c)
	c.CreateTopic(topicName, 3, nil)
	commit := &streamhousev1.CommitOffsetRequest{Group: groupName, Topic: topicName}
	for p := range int32(3) {
		for range storedRecords / 100 {
			_, err := c.Nodes[0].ProduceBatch(b.Context(), batchRequest(100, p))
			require.NoError(b, err)
		}
		commit.Offsets = append(commit.Offsets, &streamhousev1.CommittedOffset{Partition: p})
	}
	_, err := c.Nodes[0].CommitOffset(b.Context(), commit)
	require.NoError(b, err)
	return c, addrs
}

// run runs concurrent workers for the given duration and returns the total number of batches.
func (p path) run(b *testing.B, c *harness.Cluster, duration time.Duration) int64 {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), duration+time.Minute)
	defer cancel()
	startedAt := time.Now()
	done := func() bool { return time.Since(startedAt) > duration }
	var batches atomic.Int64
	var wg sync.WaitGroup
	for worker := range pathWorkers {
		wg.Go(func() {
			n, err := p.work(ctx, c, worker, done)
			if err != nil && !harness.IsRetryable(err) { // Under load, a leader may miss heartbeats and lose its leadership.
				b.Errorf("%s: %s", p.name, harness.Describe(err))
			}
			batches.Add(int64(n))
		})
	}
	wg.Wait()
	return batches.Load()
}
