package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestLastRecordsDoNotCountOffsetGaps(t *testing.T) {
	gaps := []*streamhousev1.OffsetGap{{StartOffset: 10, EndOffset: 100}, {StartOffset: 105, EndOffset: 200}}
	for _, tc := range []struct{ end, n, want int64 }{
		{203, 3, 200}, {203, 4, 104}, {203, 8, 100}, {203, 9, 9}, {203, 18, 0}, {200, 1, 104}, {105, 5, 100}, {105, 6, 9}, {10, 1, 9},
	} {
		require.Equal(t, tc.want, countBack(&streamhousev1.ListedOffset{Offset: tc.end, Gaps: gaps}, tc.n), "%+v", tc)
	}
}
