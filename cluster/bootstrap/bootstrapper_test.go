package bootstrap

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

// When two nodes create cluster.json at the same time, S3 may respond to one of them with 409, and to its retry with
// 412. The existing file has the same size but belongs to the other node.
func TestTwoNodesRaceForOneBucket(t *testing.T) {
	srv := s3test.Start(t)
	var creates atomic.Int32
	otherDone := make(chan struct{})
	srv.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, object.ClusterFileName) {
			return false
		}
		if creates.Add(1) > 1 {
			return false
		}
		<-otherDone // Wait until the other node owns the bucket.
		s3test.WriteError(w, r, http.StatusConflict, "ConditionalRequestConflict")
		return true
	})
	bucket, err := object.Open(t.Context(), srv.URL("prefix"))
	require.NoError(t, err)
	bucket = object.WithRetry(bucket, object.RetryConfig{MinBackoff: time.Millisecond})
	first, firstFiles := newTestBootstrapper(t, bucket, 1)
	other, otherFiles := newTestBootstrapper(t, bucket, 1)
	var errs [2]error
	var wg sync.WaitGroup
	wg.Go(func() { errs[0] = first.run(t.Context()) })
	require.Eventually(t, func() bool { return creates.Load() == 1 }, time.Minute, time.Millisecond)
	errs[1] = other.run(t.Context())
	close(otherDone)
	wg.Wait()
	require.NoError(t, errs[1])
	require.Len(t, otherFiles.created, 1)
	require.ErrorContains(t, errs[0], "already in use by cluster "+other.cfg.Identity.Get().ClusterID+" (name)")
	require.Empty(t, firstFiles.created, "the loser must not bootstrap its own cluster")
}

// changingMembership adds a member after a delay.
type changingMembership struct {
	initial []gossip.Member
	added   gossip.Member
	addedAt time.Time
	changed chan struct{}
}

func newChangingMembership(delay time.Duration, added gossip.Member, initial ...gossip.Member) *changingMembership {
	m := &changingMembership{initial: initial, added: added, addedAt: time.Now().Add(delay), changed: make(chan struct{})}
	time.AfterFunc(delay, func() { close(m.changed) })
	return m
}

func (m *changingMembership) Members() []gossip.Member {
	if time.Now().Before(m.addedAt) {
		return m.initial
	}
	return append(slices.Clip(m.initial), m.added)
}

func (m *changingMembership) Changed() <-chan struct{} {
	if time.Now().Before(m.addedAt) {
		return m.changed
	}
	return nil
}

func freshMember(id string) gossip.Member {
	return gossip.Member{NodeID: id, Incarnation: "of " + id, Fresh: true, BootstrapExpect: 3}
}

// With four fresh nodes and three expected, the node with the second lowest id must not bootstrap just because gossip
// has not yet discovered the node with the lowest id.
func TestBootstrapWaitsForStableMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := object.NewMemory()
		f, files := newTestBootstrapper(t, b, 3)
		f.gossip = newChangingMembership(200*time.Millisecond, freshMember("n0"), freshMember("n1"), freshMember("n2"), freshMember("n3"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, f.run(ctx), context.DeadlineExceeded, "the node must wait for n0")
		require.Empty(t, files.created)
		_, err := readClusterFile(t.Context(), b)
		require.ErrorIs(t, err, object.ErrNotFound)
	})
}

// A node that loses the race for the bucket waits for gossip to discover the winner, and joins it.
func TestRaceLoserJoinsWinner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := object.NewMemory()
		require.NoError(t, createClusterFile(t.Context(), b, &clusterFile{Version: 1, ClusterID: "c1", ClusterName: "name", BootstrapperIncarnation: "of n0"}))
		f, files := newTestBootstrapper(t, b, 3)
		winner := gossip.Member{NodeID: "n0", Incarnation: "of n0", ClusterID: "c1"}
		f.gossip = newChangingMembership(3*time.Second, winner, freshMember("n1"), freshMember("n2"), freshMember("n3"))
		require.NoError(t, f.run(t.Context()))
		require.Equal(t, "c1", f.cfg.Identity.Get().ClusterID)
		require.Len(t, files.created, 1)
	})
}

// Transient errors are retried for a minute and logged once. A denied request is not retried.
func TestTransientStoreErrorsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, nil))
		upAt := time.Now().Add(40 * time.Second)
		call := func(context.Context) error {
			if time.Now().Before(upAt) {
				return object.ErrUnavailable
			}
			return nil
		}
		require.NoError(t, RetryStore(t.Context(), logger, "s3://b", StoreWait, call))
		require.Equal(t, 1, strings.Count(log.String(), "\n"), log.String())
		require.Contains(t, log.String(), "failed to reach the object store")

		upAt = time.Now().Add(time.Hour)
		start := time.Now()
		require.ErrorIs(t, RetryStore(t.Context(), logger, "s3://b", StoreWait, call), object.ErrUnavailable)
		require.Equal(t, StoreWait, time.Since(start))

		start = time.Now()
		denied := func(context.Context) error { return object.ErrDenied }
		require.ErrorIs(t, RetryStore(t.Context(), logger, "s3://b", StoreWait, denied), object.ErrDenied)
		require.Zero(t, time.Since(start))
	})
}
