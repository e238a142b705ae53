package faultydisk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWritesQueueAndIdleTimeEarnsNoCredit(t *testing.T) {
	var d Disk
	now := time.Now()
	require.Zero(t, d.rate.reserve(now, 1000))
	d.LimitWriteRate(1000)
	require.Equal(t, time.Second, d.rate.reserve(now, 1000))
	require.Equal(t, time.Second, d.rate.reserve(now.Add(500*time.Millisecond), 500))
	require.Equal(t, 2*time.Second, d.rate.reserve(now.Add(time.Hour), 2000))
	require.EqualValues(t, 4500, d.WrittenBytes())
}
