package grpc

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// follow starts readers of partition 1, of which half use streams and half long polls. It returns their record count.
func follow(t *testing.T, n *streamNode, readers int) *atomic.Int64 {
	t.Helper()
	var records atomic.Int64
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for range readers / 2 {
		wg.Go(func() {
			req := &streamhousev1.ConsumeStreamRequest{Topic: "t", Partition: 1, Follow: true}
			_ = n.consumeStream(t.Context(), req, func(res *streamhousev1.ConsumeStreamResponse) error {
				records.Add(int64(len(res.GetRecords())))
				return nil
			})
		})
		wg.Go(func() {
			req := &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1, MaxWait: durationpb.New(time.Minute)}
			for res, err := n.Consume(t.Context(), req); err == nil; res, err = n.Consume(t.Context(), req) {
				records.Add(int64(len(res.GetRecords())))
				req.Offset = res.GetNextOffset()
			}
		})
	}
	synctest.Wait()
	return &records
}

func TestReadersShareTheirWait(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 }) // A follower learns of a commit after the leader.
		records := follow(t, n, 100)
		calls := n.nodeCalls()
		for i := range int64(20) {
			n.store(t, 1, "x")
			synctest.Wait()
			require.Equal(t, 100*(i+1), records.Load())
		}
		require.Equal(t, calls, n.nodeCalls())
	})
}

func TestReadersShareTheirWaitAtAnOlderLeader(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Peers["n2"].Unimplemented = []string{"AwaitTails"}
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 })
		records := follow(t, n, 100)
		s := n.open(t, &partitionsRequest{Open: cursors(2)[1:]})
		s.expect(16*time.Second, "2:")
		calls := n.nodeCalls()
		for i := range int64(20) {
			n.store(t, 1, "x")
			s.expect(0, "2:x")
			require.Equal(t, 100*(i+1), records.Load())
		}
		require.Equal(t, calls+20, n.nodeCalls())
	})
}

// The leader has no records of a deleted partition, so it responds to every poll immediately.
func TestOlderLeaderIsNotPolledForADeletedPartition(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Peers["n2"].Unimplemented = []string{"AwaitTails"}
		for _, id := range n.Meta.CreateTopic(t, "deleted", 2, nil).PartitionIDs {
			n.Store(t, id, "a")
		}
		open := []*streamhousev1.Cursor{{Id: 1, Topic: "deleted"}, {Id: 3, Topic: "deleted", Partition: 1}, cursors(2)[1]}
		s := n.open(t, &partitionsRequest{Open: open})
		s.expect(time.Second, "1:a", "3:a", "2:")
		n.Meta.DeleteTopic(t, "deleted")
		n.Shards[1].Set(func() { n.Shards[1].Applied["n2"] = 0 })
		s.expect(10*time.Second, "1:TOPIC_NOT_FOUND", "3:TOPIC_NOT_FOUND")
		calls := n.nodeCalls()
		s.expect(time.Second)
		require.LessOrEqual(t, n.nodeCalls(), calls+1)
	})
}

func TestUnreadablePartitionLeavesTheOtherWaits(t *testing.T) {
	for _, unimplemented := range []string{"", "AwaitTails"} {
		onEveryNode(t, 4, func(t *testing.T, n *streamNode) {
			t.Helper()
			n.Peers["n2"].Unimplemented = []string{unimplemented}
			n.Shards[1].Set(func() {
				n.Shards[1].Applied["n1"] = 0
				n.Shards[1].ReadErrors = map[uint64]error{n.topic.PartitionIDs[1]: syscall.EIO}
			})
			s := n.open(t, &partitionsRequest{Open: cursors(4)})
			s.expect(2*time.Second, "1:", "2:", "3:", "4:")
			n.store(t, 1, "a")
			failed := s.within(time.Minute)
			require.Len(t, failed, 1)
			require.Equal(t, uint64(2), failed[0].GetCursorId())
			require.NotNil(t, failed[0].GetError())
			n.store(t, 3, "b")
			s.expect(instantly, "4:b")
		})
	}
}

