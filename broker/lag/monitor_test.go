package lag_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

// unknown is what fixture.scrape returns for an absent series.
const unknown = -1.0

// fixture runs a Monitor on n1, which coordinates the groups of shard 0. The partition id is led by n2.
type fixture struct {
	*brokertest.Cluster

	t         *testing.T
	id        uint64
	monitor   *lag.Monitor
	reads     atomic.Int64
	storeDown atomic.Bool
	// leaderDown makes probes hang.
	leaderDown atomic.Bool
	// slow delays the response to the next probe by one second.
	slow atomic.Bool
}

// run runs a test on a virtual clock.
func run(t *testing.T, test func(f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Cluster: brokertest.NewCluster(t, true), t: t}
		f.Meta.FinishUpgrade(t)
		f.id = f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs[1]
		f.monitor = lag.New(lag.Config{
			View: f.Meta.View, Segments: f, Pages: f.History.Pages,
			Coordinator: func(number uint32) (lag.Coordinator, error) { return f.Shards[number].GroupCoordinator(), nil },
			Probe: func(ctx context.Context, number uint32, probes []lag.Probe) ([]lag.ProbeResult, error) {
				if f.leaderDown.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				results, err := f.Router.Probe(ctx, number, probes)
				if f.slow.Swap(false) {
					err = errors.Join(err, pause.For(ctx, time.Second))
				}
				return results, err
			},
		})
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() { f.monitor.Run(t.Context()) })
		test(f)
	})
}

// Read implements lag.Segments.
func (f *fixture) Read(ctx context.Context, ref *metav1.SegmentRef, offset int64, maxBytes int) ([]byte, error) {
	f.reads.Add(1)
	if f.storeDown.Load() {
		<-ctx.Done()
		return nil, errors.New("the store did not respond")
	}
	return f.History.Read(ctx, prefetch.Request{Segment: &fsm.Segment{Object: ref.GetObject(), EndOffset: ref.GetEntry().GetEndOffset()}, Offset: offset, MaxBytes: maxBytes})
}

// write appends one batch with the given timestamps.
func (f *fixture) write(timestamps ...int64) {
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for _, ms := range timestamps {
		builder.Append(record.Record{TimestampMs: ms})
	}
	batch, err := builder.Build()
	require.NoError(f.t, err)
	_, err = f.Shards[1].ReplicaOn("n2").Append(f.t.Context(), []shard.AppendBatch{{PartitionID: f.id, Data: batch}}, false)
	require.NoError(f.t, err)
}

// upload moves the records below end into an object that is created now.
func (f *fixture) upload(end int64) { f.UploadAs(f.t, ulid.Make().String(), f.id, end) }

func (f *fixture) commit(name string, offset int64) {
	require.NoError(f.t, f.Shards[0].GroupCoordinator().CommitOffsets(f.t.Context(), name, group.Committer{}, []group.Offset{{PartitionID: f.id, Offset: offset}}))
}

func (f *fixture) wait(seconds int) {
	require.NoError(f.t, pause.For(f.t.Context(), time.Duration(seconds)*time.Second))
	synctest.Wait()
}

// scrape returns the metric of the group "g", and checks that the scrape did not wait.
func (f *fixture) scrape() float64 {
	reg, started := prometheus.NewPedanticRegistry(), time.Now()
	reg.MustRegister(f.monitor.Collector(0))
	families, err := reg.Gather()
	require.NoError(f.t, err)
	require.Zero(f.t, time.Since(started))
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if m.GetLabel()[0].GetValue() == "g" {
				return m.GetGauge().GetValue()
			}
		}
	}
	return unknown
}

func (f *fixture) requireAge(want float64) {
	f.t.Helper()
	require.InDelta(f.t, want, f.scrape(), 0.001)
}

func ago(seconds int64) int64 { return time.Now().UnixMilli() - 1000*seconds }

