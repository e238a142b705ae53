package merge

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
)

// createCompacted creates a compacted topic that is due after every upload, unless config says otherwise.
func (f *fixture) createCompacted(name string, partitions int32, config ...string) []uint64 {
	eager := []string{fsm.ConfigCleanupPolicy, "compact", fsm.ConfigMinDirtyRatio, "0", fsm.ConfigSegmentMs, "1"}
	return f.createTopic(name, partitions, append(eager, config...)...)
}

func (f *fixture) compact() {
	f.advance(time.Second)
	f.drain()
}

func (f *fixture) compaction(id uint64) Compaction {
	view, p := f.meta.View(), f.partition(id)
	t := view.TopicOf(p)
	return f.merger.cfg.Policy.Compaction(view, t, p, time.Now())
}

func TestCompactionKeepsTheLastRecordOfEachKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		ids := f.createCompacted("t", 50)
		for _, records := range [][][]record.Record{keyed("a=1", "b=1", "=x", "a=2"), keyed("c=", "b=2", "=x", "a=3")} {
			all := make(batches)
			for _, id := range ids {
				all[id] = records
			}
			f.upload(all)
		}
		f.compact()
		for _, id := range ids {
			require.Equal(t, []string{"2:=x", "4:c=", "5:b=2", "6:=x", "7:a=3"}, f.contents(id))
			require.EqualValues(t, 8, f.partition(id).CompactedEnd)
			require.Zero(t, f.partition(id).Tombstones, "an empty value is not a tombstone")
		}
		require.EqualValues(t, 1, f.bucket.puts, "small partitions share an object")

		f.upload(batches{ids[0]: keyed("d=1")})
		f.compact()
		require.EqualValues(t, 9, f.partition(ids[0]).CompactedEnd)
		require.EqualValues(t, 1, f.bucket.puts, "a chunk without obsolete records is not rewritten")
	})
}

func TestTombstoneOutlivesTheOlderValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		id := f.createCompacted("t", 1)[0]
		f.upload(batches{id: keyed("a=1", "b=1", "a", "c=1")})
		f.compact()
		require.Equal(t, []string{"1:b=1", "2:a", "3:c=1"}, f.contents(id))
		first := f.partition(id).Tombstones

		f.advance(24 * time.Hour)
		f.upload(batches{id: keyed("b", "d")})
		f.compact()
		require.Equal(t, []string{"2:a", "3:c=1", "4:b", "5:d"}, f.contents(id), "only the controller expires tombstones")
		require.Equal(t, first, f.partition(id).Tombstones)

		f.expireTombstones(id)
		f.compact()
		require.Equal(t, []string{"3:c=1", "4:b", "5:d"}, f.contents(id), "the newer tombstones start their own period")

		f.advance(24 * time.Hour)
		f.expireTombstones(id)
		f.alterTopic("t", fsm.ConfigDeleteRetention, "172800000")
		f.compact()
		require.Len(t, f.contents(id), 3, "the period was extended")
		f.advance(24 * time.Hour)
		f.compact()
		require.Equal(t, []string{"3:c=1", "5:d"}, f.contents(id), "the last record stays")
		require.Equal(t, CompactionClean, f.compaction(id).State)
		require.Zero(t, f.partition(id).Tombstones)
	})
}

func TestCompactionConfigs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		require.Equal(t, CompactionOff, f.compaction(f.createTopic("plain", 1)[0]).State)
		id := f.createTopic("t", 1, fsm.ConfigCleanupPolicy, "compact", fsm.ConfigMinCompactionLag, "60000")[0]
		requireState := func(want CompactionState, records int) {
			t.Helper()
			f.drain()
			require.Equal(t, want, f.compaction(id).State)
			require.Len(t, f.stored(id), records)
		}
		f.upload(batches{id: keyed("a=1", "a=2", "b=1", "c=1", "d=1")})
		requireState(CompactionTooYoung, 5)
		f.advance(time.Minute)
		requireState(CompactionSettling, 5)
		f.advance(defaultPolicy.ObjectGrace / 4)
		f.upload(batches{id: keyed("a=3")})
		requireState(CompactionTooYoung, 5)
		require.Equal(t, "1:a=2", f.contents(id)[0], "a young record does not replace an older one yet")

		f.advance(time.Hour)
		requireState(CompactionBelowRatio, 5)
		require.InDelta(t, 0.42, f.compaction(id).DirtyRatio, 0.02)
		f.alterTopic("t", fsm.ConfigMaxCompactionLag, "7200000")
		requireState(CompactionBelowRatio, 5)
		f.advance(time.Hour)
		requireState(CompactionClean, 4)
	})
}

// tinyPolicy has room for 580 keys, and for chunks of 2 KiB.
var tinyPolicy = Policy{PurgeWithin: time.Hour, ObjectGrace: time.Minute, MemoryBytes: 16 << 10}

