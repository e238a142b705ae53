package pause

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAlignedWaitEndsOnTheGrid(t *testing.T) {
	for name, tt := range map[string]struct{ offset, wait, want time.Duration }{
		"starts on the grid":      {0, Grid, Grid},
		"starts late":             {7, 5 * Grid, 5*Grid - 7},
		"starts early":            {-1, Grid, 1},
		"is not a multiple":       {0, 3*Grid - 1, 2 * Grid},
		"is too short to shorten": {7, Grid - 1, Grid - 1},
	} {
		require.Equal(t, tt.want, AlignedFrom(time.Unix(1e9, 0).Add(tt.offset), tt.wait), name)
	}
}