func TestAgeFollowsCommittedOffset(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(300), ago(200), ago(100))
		f.commit("g", 1)
		f.requireAge(unknown)
		f.wait(7)
		f.requireAge(207)
		f.commit("g", 2)
		f.requireAge(205) // as of the last sample
		f.wait(3)
		f.requireAge(110)
		f.commit("g", 3)
		f.requireAge(0)
		f.wait(5)
		f.commit("g", 0)
		f.requireAge(unknown)
		report, err := f.monitor.Report(f.t.Context(), 0, "g")
		require.NoError(f.t, err)
		require.Equal(f.t, new(315.0), report.Partitions[f.id].Seconds, "a report does not wait for the next sample")

		_, err = f.Shards[0].GroupCoordinator().RunGroup(f.t.Context(), group.Command{Group: "g", Delete: &group.Delete{}})
		require.NoError(f.t, err)
		f.requireAge(unknown)
		require.Zero(f.t, f.reads.Load())
	})
}

func TestManyGroupsShareRequests(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(300), ago(200), ago(100))
		f.upload(3)
		f.commit("g", 1)
		for i := range 1000 {
			f.commit(fmt.Sprint(i), 1)
		}
		f.wait(20)
		f.requireAge(220)
		require.EqualValues(f.t, 1, f.reads.Load())
		require.Equal(f.t, 4, f.Peers["n2"].Count("ProbePartitions"))
	})
}

// A leader decodes a limited number of batches for one request. The groups that it skips go first in the next sample.
func TestEveryGroupGetsItsTurn(t *testing.T) {
	run(t, func(f *fixture) {
		const groups = 1500
		for range groups {
			f.write(ago(100))
		}
		f.upload(groups)
		clear(f.Shards[1].LocalLogStart) // the leader still has the uploaded records
		for i := range groups {
			f.commit(fmt.Sprint(i), int64(i))
		}
		known := func() (n int) {
			summaries, err := f.monitor.Summaries(0, 0)
			require.NoError(f.t, err)
			for _, s := range summaries.Groups {
				if s.Topics[0].Seconds > 0 {
					n++
				}
			}
			return n
		}
		f.wait(5)
		require.Equal(f.t, 1024, known())
		f.wait(5)
		require.Equal(f.t, groups, known())
		require.Zero(f.t, f.reads.Load())
	})
}

func TestUnusableTimestamps(t *testing.T) {
	for name, timestamp := range map[string]func() int64{"missing": func() int64 { return -1 }, "future": func() int64 { return ago(-3600) }} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.write(timestamp(), timestamp())
				f.commit("g", 0)
				f.wait(15)
				f.requireAge(10) // since the first sample
				f.upload(2)
				f.wait(7200)
				f.commit("g", 1)
				f.wait(5)
				f.requireAge(7205) // since the upload
			})
		})
	}
}

func TestOffsetBelowLogStart(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(300), ago(200), ago(100))
		f.upload(3)
		f.commit("g", 0)
		f.wait(5)
		f.requireAge(305)
		f.Meta.MustApply(f.t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: f.id, LogStartOffset: 2}}})
		f.wait(5)
		f.requireAge(110)
		require.EqualValues(f.t, 1, f.reads.Load(), "a trim causes no read")
	})
}

func TestOffsetInCompactionGap(t *testing.T) {
	run(t, func(f *fixture) {
		f.id = f.CreateCompactedTopic(f.t, "c") // the timestamp of a record is 1000 plus its offset
		requireOldest := func(ms int64) {
			f.wait(60)
			require.InDelta(f.t, float64(ago(0)-ms)/1000, f.scrape(), 0.0001)
		}
		f.commit("g", 1)
		requireOldest(1001)
		f.Compact(f.t, f.id, "a", 0)
		f.Compact(f.t, f.id, "b")
		f.Compact(f.t, f.id, "c", 10)
		requireOldest(2) // offset 10, whose timestamp is later than the upload time that Compact sets
		f.commit("g", 11)
		f.Compact(f.t, f.id, "d")
		requireOldest(1016) // the first record that is not uploaded
		reads := f.reads.Load()
		requireOldest(1016)
		require.Equal(f.t, reads, f.reads.Load())
	})
}

