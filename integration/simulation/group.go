package simulation

import (
	"context"
	"errors"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	group          = "readers"
	sessionTimeout = 4 * time.Second
)

// consume runs a member of the consumer group until the workload stops. The member polls records and commits their
// offsets.
func (s *sim) consume(ctx context.Context, member string, host int) error {
	c, err := s.c.Client(host, history.MembershipLossLogger(func() {
		for p := range int32(partitions) {
			s.h.Release(s.inEpoch(group), member, topicPartition(p))
		}
	}))
	if err != nil {
		return err
	}
	onChange := func(record func(group, member string, p history.Partition), event string) func(context.Context, []client.TopicPartition) {
		return func(_ context.Context, tps []client.TopicPartition) {
			s.trace.Event(member, "%s %v", event, tps)
			for _, tp := range tps {
				record(s.inEpoch(group), member, topicPartition(tp.Partition))
			}
		}
	}
	consumer, err := client.NewConsumer(c, client.ConsumerConfig{
		Group: s.inEpoch(group), Topics: []string{topic}, ManualCommit: true, SessionTimeout: sessionTimeout, FetchMaxWait: 500 * time.Millisecond,
		OnAssigned: onChange(s.h.Grant, "assigned"), OnRevoked: onChange(s.h.Release, "revoked"), OnLost: onChange(s.h.Release, "lost"),
	})
	if err != nil {
		return errors.Join(err, c.Close())
	}
	for !s.stopping(ctx) {
		s.poll(ctx, consumer, member)
	}
	closeCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := consumer.Close(closeCtx); err != nil {
		s.trace.Event(member, "close: %v", err)
	}
	return c.Close()
}

func (s *sim) poll(ctx context.Context, consumer *client.Consumer, member string) {
	pollCtx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	records, err := consumer.Poll(pollCtx)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		s.trace.Event(member, "poll: %v", err)
		s.inspectError(member, history.Partition{Topic: topic, Number: -1}, err)
	}
	if len(records) == 0 {
		return
	}
	next := make(map[client.TopicPartition]client.Committed)
	byPartition := make(map[int32][]history.Record)
	for _, r := range records {
		byPartition[r.Partition] = append(byPartition[r.Partition], history.Record{Offset: r.Offset, Value: string(r.Value)})
		next[client.TopicPartition{Topic: topic, Partition: r.Partition}] = client.Committed{Offset: r.Offset + 1}
	}
	for p, recs := range byPartition {
		s.h.Read(member, topicPartition(p), recs[0].Offset).OK(-1, recs)
		s.h.Processed(s.inEpoch(group), topicPartition(p), recs)
	}
	var ops []*history.Commit
	for tp, o := range next {
		ops = append(ops, s.h.Commit(s.inEpoch(group), member, topicPartition(tp.Partition), o.Offset))
	}
	commitCtx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	err = consumer.CommitOffsets(commitCtx, next)
	for _, op := range ops {
		if err == nil {
			op.OK()
		} else {
			op.Unknown(err) // even if the partition was lost, an earlier attempt may have succeeded
		}
	}
	if err != nil {
		s.trace.Event(member, "commit: %v", err)
		s.inspectError(member, history.Partition{Topic: topic, Number: -1}, err)
	}
}

// fetchCommitted requests the group's committed offsets from a node.
func (s *sim) fetchCommitted(ctx context.Context, nc *nodeClient) error {
	var ops []*history.Fetch
	for p := range int32(partitions) {
		ops = append(ops, s.h.Committed(s.inEpoch(group), nc.node, topicPartition(p)))
	}
	reqCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := nc.GetOffset(reqCtx, &streamhousev1.GetOffsetRequest{Group: s.inEpoch(group), Topic: topic})
	if errorReason(err) == "GROUP_NOT_FOUND" {
		err = nil
	}
	if err != nil {
		for _, op := range ops {
			op.Fail(err)
		}
		return err
	}
	offsets := slices.Repeat([]int64{-1}, partitions) // -1 means that no offset is committed
	for _, o := range resp.GetOffsets() {
		offsets[o.GetPartition()] = o.GetOffset()
	}
	for p, op := range ops {
		op.OK(offsets[p])
	}
	return nil
}

// watchOffsets requests committed offsets and high watermarks from each node in turn, until the workload stops.
func (s *sim) watchOffsets(ctx context.Context, clients []*nodeClient) {
	for round := 0; !s.stopping(ctx); round++ {
		nc := clients[round%len(clients)]
		s.fetchHighWatermarks(ctx, nc)
		_ = s.fetchCommitted(ctx, nc) // the history records the outcome
		_ = pause.For(ctx, 700*time.Millisecond)
	}
}
