package client_test

import (
	"bytes"
	"context"
	"errors"
	"log"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// fill writes the numbers from 0 to n-1 to each partition of topic t.
func (f *fixture) fill(t *testing.T, partitions, n int) {
	t.Helper()
	var s resultRecorder
	p := f.producer(t, client.ProducerConfig{Partitioner: client.Manual})
	produce(t, p, &s, partitions, n)
	require.NoError(t, p.Flush(t.Context()))
}

func (f *fixture) consumer(t *testing.T, cfg client.ConsumerConfig) *client.Consumer {
	t.Helper()
	r, err := client.NewConsumer(f.Client, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = r.Close(context.Background()) })
	return r
}

// poll polls until it has n records, and checks that each partition's offsets are consecutive. It fails the test on any
// error whose reason is not listed in expected.
func poll(t *testing.T, r *client.Consumer, n int, expected ...client.Reason) []client.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var out []client.Record
	next := make(map[int32]int64)
	for len(out) < n {
		records, err := r.Poll(ctx)
		if !slices.ContainsFunc(expected, func(reason client.Reason) bool { return errors.Is(err, reason) }) {
			require.NoError(t, err)
		}
		for _, rec := range records {
			if want, ok := next[rec.Partition]; ok {
				require.Equal(t, want, rec.Offset)
			}
			next[rec.Partition] = rec.Offset + 1
		}
		out = append(out, records...)
	}
	require.Len(t, out, n)
	return out
}

// pollOnce returns the records of a single Poll.
func pollOnce(t *testing.T, r *client.Consumer) []client.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	records, err := r.Poll(ctx)
	require.NoError(t, err)
	return records
}

// requireIdle checks that a Poll with the timeout wait returns no records.
func requireIdle(t *testing.T, r *client.Consumer, wait time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	records, err := r.Poll(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Empty(t, records)
}

func values(records []client.Record) []string {
	var out []string
	for _, r := range records {
		out = append(out, string(r.Value))
	}
	return out
}

var t0 = client.TopicPartition{Topic: "t", Partition: 0}

func TestConsumeTopic(t *testing.T) {
	f := newFixture(t, 3)
	f.fill(t, 3, 50)
	r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, MaxPollRecords: 7})
	require.Len(t, poll(t, r, 150), 150)
	require.Len(t, r.Assignment(), 3)
	lag, err := r.Lag(t0)
	require.NoError(t, err)
	require.Zero(t, lag)
	requireIdle(t, r, 100*time.Millisecond)
	f.fill(t, 1, 2)
	require.Equal(t, numbers(2), values(poll(t, r, 2)))
}

func TestRecordRoundTrip(t *testing.T) {
	f := newFixture(t, 1)
	p := f.producer(t, client.ProducerConfig{Compression: client.CompressionZstd})
	in := []*client.Record{
		{Topic: "t"},
		{Topic: "t", Key: []byte{}, Value: []byte("v"), Timestamp: time.UnixMilli(1234)},
		{Topic: "t", Value: []byte{}, Headers: []client.Header{{Key: "a", Value: []byte("1")}, {Key: "a"}}},
	}
	require.NoError(t, p.ProduceSync(t.Context(), in...))
	out := poll(t, f.consumer(t, client.ConsumerConfig{Partitions: []client.TopicPartition{t0}}), 3)
	for i, rec := range out {
		require.Equal(t, in[i].Key, rec.Key)
		require.Equal(t, in[i].Value, rec.Value)
		require.Equal(t, in[i].Headers, rec.Headers)
		require.Equal(t, in[i].Timestamp.UnixMilli(), rec.Timestamp.UnixMilli())
		require.EqualValues(t, i, rec.Offset)
	}
}

func TestConsumeThroughFaults(t *testing.T) {
	testVirtual(t, 2, func(t *testing.T, f *fixture) {
		f.fill(t, 2, 60)
		var calls atomic.Int32
		f.before(onMethods(func() error {
			switch calls.Add(1) % 5 {
			case 1:
				return clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader", nil)
			case 2:
				return clienttest.Break()
			default:
				return nil
			}
		}, "Consume"))
		poll(t, f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}}), 120)
	})
}

