package routing

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/shard"
)

// deposedReplica has no records, and loses leadership as soon as a read waits for one.
type deposedReplica struct {
	Replica
	deposed bool
}

func (*deposedReplica) CatchUp(context.Context, uint64) error { return nil }

func (r *deposedReplica) Local(uint32) (Replica, bool) { return r, true }

func (r *deposedReplica) Bounds(uint64) shard.Bounds { return shard.Bounds{} }

func (r *deposedReplica) LeaderHighWatermark(uint64) (int64, error) {
	if r.deposed {
		return 0, &shard.NotLeaderError{}
	}
	return 0, nil
}

func (r *deposedReplica) WaitBounds(ctx context.Context, _ uint64, _ func(shard.Bounds) bool) error {
	r.deposed = true
	<-ctx.Done()
	return ctx.Err()
}

// stubGroups reports an empty status for every Raft group.
type stubGroups struct{ RaftGroups }

func (stubGroups) Status(transport.Group) (*replica.Status, error) { return &replica.Status{}, nil }

// GetReplica includes the node's time, because retention compares the clocks of the nodes.
func TestGetReplicaIncludesTime(t *testing.T) {
	s := service{cfg: ServerConfig{Groups: stubGroups{}}}
	before := time.Now().UnixMilli()
	res, err := s.GetReplica(t.Context(), &nodev1.GetReplicaRequest{})
	require.NoError(t, err)
	require.GreaterOrEqual(t, res.GetTimeMs(), before)
}

// A leader that was deposed while it waited for a record must not report that there is none.
func TestDeposedLeaderFailsFetch(t *testing.T) {
	s := service{cfg: ServerConfig{Replicas: &deposedReplica{}}, polls: NewPolls()}
	_, err := s.Fetch(t.Context(), &nodev1.FetchRequest{MaxWaitMs: 1})
	require.ErrorAs(t, err, new(*shard.NotLeaderError))
}
