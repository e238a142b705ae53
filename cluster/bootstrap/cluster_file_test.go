package bootstrap

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

func TestClusterFileIsCreatedOnce(t *testing.T) {
	b := object.NewMemory()
	_, err := readClusterFile(t.Context(), b)
	require.ErrorIs(t, err, object.ErrNotFound)
	file := &clusterFile{Version: 1, ClusterID: "c1", ClusterName: "n", Bootstrapper: "n1", BootstrapperIncarnation: "i", Shards: 6}
	require.NoError(t, createClusterFile(t.Context(), b, file))
	require.NoError(t, createClusterFile(t.Context(), b, file), "a retry after a lost response succeeds")
	other := *file
	other.ClusterID = "c2"
	require.ErrorIs(t, createClusterFile(t.Context(), b, &other), object.ErrExists)
	got, err := readClusterFile(t.Context(), b)
	require.NoError(t, err)
	require.Equal(t, file, got)

	require.NoError(t, checkStore(t.Context(), b, "url", "c1"))
	require.ErrorIs(t, checkStore(t.Context(), b, "url", "c2"), ErrWrongStore)
	require.ErrorIs(t, checkStore(t.Context(), object.NewMemory(), "url", "c1"), ErrWrongStore)
}

func TestCorruptClusterFile(t *testing.T) {
	for name, text := range map[string]string{
		"invalid JSON":       "x",
		"missing cluster id": `{"version":1}`,
		"later version":      `{"version":7,"cluster_id":"c1"}`,
	} {
		t.Run(name, func(t *testing.T) {
			b := object.NewMemory()
			require.NoError(t, b.Put(t.Context(), object.ClusterFileName, strings.NewReader(text), int64(len(text))))
			require.ErrorIs(t, checkStore(t.Context(), b, "url", "c1"), ErrWrongStore)
		})
	}
}

// fakeMembership is a fixed list of gossip members.
type fakeMembership []gossip.Member

func (f fakeMembership) Members() []gossip.Member { return f }
func (f fakeMembership) Changed() <-chan struct{} { return nil }

// fakeFiles records the replicas that were created.
type fakeFiles struct{ created []string }

func (f *fakeFiles) Create(id string) error { f.created = append(f.created, id); return nil }
func (f *fakeFiles) CreateFrom(id, _ string, _ *fsm.View) error {
	f.created = append(f.created, id+" recovered")
	return nil
}

func newTestBootstrapper(t *testing.T, b object.Bucket, expect int, others ...gossip.Member) (*bootstrapper, *fakeFiles) {
	t.Helper()
	id, err := OpenIdentity(t.TempDir(), "n1", "name")
	require.NoError(t, err)
	self := gossip.Member{NodeID: "n1", Incarnation: id.Get().Incarnation, Fresh: true, BootstrapExpect: expect}
	files := &fakeFiles{}
	return &bootstrapper{
		cfg: &Config{
			NodeID: "n1", BootstrapExpect: expect, Shards: 6, ObjectStore: "url", Identity: id, Bucket: b, OnWait: func(string) {},
			Logger: slog.New(slog.DiscardHandler),
		},
		gossip: fakeMembership(append(others, self)), files: files, join: func(context.Context, string, string) error { return nil },
	}, files
}

func TestBootstrapCreatesCluster(t *testing.T) {
	b := object.NewMemory()
	f, files := newTestBootstrapper(t, b, 1)
	require.NoError(t, f.run(t.Context()))
	id := f.cfg.Identity.Get()
	require.NotEmpty(t, id.ClusterID)
	require.True(t, id.Bootstrapping)
	require.Equal(t, []string{id.MetadataReplicaID}, files.created)
	require.NoError(t, checkStore(t.Context(), b, "url", id.ClusterID))
	require.NoError(t, f.run(t.Context()), "an existing member does not bootstrap again")
	require.Len(t, files.created, 1)
}

// A node that crashed after it created cluster.json resumes with the same cluster, even if a node with a lower id has
// appeared.
func TestBootstrapResumesAfterCrash(t *testing.T) {
	b := object.NewMemory()
	f, _ := newTestBootstrapper(t, b, 1)
	require.NoError(t, f.run(t.Context()))
	f.gossip = append(f.gossip.(fakeMembership), gossip.Member{NodeID: "n0", Fresh: true, BootstrapExpect: 1})
	before := f.cfg.Identity.Get()
	require.NoError(t, f.cfg.Identity.update(func(id *Identity) { id.MetadataReplicaID = "" }))
	require.NoError(t, f.run(t.Context()))
	require.Equal(t, before.ClusterID, f.cfg.Identity.Get().ClusterID)
}

