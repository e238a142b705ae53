package bootstrap

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLockIsExclusive(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	l, err := LockDir(dir)
	require.NoError(t, err)
	_, err = LockDir(dir)
	require.ErrorContains(t, err, "in use by another process")
	require.ErrorContains(t, err, "--data-dir")
	require.NoError(t, l.Close())
	again, err := LockDir(dir)
	require.NoError(t, err)
	require.NoError(t, again.Close())
}

func TestLockErrorNamesDataDir(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err := LockDir(filepath.Join(file, "dir"))
	require.ErrorContains(t, err, "--data-dir")
}

func TestIdentityPersists(t *testing.T) {
	dir := t.TempDir()
	f, err := OpenIdentity(dir, "n1", "c")
	require.NoError(t, err)
	created := f.Get()
	require.Len(t, created.Incarnation, 26)
	require.Empty(t, created.ClusterID)
	require.NoError(t, f.update(func(id *Identity) {
		id.ClusterID, id.MetadataReplicaID = "cluster", "n1/x"
		id.Peers = []peerAddr{{NodeID: "n2", RaftAddr: "r", GossipAddr: "g"}}
	}))
	again, err := OpenIdentity(dir, "n1", "c")
	require.NoError(t, err)
	require.Equal(t, f.Get(), again.Get())
	require.Equal(t, created.Incarnation, again.Get().Incarnation)
	require.NoFileExists(t, filepath.Join(dir, "node.json.tmp"))
}

func TestInvalidIdentityIsRejected(t *testing.T) {
	for name, tc := range map[string]struct {
		file, nodeID, cluster, want string
	}{
		"another node":    {`{"version":1,"node_id":"n1","incarnation":"i","cluster_name":"c"}`, "n2", "c", "--node-id n2"},
		"another cluster": {`{"version":1,"node_id":"n1","incarnation":"i","cluster_name":"c"}`, "n1", "d", "--cluster-name d"},
		"truncated":       {`{"version":1,"node`, "n1", "c", "node.json is corrupt"},
		"empty":           {`{}`, "n1", "c", "node.json is corrupt"},
		"later version":   {`{"version":9,"node_id":"n1","incarnation":"i","cluster_name":"c"}`, "n1", "c", "upgrade"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(dir, "node.json"), []byte(tc.file), 0o600))
			_, err := OpenIdentity(dir, tc.nodeID, tc.cluster)
			require.ErrorContains(t, err, tc.want)
		})
	}
}

// A directory with logs but no node.json is not fresh. A new identity would orphan the logs.
func TestLogsWithoutIdentityAreRejected(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "shards", "0"), 0o700))
	_, err := OpenIdentity(dir, "n1", "c")
	require.ErrorContains(t, err, "contains shards but no node.json")
}

func TestHasOtherVoters(t *testing.T) {
	id := Identity{NodeID: "n1", MetadataReplicaID: "n1/b"}
	require.False(t, id.hasOtherVoters())
	id.MetadataVoters = []string{"n1/a"}
	require.False(t, id.hasOtherVoters(), "an earlier replica of this node does not count as another voter")
	id.MetadataVoters = []string{"n1/a", "n2/a"}
	require.True(t, id.hasOtherVoters())
}

// No single bit flip in node.json may change the node's identity.
func TestBitFlipInIdentity(t *testing.T) {
	dir := t.TempDir()
	f, err := OpenIdentity(dir, "n1", "c")
	require.NoError(t, err)
	require.NoError(t, f.update(func(id *Identity) { id.ClusterID, id.MetadataReplicaID = "cluster", "n1/x" }))
	path := filepath.Join(dir, identityFileName)
	intact, err := os.ReadFile(path)
	require.NoError(t, err)
	want := f.Get()
	for bit := range 8 * len(intact) {
		corrupted := bytes.Clone(intact)
		corrupted[bit/8] ^= 1 << (bit % 8)
		got, err := decodeIdentity(corrupted)
		if err == nil { // For example, if the flip is in the checksum's key.
			require.Equal(t, want, got, "bit %d", bit)
		}
	}
	for n := range intact[:len(intact)-2] {
		require.NoError(t, os.WriteFile(path, intact[:n], 0o600))
		_, err := OpenIdentity(dir, "n1", "c")
		require.ErrorContains(t, err, path, "truncated to %d bytes", n)
	}
}

func FuzzDecodeIdentity(f *testing.F) {
	intact, err := encodeIdentity(&Identity{Version: 1, NodeID: "n1", Incarnation: "i", ClusterName: "c"})
	require.NoError(f, err)
	f.Add(intact)
	f.Add([]byte(`{"version":1,"node_id":"n1","incarnation":"i","cluster_name":"c"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		id, err := decodeIdentity(data)
		if err != nil {
			return
		}
		again, err := encodeIdentity(&id)
		require.NoError(t, err)
		_, err = decodeIdentity(again)
		require.NoError(t, err)
	})
}

func TestIdentityIsReadableDuringAnUpdate(t *testing.T) {
	f, err := OpenIdentity(t.TempDir(), "n1", "prod")
	require.NoError(t, err)
	require.NoError(t, f.update(func(id *Identity) {
		id.ClusterID = "new"
		require.Empty(t, f.Get().ClusterID)
	}))
	require.Equal(t, "new", f.Get().ClusterID)
}
