package shard

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// fakeBarrierer returns the given outcomes from successive barriers and then repeats the last one. The term increases
// with each barrier.
type fakeBarrierer struct {
	outcomes []error
	calls    int
}

func (b *fakeBarrierer) CurrentTerm() uint64 { return uint64(b.calls + 1) }

func (b *fakeBarrierer) Barrier(time.Duration) raft.Future {
	err := b.outcomes[min(b.calls, len(b.outcomes)-1)]
	b.calls++
	return fakeFuture{err}
}

type fakeFuture struct{ err error }

func (o fakeFuture) Error() error { return o.err }

// Raft rejects barriers during a leader transfer. If the transfer fails, the replica is still the leader and must start
// serving.
func TestBarrierIsRetriedAfterFailedTransfer(t *testing.T) {
	transferErr := raft.ErrLeadershipTransferInProgress
	synctest.Test(t, func(t *testing.T) {
		b := &fakeBarrierer{outcomes: []error{transferErr, transferErr, nil}}
		term, err := awaitBarrier(t.Context(), b, func() bool { return true })
		require.NoError(t, err)
		require.EqualValues(t, 3, term)

		b = &fakeBarrierer{outcomes: []error{transferErr}}
		_, err = awaitBarrier(t.Context(), b, func() bool { return b.calls < 2 })
		require.ErrorIs(t, err, transferErr, "the replica lost leadership")
		require.Equal(t, 2, b.calls)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = awaitBarrier(ctx, b, func() bool { return true })
		require.ErrorIs(t, err, transferErr)
	})
}
