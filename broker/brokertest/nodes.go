package brokertest

import (
	"testing"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// RegisterNode adds a node with the named listeners, or replaces the listeners of a known node.
func (m *Metadata) RegisterNode(t *testing.T, id string, listeners ...string) {
	t.Helper()
	addrs := make(map[string]string)
	for _, name := range listeners {
		addrs[name] = id + ":9092"
	}
	m.MustApply(t, fsm.NewCommand(&metav1.RegisterNode{
		NodeId: id, Incarnation: "i" + id, MetadataReplicaId: id + "/m", RaftAddr: id + ":7000", GrpcAddr: id + ":50051",
		HttpAddr: id + ":8080", GossipAddr: id + ":7946", FeatureLevel: fsm.FeatureLevel, TimeMs: 1, Listeners: addrs,
	}))
}