func TestSeekAndPause(t *testing.T) {
	f := newFixture(t, 2)
	f.fill(t, 2, 20)
	r := f.consumer(t, client.ConsumerConfig{Partitions: []client.TopicPartition{t0, {Topic: "t", Partition: 1}}, MaxPollRecords: 5})
	require.NoError(t, r.Pause(t0))
	for _, rec := range poll(t, r, 20) {
		require.EqualValues(t, 1, rec.Partition)
	}
	require.NoError(t, r.Resume(t0))
	require.NoError(t, r.Seek(t0, 18))
	require.Equal(t, []string{"18", "19"}, values(poll(t, r, 2)), "Seek should work before the first record is read")
	require.NoError(t, r.Seek(t0, 3))
	records := pollOnce(t, r)
	require.Equal(t, "3", string(records[0].Value))
	position, err := r.Position(t0)
	require.NoError(t, err)
	require.EqualValues(t, 3+len(records), position)
	require.NoError(t, r.SeekTo(t.Context(), client.LogEnd, t0))
	requireIdle(t, r, 100*time.Millisecond)
	require.NoError(t, r.SeekTo(t.Context(), client.AtTime(time.UnixMilli(0)), t0))
	require.Equal(t, "0", string(pollOnce(t, r)[0].Value))

	other := client.TopicPartition{Topic: "t", Partition: 7}
	require.ErrorIs(t, r.Seek(other, 0), client.ErrNotOwned)
	require.ErrorIs(t, r.Pause(t0, other), client.ErrNotOwned)
	_, err = r.Lag(other)
	require.ErrorIs(t, err, client.ErrNotOwned)
	require.ErrorIs(t, r.Seek(t0, -1), client.ErrInvalidField)
}

func TestOffsetOutOfRangeReset(t *testing.T) {
	for name, tc := range map[string]struct {
		reset client.Reset
		want  string
	}{
		"earliest": {client.ResetEarliest, "5"},
		"latest":   {client.ResetLatest, ""},
		"none":     {client.ResetNone, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			f.fill(t, 1, 9)
			f.cluster.Trim("t", 0, 5)
			r := f.consumer(t, client.ConsumerConfig{Partitions: []client.TopicPartition{t0}, Reset: tc.reset, MaxPollRecords: 1})
			require.NoError(t, r.Seek(t0, 1))
			switch {
			case tc.want != "":
				require.Equal(t, tc.want, values(poll(t, r, 1))[0])
			case tc.reset == client.ResetLatest:
				requireIdle(t, r, 100*time.Millisecond)
			default:
				_, err := r.Poll(t.Context())
				require.ErrorIs(t, err, client.ErrOffsetOutOfRange)
				e, ok := errors.AsType[*client.PartitionError](err)
				require.True(t, ok)
				require.Equal(t, t0, e.TopicPartition)
				requireIdle(t, r, 100*time.Millisecond)
				require.NoError(t, r.Seek(t0, 8), "Seek should resume the partition")
				require.Equal(t, []string{"8"}, values(poll(t, r, 1)))
			}
		})
	}
}

func TestMissedRecordsAreLoggedWithoutALogger(t *testing.T) {
	var text bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&text) // The default logger of slog writes there.
	f := newFixture(t, 1)
	f.fill(t, 1, 9)
	f.cluster.Trim("t", 0, 5)
	r := f.consumer(t, client.ConsumerConfig{Partitions: []client.TopicPartition{t0}, MaxPollRecords: 1})
	require.NoError(t, r.Seek(t0, 1))
	require.Equal(t, []string{"5"}, values(poll(t, r, 1)))
	require.Regexp(t, `offset is out of range.* offset=1 log_start_offset=5`, text.String())
}

func TestNoCommittedOffset(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 3)
	r := f.consumer(t, client.ConsumerConfig{Group: "g", Partitions: []client.TopicPartition{t0}, Reset: client.ResetNone})
	_, err := r.Poll(t.Context())
	require.ErrorIs(t, err, client.ErrNoOffset)
}

func TestDeletedTopic(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 3)
	r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
	poll(t, r, 3)
	require.NoError(t, client.NewAdmin(f.Client).DeleteTopic(t.Context(), "t"))
	_, err := r.Poll(t.Context())
	require.ErrorIs(t, err, client.ErrTopicNotFound)
}

