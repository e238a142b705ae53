package client_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

var errNoLeader = clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader", nil)

// randomValues returns values that compression does not make smaller.
func randomValues(n, bytes int) [][]byte {
	values := make([][]byte, n)
	for i := range values {
		values[i] = make([]byte, bytes)
		_, _ = rand.Read(values[i])
	}
	return values
}

// The nodes of these subtests have no ConsumePartitions; see startNodes.
func TestConsumerOfOlderNodes(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"topic": TestConsumeTopic, "faults": TestConsumeThroughFaults, "transient errors": TestConsumeThroughTransientErrors,
		"seek and pause": TestSeekAndPause, "paused partitions": TestPausedPartitionsDoNotStarveOthers,
		"reset": TestOffsetOutOfRangeReset, "stale end": TestStaleHighWatermarkDoesNotResetOffset,
		"above the end": TestOffsetAboveHighWatermarkIsReset, "compacted": TestConsumeCompactedTopic,
		"deleted": TestDeletedTopic, "recreated": TestRecreatedTopic, "recreated in a group": TestRecreatedTopicInGroup,
		"restored": TestConsumerFollowsARestoreThatReplacesItsTopic, "handover": TestPartitionHandover,
		"prefetch": TestPrefetchIsBounded, "not polled": TestConsumerThatIsNotPolledHoldsLimitedMemory,
		"unreachable leader": TestClientForwardsAtFullSpeedUntilItReachesTheLeader, "frozen": TestConsumerLeavesFrozenNode,
		"failing partitions": TestFailingPartitionsShareTheirRefreshes, "killed": TestConsumerSurvivesKilledLeader,
	} {
		t.Run(name, test)
	}
}

func TestPartitionsShareAStreamAndTheirRequests(t *testing.T) {
	const partitions = 2000
	testObserved(t, partitions, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.cluster.MoveAll("t", 0, 0)
		f.write(t, partitions-1, nil)
		f.observed[0].take()
		before := runtime.NumGoroutine()
		r := f.consumer(t, client.ConsumerConfig{Group: "g", Topics: []string{"t"}, ManualCommit: true})
		poll(t, r, 1)
		requireIdle(t, r, 100*time.Millisecond)
		require.Less(t, runtime.NumGoroutine()-before, 50)
		rpcs, _ := f.observed[0].take()
		delete(rpcs, "GroupHeartbeat")
		require.Equal(t, map[string]int{"GetTopic": 1, "GetOffset": 4, "ListOffsets": 4, "ConsumePartitions": 1}, rpcs)

		require.NoError(t, r.SeekTo(t.Context(), client.LogStart, r.Assignment()...))
		poll(t, r, 1)
		rpcs, _ = f.observed[0].take()
		require.Equal(t, 4, rpcs["ListOffsets"])
	})
}

func TestRequestsFitTheLowestRequestLimit(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		name := strings.Repeat("n", 249)
		f.createTopic(t, name, 1000)
		f.cluster.MoveAll(name, 0, 0)
		requireIdle(t, f.consumer(t, client.ConsumerConfig{Topics: []string{name}}), 10*time.Millisecond)
		_, requests := f.observed[0].take()
		opened := 0
		for _, req := range requests {
			opened += len(req.GetOpen())
			require.Less(t, proto.Size(req), 64<<10)
		}
		require.Equal(t, 1000, opened)
	})
}

func TestFetchMaxWaitExtendsTheReadTimeout(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.cluster.MoveAll("t", 0, 0)
		requireIdle(t, f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchMaxWait: time.Minute}), 10*time.Millisecond)
		_, requests := f.observed[0].take()
		require.Equal(t, 65*time.Second, requests[0].GetOptions().GetReadTimeout().AsDuration())
	})
}

func TestFollowingTheTailNeedsNoRequestForEachRecord(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchBytes: 8 << 10, PrefetchBytes: 8 << 10})
		p := f.producer(t, client.ProducerConfig{})
		for range 200 { // The records take more than both windows.
			require.NoError(t, p.ProduceSync(t.Context(), &client.Record{Topic: "t"}))
			poll(t, r, 1)
		}
		rpcs, requests := f.observed[0].take()
		require.Equal(t, 1, rpcs["ConsumePartitions"])
		require.Less(t, len(requests), 25)
	})
}

func TestConsumerThatIsNotPolledHoldsLimitedMemory(t *testing.T) {
	const partitions, records, fetchBytes, prefetchBytes = 8, 300, 4 << 10, 16 << 10
	testObserved(t, partitions, func(t *testing.T, f *observedFixture) {
		t.Helper()
		for p := range partitions {
			f.write(t, int32(p), randomValues(records, 1000)...)
			f.cluster.Lead("t", p, p%2)
		}
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchBytes: fetchBytes, PrefetchBytes: prefetchBytes, MaxPollRecords: 1})
		pollOnce(t, r)
		<-time.After(time.Minute)
		held := f.metric(t, "prefetched_bytes")
		require.GreaterOrEqual(t, held, prefetchBytes)
		require.LessOrEqual(t, held, 2*prefetchBytes+partitions*fetchBytes)
		require.Zero(t, f.metric(t, "fetch_errors_total"))
		for range 10 { // A new stream has new credit, which must not add to the buffer.
			f.observed[0].streamErr.Store(new(clienttest.Break()))
			<-time.After(time.Minute)
		}
		require.Equal(t, held, f.metric(t, "prefetched_bytes"))
		f.observed[0].streamErr.Store(nil)
		poll(t, r, partitions*records-1)
		require.Zero(t, f.metric(t, "prefetched_bytes"))
	})
}

