package grpc

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/record"
)

type (
	partitionsRequest  = streamhousev1.ConsumePartitionsRequest
	partitionsResponse = streamhousev1.ConsumePartitionsResponse
	partitionsOptions  = streamhousev1.ConsumePartitionsOptions
)

// streamNode is a fixture that serves gRPC. The even partitions of its topic t are in shard 0, and the odd ones in
// shard 1.
type streamNode struct {
	*fixture

	topic  *fsm.Topic
	server *Server
	client streamhousev1.StreamHouseServiceClient
}

func newStreamNode(t *testing.T, replicas bool, partitions uint32, cfg Config) *streamNode {
	t.Helper()
	n := &streamNode{}
	n.fixture, n.topic = newTopicFixture(t, replicas, partitions)
	cfg.Broker, cfg.Admin = n.broker, n.Admin
	var err error
	n.server, err = NewServer(cfg)
	require.NoError(t, err)
	s := grpc.NewServer(n.server.Options()...)
	n.server.Register(s)
	n.client = streamhousev1.NewStreamHouseServiceClient(listen(t, s, n.server.Listener))
	return n
}

// onEveryNode runs a test on a node that leads shard 0 and follows shard 1, and on a node without replicas.
func onEveryNode(t *testing.T, partitions uint32, test func(*testing.T, *streamNode)) {
	t.Helper()
	for _, replicas := range []bool{true, false} {
		t.Run(fmt.Sprintf("replicas=%t", replicas), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newStreamNode(t, replicas, partitions, Config{})) })
		})
	}
}

func (n *streamNode) store(t *testing.T, partition int, values ...string) {
	t.Helper()
	n.Store(t, n.topic.PartitionIDs[partition], values...)
}

// cursors returns cursors at the start of the first n partitions of t. The ID of each is its partition plus one.
func cursors(n int) (all []*streamhousev1.Cursor) {
	for i := range n {
		all = append(all, &streamhousev1.Cursor{Id: uint64(i + 1), Topic: "t", Partition: int32(i)})
	}
	return all
}

// partitionsStream is a ConsumePartitions RPC whose client reads all responses immediately.
type partitionsStream struct {
	t         *testing.T
	rpc       streamhousev1.StreamHouseService_ConsumePartitionsClient
	responses chan *partitionsResponse
	err       error // is set before responses is closed
}

func (n *streamNode) open(t *testing.T, first *partitionsRequest) *partitionsStream {
	t.Helper()
	rpc, err := n.client.ConsumePartitions(t.Context())
	require.NoError(t, err)
	s := &partitionsStream{t: t, rpc: rpc, responses: make(chan *partitionsResponse, 1<<14)}
	go func() {
		defer close(s.responses)
		for {
			var res *partitionsResponse
			if res, s.err = rpc.Recv(); s.err != nil {
				return
			}
			s.responses <- res
		}
	}()
	return s.send(first)
}

func (s *partitionsStream) send(req *partitionsRequest) *partitionsStream {
	s.t.Helper()
	require.NoError(s.t, s.rpc.Send(req))
	return s
}

// within returns the responses that have not been taken yet, or arrive within d.
func (s *partitionsStream) within(d time.Duration) (all []*partitionsResponse) {
	s.t.Helper()
	require.NoError(s.t, pause.For(s.t.Context(), d))
	synctest.Wait()
	for len(s.responses) > 0 {
		all = append(all, <-s.responses)
	}
	return all
}

// expect checks the responses that arrive within d, in any order. Each is its cursor ID with its values or its error.
func (s *partitionsStream) expect(d time.Duration, want ...string) {
	s.t.Helper()
	var got []string
	for _, res := range s.within(d) {
		text := values(res.GetRecords())
		if res.GetError() != nil {
			text = strings.TrimPrefix(res.GetError().GetReason().String(), "ERROR_REASON_")
		}
		got = append(got, fmt.Sprintf("%d:%s", res.GetCursorId(), text))
	}
	require.ElementsMatch(s.t, want, got)
}

func (s *partitionsStream) end() error {
	for range s.responses { // Only the error matters.
	}
	return s.err
}

const instantly = 100 * time.Millisecond

