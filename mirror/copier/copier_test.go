package copier

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func TestCopiesCommittedRecordsAndCountsThem(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("a", 2)
		f.logs.Edit("a", func(l *sourcetest.Log) {
			l.Write(-1, f.record(1), f.record(1), f.record(1))
			l.Write(7, f.record(1))
			l.Finish(7, 3, false)
			l.Start = 1
		})
		n := f.start()
		require.Less(f.t, f.awaitCopy("a"), time.Second, "old records must not wait for the interval")
		p := f.partition("a", 0)
		require.Equal(f.t, []int64{1, 3}, []int64{p.LogStart, p.DataEnd()})
		require.Equal(f.t, []int64{4, 2 * p.SegmentBytes(), 2 * p.SegmentBytes(), 0, 1},
			[]int64{n.metric("copied_records_total"), n.metric("copied_bytes_total"), f.metered.Load(), n.metric("copy_errors_total"), f.puts.Load()})
		attributes, err := f.Head(f.t.Context(), p.Segments[0].Object)
		require.NoError(f.t, err)
		footer, err := segment.ReadFooter(f.t.Context(), object.RangeReader{Getter: f}, p.Segments[0].Object, attributes.SizeBytes)
		require.NoError(f.t, err)
		require.True(f.t, footer.GetSegments()[0].GetEntry().GetMirrored())
		require.EqualValues(f.t, 1, footer.GetSegments()[0].GetLogStartOffset())

		f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Delete_{Delete: &metav1.ChangeMirror_Delete{DeleteTopics: true}}})
		advance(time.Second)
		require.EqualValues(f.t, -1, n.metric("copied_bytes_total"))
	})
}

func TestRecordsTheOffsetGapsOfTheSource(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		const promotionGap = 2*fsm.OffsetGap + 7 // more than its filler can say
		f.addTopic("a", 1)
		f.write("a", 3)
		f.logs.Edit("a", func(l *sourcetest.Log) {
			l.Remove(2, 3)
			l.SkipGap(fsm.OffsetGap)
			l.Write(-1, f.record(1))
			l.SkipGap(promotionGap)
			l.Write(-1, f.record(1))
		})
		f.start()
		f.awaitCopy("a")
		want := offsetset.Set{{From: 3, To: 3 + fsm.OffsetGap}, {From: 4 + fsm.OffsetGap, To: 4 + fsm.OffsetGap + promotionGap}}
		require.Equal(f.t, want, f.partition("a", 0).OffsetGaps)
	})
}

func TestUploadsOncePerIntervalUnlessPromoting(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("a", 3)
		f.start()
		advance(time.Second)
		for i := range 200 {
			f.write("a", 1)
			advance(100 * time.Millisecond)
			require.GreaterOrEqual(f.t, f.partition("a", 2).NextBase(), int64(i-21), "the lag exceeds the interval")
		}
		require.InDelta(f.t, 10, f.puts.Load(), 2)
		f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_BeginPromotion_{BeginPromotion: &metav1.ChangeMirror_BeginPromotion{DeadlineMs: 1}}}, "a")
		for range 3 {
			f.write("a", 1)
			require.Less(f.t, f.awaitCopy("a"), 400*time.Millisecond)
		}
	})
}

func TestFollowsLeadership(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("a", 1)
		n := f.start()
		advance(time.Second)
		n.deposed.Store(true)
		advance(time.Second)
		fetches := f.server.Requests(kmsg.Fetch)
		f.write("a", 1)
		advance(time.Minute)
		require.Equal(f.t, fetches, f.server.Requests(kmsg.Fetch))
		n.deposed.Store(false)
		f.awaitCopy("a")
	})
}

func TestFollowsTheLogStartUnlessItKeepsRecords(t *testing.T) {
	for keep, want := range map[bool]int64{false: 4, true: 0} {
		withFixture(t, options{keep: keep}, func(f *fixture) {
			f.addTopic("a", 1)
			f.write("a", 5)
			f.start()
			f.awaitCopy("a")
			f.logs.Edit("a", func(l *sourcetest.Log) { l.Start = 4 })
			advance(3 * time.Second)
			require.Equal(f.t, want, f.partition("a", 0).LogStart)
		})
	}
}

