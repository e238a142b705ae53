package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

func TestStoreKeepsEntries(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			s := openStore(t, open, cfg)
			require.True(t, s.IsMonotonic())
			fill(t, s, 1, 200, 100)
			requireEntries(t, s, 1, 200, 100)
			require.NoError(t, s.DeleteRange(1, 20))
			require.NoError(t, s.DeleteRange(181, 200))
			require.Error(t, s.DeleteRange(50, 60), "a range in the middle must be rejected")
			requireEntries(t, s, 21, 180, 100)
			require.NoError(t, s.Close())
			require.NoError(t, s.Close(), "Close must be idempotent")

			s, err := open(cfg)
			require.NoError(t, err)
			require.NoError(t, s.Verify(20, 1), "the snapshot covers the deleted prefix")
			requireEntries(t, s, 21, 180, 100)
			fill(t, s, 181, 190, 100)
			require.NoError(t, s.DeleteRange(21, 190))
			first, _ := s.FirstIndex()
			last, _ := s.LastIndex()
			require.Zero(t, first+last)
			require.Zero(t, s.LogBytes())
			fill(t, s, 500, 510, 10)
			requireEntries(t, s, 500, 510, 10)
			require.NoError(t, s.Close())
			s, err = open(cfg)
			require.NoError(t, err)
			require.NoError(t, s.Verify(499, 2))
			requireEntries(t, s, 500, 510, 10)
			require.NoError(t, s.Close())
		})
	}
}

func TestStoreDoesNotModifyEntries(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			s := openStore(t, open, config(t))
			l := entry(3, 50)
			require.NoError(t, write(s, l))
			require.Equal(t, entry(3, 50), l)
		})
	}
}

func TestWritesAreTimed(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			cfg := config(t)
			cfg.Writes = NewMetrics(reg).Shards
			fill(t, openStore(t, open, cfg), 1, 5, 100)
			require.Zero(t, cfg.Writes.oldest(time.Now()))
			families, err := reg.Gather()
			require.NoError(t, err)
			require.Len(t, families, 7)
			require.Equal(t, "streamhouse_log_write_oldest_seconds", families[2].GetName())
			require.Equal(t, "streamhouse_log_write_seconds", families[3].GetName())
			counts := make(map[string]uint64)
			for _, s := range families[3].GetMetric() {
				counts[s.GetLabel()[0].GetValue()] = s.GetHistogram().GetSampleCount()
			}
			require.Equal(t, map[string]uint64{"metadata": 0, "shard": 5}, counts)
		})
	}
}

// The age of a stalled write is visible before the write finishes, even if the write is waiting for a truncation. See
// healthy-but-wedged in docs/internals/traps.md.
func TestStalledWriteIsVisible(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			cfg.Writes = NewMetrics(nil).Shards
			s := openStore(t, open, cfg)
			s.writeMu.Lock() // as DeleteRange does
			written := make(chan error, 1)
			go func() { written <- write(s, entry(1, 10)) }()
			require.Eventually(t, func() bool { return cfg.Writes.oldest(time.Now().Add(time.Minute)) > 59*time.Second }, 10*time.Second, time.Millisecond)
			s.writeMu.Unlock()
			require.NoError(t, <-written)
			require.Zero(t, cfg.Writes.oldest(time.Now().Add(time.Minute)))
		})
	}
}

func TestWriteMetricsDoNotAllocate(t *testing.T) {
	for _, w := range []*WriteMonitor{nil, NewMetrics(nil).Shards} {
		require.Zero(t, testing.AllocsPerRun(1000, func() {
			w.end(w.begin())
			w.observe(nil, time.Second)
		}))
	}
}

func TestStableStore(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			s := openStore(t, open, cfg)
			val, err := s.Get(keyLastVoteCand)
			require.NoError(t, err)
			require.Empty(t, val)
			n, err := s.GetUint64(keyCurrentTerm)
			require.NoError(t, err)
			require.Zero(t, n)
			require.NoError(t, s.SetUint64(keyCurrentTerm, 7))
			require.NoError(t, s.SetUint64(keyLastVoteTerm, 7))
			require.NoError(t, s.Set(keyLastVoteCand, []byte("n1/A")))
			require.NoError(t, s.Close())
			s = openStore(t, open, cfg)
			n, err = s.GetUint64(keyCurrentTerm)
			require.NoError(t, err)
			require.EqualValues(t, 7, n)
			val, err = s.Get(keyLastVoteCand)
			require.NoError(t, err)
			require.Equal(t, "n1/A", string(val))
		})
	}
}

