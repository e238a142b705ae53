package bootstrap

import (
	"context"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/object"
)

func incarnationOf(year int) string {
	return ulid.MustNew(ulid.Timestamp(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)), nil).String()
}

func TestOnlyAFreshNodeMayReplaceAnEarlyIncarnation(t *testing.T) {
	j, meta := newTestJoiner(t)
	_, err := j.Join(t.Context(), joinRequest(incarnationOf(2020)))
	require.NoError(t, err)
	index, req := meta.index, joinRequest(incarnationOf(1980))
	_, err = j.Join(t.Context(), req)
	require.ErrorContains(t, err, "its clock dated 2020-01-01T00:00:00Z, whereas it dated this one 1980-01-01T00:00:00Z")

	req.Fresh = true
	res, err := j.Join(t.Context(), req)
	require.NoError(t, err)
	require.Equal(t, incarnationOf(2020), res.GetLaterIncarnation())
	require.Equal(t, index, meta.index, "the node must not be registered")
}

// joinWithResult returns the error with which a fresh node stops if its registration fails with result.
func joinWithResult(t *testing.T, result error) (*IdentityFile, error) {
	t.Helper()
	b := object.NewMemory()
	require.NoError(t, createClusterFile(t.Context(), b, &clusterFile{Version: 1, ClusterID: "c1", ClusterName: "name"}))
	f, files := newTestBootstrapper(t, b, 0, gossip.Member{NodeID: "n0", ClusterID: "c1"})
	require.NoError(t, f.cfg.Identity.update(func(id *Identity) { id.Incarnation = incarnationOf(1980) }))
	f.join = func(context.Context, string, string) error { return result }
	runErr := f.run(t.Context())
	require.Empty(t, files.created)
	next, err := OpenIdentity(f.cfg.Identity.dir, "n1", "name")
	require.NoError(t, err)
	return next, runErr
}

func TestNewIncarnationFollowsOneFromTheFuture(t *testing.T) {
	next, err := joinWithResult(t, &earlyIncarnationError{registered: incarnationOf(2200)})
	require.ErrorIs(t, err, ErrNewIncarnation)
	require.Greater(t, next.Get().Incarnation, incarnationOf(2200))
}

func TestNodeThatAnOlderLeaderRejectsRecoversWithItsClock(t *testing.T) {
	next, err := joinWithResult(t, reject(reason.WrongNodeState, "node has since registered with a newer data directory"))
	require.ErrorContains(t, err, "this node's clock dated its data directory 1980-01-01T00:00:00Z")
	require.Greater(t, next.Get().Incarnation, incarnationOf(2020))
}
