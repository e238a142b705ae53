package grpc

import (
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func values(records []*streamhousev1.ConsumedRecord) string {
	var out []string
	for _, r := range records {
		out = append(out, string(r.GetValue()))
	}
	return strings.Join(out, " ")
}

func consumeFrom(offset int64) *streamhousev1.ConsumeRequest {
	return &streamhousev1.ConsumeRequest{Topic: "t", Offset: offset}
}

// Records 0-3 are in the object store, and records 4-7 are only on the replicas.
func TestConsumeChoosesItsSource(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		name := "with a replica"
		if !replicas {
			name = "without a replica"
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // virtual time, so that a slow machine cannot make the leader time out
				f, topic := newTopicFixture(t, replicas, 1)
				f.produce(t, 0, "0", "1")
				f.produce(t, 0, "2", "3")
				f.produce(t, 0, "4", "5")
				f.produce(t, 0, "6", "7")
				f.Upload(t, topic.PartitionIDs[0], 4)
				for offset, want := range []string{"0 1 2 3", "1 2 3", "2 3", "3", "4 5 6 7", "5 6 7", "6 7", "7", ""} {
					f.History.Reads = 0
					res, err := f.Consume(t.Context(), consumeFrom(int64(offset)))
					require.NoError(t, err)
					require.Equal(t, want, values(res.GetRecords()), "from %d", offset)
					require.Equal(t, int64(8), res.GetHighWatermark())
					require.Equal(t, int64(0), res.GetLogStartOffset())
					require.Equal(t, offset < 4, f.History.Reads == 1, "from %d", offset)
					if want != "" {
						require.Equal(t, int64(offset), res.GetRecords()[0].GetOffset())
					}
					require.Equal(t, int64(offset+len(res.GetRecords())), res.GetNextOffset())
				}
				_, err := f.Consume(t.Context(), consumeFrom(9))
				e := brokertest.RequireReason(t, reason.OffsetOutOfRange, err)
				require.Equal(t, map[string]string{"log_start_offset": "0", "high_watermark": "8"}, e)
			})
		})
	}
}

func TestConsumeLimits(t *testing.T) {
	f, _ := newTopicFixture(t, true, 1)
	f.produce(t, 0, strings.Repeat("a", 100), strings.Repeat("b", 100), strings.Repeat("c", 100))
	tests := []struct {
		maxBytes, maxRecords int32
		want                 int
	}{
		{0, 0, 3}, {1, 0, 1}, {250, 0, 2}, {0, 2, 2}, {1, 3, 1}, {0, 1, 1},
	}
	for _, tt := range tests {
		res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", MaxBytes: tt.maxBytes, MaxRecords: tt.maxRecords})
		require.NoError(t, err)
		require.Len(t, res.GetRecords(), tt.want)
		require.Equal(t, int64(tt.want), res.GetNextOffset())
	}
	for field, req := range map[string]*streamhousev1.ConsumeRequest{
		"offset":      {Topic: "t", Offset: -1},
		"max_bytes":   {Topic: "t", MaxBytes: -1},
		"max_records": {Topic: "t", MaxRecords: -1},
		"max_wait":    {Topic: "t", MaxWait: durationpb.New(61 * time.Second)},
		"group":       {Topic: "t", Group: "a\nb"},
		"topic":       {Topic: "a b"},
		"partition":   {Topic: "t", Partition: -1},
	} {
		_, err := f.Consume(t.Context(), req)
		require.Equal(t, field, brokertest.RequireReason(t, reason.InvalidField, err)["field"])
	}
}

func TestConsumeRecordBatches(t *testing.T) {
	f, _ := newTopicFixture(t, true, 1)
	f.produce(t, 0, "0", "1")
	f.produce(t, 0, "2", "3")
	res, err := f.ConsumeRecordBatches(t.Context(), &streamhousev1.ConsumeRecordBatchesRequest{Topic: "t", Offset: 1})
	require.NoError(t, err)
	batches, err := record.Split(res.GetRecordBatches())
	require.NoError(t, err)
	require.Len(t, batches, 2)
	require.Equal(t, int64(0), batches[0].BaseOffset())
	require.Equal(t, int64(4), res.GetNextOffset())
	require.Equal(t, int64(4), res.GetHighWatermark())
}

