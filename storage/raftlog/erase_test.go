package raftlog

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var entryText = regexp.MustCompile(`entry number (\d+) `)

// entriesInFiles returns the indexes of the entries whose data appears in any file of a store.
func entriesInFiles(tb testing.TB, dir string) map[uint64]bool {
	tb.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(tb, err)
	found := make(map[uint64]bool)
	for _, path := range paths {
		b, err := os.ReadFile(path)
		require.NoError(tb, err)
		for _, match := range entryText.FindAllSubmatch(b, -1) {
			index, err := strconv.ParseUint(string(match[1]), 10, 64)
			require.NoError(tb, err)
			found[index] = true
		}
	}
	return found
}

// requireOnlyEntries checks that the files of a store contain the given range of entries and no others.
func requireOnlyEntries(tb testing.TB, dir string, first, last uint64) {
	tb.Helper()
	want := make(map[uint64]bool)
	for index := first; index <= last; index++ {
		want[index] = true
	}
	require.Equal(tb, want, entriesInFiles(tb, dir))
}

func reopen(tb testing.TB, cfg Config, snapshotIndex uint64) *Store {
	tb.Helper()
	s, err := OpenWAL(cfg)
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = s.Close() })
	require.NoError(tb, s.Verify(snapshotIndex, entry(snapshotIndex, 0).Term))
	return s
}

// After any sequence of appends, truncations and restarts, Erase leaves exactly the entries of the log in the files. A
// second call writes nothing.
func TestEraseLeavesOnlyTheLog(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	const size = 1500 // ten entries fill a segment
	cfg := config(t)
	steps := 0
	cfg.SegmentBytes, cfg.CacheBytes, cfg.Disk = 16<<10, 1, &steppedDisk{renames: new(int), step: func() { steps++ }}
	s := openStore(t, OpenWAL, cfg)
	require.NoError(t, s.SetUint64(keyCurrentTerm, 1000))
	first, last := uint64(1), uint64(0)
	for range 40 {
		for range 1 + rnd.IntN(4) {
			to := last + 2 + rnd.Uint64N(6)
			require.NoError(t, write(s, entries(last+1, to, size)...))
			last = to
		}
		switch cut := first + rnd.Uint64N(last-first); rnd.IntN(4) {
		case 0:
			require.NoError(t, s.DeleteRange(cut+1, last))
			last = cut
		default:
			require.NoError(t, s.DeleteRange(first, cut))
			first = cut + 1
		}
		if rnd.IntN(5) == 0 {
			require.NoError(t, s.Close())
			s = reopen(t, cfg, first-1)
		}
		if rnd.IntN(3) == 0 {
			require.NoError(t, s.Erase(t.Context()))
			requireOnlyEntries(t, cfg.Dir, first, last)
			requireEntries(t, s, first, last, size)
			before := steps
			require.NoError(t, s.Erase(t.Context()))
			require.Equal(t, before, steps)
		}
	}
	require.NoError(t, s.DeleteRange(first, last))
	require.NoError(t, s.Erase(t.Context()))
	require.Empty(t, entriesInFiles(t, cfg.Dir))
}

// fillForErase leaves entries 16 to 23 in a log, and deleted entries in spare files, in a reused file, and in the
// segments on both sides of the log.
func fillForErase(tb testing.TB, s *Store, size int) {
	tb.Helper()
	fill(tb, s, 1, 17, size)
	require.NoError(tb, s.DeleteRange(1, 15))
	fill(tb, s, 18, 22, size)
	require.NoError(tb, s.DeleteRange(22, 22))
	fill(tb, s, 22, 23, size)
}

