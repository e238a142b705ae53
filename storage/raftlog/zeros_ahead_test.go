package raftlog

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// extentDisk counts the writes that reach a new part of their segment file, and the bytes of all writes.
type extentDisk struct {
	OSDisk

	extensions, bytes int
}

func (d *extentDisk) Create(path string, size int64) (File, error) {
	f, err := d.OSDisk.Create(path, size)
	return &extentFile{File: f, disk: d}, err
}

type extentFile struct {
	File

	disk *extentDisk
	end  int64
}

func (f *extentFile) WriteAt(b []byte, at int64) (int, error) {
	if end := at + int64(len(b)); end > f.end {
		f.end = end
		f.disk.extensions++
	}
	f.disk.bytes += len(b)
	return f.File.WriteAt(b, at)
}

func TestSmallWritesRarelyReachNewPages(t *testing.T) {
	writeEach := func(n uint64, bytes int) *extentDisk {
		d, cfg := new(extentDisk), config(t)
		cfg.Disk, cfg.SegmentBytes = d, 2*zeroAheadBytes+zeroAheadBytes/2
		s := openStore(t, OpenWAL, cfg)
		fill(t, s, 1, n, bytes)
		require.NoError(t, s.Close())
		requireEntries(t, openStore(t, OpenWAL, cfg), 1, n, bytes)
		return d
	}
	require.Equal(t, 3, writeEach(40, 15_000).extensions)
	require.Less(t, writeEach(8, 2*smallWriteBytes).bytes, 8*(2*smallWriteBytes+2*pageBytes), "large writes get no zeros")
}
