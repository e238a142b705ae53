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
