package group

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLag(t *testing.T) {
	for _, c := range []struct{ committed, logStart, highWatermark, want int64 }{
		{5, 0, 9, 4},
		{9, 0, 9, 0},
		{0, 0, 9, 9},
		{-1, 0, 9, 9},
		{-1, 4, 9, 5}, // nothing committed
		{2, 4, 9, 5},  // committed below the log start offset
		{12, 0, 9, 0},
		{4, 9, 9, 0}, // a stale high watermark and an empty log
	} {
		require.Equal(t, c.want, Lag(c.committed, c.logStart, c.highWatermark, nil), "%+v", c)
	}
}
