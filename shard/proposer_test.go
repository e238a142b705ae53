package shard

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/streamhouse/streamhouse/internal/tracing"
)

// stalledFuture is an entry that does not commit until its channel is closed.
type stalledFuture chan struct{}

func (f stalledFuture) Error() error { <-f; return raft.ErrLeadershipLost }
func (stalledFuture) Index() uint64  { return 0 }
func (stalledFuture) Response() any  { return nil }

func TestProposerLimitsEntriesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		future, proposed := make(stalledFuture), make(chan struct{}, 100)
		apply := func([]byte, time.Duration) raft.ApplyFuture {
			proposed <- struct{}{}
			return future
		}
		p := newProposer(apply, nil, nil, tracing.Tracer{})
		for range cap(proposed) {
			require.NoError(t, p.enqueue(&request{entry: []byte{1}, span: noop.Span{}, done: make(chan struct{})}, nil))
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go p.run(ctx)
		synctest.Wait()
		stalled := len(proposed)
		close(future)
		synctest.Wait()
		require.Equal(t, maxInflightEntries+2, stalled, "each of the proposer's goroutines holds one more entry")
		require.Len(t, proposed, cap(proposed))
	})
}