func TestConsumeLongPoll(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, _ := newTopicFixture(t, replicas, 1)
			req := &streamhousev1.ConsumeRequest{Topic: "t", MaxWait: durationpb.New(20 * time.Second)}
			started := time.Now()
			res, err := f.Consume(t.Context(), req)
			require.NoError(t, err)
			require.Empty(t, res.GetRecords())
			require.InDelta(t, 20, time.Since(started).Seconds(), 1)

			started = time.Now()
			time.AfterFunc(7*time.Second, func() { f.produce(t, 0, "x") })
			defer synctest.Wait() // the read can return before the write does
			res, err = f.Consume(t.Context(), req)
			require.NoError(t, err)
			require.Equal(t, "x", values(res.GetRecords()))
			require.InDelta(t, 7, time.Since(started).Seconds(), 1)
		})
	}
}

func TestShutdownEndsLongPolls(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, _ := newTopicFixture(t, replicas, 1)
			f.produce(t, 0, "x")
			started := time.Now()
			time.AfterFunc(3*time.Second, f.broker.Reader().EndPolls)
			_, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Offset: 1, MaxWait: durationpb.New(time.Minute)})
			if err != nil {
				brokertest.RequireReason(t, reason.ShuttingDown, err)
			}
			require.InDelta(t, 3, time.Since(started).Seconds(), 0.5)
			f.broker.Reader().EndPolls()
			err = f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t", Follow: true}, func(*streamhousev1.ConsumeStreamResponse) error { return nil })
			brokertest.RequireReason(t, reason.ShuttingDown, err)
		})
	}
}

// An acknowledged record must be readable through a node whose replica lags behind the leader.
func TestReadAfterWriteOnLaggingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newTopicFixture(t, true, 2)
		f.produce(t, 1, "0")
		f.produce(t, 1, "1")
		s := f.Shards[1] // led by n2
		s.Applied["n1"] = 1

		time.AfterFunc(10*time.Millisecond, func() { s.Set(func() { delete(s.Applied, "n1") }) })
		res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1, Offset: 1})
		require.NoError(t, err)
		require.Equal(t, "1", values(res.GetRecords()))
		require.Equal(t, 0, f.Peers["n2"].Count("Fetch"), "the read waits for the local replica")

		s.Set(func() { s.Applied["n1"] = 1 })
		res, err = f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1, Offset: 1})
		require.NoError(t, err)
		require.Equal(t, "1", values(res.GetRecords()))
		require.Equal(t, 1, f.Peers["n2"].Count("Fetch"), "a replica that does not catch up is bypassed")
		require.EqualValues(t, 2, res.GetHighWatermark())

		res, err = f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1})
		require.NoError(t, err)
		require.Equal(t, 1, f.Peers["n2"].Count("Fetch"), "an applied record is read locally")
		require.EqualValues(t, 2, res.GetHighWatermark(), "the high watermark does not decrease when the local replica is read again")

		time.AfterFunc(time.Second, func() { f.produce(t, 1, "2") })
		defer synctest.Wait() // the read can return before the write does
		started := time.Now()
		res, err = f.Consume(t.Context(), &streamhousev1.ConsumeRequest{
			Topic: "t", Partition: 1, Offset: 2, MaxWait: durationpb.New(time.Minute),
		})
		require.NoError(t, err)
		require.Equal(t, "2", values(res.GetRecords()))
		require.Equal(t, time.Second, time.Since(started), "a long poll waits at the leader")
	})
}

