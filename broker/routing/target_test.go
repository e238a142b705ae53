package routing

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

// removableReplica leads every shard on n1, unless it is removed.
type removableReplica struct {
	Replica
	removed bool
	writes  int
}

func (r *removableReplica) Local(uint32) (Replica, bool) { return r, !r.removed }

func (r *removableReplica) Leader() (string, bool) { return "n1/r", true }

func (r *removableReplica) HandOver(context.Context, []byte) (uint64, error) {
	r.writes++
	return 1, nil
}

// Nothing was written if the replica disappears before the handler runs, so the request need not be idempotent.
func TestRequestToRemovedLocalReplicaIsRetried(t *testing.T) {
	local := &removableReplica{}
	r, err := New(Config{NodeID: "n1", View: fsm.New().View, Replicas: local, Peers: struct{ Peers }{}})
	require.NoError(t, err)
	attempts := 0
	require.NoError(t, r.OnLeader(t.Context(), Call{}, func(ctx context.Context, target Target) error {
		require.False(t, target.MaybeWritten)
		attempts++
		local.removed = attempts == 1
		_, err := target.HandOver(ctx, nil)
		local.removed = false
		return err
	}))
	require.Equal(t, 2, attempts)
	require.Equal(t, 1, local.writes)
}