func TestStreamFollowsManyPartitions(t *testing.T) {
	onEveryNode(t, 3, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.store(t, 0, "a")
		n.store(t, 1, "b")
		n.Upload(t, n.topic.PartitionIDs[1], 1)
		s := n.open(t, &partitionsRequest{Open: cursors(3)})
		require.NoError(t, s.rpc.CloseSend())
		s.expect(instantly, "1:a", "2:b", "3:")
		s.expect(time.Minute)
		n.store(t, 2, "c")
		n.store(t, 1, "d")
		s.expect(0, "3:c", "2:d")
		n.store(t, 1, "e")
		res := s.within(0)[0]
		require.Equal(t, []any{"t", int32(1), int64(3), int64(3)},
			[]any{res.GetTopic(), res.GetPartition(), res.GetNextOffset(), res.GetHighWatermark()})

		n.broker.Reader().EndPolls()
		requireFailure(t, s.end(), codes.Unavailable, "SHUTTING_DOWN")
	})
}

func TestStreamReturnsBatches(t *testing.T) {
	onEveryNode(t, 1, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.store(t, 0, "a", "b")
		res := n.open(t, &partitionsRequest{Options: &partitionsOptions{RecordBatches: true}, Open: cursors(1)}).within(instantly)[0]
		require.Empty(t, res.GetRecords())
		require.Equal(t, 2, record.CountRecords(res.GetRecordBatches()))
		require.EqualValues(t, len(res.GetRecordBatches()), res.GetUsedBytes())
	})
}

// The first response of a cursor must not claim an end that an acknowledged record has passed.
func TestStreamSeesAcknowledgedWritesOnLaggingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, true, 2, Config{})
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 })
		n.store(t, 1, "a")
		s := n.open(t, &partitionsRequest{Open: cursors(2)[1:]})
		s.expect(instantly, "2:a")
		n.store(t, 1, "b")
		s.expect(0, "2:b")
	})
}

func TestIdleCursorsCostNothing(t *testing.T) {
	onEveryNode(t, 2000, func(t *testing.T, n *streamNode) {
		t.Helper()
		before := runtime.NumGoroutine()
		s := n.open(t, &partitionsRequest{Open: cursors(2000)})
		require.Len(t, s.within(time.Second), 2000)
		require.Less(t, runtime.NumGoroutine()-before, 50)
		calls := n.nodeCalls()
		s.expect(time.Minute)
		n.store(t, 1999, "a")
		s.expect(0, "2000:a")
		require.Equal(t, calls, n.nodeCalls())
	})
}

// nodeCalls returns how many RPCs for reads the node has made.
func (f *fixture) nodeCalls() (n int) {
	for _, p := range f.Peers {
		n += p.Count("Fetch") + p.Count("GetHighWatermark") + p.Count("AwaitTails")
	}
	return n
}

func TestStreamPausesSeeksAndCloses(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		s := n.open(t, &partitionsRequest{Open: cursors(2), Pause: []uint64{2}})
		s.expect(instantly, "1:")
		s.send(&partitionsRequest{Pause: []uint64{1, 99}, Resume: []uint64{2}}).expect(instantly, "2:")
		n.store(t, 0, "a")
		n.store(t, 1, "b")
		s.expect(time.Minute, "2:b")
		s.send(&partitionsRequest{Resume: []uint64{1}}).expect(instantly, "1:a")

		s.send(&partitionsRequest{Close: []uint64{1}, Open: []*streamhousev1.Cursor{{Id: 7, Topic: "t", Partition: 1}}}).expect(instantly, "7:b")
		n.store(t, 0, "c")
		n.store(t, 1, "d")
		s.expect(time.Minute, "7:d")
	})
}

func TestStreamStopsAtItsCredit(t *testing.T) {
	const used = 1000 + recordOverheadBytes
	value := strings.Repeat("x", 1000)
	onEveryNode(t, 4, func(t *testing.T, n *streamNode) {
		t.Helper()
		for partition := range 4 {
			n.store(t, partition, slices.Repeat([]string{value}, 20)...)
		}
		open := append(cursors(4), &streamhousev1.Cursor{Id: 5, Topic: "missing"})
		for _, c := range open {
			c.MaxBytes = 1
		}
		open[0].WindowBytes = 2 * used
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{WindowBytes: 10 * used}, Open: open})
		received := make(map[uint64]int)
		count := func() (records int) {
			for _, res := range s.within(time.Minute) {
				records += len(res.GetRecords())
				received[res.GetCursorId()] += len(res.GetRecords())
			}
			return records
		}
		require.Equal(t, 10, count())
		s.send(&partitionsRequest{CreditBytes: 1})
		require.Equal(t, 1, count(), "the last response may exceed the credit")
		s.send(&partitionsRequest{Open: []*streamhousev1.Cursor{{Id: 6, Topic: "t", MaxBytes: -1, Partition: 9}}}).expect(instantly, "6:INVALID_FIELD")
		s.send(&partitionsRequest{CreditBytes: 1000 * used})
		count()
		require.Equal(t, map[uint64]int{1: 2, 2: 20, 3: 20, 4: 20, 5: 0}, received)
		s.send(&partitionsRequest{CursorCredits: []*streamhousev1.CursorCredit{{Id: 1, Bytes: 3 * used}}})
		require.Equal(t, 3, count())
	})
}

