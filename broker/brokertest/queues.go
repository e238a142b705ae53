package brokertest

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/share"
)

// ServeQueues makes all shards read the records of queues and write their dead letters through node.
func (c *Cluster) ServeQueues(node share.Node) { c.queues.Set(node) }

// WakeShards tells the background tasks of the shards that the metadata has changed.
func (c *Cluster) WakeShards() {
	for _, s := range c.Shards {
		s.meta.pin(nil)
	}
}

// CreateQueue creates a queue that starts at offset 0 of existing topics. It raises the feature level if necessary.
func (m *Metadata) CreateQueue(t *testing.T, name string, config map[string]string, topics ...string) {
	t.Helper()
	if m.latest().CheckQueues() != nil {
		m.FinishUpgrade(t)
	}
	cmd := &metav1.ChangeShareGroup{Group: name, Id: rand.Uint64() | 1, MustNotExist: true, SetConfig: config}
	for _, topic := range topics {
		id, ok := m.latest().PartitionID(topic, 0)
		require.True(t, ok, "topic %s does not exist", topic)
		cmd.Subscribe = append(cmd.Subscribe, &metav1.ShareOffset{PartitionId: id})
	}
	m.MustApply(t, fsm.NewCommand(cmd))
}
