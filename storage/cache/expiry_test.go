package cache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A block is evicted by MaxAge even if it is claimed and was read recently. A later read fetches it again.
func TestBlocksExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &fakeSource{objects: map[string]string{"a": "0123456789"}}
		c := New(source, Config{BlockBytes: 16, MaxAge: time.Hour})
		defer func() { require.NoError(t, c.Close()) }()
		read := func() {
			data, err := c.ReadRange(t.Context(), "a", 0, 10)
			require.NoError(t, err)
			require.Equal(t, "0123456789", string(data))
		}
		var claim Claim
		c.SetClaim(&claim, []Range{{"a", 0, 10}})
		defer c.SetClaim(&claim, nil)
		read()
		<-time.After(50 * time.Minute)
		read()
		require.Len(t, source.requests(), 1)

		<-time.After(10 * time.Minute)
		synctest.Wait()
		require.Zero(t, c.SizeBytes())
		read()
		require.Len(t, source.requests(), 2)
	})
}
