package object

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTokenIsRenewedEarlyInBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var issued atomic.Int32
		var failing atomic.Bool
		s := &tokenSource[int32]{timeout: tokenTimeout, fetch: func(context.Context) (token[int32], error) {
			<-time.After(2 * time.Second)
			if failing.Load() {
				return token[int32]{}, errNoToken
			}
			return token[int32]{value: issued.Add(1), expires: time.Now().Add(time.Hour)}, nil
		}}
		requireAfter := func(d time.Duration, want int32) {
			<-time.After(d)
			start := time.Now()
			got, err := s.get(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, got)
			require.Zero(t, time.Since(start))
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := s.get(short)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		requireAfter(50*time.Minute, 1) // the renewal outlived its caller
		requireAfter(6*time.Minute, 1)
		requireAfter(time.Minute, 2)

		failing.Store(true)
		requireAfter(55*time.Minute, 2)
		requireAfter(3*time.Minute, 2)
		<-time.After(2 * time.Minute)
		_, err = s.get(t.Context())
		require.ErrorIs(t, unreachedError("b", "o", err), ErrUnavailable, "a source that has worked is never a denial")
	})
}
