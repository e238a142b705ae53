// Package demo runs a small, steady workload that gives every page of the console something to show. It uses only the
// public client, and keeps no state outside the cluster, so it continues where it stopped after a restart.
package demo

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// produceInterval is the time between two rounds of writes. Each round costs an fsync in every shard.
	produceInterval = time.Second
	// A new demo starts with backdated orders, so that the slow partition lags from the first second. They are few,
	// because the charts count them when they are written.
	historyLength = minDelay + 30*time.Second
	historyStep   = 250 * time.Millisecond
	// closeTimeout limits the wait for the last commits and acknowledgements.
	closeTimeout = 2 * time.Second
)

// Workload produces to the demo's topics and consumes them in groups and a queue.
type Workload struct {
	cfg  client.Config
	logf func(format string, args ...any)

	client   *client.Client
	producer *client.Producer
	records  generator
}

// New creates the topics that do not exist yet, and writes the backdated orders. The caller must then call Run.
func New(ctx context.Context, cfg client.Config, logf func(format string, args ...any)) (*Workload, error) {
	w := &Workload{cfg: cfg, logf: logf}
	var err error
	cfg.ClientID = "storefront"
	if w.client, err = client.New(cfg); err != nil {
		return nil, err
	}
	if err := w.prepare(ctx); err != nil {
		return nil, errors.Join(err, w.client.Close())
	}
	return w, nil
}

func (w *Workload) prepare(ctx context.Context) (err error) {
	admin := client.NewAdmin(w.client)
	for _, t := range topics {
		if _, err := admin.CreateTopic(ctx, t.name, t.partitions, t.config); err != nil && !errors.Is(err, client.ErrTopicExists) {
			return fmt.Errorf("create topic %s: %w", t.name, err)
		}
	}
	if w.producer, err = client.NewProducer(w.client, client.ProducerConfig{BufferBytes: 1 << 20}); err != nil {
		return err
	}
	return w.writeHistory(ctx, admin)
}

// writeHistory continues the order numbers of an earlier run, and writes backdated orders unless there are recent ones.
func (w *Workload) writeHistory(ctx context.Context, admin *client.Admin) error {
	now := time.Now()
	start := now.Add(-historyLength)
	ends, err := admin.ListOffsets(ctx, ordersTopic, client.LogEnd)
	if err != nil {
		return fmt.Errorf("count the orders: %w", err)
	}
	firstRecent, err := admin.ListOffsets(ctx, ordersTopic, client.AtTime(start))
	if err != nil {
		return fmt.Errorf("find the recent orders: %w", err)
	}
	hasRecent := false
	for partition, end := range ends {
		w.records.orders += end
		hasRecent = hasRecent || firstRecent[partition] < end
	}
	if hasRecent {
		return nil
	}
	var history []*client.Record
	for t := start; t.Before(now); t = t.Add(historyStep) {
		r := w.records.order(t)
		r.Topic, r.Timestamp = ordersTopic, t
		history = append(history, r)
	}
	if err := w.producer.ProduceSync(ctx, history...); err != nil {
		return fmt.Errorf("write the backdated orders: %w", err)
	}
	return nil
}

// Run produces and consumes until ctx is done. The client retries while nodes are down. Run reports any other error,
// such as a deleted topic, and continues with the rest of the workload.
func (w *Workload) Run(ctx context.Context) {
	var wg sync.WaitGroup
	start := time.Now()
	for _, g := range groups {
		for i := range g.members {
			m := &member{group: g, id: fmt.Sprintf("%s-%d", g.name, i+1), start: start}
			wg.Go(func() {
				if err := m.run(ctx, w.cfg); err != nil {
					w.logf("demo: failed to start consumer %s: %v", m.id, err)
				}
			})
		}
	}
	wg.Go(func() {
		if err := w.runMailer(ctx); err != nil && ctx.Err() == nil {
			w.logf("demo: the worker of queue %s has stopped: %v", Queue, err)
		}
	})
	wg.Go(func() {
		if err := w.runStockCheck(ctx); err != nil {
			w.logf("demo: client %s has stopped: %v", MisbehavingClient, err)
		}
	})
	w.produce(ctx)
	wg.Wait()
	_ = w.client.Close() // nothing depends on the last records
}

func (w *Workload) produce(ctx context.Context) {
	failing := make(map[string]bool) // by topic, so that an error is reported once
	for pause.For(ctx, produceInterval) == nil {
		for _, t := range topics {
			err := w.produceRound(ctx, t, time.Now())
			if err != nil && !failing[t.name] && ctx.Err() == nil {
				w.logf("demo: failed to produce to %s; retrying: %v", t.name, err)
			}
			failing[t.name] = err != nil
		}
	}
}

// produceRound writes the records of the interval that ends now. It does not wait for acknowledgements, so a shard
// without a leader does not delay the others.
func (w *Workload) produceRound(ctx context.Context, t topic, now time.Time) error {
	if t.name == paymentsTopic { // a new or upgraded cluster may not accept schemas yet, so each round tries again
		if err := w.registerSchemas(ctx); err != nil {
			return err
		}
	}
	count := int(t.rateAt(now)*produceInterval.Seconds() + rand.Float64()) // rounds without bias
	for i := range count {
		at := now.Add(-produceInterval * time.Duration(count-1-i) / time.Duration(count))
		r := t.next(&w.records, at)
		r.Topic, r.Timestamp = t.name, at
		if err := w.producer.Produce(ctx, r, nil); err != nil {
			return err
		}
	}
	return nil
}

// rateAt returns the topic's records per second. Two waves with unrelated periods vary it by up to 40 %.
func (t topic) rateAt(now time.Time) float64 {
	phase := 2 * math.Pi * float64(now.UnixMilli()) / float64(t.period.Milliseconds())
	return t.rate * (1 + 0.3*math.Sin(phase) + 0.1*math.Sin(phase*math.Pi))
}
