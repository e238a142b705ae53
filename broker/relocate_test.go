//nolint:thelper // The functions that are passed to withMoves are tests, whose failures must report their own lines.
package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// fenceTime is how long the partitions of these tests are between two shards.
const fenceTime = 40 * time.Millisecond

// withMoves runs a test on a cluster that allows moves. Topic t has 12 partitions, of which the even ones are in shard 0.
func withMoves(t *testing.T, name string, test func(t *testing.T, f *fixture, ids []uint64)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			ids := f.Meta.CreateTopic(t, "t", 12, nil).PartitionIDs
			f.Meta.FinishUpgrade(t)
			test(t, f, ids)
		})
	})
}

// storedValues returns the first byte of each record that a shard has of a partition.
func (f *fixture) storedValues(t *testing.T, number int, id uint64) string {
	t.Helper()
	var values []byte
	for _, b := range f.Shards[number].Batches(t, id) {
		for r, err := range b.All() {
			require.NoError(t, err)
			values = append(values, r.Value[0])
		}
	}
	return string(values)
}

func TestWriteFollowsMove(t *testing.T) {
	for moving := range 2 { // from this node to another, and the other way
		withMoves(t, fmt.Sprint("from shard ", moving), func(t *testing.T, f *fixture, ids []uint64) {
			staying := moving + 2
			f.Store(t, ids[moving], "a")
			time.AfterFunc(fenceTime, f.Fence(t, ids[moving]))
			stored, err := f.Write(t.Context(), &Write{
				Topic: "t", Partition: AnyPartition, Records: records("x", "b"), Partitions: []int32{int32(staying), int32(moving)},
			})
			require.NoError(t, err)
			require.EqualValues(t, 1, stored[1].BaseOffset)
			require.Equal(t, "ab", f.storedValues(t, 1-moving, ids[moving]))
			require.Equal(t, "x", f.storedValues(t, moving, ids[staying]))
		})
	}
}

func TestRetryTakesOnlyMovedBatchesToTheNewShard(t *testing.T) {
	withMoves(t, "during an election", func(t *testing.T, f *fixture, ids []uint64) {
		f.Shards[0].AppendResults = slices.Repeat([]func() error{func() error { return shard.ErrNotReady }}, 6)
		time.AfterFunc(fenceTime, func() { f.Fence(t, ids[0])() })
		_, err := f.Write(t.Context(), &Write{Topic: "t", Partition: AnyPartition, Records: records("a", "x"), Partitions: []int32{0, 2}})
		require.NoError(t, err)
		require.Empty(t, f.Shards[1].Batches(t, ids[2]))
		require.Equal(t, "a", f.storedValues(t, 1, ids[0]))
		require.Equal(t, "x", f.storedValues(t, 0, ids[2]))
	})
}

func TestWriteThatCannotFollowMove(t *testing.T) {
	write := func(t *testing.T, f *fixture) error {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := f.Write(ctx, &Write{Topic: "t", Records: records("a"), Producer: &Producer{ID: 1}})
		return err
	}
	withMoves(t, "stuck move", func(t *testing.T, f *fixture, ids []uint64) {
		f.Fence(t, ids[0])
		brokertest.RequireReason(t, reason.NoLeader, write(t, f))
	})
	withMoves(t, "stuck move after an unknown outcome", func(t *testing.T, f *fixture, ids []uint64) {
		f.Fence(t, ids[0])
		f.Shards[0].AppendResults = []func() error{func() error { return shard.ErrUnknownOutcome }}
		brokertest.RequireReason(t, reason.OutcomeUnknown, write(t, f))
	})
	withMoves(t, "deleted topic", func(t *testing.T, f *fixture, ids []uint64) {
		f.Fence(t, ids[0])
		time.AfterFunc(fenceTime, func() { f.Meta.DeleteTopic(t, "t") })
		brokertest.RequireReason(t, reason.TopicNotFound, write(t, f))
	})
}

// runStream starts a stream. The returned function ends it, and checks that all requests have succeeded.
func (f *fixture) runStream(t *testing.T, s *testStream) (finish func()) {
	t.Helper()
	done := make(chan error)
	go func() { done <- f.WriteStream(t.Context(), s) }()
	return func() {
		close(s.requests)
		require.NoError(t, <-done)
		require.Len(t, s.results, cap(s.results))
		for range cap(s.results) {
			require.NoError(t, (<-s.results).Err)
		}
	}
}

