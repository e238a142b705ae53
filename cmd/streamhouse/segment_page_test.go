package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

func TestSegmentInspectShowsAPage(t *testing.T) {
	dir := t.TempDir()
	bucket, err := object.NewDirectory(dir)
	require.NoError(t, err)
	entry := func(name string, base int64) fsm.PageEntry {
		s := fsm.Segment{Object: name, BaseOffset: base, EndOffset: base + 10, SizeBytes: 900, MaxTimestampMs: 1767225600000}
		return fsm.PageEntry{Segment: s, ObjectBytes: 1000, ObjectSegments: 1}
	}
	_, err = page.Write(t.Context(), bucket, "P.page", 7, []fsm.PageEntry{entry("C/g1/0/A.seg", 0), entry("C/g2/0/B.seg", 10)})
	require.NoError(t, err)
	file, s := filepath.Join(dir, "P.page"), &shell{t: t}
	golden(t, "segment-inspect-page.txt", s.ok("", "segment", "inspect", "file://"+file))

	data, err := os.ReadFile(file)
	require.NoError(t, err)
	data[len(data)/2] ^= 1
	require.NoError(t, os.WriteFile(file, data, 0o600))
	r := s.run("", "segment", "inspect", "file://"+file)
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "page is corrupt")
	require.Equal(t, "C/g1/0/A.seg\nC/g2/0/B.seg\n", s.ok("", "segment", "inspect", "file://"+file+".copy", "-o", "value"))
}