func TestPrefetchIsBounded(t *testing.T) {
	f := newFixture(t, 1)
	var s resultRecorder
	p := f.producer(t, client.ProducerConfig{BatchBytes: 2000})
	produce(t, p, &s, 1, 2000)
	require.NoError(t, p.Flush(t.Context()))
	var reads atomic.Int32
	f.nodes[0].Before = onMethods(func() error { reads.Add(1); return nil }, "Consume")
	r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchBytes: 1024, PrefetchBytes: 1024, MaxPollRecords: 1})
	poll(t, r, 1)
	before := reads.Load()
	readsStopped := func() bool { now := reads.Load(); same := now == before; before = now; return same && now > 0 }
	require.Eventually(t, readsStopped, 10*time.Second, 50*time.Millisecond, "prefetching should stop")
	require.Less(t, before, int32(20))
	require.NoError(t, r.Seek(t0, 0))
	require.Len(t, poll(t, r, 2000), 2000)
}

func TestAutoCommit(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 10)
	cfg := client.ConsumerConfig{Group: "g", Topics: []string{"t"}, MaxPollRecords: 4, AutoCommitInterval: 10 * time.Millisecond}
	r := f.consumer(t, cfg)
	first := int64(len(pollOnce(t, r)))
	require.Never(t, func() bool { return f.cluster.Offset("g", "t", 0) > 0 }, 100*time.Millisecond, 10*time.Millisecond,
		"records should not be committed before the next Poll")
	pollOnce(t, r)
	require.Eventually(t, func() bool { return f.cluster.Offset("g", "t", 0) == first }, 10*time.Second, time.Millisecond)
	require.NoError(t, r.Close(t.Context()))
	require.NoError(t, r.Close(t.Context()))
	require.Equal(t, first, f.cluster.Offset("g", "t", 0), "the application may have failed in the records of the last Poll")
	require.Empty(t, f.cluster.Members("g"), "Close should leave the group")
	_, err := r.Poll(t.Context())
	require.ErrorIs(t, err, client.ErrClosed)

	cfg.AutoCommitInterval = time.Hour
	r = f.consumer(t, cfg)
	confirmed := first + int64(len(pollOnce(t, r)))
	require.Equal(t, strconv.FormatInt(confirmed, 10), values(pollOnce(t, r))[0])
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = r.Poll(canceled)
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, r.Close(t.Context()))
	require.Equal(t, confirmed, f.cluster.Offset("g", "t", 0), "a canceled context may have interrupted the last records")
}

func TestManualCommit(t *testing.T) {
	f := newFixture(t, 2)
	f.fill(t, 2, 10)
	r := f.consumer(t, client.ConsumerConfig{Group: "g", Topics: []string{"t"}, ManualCommit: true})
	records := poll(t, r, 20)
	var first []client.Record
	for _, rec := range records {
		if rec.Partition == 1 && rec.Offset < 3 {
			first = append(first, rec)
		}
	}
	require.NoError(t, r.CommitRecords(t.Context(), first...))
	require.EqualValues(t, 3, f.cluster.Offset("g", "t", 1))
	require.EqualValues(t, -1, f.cluster.Offset("g", "t", 0))
	require.NoError(t, r.CommitOffsets(t.Context(), map[client.TopicPartition]client.Committed{t0: {Offset: 5, Metadata: "half"}}))
	committed, err := r.Committed(t.Context(), t0)
	require.NoError(t, err)
	require.Equal(t, map[client.TopicPartition]client.Committed{t0: {Offset: 5, Metadata: "half"}}, committed)
	require.NoError(t, r.Commit(t.Context()))
	require.EqualValues(t, 10, f.cluster.Offset("g", "t", 0))
	require.ErrorIs(t, r.CommitOffsets(t.Context(), map[client.TopicPartition]client.Committed{{Topic: "x"}: {}}), client.ErrNotOwned)
}

