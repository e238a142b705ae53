package controller

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestTopicExpiresAfterItsWindowEvenIfTheClockWasAhead(t *testing.T) {
	for _, ahead := range []time.Duration{0, 365 * 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			state, id, deleted := fsm.New(), []byte("uuid-of-topic-01"), time.Now().Add(ahead)
			for i, cmd := range []*metav1.Command{
				fsm.NewCommand(&metav1.InitCluster{ClusterId: "c", ClusterName: "test", Shards: 1, ObjectStore: "file:///x"}),
				fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevelUndelete}),
				fsm.NewCommand(&metav1.CreateTopic{Name: "t", Uuid: id, Partitions: 1}),
				fsm.NewCommand(&metav1.DeleteTopic{Name: "t", Uuid: id, TimeMs: deleted.UnixMilli(), ExpiresMs: deleted.Add(time.Hour).UnixMilli()}),
			} {
				res, err := state.Apply(uint64(i+1), cmd)
				require.NoError(t, err)
				require.Nil(t, res.GetRejection())
			}
			var times topicTimes
			for _, wait := range []time.Duration{time.Hour - time.Second, time.Second} {
				require.Empty(t, expiredTopics(state.View(), &times, time.Now().UnixMilli()))
				<-time.After(wait)
			}
			require.Len(t, expiredTopics(state.View(), &times, time.Now().UnixMilli()), 1)
		})
	}
}