func TestReplayReadsOncePerMinute(t *testing.T) {
	run(t, func(f *fixture) {
		const segments, perSegment = 12, 100 // one record per second
		first := ago(100_000)
		for i := range int64(segments) {
			var timestamps []int64
			for j := range int64(perSegment) {
				timestamps = append(timestamps, first+1000*(i*perSegment+j))
			}
			f.write(timestamps...)
			f.upload((i + 1) * perSegment)
		}
		age := func(offset int64) float64 { return float64(ago(0)-first)/1000 - float64(offset) }
		for offset := int64(0); offset < segments*perSegment; offset += 10 { // for 10 minutes
			f.commit("g", offset)
			f.wait(5)
			require.InDelta(f.t, age(offset), f.scrape(), perSegment)
		}
		require.LessOrEqual(f.t, f.reads.Load(), int64(3+10))
		f.commit("g", 555)
		f.wait(60)
		f.requireAge(age(555))
	})
}

func TestDeadStore(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(300), ago(200))
		f.upload(2)
		f.commit("g", 0)
		f.storeDown.Store(true)
		started := time.Now()
		report, err := f.monitor.Report(f.t.Context(), 0, "g")
		require.NoError(f.t, err)
		require.Nil(f.t, report.Partitions[f.id].Seconds)
		require.Equal(f.t, lag.ProbeTimeout, time.Since(started))
		f.wait(300)
		f.requireAge(500.8) // estimated from the manifest
		require.LessOrEqual(f.t, f.reads.Load(), int64(3+5))
		f.storeDown.Store(false)
		f.wait(80)
		f.requireAge(680.8)
	})
}

func TestPartitionWithoutLeader(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(100))
		f.commit("g", 0)
		f.wait(5)
		f.leaderDown.Store(true)
		f.wait(100)
		f.requireAge(205)
		f.commit("g", 1)
		f.wait(70)
		f.requireAge(unknown)
		summaries, err := f.monitor.Summaries(0, 0)
		require.NoError(f.t, err)
		require.Equal(f.t, []lag.TopicLag{{Topic: "t", Records: -1, Seconds: -1}}, summaries.Groups[0].Topics)
	})
}

func TestLeaderWithOlderRelease(t *testing.T) {
	run(t, func(f *fixture) {
		f.Peers["n2"].Unimplemented = []string{"ProbePartitions"}
		f.write(ago(100))
		f.commit("g", 1)
		f.wait(5)
		f.requireAge(0)
		f.commit("g", 0)
		f.wait(5)
		f.requireAge(unknown)
		f.upload(1)
		f.wait(5)
		f.requireAge(115)
	})
}

func (f *fixture) report(ctx context.Context) lag.PartitionReport {
	report, err := f.monitor.Report(ctx, 0, "g")
	require.NoError(f.t, err)
	return report.Partitions[f.id]
}

func TestFailedReportKeepsSample(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(100))
		f.commit("g", 1)
		f.wait(5)
		f.slow.Store(true)
		require.Nil(f.t, f.report(f.t.Context()).Seconds)
		f.requireAge(0)
	})
}

func TestSlowSampleKeepsNewerReport(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(100))
		f.commit("g", 1)
		f.slow.Store(true)
		f.wait(5)
		f.write(ago(50))
		f.report(f.t.Context())
		f.wait(2)
		f.requireAge(52)
	})
}

func TestReportDoesNotSpendCallersTime(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(100))
		f.upload(1)
		f.commit("g", 0)
		f.storeDown.Store(true)
		started := time.Now()
		caller, cancelCaller := context.WithTimeout(f.t.Context(), 600*time.Millisecond)
		defer cancelCaller()
		ctx, cancel := lag.WithReportTimeout(caller)
		defer cancel()
		f.report(ctx)
		require.Equal(f.t, 200*time.Millisecond, time.Since(started))
		f.report(f.t.Context())
		require.Equal(f.t, 200*time.Millisecond, time.Since(started), "the read was already pending")
	})
}
