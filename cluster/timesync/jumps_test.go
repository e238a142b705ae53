package timesync

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestClockJumpDetection(t *testing.T) {
	var w jumpWatch
	start := time.Now()
	require.False(t, w.jumped(start.Add(time.Hour), 0))
	require.False(t, w.jumped(start.Add(2*time.Hour), time.Second), "a small adjustment is not a jump")
	require.True(t, w.jumped(start.Add(3*time.Hour), 7*24*time.Hour))
	require.True(t, w.jumped(start.Add(5*time.Hour), 0), "the correction is a jump too")
	require.False(t, w.jumped(start.Add(7*time.Hour), 0))
}
