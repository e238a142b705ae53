package clienttest

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ProduceConditional stores records if their partition ends at the expected offset. As on a real node, the retry of a
// stored write succeeds if it has the same producer and sequence number, or the same idempotency key and records.
func (n *Node) ProduceConditional(_ context.Context, r *streamhousev1.ProduceConditionalRequest) (*streamhousev1.ProduceConditionalResponse, error) {
	if err := n.beginRequestAndLock("ProduceConditional"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	t, err := n.c.topicLocked(r.GetTopic())
	switch {
	case err != nil:
		return nil, err
	case r.GetPartition() < 0 || int(r.GetPartition()) >= len(t.partitions):
		return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_PARTITION_NOT_FOUND, "the partition does not exist", nil)
	case len(r.GetRecords()) == 0:
		return nil, Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, "records: must not be empty", map[string]string{"field": "records"})
	}
	batch := incomingBatch{partition: r.GetPartition(), epoch: r.GetProducer().GetProducerEpoch(), sequence: r.GetProducer().GetBaseSequence()}
	for _, in := range r.GetRecords() {
		batch.records = append(batch.records, &streamhousev1.ConsumedRecord{TimestampMs: in.GetTimestampMs(), Key: in.Key, Value: in.Value, Headers: in.GetHeaders()})
	}
	if batch.producer, err = n.c.conditionalProducerLocked(r); err != nil {
		return nil, err
	}
	p := t.partitions[batch.partition]
	if end := p.start + int64(len(p.records)); end != r.GetExpectedOffset() && !p.isDuplicate(batch) {
		message := fmt.Sprintf("the write expected offset %d, but the log end offset of %s/%d is %d", r.GetExpectedOffset(), r.GetTopic(), batch.partition, end)
		return nil, Error(codes.Aborted, streamhousev1.ErrorReason_ERROR_REASON_OFFSET_CONFLICT, message, map[string]string{
			"expected_offset": strconv.FormatInt(r.GetExpectedOffset(), 10), "log_end_offset": strconv.FormatInt(end, 10),
		})
	}
	written, err := p.append(batch)
	if err == nil && n.Appended != nil {
		err = n.Appended()
	}
	if e, ok := errors.AsType[*streamError](err); ok {
		err = Error(codes.Code(e.proto.GetCode()), e.proto.GetReason(), e.proto.GetMessage(), nil) //nolint:gosec // it was a codes.Code
	}
	if err != nil {
		return nil, err
	}
	return &streamhousev1.ProduceConditionalResponse{Batch: written}, nil
}

// conditionalProducerLocked returns the producer ID under which a write is stored. A write without a producer gets a
// new ID, unless it repeats a write with the same idempotency key.
func (c *Cluster) conditionalProducerLocked(r *streamhousev1.ProduceConditionalRequest) (int64, error) {
	if r.GetProducer() != nil {
		return r.GetProducer().GetProducerId(), nil
	}
	c.lastProducerID++
	if r.GetIdempotencyKey() == "" {
		return c.lastProducerID, nil
	}
	r = proto.CloneOf(r)
	r.Acks = streamhousev1.Acks_ACKS_UNSPECIFIED
	for _, record := range r.GetRecords() {
		record.TimestampMs = nil
	}
	identity, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
	if err != nil {
		return 0, err
	}
	if c.keyedProducers == nil {
		c.keyedProducers = make(map[string]int64)
	}
	if _, known := c.keyedProducers[string(identity)]; !known {
		c.keyedProducers[string(identity)] = c.lastProducerID
	}
	return c.keyedProducers[string(identity)], nil
}

// isDuplicate reports whether the partition has stored the batch before.
func (p *partition) isDuplicate(batch incomingBatch) bool {
	s := p.sessions[batch.producer]
	if s == nil || s.epoch != batch.epoch {
		return false
	}
	_, stored := s.stored[batch.sequence]
	return stored
}
