package controller

import (
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

const dayMs = 24 * 60 * 60 * 1000

// heldTopic is a topic whose only partition has three segments of ten offsets. The last one is a week younger.
type heldTopic struct {
	t     *testing.T
	state *fsm.State
}

// newHeldTopic uses a mirror, whose commits are the shortest to write. With keep, it has its own retention.
func newHeldTopic(t *testing.T, name string, level uint32, keep bool) heldTopic {
	t.Helper()
	h := heldTopic{t, fsm.New()}
	h.do(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1})
	h.do(&metav1.SetFeatureLevel{Level: level})
	h.apply(mirrortest.Create(keep))
	h.apply(mirrortest.AddTopic(name, nil))
	for _, ms := range []int64{1, 2, 7 * dayMs} {
		p, _ := h.state.View().Partition(1)
		h.apply(mirrortest.Commit(objectAt(ms), p, p.NextBase()+10, p.NextBase()+10))
	}
	return h
}

func objectAt(ms int64) string { return ulid.MustNewDefault(time.UnixMilli(ms)).String() }

func (h heldTopic) apply(cmd *metav1.Command) {
	res, err := h.state.Apply(h.state.View().Index()+1, cmd)
	require.NoError(h.t, err)
	require.Nil(h.t, res.GetRejection())
}

func (h heldTopic) do(body proto.Message) { h.apply(fsm.NewCommand(body)) }

// save subscribes a group if necessary, and reports that it has settled the offsets of the topic except for some.
func (h heldTopic) save(group string, config map[string]string, retainFrom *int64, unsettled ...int64) {
	h.do(&metav1.ChangeShareGroup{Group: group, Id: 1, SetConfig: config, Subscribe: []*metav1.ShareOffset{{PartitionId: 1}}})
	start, _ := h.state.View().ShareStart(group, 1)
	h.do(&metav1.SaveShareOffsets{Group: group, Offsets: []*metav1.ShareOffset{
		{PartitionId: 1, Generation: start.Generation, Settled: offsetsExcept(0, 30, unsettled...).Encode(), RetainFrom: retainFrom},
	}})
}

// expire runs a round of expiry, and returns what it has added.
func (h heldTopic) expire(nowMs int64) offsetset.Set {
	before, _ := h.state.View().Partition(1)
	for _, c := range planExpiry(h.state.View(), new(partitionTimes), nil, nowMs, 0, 10) {
		h.do(c)
	}
	require.Empty(h.t, planExpiry(h.state.View(), new(partitionTimes), nil, nowMs, 0, 10))
	after, _ := h.state.View().Partition(1)
	return after.Expired().Without(before.Expired())
}

func offsetsExcept(from, to int64, except ...int64) offsetset.Set {
	var holes offsetset.Set
	for _, offset := range except {
		holes.Add(offset, offset+1)
	}
	return offsetset.Set{{From: from, To: to}}.Without(holes)
}

func TestOnlyUnfinishedJobsOutliveRetention(t *testing.T) {
	backlog, delays := map[string]string{groupconfig.BacklogRetain: "true"}, map[string]string{groupconfig.DelayEnable: "true"}
	for name, c := range map[string]struct {
		other      map[string]string
		retainFrom *int64
		want       offsetset.Set
	}{
		"a backlog as in Kafka":      {want: offsetsExcept(0, 20, 3, 15)},
		"a retained backlog":         {other: backlog, retainFrom: new(int64(9)), want: offsetsExcept(0, 20, 3, 5, 12, 15)},
		"not reported yet":           {other: delays, want: offsetsExcept(0, 20, 3, 5, 12, 15)},
		"a backlog before its delay": {other: delays, retainFrom: new(int64(12)), want: offsetsExcept(0, 20, 3, 12, 15)},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHeldTopic(t, "t", fsm.FeatureLevel, true)
			h.save("q", nil, new(int64(3)), 3, 15)
			h.save("other", c.other, c.retainFrom, 5, 12)
			topic, _ := h.state.View().Topic("t")
			require.Equal(t, c.want.Count(), ExpiredOffsets(h.state.View(), topic, time.UnixMilli(8*dayMs)))
			require.Empty(t, h.expire(7*dayMs))
			require.Equal(t, c.want, h.expire(8*dayMs))
		})
	}
}

func TestNothingExpiresWhereOthersMayNeedIt(t *testing.T) {
	for name, h := range map[string]heldTopic{
		"an older node may run":           newHeldTopic(t, "t", fsm.FeatureLevelSafeDefaults-1, true),
		"the source may have more queues": newHeldTopic(t, "t", fsm.FeatureLevel, false),
	} {
		h.save("q", nil, new(int64(3)), 3)
		require.Empty(t, h.expire(8*dayMs), name)
	}
}

