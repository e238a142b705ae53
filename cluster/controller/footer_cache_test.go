package controller

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/object"
)

// The footers of retained orphans, including corrupt ones, are read only once. The janitor still reevaluates each
// orphan in every grace period, and reads an object again if it was replaced.
func TestKeptOrphansAreReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		var reads atomic.Int32
		s.beforeRequest(func(_ context.Context, op, name string) error {
			if op == "GET" && strings.HasSuffix(name, ".seg") {
				reads.Add(1)
			}
			return nil
		})
		s.putSegment("C/00/0/not-listed.seg", 2, 10)
		s.put("C/00/0/corrupt.seg")
		advance(90 * time.Minute)
		readsBefore := reads.Load()
		require.Positive(t, readsBefore)
		advance(3 * hour)
		require.Equal(t, readsBefore, reads.Load())
		require.Len(t, s.names(), 2)

		require.NoError(t, s.bucket.Delete(t.Context(), "C/00/0/corrupt.seg"))
		s.putSegment("C/00/0/corrupt.seg", 2, 20)
		advance(2 * hour)
		require.Greater(t, reads.Load(), readsBefore, "the replaced object is read again")
		readsBefore = reads.Load()
		s.trim(2, 20)
		advance(3 * hour)
		require.Equal(t, readsBefore, reads.Load())
		require.Equal(t, []string{"C/00/0/corrupt.seg"}, s.names(), "the trim has made the other orphan unneeded")
	})
}

// A bucket full of orphans does not exhaust memory, and deleted orphans free their cache entries.
func TestFooterCacheIsBounded(t *testing.T) {
	var f footerCache
	footer := &metav1.ObjectFooter{ClusterId: string(bytes.Repeat([]byte("c"), 1<<20))}
	attrs := func(i int) object.Attributes { return object.Attributes{Name: fmt.Sprint(i), SizeBytes: 1} }
	for i := range 100 {
		f.add(attrs(i), footer)
		f.add(attrs(i), footer)
	}
	require.LessOrEqual(t, f.bytes, int64(maxFooterBytes))
	require.Len(t, f.entries, 15)
	_, known := f.get(attrs(99))
	require.False(t, known)
	f.retainOnly([]string{"3", "99"})
	require.Len(t, f.entries, 1)
	f.add(attrs(99), footer)
	got, known := f.get(attrs(99))
	require.True(t, known)
	require.Same(t, footer, got)
	f.retainOnly(nil)
	require.Zero(t, f.bytes)
}

// The limit applies to the decoded size, which is much larger than the encoded size.
func TestFooterCacheLimitsDecodedSize(t *testing.T) {
	footer := &metav1.ObjectFooter{ClusterId: "C"}
	for i := range 1000 {
		footer.Segments = append(footer.Segments, &metav1.FooterSegment{
			Entry: &metav1.SegmentEntry{PartitionId: uint64(i), EndOffset: 1, SizeBytes: 1}, Topic: "t", TopicUuid: make([]byte, 16), Partition: 1, Records: 1,
		})
	}
	encoded, err := proto.Marshal(footer)
	require.NoError(t, err)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	var f footerCache
	for i := range 1000 {
		decoded := new(metav1.ObjectFooter)
		require.NoError(t, proto.Unmarshal(encoded, decoded))
		f.add(object.Attributes{Name: fmt.Sprint(i)}, decoded)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	require.Less(t, int64(after.HeapAlloc)-int64(before.HeapAlloc), int64(maxFooterBytes)*5/4)
	require.Greater(t, len(f.entries), 40, "the estimate must not be far too high")
}