func TestStreamKeepsOrderAcrossMove(t *testing.T) {
	withMoves(t, "without a producer id", func(t *testing.T, f *fixture, ids []uint64) {
		proceed, s := make(chan struct{}), newTestStream(3)
		f.Shards[0].BeforeAppend = func(context.Context) error { <-proceed; return nil }
		finish := f.runStream(t, s)
		for _, value := range []string{"a", "b", "c"} {
			if value == "c" { // a is in flight and b is queued
				f.Fence(t, ids[0])()
			}
			s.requests <- &StreamRequest{Write: Write{Topic: "t", Records: records(value)}}
			synctest.Wait()
		}
		close(proceed)
		finish()
		require.Equal(t, "abc", f.storedValues(t, 1, ids[0]))
	})
	withMoves(t, "pipelined across a canceled move", func(t *testing.T, f *fixture, ids []uint64) {
		proceed, s, sh := make(chan struct{}), newTestStream(3), f.Shards[0]
		sh.BeforeAppend = func(context.Context) error { <-proceed; return nil }
		for _, why := range []reason.Reason{reason.Moved, reason.UnknownProducer, reason.UnknownProducer, reason.None} {
			sh.AppendResults = append(sh.AppendResults, func() error { sh.RejectReasons[ids[0]] = why; return nil })
		}
		finish := f.runStream(t, s)
		for i, value := range []string{"a", "b", "c"} {
			s.requests <- &StreamRequest{Write: Write{
				Topic: "t", Records: records(strings.Repeat(value, maxMergedBytes)), Producer: &Producer{ID: 1, BaseSequence: int32(i)},
			}}
		}
		synctest.Wait()
		close(proceed)
		finish()
		require.Equal(t, "abc", f.storedValues(t, 0, ids[0]))
	})
}

func TestKafkaWriteFollowsMove(t *testing.T) {
	produce := func(t *testing.T, f *fixture, partitions ...int32) []PartitionWrite {
		t.Helper()
		var writes []PartitionWrite
		for _, number := range partitions {
			batch := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, "a")
			writes = append(writes, PartitionWrite{Write: Write{Topic: "t", Partition: number, Batches: batch, Rules: shard.KafkaRules}})
		}
		f.BeginWrites(t.Context(), writes)(t.Context())
		return writes
	}
	finishDuringAppend := func(f *fixture, finish func()) {
		f.Shards[0].BeforeAppend = func(context.Context) error {
			f.Shards[0].BeforeAppend = nil
			finish()
			return nil
		}
	}
	withMoves(t, "to another node", func(t *testing.T, f *fixture, ids []uint64) {
		finishDuringAppend(f, f.Fence(t, ids[0]))
		writes := produce(t, f, 0, 2)
		brokertest.RequireReason(t, reason.NotLeader, writes[0].Err)
		require.Equal(t, "n2", writes[0].LeaderID)
		require.Greater(t, writes[0].LeaderEpoch, int32(1000))
		require.NoError(t, writes[1].Err)
		require.Equal(t, "a", f.storedValues(t, 0, ids[2]))
	})
	withMoves(t, "within this node", func(t *testing.T, f *fixture, ids []uint64) {
		f.Shards[1].LeaderID = "n1/r"
		finishDuringAppend(f, f.Fence(t, ids[0]))
		require.NoError(t, produce(t, f, 0)[0].Err)
		require.Equal(t, "a", f.storedValues(t, 1, ids[0]))
	})
	withMoves(t, "that the client learns of first", func(t *testing.T, f *fixture, ids []uint64) {
		time.AfterFunc(fenceTime, f.Fence(t, ids[1]))
		require.NoError(t, produce(t, f, 1)[0].Err)
		require.Equal(t, "a", f.storedValues(t, 0, ids[1]))
	})
	withMoves(t, "that is stuck", func(t *testing.T, f *fixture, ids []uint64) {
		f.Fence(t, ids[0])
		writes := produce(t, f, 0, 2)
		brokertest.RequireReason(t, reason.NoLeader, writes[0].Err)
		require.NoError(t, writes[1].Err)
	})
}

// readValues returns the values of one read.
func (f *fixture) readValues(t *testing.T, r fetch.Read) (values string) {
	t.Helper()
	require.NoError(t, f.reader.Read(t.Context(), r, func(found *fetch.ReadResult) (int64, int, error) {
		batches, err := record.SplitStored(found.Batches)
		for _, b := range batches {
			for rec, err := range b.All() {
				require.NoError(t, err)
				values += string(rec.Value)
			}
		}
		return found.HighWatermark, len(values), err
	}))
	return values
}

// moveAndStore moves a partition after a second, and stores the record "b" a second later.
func (f *fixture) moveAndStore(t *testing.T, id uint64) {
	t.Helper()
	time.AfterFunc(time.Second, func() { time.AfterFunc(fenceTime, f.Fence(t, id)) })
	time.AfterFunc(2*time.Second, func() { f.Store(t, id, "b") })
}