// Without a leader, reads succeed up to the end of the local replica. Beyond it, they fail with UNAVAILABLE unless a
// leader is elected in time.
func TestConsumeWithoutLeader(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, topic := newTopicFixture(t, replicas, 1)
			f.produce(t, 0, "0", "1")
			f.produce(t, 0, "2")
			f.Upload(t, topic.PartitionIDs[0], 2)
			leader := f.Shards[0].LeaderID
			f.Shards[0].Set(func() { f.Shards[0].LeaderID = "" })
			for offset, want := range []string{"0 1", "1", "2"} {
				res, err := f.Consume(t.Context(), consumeFrom(int64(offset)))
				require.NoError(t, err)
				require.Equal(t, want, values(res.GetRecords()))
			}
			for _, offset := range []int64{3, 4} {
				started := time.Now()
				_, err := f.Consume(t.Context(), consumeFrom(offset))
				brokertest.RequireReason(t, reason.NoLeader, err)
				require.Equal(t, routing.LeaderTimeout, time.Since(started))

				withDeadline, cancel := context.WithTimeout(t.Context(), 12*time.Second)
				started = time.Now()
				_, err = f.Consume(withDeadline, consumeFrom(offset))
				cancel()
				brokertest.RequireReason(t, reason.NoLeader, err)
				require.Equal(t, 12*time.Second, time.Since(started))
			}
			var sent []string
			err := f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t"}, func(m *streamhousev1.ConsumeStreamResponse) error {
				sent = append(sent, values(m.GetRecords()))
				return nil
			})
			brokertest.RequireReason(t, reason.NoLeader, err)
			require.Equal(t, []string{"0 1", "2"}, sent)

			// A leader that is elected after the stream has started confirms the end of the partition.
			sent = nil
			time.AfterFunc(routing.LeaderTimeout+time.Second, func() { f.Shards[0].Set(func() { f.Shards[0].LeaderID = leader }) })
			require.NoError(t, f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t"}, func(m *streamhousev1.ConsumeStreamResponse) error {
				sent = append(sent, values(m.GetRecords()))
				if len(sent) > 2 {
					f.produce(t, 0, "later")
				}
				return nil
			}))
			require.Equal(t, []string{"0 1", "2"}, sent)
			f.Shards[0].Set(func() { f.Shards[0].LeaderID = "" })

			time.AfterFunc(7*time.Second, func() { f.Shards[0].Set(func() { f.Shards[0].LeaderID = leader }) })
			withDeadline, cancel := context.WithTimeout(t.Context(), 12*time.Second)
			defer cancel()
			res, err := f.Consume(withDeadline, consumeFrom(3))
			require.NoError(t, err, "a read waits for the election")
			require.Empty(t, res.GetRecords())
		})
	}
}

// A read starts on a node that has no replica yet, as after a restart, and the node becomes the leader shortly
// afterward.
func TestConsumeDuringReplicaStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newTopicFixture(t, false, 1)
		f.produce(t, 0, "0")
		shard := f.Shards[0]
		shard.Set(func() { shard.LeaderID = "" })
		time.AfterFunc(time.Second, func() {
			f.Local.Add(0, shard.ReplicaOn("n1"))
			shard.Set(func() { shard.LeaderID = "n1/r" })
		})
		started := time.Now()
		res, err := f.Consume(t.Context(), consumeFrom(1))
		require.NoError(t, err)
		require.Empty(t, res.GetRecords())
		require.Less(t, time.Since(started), 2*time.Second)
	})
}

func TestConsumeBelowLogStart(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	f.produce(t, 0, "0", "1")
	f.produce(t, 0, "2")
	id := topic.PartitionIDs[0]
	f.Upload(t, id, 2)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: id, LogStartOffset: 2}}})
	_, err := f.Consume(t.Context(), consumeFrom(1))
	e := brokertest.RequireReason(t, reason.OffsetOutOfRange, err)
	require.Equal(t, map[string]string{"log_start_offset": "2", "high_watermark": "3"}, e)
}

// Records that were uploaded and truncated after this node's view was taken are still readable.
func TestConsumeWithStaleManifest(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		f, topic := newTopicFixture(t, replicas, 1)
		f.produce(t, 0, "0", "1")
		f.Meta.Lag = true
		f.Upload(t, topic.PartitionIDs[0], 2)
		res, err := f.Consume(t.Context(), consumeFrom(0))
		require.NoError(t, err)
		require.Equal(t, "0 1", values(res.GetRecords()))

		f.Meta.Down = brokertest.ErrUnreachable
		f.History.Errs["one"] = object.ErrUnavailable
		_, err = f.Consume(t.Context(), consumeFrom(0))
		brokertest.RequireReason(t, reason.ObjectStoreUnavailable, err)
	}
}