func TestBadBatchStopsOnlyItsTopic(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		for _, topic := range []string{"bad", "good"} {
			f.addTopic(topic, 1)
			f.write(topic, 5)
		}
		flip := func(l *sourcetest.Log) { l.Batches[3][70]++ }
		f.logs.Edit("bad", flip)
		f.start()
		f.awaitFault("bad", fsm.FaultBadBatch, "partition 0: the source's batch at offset 3 ")
		require.Len(f.t, f.stored(f.partition("bad", 0)), 3)
		f.write("good", 1)
		f.awaitCopy("good")
		f.resume("bad", nil)
		f.awaitFault("bad", fsm.FaultBadBatch, "CRC32C")
		f.logs.Edit("bad", func(l *sourcetest.Log) { l.Batches[3][70]-- })
		f.resume("bad", nil)
		f.awaitCopy("bad")
	})
}

func TestKeepsWhatCopiedGroupsStillNeed(t *testing.T) {
	withFixture(t, options{groups: []string{".*"}}, func(f *fixture) {
		f.addTopic("a", 1)
		f.write("a", 5)
		f.start()
		f.awaitCopy("a")
		f.logs.Edit("a", func(l *sourcetest.Log) { l.Start = 4 })
		for _, limit := range []int64{0, 2, 5} {
			f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_LimitTrims_{LimitTrims: &metav1.ChangeMirror_LimitTrims{Limits: map[int32]int64{0: limit}}}}, "a")
			advance(3 * time.Second)
			require.Equal(f.t, min(limit, 4), f.partition("a", 0).LogStart)
		}
	})
}

func (f *fixture) alter(edit func(*metav1.MirrorSpec)) {
	previous := f.View().Mirrors()[0].Spec
	spec := proto.CloneOf(previous)
	edit(spec)
	f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Alter_{Alter: &metav1.ChangeMirror_Alter{Spec: spec, Previous: previous}}})
}

func TestFollowsAnAlteredSpec(t *testing.T) {
	withFixture(t, options{keep: true, rate: 1000, interval: time.Hour}, func(f *fixture) {
		f.addTopic("a", 1)
		f.logs.Edit("a", f.fill(1000, 1000))
		f.start()
		advance(5 * time.Second)
		f.alter(func(s *metav1.MirrorSpec) { s.MaxBytesPerSecond, s.IntervalMs = 0, 500 })
		require.Less(f.t, f.awaitCopy("a"), 3*time.Second)
		f.write("a", 1)
		require.Less(f.t, f.awaitCopy("a"), 2*time.Second)
		f.logs.Edit("a", func(l *sourcetest.Log) { l.Start = 4 })
		f.alter(func(s *metav1.MirrorSpec) { s.Keep = false })
		f.await("the trim", func() bool { return f.partition("a", 0).LogStart == 4 })
	})
}

func TestFollowsAnAlteredAddress(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		var dialed atomic.Bool
		f.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == "moved.test:9092" {
				dialed.Store(true)
			}
			return f.server.Dial(ctx, addr)
		}
		f.addTopic("a", 1)
		f.write("a", 1)
		f.start()
		f.awaitCopy("a")
		f.alter(func(s *metav1.MirrorSpec) { s.Source = []string{"moved.test:9092"} })
		f.write("a", 1)
		f.awaitCopy("a")
		require.True(f.t, dialed.Load())
	})
}

func TestOldMessageFormatNamesMirrorMaker(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.addTopic("compacted", 1)
		f.write("compacted", 2)
		f.logs.Edit("compacted", func(l *sourcetest.Log) { l.Batches[1][magicPosition] = 1 })
		f.start()
		f.awaitFault("compacted", fsm.FaultBadBatch, "with MirrorMaker")
	})
}

