package client

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// idleConsumer returns a consumer of one partition that it has not started to fetch.
func idleConsumer(t *testing.T) (*Consumer, *partition) {
	t.Helper()
	c, err := New(Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	tp := TopicPartition{Topic: "t", Partition: 0}
	r, err := NewConsumer(c, ConsumerConfig{Partitions: []TopicPartition{tp}})
	require.NoError(t, err)
	return r, r.partitions[tp]
}

// A round may end just as the consumer's last partition is removed.
func TestRemovedPartitionIsNotFetched(t *testing.T) {
	r, p := idleConsumer(t)
	c := &cursor{p: p}
	p.started, p.fetchOffset, p.cursor = true, 0, c
	r.dropAll()
	require.Empty(t, r.startCursors([]*cursor{c}, &topicMeta{name: "t", shards: []uint32{0}, ids: []uint64{1}}, nil))
	require.Empty(t, r.feeds)
	require.Empty(t, r.rounds)
}

// Records after a corrupt batch are not returned until the application seeks.
func TestNoRecordsAfterCorruptBatch(t *testing.T) {
	r, p := idleConsumer(t)
	for offset := range int64(3) {
		b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
		b.Append(record.Record{Value: []byte("v")})
		batch, err := b.Build()
		require.NoError(t, err)
		batch.SetBaseOffset(offset)
		r.bufferLocked(p, &streamhousev1.ConsumePartitionsResponse{RecordBatches: batch, NextOffset: offset + 1}, []record.Batch{batch})
	}
	p.batches[1][record.HeaderBytes] ^= 0xff

	records, err := r.next()
	require.NoError(t, err)
	require.Len(t, records, 1)
	_, err = r.next()
	require.ErrorIs(t, err, ErrCorruptData)
	records, err = r.next()
	require.NoError(t, err)
	require.Empty(t, records)
	require.Equal(t, int64(1), p.position)
	require.Zero(t, r.prefetchedBytes)
}

// A metadata request that started before a topic was created must not hide the topic from later callers.
func TestStaleNotFoundIsNotShared(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, l.Close()) // leave an address with no listener
	c, err := New(Config{Addrs: []string{l.Addr().String()}})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	old := &refreshCall{done: make(chan struct{}), err: &Error{Reason: ErrTopicNotFound}}
	c.refreshes["t"] = old
	started := make(chan struct{})
	var refreshErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		close(started)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, refreshErr = c.refresh(ctx, "t")
	})
	<-started
	c.mu.Lock()
	delete(c.refreshes, "t")
	c.mu.Unlock()
	close(old.done)
	wg.Wait()
	require.NotErrorIs(t, refreshErr, ErrTopicNotFound, "the second request should fail with a connection error")
}

// A slow process may handle an out-of-range response from a stale leader long after the response was sent. The grace
// period is therefore measured up to the start of the cursor.
func TestDelayedOutOfRangeResponseIsRetried(t *testing.T) {
	r, p := idleConsumer(t)
	p.aboveEndSince = time.Now().Add(-time.Minute)
	err := &Error{Reason: ErrOffsetOutOfRange, Metadata: map[string]string{"log_start_offset": "0", "high_watermark": "5"}}
	p.fetchOffset = 9
	c := &cursor{p: p, startedAt: p.aboveEndSince.Add(time.Millisecond)}
	require.False(t, r.handleOutOfRangeLocked(c, err), "the offset should be retried")
	c.startedAt = time.Now()
	require.True(t, r.handleOutOfRangeLocked(c, err))
}

// The other partition is nil, so any loop over all partitions panics.
func TestPollAndCommitVisitOnlyPartitionsWithWork(t *testing.T) {
	r, p := idleConsumer(t)
	r.added.remove(p)
	r.cfg.Group, r.cfg.ManualCommit, r.member = "g", true, newMembership()
	r.member.started, p.committed = true, 1
	r.partitions[TopicPartition{Topic: "t", Partition: 1}] = nil
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	b.Append(record.Record{})
	batch, err := b.Build()
	require.NoError(t, err)
	r.bufferLocked(p, &streamhousev1.ConsumePartitionsResponse{RecordBatches: batch, NextOffset: 1}, []record.Batch{batch})

	records, err := r.Poll(t.Context())
	require.NoError(t, err)
	require.Len(t, records, 1)
	require.NoError(t, r.Commit(t.Context()))
	require.EqualValues(t, 1, p.processed)
	require.NoError(t, (&Transactor{consumer: r}).stoppedPartition())
}
