package sicknode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// normalRate is in records of 1 KiB per second. Each node then sends about 8.3 Mbit/s, and the sizing page asks for a
	// link of at least twice that.
	normalRate        = 1000
	linkBitsPerSecond = 18_000_000
	linkQueue         = 60 * time.Millisecond
	// outageRate stands in for a longer outage at the normal rate.
	outageRate = 2200
	outageTime = 24 * time.Second
	// uploadBytes is scaled down with the links.
	uploadBytes = 1 << 20
)

var uploadCatchUpRow = row{
	name: "upload-catch-up", situation: "The object store has hung for all nodes, and the uploads now fill their links.",
	prepare: func(c *cluster) func() {
		prepareCatchUp(c, "")
		return func() {
			w := startSteadyWrites(c)
			c.onHeal(w.stop)
			w.buildBacklog(outageTime)
			w.waitCaughtUp()
		}
	},
	keepsLeaders: true, alerts: []alert{{name: "S3LatencyHigh"}}, tolerated: slices.Concat(storeAlerts, []string{"ProduceLatencyHigh"}),
}

// prepareCatchUp limits the links, and makes the nodes run an earlier release unless binary is empty. Without the
// scheduler, a node would open 14 connections, as with the defaults and two busy partitions in each shard.
func prepareCatchUp(c *cluster, binary string) {
	for _, n := range c.Nodes {
		c.Hosts.LimitLink(n, linkBitsPerSecond, linkQueue)
		n.SetFlag("upload-bytes", fmt.Sprint(uploadBytes))
		n.SetFlag("merge-bytes-per-second", "0") // Only the small uploads would cause merges.
		if n.Binary = binary; binary == "" {
			n.SetFlag("upload-memory", fmt.Sprint(12*uploadBytes))
		}
	}
}

// steadyWrites writes at a given rate, however long the acknowledgements take.
type steadyWrites struct {
	c           *cluster
	rate        atomic.Int64
	stopSending func()
	pending     sync.WaitGroup

	mu     sync.Mutex
	writes []write // guarded by mu; in the order of their outcomes
}

func startSteadyWrites(c *cluster) *steadyWrites {
	const topic = "steady"
	c.createTopic(topic, nil)
	w, producer := &steadyWrites{c: c}, c.goProducer(client.AcksQuorum)
	w.rate.Store(normalRate)
	w.stopSending = c.background(func(ctx context.Context) {
		for due, i := time.Now(), 0; wait(ctx, 10*time.Millisecond); {
			for ; time.Since(due) > 0; due, i = due.Add(time.Second/time.Duration(w.rate.Load())), i+1 {
				sent := due
				done := func(_ *client.Record, err error) {
					defer w.pending.Done()
					w.mu.Lock()
					defer w.mu.Unlock()
					w.writes = append(w.writes, write{sent: sent, done: time.Now(), err: err})
				}
				w.pending.Add(1)
				record := &client.Record{Topic: topic, Partition: int32(i % partitions), Value: randomText(1 << 10)}
				if err := producer.Produce(c.tb.Context(), record, done); err != nil { //nolint:contextcheck // The record outlives the loop.
					done(record, err)
				}
			}
		}
	})
	return w
}

// buildBacklog lets the object store hang for d, and returns when it responds again.
func (w *steadyWrites) buildBacklog(d time.Duration) {
	resume := w.c.Proxy.Inject(harness.ProxyFault{Delay: time.Hour})
	defer resume()
	w.rate.Store(outageRate)
	wait(w.c.tb.Context(), d)
	w.rate.Store(normalRate)
}

// waitCaughtUp waits until the shards have no more than one upload each pending.
func (w *steadyWrites) waitCaughtUp() {
	harness.Eventually(w.c.tb, timeout, "the uploads have caught up", func(ctx context.Context) error {
		wait(ctx, 500*time.Millisecond) // A scrape takes a part of the link.
		m, err := w.c.n3.Metrics(ctx)
		if err != nil {
			return err
		}
		if backlog := m.Sum("streamhouse_shard_upload_backlog_bytes", nil); backlog > partitions*uploadBytes {
			return fmt.Errorf("the backlog is %.0f bytes", backlog)
		}
		return nil
	})
}

// stop waits for the outcomes of all writes, and checks that none has failed.
func (w *steadyWrites) stop() {
	w.stopSending()
	w.pending.Wait()
	for _, r := range w.writes {
		if !errors.Is(r.err, context.Canceled) && !assert.NoError(w.c.tb, r.err) {
			return
		}
	}
}