func TestReadFollowsMove(t *testing.T) {
	for number := range int32(2) {
		withMoves(t, fmt.Sprint("long poll on shard ", number), func(t *testing.T, f *fixture, ids []uint64) {
			f.Store(t, ids[number], "a")
			f.moveAndStore(t, ids[number])
			start := time.Now()
			require.Equal(t, "b", f.readValues(t, fetch.Read{Topic: "t", Partition: number, Offset: 1, Wait: 4 * time.Second}))
			require.Equal(t, 2*time.Second, time.Since(start))
			require.Less(t, f.Peers["n2"].Count("Fetch"), 20)
		})
		withMoves(t, fmt.Sprint("stale view of shard ", number), func(t *testing.T, f *fixture, ids []uint64) {
			f.Store(t, ids[number], "a")
			finish := f.Fence(t, ids[number])
			f.Meta.Lag = true
			finish()
			time.AfterFunc(fenceTime, func() { assert.NoError(t, f.Meta.Barrier(t.Context())) })
			require.Equal(t, "a", f.readValues(t, fetch.Read{Topic: "t", Partition: number}))
		})
	}
}

func TestKafkaFetchFollowsMove(t *testing.T) {
	read := func(t *testing.T, f *fixture, id uint64, r fetch.PartitionRead) fetch.PartitionRead {
		t.Helper()
		f.Store(t, id, "a")
		f.moveAndStore(t, id)
		r.Topic, r.Offset, r.MaxBytes = "t", 1, 1<<20
		reads, start := []fetch.PartitionRead{r}, time.Now()
		f.reader.ReadPartitions(t.Context(), reads, 1, 1<<20, time.Minute)
		require.LessOrEqual(t, time.Since(start), 2*time.Second)
		<-time.After(2 * time.Second) // until moveAndStore has finished
		return reads[0]
	}
	withMoves(t, "to another node", func(t *testing.T, f *fixture, ids []uint64) {
		r := read(t, f, ids[0], fetch.PartitionRead{CurrentEpoch: 1})
		brokertest.RequireReason(t, reason.NotLeader, r.Err)
		require.Equal(t, "n2", r.LeaderID)
		require.Greater(t, r.LeaderEpoch, int32(1000))
	})
	withMoves(t, "within this node", func(t *testing.T, f *fixture, ids []uint64) {
		f.Shards[1].LeaderID = "n1/r"
		r := read(t, f, ids[0], fetch.PartitionRead{})
		require.NoError(t, r.Err)
		require.EqualValues(t, 2, r.Records.End)
	})
	withMoves(t, "away from a follower", func(t *testing.T, f *fixture, ids []uint64) {
		f.Fence(t, ids[1])
		reads := []fetch.PartitionRead{{Topic: "t", Partition: 1, AnyReplica: true}}
		f.reader.ReadPartitions(t.Context(), reads, 1, 1<<20, time.Minute)
		require.NoError(t, reads[0].Err)
		require.Equal(t, "n2", reads[0].Redirect)
	})
}

// A shard reports 0 for a partition that it does not have. No caller may take that for the partition's end.
func TestEndsFollowMove(t *testing.T) {
	ends := map[string]func(t *testing.T, f *fixture, p *fsm.Partition) int64{
		"offsets": func(t *testing.T, f *fixture, _ *fsm.Partition) int64 {
			t.Helper()
			found, err := f.reader.ListOffsets(t.Context(), "t", []int32{0}, fetch.Latest)
			require.NoError(t, err)
			return found[0].Offset
		},
		"search": func(t *testing.T, f *fixture, _ *fsm.Partition) int64 {
			t.Helper()
			found, err := f.reader.ListOffsets(t.Context(), "t", []int32{0}, fetch.AtTime(100))
			require.NoError(t, err)
			return found[0].Offset
		},
		"lag": func(t *testing.T, f *fixture, p *fsm.Partition) int64 {
			t.Helper()
			found, err := f.Router.Probe(t.Context(), p.Shard, []lag.Probe{{PartitionID: p.ID + 2, Offset: -1}, {PartitionID: p.ID, Offset: -1}})
			require.NoError(t, err)
			return found[1].HighWatermark
		},
		"bounds": func(t *testing.T, f *fixture, _ *fsm.Partition) int64 {
			t.Helper()
			r, err := f.reader.OpenTopic(t.Context(), "t")
			require.NoError(t, err)
			bounds, err := r.Bounds(t.Context(), []int32{0, 2, 4, 6, 8, 10}, true)
			require.NoError(t, err)
			require.True(t, bounds[0].Confirmed)
			return bounds[0].End
		},
	}
	for name, end := range ends {
		withMoves(t, name, func(t *testing.T, f *fixture, ids []uint64) {
			for i := range 3 {
				f.Store(t, ids[0], strconv.Itoa(i))
			}
			p, _ := f.View().Partition(ids[0])
			time.AfterFunc(fenceTime, f.Fence(t, ids[0]))
			require.EqualValues(t, 3, end(t, f, p))
		})
	}
}
