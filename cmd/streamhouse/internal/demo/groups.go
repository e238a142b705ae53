package demo

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// LaggingGroup is the consumer group that is slow on one partition.
const LaggingGroup = "invoicing"

const (
	// pollInterval is the time between two polls of a member, and so between its commits.
	pollInterval = time.Second
	// The slow partition falls behind from minDelay to maxDelay at half of the producer's pace, catches up at twice
	// that pace, and starts over. Its lag therefore always changes, but never reaches the retention.
	minDelay = 3 * time.Minute
	maxDelay = 10 * time.Minute
)

// group describes a consumer group.
type group struct {
	name, topic string
	members     int
	// slow is the partition whose records are processed late, or -1.
	slow int32
}

var groups = []group{
	{"shipping", ordersTopic, 3, -1},
	{LaggingGroup, ordersTopic, 2, 4},
	{"log-indexer", logsTopic, 1, -1},
}

// delayAfter returns how late the slow partition's records are processed when the demo has run for the given time.
func delayAfter(elapsed time.Duration) time.Duration {
	const span = maxDelay - minDelay
	elapsed %= 3 * span
	if elapsed < 2*span {
		return minDelay + elapsed/2
	}
	return maxDelay - (elapsed - 2*span)
}

// member is one consumer of a group.
type member struct {
	group
	id    string
	start time.Time
	// waiting holds the records of the slow partition that were read but are not due yet, oldest first.
	waiting []client.Record
}

// run consumes until ctx is done. Each member has its own client, as it would in its own process.
func (m *member) run(ctx context.Context, cfg client.Config) error {
	cfg.ClientID = m.id
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = cl.Close() }() // the consumer is closed first
	consumer, err := client.NewConsumer(cl, client.ConsumerConfig{
		Group: m.name, Topics: []string{m.topic}, ManualCommit: true, MaxPollRecords: 5000, OnRevoked: m.release, OnLost: m.release,
	})
	if err != nil {
		return err
	}
	for pause.For(ctx, pollInterval) == nil {
		pollCtx, cancel := context.WithTimeout(ctx, pollInterval)
		records, _ := consumer.Poll(pollCtx) // Poll recovers from errors, and the producer reports a deleted topic
		cancel()
		if done := m.process(records, time.Now()); len(done) > 0 {
			_ = consumer.CommitRecords(ctx, done...) // a later commit covers these records
		}
	}
	closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_ = consumer.Close(closeCtx) // if the member cannot leave, its session expires
	return nil
}

// process returns the last record of each partition that is done by now.
func (m *member) process(records []client.Record, now time.Time) []client.Record {
	last := make(map[int32]client.Record)
	for _, r := range records {
		if r.Partition == m.slow {
			m.waiting = append(m.waiting, r)
		} else {
			last[r.Partition] = r
		}
	}
	due := now.Add(-delayAfter(now.Sub(m.start)))
	for len(m.waiting) > 0 && m.waiting[0].Timestamp.Before(due) {
		last[m.slow], m.waiting = m.waiting[0], m.waiting[1:]
	}
	return slices.Collect(maps.Values(last))
}

// release forgets the waiting records when the slow partition goes to another member, which reads them again.
func (m *member) release(_ context.Context, partitions []client.TopicPartition) {
	if slices.Contains(partitions, client.TopicPartition{Topic: m.topic, Partition: m.slow}) {
		m.waiting = nil
	}
}
