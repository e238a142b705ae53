package timerange

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRangeIncludesItsStartAndExcludesItsEnd(t *testing.T) {
	for ms, want := range map[int64]bool{-1: false, 9: false, 10: true, 19: true, 20: false} {
		require.Equal(t, want, Range{10, 20}.Contains(ms), ms)
	}
	for _, ms := range []int64{math.MinInt64, -1, 0, math.MaxInt64} {
		require.True(t, All().Contains(ms), ms)
	}
	require.False(t, Range{10, 10}.Reversed())
	require.True(t, Range{10, 9}.Reversed())
}

func TestScanEndsAfterEverySegmentThatMayReachIntoTheRange(t *testing.T) {
	const hour, toTheEnd = 3_600_000, -1
	type hours struct{ upload, newest int64 }
	for name, c := range map[string]struct {
		segments []hours // The range ends at hour 10, and each segment has one offset.
		bytes    uint64
		want     int64
	}{
		"in order":              {[]hours{{9, 9}, {10, 10}, {11, 11}, {12, 12}, {13, 13}}, MinSkippedBytes, 3},
		"little to skip":        {[]hours{{9, 9}, {12, 12}, {13, 13}}, MinSkippedBytes / 2, toTheEnd},
		"stray future time":     {[]hours{{8, 9000}, {9, 9}, {12, 12}, {13, 13}}, MinSkippedBytes, 2},
		"backfill":              {[]hours{{9, 9}, {20, 20}, {21, 9}, {22, 22}, {23, 23}, {24, 24}}, MinSkippedBytes, 4},
		"backfill at the end":   {[]hours{{9, 9}, {20, 20}, {21, 21}, {22, 9}}, MinSkippedBytes, toTheEnd},
		"unordered backfill":    {[]hours{{9, 9}, {50, 50}, {51, 30}, {52, 52}, {53, 53}, {54, 54}}, MinSkippedBytes, 4},
		"first copy of a topic": {[]hours{{99, 9}, {99, 11}, {99, 13}, {99, 15}, {99, 17}}, MinSkippedBytes, 3},
		"before the topic":      {[]hours{{20, 20}, {21, 21}}, MinSkippedBytes, 0},
		"nothing uploaded":      {nil, 0, toTheEnd},
	} {
		f := NewEndFinder(10*hour, 0)
		for i, s := range c.segments {
			f.Add(Segment{EndOffset: int64(i + 1), SizeBytes: c.bytes, FirstUploadMs: s.upload * hour, MaxTimestampMs: s.newest * hour})
		}
		got, early := f.End()
		if !early {
			got = toTheEnd
		}
		require.Equal(t, c.want, got, name)
	}
}