func TestPartitionsTakeTurns(t *testing.T) {
	onEveryNode(t, 6, func(t *testing.T, n *streamNode) {
		t.Helper()
		open := cursors(6)
		for partition, c := range open {
			c.MaxBytes = 1
			n.store(t, partition, slices.Repeat([]string{"x"}, 10)...)
		}
		for _, partition := range []int{1, 3, 5} {
			n.UploadAs(t, strconv.Itoa(partition), n.topic.PartitionIDs[partition], 10)
		}
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{WindowBytes: 1}, Open: open})
		var order []uint64
		for range 18 {
			res := s.within(instantly)
			require.Len(t, res, 1)
			order = append(order, res[0].GetCursorId())
			s.send(&partitionsRequest{CreditBytes: res[0].GetUsedBytes()})
		}
		require.Equal(t, slices.Repeat([]uint64{1, 2, 3, 4, 5, 6}, 3), order)
	})
}

func TestStreamReadsCommitted(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Meta.FinishUpgrade(t)
		n.Shards[1].Set(func() { n.Shards[1].Applied["n1"] = 0 })
		committed := n.open(t, &partitionsRequest{Open: cursors(2)[1:]})
		all := n.open(t, &partitionsRequest{Options: &partitionsOptions{Isolation: uncommitted}, Open: cursors(2)[1:]})
		offsets := func(s *partitionsStream) (offsets []int64) {
			for _, res := range s.within(time.Second) {
				for _, r := range res.GetRecords() {
					offsets = append(offsets, r.GetOffset())
				}
			}
			return offsets
		}
		require.Empty(t, offsets(committed))
		n.Script(t, n.topic.PartitionIDs[1], "p 1 2 a1 p c2 3 p")
		require.Equal(t, []int64{0, 2, 4}, offsets(committed))
		require.Equal(t, []int64{0, 1, 2, 4, 6, 7}, offsets(all))
	})
}

func TestFailedCursorLeavesTheOthers(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Meta.CreateTopic(t, "deleted", 1, nil)
		n.Meta.CreateTopic(t, "trashed", 1, nil)
		s := n.open(t, &partitionsRequest{Open: append(cursors(1), []*streamhousev1.Cursor{
			{Id: 2, Topic: "t", Partition: 1, Offset: 5},
			{Id: 3, Topic: "t", Partition: 2},
			{Id: 4, Topic: "missing"},
			{Id: 5, Topic: strings.Repeat("é", 1000)},
			{Id: 6, Topic: "t", Partition: 3, WindowBytes: -1},
			{Id: 7, Topic: "deleted"},
			{Id: 8, Topic: "trashed"},
		}...)})
		s.expect(instantly, "1:", "2:OFFSET_OUT_OF_RANGE", "3:PARTITION_NOT_FOUND", "4:TOPIC_NOT_FOUND", "5:INVALID_FIELD", "6:INVALID_FIELD", "7:", "8:")
		n.Meta.FinishUpgrade(t)
		n.Meta.DeleteTopic(t, "deleted")
		n.Meta.TrashTopic(t, "trashed")
		s.expect(time.Second, "7:TOPIC_NOT_FOUND", "8:TOPIC_NOT_FOUND")
		n.store(t, 0, "a")
		s.send(&partitionsRequest{Open: cursors(2)[1:]}).expect(time.Minute, "1:a", "2:")
	})
}

