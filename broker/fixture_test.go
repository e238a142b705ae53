package broker

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is the broker of node n1 in a cluster with three nodes and two shards.
type fixture struct {
	*Broker
	*brokertest.Cluster
}

// newFixture returns the broker of a node with a replica of each shard.
func newFixture(t *testing.T) *fixture {
	t.Helper()
	c := brokertest.NewCluster(t, true)
	b, err := New(Config{
		NodeID: "n1", Metadata: c.Meta, Commands: c.Meta, Router: c.Router, History: c.History,
		Auth: auth.New(auth.Config{Metadata: c.Meta}),
	})
	require.NoError(t, err)
	t.Cleanup(b.Reader().EndPolls)
	return &fixture{b, c}
}

// write writes each value as a separate record to partition 0 of topic t.
func (f *fixture) write(t *testing.T, values ...string) {
	t.Helper()
	for _, v := range values {
		_, err := f.Write(t.Context(), &Write{Topic: "t", Records: records(v)})
		require.NoError(t, err)
	}
}

func records(values ...string) []record.Record {
	out := make([]record.Record, len(values))
	for i, v := range values {
		out[i] = record.Record{TimestampMs: 1, Value: []byte(v)}
	}
	return out
}

// join adds member m, which subscribes to topic t, to group g.
func (f *fixture) join(t *testing.T) {
	t.Helper()
	f.Meta.FinishUpgrade(t)
	_, err := f.Heartbeat(t.Context(), &Heartbeat{Group: "g", Member: group.Spec{MemberID: "m", Topics: []string{"t"}}, Sequence: 1})
	require.NoError(t, err)
}