// Entries that are at least as large as a segment can be stored and read, and so can later entries.
func TestLargeEntries(t *testing.T) {
	t.Parallel()
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			cfg.CacheBytes = 1
			s := openStore(t, open, cfg)
			require.ErrorIs(t, write(s, entry(1, maxEntryBytes+1)), ErrTooLarge)
			require.NoError(t, write(s, entries(1, 3, defaultSegmentBytes)...))
			require.NoError(t, s.SetUint64(keyCurrentTerm, 1))
			requireEntries(t, s, 1, 3, defaultSegmentBytes)
			require.NoError(t, s.Close())
			s = openStore(t, open, cfg)
			requireEntries(t, s, 1, 3, defaultSegmentBytes)
			require.NoError(t, write(s, entry(4, defaultSegmentBytes)))
		})
	}
}

// After a suffix is deleted, from the middle or from the start of a segment, the log accepts new entries and survives a
// restart.
func TestReopenAfterSuffixDeletion(t *testing.T) {
	t.Parallel()
	cfg := config(t)
	cfg.CacheBytes = 1
	s := openStore(t, OpenWAL, cfg)
	fill(t, s, 1, 30, 1000)
	require.NoError(t, s.DeleteRange(21, 30))
	fill(t, s, 21, 25, 1000)
	for range 20 { // each iteration fills a segment
		require.NoError(t, write(s, entry(26, defaultSegmentBytes)))
		require.NoError(t, s.DeleteRange(26, 26))
	}
	requireEntries(t, s, 1, 25, 1000)
	for range 2 {
		require.NoError(t, s.Close())
		s = openStore(t, OpenWAL, cfg)
		requireEntries(t, s, 1, 25, 1000)
	}
	fill(t, s, 26, 40, 1000)
	requireEntries(t, s, 1, 40, 1000)
}

// A write that was torn by a power failure was never acknowledged. It is discarded, and the log accepts new entries.
func TestTornWrite(t *testing.T) {
	for name, size := range map[string]int{"after other entries": 5000, "the first of a segment": defaultSegmentBytes} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			s := openStore(t, OpenWAL, cfg)
			fill(t, s, 1, 20, 100)
			require.NoError(t, write(s, entry(21, size)))
			require.NoError(t, s.durable.lower(20)) // the power failed before the durable index was updated
			file := s.backend.file(21)
			require.NoError(t, s.Close())
			b, err := os.ReadFile(file)
			require.NoError(t, err)
			at := bytes.Index(b, []byte("entry number 21 ")) + 2000
			clear(b[at : at+512]) // a sector that did not reach the disk
			require.NoError(t, os.WriteFile(file, b, 0o600))
			for last := uint64(20); last <= 40; last += 10 {
				s = openStore(t, OpenWAL, cfg)
				requireEntries(t, s, 1, last, 100)
				fill(t, s, last+1, last+10, 100)
				require.NoError(t, s.Close())
			}
		})
	}
}

func TestVerifyDeletesSupersededLog(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			for name, snapshot := range map[string][2]uint64{"ends after the log": {30, 1}, "has a different term": {10, 2}} {
				t.Run(name, func(t *testing.T) {
					cfg := config(t)
					s := openStore(t, open, cfg)
					fill(t, s, 1, 20, 100)
					require.NoError(t, s.SetUint64(keyCurrentTerm, 2))
					require.NoError(t, s.Close())
					s, err := open(cfg)
					require.NoError(t, err)
					require.NoError(t, s.Verify(snapshot[0], snapshot[1]))
					last, _ := s.LastIndex()
					require.Zero(t, last)
					fill(t, s, snapshot[0]+1, snapshot[0]+5, 10)
					require.NoError(t, s.Close())
					s, err = open(cfg)
					require.NoError(t, err)
					require.NoError(t, s.Verify(snapshot[0], 1))
					requireEntries(t, s, snapshot[0]+1, snapshot[0]+5, 10)
					require.NoError(t, s.Close())
				})
			}
		})
	}
}

func TestReadAfterCloseIsNotFatal(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			cfg.CacheBytes = 1
			s := openStore(t, open, cfg)
			fill(t, s, 1, 5, 100)
			require.NoError(t, s.Close())
			require.ErrorIs(t, s.GetLog(3, new(raft.Log)), ErrClosed)
			require.ErrorIs(t, write(s, entry(6, 1)), ErrClosed)
			require.ErrorIs(t, s.DeleteRange(1, 2), ErrClosed)
			require.ErrorIs(t, s.SetUint64(keyCurrentTerm, 9), ErrClosed)
			_, err := s.GetUint64(keyCurrentTerm)
			require.ErrorIs(t, err, ErrClosed)
		})
	}
}