// A power failure at any step of Erase loses no entry. The next process finishes the erasure and can append.
func TestPowerFailureDuringErase(t *testing.T) {
	t.Parallel()
	const size = 2200 // seven entries fill a segment
	cfg := config(t)
	var crashes []string
	erasing := false
	power := &powerLossDisk{}
	power.Disk = &steppedDisk{renames: new(int), step: func() {
		if erasing {
			crashes = append(crashes, power.powerFailure(t, cfg.Dir))
		}
	}}
	cfg.SegmentBytes, cfg.Disk = 16<<10, power
	s := openStore(t, OpenWAL, cfg)
	fillForErase(t, s, size)
	require.NoError(t, s.DeleteRange(23, 23))
	// powerLossDisk cannot undo the unsynced writes to a spare file once the file is renamed or removed.
	require.NoError(t, s.RemoveSpares())
	power.unsynced = nil
	erasing = true
	require.NoError(t, s.Erase(t.Context()))
	erasing = false
	crashes = append(crashes, power.powerFailure(t, cfg.Dir))

	require.Greater(t, len(crashes), 10)
	for _, dir := range crashes {
		cfg := Config{Dir: dir, Fatal: cfg.Fatal, SegmentBytes: cfg.SegmentBytes}
		s := reopen(t, cfg, 15)
		requireEntries(t, s, 16, 22, size)
		require.NoError(t, s.Erase(t.Context()))
		requireOnlyEntries(t, dir, 16, 22)
		fill(t, s, 23, 24, size)
		require.NoError(t, s.Close())
		requireEntries(t, reopen(t, cfg, 15), 16, 24, size)
	}
}

// commitFailureDisk fails the database commit with the given number, counted from the time at which it is set.
type commitFailureDisk struct {
	OSDisk

	remaining int
}

func (d *commitFailureDisk) Commit(string) error {
	if d.remaining--; d.remaining == 0 {
		return syscall.EIO
	}
	return nil
}

// If the list of segments cannot be updated, the node stops, and the old segment remains valid.
func TestFailedEraseIsFatal(t *testing.T) {
	t.Parallel()
	cfg := config(t)
	d := &commitFailureDisk{}
	cfg.SegmentBytes, cfg.Disk = 16<<10, d
	fatals := recordFatals(&cfg)
	s := openStore(t, OpenWAL, cfg)
	fillForErase(t, s, 2200)
	d.remaining = 2
	require.ErrorIs(t, s.Erase(t.Context()), syscall.EIO)
	fatals.requireOne(t, "erase deleted entries")
	require.NoError(t, s.Close())
	requireEntries(t, reopen(t, cfg, 15), 16, 23, 2200)
}

// Erase does not copy a corrupt entry, so the scrubber can still find the corruption.
func TestEraseDoesNotHideCorruption(t *testing.T) {
	t.Parallel()
	cfg := config(t)
	cfg.SegmentBytes = 64 << 10
	s := openStore(t, OpenWAL, cfg)
	fill(t, s, 1, 5, 100)
	require.NoError(t, s.DeleteRange(1, 2))
	flipBit(t, cfg.Dir, "*"+segmentExt, "entry number 4 ", 0)
	require.ErrorIs(t, s.Erase(t.Context()), ErrCorrupt)
	require.ErrorIs(t, s.Check(4, new(raft.Log)), ErrCorrupt)
	require.NoError(t, write(s, entry(6, 100)))
}

// A read that races with the replacement of its segment returns the entry.
func TestReadsDuringErase(t *testing.T) {
	t.Parallel()
	const last = 30
	cfg := config(t)
	cfg.SegmentBytes, cfg.CacheBytes = 64<<10, 1
	s := openStore(t, OpenWAL, cfg)
	fill(t, s, 1, last, 100)
	done := make(chan struct{})
	var reader sync.WaitGroup
	defer reader.Wait()
	defer close(done)
	reader.Go(func() {
		for {
			var l raft.Log
			if err := s.GetLog(last, &l); err != nil {
				t.Error(err)
			}
			assert.Equal(t, entry(last, 100).Data, l.Data)
			select {
			case <-done:
				return
			default:
			}
		}
	})
	for index := uint64(1); index < last; index++ {
		require.NoError(t, s.DeleteRange(index, index))
		require.NoError(t, s.Erase(t.Context()))
	}
}

// Erase does not overwrite stale bytes while the disk is nearly full, and the store remains usable.
func TestEraseNeedsSpaceToOverwrite(t *testing.T) {
	t.Parallel()
	s := openStore(t, OpenWAL, config(t))
	fill(t, s, 1, 2, 100)
	w := s.backend.(*wal)
	tail, segmentBytes := w.segments[len(w.segments)-1], w.segmentBytes
	tail.staleEnd, w.segmentBytes = tail.end+100, 1<<60 // no disk has room for such a segment
	require.ErrorIs(t, s.Erase(t.Context()), errNoSpace)
	w.segmentBytes = segmentBytes
	require.NoError(t, s.Erase(t.Context()))
	require.Zero(t, tail.staleEnd)
}