func TestUnauthorizedTopicAndHangingBrokerDelayNoOtherTopic(t *testing.T) {
	withFixture(t, options{shards: 40, memoryBytes: 16 << 20}, func(f *fixture) {
		for _, topic := range []string{"denied", "good", "hanging"} {
			f.addTopic(topic, 40)
			f.write(topic, 1)
		}
		f.logs.Edit("denied", func(l *sourcetest.Log) { l.ErrorCode = kerr.TopicAuthorizationFailed.Code })
		// The second broker responds to everything except fetches.
		second, describe := sourcetest.New(f.t), f.server.Handle(kmsg.Metadata, nil)
		second.SetTopic("hanging", sourcetest.Topic{Partitions: make([]sourcetest.Partition, 40)})
		second.Handle(kmsg.Fetch, func(kmsg.Request) kmsg.Response {
			<-f.t.Context().Done()
			return nil
		})
		for _, s := range []*sourcetest.Server{f.server, second} {
			s.Handle(kmsg.Metadata, func(req kmsg.Request) kmsg.Response {
				res := describe(req).(*kmsg.MetadataResponse)
				res.Brokers = append(res.Brokers, kmsg.MetadataResponseBroker{NodeID: 1, Host: "second.test", Port: 9092})
				for _, topic := range res.Topics {
					for i := range topic.Partitions {
						if *topic.Topic == "hanging" {
							topic.Partitions[i].Leader = 1
						}
					}
				}
				return res
			})
		}
		f.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if strings.HasPrefix(addr, "second") {
				return second.Dial(ctx, addr)
			}
			return f.server.Dial(ctx, addr)
		}
		n := f.start()
		f.awaitEnd("good") // The first request for metadata may go to the second broker, and time out.
		for range 10 {
			f.write("good", 1)
			require.Less(f.t, f.awaitEnd("good"), 2500*time.Millisecond)
		}
		f.await("both problems", func() bool {
			problems := n.Report()
			return len(problems) == 2 && strings.Contains(problems[0].Message, "TOPIC_AUTHORIZATION_FAILED")
		})
		f.logs.Edit("denied", func(l *sourcetest.Log) { l.ErrorCode = 0 })
		f.awaitCopy("denied")
		f.await("one problem", func() bool { return len(n.Report()) == 1 })
		require.Equal(f.t, "hanging", n.Report()[0].Topic)
	})
}

func TestReportsAFailingStoreUntilAnUploadSucceeds(t *testing.T) {
	withFixture(t, options{memoryBytes: 1 << 20}, func(f *fixture) {
		f.addTopic("a", 1)
		f.logs.Edit("a", f.fill(80, 10_000))
		f.failPuts.Store(math.MaxInt64)
		n := f.start()
		for range 200 {
			advance(70 * time.Millisecond)
			require.Len(f.t, n.Report(), 1)
			require.Contains(f.t, n.Report()[0].Message, "put object")
		}
		require.Less(f.t, f.puts.Load(), int64(20))
		require.Positive(f.t, n.metric("copy_errors_total"))
		f.failPuts.Store(0)
		f.awaitCopy("a")
		require.Empty(f.t, n.Report())
	})
}

func TestBacklogStaysWithinMemoryAndDoesNotWaitForTheInterval(t *testing.T) {
	for _, shards := range []uint32{1, 50} {
		withFixture(t, options{shards: shards, memoryBytes: 1 << 20, interval: time.Hour}, func(f *fixture) {
			f.addTopic("a", 100)
			f.logs.Edit("a", f.fill(20, 2000))
			f.putTime.Store(int64(time.Second))
			fetch, fetched := f.server.Handle(kmsg.Fetch, nil), new(atomic.Int64)
			f.server.Handle(kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
				res := fetch(req).(*kmsg.FetchResponse)
				for _, p := range res.Topics[0].Partitions {
					fetched.Add(int64(len(p.RecordBatches)))
				}
				return res
			})
			n := f.start()
			advance(900 * time.Millisecond)
			require.Greater(f.t, fetched.Load(), int64(700<<10), "fetches must overlap the uploads")
			require.LessOrEqual(f.t, fetched.Load(), n.metric("memory_bytes"))
			f.await("the copy", func() bool {
				require.LessOrEqual(f.t, n.metric("memory_bytes"), f.memoryBytes)
				return n.metric("copied_records_total") == 2000
			})
			f.awaitCopy("a")
		})
	}
}

