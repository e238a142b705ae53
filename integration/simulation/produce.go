package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	topic         = "log"
	partitions    = 3
	maxValueBytes = 2000
)

func topicPartition(p int32) history.Partition { return history.Partition{Topic: topic, Number: p} }

// uniqueValue returns a unique record value.
func uniqueValue(producer string, number int, r *rand.Rand) string {
	head := fmt.Sprintf("%s/%d/", producer, number)
	return head + strings.Repeat(string(rune('a'+number%26)), 20+r.IntN(maxValueBytes)) + "."
}

// produce writes records with an idempotent producer until the workload stops, and then waits for the records in
// flight.
func (s *sim) produce(ctx context.Context, name string, host int, deliveryTimeout time.Duration) error {
	c, err := s.c.Client(host, nil)
	if err != nil {
		return err
	}
	p, err := client.NewProducer(c, client.ProducerConfig{Partitioner: client.Manual, DeliveryTimeout: deliveryTimeout, Linger: 2 * time.Millisecond})
	if err != nil {
		return errors.Join(err, c.Close())
	}
	r := s.rand(uint64(host))
	for number := 0; !s.stopping(ctx); number++ {
		partition := r.Int32N(partitions)
		v := uniqueValue(name, number, r)
		op := s.h.Produce(name, topicPartition(partition), v)
		err := p.Produce(ctx, &client.Record{Topic: topic, Partition: partition, Value: []byte(v)}, func(rec *client.Record, err error) {
			s.recordOutcome(op, name, v, rec.Offset, err)
		})
		if err != nil {
			op.Fail(err)
		}
		_ = pause.For(ctx, time.Duration(10+r.IntN(100))*time.Millisecond)
	}
	if err := p.Close(ctx); err != nil {
		s.trace.Event(name, "close: %v", err) // the history records the outcome of each record
	}
	return c.Close()
}

func (s *sim) recordOutcome(op *history.Produce, name, v string, offset int64, err error) {
	s.inspectError(name, history.Partition{Topic: topic, Number: -1}, err)
	switch {
	case err == nil && offset < 0:
		op.OKWithoutOffsets()
	case err == nil:
		op.OK(offset)
	case errors.Is(err, client.ErrOutcomeUnknown):
		s.trace.Event(name, "outcome unknown for write %.30s: %v", v, err)
		op.Unknown(err)
	default:
		s.trace.Event(name, "failed to write %.30s: %v", v, err)
		op.Fail(err)
	}
}

// notWrittenReasons contains the error reasons that guarantee that nothing was written.
var notWrittenReasons = map[string]bool{"NO_LEADER": true, "LOG_FULL": true, "DISK_FULL": true, "TOO_MANY_INFLIGHT_BYTES": true}

// produceWithoutID writes batches without a producer id through one node, and never retries. Whatever the outcome of a
// request, the cluster must not store its batch twice.
func (s *sim) produceWithoutID(ctx context.Context, nc *nodeClient, host int) {
	r := s.rand(uint64(host))
	for number := 0; !s.stopping(ctx); number++ {
		partition := r.Int32N(partitions)
		// A request that timed out may take effect after a later one. Each request therefore gets its own producer
		// name, so that the checker expects no order between them.
		name := s.inEpoch(fmt.Sprintf("noid-%s-%d", nc.node, number))
		var values []string
		for i := range 1 + r.IntN(4) {
			values = append(values, uniqueValue(name, i, r))
		}
		_ = s.produceOnce(ctx, nc, name, partition, values, requestTimeout) // the history records the outcome
		_ = pause.For(ctx, time.Duration(50+r.IntN(300))*time.Millisecond)
	}
}

// produceOnce sends a single request that writes a batch without a producer id through one node.
func (s *sim) produceOnce(ctx context.Context, nc *nodeClient, name string, partition int32, values []string, timeout time.Duration) error {
	return s.sendBatch(ctx, nc, name, &streamhousev1.ProduceBatchRequest{Topic: topic, Partition: &partition}, values, timeout)
}

// sendBatch adds values to a request, sends it once, and records the outcome.
func (s *sim) sendBatch(ctx context.Context, nc *nodeClient, name string, req *streamhousev1.ProduceBatchRequest, values []string, timeout time.Duration) error {
	for _, v := range values {
		req.Records = append(req.Records, &streamhousev1.Record{Value: []byte(v)})
	}
	op := s.h.Produce(name, topicPartition(req.GetPartition()), values...)
	reqCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := nc.ProduceBatch(reqCtx, req)
	switch {
	case err == nil:
		op.OK(resp.GetBatches()[0].GetBaseOffset())
	case notWrittenReasons[errorReason(err)]:
		s.trace.Event(name, "failed: %v", err)
		op.Fail(err)
	default:
		s.trace.Event(name, "unknown: %v", err)
		op.Unknown(err)
	}
	return err
}
