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

func TestBackupIntervalScalesWithTheLastBackup(t *testing.T) {
	b, m := withOrders(t)
	c, err := NewCheckpointer(Config{Metadata: m, Bucket: b, Grace: time.Hour})
	require.NoError(t, err)
	require.NoError(t, c.write(t.Context()))
	all, err := listBackups(t.Context(), b, metadataPrefix("C"))
	require.NoError(t, err)
	data, err := get(t.Context(), b, newestName(all), maxMetaBytes)
	require.NoError(t, err)
	require.Len(t, data, int(c.LastBackupBytes()))

	m.create("new")
	require.True(t, c.due(c.lastAt), "a small backup causes no delay")
	for size, want := range map[int]time.Duration{15_500_000: 15 * time.Second, 1 << 30: maxSizeSpacing} {
		c.lastBytes.Store(int64(size))
		require.False(t, c.due(c.lastAt.Add(want-time.Millisecond)))
		require.True(t, c.due(c.lastAt.Add(want)))
	}
	require.Less(t, maxSizeSpacing+10*checkpointTick, time.Minute, "the spacing must not cause MetadataCheckpointLate")
}
