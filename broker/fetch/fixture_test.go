package fetch

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is the reader of node n1 in a cluster with three nodes and two shards. The node has a replica of each shard.
type fixture struct {
	*Reader
	*brokertest.Cluster
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	c := brokertest.NewCluster(t, true)
	authorizer := auth.New(auth.Config{Metadata: c.Meta})
	f := &fixture{Cluster: c, Reader: New(Config{
		NodeID: "n1", Metadata: c.Meta, Auth: authorizer, Router: c.Router, History: c.History, Pages: c.History.Pages,
		Locator:    locate.New("n1", c.Meta, authorizer, c.Router, func(string) bool { return true }),
		Watermarks: routing.NewWatermarks(), MaxRequestBytes: routing.DefaultMaxRequestBytes,
		CountBytes: func(uint64, int) {}, CountRecords: func(string, string, int) {},
	})}
	t.Cleanup(f.EndPolls)
	return f
}

// write stores each value as a separate batch in partition 0 of a topic.
func (f *fixture) write(t *testing.T, topic string, values ...string) {
	t.Helper()
	id, ok := f.Meta.View().PartitionID(topic, 0)
	require.True(t, ok)
	f.Store(t, id, values...)
}
