package aborts

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// manifest is a partition whose segments have ten offsets each. It serves their indexes.
type manifest struct {
	fsm.Partition

	lists []segment.Lists
	errs  map[int64]error // by base offset
	loads []int64         // base offsets
}

func newManifest(lists ...segment.Lists) *manifest {
	m := &manifest{lists: lists, errs: make(map[int64]error)}
	for i, l := range lists {
		s := fsm.Segment{Object: fmt.Sprint(i), BaseOffset: m.UploadedEnd, EndOffset: m.UploadedEnd + 10}
		s.Transactions.Present = true
		if len(l.Open) > 0 {
			s.Transactions.HasOpen, s.Transactions.UnstableFrom = true, l.Open[0].First
		}
		if len(l.Aborted) > 0 {
			s.Transactions.HasAborted, s.Transactions.AbortedFrom = true, l.Aborted[0].First
		}
		m.Segments, m.UploadedEnd = append(m.Segments, s), s.EndOffset
	}
	return m
}

func (m *manifest) Lists(_ context.Context, ref *metav1.SegmentRef) (segment.Lists, error) {
	base := ref.GetEntry().GetBaseOffset()
	m.loads = append(m.loads, base)
	return m.lists[base/10], m.errs[base]
}

func (m *manifest) lose(i int) {
	s := &m.Segments[i]
	s.Object, s.Transactions = fsm.LostObject("c", 0, s.BaseOffset, s.EndOffset), fsm.SegmentTransactions{}
}

type (
	ranges = []record.AbortedRange
	parts  = []record.OpenPart
)

var (
	longPart  = record.OpenPart{ProducerID: 1, First: 0}
	longRange = record.AbortedRange{ProducerID: 1, First: 0, Last: 32}
	short     = record.AbortedRange{ProducerID: 2, First: 12, Last: 15}
	lastPart  = record.OpenPart{ProducerID: 3, Epoch: 7, First: 45}
)

// sample has a transaction that is open in two segments, and whose marker is in the fourth.
func sample() *manifest {
	return newManifest(
		segment.Lists{Open: parts{longPart}}, segment.Lists{Open: parts{longPart}, Aborted: ranges{short}},
		segment.Lists{Aborted: ranges{longRange}}, segment.Lists{Aborted: ranges{longRange}}, segment.Lists{Open: parts{lastPart}},
	)
}

func TestCollectReadsUntilASegmentIsStable(t *testing.T) {
	for _, tc := range []struct {
		from, to int64
		want     ranges
		complete bool
		loads    []int64
	}{
		{0, 1, ranges{longRange}, true, []int64{20}},
		{0, 13, ranges{longRange, short}, true, []int64{10, 20}},
		{16, 40, ranges{longRange}, true, []int64{10, 20, 30}},
		{32, 33, ranges{longRange}, true, []int64{30}},
		{33, 45, nil, true, []int64{30}},
		{40, 45, nil, true, nil},
		{40, 46, nil, false, nil},
		{50, 60, nil, false, nil},
		{5, 5, nil, true, nil},
	} {
		m := sample()
		got, complete, err := Collect(t.Context(), m, nil, &m.Partition, tc.from, tc.to)
		require.NoError(t, err)
		require.Equal(t, []any{tc.want, tc.complete, tc.loads}, []any{got, complete, m.loads}, "offsets %d to %d", tc.from, tc.to)
	}
}

func TestCollectFailsIfAListIsUnreadable(t *testing.T) {
	m := sample()
	m.errs[20] = object.ErrNotFound
	_, _, err := Collect(t.Context(), m, nil, &m.Partition, 0, 10)
	require.ErrorIs(t, err, object.ErrNotFound)
}

func TestOutcomeInALostSegmentIsNotGuessed(t *testing.T) {
	m := sample()
	m.lose(2)
	got, complete, err := Collect(t.Context(), m, nil, &m.Partition, 0, 10)
	require.NoError(t, err)
	require.True(t, complete)
	require.Equal(t, ranges{longRange}, got, "the segment after the gap has the outcome")

	m.lose(3)
	for _, m.Segments = range [][]fsm.Segment{m.Segments, m.Segments[:3]} {
		got, complete, err = Collect(t.Context(), m, nil, &m.Partition, 0, 20)
		require.Equal(t, &UnknownError{ranges{{ProducerID: 1, First: 0, Last: 20}}}, err)
		require.True(t, complete)
		require.Equal(t, ranges{short}, got)
	}
}

// Producer 4 commits in the second segment, with which the partition ended at a recovery.
func TestAbandonedPartsAreAborted(t *testing.T) {
	m := newManifest(
		segment.Lists{Open: parts{longPart, {ProducerID: 4, First: 6}}},
		segment.Lists{Open: parts{longPart, {ProducerID: 5, First: 17}}, Aborted: ranges{short}}, segment.Lists{},
	)
	m.Segments[1].Transactions.Abandoned = true
	got, complete, err := Collect(t.Context(), m, nil, &m.Partition, 0, 30)
	require.NoError(t, err)
	require.True(t, complete)
	require.Equal(t, ranges{{ProducerID: 1, First: 0, Last: 20}, short, {ProducerID: 5, First: 17, Last: 20}}, got)

	m.errs[10] = object.ErrNotFound
	_, _, err = Collect(t.Context(), m, nil, &m.Partition, 6, 7)
	require.ErrorIs(t, err, object.ErrNotFound)
}

func TestUnfinished(t *testing.T) {
	firstN := func(n int) *manifest { return newManifest(sample().lists[:n]...) }
	lost, trimmed := firstN(3), firstN(2)
	trimmed.LogStart = 5
	lost.lose(2)
	for name, tc := range map[string]struct {
		*manifest

		want parts
	}{
		"no segments":                 {firstN(0), nil},
		"an open part":                {firstN(5), parts{lastPart}},
		"a part below the log start":  {trimmed, parts{longPart}},
		"the marker was not uploaded": {firstN(3), parts{longPart}},
		"the marker was uploaded":     {firstN(4), nil},
		"the last segment is lost":    {lost, nil},
	} {
		got, err := Unfinished(t.Context(), tc.manifest, &tc.Partition)
		require.NoError(t, err, name)
		require.ElementsMatch(t, tc.want, got, name)
	}

	for _, want := range []error{context.DeadlineExceeded, object.ErrNotFound, segment.ErrCorrupt} {
		m := firstN(2)
		m.errs[10] = want
		_, err := Unfinished(t.Context(), m, &m.Partition)
		require.ErrorIs(t, err, want, "the part of the first segment may have been committed in the second")
	}
}
