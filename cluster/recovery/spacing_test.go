package recovery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestBackupIntervalScalesWithPartitions(t *testing.T) {
	m := newFakeMetadata(t)
	c := &Checkpointer{cfg: Config{Metadata: m}, lastAt: time.Unix(100, 0)}
	c.last.Store(m.View())
	m.apply(fsm.CreateTopicCommand("small", [16]byte{1}, 1, nil)(1))
	require.True(t, c.due(c.lastAt))
	m.apply(fsm.CreateTopicCommand("large", [16]byte{2}, 2*itemsPerTick, nil)(1))
	require.False(t, c.due(c.lastAt.Add(checkpointTick)))
	require.True(t, c.due(c.lastAt.Add(2*checkpointTick)))
}
