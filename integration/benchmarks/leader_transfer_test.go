package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// transferPartitions is large enough that every shard hosts some partitions.
	transferPartitions = 12
	// writeInterval is the time between two writes to the same partition.
	writeInterval = 4 * time.Millisecond
)

// ackGaps tracks the longest time between two acknowledgements in each partition.
type ackGaps struct {
	mu             sync.Mutex
	lastAckAt      [transferPartitions]time.Time     // guarded by mu; time of the latest acknowledgement
	longest        [transferPartitions]time.Duration // guarded by mu
	lastProducedAt [transferPartitions]time.Time     // guarded by mu; produce time of the latest acknowledged record
	errs           []error                           // guarded by mu; errors of failed records
}

// observe is the produce callback for every record.
func (s *ackGaps) observe(r *client.Record, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.errs = append(s.errs, err)
		return
	}
	now := time.Now()
	s.longest[r.Partition] = max(s.longest[r.Partition], now.Sub(s.lastAckAt[r.Partition]))
	s.lastAckAt[r.Partition], s.lastProducedAt[r.Partition] = now, r.Timestamp
}

// awaitAll waits until each partition has acknowledged a record that was produced after the call.
func (s *ackGaps) awaitAll(b *testing.B) {
	b.Helper()
	s.awaitFirst(b, transferPartitions)
}

// awaitFirst is like awaitAll for a topic with fewer partitions.
func (s *ackGaps) awaitFirst(b *testing.B, partitions int) {
	b.Helper()
	now := time.Now()
	harness.Eventually(b, time.Minute, "all partitions accept records", func(context.Context) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if p := slices.IndexFunc(s.lastProducedAt[:partitions], now.After); p >= 0 {
			return fmt.Errorf("partition %d has not acknowledged a new record", p)
		}
		return nil
	})
}

// reset starts a new measurement.
func (s *ackGaps) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.lastAckAt {
		s.longest[p], s.lastAckAt[p] = 0, time.Now()
	}
}

// worst returns the longest gap in the given partitions since reset, including a gap that is still open.
func (s *ackGaps) worst(partitions []int32) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	worst := time.Duration(0)
	for _, p := range partitions {
		worst = max(worst, s.longest[p], time.Since(s.lastAckAt[p]))
	}
	return worst
}