func TestUploadsFollowTheConnectionLimit(t *testing.T) {
	for _, connections := range []int{1, 4} {
		withFixture(t, options{connections: connections, interval: time.Second}, func(f *fixture) {
			f.addTopic("a", 1)
			f.putTime.Store(int64(time.Minute))
			f.start()
			for range 10 {
				f.write("a", 1)
				advance(2 * time.Second)
			}
			require.EqualValues(f.t, connections, f.puts.Load())
		})
	}
}

func TestCopiesBatchesThatExceedTheMemory(t *testing.T) {
	withFixture(t, options{shards: 3, memoryBytes: 256 << 10}, func(f *fixture) {
		f.addTopic("a", 6)
		f.logs.Edit("a", f.fill(2, 300<<10))
		f.start()
		f.awaitCopy("a")
	})
}

func TestManyPartitionsGetLargeSegments(t *testing.T) {
	withFixture(t, options{memoryBytes: 2 << 20}, func(f *fixture) {
		f.addTopic("a", 1000)
		f.logs.Edit("a", f.fill(10, 500))
		f.start()
		f.awaitEnd("a")
		segments := 0
		for i := range 1000 {
			segments += len(f.partition("a", i).Segments)
		}
		require.Greater(f.t, f.puts.Load(), int64(5))
		require.Less(f.t, segments, 1200)
	})
}

func TestNodesShareTheRateLimitAndPartitionsTakeTurns(t *testing.T) {
	withFixture(t, options{shards: 4, rate: 100_000}, func(f *fixture) {
		f.addTopic("backlog", 8)
		f.addTopic("live", 8)
		f.logs.Edit("backlog", f.fill(1000, 500))
		f.start(0)
		f.start(1, 2, 3)
		advance(20 * time.Second)
		require.LessOrEqual(f.t, f.metered.Load(), int64(2_050_000))
		require.Greater(f.t, f.metered.Load(), int64(1_600_000))
		for i := range 8 {
			require.InDelta(f.t, 400, f.partition("backlog", i).NextBase(), 150)
		}
		f.write("live", 1)
		require.Less(f.t, f.awaitCopy("live"), 4*time.Second)
	})
}

// Two nodes believe that they lead every shard, while everything else fails from time to time.
func TestCopyIsExactDespiteFailures(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withFixture(t, options{shards: 2, memoryBytes: 32 << 10, interval: 300 * time.Millisecond, withoutIDs: seed%3 == 0}, func(f *fixture) {
				rng := rand.New(rand.NewPCG(seed, 0))
				f.addTopic("a", 4)
				f.start()
				rival := f.start()
				for range 80 {
					f.logs.Edit("a", func(l *sourcetest.Log) {
						first, producer := l.End, rng.Int64N(3)-1
						for range 1 + rng.IntN(4) {
							l.Write(producer, f.record(200), f.record(200))
						}
						if producer >= 0 {
							l.Finish(producer, first, rng.IntN(2) == 0)
						}
						l.LeaderEpoch += rng.Int32N(10) / 9
					})
					f.putTime.Store(rng.Int64N(int64(time.Second)))
					f.server.SetDown(rng.IntN(15) == 0)
					switch rng.IntN(12) {
					case 0:
						f.failPuts.Store(1)
					case 1:
						f.loseResults.Store(2)
					case 2:
						rival.deposed.Store(!rival.deposed.Load())
					case 3:
						f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Pause_{Pause: &metav1.ChangeMirror_Pause{}}}, "a")
						advance(time.Duration(rng.Int64N(int64(time.Second))))
						require.Empty(f.t, f.topic("a").Mirror.GetMessage())
						f.resume("a", nil)
					}
					advance(time.Duration(rng.Int64N(int64(time.Second))))
				}
				f.server.SetDown(false)
				f.awaitCopy("a")
			})
		})
	}
}
