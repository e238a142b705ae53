//go:build root

package integration_test

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// startTransportCluster starts a single node. Its alert takes two minutes to resolve, so it does not share a cluster
// with scenarios that would have to wait for it.
func startTransportCluster(t *testing.T) *alertEnv {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{"shards": "1"})})
	c.WaitInSync(syncTimeout)
	return &alertEnv{c: c}
}

// corruptRaftRequest connects to a replica as another node would, and sends one request whose type byte is corrupt. See
// docs/internals/format/raft-preface.md for the protocol.
func corruptRaftRequest(t *testing.T, env *alertEnv) func() {
	t.Helper()
	// The rule needs a sample from before the increase.
	env.p.WaitValue(alertTimeout, "sum(streamhouse_raft_corrupt_requests_total)", 0)

	n, st := env.c.Nodes[0], env.c.Status()
	dialer := tls.Dialer{Config: harness.TLSOf(n.NewTLSFiles(harness.CA, time.Hour).Pair)}
	conn, err := dialer.DialContext(callContext(t), "tcp", n.RaftAddr)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	require.NoError(t, conn.SetDeadline(time.Now().Add(callTimeout)))

	shard := st.GetShards()[0]
	preface := binary.BigEndian.AppendUint64([]byte("SHN\x01\x01"), uint64(shard.GetShard()))
	for _, id := range []string{st.GetClusterId(), shard.GetReplicas()[0].GetReplicaId()} {
		preface = append(append(preface, byte(len(id))), id...)
	}
	const unknownType = 0x80 // AppendEntries with one flipped bit
	_, err = conn.Write(append(preface, unknownType))
	require.NoError(t, err)
	response, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Equal(t, []byte{0}, response, "the node must accept the preface, and then close the connection")
	return func() {}
}
