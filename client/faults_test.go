package client_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// hang returns a hook that blocks the given methods until the test ends.
func hang(t *testing.T, methods ...string) func(string) error {
	t.Helper()
	end := make(chan struct{})
	t.Cleanup(func() { close(end) })
	return onMethods(func() error { <-end; return nil }, methods...)
}

// A member keeps its session and its partitions when one node accepts requests but never responds.
func TestHeartbeatsAvoidUnresponsiveNode(t *testing.T) {
	const session = 6 * time.Second
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		var unresponsive [2]atomic.Bool
		for i, n := range f.nodes {
			hangHook := hang(t, "GroupHeartbeat")
			n.Before = func(method string) error {
				if unresponsive[i].Load() {
					return hangHook(method)
				}
				return nil
			}
		}
		f.fill(t, 1, 5)
		r, callbacks := f.member(t, client.ConsumerConfig{SessionTimeout: session})
		poll(t, r, 5)
		callbacks.take()
		unresponsive[0].Store(true)
		requireIdle(t, r, 2*session)
		require.Empty(t, callbacks.take(), "no partition should be lost")
		require.Len(t, r.Assignment(), 1)
	})
}

// After a call with a short deadline times out, the next call uses another node.
func TestShortCallsAvoidUnresponsiveNode(t *testing.T) {
	f := newFixture(t, 1)
	f.nodes[0].Before = hang(t, "ListTopics")
	a := client.NewAdmin(f.Client)
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := a.ListTopics(ctx)
		return err == nil
	}, 10*time.Second, time.Millisecond)
}

// The delivery timeout applies even when a node stops reading and gRPC flow control blocks the sender.
func TestDeliveryTimeoutWithBlockedStream(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		f.before(hang(t, "write"))
		p := f.producer(t, client.ProducerConfig{DeliveryTimeout: time.Second, BatchBytes: 100 << 10, Linger: -1})
		var s resultRecorder
		value := strings.Repeat("x", 90<<10)
		for range 10 {
			require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Value: []byte(value)}, s.promise))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		err := p.Flush(ctx)
		require.ErrorIs(t, err, client.ErrDeliveryTimeout)
		require.NotErrorIs(t, err, context.DeadlineExceeded)
	})
}

// Flush waits for running promises and reports failures.
func TestFlushWaitsForPromises(t *testing.T) {
	f := newFixture(t, 1)
	f.nodes[0].Before = onWrite(failEveryNth(1, clienttest.StreamError(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_RECORD_TOO_LARGE, "too large")))
	p := f.producer(t, client.ProducerConfig{Linger: -1})
	called, resume := make(chan struct{}), make(chan struct{})
	require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t"}, func(*client.Record, error) {
		close(called)
		<-resume
	}))
	<-called
	require.Equal(t, 1, p.BufferedRecords())
	flushErr := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() { flushErr <- p.Flush(t.Context()) })
	require.Never(t, func() bool { return len(flushErr) > 0 }, 100*time.Millisecond, 10*time.Millisecond)
	close(resume)
	wg.Wait()
	require.ErrorIs(t, <-flushErr, client.ErrRecordTooLarge)
}

// Promises are called in order even if one batch has an unknown outcome and the next batch succeeds.
func TestPromiseOrder(t *testing.T) {
	f := newFixture(t, 1)
	var writes atomic.Int32
	f.nodes[0].Appended = func() error {
		if writes.Add(1) == 1 {
			return clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN, "outcome unknown")
		}
		return nil
	}
	require.Equal(t, numbers(30), f.writeAll(t, smallBatches, 1, 30))
}

// A stale high watermark from a paused leader must not reset the consumer's position.
func TestStaleHighWatermarkDoesNotResetOffset(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 10)
	var fetches atomic.Int32
	f.nodes[0].Before = onMethods(func() error {
		if fetches.Add(1) == 1 {
			return clienttest.Error(codes.OutOfRange, streamhousev1.ErrorReason_ERROR_REASON_OFFSET_OUT_OF_RANGE, "beyond",
				map[string]string{"log_start_offset": "0", "high_watermark": "5"})
		}
		return nil
	}, "Consume")
	r := f.consumer(t, client.ConsumerConfig{Partitions: []client.TopicPartition{t0}})
	require.NoError(t, r.Seek(t0, 9))
	require.Equal(t, []string{"9"}, values(poll(t, r, 1)))
}

// The Reset policy applies to an offset that stays above the high watermark.
func TestOffsetAboveHighWatermarkIsReset(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		f.fill(t, 1, 3)
		r := f.consumer(t, client.ConsumerConfig{Partitions: []client.TopicPartition{t0}})
		require.NoError(t, r.Seek(t0, 7))
		require.Equal(t, numbers(3), values(poll(t, r, 3)))
	})
}

