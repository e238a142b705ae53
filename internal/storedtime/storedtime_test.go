package storedtime_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/storedtime"
)

func TestFutureTimeBecomesThatOfTheFirstSight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c storedtime.Corrector[string]
		startMs, aheadMs := time.Now().UnixMilli(), time.Now().Add(2*time.Hour).UnixMilli()
		require.Equal(t, startMs-1, c.Correct("past", startMs-1))
		require.Equal(t, startMs, c.Correct("kept", aheadMs))
		require.Equal(t, startMs, c.Correct("forgotten", aheadMs))

		<-time.After(time.Hour)
		c.Sweep()
		require.Equal(t, startMs, c.Correct("kept", aheadMs))
		require.Equal(t, time.Now().UnixMilli(), c.Correct("kept", aheadMs+1), "the event has recurred")
		c.Sweep()
		require.Equal(t, time.Now().UnixMilli(), c.Correct("forgotten", aheadMs))

		<-time.After(2 * time.Hour)
		require.Equal(t, startMs, c.Correct("kept", aheadMs), "the correction outlasts the stored time")
	})
}
