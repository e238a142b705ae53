package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/client"
)

// Consume reads a topic from the beginning. It stops when the load is complete, or at the end offsets that the topic
// had when the benchmark started. The recorded latency is the time that a consumer waited for records. Consume fails if
// the records stop arriving, because its rate would then only reflect how long it has waited.
func Consume(ctx context.Context, dial Dial, load Load, m *Meter) (time.Duration, error) {
	c, err := dial()
	if err != nil {
		return 0, err
	}
	starts, ends, err := offsetRanges(ctx, client.NewAdmin(c), load.Topic)
	if err = errors.Join(err, c.Close()); err != nil {
		return 0, err
	}
	var parts []int32
	for _, p := range slices.Sorted(maps.Keys(ends)) {
		if starts[p] < ends[p] {
			parts = append(parts, p)
		}
	}
	start := time.Now()
	var totalRecords atomic.Int64
	err = runClients(ctx, dial, min(load.Clients, max(len(parts), 1)), func(ctx context.Context, n int, c *client.Client) error {
		r := &reader{load: load, meter: m, total: &totalRecords, ends: make(map[int32]int64)}
		for i := n; i < len(parts); i += load.Clients {
			r.ends[parts[i]] = ends[parts[i]]
		}
		if len(r.ends) == 0 {
			return nil
		}
		return r.run(ctx, c, starts)
	})
	return time.Since(start), err
}

func offsetRanges(ctx context.Context, admin *client.Admin, topic string) (starts, ends map[int32]int64, err error) {
	if starts, err = admin.ListOffsets(ctx, topic, client.LogStart); err != nil {
		return nil, nil, err
	}
	ends, err = admin.ListOffsets(ctx, topic, client.LogEnd)
	return starts, ends, err
}

// reader is one consumer of a benchmark.
type reader struct {
	load  Load
	meter *Meter
	total *atomic.Int64   // records read by all readers
	ends  map[int32]int64 // end offsets of the unfinished partitions
}

// pollRecords limits the records per Poll.
const pollRecords = 5000

// newConsumer returns a consumer positioned at the given offsets.
func newConsumer(c *client.Client, load Load, offsets map[int32]int64) (*client.Consumer, error) {
	var tps []client.TopicPartition
	for _, p := range slices.Sorted(maps.Keys(offsets)) {
		tps = append(tps, client.TopicPartition{Topic: load.Topic, Partition: p})
	}
	consumer, err := client.NewConsumer(c, client.ConsumerConfig{Partitions: tps, MaxPollRecords: pollRecords, FetchBytes: load.FetchBytes})
	if err != nil {
		return nil, err
	}
	for _, tp := range tps {
		if err := consumer.Seek(tp, offsets[tp.Partition]); err != nil {
			return nil, err
		}
	}
	return consumer, nil
}

func (r *reader) run(ctx context.Context, c *client.Client, starts map[int32]int64) error {
	from := make(map[int32]int64, len(r.ends))
	for p := range r.ends {
		from[p] = starts[p]
	}
	consumer, err := newConsumer(c, r.load, from)
	if err != nil {
		return err
	}
	runCtx, stop := r.load.withDeadline(ctx)
	defer stop()
	for err == nil && len(r.ends) > 0 && !r.done() {
		err = r.await(runCtx, consumer)
	}
	if errors.Is(err, context.DeadlineExceeded) && runCtx.Err() != nil && ctx.Err() == nil {
		err = nil // the duration has elapsed
	}
	return errors.Join(err, consumer.Close(context.WithoutCancel(ctx)))
}

// await counts the next records. A wait that the end of the duration interrupts is an error only if it was long.
func (r *reader) await(ctx context.Context, consumer *client.Consumer) error {
	start, pollCtx := time.Now(), ctx
	if r.load.Timeout > 0 {
		var cancel context.CancelFunc
		pollCtx, cancel = context.WithTimeout(ctx, r.load.Timeout)
		defer cancel()
	}
	records, err := consumer.Poll(pollCtx)
	waited := time.Since(start)
	timedOut := errors.Is(err, context.DeadlineExceeded) && pollCtx.Err() != nil
	switch {
	case err == nil:
		r.meter.Observe(waited)
		r.count(records)
	case timedOut && (ctx.Err() == nil || waited > max(r.load.Duration/2, time.Second)):
		return fmt.Errorf("more records exist, but none arrived for %s; check streamhouse cluster status", waited.Round(time.Millisecond))
	}
	return err
}

func (r *reader) done() bool { return r.load.Records > 0 && r.total.Load() >= r.load.Records }

// count adds records to the meter. It skips the records of partitions that have already reached their end offsets.
// Records beyond the load count too, because the time to fetch them is part of the reported rate.
func (r *reader) count(records []client.Record) {
	n, bytes := int64(0), int64(0)
	for i := range records {
		rec := &records[i]
		end, unfinished := r.ends[rec.Partition]
		if !unfinished {
			continue
		}
		if rec.Offset < end { // compaction may have removed the record before the end
			n++
			bytes += int64(len(rec.Key) + len(rec.Value))
		}
		if rec.Offset+1 >= end {
			delete(r.ends, rec.Partition)
		}
	}
	r.total.Add(n)
	r.meter.Count(n, bytes)
}
