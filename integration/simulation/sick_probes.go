package simulation

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// resumeLimit is how long a fault may stop writes. storeResumeLimit applies to durable writes without the store.
	resumeLimit, storeResumeLimit = 15 * time.Second, time.Minute
	// maxWriteGap limits the time between two acknowledgments otherwise. It allows for one request that times out.
	maxWriteGap   = requestTimeout + 3*probeInterval
	probeInterval = time.Second
	// probeRetry is the pause after a failed write. It is short, because it counts against resumeLimit.
	probeRetry = 100 * time.Millisecond
	// probeBytes makes a record larger than a packet.
	probeBytes = 1600
	probeHost  = 90
)

// startProbes starts the writers whose progress the run checks. Each partition has a long-lived Go producer, which may
// use any node, and a writer of durable records through the witness. One more writer changes the metadata.
func (x *sickRun) startProbes(ctx context.Context, clients *clientGroup) {
	for p := range int32(partitions) {
		clients.run("producer of "+topicPartition(p).String(), func() error { return x.probeProducer(ctx, p) })
		clients.run("durable writes to "+topicPartition(p).String(), func() error {
			return x.probe(ctx, x.resumeBy(true), func(number int) error {
				name := fmt.Sprintf("durable-%d-%d", p, number)
				req := &streamhousev1.ProduceBatchRequest{Topic: topic, Partition: &p, Acks: streamhousev1.Acks_ACKS_DURABLE}
				return x.sendBatch(ctx, x.witness, name, req, []string{name + "/0/"}, requestTimeout)
			})
		})
	}
	clients.run("metadata writes", func() error {
		return x.probe(ctx, x.resumeBy(false), func(number int) error {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			retention := fmt.Sprint((24 * time.Hour).Milliseconds() + int64(number))
			_, err := x.witness.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{
				Name: topic, SetConfig: map[string]string{fsm.ConfigRetentionMs: retention}, Confirm: true,
			})
			return err
		})
	})
}

// resumeBy returns the time by which writes must succeed again.
func (x *sickRun) resumeBy(durable bool) time.Time {
	switch kind := x.plan.kind; {
	case kind == AllDisksFrozen:
		return x.end.Add(resumeLimit)
	case kind == StoreOutage && durable:
		return x.end.Add(storeResumeLimit)
	case kind == LostStore && durable:
		return x.start.Add(storeResumeLimit)
	default:
		return x.start.Add(resumeLimit)
	}
}

func (x *sickRun) probeProducer(ctx context.Context, partition int32) error {
	c, err := x.c.Client(probeHost+int(partition), nil)
	if err != nil {
		return err
	}
	p, err := client.NewProducer(c, client.ProducerConfig{Partitioner: client.Manual, DeliveryTimeout: longDeliveryTimeout})
	if err != nil {
		return errors.Join(err, c.Close())
	}
	name := fmt.Sprint("probe-", partition)
	err = x.probe(ctx, x.resumeBy(false), func(number int) error {
		v := fmt.Sprintf("%s/%d/%s", name, number, strings.Repeat("x", probeBytes))
		op, outcome := x.h.Produce(name, topicPartition(partition), v), make(chan error, 1)
		err := p.Produce(ctx, &client.Record{Topic: topic, Partition: partition, Value: []byte(v)}, func(rec *client.Record, err error) {
			x.recordOutcome(op, name, v, rec.Offset, err)
			outcome <- err
		})
		if err != nil {
			op.Fail(err)
			return err
		}
		return <-outcome
	})
	return errors.Join(err, p.Close(ctx), c.Close())
}

// probe calls write until the run is done and a write has succeeded. It fails if a gap between two acknowledgments is
// longer than maxWriteGap and extends beyond resumeBy.
func (x *sickRun) probe(ctx context.Context, resumeBy time.Time, write func(number int) error) error {
	for number, acked := 0, time.Now(); ; number++ {
		err := write(number)
		now := time.Now()
		if now.Sub(acked) > maxWriteGap && now.After(resumeBy) {
			return errors.Join(fmt.Errorf("no progress from %s to %s after the start of the fault", x.offset(acked), x.offset(now)), err)
		}
		wait := probeRetry
		if err == nil {
			if acked, wait = now, probeInterval; x.done.Load() {
				return nil
			}
		}
		if err := pause.For(ctx, wait); err != nil {
			return err
		}
	}
}
