package kafka

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestFetchLeaderEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Shards[0].Term, f.Shards[1].Term = 6, 6
		f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "a", "b")
		conn := f.connect(t, false)
		for _, c := range []struct {
			current, last int32
			offset        int64
			code          int16
			diverged      bool
		}{
			{current: 6, last: -1},
			{current: 0, last: 0}, // unset by the client
			{current: 5, last: -1, code: codeFencedLeaderEpoch},
			{current: 7, last: -1, offset: 80, code: codeUnknownLeaderEpoch},
			{current: 6, last: -1, offset: 80, code: codeOffsetOutOfRange},
			{current: 6, last: 4, offset: 1},
			{current: 6, last: 4, offset: 80, diverged: true},
			{current: 6, last: 7, offset: 1, code: codeOffsetOutOfRange},
		} {
			r := fetchRequest("t", c.offset, 0)
			r.Topics[0].Partitions[0].CurrentLeaderEpoch, r.Topics[0].Partitions[0].LastFetchedEpoch = c.current, c.last
			p := fetchOne(t, conn, r)
			require.Equal(t, c.code, p.ErrorCode, "%+v", c)
			require.Nil(t, p.AbortedTransactions, "%+v", c)
			require.Equal(t, c.code == 0 && !c.diverged, len(p.RecordBatches) > 0, "%+v", c)
			if c.diverged {
				require.Equal(t, []int64{4, 2}, []int64{int64(p.DivergingEpoch.Epoch), p.DivergingEpoch.EndOffset})
			}
			require.Equal(t, c.code == codeFencedLeaderEpoch, p.CurrentLeader.LeaderEpoch == 6, "a fenced client learns the epoch: %+v", c)
		}
	})
}

func TestOffsetRequestsCheckLeaderEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Shards[0].Term, f.Shards[1].Term = 6, 6
		f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "a", "b")
		conn := f.connect(t, false)
		for _, c := range []struct {
			partition, current, epoch int32
			code                      int16
			end                       int64
		}{
			{current: 6, epoch: 6, end: 2},
			{current: -1, epoch: 0, end: 2},
			{current: 6, epoch: 7, end: -1},
			{current: 6, epoch: -1, end: -1},
			{current: 5, epoch: 5, code: codeFencedLeaderEpoch, end: -1},
			{current: 7, epoch: 5, code: codeUnknownLeaderEpoch, end: -1},
			{partition: -4, current: -1, code: codeUnknownTopicOrPartition, end: -1},
		} {
			ends := &kmsg.OffsetForLeaderEpochRequest{Version: 4, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
				Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: c.partition, CurrentLeaderEpoch: c.current, LeaderEpoch: c.epoch}},
			}}}
			end := roundTrip(t, conn, ends, &kmsg.OffsetForLeaderEpochResponse{}).Topics[0].Partitions[0]
			require.Equal(t, []any{c.code, c.end}, []any{end.ErrorCode, end.EndOffset}, "%+v", c)
			require.Equal(t, c.end < 0, end.LeaderEpoch < 0, "%+v", c)
			list := &kmsg.ListOffsetsRequest{Version: 7, Topics: []kmsg.ListOffsetsRequestTopic{{
				Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: c.partition, CurrentLeaderEpoch: c.current, Timestamp: latestTimestamp}},
			}}}
			require.Equal(t, c.code, roundTrip(t, conn, list, &kmsg.ListOffsetsResponse{}).Topics[0].Partitions[0].ErrorCode, "%+v", c)
		}
	})
}

func TestListOffsetsVersion0(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "a", "b", "c")
		for timestamp, want := range map[int64]int64{latestTimestamp: 3, earliestTimestamp: 0, 1: 0, 1 << 50: 3} {
			r := &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{
				Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp, MaxNumOffsets: 1}},
			}}}
			require.Equal(t, []int64{want}, roundTrip(t, f.connect(t, false), r, &kmsg.ListOffsetsResponse{}).Topics[0].Partitions[0].OldStyleOffsets)
		}
	})
}

