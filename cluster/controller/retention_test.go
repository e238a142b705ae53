package controller

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
)

func TestRetentionSkipsTopicsThatFollowTheirSource(t *testing.T) {
	for keep, trims := range map[bool]int{false: 0, true: 1} {
		state := fsm.New()
		apply := func(cmd *metav1.Command) {
			res, err := state.Apply(state.View().Index()+1, cmd)
			require.NoError(t, err)
			require.Nil(t, res.GetRejection())
		}
		apply(fsm.NewCommand(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}))
		apply(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
		apply(mirrortest.Create(keep))
		apply(mirrortest.AddTopic("t", map[string]string{"retention.bytes": "1"}))
		for _, object := range []string{"old", "new"} {
			p, _ := state.View().Partition(1)
			apply(mirrortest.Commit(object, p, p.NextBase()+10, p.NextBase()+10))
		}
		require.Len(t, planRetention(state.View(), new(partitionTimes), nil, 5000, 0, 10), trims)
		apply(mirrortest.Promote("t"))
		require.Len(t, planRetention(state.View(), new(partitionTimes), nil, 5000, 0, 10), 1)
	}
}

func TestRetentionKeepsRecordsThatWaitInAQueue(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	for name, c := range map[string]struct {
		topic, queue map[string]string
		retainFrom   *int64
		nowMs, want  int64
	}{
		"Kafka's defaults":      {nowMs: 8 * day, want: 30},
		"not reported yet":      {queue: map[string]string{"share.delay.enable": "true"}, nowMs: 8 * day, want: 10},
		"reported":              {retainFrom: new(int64(25)), nowMs: 8 * day, want: 20},
		"nothing waits":         {retainFrom: new(int64(30)), nowMs: 8 * day, want: 30},
		"the default limit":     {retainFrom: new(int64(25)), nowMs: 401 * day, want: 30},
		"the topic's limit":     {topic: map[string]string{"queue.retention.ms": "1"}, retainFrom: new(int64(15)), nowMs: 8 * day, want: 30},
		"no limit":              {topic: map[string]string{"queue.retention.ms": "-1"}, retainFrom: new(int64(15)), nowMs: 900 * day, want: 10},
		"the size limit wins":   {topic: map[string]string{"retention.bytes": "1"}, retainFrom: new(int64(15)), nowMs: 8 * day, want: 20},
		"retention is not over": {retainFrom: new(int64(25)), nowMs: day},
	} {
		t.Run(name, func(t *testing.T) {
			state := fsm.New()
			apply := func(cmd *metav1.Command) {
				res, err := state.Apply(state.View().Index()+1, cmd)
				require.NoError(t, err)
				require.Nil(t, res.GetRejection())
			}
			apply(fsm.NewCommand(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}))
			apply(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
			apply(mirrortest.Create(true))
			apply(mirrortest.AddTopic("t", c.topic))
			for _, object := range []string{"0000000001AAAAAAAAAAAAAAAA", "0000000001BBBBBBBBBBBBBBBB", "0000000001CCCCCCCCCCCCCCCC"} {
				p, _ := state.View().Partition(1)
				apply(mirrortest.Commit(object, p, p.NextBase()+10, p.NextBase()+10))
			}
			apply(fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 1, SetConfig: c.queue, Subscribe: []*metav1.ShareOffset{{PartitionId: 1}}}))
			apply(fsm.NewCommand(&metav1.SaveShareOffsets{Group: "q", Offsets: []*metav1.ShareOffset{{PartitionId: 1, Generation: 1, Offset: 12, RetainFrom: c.retainFrom}}}))
			var got int64
			planned := state.View()
			apply(fsm.NewCommand(&metav1.SaveShareOffsets{Group: "q", Offsets: []*metav1.ShareOffset{{PartitionId: 1, Generation: 1, RetainFrom: new(int64(0))}}}))
			for _, trim := range planRetention(planned, new(partitionTimes), nil, c.nowMs, 0, 10) {
				got = trim.GetLogStartOffset()
				require.False(t, revived(planned, planned, trim))
				require.True(t, revived(planned, state.View(), trim), "a redrive has overtaken the trim")
			}
			require.Equal(t, c.want, got)
		})
	}
}

func TestRetentionKeepsLettersUntilTheirRedrive(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	named, retaining := map[string]string{groupconfig.DeadLetterTopic: "dead"}, map[string]string{groupconfig.DeadLetterRetain: "true"}
	for name, c := range map[string]struct {
		letters               string
		queue                 map[string]string
		redriven, nowMs, want int64
	}{
		"no redrive group yet":     {"dead", named, -1, 8 * day, 0},
		"partly redriven":          {"dead", named, 25, 8 * day, 20},
		"the limit":                {"dead", named, 0, 401 * day, 30},
		"the queue's former topic": {"dead", nil, 15, 8 * day, 10},
		"automatic":                {"__dead.jobs", retaining, 15, 8 * day, 10},
		"automatic, as in Kafka":   {"__dead.jobs", nil, 15, 8 * day, 30},
	} {
		t.Run(name, func(t *testing.T) {
			state := fsm.New()
			apply := func(cmd *metav1.Command) {
				res, err := state.Apply(state.View().Index()+1, cmd)
				require.NoError(t, err)
				require.Nil(t, res.GetRejection())
			}
			subscribe := func(group string, config map[string]string, o *metav1.ShareOffset) {
				apply(fsm.NewCommand(&metav1.ChangeShareGroup{Group: group, Id: 1, SetConfig: config, Subscribe: []*metav1.ShareOffset{o}}))
			}
			apply(fsm.NewCommand(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}))
			apply(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
			apply(mirrortest.Create(true))
			apply(mirrortest.AddTopic(c.letters, map[string]string{fsm.ConfigDeadLetters: "true"}))
			for _, object := range []string{"0000000001AAAAAAAAAAAAAAAA", "0000000001BBBBBBBBBBBBBBBB", "0000000001CCCCCCCCCCCCCCCC"} {
				p, _ := state.View().Partition(1)
				apply(mirrortest.Commit(object, p, p.NextBase()+10, p.NextBase()+10))
			}
			apply(fsm.NewCommand(&metav1.CreateTopic{Name: "jobs", Uuid: []byte{15: 9}, Partitions: 1}))
			subscribe("q", c.queue, &metav1.ShareOffset{PartitionId: 2})
			if c.redriven >= 0 {
				subscribe("q"+fsm.RedriveSuffix, nil, &metav1.ShareOffset{PartitionId: 1, Offset: c.redriven})
			}
			var got int64
			for _, trim := range planRetention(state.View(), new(partitionTimes), nil, c.nowMs, 0, 10) {
				got = trim.GetLogStartOffset()
			}
			require.Equal(t, c.want, got)
		})
	}
}
