package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is the Admin of node n1 in a cluster with three nodes and two shards.
type fixture struct {
	*Admin
	*core
	*brokertest.Cluster
	// alive is what gossip reports.
	alive func(nodeID string) bool
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{Cluster: brokertest.NewCluster(t, true), alive: func(string) bool { return true }}
	b, err := broker.New(broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, History: f.History,
		Auth: auth.New(auth.Config{Metadata: f.Meta}), Alive: func(id string) bool { return f.alive(id) },
	})
	require.NoError(t, err)
	a, err := New(Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, Status: f.Status, Broker: b,
	})
	require.NoError(t, err)
	f.Admin, f.core = a, a.Topics.core
	return f
}

// errorOf discards the response of an operation.
func errorOf(_ any, err error) error { return err }