// Every failure maps to a code that consumers handle.
func TestFetchErrorCodes(t *testing.T) {
	handledCodes := []int16{codeUnknown, codeOffsetOutOfRange, codeUnknownTopicOrPartition, codeNotLeader, codeTopicAuthorization, codeStorageError}
	for r := range reason.Reason(100) {
		require.Contains(t, handledCodes, fetchCode(reason.New(r, "failed"), 12), "%s", r)
		require.NotEqual(t, codeStorageError, fetchCode(reason.New(r, "failed"), 5), "%s", r)
	}
	require.Equal(t, codeNotLeader, fetchCode(context.DeadlineExceeded, 12))
	require.Equal(t, codeUnknown, fetchCode(errors.New("unexpected"), 12))
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		require.Equal(t, codeUnknownTopicOrPartition, fetchOne(t, f.connect(t, false), fetchRequest("t", 0, -7)).ErrorCode)
		require.Equal(t, codeUnknownTopicOrPartition, fetchOne(t, f.connect(t, false), fetchRequest("not a name", 0, 0)).ErrorCode)
	})
}

func TestFetchDeduplicatesPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
		f.Store(t, id, "a", "b")
		r := fetchRequest("t", 0, 0)
		r.Topics = append(r.Topics, fetchRequest("t", 1, 0).Topics...)
		res := roundTrip(t, f.connect(t, false), r, &kmsg.FetchResponse{})
		require.Len(t, res.Topics, 1)
		require.Len(t, res.Topics[0].Partitions, 1)
		require.Equal(t, f.storedBytes(t, id)[len(f.storedBytes(t, id))/2:], res.Topics[0].Partitions[0].RecordBatches)
	})
}

func TestFetchWithManyRepetitionsDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		for partitions, want := range map[int]time.Duration{maxWaitingSurplus: time.Second, 2 * maxWaitingSurplus: 0} {
			r, started := fetchRequest("t", 0, make([]int32, partitions)...), time.Now()
			r.MaxWaitMillis = 1000
			fetchOne(t, f.connect(t, false), r)
			require.Equal(t, want, time.Since(started))
		}
	})
}

// A fetch by topic id that waits while its topic is recreated does not return records of the new topic.
func TestFetchByIDFailsAfterTopicRecreation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		r, c := fetchRequest("", 0, 0), f.connect(t, false)
		r.Version, r.MaxWaitMillis, r.Topics[0].TopicID = 15, 10_000, f.Meta.CreateTopic(t, "t", 1, nil).UUID
		sendRequest(t, c, r)
		synctest.Wait()
		created := f.Meta.RecreateTopic(t, "t", 1)
		f.Store(t, created.PartitionIDs[0], "new")
		for _, s := range f.Shards {
			s.Set(func() {})
		}
		require.Equal(t, codeUnknownTopicID, readResponse(t, c, 1, &kmsg.FetchResponse{Version: 15}).Topics[0].Partitions[0].ErrorCode)
	})
}

func TestFetchSessionRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 2, nil)
		c, first := f.connect(t, false), fetchRequest("t", 0, 0, 1)
		first.SessionEpoch = 0
		id := roundTrip(t, c, first, &kmsg.FetchResponse{}).SessionID
		next := func(version int16, epoch int32, forgotten ...int32) *kmsg.FetchResponse {
			r := &kmsg.FetchRequest{Version: version, SessionID: id, SessionEpoch: epoch}
			r.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: forgotten}}
			return roundTrip(t, c, r, &kmsg.FetchResponse{})
		}
		require.Equal(t, codeFetchSessionTopicID, next(13, 1).ErrorCode)
		require.Equal(t, codeInvalidSessionEpoch, next(12, -5).ErrorCode)
		require.Equal(t, id, next(12, 1, 1).SessionID)
		require.Zero(t, next(12, 2, 0).SessionID, "a session without partitions ends")
		require.Equal(t, codeFetchSessionNotFound, next(12, 3).ErrorCode)
	})
}

func rackFetch(t *testing.T, c net.Conn, rack string, offset int64) kmsg.FetchResponseTopicPartition {
	t.Helper()
	r := fetchRequest("t", offset, 0)
	r.Rack, r.MaxWaitMillis = rack, 30_000
	return fetchOne(t, c, r)
}

func TestLeaderRedirectsOnlyToInSyncReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "a")
		c := f.connect(t, false)
		require.EqualValues(t, 2, rackFetch(t, c, "z2", 0).PreferredReadReplica)
		f.Shards[0].Set(func() { f.Shards[0].Applied["n2"] = 0 })
		p := rackFetch(t, c, "z2", 0)
		require.EqualValues(t, -1, p.PreferredReadReplica)
		require.NotEmpty(t, p.RecordBatches)
	})
}

