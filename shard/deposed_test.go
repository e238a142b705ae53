package shard

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/tracing"
)

// Raft's loop is stuck, so it fails no request.
func TestDeposedLeaderReleasesRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProposer(nil, nil, nil, tracing.Tracer{})
		proposed, queued := &request{entry: []byte{1}}, &request{entry: []byte{2}}
		require.NoError(t, p.enqueue(proposed, nil))
		require.NoError(t, p.enqueue(queued, nil))
		_, _, err := p.take()
		require.NoError(t, err)

		var woken atomic.Bool
		deposedAt := time.Now().Add(time.Minute)
		go releaseWhenDeposed(t.Context(), func() bool { return time.Now().Before(deposedAt) }, p, func() { woken.Store(true) })
		_, err = p.wait(t.Context(), proposed)
		require.ErrorIs(t, err, ErrUnknownOutcome)
		require.WithinRange(t, time.Now(), deposedAt.Add(deposedCheckInterval), deposedAt.Add(3*deposedCheckInterval))
		_, err = p.wait(t.Context(), queued)
		require.Equal(t, &NotLeaderError{}, err)
		require.Empty(t, p.queue)
		synctest.Wait()
		require.True(t, woken.Load())
	})
}
