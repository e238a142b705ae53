package merge

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

// uploadEachMinute uploads a record to each partition, n times.
func (f *fixture) uploadEachMinute(n int, ids ...uint64) (names []string) {
	for range n {
		all := make(batches)
		for _, id := range ids {
			all[id] = keyed("k=v")
		}
		names = append(names, f.upload(all))
		f.advance(time.Minute)
	}
	return names
}

func TestSmallSegmentsAreMergedByLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		ids := f.createTopic("t", 20, fsm.ConfigRetentionMs, "-1")
		start := time.Now().UnixMilli()
		for range fanIn*fanIn + fanIn + 3 {
			f.uploadEachMinute(1, ids...)
			f.drain()
		}
		var levels []uint32
		for _, s := range f.partition(ids[0]).Segments {
			levels = append(levels, s.Level)
		}
		require.Equal(t, []uint32{2, 1, 0, 0, 0}, levels)
		firstMs, lastMs := f.partition(ids[0]).Segments[0].UploadTimes()
		require.Equal(t, start, firstMs)
		require.InDelta(t, start+255*60_000, lastMs, 5000, "a merge must not reset the age of the records")
		for _, id := range ids {
			require.Equal(t, f.written[id], f.stored(id))
		}
		require.EqualValues(t, 18, f.bucket.puts, "the partitions share the new objects")
		require.EqualValues(t, 18*fanIn, f.bucket.gets, "each source is read with one request")
		require.Zero(t, f.survey().DeadBytes)
	})
}

func TestRarelyWrittenPartitionDoesNotKeepMergedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		ids := f.createTopic("t", 2)
		f.uploadEachMinute(2, ids...)
		f.uploadEachMinute(fanIn-2, ids[0])
		f.drain()
		require.Equal(t, 1, f.survey().Objects)
	})
}

func TestMergedSegmentSpansAnEighthOfTheRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		short := f.createTopic("short", 1, fsm.ConfigRetentionMs, "3600000")[0]
		day := f.createTopic("day", 1, fsm.ConfigRetentionMs, "86400000")[0]
		small := f.createTopic("small", 1, fsm.ConfigRetentionBytes, "40000")[0]
		for minute := range int64(200) {
			f.uploadEachMinute(1, short, day, small)
			f.trim(short, max(minute-59, 0))
			f.drain()
		}
		require.Len(t, f.partition(short).Segments, 60, "records that expire soon are not copied")
		require.Less(t, len(f.partition(day).Segments), 20)
		for _, s := range f.partition(day).Segments {
			firstMs, lastMs := s.UploadTimes()
			require.LessOrEqual(t, lastMs-firstMs, (3 * time.Hour).Milliseconds())
		}
		for _, s := range f.partition(small).Segments {
			require.LessOrEqual(t, s.SizeBytes, uint64(5000))
		}
	})
}

func TestManyDeadBytesArePurgedAfterTheySettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		logs, audit := f.createTopic("logs", 1)[0], f.createTopic("audit", 1, fsm.ConfigRetentionMs, "-1")[0]
		for range 3 {
			f.upload(batches{logs: sized(1, 100_000), audit: keyed("k=v")})
		}
		f.trim(logs, 3)
		f.drain()
		require.InDelta(t, 300_000, f.survey().DeadBytes, 1000)
		f.advance(defaultPolicy.ObjectGrace / 4)
		f.drain()
		s := f.survey()
		require.Zero(t, s.DeadBytes)
		require.Less(t, s.LiveBytes, int64(1000))
		require.Equal(t, f.written[audit], f.stored(audit))
	})
}

func TestOneDeletedRecordIsPurgedByTheDeadline(t *testing.T) {
	for name, remove := range map[string]func(f *fixture, id uint64){
		"inside a batch": func(f *fixture, id uint64) { f.trim(id, 1) },
		"whole segment":  func(f *fixture, id uint64) { f.trim(id, 2) },
		"deleted topic": func(f *fixture, id uint64) {
			f.propose(fsm.NewCommand(f.meta.View().TopicOf(f.partition(id)).DeleteCommand(time.Now().UnixMilli())))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, defaultPolicy)
				large, people := f.createTopic("large", 1)[0], f.createTopic("people", 1)[0]
				source := f.upload(batches{large: sized(10, 100_000), people: keyed("k=secret", "k=public")})
				f.advance(time.Hour)
				remove(f, people)
				f.advance(defaultPolicy.PurgeWithin - time.Second)
				f.drain()
				require.True(t, f.meta.View().ObjectListed(source))
				f.advance(time.Second)
				f.drain()
				require.False(t, f.meta.View().ObjectListed(source))
				require.Zero(t, f.survey().DeadBytes)
				require.Equal(t, f.written[large], f.stored(large))
				require.NotContains(t, string(f.object(f.partition(large).Segments[0].Object)), "secret")
				if name == "inside a batch" {
					require.Equal(t, []string{"1:k=public"}, f.contents(people))
				}
			})
		})
	}
}