func TestBucketOfAnotherClusterIsRejected(t *testing.T) {
	b := object.NewMemory()
	require.NoError(t, createClusterFile(t.Context(), b, &clusterFile{Version: 1, ClusterID: "other", BootstrapperIncarnation: "x"}))
	f, files := newTestBootstrapper(t, b, 1)
	err := f.run(t.Context())
	require.ErrorContains(t, err, "--object-store")
	require.ErrorContains(t, err, "--join")
	require.Empty(t, files.created)
	require.Empty(t, f.cfg.Identity.Get().ClusterID)
}

func TestJoinRequiresMatchingBucket(t *testing.T) {
	other := gossip.Member{NodeID: "n2", ClusterID: "c1"}
	f, _ := newTestBootstrapper(t, object.NewMemory(), 0, other)
	require.ErrorIs(t, f.run(t.Context()), ErrWrongStore)

	b := object.NewMemory()
	require.NoError(t, createClusterFile(t.Context(), b, &clusterFile{Version: 1, ClusterID: "c1"}))
	f, files := newTestBootstrapper(t, b, 0, other)
	require.NoError(t, f.run(t.Context()))
	id := f.cfg.Identity.Get()
	require.Equal(t, "c1", id.ClusterID)
	require.False(t, id.Bootstrapping)
	require.Equal(t, []string{id.MetadataReplicaID}, files.created)
}

// recoverableBucket returns a bucket that holds a prepared recovery of a lost cluster.
func recoverableBucket(t *testing.T, id string) object.Bucket {
	t.Helper()
	b := object.NewMemory()
	require.NoError(t, createClusterFile(t.Context(), b, &clusterFile{
		Version: 1, ClusterID: id, ClusterName: "name", BootstrapperIncarnation: "gone", Shards: 6,
	}))
	cluster, err := RecoverableCluster(t.Context(), b, "url")
	require.NoError(t, err)
	plan, err := recovery.NewPlan(t.Context(), b, cluster)
	require.NoError(t, err)
	require.NoError(t, plan.Execute(t.Context(), b))
	return b
}

// Exactly one fresh node starts a recovered cluster. Nodes from the previous recovery epoch are rejected.
func TestRecoveredClusterIsStartedOnce(t *testing.T) {
	b := recoverableBucket(t, "c1")
	f, files := newTestBootstrapper(t, b, 1)
	require.NoError(t, f.run(t.Context()))
	id := f.cfg.Identity.Get()
	require.Equal(t, "c1", id.ClusterID)
	require.NotEmpty(t, id.RecoveryID)
	require.False(t, id.Bootstrapping)
	require.Equal(t, []string{id.MetadataReplicaID + " recovered"}, files.created)

	require.NoError(t, f.cfg.Identity.update(func(id *Identity) { id.MetadataReplicaID = "" }))
	require.NoError(t, f.run(t.Context()), "the node resumes after a crash")
	require.Len(t, files.created, 2)

	lateNode, _ := newTestBootstrapper(t, b, 1)
	require.ErrorContains(t, lateNode.run(t.Context()), "already in use", "the node that claimed the recovery is unreachable")
	joiner, _ := newTestBootstrapper(t, b, 0, gossip.Member{NodeID: "n2", ClusterID: "c1"})
	require.NoError(t, joiner.run(t.Context()))
	require.Equal(t, id.RecoveryID, joiner.cfg.Identity.Get().RecoveryID)

	checker := &StoreChecker{bucket: b, url: "url", clusterID: "c1", log: slog.New(slog.DiscardHandler)}
	_, err := checker.CheckOnce(t.Context())
	require.ErrorIs(t, err, recovery.ErrSuperseded)
	require.ErrorIs(t, checker.Run(t.Context()), recovery.ErrSuperseded)
	checker.recoveryID = id.RecoveryID
	verified, err := checker.CheckOnce(t.Context())
	require.NoError(t, err)
	require.True(t, verified)
}

func TestRecoveredClusterKeepsItsName(t *testing.T) {
	b := recoverableBucket(t, "c1")
	f, files := newTestBootstrapper(t, b, 1)
	require.NoError(t, f.cfg.Identity.update(func(id *Identity) { id.ClusterName = "other" }))
	require.ErrorContains(t, f.run(t.Context()), "already in use by cluster c1 (name)")
	require.Empty(t, files.created)
}

func TestRecoverableCluster(t *testing.T) {
	b := object.NewMemory()
	_, err := RecoverableCluster(t.Context(), b, "url")
	require.ErrorContains(t, err, "no cluster to recover")
	require.NoError(t, createClusterFile(t.Context(), b, &clusterFile{Version: 1, ClusterID: "c1"}))
	_, err = RecoverableCluster(t.Context(), b, "url")
	require.ErrorContains(t, err, "0 shards")
}