// faultyDisk fails the creation and the fsync of segment files while *fail is set.
type faultyDisk struct {
	Disk
	fail  *bool
	syncs *int
}

var errDisk = errors.New("disk failure")

func (f faultyDisk) Create(path string, size int64) (File, error) {
	if *f.fail {
		return nil, errDisk
	}
	w, err := f.Disk.Create(path, size)
	return faultyFile{w, f, path}, err
}

func (f faultyDisk) OpenFile(path string, flag int, perm os.FileMode) (File, error) {
	w, err := f.Disk.OpenFile(path, flag, perm)
	if filepath.Ext(path) != segmentExt {
		return w, err
	}
	return faultyFile{w, f, path}, err
}

type faultyFile struct {
	File
	fs   faultyDisk
	name string
}

func (f faultyFile) Sync() error {
	*f.fs.syncs++
	if *f.fs.fail {
		return &os.PathError{Op: "sync", Path: f.name, Err: errDisk}
	}
	return f.File.Sync()
}

// A failed fsync is reported to Fatal once, with the file name, and is never retried.
func TestFailedSyncIsNotRetried(t *testing.T) {
	cfg := config(t)
	var fail bool
	var syncs int
	cfg.Disk = faultyDisk{OSDisk{}, &fail, &syncs}
	fatals := recordFatals(&cfg)
	s := openStore(t, OpenWAL, cfg)
	fill(t, s, 1, 3, 100)
	fail = true
	require.ErrorIs(t, write(s, entry(4, 100)), errDisk)
	fatals.requireOne(t, ".wal")
	fail = false
	before := syncs
	require.ErrorIs(t, s.StoreLog(entry(4, 100)), errDisk, "a leader must step down")
	require.ErrorIs(t, s.SetUint64(keyLastVoteTerm, 9), errDisk, "the replica must not vote")
	require.ErrorIs(t, s.DeleteRange(1, 2), errDisk)
	require.Equal(t, before, syncs)
	require.Empty(t, fatals.errs)
	term, err := s.GetUint64(keyCurrentTerm)
	require.NoError(t, err)
	require.EqualValues(t, 1, term)
}

// A failure to write the term is hidden from Raft, which would otherwise panic and prevent a graceful shutdown.
func TestFailedTermWriteIsHiddenFromRaft(t *testing.T) {
	cfg := config(t)
	var fail bool
	var syncs int
	cfg.Disk = faultyDisk{OSDisk{}, &fail, &syncs}
	fatals := recordFatals(&cfg)
	s := openStore(t, OpenWAL, cfg)
	fail = true
	require.ErrorIs(t, write(s, entry(1, 100)), errDisk)
	require.NoError(t, s.SetUint64(keyCurrentTerm, 9))
	require.ErrorIs(t, s.SetUint64(keyLastVoteTerm, 9), errDisk, "the replica must not vote")
	require.ErrorIs(t, write(s, entry(1, 100)), errDisk)
	fatals.requireOne(t, errDisk.Error())
	term, err := s.GetUint64(keyCurrentTerm)
	require.NoError(t, err)
	require.Zero(t, term)
}

func TestFailedRotationIsFatal(t *testing.T) {
	cfg := config(t)
	var fail bool
	var syncs int
	fs := &createFailsDisk{faultyDisk{OSDisk{}, &fail, &syncs}}
	cfg.Disk = fs
	fatals := make(chan error, 1)
	cfg.Fatal = func(err error) { fatals <- err }
	s := openStore(t, OpenWAL, cfg)
	require.NoError(t, write(s, entry(1, 10)))
	fail = true
	require.ErrorIs(t, write(s, entry(2, defaultSegmentBytes)), errDisk)
	err := <-fatals
	require.ErrorIs(t, err, errDisk)
	require.ErrorContains(t, err, ".wal")
	require.Error(t, write(s, entry(3, 10)))
}

// createFailsDisk fails only the creation of files.
type createFailsDisk struct{ faultyDisk }

func (f createFailsDisk) Create(path string, size int64) (File, error) {
	if *f.fail {
		return nil, errDisk
	}
	return f.Disk.Create(path, size)
}

func TestFailedBoltWriteIsFatal(t *testing.T) {
	cfg := config(t)
	fatals := recordFatals(&cfg)
	s := openStore(t, OpenBolt, cfg)
	fill(t, s, 1, 3, 100)
	require.NoError(t, s.backend.Close()) // simulates a broken file
	require.Error(t, write(s, entry(4, 100)))
	require.Error(t, write(s, entry(4, 100)))
	require.Error(t, s.Set(keyLastVoteCand, []byte("x")))
	fatals.requireOne(t, boltName)
}