func TestLeaderlessShardLeavesTheOthers(t *testing.T) {
	onEveryNode(t, 200, func(t *testing.T, n *streamNode) {
		t.Helper()
		var failed []string
		for id := 2; id <= 200; id += 2 {
			failed = append(failed, fmt.Sprintf("%d:NO_LEADER", id))
		}
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{WindowBytes: 1 << 20}, Open: cursors(200)})
		require.Len(t, s.within(instantly), 200)
		n.Shards[1].Set(func() { n.Shards[1].LeaderID = "" })
		n.store(t, 0, "a")
		s.expect(time.Second, "1:a")
		s.expect(routing.LeaderTimeout, failed...)

		s.send(&partitionsRequest{Open: slices.DeleteFunc(cursors(200), func(c *streamhousev1.Cursor) bool { return c.GetId()%2 == 1 })})
		s.expect(time.Second)
		n.store(t, 0, "b")
		s.expect(0, "1:b")
		s.expect(routing.LeaderTimeout, failed...)
	})
}

func TestClientChoosesTheReadTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, false, 1, Config{})
		n.store(t, 0, "old")
		n.UploadAs(t, "0", n.topic.PartitionIDs[0], 1)
		n.History.Set(func() { n.History.Hangs = true })
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{ReadTimeout: durationpb.New(15 * time.Second)}, Open: cursors(1)})
		s.expect(14 * time.Second)
		s.expect(2*time.Second, "1:OBJECT_STORE_UNAVAILABLE")
	})
}

// The node cannot tell whether the topic has just been created.
func TestCursorOfAnUnknownTopicTimesOutWithoutAQuorum(t *testing.T) {
	onEveryNode(t, 1, func(t *testing.T, n *streamNode) {
		t.Helper()
		n.Meta.Hangs = true
		s := n.open(t, &partitionsRequest{Open: append(cursors(1), &streamhousev1.Cursor{Id: 2, Topic: "unknown"})})
		s.expect(9*time.Second, "1:")
		s.expect(2*time.Second, "2:NO_LEADER")
	})
}

func TestHungObjectStoreLeavesTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, false, 101, Config{})
		for partition := range 100 {
			n.store(t, partition, "old")
			n.UploadAs(t, strconv.Itoa(partition), n.topic.PartitionIDs[partition], 1)
			for _, s := range n.Shards {
				s.Set(func() { clear(s.LocalLogStart) }) // It applies to all partitions.
			}
		}
		n.History.Set(func() { n.History.Hangs = true })
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{WindowBytes: 1 << 20}, Open: cursors(101)})
		s.expect(instantly, "101:")
		n.store(t, 100, "new")
		s.expect(0, "101:new")
		timedOut := s.within(10 * time.Second)
		require.Len(t, timedOut, 100, "the cursors that were queued share the error")
		for _, res := range timedOut {
			require.Equal(t, streamhousev1.ErrorReason_ERROR_REASON_OBJECT_STORE_UNAVAILABLE, res.GetError().GetReason())
		}

		n.History.Set(func() { n.History.Hangs = false })
		again := cursors(100)
		for _, c := range again {
			c.Id += 1000
		}
		require.Len(t, s.send(&partitionsRequest{Open: again}).within(instantly), 100, "replacing a cursor cancels its read")
	})
}

// Two blocked lanes reserve the whole window between them.
func TestBlockedReadsGiveBackTheirCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, true, 4, Config{})
		n.store(t, 3, "old")
		n.Upload(t, n.topic.PartitionIDs[3], 1)
		n.History.Set(func() { n.History.Hangs = true })
		n.Shards[1].Set(func() { n.Shards[1].LeaderID = "" })
		all := cursors(4)
		open := []*streamhousev1.Cursor{all[1], all[3], all[0]}
		n.open(t, &partitionsRequest{Options: &partitionsOptions{WindowBytes: 1 << 10}, Open: open}).expect(time.Second, "1:")
	})
}

func TestStreamSurvivesLeaderChangesAndMoves(t *testing.T) {
	onEveryNode(t, 2, func(t *testing.T, n *streamNode) {
		t.Helper()
		s := n.open(t, &partitionsRequest{Open: cursors(2)})
		s.expect(instantly, "1:", "2:")
		for _, leader := range []string{"", "n2/r", "n3/r"} {
			n.Shards[0].Set(func() { n.Shards[0].LeaderID = leader })
			s.expect(2 * time.Second)
		}
		n.store(t, 0, "a")
		s.expect(0, "1:a")

		n.Meta.FinishUpgrade(t)
		finish := n.Fence(t, n.topic.PartitionIDs[0])
		s.expect(time.Second)
		finish()
		s.expect(time.Second)
		n.store(t, 0, "b")
		s.expect(0, "1:b")
	})
}

func TestStreamSendsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, true, 1, Config{})
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{HeartbeatInterval: durationpb.New(time.Nanosecond)}})
		first := s.within(0)
		require.Len(t, first, 1)
		require.Equal(t, []uint32{0}, first[0].GetHeartbeat().GetLedShards())
		n.Shards[0].Set(func() { n.Shards[0].LeaderID = "n2/r" })
		later := s.within(10 * pause.Grid)
		require.Len(t, later, 10)
		require.Empty(t, later[9].GetHeartbeat().GetLedShards())
	})
}

func TestIdleCursorCountsAsAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		table := c.broker.Auth().Clients()
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() { _ = table.Run(t.Context()) })
		(&streamNode{client: c.client}).open(t, &partitionsRequest{Open: cursors(1)}).expect(10*time.Minute, "1:")
		listed := slices.Collect(maps.Values(brokertest.ListClients(table)))
		require.Len(t, listed, 1)
		require.WithinDuration(t, time.Now(), time.UnixMilli(listed[0].GetTopics()[0].GetLastReadMs()), time.Minute)
	})
}

func TestInvalidRequestEndsTheStream(t *testing.T) {
	n := newStreamNode(t, true, 2, Config{MaxRequestBytes: 1 << 10})
	for field, requests := range map[string][]*partitionsRequest{
		"window_bytes":       {{Options: &partitionsOptions{WindowBytes: -1}}},
		"heartbeat_interval": {{Options: &partitionsOptions{HeartbeatInterval: durationpb.New(-1)}}},
		"read_timeout":       {{Options: &partitionsOptions{ReadTimeout: durationpb.New(66 * time.Second)}}},
		"isolation":          {{Options: &partitionsOptions{Isolation: 9}}},
		"group":              {{Options: &partitionsOptions{Group: "a\nb"}}},
		"options":            {{}, {Options: &partitionsOptions{}}},
		"open":               {{Open: cursors(1)}, {Open: []*streamhousev1.Cursor{{Id: 1, Topic: "t", Partition: 1}}}},
		"credit_bytes":       {{CreditBytes: -1}},
		"cursor_credits":     {{CursorCredits: []*streamhousev1.CursorCredit{{Id: 1, Bytes: -1}}}},
	} {
		s := n.open(t, requests[0])
		for _, req := range requests[1:] {
			s.send(req)
		}
		requireFailure(t, s.end(), codes.InvalidArgument, "INVALID_FIELD")
		require.ErrorContains(t, s.err, field+": ")
	}
	requireFailure(t, n.open(t, &partitionsRequest{Open: cursors(150)}).end(), codes.InvalidArgument, "REQUEST_TOO_LARGE")
}

// Without a window, only gRPC's flow control stops the stream. Its workers must then give their memory to other
// clients.
func TestUnreadStreamHoldsLittleMemory(t *testing.T) {
	const bytes = 200 << 10
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, true, 8, Config{MaxInflightBytes: 10 * bytes})
		open := cursors(8)
		for partition, c := range open {
			c.MaxBytes = bytes
			n.store(t, partition, slices.Repeat([]string{strings.Repeat("x", bytes-100)}, 3)...)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		unread, err := n.client.ConsumePartitions(ctx)
		require.NoError(t, err)
		require.NoError(t, unread.Send(&partitionsRequest{Open: open}))
		require.NoError(t, pause.For(ctx, time.Second))
		responses := n.server.guard.Responses
		require.LessOrEqual(t, responses.Bytes(), responses.MaxBytes()/2)
		require.NoError(t, pause.For(ctx, time.Minute))
		require.LessOrEqual(t, responses.Bytes(), int64(2*bytes), "one response is being written and one is queued")

		next := make([]int64, len(open))
		for range 3 * len(open) {
			res, err := unread.Recv()
			require.NoError(t, err)
			require.Equal(t, next[res.GetPartition()], res.GetRecords()[0].GetOffset())
			next[res.GetPartition()] = res.GetNextOffset()
		}
		synctest.Wait()
		require.Zero(t, responses.Bytes())
	})
}