// uploadKeys uploads each of n keys once, 100 keys at a time.
func (f *fixture) uploadKeys(id uint64, n int, value string) {
	for first := 0; first < n; first += 100 {
		var list []string
		for key := first; key < first+100; key++ {
			list = append(list, fmt.Sprintf("%d=%s", key, value))
		}
		f.upload(batches{id: keyed(list...)})
	}
}

// drainCompaction finishes a pass without running other jobs.
func (f *fixture) drainCompaction() {
	require.NoError(f.t, f.merger.startPass(0, f.merger.survey(f.meta.View())[0].dueCompactions()))
	for f.merger.pass != nil {
		require.NoError(f.t, f.merger.continuePass(f.t.Context()))
	}
}

func TestMoreKeysThanFitInMemory(t *testing.T) {
	// With 2,000 keys, the bits of the obsolete records fit into their share of the memory. With 10,000 they do not.
	for _, keys := range []int{2000, 10_000} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, tinyPolicy)
			id := f.createCompacted("t", 1)[0]
			f.uploadKeys(id, keys, "old")
			f.uploadKeys(id, keys, "new")
			f.advance(time.Second)
			f.drainCompaction()
			require.Equal(t, f.written[id][keys:], f.stored(id))
			require.EqualValues(t, 2*keys, f.partition(id).CompactedEnd)
			if keys == 2000 {
				require.EqualValues(t, 20, f.bucket.puts, "each chunk of the old values is written once")
			}
		})
	}
}

func TestPassStopsWhenThePolicyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, tinyPolicy)
		id := f.createCompacted("t", 1)[0]
		for range 10 {
			f.uploadKeys(id, 100, "v")
		}
		f.bucket.afterPut = func() error {
			if f.bucket.puts == 2 {
				f.alterTopic("t", fsm.ConfigCleanupPolicy, "delete")
			}
			return nil
		}
		f.advance(time.Second)
		f.drainCompaction()
		require.Len(t, f.stored(id), 900, "only the first chunk was compacted")
		require.Zero(t, f.partition(id).CompactedEnd)
	})
}

// A pass that missed an old value must not count, because the tombstone of that value could then be removed.
func TestInterruptedPassIsNotNoted(t *testing.T) {
	for name, interrupt := range map[string]func(f *fixture, id uint64) error{
		"failed upload":   func(*fixture, uint64) error { return object.ErrUnavailable },
		"rejected commit": func(f *fixture, id uint64) error { f.trim(id, 100); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, defaultPolicy)
				id := f.createCompacted("t", 1)[0]
				f.uploadKeys(id, 200, "old")
				f.upload(batches{id: keyed("150", "last=1")})
				f.bucket.afterPut = func() error { f.bucket.afterPut = nil; return interrupt(f, id) }
				f.compact()
				require.Contains(t, f.contents(id), "150:150=old")
				require.Zero(t, f.partition(id).CompactedEnd)
				f.compact()
				require.NotContains(t, f.contents(id), "150:150=old")
				require.EqualValues(t, 202, f.partition(id).Tombstones.End)
			})
		})
	}
}

func TestCompactionDistrustsWrongClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		eager, lagging := f.createCompacted("eager", 1)[0], f.createCompacted("lagging", 1, fsm.ConfigMinCompactionLag, "60000")[0]
		f.skew = 365 * day
		f.upload(batches{eager: keyed("a=1", "a=2"), lagging: keyed("a=1", "a=2")})
		f.merger.cfg.CheckClock = func(context.Context) error { return errors.New("the clock jumped") }
		f.compact()
		require.Len(t, f.stored(eager), 2)
		require.ErrorContains(t, f.merger.Failures()[0].Err, "the clock jumped")

		f.merger.cfg.CheckClock, f.skew = func(context.Context) error { return nil }, 0
		f.upload(batches{lagging: keyed("b=1")})
		f.compact()
		require.Len(t, f.stored(eager), 1)
		require.Len(t, f.stored(lagging), 3)
		f.advance(time.Minute)
		f.compact()
		require.Len(t, f.stored(lagging), 2)
	})
}

func TestObjectThatAlwaysFailsBlocksNoOtherWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		compacted, plain := f.createCompacted("compacted", 2), f.createTopic("plain", 2)
		bad := f.upload(batches{compacted[0]: keyed("a=1", "a=2"), plain[0]: keyed("a=1", "a=2")})
		f.upload(batches{compacted[1]: keyed("a=1", "a=2")})
		f.upload(batches{plain[1]: keyed("a=1", "a=2")})
		f.trim(plain[0], 1)
		f.trim(plain[1], 1)
		f.advance(defaultPolicy.PurgeWithin)
		f.bucket.beforeGet = func(name string) error {
			if name == bad {
				return object.ErrUnavailable
			}
			return nil
		}
		for range 300 {
			f.compact()
		}
		require.Len(t, f.stored(compacted[1]), 1)
		require.Len(t, f.stored(plain[1]), 1)
		require.Empty(t, f.corrupt)
	})
}

