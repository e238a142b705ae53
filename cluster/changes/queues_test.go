package changes

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/share"
)

func TestDropsOfQueuesAreSummedUpOnceAMinute(t *testing.T) {
	var log events.Log
	meta := brokertest.NewMetadata(t)
	meta.FinishUpgrade(t)
	id := meta.CreateTopic(t, "jobs", 1, nil).PartitionIDs[0]
	meta.CreateTopic(t, "other", 1, nil)
	meta.CreateQueue(t, "q", nil, "jobs", "other")
	meta.CreateQueue(t, share.RedriveGroup("q"), nil, "jobs")
	r, now := newQueueRecorder(&log, meta.View()), time.Now()
	saveIn := func(group string, drops fsm.ShareDrops) {
		start, _ := meta.View().ShareStart(group, id)
		meta.MustApply(t, fsm.NewCommand(&metav1.SaveShareOffsets{
			Group: group, Offsets: []*metav1.ShareOffset{{PartitionId: id, Generation: start.Generation, Drops: drops.Proto()}},
		}))
	}
	save := func(drops fsm.ShareDrops) { saveIn("q", drops) }
	after := func(d time.Duration) []string {
		now = now.Add(d)
		r.update(meta.View(), now)
		for _, e := range log.Events() {
			require.Equal(t, "q", e.Group, "only those who may describe the queue see the event")
		}
		return drain(&log)
	}
	save(fsm.ShareDrops{Failed: 1})
	require.Equal(t, []string{"Queue q dropped 1 record: 1 failed without a dead-letter topic."}, after(0))
	save(fsm.ShareDrops{Failed: 1, Deleted: 2})
	require.Empty(t, after(10*time.Second))
	save(fsm.ShareDrops{Failed: 1, Deleted: 3, Compacted: 4, Skipped: 5})
	require.Empty(t, after(10*time.Second))
	require.Equal(t, []string{"Queue q dropped 12 records: 3 deleted from the topic, 4 removed by compaction, 5 skipped by a reset."}, after(time.Minute))
	require.Empty(t, after(time.Minute))
	require.Empty(t, r.recent)

	save(fsm.ShareDrops{UnusableDueTimes: 2})
	require.Regexp(t, "^Queue q read 2 records whose due time is malformed.*queue.retention.ms", after(time.Minute)[0])

	saveIn(share.RedriveGroup("q"), fsm.ShareDrops{Failed: 1, Deleted: 2, Compacted: 4})
	require.Equal(t, []string{"Queue q dropped 3 records: 3 deleted from the topic."}, after(time.Minute), "the letters were deleted")

	lost := []string{"Queue q lost 1 topic to a deletion, together with any records that were unsettled there."}
	meta.DeleteTopic(t, "jobs")
	require.Equal(t, lost, after(time.Minute))
	recreated := meta.RecreateTopic(t, "other", 1)
	meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 7, Subscribe: []*metav1.ShareOffset{{PartitionId: recreated.PartitionIDs[0]}}}))
	require.Equal(t, lost, after(time.Minute), "a worker has added the new topic between two comparisons")
	meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 8, Unsubscribe: [][]byte{recreated.UUID[:]}}))
	require.Equal(t, []string{"Queue q had 1 topic removed, and no longer delivers any records that were unsettled there."}, after(time.Minute))
	for _, group := range []string{"q", share.RedriveGroup("q")} {
		meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: group, Id: 9, Delete: true}))
	}
	require.Equal(t, []string{"Queue q was deleted, and no longer delivers any records that were unsettled."}, after(time.Minute))
}
