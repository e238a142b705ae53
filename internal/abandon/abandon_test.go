package abandon

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWhenNeedsTwoChecksInARow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started, checks := time.Now(), 0
		ctx, stop := When(t.Context(), func() bool { checks++; return checks != 2 })
		defer stop()
		<-ctx.Done()
		require.Equal(t, 4*Interval, time.Since(started))
	})
}
