package raftlog

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// unpack returns a directory with the files of an archive.
func unpack(tb testing.TB, archive string) string {
	tb.Helper()
	b, err := os.ReadFile(archive)
	require.NoError(tb, err)
	z, err := gzip.NewReader(bytes.NewReader(b))
	require.NoError(tb, err)
	dir := tb.TempDir()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		require.NoError(tb, err)
		if h.Typeflag == tar.TypeReg {
			b, err := io.ReadAll(r)
			require.NoError(tb, err)
			require.NoError(tb, os.WriteFile(filepath.Join(dir, filepath.Base(h.Name)), b, 0o600))
		}
	}
}

// A version 1 log with one full segment can be read and extended, and the encoding of frames has not changed.
func TestGoldenLog(t *testing.T) {
	cfg := config(t)
	cfg.Dir = unpack(t, "testdata/log-v1.tar.gz")
	first, err := os.ReadFile(filepath.Join(cfg.Dir, "00000000000000000007-0000000000000001.wal"))
	require.NoError(t, err)
	fr := encodeFrames(entries(7, 9, 100))
	require.Equal(t, fr.buf, first[segmentHeaderBytes:][:len(fr.buf)])
	sizes := map[uint64]int{10: 0, 11: 10_000, 12: 10}
	for range 2 {
		s, err := OpenWAL(cfg)
		require.NoError(t, err)
		require.NoError(t, s.Verify(6, 1))
		last, err := s.LastIndex()
		require.NoError(t, err)
		require.EqualValues(t, len(sizes)+9, last)
		for i := uint64(7); i <= last; i++ {
			n, ok := sizes[i]
			if !ok {
				n = 100
			}
			l := entry(i, n)
			got := *l
			require.NoError(t, s.GetLog(i, &got))
			require.Equal(t, string(l.Data), string(got.Data))
			l.Data, got.Data = nil, nil
			require.Equal(t, *l, got)
		}
		require.NoError(t, write(s, entry(last+1, 100)))
		sizes[last+1] = 100
		require.NoError(t, s.Close())
	}
}

// A power failure tears a write to a reused file. That file holds stale entries of the same length at the same
// positions, and they must never reappear.
func TestTornWriteIntoReusedFile(t *testing.T) {
	t.Parallel()
	const size = 1500
	cfg := config(t)
	cfg.SegmentBytes = 16 << 10
	s := openStore(t, OpenWAL, cfg)
	fill(t, s, 1, 45, size) // fills five segment files
	require.NoError(t, s.DeleteRange(1, 43))
	last := uint64(45)
	for s.backend.file(last) == s.backend.file(45) {
		last++
		fill(t, s, last, last, size)
	}
	fill(t, s, last+1, last+2, size)
	last += 2
	file := s.backend.file(last)
	before, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, write(s, entry(last+1, size)))
	require.NoError(t, s.durable.lower(last))
	require.NoError(t, s.Close())
	after, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Contains(t, string(before), "entry number 9 ", "the file must be a reused one")

	const sector = 512
	var written []int // positions of the modified sectors
	for at := 0; at < len(after); at += sector {
		if !bytes.Equal(before[at:at+sector], after[at:at+sector]) {
			written = append(written, at)
		}
	}
	require.Greater(t, len(written), 3)
	for persisted := range 1 << len(written) {
		b := bytes.Clone(before)
		for i, at := range written {
			if persisted>>i&1 == 1 {
				copy(b[at:], after[at:at+sector])
			}
		}
		require.NoError(t, os.WriteFile(file, b, 0o600))
		crashed := Config{Dir: filepath.Join(t.TempDir(), "crashed"), Fatal: cfg.Fatal, SegmentBytes: cfg.SegmentBytes}
		require.NoError(t, os.CopyFS(crashed.Dir, os.DirFS(cfg.Dir)))
		s, err := OpenWAL(crashed)
		require.NoError(t, err)
		require.NoError(t, s.Verify(43, 1))
		want := last
		if persisted == 1<<len(written)-1 {
			want++
		}
		first, _ := s.FirstIndex()
		requireEntries(t, s, first, want, size)
		require.NoError(t, s.Close())
		require.NoError(t, os.RemoveAll(crashed.Dir))
	}
}
