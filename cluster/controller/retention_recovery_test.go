package controller

import (
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestRetentionKeepsTheRecordsThatExpiredInAnOutage(t *testing.T) {
	const dayMs, lostMs = int64(24 * time.Hour / time.Millisecond), 1000
	state, object := fsm.New(), "C/0/"+ulid.MustNew(lostMs, nil).String()+".seg"
	for i, cmd := range []*metav1.Command{
		fsm.NewCommand(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}),
		fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}),
		fsm.NewCommand(&metav1.CreateTopic{Name: "t", Uuid: []byte("uuid-of-topic-01"), Partitions: 1}),
		fsm.NewCommand(&metav1.CommitSegments{Object: object, ObjectBytes: 20, Segments: []*metav1.SegmentEntry{
			{PartitionId: 1, EndOffset: 5, SizeBytes: 10, IndexPosition: 10, IndexBytes: 1},
		}}),
	} {
		res, err := state.Apply(uint64(i+1), cmd)
		require.NoError(t, err)
		require.Nil(t, res.GetRejection())
	}
	view, _, err := fsm.Recover(&fsm.Recovery{
		ID: "R1", TimeMs: 9 * dayMs, Base: state.View(), NewestBackupMs: lostMs, ClusterID: "C", Shards: 1,
		Objects: []fsm.FoundObject{{Name: object, SizeBytes: 20}},
	})
	require.NoError(t, err)
	require.Empty(t, planRetention(view, new(partitionTimes), nil, 10*dayMs-1, 0, 10))
	require.Len(t, planRetention(view, new(partitionTimes), nil, 10*dayMs, 0, 10), 1)
}

func TestTombstonesWaitForTheConsumersThatCouldNotReadThem(t *testing.T) {
	uuid, object := []byte{15: 1}, "C/0/"+objectAt(1000)+".seg"
	h := heldTopic{t, fsm.New()}
	h.do(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1})
	h.do(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel})
	h.do(&metav1.CreateTopic{Name: "t", Uuid: uuid, Partitions: 1, Config: map[string]string{fsm.ConfigCleanupPolicy: "compact"}})
	h.do(&metav1.CommitSegments{Object: object, ObjectBytes: 20, Segments: []*metav1.SegmentEntry{
		{PartitionId: 1, EndOffset: 5, SizeBytes: 10},
	}})
	h.do(&metav1.NoteCompaction{PartitionId: 1, EndOffset: 5, KeptTombstones: true, TimeMs: 1000})
	expireAt := func(view *fsm.View, ms int64) {
		t.Helper()
		require.Empty(t, planTombstoneExpiry(view, view, new(partitionTimes), ms-1, time.Minute))
		require.Len(t, planTombstoneExpiry(view, view, new(partitionTimes), ms, time.Minute), 1)
	}
	expireAt(h.state.View(), 1000+dayMs)

	recovered, _, err := fsm.Recover(&fsm.Recovery{
		ID: "R1", TimeMs: 9 * dayMs, Base: h.state.View(), NewestBackupMs: 1000, ClusterID: "C", Shards: 1,
		Objects: []fsm.FoundObject{{Name: object, SizeBytes: 20}},
	})
	require.NoError(t, err)
	expireAt(recovered, 10*dayMs)

	h.do(&metav1.DeleteTopic{Name: "t", Uuid: uuid, TimeMs: 2000, ExpiresMs: 2000 + dayMs})
	h.do(&metav1.UndeleteTopic{Uuid: uuid, Name: "t", Terms: map[uint32]uint64{0: 1}})
	expireAt(h.state.View(), 1000+2*dayMs)
}