// write produces to all partitions in the background. The returned function stops the writes, and fails the benchmark
// if any of them failed.
func (s *ackGaps) write(b *testing.B, cl *client.Client) (stop func()) {
	b.Helper()
	p, err := client.NewProducer(cl, client.ProducerConfig{Partitioner: client.Manual, Linger: -1})
	require.NoError(b, err)
	ctx, cancel := context.WithCancel(b.Context())
	value := incompressibleValue()
	var wg sync.WaitGroup
	for partition := range int32(transferPartitions) {
		wg.Go(func() {
			tick := time.NewTicker(writeInterval)
			defer tick.Stop()
			for ctx.Err() == nil {
				r := &client.Record{Topic: topicName, Partition: partition, Value: value, Timestamp: time.Now()}
				if err := p.Produce(b.Context(), r, s.observe); err != nil { //nolint:contextcheck // stopping must not cancel buffered records
					b.Error(err)
					return
				}
				<-tick.C
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
		if err := errors.Join(p.Flush(b.Context()), p.Close(b.Context()), errors.Join(s.errs...)); err != nil {
			b.Error(err)
		}
	}
}

// busiestLeader returns the node that leads the most partitions, and those partitions.
func busiestLeader(c *harness.Cluster) (*harness.Node, []int32) {
	led := make(map[string][]int32)
	busiest := ""
	for _, p := range c.Topic(topicName).GetPartitions() {
		led[p.GetLeader()] = append(led[p.GetLeader()], p.GetPartition())
		if len(led[p.GetLeader()]) > len(led[busiest]) {
			busiest = p.GetLeader()
		}
	}
	return c.Node(busiest), led[busiest]
}

// transferMethod is a way to move all leaders off a node, and to restore the node afterward.
type transferMethod struct {
	name              string
	transfer, restore func(b *testing.B, c *harness.Cluster, n *harness.Node)
	target            *target
}

func transferMethods() []transferMethod {
	nothing := func(*testing.B, *harness.Cluster, *harness.Node) {}
	return []transferMethod{
		{"none", nothing, nothing, nil}, // baseline for the machine's noise
		{"SIGTERM", stopNode, startNode, atMost(200)},
		{"transfer", transferAll, nothing, atMost(200)},
		{"drain", drain, undrain, atMost(200)},
	}
}

func stopNode(_ *testing.B, _ *harness.Cluster, n *harness.Node)  { n.Stop() }
func startNode(_ *testing.B, _ *harness.Cluster, n *harness.Node) { n.Start() }

// drain drains a node and waits until it leads no shard.
func drain(b *testing.B, c *harness.Cluster, n *harness.Node) {
	b.Helper()
	require.NoError(b, (&harness.Drain{Cluster: c, Node: n}).Start())
	harness.Eventually(b, time.Minute, "the drained node leads no shard", func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		if err != nil {
			return err
		}
		for _, s := range st.GetShards() {
			if s.GetLeader() == n.ID {
				return fmt.Errorf("the node still leads shard %d", s.GetShard())
			}
		}
		return nil
	})
}

func undrain(b *testing.B, c *harness.Cluster, n *harness.Node) {
	b.Helper()
	require.NoError(b, (&harness.Drain{Cluster: c, Node: n}).Heal())
}

// transferAll uses TransferLeader to move the leadership of each shard that n leads to another replica.
func transferAll(b *testing.B, c *harness.Cluster, n *harness.Node) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), 30*time.Second)
	defer cancel()
	for _, s := range c.Status().GetShards() {
		if s.GetLeader() != n.ID {
			continue
		}
		targetID := ""
		for _, r := range s.GetReplicas() {
			if r.GetNodeId() != n.ID {
				targetID = r.GetNodeId()
			}
		}
		require.NoError(b, harness.Retry(ctx, c.Clients(), func(ctx context.Context, cl *harness.Client) error {
			_, err := cl.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{Shard: s.GetShard(), NodeId: targetID})
			return err
		}))
	}
}

// BenchmarkLeaderTransfer measures how long a producer waits for acknowledgements while a node gracefully transfers its
// leaderships. Every record must be acknowledged.
func BenchmarkLeaderTransfer(b *testing.B) {
	b.Run("partitions=12/every=4ms", func(b *testing.B) {
		// A drained node's replicas move to the fourth node.
		c := harness.StartCluster(b, harness.Options{Plaintext: true, Nodes: 4, Flags: flags(map[string]string{"shards": "4"})})
		c.CreateTopic(topicName, transferPartitions, nil)
		c.WaitInSync(time.Minute)
		var s ackGaps
		stopWriting := s.write(b, c.Client(client.Config{}))
		for b.Loop() {
			for _, method := range transferMethods() {
				var ms []float64
				for range fullOrShort(9, 1) {
					ms = append(ms, method.measure(b, c, &s).Seconds()*1e3)
				}
				b.Logf("%s: gaps in ms %.0f", method.name, ms)
				b.ReportMetric(median(ms), "ms-"+method.name)
				checkResult(b, "produce stall during leader transfer ("+method.name+"), median", median(ms), "ms", method.target)
				checkResult(b, "produce stall during leader transfer ("+method.name+"), maximum", percentile(ms, 100), "ms", nil)
			}
		}
		stopWriting()
	})
}

// measure moves the leaders off the busiest node and returns the longest acknowledgement gap in its partitions.
func (m *transferMethod) measure(b *testing.B, c *harness.Cluster, s *ackGaps) time.Duration {
	b.Helper()
	n, partitions := busiestLeader(c)
	sleep(b.Context(), fullOrShort(2*time.Second, 300*time.Millisecond))
	s.reset()
	m.transfer(b, c, n)
	sleep(b.Context(), fullOrShort(time.Second, 300*time.Millisecond))
	worst := s.worst(partitions)
	m.restore(b, c, n)
	c.WaitInSync(time.Minute)
	return worst
}
