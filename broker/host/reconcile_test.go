package host

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/object"
)

type noAddresses struct{}

func (noAddresses) RaftAddr(string) (string, bool) { return "", false }

// The node replays the metadata of a shard that has no leader, and still has the files of a replica that was removed.
func TestSupersededReplicaMakesWayWithoutALeader(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	tr, err := transport.Listen(t.Context(), transport.Config{
		Resolver: noAddresses{}, Listen: func(context.Context, string) (net.Listener, error) { return bufconn.Listen(1), nil },
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, tr.Close()) }()
	h := New(Config{
		NodeID: "n1", RaftAddr: "n1:7000", Dir: t.TempDir(), Metadata: meta, Peers: brokertest.Peers{}, Transport: tr,
		Uploads: object.NewMemory(), Fatal: func(err error) { t.Error(err) },
		Timeouts: replica.Timeouts{Heartbeat: time.Hour, Election: time.Hour, Lease: time.Hour, Commit: time.Hour},
		Settings: shard.Settings{UploadBytes: 1, UploadInterval: time.Hour, CheckpointBytes: 1, TailBytes: 1 << 20, LogMaxBytes: 1 << 30},
	})
	defer h.stopAll()
	// runningAfter assigns a replica to the node, and returns the one that it runs as a result.
	runningAfter := func(id string, state metav1.ReplicaState) string {
		sh := &fsm.Shard{Replicas: []*metav1.Replica{{ReplicaId: id, NodeId: "n1", State: state}}}
		for range 2 {
			require.NoError(t, h.reconcileShard(t.Context(), meta.View(), sh))
		}
		return h.running[0].replicaID
	}
	removed, current := "n1/"+ulid.Make().String(), "n1/"+ulid.Make().String()
	for _, id := range []string{removed, current} {
		require.NoError(t, replica.Create(h.dir(0, id)))
	}

	require.Equal(t, removed, runningAfter(removed, metav1.ReplicaState_REPLICA_STATE_STARTED))
	require.Equal(t, removed, runningAfter(current, metav1.ReplicaState_REPLICA_STATE_NEW), "a quorum may still need the old replica")
	require.Equal(t, current, runningAfter(current, metav1.ReplicaState_REPLICA_STATE_STARTED))
	require.DirExists(t, h.dir(0, removed), "no leader has confirmed the removal")
}