// The leader pushes only small batches, and a reader gets no more of them than it has asked for.
func TestSharedWaitRespectsSizes(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 })
		open := cursors(2)[1:]
		open[0].MaxBytes = 1
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{RecordBatches: true}, Open: open})
		s.within(instantly)
		leader := n.Shards[1].LeaderID
		n.Shards[1].Set(func() { n.Shards[1].LeaderID = "" })
		s.within(instantly)
		n.store(t, 1, "a", "b") // The repeated wait gets both batches.
		n.Shards[1].Set(func() { n.Shards[1].LeaderID = leader })
		responses := s.within(time.Second)
		require.Len(t, responses, 2)

		fetches := n.Peers["n2"].Count("Fetch")
		n.store(t, 1, strings.Repeat("x", 300<<10))
		require.Equal(t, int64(3), s.within(instantly)[0].GetNextOffset())
		require.Equal(t, fetches+1, n.Peers["n2"].Count("Fetch"))
	})
}

// A long poll that has joined a wait must not take its silence for the end of the partition.
func TestJoinedPollConfirmsTheEnd(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 })
		follow(t, n, 2)
		n.Peers["n2"].Frozen.Store(true)
		n.Shards[1].Set(func() { n.Shards[1].LeaderID = "n3/r" })
		n.store(t, 1, "acknowledged")
		res, err := n.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1, MaxWait: durationpb.New(time.Millisecond)})
		require.NoError(t, err)
		require.Equal(t, "acknowledged", values(res.GetRecords()))
	})
}

func TestSharedWaitLeavesAFrozenLeader(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		s := n.open(t, &partitionsRequest{Open: cursors(2)[1:]})
		s.expect(time.Minute, "2:")
		n.Peers["n2"].Frozen.Store(true)
		n.Shards[1].Set(func() { n.Shards[1].LeaderID = "n3/r" })
		n.store(t, 1, "a")
		s.expect(5*time.Second, "2:a")
	})
}

func TestUnusedWaitsLeaveTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, false, 2, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		rpc, err := n.client.ConsumePartitions(ctx)
		require.NoError(t, err)
		require.NoError(t, rpc.Send(&partitionsRequest{Open: cursors(2)}))
		for i := range 3 { // Nothing ends the wait of a deleted partition.
			name := "deleted-" + strconv.Itoa(i)
			n.Meta.CreateTopic(t, name, 1000, nil)
			open := cursors(1000)
			for _, c := range open {
				c.Topic = name
			}
			require.Len(t, n.open(t, &partitionsRequest{Open: open}).within(time.Second), 1000)
			n.Meta.DeleteTopic(t, name)
		}
		require.NoError(t, pause.For(ctx, 3*time.Second))
		// If the session cleans up in the middle of a deletion, the remaining waits are too few for another cleanup.
		require.Positive(t, n.Shards[1].Watchers(), "the wait that is still in use")
		require.LessOrEqual(t, n.Shards[1].Watchers(), 2+1024, "the limit, which the 1,500 unused waits have exceeded")
		cancel()
		require.NoError(t, pause.For(t.Context(), 3*time.Second))
		require.Zero(t, n.Shards[1].Watchers())
	})
}

// The ends that came with pushed records say nothing about the writes that were acknowledged since.
func TestPushedRecordsDoNotHideLaterWrites(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 })
		s := n.open(t, &partitionsRequest{Open: cursors(2)[1:]})
		s.expect(instantly, "2:")
		s.send(&partitionsRequest{Pause: []uint64{2}}).expect(instantly)
		n.store(t, 1, "a")
		s.expect(instantly)
		n.store(t, 1, "b")
		res, err := n.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1, MaxWait: durationpb.New(time.Second)})
		require.NoError(t, err)
		require.Equal(t, "a b", values(res.GetRecords()))
		n.open(t, &partitionsRequest{Open: cursors(2)[1:]}).expect(instantly, "2:a b")
	})
}

// The record takes three seconds, which is longer than a query may take and than a session may be silent.
func TestWaitingReadersGetRecordsOverANarrowLink(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 })
		n.Peers["n2"].TimePerByte = 15 * time.Microsecond
		records := follow(t, n, 2)
		s := n.open(t, &partitionsRequest{Open: cursors(2)[1:]})
		s.expect(time.Second, "2:")
		value := strings.Repeat("x", 200_000)
		n.store(t, 1, value)
		s.expect(6*time.Second, "2:"+value)
		require.Equal(t, int64(2), records.Load())
	})
}
