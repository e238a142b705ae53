package recovery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestBackupIntervalScalesWithPartitions(t *testing.T) {
	m := newFakeMetadata(t)
	c := &Checkpointer{cfg: Config{Metadata: m}, lastAt: time.Unix(100, 0)}
	c.last.Store(m.View())
	m.apply(fsm.NewCommand(&metav1.CreateTopic{Name: "small", Uuid: []byte{1, 15: 0}, Partitions: 1, TimeMs: 1}))
	require.True(t, c.due(c.lastAt))
	m.apply(fsm.NewCommand(&metav1.CreateTopic{Name: "large", Uuid: []byte{2, 15: 0}, Partitions: uint32(2 * itemsPerTick), TimeMs: 1}))
	require.False(t, c.due(c.lastAt.Add(checkpointTick)))
	require.True(t, c.due(c.lastAt.Add(2*checkpointTick)))
}
