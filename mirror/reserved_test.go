package mirror

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestOnlyTheNamesThatTheSourceHasAreReserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.addTopic("theirs")
		f.addTopic("__amazon_msk_canary")
		require.Equal(t, map[string]bool{"theirs": true}, f.Reserve(t.Context(), []string{"local", "theirs", "__amazon_msk_canary", "in valid"}))
		require.ErrorContains(t, f.stored("theirs").CheckNotMirrored(), "mirror old copies it")

		require.NoError(t, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old"})))
		f.addTopic("later")
		require.Equal(t, map[string]bool{"later": true}, f.Reserve(t.Context(), []string{"local", "later"}))
		require.Nil(t, f.stored("later"))

		f.src.SetDown(true)
		require.Empty(t, f.Reserve(t.Context(), []string{"local"}))
	})
}