// Reading a corrupt entry while the node is running is fatal. See bit-flip in docs/internals/traps.md.
func TestBitFlipAtRunTime(t *testing.T) {
	cfg := config(t)
	cfg.CacheBytes = 1
	fatals := recordFatals(&cfg)
	s := openStore(t, OpenWAL, cfg)
	fill(t, s, 1, 30, 1000)
	flipBit(t, cfg.Dir, "*.wal", "entry number 7 ", 0)
	require.NoError(t, s.GetLog(6, new(raft.Log)))
	err := s.GetLog(7, new(raft.Log))
	require.ErrorIs(t, err, ErrCorrupt)
	corrupt, ok := errors.AsType[*CorruptError](err)
	require.True(t, ok)
	require.EqualValues(t, 7, corrupt.Index)
	fatals.requireOne(t, "index 7")
}

func TestCacheMemoryIncludesUnusedSlots(t *testing.T) {
	slotBytes := int64(reflect.TypeFor[raft.Log]().Size())
	c := cache{maxBytes: 1 << 20}
	for i := range uint64(65) {
		c.add(&raft.Log{Index: i + 1, Data: make([]byte, 10, 16)})
	}
	require.Equal(t, 65*16+128*slotBytes, c.memoryBytes())
	c.dropThrough(60)
	require.Equal(t, 5*16+128*slotBytes, c.memoryBytes())
}

func TestCacheIsBounded(t *testing.T) {
	for name, open := range backends {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			cfg.CacheBytes = 100 << 10
			s := openStore(t, open, cfg)
			for i := uint64(1); i <= 300; i += 50 {
				require.NoError(t, write(s, entries(i, i+49, 1000)...))
				require.LessOrEqual(t, s.cache.bytes, cfg.CacheBytes)
			}
			require.Greater(t, s.cache.n, 50)
			require.NotNil(t, s.cache.get(300))
			require.NoError(t, write(s, entry(301, 200<<10)), "an entry that is larger than the cache must be accepted")
			require.Nil(t, s.cache.get(301))
			require.NoError(t, write(s, entries(302, 310, 1000)...))
			require.NotNil(t, s.cache.get(302))
			s.SetCacheBytes(3000)
			require.Nil(t, s.cache.get(302))
			require.NotNil(t, s.cache.get(310))
			require.NoError(t, s.SetUint64(keyCurrentTerm, 9))
			for i := uint64(1); i <= 300; i++ {
				var l raft.Log
				require.NoError(t, s.GetLog(i, &l))
				require.Equal(t, *entry(i, 1000), l)
			}
		})
	}
}

func TestIndexRetaining(t *testing.T) {
	s := openStore(t, OpenWAL, config(t))
	require.EqualValues(t, 0, s.IndexRetaining(100))
	fill(t, s, 10, 19, 100)
	for _, c := range []struct {
		bytes int64
		want  uint64
	}{{0, 20}, {99, 20}, {100, 19}, {250, 18}, {1 << 20, 10}} {
		require.Equal(t, c.want, s.IndexRetaining(c.bytes), "%d bytes", c.bytes)
	}
}

func TestEntryCRCGolden(t *testing.T) {
	l := &raft.Log{Index: 1 << 40, Term: 7, Type: raft.LogConfiguration, Data: []byte("data"), Extensions: []byte("ext")}
	sealed := seal([]*raft.Log{l})[0]
	require.Equal(t, uint32(0x737b0d1f), binary.BigEndian.Uint32(sealed.Extensions))
	require.Equal(t, "ext", string(sealed.Extensions[4:]))
}

func TestReadUnverified(t *testing.T) {
	t.Parallel()
	s := openStore(t, OpenWAL, config(t))
	fill(t, s, 1, 200, 300) // The index needs one byte in the frame at first, and then two.
	for _, cacheBytes := range []int64{1 << 20, 0} {
		s.SetCacheBytes(cacheBytes)
		got := make([]byte, 100)
		for _, index := range []uint64{1, 3, 200} {
			for _, at := range []int{0, 17, 200} {
				require.NoError(t, s.ReadUnverified(index, at, got))
				require.Equal(t, entry(index, 300).Data[at:at+100], got)
			}
			require.ErrorIs(t, s.ReadUnverified(index, 201, got), io.ErrUnexpectedEOF)
		}
		require.ErrorIs(t, s.ReadUnverified(201, 0, got), raft.ErrLogNotFound)
	}
}