func TestBadConsumerConfigs(t *testing.T) {
	f := newFixture(t, 1)
	for text, cfg := range map[string]client.ConsumerConfig{
		"Topics: either Topics or Partitions must be set":              {},
		"Partitions: cannot be combined with Topics":                   {Topics: []string{"t"}, Partitions: []client.TopicPartition{t0}},
		"InstanceID: requires Group and Topics":                        {Topics: []string{"t"}, InstanceID: "i"},
		`Reset: "newest" must be earliest, latest or none`:             {Topics: []string{"t"}, Reset: "newest"},
		"SessionTimeout: got 1ms; must be between 1s and 30m0s":        {Topics: []string{"t"}, SessionTimeout: time.Millisecond},
		"MaxPollInterval: got 25h0m0s; must be between 1s and 24h0m0s": {Topics: []string{"t"}, MaxPollInterval: 25 * time.Hour},
		"FetchBytes: got 1; must be between 1024 and 16777216":         {Topics: []string{"t"}, FetchBytes: 1},
		"FetchMaxWait: got 2m0s; must be between 1ms and 1m0s":         {Topics: []string{"t"}, FetchMaxWait: 2 * time.Minute},
		"Topics: got 1001 topics; must be at most 1000":                {Topics: make([]string, 1001)},
		"MaxPollRecords: got -1; must not be negative":                 {Topics: []string{"t"}, MaxPollRecords: -1},
	} {
		_, err := client.NewConsumer(f.Client, cfg)
		require.EqualError(t, err, "consumer config: "+text)
	}
}

func TestAdmin(t *testing.T) {
	f := newFixture(t, 2)
	a := client.NewAdmin(f.Client)
	ctx := t.Context()
	created, err := a.CreateTopic(ctx, "u", 3, map[string]string{"retention.ms": "5"})
	require.NoError(t, err)
	require.Len(t, created.Partitions, 3)
	_, err = a.CreateTopic(ctx, "u", 3, nil)
	require.ErrorIs(t, err, client.ErrTopicExists)
	altered, err := a.AlterTopic(ctx, "u", client.TopicChange{Partitions: 4, Unset: []string{"retention.ms"}})
	require.NoError(t, err)
	require.Len(t, altered.Partitions, 4)
	require.Empty(t, altered.Config)
	list, err := a.ListTopics(ctx)
	require.NoError(t, err)
	require.Equal(t, "u", list[1].Name)
	described, err := a.DescribeTopic(ctx, "u")
	require.NoError(t, err)
	require.Equal(t, altered, described)
	f.fill(t, 2, 6)
	offsets, err := a.ListOffsets(ctx, "t", client.LogEnd)
	require.NoError(t, err)
	require.Equal(t, map[int32]int64{0: 6, 1: 6}, offsets)

	require.NoError(t, a.CommitOffsets(ctx, "g", "t", map[int32]client.Committed{0: {Offset: 2}, 1: {Offset: 6, Metadata: "m"}}))
	committed, err := a.CommittedOffsets(ctx, "g", "t", 1)
	require.NoError(t, err)
	require.Equal(t, map[int32]client.Committed{1: {Offset: 6, Metadata: "m"}}, committed)
	g, err := a.DescribeGroup(ctx, "g")
	require.NoError(t, err)
	require.Equal(t, client.GroupEmpty, g.State)
	require.EqualValues(t, 4, g.Lag())
	groups, err := a.ListGroups(ctx)
	require.NoError(t, err)
	require.Equal(t, []client.GroupSummary{{Name: "g", State: client.GroupEmpty, Shard: 2}}, groups)
	require.NoError(t, a.DeleteGroup(ctx, "g"))
	_, err = a.DescribeGroup(ctx, "g")
	require.ErrorIs(t, err, client.ErrGroupNotFound)

	status, err := a.ClusterStatus(ctx)
	require.NoError(t, err)
	require.Equal(t, "n1", status.MetadataLeader)
	require.NoError(t, a.DrainNode(ctx, "n2"))
	status, err = a.ClusterStatus(ctx)
	require.NoError(t, err)
	require.Equal(t, client.NodeDraining, status.Nodes[1].State)
	require.NoError(t, a.UndrainNode(ctx, "n2"))
	require.NoError(t, a.TransferLeader(ctx, 0, "n2"))
	require.NoError(t, a.DecommissionNode(ctx, "n2"))
	require.ErrorIs(t, a.DrainNode(ctx, "n2"), client.ErrNodeNotFound)
	require.NoError(t, a.DeleteTopic(ctx, "u"))
	require.ErrorIs(t, a.DeleteTopic(ctx, "u"), client.ErrTopicNotFound)
}