// A follower detects that it is lagging even if its leader runs an older release.
func TestStaleFollowerRedirectsConsumers(t *testing.T) {
	for name, c := range map[string]struct {
		leader    string
		code      int16
		preferred int32
	}{"lagging": {"n3/r", 0, 3}, "without a leader": {"", codeNotLeader, -1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPipeFixture(t)
				shard, id := f.Shards[0], f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
				shard.LeaderID, f.Peers["n3"].OldRelease = "n3/r", true
				f.Store(t, id, "a")
				conn := f.connect(t, false)
				idle := func(p kmsg.FetchResponseTopicPartition) bool { return p.ErrorCode == 0 && p.PreferredReadReplica < 0 }
				for range 10 {
					require.True(t, idle(rackFetch(t, conn, "z1", 1)), "the follower must keep serving an idle shard")
				}
				shard.Set(func() { shard.Applied["n1"], shard.LeaderID = 1, c.leader })
				f.Store(t, id, "b")
				started := time.Now()
				p := rackFetch(t, conn, "z1", 1)
				for ; idle(p) && time.Since(started) < time.Minute; p = rackFetch(t, conn, "z1", 1) {
					require.Empty(t, p.RecordBatches)
				}
				require.Equal(t, []any{c.code, c.preferred}, []any{p.ErrorCode, p.PreferredReadReplica})
				require.Less(t, time.Since(started), 2*replica.MaxLag)

				shard.Set(func() { delete(shard.Applied, "n1"); shard.LeaderID = "n3/r" })
				advance(t, time.Second)
				require.NotEmpty(t, rackFetch(t, conn, "z1", 1).RecordBatches, "the follower must serve again after catching up")
			})
		})
	}
}

// The leader epoch does not change when a node stops being a client's follower, so an error would not move the client.
func TestFormerFollowerRedirectsConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Shards[0].LeaderID = "n3/r"
		f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "a")
		conn := f.connect(t, false)
		fetch := func(rack string, epoch int32) []int32 {
			r := fetchRequest("t", 0, 0)
			r.Rack, r.MaxWaitMillis, r.Topics[0].Partitions[0].CurrentLeaderEpoch = rack, 500, epoch
			p := fetchOne(t, conn, r)
			return []int32{int32(p.ErrorCode), p.PreferredReadReplica}
		}
		served, redirected, rejected := []int32{0, -1}, []int32{0, 3}, []int32{int32(codeNotLeader), -1}
		epoch := rackFetch(t, conn, "", 0).CurrentLeader.LeaderEpoch
		require.Equal(t, served, fetch("z1", epoch))
		require.Equal(t, redirected, fetch("previous-zone", epoch))
		require.Equal(t, rejected, fetch("z2", epoch-1), "a client with an old epoch must learn the new leader")

		f.Local.Remove(0)
		started := time.Now()
		require.Equal(t, redirected, fetch("z1", epoch))
		require.Positive(t, time.Since(started), "a client that the leader sends back must not spin")
		require.Equal(t, redirected, fetch("z1", -1))
		require.Equal(t, rejected, fetch("", epoch))
	})
}

// Like the leader, a follower returns the first batch even if it exceeds the request's limits.
func TestFollowerReturnsOversizedFirstBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Shards[0].LeaderID = "n3/r"
		f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "a")
		r := fetchRequest("t", 0, 0)
		r.Rack, r.MaxBytes = "z1", 0
		require.NotEmpty(t, fetchOne(t, f.connect(t, false), r).RecordBatches)
	})
}

func TestMetadataReportsInSyncReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		leader string
		old    bool
		want   []int32
	}{
		"on the leader": {"n1/r", false, []int32{1, 3}}, "on the lagging replica": {"n3/r", false, []int32{2, 3}},
		"with a leader of the previous release": {"n3/r", true, []int32{1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPipeFixture(t)
				f.Meta.CreateTopic(t, "t", 1, nil)
				f.Shards[0].LeaderID, f.Peers["n3"].OldRelease = c.leader, c.old
				f.Shards[0].Applied[map[string]string{"n1/r": "n2", "n3/r": "n1"}[c.leader]] = 0
				r := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
				p := roundTrip(t, f.connect(t, false), r, &kmsg.MetadataResponse{}).Topics[0].Partitions[0]
				require.ElementsMatch(t, c.want, p.ISR)
				require.Len(t, p.Replicas, 3)
				require.Empty(t, p.OfflineReplicas)
			})
		})
	}
}