func TestBacklogOfOnePartitionLeavesCapacityForOthers(t *testing.T) {
	testObserved(t, 2, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.write(t, 0, randomValues(500, 1000)...)
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchBytes: 4 << 10, MaxPollRecords: 1})
		pollOnce(t, r)
		<-time.After(time.Second)
		require.LessOrEqual(t, f.metric(t, "prefetched_bytes"), 9<<10)
		f.write(t, 1, nil)
		<-time.After(time.Second)
		require.EqualValues(t, 1, poll(t, r, 2)[1].Partition, "the partitions should take turns")
	})
}

func TestFailingPartitionsShareTheirRefreshes(t *testing.T) {
	const partitions = 500
	testObserved(t, partitions, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.cluster.MoveAll("t", 0, 0)
		var failing atomic.Bool
		failing.Store(true)
		f.before(onMethods(failWhile(&failing, errNoLeader), "Consume"))
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		requireIdle(t, r, 5*time.Second)
		require.Greater(t, f.metric(t, "fetch_errors_total"), 5*partitions)
		require.Less(t, f.metric(t, "metadata_refreshes_total"), 30)
		failing.Store(false)
		f.write(t, 7, nil)
		poll(t, r, 1)
	})
}

func TestFailingPartitionsDoNotDelayOthers(t *testing.T) {
	corrupt := clienttest.Error(codes.DataLoss, streamhousev1.ErrorReason_ERROR_REASON_CORRUPT_DATA, "corrupt", nil)
	testObserved(t, 9, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.cluster.MoveAll("t", 0, 0)
		f.cluster.Move("t", 8, 1, 0)
		f.write(t, 0, nil)
		for i := range f.observed {
			f.observed[i].reject = func(req any) error {
				list, _ := req.(*streamhousev1.ListOffsetsRequest)
				switch {
				case slices.Contains(list.GetPartitions(), 8):
					return errNoLeader
				case slices.Contains(list.GetPartitions(), 3):
					return corrupt
				default:
					return nil
				}
			}
		}
		tps := []client.TopicPartition{{Topic: "missing"}, {Topic: "t", Partition: -1}}
		for p := range int32(10) {
			tps = append(tps, client.TopicPartition{Topic: "t", Partition: p})
		}
		r := f.consumer(t, client.ConsumerConfig{Partitions: tps, Start: client.AtTime(time.UnixMilli(1))})
		start, reported := time.Now(), make(map[string]error)
		for read := 0; read == 0 || len(reported) < 4; {
			records, err := r.Poll(t.Context())
			if e, ok := errors.AsType[*client.PartitionError](err); ok {
				reported[e.String()] = e
			}
			read += len(records)
		}
		require.Zero(t, time.Since(start))
		require.ErrorIs(t, reported["missing/0"], client.ErrTopicNotFound)
		require.ErrorIs(t, reported["t/-1"], client.ErrPartitionNotFound)
		require.ErrorIs(t, reported["t/9"], client.ErrPartitionNotFound)
		require.ErrorIs(t, reported["t/3"], client.ErrCorruptData)
		requireIdle(t, r, time.Minute)
	})
}

func TestConsumerReopensAStreamThatEnds(t *testing.T) {
	for name, err := range map[string]error{
		"broken":        clienttest.Break(),
		"shutting down": clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_SHUTTING_DOWN, "stopping", nil),
		"expired token": clienttest.Error(codes.Unauthenticated, streamhousev1.ErrorReason_ERROR_REASON_UNAUTHENTICATED, "expired", nil),
	} {
		t.Run(name, func(t *testing.T) {
			testObserved(t, 3, func(t *testing.T, f *observedFixture) {
				t.Helper()
				r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
				requireIdle(t, r, time.Second)
				f.observed[0].streamErr.Store(&err)
				f.write(t, 1, randomValues(20, 1)...)
				poll(t, r, 20)
				requireIdle(t, r, time.Second)
				require.Equal(t, 3, f.metric(t, "fetch_errors_total"))
			})
		})
	}
}

func TestRejectedStreamIsReportedOnce(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		var denied atomic.Bool
		denied.Store(true)
		denial := clienttest.Error(codes.PermissionDenied, streamhousev1.ErrorReason_ERROR_REASON_PERMISSION_DENIED, "denied", nil)
		f.before(onMethods(failWhile(&denied, denial), "ConsumePartitions"))
		f.write(t, 0, nil)
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		_, err := r.Poll(t.Context())
		require.ErrorIs(t, err, client.ErrPermissionDenied)
		requireIdle(t, r, 10*time.Second)
		denied.Store(false)
		poll(t, r, 1)
	})
}

