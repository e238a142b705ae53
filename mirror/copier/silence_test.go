package copier

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

// coldFrom makes the source withhold the records from the returned offset on.
func (f *fixture) coldFrom(offset int64) *atomic.Int64 {
	from := new(atomic.Int64)
	from.Store(offset)
	f.server.Withhold(f.t.Context(), func(offset int64) bool { return offset >= from.Load() })
	return from
}

func (f *fixture) awaitProblem(n *node, text string) string {
	f.t.Helper()
	f.await(text, func() bool { return len(n.Report()) > 0 && strings.Contains(n.Report()[0].Message, text) })
	return n.Report()[0].Message
}

func TestWaitsForColdRecords(t *testing.T) {
	for _, tc := range []struct {
		topic, clusterID string
		confirmable      bool
	}{{"compacted", "", true}, {"plain", "", false}, {"compacted", "01ARZ3NDEKTSV4RRFFQ69G5FAV", false}} {
		withFixture(t, options{clusterID: tc.clusterID}, func(f *fixture) {
			f.addTopic(tc.topic, 2)
			f.write(tc.topic, 5)
			cold, n := f.coldFrom(2), f.start()
			advance(longSilence / 2)
			require.Empty(f.t, n.Report())
			message := f.awaitProblem(n, "no records for the offsets 2 to 4")
			require.Equal(f.t, tc.confirmable, strings.Contains(message, "mirror resume m --topics compacted --skip"))
			require.Equal(f.t, tc.confirmable, n.Report()[0].AwaitsConfirmation)
			if !tc.confirmable {
				f.resume(tc.topic, map[int32]int64{0: 5, 1: 5})
			}
			advance(5 * time.Minute)
			require.EqualValues(f.t, 2, f.partition(tc.topic, 1).NextBase())
			cold.Store(5)
			f.awaitCopy(tc.topic)
			require.Empty(f.t, n.Report())
		})
	}
}

func TestSkipsAConfirmedEmptyTail(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("compacted", 2)
		f.write("compacted", 5)
		f.logs.Edit("compacted", func(l *sourcetest.Log) { l.Remove(2, 5) })
		n := f.start()
		f.awaitProblem(n, "--skip")
		f.resume("compacted", map[int32]int64{0: 5})
		advance(time.Minute)
		require.Equal(f.t, []int64{5, 2}, []int64{f.partition("compacted", 0).NextBase(), f.partition("compacted", 1).NextBase()})
		f.resume("compacted", map[int32]int64{0: 5, 1: 5})
		f.awaitCopy("compacted")
		n.stop()
		n = f.start()
		advance(time.Minute)
		require.Empty(f.t, n.Report())
		f.write("compacted", 1)
		f.awaitCopy("compacted")
	})
}

func TestConfirmationCoversOnlyItsRange(t *testing.T) {
	for name, change := range map[string]func(*fixture, *atomic.Int64){
		"the source has grown":          func(f *fixture, _ *atomic.Int64) { f.write("compacted", 1) },
		"the source sends a part of it": func(_ *fixture, cold *atomic.Int64) { cold.Store(3) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, options{}, func(f *fixture) {
				f.addTopic("compacted", 1)
				f.write("compacted", 5)
				cold, n := f.coldFrom(2), f.start()
				advance(longSilence / 3)
				f.resume("compacted", map[int32]int64{0: 5})
				change(f, cold)
				advance(time.Minute)
				n.stop()
				n = f.start()
				advance(time.Minute)
				require.Equal(f.t, cold.Load(), f.partition("compacted", 0).NextBase())
				f.awaitProblem(n, "--skip")
				f.resume("compacted", map[int32]int64{0: f.sourceLogs("compacted")[0].End})
				f.awaitEnd("compacted")
			})
		})
	}
}

func TestSilenceHidesNoDivergence(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("compacted", 1)
		f.write("compacted", 5)
		var warm atomic.Bool
		n := f.start()
		f.awaitCopy("compacted")
		f.server.Withhold(f.t.Context(), func(offset int64) bool { return offset < 5 && !warm.Load() })
		f.logs.Edit("compacted", func(l *sourcetest.Log) {
			l.Truncate(2)
			f.fill(6, 1)(l)
		})
		f.awaitProblem(n, "--skip")
		require.True(f.t, n.Report()[0].AwaitsConfirmation)
		require.EqualValues(f.t, 5, f.partition("compacted", 0).NextBase())
		warm.Store(true)
		f.awaitFault("compacted", fsm.FaultDiverged, "at offset 4")
	})
}

