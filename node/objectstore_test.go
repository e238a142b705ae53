package node

import (
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

// If the object store is unreachable on the first start, the node exits with an error that names the setting. It does
// not fall back to other storage.
func TestUnreachableObjectStoreFailsFirstStart(t *testing.T) {
	t.Parallel()
	s3test.SetCredentials(t)
	store := "s3://bucket/prefix?region=eu-west-1&path_style=true&endpoint=http://" + freeAddr(t)
	dir := t.TempDir()
	n := startNode(t, testConfig(t, "n1", dir, map[string]string{"object-store": store}), func(n *Node) { n.storeTimeout = 2 * time.Second })
	require.ErrorContains(t, n.waitStartFailure(), "--object-store")
	replicaDirs, err := filepath.Glob(filepath.Join(dir, "n1", "*", "*"))
	require.NoError(t, err)
	require.Empty(t, replicaDirs, "the node must not create a replica")
}

// A node stays ready and accepts records while its object store is down, and uploads them when the store is back.
func TestNodeStaysReadyDuringObjectStoreOutage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNode(t, testConfig(t, "n1", dir, map[string]string{"upload-interval": "100ms"}))
	n.waitReady()
	n.createTopic()
	n.produce("0")
	store := filepath.Join(dir, "objects")
	require.NoError(t, os.Rename(store, store+".away"))
	require.NoError(t, os.WriteFile(store, nil, 0o600)) // replacing the directory with a file makes uploads fail
	n.produce("1")
	require.Never(t, func() bool {
		code, body := n.ready()
		return code == http.StatusServiceUnavailable && !strings.Contains(body, "timed out after")
	}, 3*time.Second, pollInterval)
	n.produce("2")
	require.Equal(t, "0 1 2", n.consume())
	require.NoError(t, os.Remove(store))
	require.NoError(t, os.Rename(store+".away", store))
	partition := int32(0)
	_, err := n.client().Produce(n.callContext(), &streamhousev1.ProduceRequest{
		Topic: testTopic, Partition: &partition, Record: &streamhousev1.Record{Value: []byte("3")}, Acks: streamhousev1.Acks_ACKS_DURABLE,
	})
	require.NoError(t, err)
}

// A member that starts during an outage writes nothing until it knows that the bucket is its own.
func TestMemberDoesNotWriteToUnverifiedBucket(t *testing.T) {
	t.Parallel()
	srv, dir := s3test.Start(t), t.TempDir()
	cfg := testConfig(t, "n1", dir, map[string]string{"object-store": srv.URL("right"), "upload-interval": "100ms"})
	n := startNode(t, cfg)
	n.waitReady()
	n.createTopic()
	n.stop()
	srv.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		unreadable := strings.HasSuffix(r.URL.Path, "/cluster.json")
		if unreadable {
			http.NotFound(w, r)
		}
		return unreadable
	})
	cfg.ObjectStore = srv.URL("wrong")
	n = startNode(t, cfg)
	n.waitReady()
	n.produce("0")
	// Without the guard, the upload succeeds well before this many further reads of the cluster file.
	reads := func() int { return strings.Count(strings.Join(srv.Requests(), "\n"), "GET /bucket/wrong/cluster.json") }
	before := reads()
	require.True(t, waitFor(func() bool { return reads() >= before+12 }))
	require.NotContains(t, strings.Join(srv.Requests(), "\n"), "PUT /bucket/wrong")
}

func TestStoreThatIgnoresEncryptionFailsTheCheckAndTheStart(t *testing.T) {
	t.Parallel()
	store, dir := s3test.Start(t), t.TempDir()
	plain := testConfig(t, "n1", dir, map[string]string{"object-store": store.URL("p")})
	encrypted := plain
	encrypted.ObjectStore += "&sse=AES256"
	require.ErrorContains(t, Check(t.Context(), encrypted, slog.New(slog.DiscardHandler)), "remove sse=")
	require.ErrorContains(t, startNode(t, encrypted).waitStartFailure(), "remove sse=", "a new node")

	n := startNode(t, plain)
	n.waitReady()
	n.stop()
	require.ErrorContains(t, startNode(t, encrypted).waitStartFailure(), "remove sse=", "a member of a cluster")

	store.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		s3test.WriteError(w, r, http.StatusServiceUnavailable, "ServiceUnavailable")
		return true
	})
	require.NoError(t, Check(t.Context(), encrypted, slog.New(slog.DiscardHandler)))
	startNode(t, encrypted).waitReady()
}