func TestConsumerReadsAMixedClusterAndNoticesTheUpgrade(t *testing.T) {
	testObserved(t, 2, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.nodes[0].Legacy.Store(true)
		f.cluster.Lead("t", 1, 1)
		f.fill(t, 2, 10)
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		poll(t, r, 20)
		older, _ := f.observed[0].take()
		newer, _ := f.observed[1].take()
		require.Equal(t, 1, older["ConsumePartitions"])
		require.Positive(t, older["ConsumeRecordBatches"])
		require.Zero(t, newer["ConsumeRecordBatches"])

		f.nodes[0].Legacy.Store(false)
		requireIdle(t, r, 6*time.Minute)
		f.observed[0].take()
		f.fill(t, 2, 10)
		poll(t, r, 20)
		upgraded, _ := f.observed[0].take()
		require.Zero(t, upgraded["ConsumeRecordBatches"])
		require.Zero(t, f.metric(t, "fetch_errors_total"))
	})
}

// countReads returns a counter of a node's reads.
func countReads(n *clienttest.Node) *atomic.Int32 {
	var reads atomic.Int32
	n.Before = onMethods(func() error { reads.Add(1); return nil }, "Consume")
	return &reads
}

// Each limit is the time until the consumer can notice the change, and a second and a half to refresh and move.
func TestConsumerFollowsTheLeader(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*observedFixture)
		limit  time.Duration
	}{
		"transfer": {func(f *observedFixture) { f.cluster.Lead("t", 0, 1) }, 2500 * time.Millisecond},
		"move":     {func(f *observedFixture) { f.cluster.Move("t", 0, 5, 1) }, 2500 * time.Millisecond},
		"unfit":    {func(f *observedFixture) { f.cluster.Lead("t", 0, 1); f.nodes[0].Unfit.Store(true) }, 2500 * time.Millisecond},
		"frozen":   {func(f *observedFixture) { f.cluster.Lead("t", 0, 1); f.observed[0].frozen.Store(true) }, 3500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			testObserved(t, 1, func(t *testing.T, f *observedFixture) {
				t.Helper()
				former, current := countReads(f.nodes[0]), countReads(f.nodes[1])
				r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
				requireIdle(t, r, 5100*time.Millisecond) // just after a heartbeat
				tc.change(f)
				requireIdle(t, r, tc.limit)
				require.Positive(t, current.Load())
				former.Store(0)
				refreshes := f.metric(t, "metadata_refreshes_total")
				requireIdle(t, r, 30*time.Second)
				require.Zero(t, former.Load())
				require.Equal(t, refreshes, f.metric(t, "metadata_refreshes_total"))
				require.Zero(t, f.metric(t, "fetch_errors_total"))
			})
		})
	}
}

func TestClientLeavesNodeWhoseHeartbeatIsUnfit(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.nodes[0].Unfit.Store(true)
		requireIdle(t, f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}}), time.Second)
		_, err := client.NewAdmin(f.Client).ListTopics(t.Context())
		require.NoError(t, err)
		rpcs, _ := f.observed[1].take()
		require.Equal(t, 1, rpcs["ListTopics"])
	})
}

// The metadata keeps naming the frozen node, as it does if only this client cannot reach it.
func TestConsumerLeavesFrozenNode(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		requireIdle(t, r, 5100*time.Millisecond)
		f.observed[0].frozen.Store(true)
		frozenAt := time.Now()
		requireIdle(t, r, time.Second)
		f.write(t, 0, nil)
		poll(t, r, 1)
		require.Less(t, time.Since(frozenAt), 10200*time.Millisecond)
	})
}

func TestConsumerReturnsToTheLeaderAfterAFailure(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		var failing atomic.Bool
		failing.Store(true)
		f.nodes[0].Before = onMethods(failWhile(&failing, errNoLeader), "Consume")
		forwarded := countReads(f.nodes[1])
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		requireIdle(t, r, time.Second)
		require.Positive(t, forwarded.Load())
		failing.Store(false)
		requireIdle(t, r, 6*time.Second)
		forwarded.Store(0)
		requireIdle(t, r, time.Second)
		require.Zero(t, forwarded.Load())
	})
}

func TestConsumerSurvivesKilledLeader(t *testing.T) {
	f := newFixture(t, 2)
	f.fill(t, 2, 100)
	r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchBytes: 1024, PrefetchBytes: 1024, MaxPollRecords: 1})
	poll(t, r, 10)
	f.nodes[0].Kill()
	poll(t, r, 190)
}

// slowConn receives 16 KiB per second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1<<10)])
	<-time.After(time.Duration(n) * time.Second / (16 << 10))
	return n, err
}

func TestSlowLinkIsNotMistakenForADeadNode(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.write(t, 0, randomValues(1, 900<<10)...)
		c := newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := f.dial(ctx, addr)
			return slowConn{c}, err
		}})
		r, err := client.NewConsumer(c, client.ConsumerConfig{Topics: []string{"t"}})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
		defer cancel()
		_, err = r.Poll(ctx)
		require.NoError(t, errors.Join(err, r.Close(t.Context()), c.Close()))
		<-time.After(time.Second) // lets the last Read end
	})
}