func TestConsumeBadObjects(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	f.produce(t, 0, "0", "1")
	f.Upload(t, topic.PartitionIDs[0], 2)
	f.History.Errs["one"] = fmt.Errorf("%w: %w", object.ErrUnavailable, io.EOF)
	_, err := f.Consume(t.Context(), consumeFrom(0))
	brokertest.RequireReason(t, reason.ObjectStoreUnavailable, err)
	for _, readErr := range []error{object.ErrNotFound, &segment.CorruptError{Object: "one"}} {
		f.History.Errs["one"] = readErr
		_, err := f.Consume(t.Context(), consumeFrom(0))
		require.Equal(t, "one", brokertest.RequireReason(t, reason.CorruptData, err)["object"])
	}
}

func TestConsumeStream(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	f.produce(t, 0, "0", "1", "2")
	f.produce(t, 0, "3")
	collect := func(req *streamhousev1.ConsumeStreamRequest) string {
		var got []*streamhousev1.ConsumedRecord
		require.NoError(t, f.consumeStream(t.Context(), req, func(m *streamhousev1.ConsumeStreamResponse) error {
			got = append(got, m.GetRecords()...)
			f.produce(t, 0, "later")
			return nil
		}))
		return values(got)
	}
	require.Equal(t, "0 1 2 3", collect(&streamhousev1.ConsumeStreamRequest{Topic: "t", MaxBytes: 1}))
	require.Equal(t, "1 2", collect(&streamhousev1.ConsumeStreamRequest{Topic: "t", Offset: 1, MaxRecords: 2, Follow: true}))
	require.Empty(t, collect(&streamhousev1.ConsumeStreamRequest{Topic: "t", Offset: f.Shards[0].ReplicaOn("n1").HighWatermark(topic.PartitionIDs[0])}))

	failingSend := func(*streamhousev1.ConsumeStreamResponse) error { return brokertest.ErrUnreachable }
	require.ErrorIs(t, f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t", Follow: true}, failingSend), brokertest.ErrUnreachable)
	brokertest.RequireReason(t, reason.InvalidField, f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t", MaxRecords: -1}, failingSend))
}

func TestTopicDeletionEndsConsumeStream(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	f.produce(t, 0, "0")
	err := f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t", Follow: true}, func(*streamhousev1.ConsumeStreamResponse) error {
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: topic.UUID[:], TimeMs: 9}}})
		return nil
	})
	brokertest.RequireReason(t, reason.TopicNotFound, err)
}