func (f *fixture) object(name string) []byte {
	body, err := f.store.Get(f.t.Context(), name, 0, -1)
	require.NoError(f.t, err)
	data, err := io.ReadAll(body)
	require.NoError(f.t, err)
	return data
}

func (f *fixture) overwrite(name string, data []byte) {
	require.NoError(f.t, f.store.Delete(f.t.Context(), name))
	require.NoError(f.t, f.store.Put(f.t.Context(), name, bytes.NewReader(data), int64(len(data))))
}

func TestUnreadableSourceIsLeftOutAndRetried(t *testing.T) {
	for name, damage := range map[string]func(f *fixture, name string, data []byte){
		"missing":   func(f *fixture, name string, _ []byte) { require.NoError(f.t, f.store.Delete(f.t.Context(), name)) },
		"truncated": func(f *fixture, name string, data []byte) { f.overwrite(name, data[:40]) },
		"corrupt": func(f *fixture, name string, data []byte) {
			f.overwrite(name, bytes.Replace(data, []byte("k\x02v"), []byte("k\x02x"), 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, defaultPolicy)
				id := f.createTopic("t", 1)[0]
				bad := f.uploadEachMinute(40, id)[20]
				data := f.object(bad)
				damage(f, bad, data)
				for range 5 {
					f.drain()
					f.advance(time.Second)
				}
				require.Contains(t, f.corrupt, bad)
				require.ErrorContains(t, f.merger.Failures()[0].Err, bad)
				require.Len(t, f.partition(id).Segments, 3, "the segments on both sides are merged")
				f.overwrite(bad, data)
				require.Equal(t, f.written[id], f.stored(id))
			})
		})
	}
}

func TestMergerBacksOffWhileTheStoreFails(t *testing.T) {
	for _, storeErr := range []error{object.ErrUnavailable, object.ErrDenied} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, defaultPolicy)
			id := f.createTopic("t", 1)[0]
			f.uploadEachMinute(fanIn, id)
			f.bucket.beforeGet = func(string) error { return storeErr }
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			go func() { _ = f.merger.Run(ctx) }()
			f.advance(time.Hour)
			f.bucket.mu.Lock()
			gets := f.bucket.gets
			f.bucket.beforeGet = nil
			f.bucket.mu.Unlock()
			require.Less(t, gets, int64(1000))
			require.ErrorIs(t, f.merger.Failures()[0].Err, storeErr)
			require.Positive(t, testutil.ToFloat64(f.merger.metrics.errors.WithLabelValues("merge")))
			f.advance(11 * time.Minute)
			require.Less(t, len(f.partition(id).Segments), minFanIn)
			require.Empty(t, f.corrupt)
		})
	}
}

func TestMergerYieldsAndKeepsItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Policy{PurgeWithin: time.Hour, ObjectGrace: time.Hour, MemoryBytes: 8 << 20})
		id := f.createTopic("t", 1)[0]
		for range 4 * fanIn {
			f.upload(batches{id: sized(1, 128_000)})
		}
		f.advance(inflowWindow + time.Second)
		f.merger.cfg.BytesPerSecond = 0
		require.False(t, f.step(f.merger))
		f.merger.cfg.BytesPerSecond, f.merger.cfg.MustYield = 1_000_000, func() bool { return true }
		require.False(t, f.step(f.merger))
		require.NoError(t, testutil.CollectAndCompare(f.merger.metrics, strings.NewReader(`
# HELP streamhouse_merge_due_seconds Time in seconds since the oldest pending merge, purge or compaction became due, or 0 if none is due.
# TYPE streamhouse_merge_due_seconds gauge
streamhouse_merge_due_seconds{reason="compact",shard="0"} 0
streamhouse_merge_due_seconds{reason="dead_bytes",shard="0"} 0
streamhouse_merge_due_seconds{reason="deadline",shard="0"} 0
streamhouse_merge_due_seconds{reason="merge",shard="0"} 601
`), "streamhouse_merge_due_seconds"))
		f.merger.metrics.led = func() []uint32 { return nil }
		require.Zero(t, testutil.CollectAndCount(f.merger.metrics), "a former leader must not report its last survey")

		f.merger.cfg.MustYield = func() bool { return false }
		start := time.Now()
		f.drain()
		// 8.2 MB are read and written. The last PUT starts when the 14.3 MB before it have had their time.
		require.InDelta(t, 14.3, time.Since(start).Seconds(), 0.2)
	})
}