func TestListOffsetsPositions(t *testing.T) {
	f := newFixture(t, 2)
	f.fill(t, 2, 20)
	require.NoError(t, f.producer(t, smallBatches).ProduceSync(t.Context(), &client.Record{Topic: "t", Partition: 1}))

	for _, c := range []struct {
		at   client.Position
		want map[int32]int64
	}{
		{client.Position{}, map[int32]int64{0: 0, 1: 0}},
		{client.LogEnd, map[int32]int64{0: 20, 1: 21}},
		{client.Last(5), map[int32]int64{0: 15, 1: 16}},
		{client.Last(0), map[int32]int64{0: 20, 1: 21}},
		{client.Last(100), map[int32]int64{0: 0, 1: 0}},
		{client.AtOffset(7), map[int32]int64{0: 7, 1: 7}},
		{client.AtOffset(100), map[int32]int64{0: 20, 1: 21}},
	} {
		got, err := client.NewAdmin(f.Client).ListOffsets(t.Context(), "t", c.at)
		require.NoError(t, err)
		require.Equal(t, c.want, got, c.at.String())
	}
}

func TestCallsFailOver(t *testing.T) {
	f := newFixture(t, 1)
	f.nodes[0].Kill()
	_, err := client.NewAdmin(f.Client).ListTopics(t.Context())
	require.NoError(t, err)
	f.nodes[1].Kill()
	_, err = client.NewAdmin(f.Client).ListTopics(t.Context())
	require.Error(t, err)
}

func TestCallRetries(t *testing.T) {
	unknownErr := clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN, "outcome unknown", nil)
	for name, tc := range map[string]struct {
		failure error
		create  bool // use a request that is not idempotent
		want    error
	}{
		"unknown, once":       {unknownErr, true, client.ErrOutcomeUnknown},
		"unknown, idempotent": {unknownErr, false, nil},
		"no leader, once":     {clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader", nil), true, nil},
		"log full":            {clienttest.Error(codes.ResourceExhausted, streamhousev1.ErrorReason_ERROR_REASON_LOG_FULL, "full", nil), true, nil},
		"rejected":            {clienttest.Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, "bad", nil), false, client.ErrInvalidField},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			var calls atomic.Int32
			f.before(func(string) error {
				if calls.Add(1) == 1 {
					return tc.failure
				}
				return nil
			})
			a := client.NewAdmin(f.Client)
			var err error
			if tc.create {
				_, err = a.CreateTopic(t.Context(), "x"+strconv.Itoa(len(name)), 1, nil)
			} else {
				_, err = a.ListTopics(t.Context())
			}
			require.ErrorIs(t, err, tc.want)
		})
	}
}

// A consumer without a group, or in a new group, starts at ConsumerConfig.Start.
func TestConsumerStart(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 5)
	for _, group := range []string{"", "g"} {
		r := f.consumer(t, client.ConsumerConfig{Group: group, Topics: []string{"t"}, Start: client.Last(2)})
		require.EqualValues(t, 3, pollOnce(t, r)[0].Offset)
	}
}

// A consumer skips the gaps of a compacted topic, reaches lag 0, and commits the end of the log.
func TestConsumeCompactedTopic(t *testing.T) {
	f := newFixture(t, 1)
	var in []*client.Record
	for _, key := range []string{"a", "a", "b", "c", "c", "d", "a", "c"} {
		in = append(in, &client.Record{Topic: "t", Key: []byte(key), Value: []byte(key)})
	}
	in[6].Value = nil
	require.NoError(t, f.producer(t, client.ProducerConfig{}).ProduceSync(t.Context(), in...))
	f.cluster.Compact("t", 0)

	r := f.consumer(t, client.ConsumerConfig{Group: "g", Topics: []string{"t"}, MaxPollRecords: 1})
	for _, offset := range []int64{2, 5, 6, 7} {
		got := pollOnce(t, r)[0]
		require.Equal(t, offset, got.Offset)
		require.Equal(t, in[offset].Value, got.Value)
		lag, err := r.Lag(t0)
		require.NoError(t, err)
		require.Equal(t, 7-offset, lag)
	}
	require.NoError(t, r.Commit(t.Context()))
	require.EqualValues(t, 8, f.cluster.Offset("g", "t", 0))
}