func TestListOffsets(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		f, topic := newTopicFixture(t, replicas, 2)
		f.produce(t, 0, "0", "1", "2") // with timestamps 1000, 1001 and 1002
		f.Upload(t, topic.PartitionIDs[0], 3)
		_, err := f.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Partition: new(int32(0)), Record: &streamhousev1.Record{TimestampMs: new(int64(5000))}})
		require.NoError(t, err)
		list := func(req *streamhousev1.ListOffsetsRequest) *streamhousev1.ListedOffset {
			req.Topic, req.Partitions = "t", []int32{0}
			res, err := f.ListOffsets(t.Context(), req)
			require.NoError(t, err)
			require.Len(t, res.GetOffsets(), 1)
			return res.GetOffsets()[0]
		}
		at := func(ms int64) (int64, int64) {
			o := list(&streamhousev1.ListOffsetsRequest{Position: &streamhousev1.ListOffsetsRequest_TimestampMs{TimestampMs: ms}})
			return o.GetOffset(), o.GetTimestampMs()
		}
		require.Equal(t, int64(0), list(&streamhousev1.ListOffsetsRequest{Position: &streamhousev1.ListOffsetsRequest_Earliest{Earliest: true}}).GetOffset())
		require.Equal(t, int64(4), list(&streamhousev1.ListOffsetsRequest{Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true}}).GetOffset())
		for _, tt := range []struct{ ms, offset, foundMs int64 }{
			{0, 0, 1000}, {1000, 0, 1000}, {1002, 2, 1002}, {1003, 3, 5000}, {5000, 3, 5000}, {5001, 4, -1},
		} {
			offset, foundMs := at(tt.ms)
			require.Equal(t, tt.offset, offset, "at %d", tt.ms)
			require.Equal(t, tt.foundMs, foundMs, "at %d", tt.ms)
		}
		highest, err := f.broker.Reader().ListOffsets(t.Context(), "t", nil, fetch.Newest)
		require.NoError(t, err)
		require.Equal(t, []int64{3, 5000, -1, -1}, []int64{highest[0].Offset, highest[0].TimestampMs, highest[1].Offset, highest[1].TimestampMs})
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: topic.PartitionIDs[0], LogStartOffset: 1}}})
		offset, _ := at(0)
		require.Equal(t, int64(1), offset, "a log start offset inside a segment is respected")

		res, err := f.ListOffsets(t.Context(), &streamhousev1.ListOffsetsRequest{Topic: "t", Position: &streamhousev1.ListOffsetsRequest_Latest{}})
		require.NoError(t, err)
		require.Len(t, res.GetOffsets(), 2)
		_, err = f.ListOffsets(t.Context(), &streamhousev1.ListOffsetsRequest{Topic: "t"})
		brokertest.RequireReason(t, reason.InvalidField, err)
		_, err = f.ListOffsets(t.Context(), &streamhousev1.ListOffsetsRequest{Topic: "t", Partitions: []int32{7}, Position: &streamhousev1.ListOffsetsRequest_Latest{}})
		brokertest.RequireReason(t, reason.PartitionNotFound, err)
	}
}

// A client lists the latest offset through a node whose replica lags behind the leader. A read through the same node
// must not report a lower high watermark.
func TestHighWatermarkIsNotBelowListedOffset(t *testing.T) {
	for name, req := range map[string]*streamhousev1.ListOffsetsRequest{
		"latest":  {Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true}},
		"by time": {Position: &streamhousev1.ListOffsetsRequest_TimestampMs{TimestampMs: math.MaxInt64}},
	} {
		t.Run(name, func(t *testing.T) {
			f, _ := newTopicFixture(t, true, 2)
			f.produce(t, 1, "0")
			f.produce(t, 1, "1")
			s := f.Shards[1] // led by n2
			s.Applied["n1"] = 1
			req.Topic, req.Partitions = "t", []int32{1}
			listed, err := f.ListOffsets(t.Context(), req)
			require.NoError(t, err)
			require.EqualValues(t, 2, listed.GetOffsets()[0].GetOffset())
			res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1})
			require.NoError(t, err)
			require.Equal(t, "0", values(res.GetRecords()))
			require.EqualValues(t, 2, res.GetHighWatermark(), "the high watermark is not below the listed offset")
		})
	}
}

// While a restarted replica replays records that are already uploaded, the node reads them from the object store.
func TestHighWatermarkDuringReplay(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	f.produce(t, 0, "0")
	f.produce(t, 0, "1")
	f.Upload(t, topic.PartitionIDs[0], 2)
	f.Shards[0].Applied["n1"] = 1
	for _, maxBytes := range []int32{0, 1} {
		res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", MaxBytes: maxBytes})
		require.NoError(t, err)
		require.EqualValues(t, 2, res.GetHighWatermark())
	}
}

