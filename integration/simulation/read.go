package simulation

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

func toHistoryRecords(list []*streamhousev1.ConsumedRecord) []history.Record {
	out := make([]history.Record, 0, len(list))
	for _, r := range list {
		out = append(out, history.Record{Offset: r.GetOffset(), Value: string(r.GetValue())})
	}
	return out
}

// read tails all partitions through one node, and occasionally rereads from an earlier offset.
func (s *sim) read(ctx context.Context, nc *nodeClient, host int) {
	r := s.rand(uint64(host))
	var next [partitions]int64
	for round := 0; !s.stopping(ctx); round++ {
		p := int32(round % partitions)
		from := next[p]
		if r.IntN(5) == 0 {
			from = earlierOffset(r, next[p])
		}
		resp, err := s.readOnce(ctx, nc, p, from, time.Duration(r.IntN(200))*time.Millisecond)
		if err != nil {
			_ = pause.For(ctx, 100*time.Millisecond)
			continue
		}
		next[p] = max(next[p], resp.GetNextOffset())
		_ = pause.For(ctx, time.Duration(50+r.IntN(300))*time.Millisecond)
	}
}

// latestOffsetsRequest is the request for the topic's high watermarks.
var latestOffsetsRequest = &streamhousev1.ListOffsetsRequest{Topic: topic, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true}}

// fetchHighWatermarks requests the high watermarks of all partitions from a node.
func (s *sim) fetchHighWatermarks(ctx context.Context, nc *nodeClient) {
	var ops []*history.HighWatermark
	for p := range int32(partitions) {
		ops = append(ops, s.h.HighWatermark(nc.node, topicPartition(p)))
	}
	reqCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := nc.ListOffsets(reqCtx, latestOffsetsRequest)
	if err != nil {
		for _, op := range ops {
			op.Fail(err)
		}
		return
	}
	for _, o := range resp.GetOffsets() {
		ops[o.GetPartition()].OK(o.GetOffset())
	}
}

// readOnce sends a single request that reads a partition from an offset. wait limits how long the node waits for a
// record.
func (s *sim) readOnce(ctx context.Context, nc *nodeClient, p int32, from int64, wait time.Duration) (*streamhousev1.ConsumeResponse, error) {
	op := s.h.Read(nc.node, topicPartition(p), from)
	reqCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := nc.Consume(reqCtx, &streamhousev1.ConsumeRequest{
		Topic: topic, Partition: p, Offset: from, MaxBytes: 64 << 10, MaxWait: durationpb.New(wait),
	})
	if err != nil {
		op.Fail(err)
		return nil, err
	}
	op.OK(resp.GetHighWatermark(), toHistoryRecords(resp.GetRecords()))
	return resp, nil
}

// readBack reads all records through one node after the faults have ended.
func (s *sim) readBack(ctx context.Context, nc *nodeClient) error {
	ends, err := s.listOffsets(ctx, nc, latestOffsetsRequest)
	if err != nil {
		return fmt.Errorf("list high watermarks on node %s: %w", nc.node, err)
	}
	starts, err := s.listOffsets(ctx, nc, &streamhousev1.ListOffsetsRequest{Topic: topic, Position: &streamhousev1.ListOffsetsRequest_Earliest{Earliest: true}})
	if err != nil {
		return fmt.Errorf("list log start offsets on node %s: %w", nc.node, err)
	}
	for p := range int32(partitions) {
		if starts[p] != 0 {
			return fmt.Errorf("node %s reports log start offset %d for %s, but no record was deleted", nc.node, starts[p], topicPartition(p))
		}
		records, err := s.readAll(ctx, nc, p, 0, ends[p])
		if err != nil {
			return fmt.Errorf("read %s from node %s: %w", topicPartition(p), nc.node, err)
		}
		s.trace.Event(nc.node, "read back %s up to offset %d", topicPartition(p), ends[p])
		if err := s.readFromMiddle(ctx, nc, p, records); err != nil {
			return fmt.Errorf("read %s from node %s, starting in the middle of the log: %w", topicPartition(p), nc.node, err)
		}
	}
	return nil
}

// readFromMiddle reads again from a random record, because a read from the start never seeks within an object.
func (s *sim) readFromMiddle(ctx context.Context, nc *nodeClient, p int32, records []history.Record) error {
	if len(records) == 0 {
		return nil
	}
	from := records[s.rand(uint64(90+p)).IntN(len(records))].Offset
	return retry(ctx, func(ctx context.Context) error {
		_, err := s.readOnce(ctx, nc, p, from, 0)
		return err
	})
}

func (s *sim) listOffsets(ctx context.Context, nc *nodeClient, req *streamhousev1.ListOffsetsRequest) (map[int32]int64, error) {
	offsets := make(map[int32]int64)
	err := retry(ctx, func(ctx context.Context) error {
		resp, err := nc.ListOffsets(ctx, req)
		for _, o := range resp.GetOffsets() {
			offsets[o.GetPartition()] = o.GetOffset()
		}
		return err
	})
	return offsets, err
}

// readAll reads the offsets in the range [from, to), and stops early if the node returns no more records. The checker
// reports the missing records.
func (s *sim) readAll(ctx context.Context, nc *nodeClient, p int32, from, to int64) (records []history.Record, _ error) {
	defer func() { s.h.ReadBack(nc.node, topicPartition(p), from, to, records) }() // a record that cannot be read back counts as lost
	for next := from; next < to; {
		var resp *streamhousev1.ConsumeResponse
		err := retry(ctx, func(ctx context.Context) (err error) {
			resp, err = nc.Consume(ctx, &streamhousev1.ConsumeRequest{
				Topic: topic, Partition: p, Offset: next, MaxBytes: 256 << 10, MaxWait: durationpb.New(time.Second),
			})
			return err
		})
		if err != nil {
			return records, fmt.Errorf("read from offset %d: %w", next, err)
		}
		if resp.GetNextOffset() <= next {
			break
		}
		records = append(records, toHistoryRecords(resp.GetRecords())...)
		next = resp.GetNextOffset()
	}
	return records, nil
}