func TestTombstoneDoesNotExpireBeforeTheJobThatItReplaces(t *testing.T) {
	h := newHeldTopic(t, "t", fsm.FeatureLevel, true)
	h.save("q", nil, new(int64(3)), 3)
	view := h.state.View()
	topic, _ := view.Topic("t")
	known, _ := view.Partition(1)
	p, config := *known, topic.EffectiveConfig()
	p.CompactedEnd, config.Compacted = 10, true
	require.Equal(t, offsetsExcept(0, 10, 3), findHolds(view).expiring(&p, config, new(partitionTimes), nil, 8*dayMs))
}

func TestNothingExpiresWhileRetentionPausesAfterARecovery(t *testing.T) {
	h, object := heldTopic{t, fsm.New()}, "C/0/"+objectAt(1000)+".seg"
	h.do(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1})
	h.do(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel})
	h.do(&metav1.CreateTopic{Name: "t", Uuid: []byte{15: 1}, Partitions: 1})
	h.do(&metav1.CommitSegments{Object: object, ObjectBytes: 20, Segments: []*metav1.SegmentEntry{
		{PartitionId: 1, EndOffset: 5, SizeBytes: 10},
	}})
	h.save("q", nil, new(int64(0)), 0)
	view, _, err := fsm.Recover(&fsm.Recovery{
		ID: "R1", TimeMs: 9 * dayMs, Base: h.state.View(), NewestBackupMs: 1000, ClusterID: "C", Shards: 1,
		Objects: []fsm.FoundObject{{Name: object, SizeBytes: 20}},
	})
	require.NoError(t, err)
	require.Empty(t, planExpiry(view, new(partitionTimes), nil, 10*dayMs-1, 0, 10))
	require.Len(t, planExpiry(view, new(partitionTimes), nil, 10*dayMs, 0, 10), 1)
}

func TestWaitingLetterKeepsOnlyItself(t *testing.T) {
	h := newHeldTopic(t, "__dead.jobs", fsm.FeatureLevel, true)
	h.do(&metav1.CreateTopic{Name: "jobs", Uuid: []byte{15: 9}, Partitions: 1})
	for queue, retains := range map[string]string{"native": "true", "kafka": "false"} {
		config := map[string]string{groupconfig.DeadLetterRetain: retains}
		h.do(&metav1.ChangeShareGroup{Group: queue, Id: 1, SetConfig: config, Subscribe: []*metav1.ShareOffset{{PartitionId: 2}}})
	}
	require.Empty(t, h.expire(8*dayMs), "all letters wait until the redrive group has the topic")
	h.save("native"+fsm.RedriveSuffix, nil, nil, 0, 17)
	h.save("kafka"+fsm.RedriveSuffix, nil, nil, 4)
	require.Equal(t, offsetsExcept(1, 20, 17), h.expire(8*dayMs))
}

func TestSettledSurvivorsWaitForTheNextRewriteOfTheirSegment(t *testing.T) {
	h := newHeldTopic(t, "t", fsm.FeatureLevel, true)
	h.save("q", nil, new(int64(3)), 3, 5)
	h.expire(8 * dayMs)
	p, _ := h.state.View().Partition(1)
	h.do(&metav1.MergeSegments{
		Object: objectAt(8 * dayMs), ObjectBytes: 1, Sources: []string{p.Segments[0].Object}, ExpiredMs: map[uint64]int64{1: p.Expiry.LastMs},
		Segments: []*metav1.SegmentEntry{{PartitionId: 1, EndOffset: 10, SizeBytes: 1, FirstUploadMs: 1, LastUploadMs: 1}},
	})
	h.save("q", nil, new(int64(3)), 3)
	require.Empty(t, h.expire(8*dayMs+1))
	require.Equal(t, offsetsExcept(5, 6), h.expire(9*dayMs))
}

func TestBacklogOfARecreatedTopicWaitsForTheNextWorker(t *testing.T) {
	for retains, trims := range map[string]int{"true": 0, "false": 1} {
		h := heldTopic{t, fsm.New()}
		h.do(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1})
		h.do(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel})
		h.do(&metav1.CreateTopic{Name: "t", Uuid: []byte{15: 1}, Partitions: 1})
		h.save("q", map[string]string{groupconfig.BacklogRetain: retains}, nil)
		h.do(&metav1.DeleteTopic{Name: "t", Uuid: []byte{15: 1}})
		h.do(&metav1.CreateTopic{Name: "t", Uuid: []byte{15: 2}, Partitions: 1})
		h.do(&metav1.CommitSegments{Object: "C/0/" + objectAt(1000) + ".seg", ObjectBytes: 20, Segments: []*metav1.SegmentEntry{
			{PartitionId: 2, EndOffset: 5, SizeBytes: 10},
		}})
		require.Len(t, planRetention(h.state.View(), new(partitionTimes), nil, 8*dayMs, 0, 10), trims)
		require.Empty(t, planExpiry(h.state.View(), new(partitionTimes), nil, 8*dayMs, 0, 10))
	}
}