func TestGroupOffsets(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		f, _ := newTopicFixture(t, replicas, 2)
		f.Meta.CreateTopic(t, "other", 1, nil)
		f.produce(t, 0, "0", "1")
		commit := func(o *streamhousev1.CommittedOffset) error {
			_, err := f.CommitOffset(t.Context(), &streamhousev1.CommitOffsetRequest{Group: "g", Topic: "t", Offsets: []*streamhousev1.CommittedOffset{o}})
			return err
		}
		require.NoError(t, commit(&streamhousev1.CommittedOffset{Partition: 0, Offset: 2, Metadata: "m"}))
		res, err := f.GetOffset(t.Context(), &streamhousev1.GetOffsetRequest{Group: "g", Topic: "t"})
		require.NoError(t, err)
		require.Len(t, res.GetOffsets(), 1)
		require.Equal(t, int64(2), res.GetOffsets()[0].GetOffset())
		require.Equal(t, "m", res.GetOffsets()[0].GetMetadata())
		for _, req := range []*streamhousev1.GetOffsetRequest{
			{Group: "g", Topic: "t", Partitions: []int32{1}}, {Group: "g", Topic: "other"}, {Group: "h", Topic: "t"},
		} {
			res, err := f.GetOffset(t.Context(), req)
			require.NoError(t, err)
			require.Empty(t, res.GetOffsets())
		}
		e := brokertest.RequireReason(t, reason.OffsetOutOfRange, commit(&streamhousev1.CommittedOffset{Partition: 0, Offset: 3}))
		require.Equal(t, "2", e["high_watermark"])
		brokertest.RequireReason(t, reason.InvalidField, commit(&streamhousev1.CommittedOffset{Partition: 0, Offset: -1}))
		brokertest.RequireReason(t, reason.InvalidField, commit(&streamhousev1.CommittedOffset{Metadata: strings.Repeat("x", 4097)}))
		brokertest.RequireReason(t, reason.PartitionNotFound, commit(&streamhousev1.CommittedOffset{Partition: 5}))
		_, err = f.CommitOffset(t.Context(), &streamhousev1.CommitOffsetRequest{Group: "a b", Topic: "t"})
		brokertest.RequireReason(t, reason.InvalidField, err)
		_, err = f.CommitOffset(t.Context(), &streamhousev1.CommitOffsetRequest{Group: "g", Topic: "t"})
		brokertest.RequireReason(t, reason.InvalidField, err)
	}
}

// The committing member and its commit sequence reach the leader, whether it is local or remote.
func TestCommitterIsPassedToLeader(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		f, _ := newTopicFixture(t, replicas, 1)
		f.Meta.FinishUpgrade(t)
		epoch := f.heartbeat(t, firstHeartbeat()).GetMemberEpoch()
		req := &streamhousev1.CommitOffsetRequest{
			Group: "g", Topic: "t", Offsets: []*streamhousev1.CommittedOffset{{}}, MemberId: "m", MemberEpoch: epoch, CommitSequence: 7,
		}
		_, err := f.CommitOffset(t.Context(), req)
		require.NoError(t, err)
		require.EqualValues(t, 7, f.groupsOf(t, f.Coordinator(t, "g"))[0].Members[0].CommitSequence)
		req.MemberEpoch, req.CommitSequence = epoch+1, 8
		_, err = f.CommitOffset(t.Context(), req)
		brokertest.RequireReason(t, reason.Of(group.ErrFencedEpoch).Reason, err)
	}
}

func TestConsumeHonorsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newTopicFixture(t, true, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := f.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "t", MaxWait: durationpb.New(time.Minute)})
		require.NoError(t, err)
		require.NoError(t, ctx.Err())
		_, err = f.Consume(t.Context(), consumeFrom(math.MaxInt64))
		brokertest.RequireReason(t, reason.OffsetOutOfRange, err)
	})
}

// A read or commit is rejected if its partition id does not match, as after the topic was recreated.
func TestWrongPartitionIDIsRejected(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	f.produce(t, 0, "0")
	id := topic.PartitionIDs[0]
	for expected, ok := range map[uint64]bool{0: true, id: true, id + 1: false} {
		_, err := f.ConsumeRecordBatches(t.Context(), &streamhousev1.ConsumeRecordBatchesRequest{Topic: "t", PartitionId: expected})
		_, commitErr := f.CommitOffset(t.Context(), &streamhousev1.CommitOffsetRequest{
			Group: "g", Topic: "t", Offsets: []*streamhousev1.CommittedOffset{{Offset: 1, PartitionId: expected}},
		})
		if ok {
			require.NoError(t, err)
			require.NoError(t, commitErr)
			continue
		}
		brokertest.RequireReason(t, reason.TopicNotFound, err)
		brokertest.RequireReason(t, reason.TopicNotFound, commitErr)
	}
}