func TestSilentPartitionsDelayNoOthers(t *testing.T) {
	withFixture(t, options{interval: 200 * time.Millisecond}, func(f *fixture) {
		f.addTopic("compacted", 20)
		f.addTopic("live", 1)
		f.write("compacted", 5)
		f.logs.Edit("compacted", func(l *sourcetest.Log) { l.Remove(2, 5) })
		f.coldFrom(1000)
		f.start()
		for range 100 {
			f.write("live", 1)
			require.Less(f.t, f.awaitEnd("live"), 600*time.Millisecond)
		}
	})
}

func TestQuotaOnlySlowsTheCopy(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("compacted", 1)
		f.logs.Edit("compacted", f.fill(8, 500<<10))
		f.server.Throttle(f.t.Context(), 20*time.Second)
		f.start()
		require.Greater(f.t, f.awaitCopy("compacted"), 20*time.Second)
	})
}

func TestReadsFromThePreferredReplica(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("compacted", 1)
		f.write("compacted", 5)
		follower, read, describe := sourcetest.New(f.t), f.server.Handle(kmsg.Fetch, nil), f.server.Handle(kmsg.Metadata, nil)
		follower.Handle(kmsg.Fetch, read)
		f.server.Handle(kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
			res := read(req).(*kmsg.FetchResponse)
			p := &res.Topics[0].Partitions[0]
			p.RecordBatches, p.PreferredReadReplica = nil, 1
			return res
		})
		for _, s := range []*sourcetest.Server{f.server, follower} {
			s.Handle(kmsg.Metadata, func(req kmsg.Request) kmsg.Response {
				res := describe(req).(*kmsg.MetadataResponse)
				res.Brokers = append(res.Brokers, kmsg.MetadataResponseBroker{NodeID: 1, Host: "follower.test", Port: 9092})
				return res
			})
		}
		f.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if strings.HasPrefix(addr, "follower") {
				return follower.Dial(ctx, addr)
			}
			return f.server.Dial(ctx, addr)
		}
		f.start()
		f.awaitCopy("compacted")
	})
}

// A consumer reads 1 MiB of each partition in a fetch, and so gets the tier's rate once for each partition.
func TestReadsASlowTierLikeAConsumer(t *testing.T) {
	const rate, partitionBytes = 4e6, 20 << 20
	for _, tc := range []struct {
		shards     uint32
		partitions int
	}{{1, 1}, {1, 4}, {4, 4}} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			withFixture(t, options{shards: tc.shards}, func(f *fixture) {
				f.addTopic("a", tc.partitions)
				f.logs.Edit("a", f.fill(partitionBytes>>16, 1<<16))
				downloaded := f.server.Tier(f.t.Context(), rate)
				f.start()
				require.Less(f.t, f.awaitEnd("a").Seconds(), partitionBytes/rate/0.8)
				require.Less(f.t, downloaded(), int64(tc.partitions*partitionBytes*5/4))
			})
		})
	}
}

func TestLongFirstCopyIsStaleOnlyIfAnOffsetIsEmpty(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		for _, topic := range []string{"dense", "sparse"} {
			f.addTopic(topic, 1)
			f.write(topic, 5)
			f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_SyncTopic_{SyncTopic: &metav1.ChangeMirror_SyncTopic{
				Config: map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "60000"},
			}}}, topic)
			f.logs.Edit(topic, func(l *sourcetest.Log) { l.Remove(0, 1) }) // An early hole is harmless.
		}
		cold := f.coldFrom(2)
		f.start()
		advance(2 * time.Minute)
		f.logs.Edit("sparse", func(l *sourcetest.Log) { l.Remove(3, 4) })
		cold.Store(5)
		f.awaitCopy("dense")
		f.awaitFault("sparse", fsm.FaultStale, "before a reset, raise")
	})
}

func TestAnotherErrorHidesNoRequestForAConfirmation(t *testing.T) {
	waiting, other := Problem{"m", "a", "silent", true}, Problem{"m", "b", "failed", false}
	require.Equal(t, []Problem{waiting, other}, firstOfEachTopic([]Problem{{"m", "a", "failed", false}, waiting, other}))
}
