package kafka_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	partitions = 6
	failovers  = 4
)

// killAndRestart waits three seconds, kills node i (modulo the number of nodes), and restarts it two seconds later. It
// returns when all replicas are in sync.
func (c *cluster) killAndRestart(t *testing.T, i int) {
	t.Helper()
	_ = pause.For(t.Context(), 3*time.Second)
	n := c.Nodes[i%len(c.Nodes)]
	n.Kill()
	_ = pause.For(t.Context(), 2*time.Second)
	n.Start()
	c.WaitInSync(syncTimeout)
}

// Nodes are killed while an idempotent producer and a consumer group are running. Every acknowledged record is stored
// exactly once and in order, and the group consumes all of them.
func TestNoRecordLostWhenLeadersAreKilled(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	newTopic(t, c.addrs[0], "orders", partitions)

	var seen sync.Map // the set of values that the group has consumed
	for range 2 {
		member := c.kgo(t, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.SessionTimeout(10*time.Second), kgo.HeartbeatInterval(time.Second))
		go func() { // exits when the client is closed
			for {
				fetches := member.PollFetches(t.Context())
				if fetches.IsClientClosed() || t.Context().Err() != nil {
					return
				}
				fetches.EachRecord(func(r *kgo.Record) { seen.Store(string(r.Value), true) })
			}
		}()
	}

	producer := c.kgo(t, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(0))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var acked atomic.Int64
	var slowest atomic.Int64
	var wg sync.WaitGroup
	for p := range partitions {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				started := time.Now()
				value := fmt.Sprintf("%d/%d", p, i)
				if err := producer.ProduceSync(context.WithoutCancel(ctx), &kgo.Record{Topic: "orders", Partition: int32(p), Value: []byte(value)}).FirstErr(); err != nil {
					t.Errorf("%s: %v", value, err)
					return
				}
				acked.Add(1)
				slowest.Store(max(slowest.Load(), int64(time.Since(started))))
			}
		})
	}
	for i := range failovers {
		c.killAndRestart(t, i)
	}
	_ = pause.For(t.Context(), time.Second)
	stop()
	wg.Wait()
	t.Logf("%d records acknowledged across %d kills; maximum latency %s", acked.Load(), failovers, time.Duration(slowest.Load()))

	requireOrderedRecords(t, c.kgo(t, kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())), int(acked.Load()))
	harness.Eventually(t, time.Minute, "the group has read everything", func(context.Context) error {
		n := 0
		seen.Range(func(any, any) bool { n++; return true })
		if n < int(acked.Load()) {
			return fmt.Errorf("the group has read %d of %d records", n, acked.Load())
		}
		return nil
	})
}

// requireOrderedRecords reads n records, and checks that each partition contains its records exactly once and in order.
func requireOrderedRecords(t *testing.T, cl *kgo.Client, n int) {
	t.Helper()
	next := make([]int, partitions)
	for read := 0; read < n; {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		fetches := cl.PollFetches(ctx)
		cancel()
		require.NoError(t, fetches.Err0(), "read %d of %d records", read, n)
		fetches.EachRecord(func(r *kgo.Record) {
			require.Equal(t, fmt.Sprintf("%d/%d", r.Partition, next[r.Partition]), string(r.Value))
			next[r.Partition]++
			read++
		})
	}
}
