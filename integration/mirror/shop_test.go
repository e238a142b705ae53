//go:build nightly

package mirror_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	shopPartitions = 3
	orderSchemaV1  = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}`
	orderSchemaV2  = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}`
)

var registryFlags = map[string]string{"http-api": "true"}

// shop consists of the applications in the manual's examples: a producer of numbered orders, and consumer groups.
type shop struct {
	t        *testing.T
	schemaID int32

	mu sync.Mutex
	// acked holds the acknowledged orders, with their partitions and offsets.
	acked []*kgo.Record
	// processed counts how often each group has processed each order, by the order's key.
	processed map[string]map[string]int
}

func newShop(t *testing.T, schemaID int32) *shop {
	t.Helper()
	return &shop{t: t, schemaID: schemaID, processed: make(map[string]map[string]int)}
}

// shopProcess is one instance of an application.
type shopProcess struct {
	// stop finishes the current work and leaves the group. kill abandons the work. Both wait for the exit.
	stop, kill func()
}

// start calls step until the process ends. idle is done when it should stop, and work when it is killed.
func (s *shop) start(client *kgo.Client, step func(idle, work context.Context) error) shopProcess {
	work, kill := context.WithCancel(s.t.Context())
	idle, stop := context.WithCancel(work)
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause.For(idle, 50*time.Millisecond) == nil {
			if err := step(idle, work); work.Err() != nil || !assert.NoError(s.t, err) {
				return
			}
		}
	})
	closeClient := sync.OnceFunc(client.CloseAllowingRebalance)
	p := shopProcess{stop: func() { stop(); wg.Wait(); closeClient() }, kill: func() { kill(); closeClient(); wg.Wait() }}
	s.t.Cleanup(p.kill)
	return p
}

// order writes n orders in the wire format of a schema registry's serializers.
func (s *shop) order(ctx context.Context, client *kgo.Client, n int) error {
	records := make([]*kgo.Record, n)
	for i := range records {
		id := recordNumber.Add(1)
		value := binary.AppendVarint(binary.BigEndian.AppendUint32([]byte{0}, uint32(s.schemaID)), id)
		records[i] = &kgo.Record{Topic: "orders", Partition: int32(i % shopPartitions), Key: fmt.Append(nil, id), Value: value}
	}
	results := client.ProduceSync(ctx, records...)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range results {
		if r.Err == nil {
			s.acked = append(s.acked, r.Record)
		}
	}
	return results.FirstErr()
}

func (s *shop) startProducer(at *side) shopProcess {
	client := at.newClient()
	return s.start(client, func(_, work context.Context) error { return s.order(work, client, 10*shopPartitions) })
}

// startConsumer starts a member of a group that commits after each poll. If output is not empty, it first writes a record
// for each order to that topic.
func (s *shop) startConsumer(at *side, group, output string, opts ...kgo.Opt) shopProcess {
	client := at.newClient(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(500*time.Millisecond))...)
	return s.start(client, func(idle, work context.Context) error {
		defer client.AllowRebalance()
		orders := client.PollFetches(idle).Records() // The client retries, and a lasting error shows as missing progress.
		if len(orders) == 0 {
			return nil
		}
		if output != "" {
			results := make([]*kgo.Record, len(orders))
			for i, r := range orders {
				results[i] = &kgo.Record{Topic: output, Partition: r.Partition, Key: r.Key}
			}
			if err := client.ProduceSync(work, results...).FirstErr(); err != nil {
				return err
			}
		}
		s.noteProcessed(group, orders)
		ctx, cancel := context.WithTimeout(work, waitTimeout)
		defer cancel()
		return harness.Poll(ctx, func(ctx context.Context) error { return client.CommitRecords(ctx, orders...) }) // A rebalance rejects commits.
	})
}

func (s *shop) noteProcessed(group string, orders []*kgo.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.processed[group] == nil {
		s.processed[group] = make(map[string]int)
	}
	for _, r := range orders {
		s.processed[group][string(r.Key)]++
	}
}

func (s *shop) orders() []*kgo.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.acked)
}

func (s *shop) processedBy(group string) map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.processed[group])
}

// awaitProgress waits until the groups have processed orders that are produced after the call.
func (s *shop) awaitProgress(groups ...string) {
	s.t.Helper()
	const newOrders = 300
	before := len(s.orders())
	harness.Eventually(s.t, waitTimeout, "the producer makes progress", func(context.Context) error {
		if n := len(s.orders()) - before; n < newOrders {
			return fmt.Errorf("it has written %d orders", n)
		}
		return nil
	})
	s.awaitProcessed(s.orders()[before:], groups...)
}

func (s *shop) awaitProcessed(orders []*kgo.Record, groups ...string) {
	s.t.Helper()
	for _, group := range groups {
		harness.Eventually(s.t, waitTimeout, group+" has processed the orders", func(context.Context) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			if i := slices.IndexFunc(orders, func(r *kgo.Record) bool { return s.processed[group][string(r.Key)] == 0 }); i >= 0 {
				return fmt.Errorf("offset %d of partition %d is missing", orders[i].Offset, orders[i].Partition)
			}
			return nil
		})
	}
}

// requireProcessedOnce waits until the groups have processed the orders, and checks that they have repeated none.
func (s *shop) requireProcessedOnce(orders []*kgo.Record, groups ...string) {
	s.t.Helper()
	s.awaitProcessed(orders, groups...)
	for _, group := range groups {
		counts := s.processedBy(group)
		for _, r := range orders {
			require.Equal(s.t, 1, counts[string(r.Key)], "how often %s has processed offset %d of partition %d", group, r.Offset, r.Partition)
		}
		s.t.Logf("group %s has processed each of %d acknowledged orders exactly once", group, len(orders))
	}
}

// requireSameOrders checks that two lists have the same keys and values at the same offsets.
func requireSameOrders(t *testing.T, want, got []*kgo.Record, what string) {
	t.Helper()
	surplus := make(map[string]int)
	for sign, records := range map[int][]*kgo.Record{-1: want, 1: got} {
		for _, r := range records {
			surplus[fmt.Sprintf("%s/%d at %d: %q=%q", r.Topic, r.Partition, r.Offset, r.Key, r.Value)] += sign
		}
	}
	for record, n := range surplus {
		require.Zero(t, n, "%s: surplus of %s; got %d records, want %d", what, record, len(got), len(want))
	}
	require.NotEmpty(t, got, what)
	t.Logf("%s (%d records)", what, len(got))
}

// awaitGroupSize waits until a group has finished its rebalance with the given number of members.
func awaitGroupSize(at *side, group string, members int) {
	at.t.Helper()
	harness.Eventually(at.t, waitTimeout, fmt.Sprintf("%s has %d members", group, members), func(ctx context.Context) error {
		described, err := at.admin.DescribeGroups(ctx, group)
		if g := described[group]; err == nil && (g.Err != nil || len(g.Members) != members || members > 0 && g.State != "Stable") {
			return fmt.Errorf("the group is %q with %d members", g.State, len(g.Members))
		}
		return err
	})
}

func registerAvro(t *testing.T, c *harness.Cluster, subject, text string) int32 {
	t.Helper()
	v, err := c.Nodes[0].RegisterAvro(t.Context(), subject, text)
	require.NoError(t, err)
	return v.ID
}