// Two mergers work on the same shard, as during a leader change, while records are uploaded and trimmed and requests fail.
func TestRandomHistoriesKeepWhatMustStay(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			policy := Policy{PurgeWithin: time.Hour, ObjectGrace: time.Minute, MemoryBytes: 1 << (10 + seed%6)}
			synctest.Test(t, func(t *testing.T) { runRandomHistory(newFixture(t, policy), rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runRandomHistory(f *fixture, rnd *rand.Rand) {
	compacted := f.createCompacted("compacted", 2, fsm.ConfigDeleteRetention, "0", fsm.ConfigMinDirtyRatio, "0.2")
	ids := slices.Concat(compacted, f.createTopic("plain", 2))
	change := func() {
		switch id := ids[rnd.IntN(len(ids))]; rnd.IntN(12) {
		case 0:
			p := f.partition(id)
			f.trim(id, min(p.LogStart+rnd.Int64N(30), p.UploadedEnd))
		case 1, 2:
			f.expireTombstones(compacted[rnd.IntN(2)])
		default:
			f.codec = []record.Compression{record.None, record.None, record.Snappy}[rnd.IntN(3)]
			f.upload(batches{id: randomBatches(rnd), ids[rnd.IntN(len(ids))]: randomBatches(rnd)})
		}
		f.advance(time.Duration(rnd.IntN(20)) * time.Second)
	}
	other, nested := f.newMerger(f.merger.cfg.Policy), false
	f.bucket.afterPut = func() error {
		if nested {
			return nil
		}
		nested = true
		defer func() { nested = false }()
		switch rnd.IntN(10) {
		case 0:
			return errors.New("the response was lost")
		case 1:
			change()
		case 2:
			f.step(other)
		}
		return nil
	}
	for range 100 {
		change()
		for range rnd.IntN(6) {
			f.step(f.merger)
		}
		id := ids[rnd.IntN(len(ids))]
		f.requireConsistent(id, slices.Contains(compacted, id))
	}
	f.bucket.afterPut = nil
	f.alterTopic("compacted", fsm.ConfigMinDirtyRatio, "0")
	for range 4 {
		f.advance(time.Hour)
		f.drain()
		f.expireTombstones(compacted[0])
		f.expireTombstones(compacted[1])
	}
	require.Zero(f.t, f.survey().DeadBytes)
	for _, id := range ids {
		f.requireConsistent(id, slices.Contains(compacted, id))
	}
	for _, id := range compacted {
		require.Len(f.t, f.stored(id), len(f.required(id, true)), "everything else is removed")
	}
}

func randomBatches(rnd *rand.Rand) (all [][]record.Record) {
	for range 1 + rnd.IntN(3) {
		list := make([]string, 1+rnd.IntN(12))
		for i := range list {
			list[i] = fmt.Sprintf([]string{"%d", "=%d", "%d=a", "%d=bb", "%d=ccc", "%d=dddd"}[rnd.IntN(6)], rnd.IntN(120))
		}
		all = append(all, keyed(list...)...)
	}
	return all
}

// newest returns the offset of the newest record of each key.
func newest(records []record.Record) map[string]int64 {
	offsets := make(map[string]int64)
	for _, r := range records {
		if r.Key != nil {
			offsets[string(r.Key)] = r.Offset
		}
	}
	return offsets
}

// required returns the offsets of the records that a partition must have.
func (f *fixture) required(id uint64, compacted bool) (offsets []int64) {
	written, last := f.written[id], newest(f.written[id])
	for _, r := range written[f.partition(id).LogStart:] {
		if !compacted || r.Key == nil || r.Value != nil && last[string(r.Key)] == r.Offset || r.Offset == int64(len(written))-1 {
			offsets = append(offsets, r.Offset)
		}
	}
	return offsets
}

// requireConsistent checks that a partition has all required records unchanged, and that a consumer who reads it ends up
// with the current value of every key.
func (f *fixture) requireConsistent(id uint64, compacted bool) {
	f.t.Helper()
	start := f.partition(id).LogStart
	stored := slices.DeleteFunc(f.stored(id), func(r record.Record) bool { return r.Offset < start })
	present := make(map[int64]bool)
	for _, r := range stored {
		w := f.written[id][r.Offset]
		if present[r.Offset] = true; !slices.Equal(w.Key, r.Key) || !slices.Equal(w.Value, r.Value) || w.TimestampMs != r.TimestampMs {
			require.Equal(f.t, w, r)
		}
	}
	require.Empty(f.t, slices.DeleteFunc(f.required(id, compacted), func(offset int64) bool { return present[offset] }), "missing offsets")
	current := newest(f.written[id])
	for key, offset := range newest(stored) {
		if offset != current[key] {
			require.Failf(f.t, "old value", "key %s ends at offset %d instead of %d", key, offset, current[key])
		}
	}
}
