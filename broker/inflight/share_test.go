package inflight

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestShareWaitsInOrderWithoutFillingItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimiter(100)
		share, order := l.Share(25), make(chan int, 2)
		require.NoError(t, share.Acquire(t.Context(), 20))
		for _, n := range []int{25, 1} {
			go func() {
				if share.Acquire(t.Context(), n) == nil {
					order <- n
					share.Release(n)
				}
			}()
			synctest.Wait()
		}
		require.EqualValues(t, 20, l.Bytes())
		require.False(t, l.Full())
		require.True(t, share.TryGrow(30))
		require.False(t, share.TryGrow(1))
		share.Release(50)
		require.Equal(t, []int{25, 1}, []int{<-order, <-order})
		synctest.Wait()
		require.Zero(t, l.Bytes())
	})
}

func TestShareWaitsForItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimiter(100)
		share := l.Share(25)
		require.NoError(t, l.Acquire(t.Context(), 90))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.Error(t, share.Acquire(ctx, 20))
		time.AfterFunc(time.Minute, func() { l.Release(90) })
		require.NoError(t, share.Acquire(t.Context(), 20))
		require.EqualValues(t, 20, share.Bytes())
	})
}

func TestOversizedResponseOfShareIsSentAndEvictedByItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, stalled := NewLimiter(100), false
		ctx, response := l.Share(25).WithResponse(t.Context())
		response.OnStall = func() { stalled = true }
		require.NoError(t, Reserve(ctx, 10))
		transfer, err := response.Send(200)
		require.NoError(t, err)
		<-time.After(2 * stallTimeout)
		require.True(t, l.Full())
		require.True(t, stalled)
		transfer.End()
		require.Zero(t, l.Bytes())
	})
}