// recreateTopic deletes and recreates topic t, writes nine records, and returns them as polled by r.
func (f *fixture) recreateTopic(t *testing.T, r *client.Consumer) []client.Record {
	t.Helper()
	require.NoError(t, client.NewAdmin(f.Client).DeleteTopic(t.Context(), "t"))
	f.createTopic(t, "t", 1)
	f.fill(t, 1, 9)
	got := poll(t, r, 9, client.ErrTopicNotFound)
	require.Equal(t, numbers(9), values(got))
	return got
}

// After a topic is recreated, the consumer reads all records of the new topic and cannot commit records of the old one.
func TestRecreatedTopic(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 5)
	r := f.consumer(t, client.ConsumerConfig{Group: "g", Partitions: []client.TopicPartition{t0}, ManualCommit: true})
	old := poll(t, r, 5)
	got := f.recreateTopic(t, r)
	require.ErrorIs(t, r.CommitRecords(t.Context(), old...), client.ErrNotOwned)
	require.NoError(t, r.CommitRecords(t.Context(), got...))
	require.EqualValues(t, 9, f.cluster.Offset("g", "t", 0))
}

// A restored topic has lower partition IDs than the one that it replaces, as the topic of a lagging node would.
func TestConsumerFollowsARestoreThatReplacesItsTopic(t *testing.T) {
	f := newFixture(t, 1)
	f.cluster.SetUndeleteWindow(time.Hour)
	f.fill(t, 1, 5)
	r := f.consumer(t, client.ConsumerConfig{Partitions: []client.TopicPartition{t0}})
	poll(t, r, 5)
	f.recreateTopic(t, r)
	_, err := client.NewAdmin(f.Client).UndeleteTopic(t.Context(), "t", client.UndeleteOptions{Replace: true})
	require.NoError(t, err)
	require.Equal(t, numbers(5), values(poll(t, r, 5, client.ErrTopicNotFound)))
}

// A group member gets the partitions of a recreated topic through a rebalance.
func TestRecreatedTopicInGroup(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 5)
	r, callbacks := f.member(t, client.ConsumerConfig{ManualCommit: true})
	old := poll(t, r, 5)
	callbacks.take()
	got := f.recreateTopic(t, r)
	require.Equal(t, []string{"revoked t/0", "assigned t/0"}, callbacks.take())
	require.ErrorIs(t, r.CommitRecords(t.Context(), old...), client.ErrNotOwned)
	require.NoError(t, r.CommitRecords(t.Context(), got...))
}

// The consumer keeps reading a partition despite transient errors of any kind.
func TestConsumeThroughTransientErrors(t *testing.T) {
	for name, failure := range map[string]error{
		"internal": status.Error(codes.Internal, "stream reset"),
		"unknown":  status.Error(codes.Unknown, "unknown error"),
		"corrupt":  clienttest.Error(codes.DataLoss, streamhousev1.ErrorReason_ERROR_REASON_CORRUPT_DATA, "corrupt replica", nil),
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			f.fill(t, 1, 20)
			f.before(onMethods(failEveryNth(3, failure), "Consume"))
			r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
			require.Equal(t, numbers(20), values(poll(t, r, 20, client.ErrCorruptData)), "Poll should report only corruption")
		})
	}
}

// A missing topic is reported once, does not block other topics, and is read once it exists.
func TestMissingTopicIsReadLater(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		f.fill(t, 1, 3)
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"later", "t"}})
		reported := 0
		var got []client.Record
		for len(got) < 3 || reported == 0 {
			records, err := r.Poll(t.Context())
			if err != nil {
				require.ErrorIs(t, err, client.ErrTopicNotFound)
				reported++
			}
			got = append(got, records...)
		}
		require.Equal(t, 1, reported)
		f.createTopic(t, "later", 1)
		p := f.producer(t, client.ProducerConfig{})
		require.NoError(t, p.ProduceSync(t.Context(), &client.Record{Topic: "later", Value: []byte("x")}))
		require.Equal(t, []string{"x"}, values(poll(t, r, 1)))
	})
}

// Poll reports an invalid topic name.
func TestInvalidTopicIsReported(t *testing.T) {
	f := newFixture(t, 1)
	f.before(onMethods(failEveryNth(1, clienttest.Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, "topic: invalid name", nil)), "GetTopic"))
	r := f.consumer(t, client.ConsumerConfig{Topics: []string{"a/b"}})
	_, err := r.Poll(t.Context())
	require.ErrorIs(t, err, client.ErrInvalidField)
}

