package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/fsm"
)

// fixture holds the services of node n1 in a cluster with three nodes and two shards.
type fixture struct {
	*brokertest.Cluster
	*service

	broker *broker.Broker
	// canLeaveErr is the result of Config.CanLeave for every node.
	canLeaveErr error
}

// newFixture returns the services. If replicas is set, their node has a replica of each shard.
func newFixture(t *testing.T, replicas bool) *fixture {
	t.Helper()
	f := &fixture{Cluster: brokertest.NewCluster(t, replicas)}
	var err error
	f.broker, err = broker.New(broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, History: f.History,
		Auth: auth.New(auth.Config{Metadata: f.Meta}),
	})
	require.NoError(t, err)
	t.Cleanup(f.broker.Reader().EndPolls)
	a, err := admin.New(admin.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, Status: f.Status, Broker: f.broker,
		CanLeave: func(string) error { return f.canLeaveErr },
	})
	require.NoError(t, err)
	f.service = &service{Admin: a, broker: f.broker, guard: grpcserver.NewGuard(grpcserver.Config{MaxRequestBytes: 16 << 20})}
	return f
}

// newTopicFixture is like newFixture, and also creates the topic "t".
func newTopicFixture(t *testing.T, replicas bool, partitions uint32) (*fixture, *fsm.Topic) {
	t.Helper()
	f := newFixture(t, replicas)
	return f, f.Meta.CreateTopic(t, "t", partitions, nil)
}
