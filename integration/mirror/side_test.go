package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// side is the source or the target of a mirror, as a Kafka client sees it. Its methods fail the test on an error.
type side struct {
	t      *testing.T
	addrs  []string
	opts   []kgo.Opt
	client *kgo.Client
	admin  *kadm.Client
}

// connect returns a side whose clients all have the given options.
func connect(t *testing.T, addrs []string, opts ...kgo.Opt) *side {
	t.Helper()
	s := &side{t: t, addrs: addrs, opts: opts}
	s.client = s.newClient()
	s.admin = kadm.NewClient(s.client)
	return s
}

// newClient returns a client that writes each record to the partition that it names.
func (s *side) newClient(opts ...kgo.Opt) *kgo.Client {
	s.t.Helper()
	client, err := kgo.NewClient(slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(s.addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.FetchMaxWait(200 * time.Millisecond), kgo.DisableClientMetrics(),
	}, s.opts, opts)...)
	require.NoError(s.t, err)
	s.t.Cleanup(client.Close)
	return client
}

// createTopic creates a topic with NAME=VALUE configs, and waits until its partitions have leaders.
func (s *side) createTopic(name string, partitions int32, configs ...string) {
	s.t.Helper()
	values := make(map[string]*string)
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		values[key] = &value
	}
	_, err := s.admin.CreateTopic(s.t.Context(), partitions, -1, values, name)
	require.NoError(s.t, err, "create topic %s", name)
	s.ends(name)
}

// recordNumber makes the records of all sides differ, even at equal offsets.
var recordNumber atomic.Int64

// numberedRecords returns n records with unique keys and values.
func numberedRecords(topic string, partition int32, n int) []*kgo.Record {
	records := make([]*kgo.Record, n)
	for i := range records {
		number := recordNumber.Add(1)
		records[i] = &kgo.Record{
			Topic: topic, Partition: partition, Key: fmt.Appendf(nil, "key-%d", number), Value: fmt.Appendf(nil, "value-%d", number),
		}
	}
	return records
}

// write appends n numbered records to a partition.
func (s *side) write(topic string, partition int32, n int) {
	s.t.Helper()
	s.produce(numberedRecords(topic, partition, n)...)
}

func (s *side) produce(records ...*kgo.Record) {
	s.t.Helper()
	require.NoError(s.t, s.produceWith(s.client, records...))
}

func (s *side) produceWith(client *kgo.Client, records ...*kgo.Record) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	return client.ProduceSync(ctx, records...).FirstErr()
}

// ends returns the high watermark of each partition.
func (s *side) ends(topic string) []int64 {
	s.t.Helper()
	return s.awaitOffsets(s.admin.ListEndOffsets, topic)
}

// starts returns the log start offset of each partition.
func (s *side) starts(topic string) []int64 {
	s.t.Helper()
	return s.awaitOffsets(s.admin.ListStartOffsets, topic)
}

func (s *side) awaitOffsets(list func(context.Context, ...string) (kadm.ListedOffsets, error), topic string) []int64 {
	s.t.Helper()
	var listed kadm.ListedOffsets
	harness.Eventually(s.t, waitTimeout, "list the offsets of "+topic, func(ctx context.Context) (err error) {
		if listed, err = list(ctx, topic); err == nil && len(listed[topic]) == 0 {
			return kerr.UnknownTopicOrPartition
		}
		return errors.Join(err, listed.Error())
	})
	offsets := make([]int64, len(listed[topic]))
	listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
	return offsets
}

// trim deletes the records below an offset.
func (s *side) trim(topic string, partition int32, offset int64) {
	s.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, partition, offset, -1)
	resp, err := s.admin.DeleteRecords(s.t.Context(), offsets)
	require.NoError(s.t, errors.Join(err, resp.Error()))
}

// commit stores a group's offset for each partition.
func (s *side) commit(group, topic string, offsets ...int64) {
	s.t.Helper()
	var request kadm.Offsets
	for partition, offset := range offsets {
		request.AddOffset(topic, int32(partition), offset, -1)
	}
	harness.Eventually(s.t, waitTimeout, "commit the offsets of "+group, func(ctx context.Context) error {
		return s.admin.CommitAllOffsets(ctx, group, request)
	})
}

// committed returns a group's offset for each partition, or -1.
func (s *side) committed(group, topic string) []int64 {
	s.t.Helper()
	var resp kadm.OffsetResponses
	harness.Eventually(s.t, waitTimeout, "fetch the offsets of "+group, func(ctx context.Context) (err error) {
		resp, err = s.admin.FetchOffsets(ctx, group)
		return errors.Join(err, resp.Error())
	})
	offsets := slices.Repeat([]int64{-1}, len(s.ends(topic)))
	for partition, o := range resp[topic] {
		offsets[partition] = o.At
	}
	return offsets
}

// read returns the committed records of each partition, up to the current last stable offset. The offset before that one
// must have a committed record or a marker.
func (s *side) read(topic string) [][]*kgo.Record {
	s.t.Helper()
	starts, ends := s.starts(topic), s.awaitOffsets(s.admin.ListCommittedOffsets, topic)
	records, unread := make([][]*kgo.Record, len(ends)), make(map[int32]bool)
	for partition, end := range ends {
		if starts[partition] < end {
			unread[int32(partition)] = true
		}
	}
	consumer := s.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer consumer.Close()
	for len(unread) > 0 {
		ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
		fetches := consumer.PollFetches(ctx)
		cancel()
		require.NoError(s.t, fetches.Err(), "read %s at %v up to %v; unfinished partitions: %v", topic, s.addrs, ends, unread)
		for r := range fetches.RecordsAll() {
			if r.Offset < ends[r.Partition] && !r.Attrs.IsControl() {
				records[r.Partition] = append(records[r.Partition], r)
			}
			if r.Offset >= ends[r.Partition]-1 {
				delete(unread, r.Partition)
			}
		}
	}
	return records
}

// requireEqualRecords checks that a consumer reads the same committed records on both sides, and returns their number.
// It shares no code with the verify command.
func requireEqualRecords(t *testing.T, source, copied *side, topics ...string) int {
	t.Helper()
	total := 0
	for _, topic := range topics {
		want, got := source.read(topic), copied.read(topic)
		require.Len(t, got, len(want), "partitions of %s", topic)
		for p := range want {
			for i := range min(len(want[p]), len(got[p])) {
				if a, b := formatRecord(want[p][i]), formatRecord(got[p][i]); a != b {
					t.Fatalf("%s/%d differs:\nsource: %s\ncopy:   %s", topic, p, a, b)
				}
			}
			if len(got[p]) != len(want[p]) {
				t.Fatalf("%s/%d has %d records; the source has %d", topic, p, len(got[p]), len(want[p]))
			}
			total += len(want[p])
		}
	}
	return total
}

func formatRecord(r *kgo.Record) string {
	return fmt.Sprintf("offset %d, time %d of type %d, key %q (null: %t), value %q (null: %t), headers %q",
		r.Offset, r.Timestamp.UnixMilli(), r.Attrs.TimestampType(), r.Key, r.Key == nil, r.Value, r.Value == nil, r.Headers)
}

// eventually polls a condition whose requests have their own timeouts.
func eventually(tb testing.TB, what string, condition func() error) {
	tb.Helper()
	harness.Eventually(tb, waitTimeout, what, func(context.Context) error { return condition() })
}