// A consumer that calls Poll only with very short timeouts still commits and releases revoked partitions.
func TestShortPollsReleasePartitions(t *testing.T) {
	f := newFixture(t, 2)
	f.fill(t, 2, 5)
	f.before(onMethods(func() error {
		wait := time.NewTimer(40 * time.Millisecond) // a slow coordinator
		<-wait.C
		return nil
	}, "CommitOffset"))
	first, _ := f.member(t, client.ConsumerConfig{AutoCommitInterval: time.Hour})
	poll(t, first, 10)
	second, _ := f.member(t, client.ConsumerConfig{})
	require.Eventually(t, func() bool {
		for _, r := range []*client.Consumer{first, second} {
			requireIdle(t, r, 5*time.Millisecond)
		}
		return len(first.Assignment()) == 1 && len(second.Assignment()) == 1
	}, 20*time.Second, time.Millisecond)
	for p := range 2 {
		require.EqualValues(t, 5, f.cluster.Offset("g", "t", p))
	}
}

// New partitions are discovered while Poll is blocked.
func TestNewPartitionsAreFoundWhilePolling(t *testing.T) {
	f := newFixture(t, 1)
	c := newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, MetadataMaxAge: 50 * time.Millisecond})
	r, err := client.NewConsumer(c, client.ConsumerConfig{Topics: []string{"t"}})
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close(t.Context())) }()
	pollUntil(t, r, func() bool { return len(r.Assignment()) == 1 })
	_, err = client.NewAdmin(f.Client).AlterTopic(t.Context(), "t", client.TopicChange{Partitions: 2})
	require.NoError(t, err)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		p, err := client.NewProducer(f.Client, client.ProducerConfig{Partitioner: client.Manual}) // use another client, because c may have stale metadata
		if err == nil {
			err = errors.Join(p.ProduceSync(t.Context(), &client.Record{Topic: "t", Partition: 1, Value: []byte("x")}), p.Close(t.Context()))
		}
		if err != nil {
			t.Error(err)
		}
	})
	require.Equal(t, []string{"x"}, values(poll(t, r, 1)))
}

// The prefetched records of paused partitions do not take buffer capacity from other partitions.
func TestPausedPartitionsDoNotStarveOthers(t *testing.T) {
	const partitions = 8
	f := newFixture(t, partitions)
	f.fill(t, partitions, 200)
	r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchBytes: 1024, PrefetchBytes: 4096, MaxPollRecords: 10})
	pollOnce(t, r)
	require.Eventually(t, func() bool { return len(r.Assignment()) == partitions }, 10*time.Second, time.Millisecond)
	for p := range int32(partitions - 1) {
		require.NoError(t, r.Pause(client.TopicPartition{Topic: "t", Partition: p}))
	}
	last := client.TopicPartition{Topic: "t", Partition: partitions - 1}
	for {
		position, err := r.Position(last)
		require.NoError(t, err)
		if position == 200 {
			return
		}
		pollOnce(t, r)
	}
}

// A revoked partition is not released while the commit of its offset is failing.
func TestRevocationWaitsForCommit(t *testing.T) {
	testVirtual(t, 2, func(t *testing.T, f *fixture) {
		f.fill(t, 2, 5)
		var disconnected atomic.Bool
		disconnected.Store(true)
		f.before(onMethods(failWhile(&disconnected, clienttest.Break()), "CommitOffset"))
		first, _ := f.member(t, client.ConsumerConfig{AutoCommitInterval: time.Hour})
		poll(t, first, 10)
		second, _ := f.member(t, client.ConsumerConfig{})
		requireIdle(t, second, 300*time.Millisecond)
		for range 10 {
			pollUntil(t, first, func() bool { return true })
		}
		require.Len(t, first.Assignment(), 2)
		disconnected.Store(false)
		pollUntil(t, first, func() bool { return len(first.Assignment()) == 1 })
		pollUntil(t, second, func() bool { return len(second.Assignment()) == 1 })
		for p := range 2 {
			require.EqualValues(t, 5, f.cluster.Offset("g", "t", p))
		}
	})
}

// A consumer that is closed while it is joining does not remain in the group.
func TestCloseWhileJoining(t *testing.T) {
	f := newFixture(t, 1)
	joined := make(chan struct{})
	var once sync.Once
	respond := make(chan struct{})
	f.nodes[0].Answering = func(method string) {
		if method == "GroupHeartbeat" {
			once.Do(func() { close(joined) })
			<-respond
		}
	}
	r, err := client.NewConsumer(f.Client, client.ConsumerConfig{Group: "g", Topics: []string{"t"}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = r.Poll(ctx) })
	<-joined
	cancel()
	wg.Wait()
	require.NoError(t, r.Close(t.Context()))
	close(respond)
	require.Empty(t, f.cluster.Members("g"))
}

// Two clients cannot share a registerer, and the failed attempt does not disturb the first client's metrics.
func TestSharedRegistererIsRejected(t *testing.T) {
	reg := prometheus.NewRegistry()
	newClient(t, client.Config{Registerer: reg})
	before, err := reg.Gather()
	require.NoError(t, err)
	_, err = client.New(client.Config{Registerer: reg})
	require.ErrorContains(t, err, "another client's metrics")
	after, err := reg.Gather()
	require.NoError(t, err)
	require.Len(t, after, len(before))
}
