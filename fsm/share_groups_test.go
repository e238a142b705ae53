package fsm

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// changeQueue returns a new command that changes the share group "q".
func (m *machine) changeQueue(change string) *metav1.Command {
	c := &metav1.ChangeShareGroup{}
	require.NoError(m.tb, prototext.Unmarshal([]byte(change), c))
	c.Group, c.Id = "q", m.index+1
	return NewCommand(c)
}

func (m *machine) queueStart(partitionID uint64) ShareStart {
	v := m.state.View()
	start, _ := v.ShareStart("q", partitionID)
	restored, _ := restoreView(m.tb, snapshotOf(m.tb, v)).ShareStart("q", partitionID)
	require.Equal(m.tb, start, restored)
	return start
}

func saveStart(generation uint64, offset int64) *metav1.Command {
	return NewCommand(&metav1.SaveShareOffsets{Group: "q", Offsets: []*metav1.ShareOffset{{PartitionId: 1, Generation: generation, Offset: offset}}})
}

// newQueueCluster returns a cluster in which "q" starts at offsets 5 and 6 of the topic "jobs".
func newQueueCluster(t *testing.T) *lostCluster {
	t.Helper()
	p := newLostCluster(t)
	p.create("jobs", 2)
	create := p.changeQueue(`must_not_exist: true subscribe {partition_id: 1 offset: 5} subscribe {partition_id: 2 offset: 6}`)
	p.requireRejected(create, reason.FeatureLevelTooLow, "a queue requires")
	p.mustApply(setLevel(FeatureLevelQueues))
	p.mustApply(create)
	p.mustApply(create) // a retry
	return p
}

func TestOnlyTheFirstSubscriptionChoosesTheOffsets(t *testing.T) {
	p := newQueueCluster(t)
	p.requireRejected(p.changeQueue(`must_not_exist: true`), reason.QueueExists, `"q"`)
	p.mustApply(growTo("jobs", 3))
	p.mustApply(p.changeQueue(`subscribe {partition_id: 1 offset: 9} subscribe {partition_id: 3 offset: 9}`))
	require.Equal(t, ShareStart{Generation: 1, Offset: 5}, p.queueStart(1))
	require.Equal(t, ShareStart{Generation: 1}, p.queueStart(3), "a new partition starts at its beginning")
}

func TestLateSaveDoesNotOverwriteAReset(t *testing.T) {
	p := newQueueCluster(t)
	before := p.state.View()
	p.mustApply(saveStart(1, 20))
	require.EqualValues(t, 20, p.queueStart(1).Offset)
	require.True(t, p.state.View().SameShareGroups(before), "progress triggers no backup")
	p.mustApply(p.changeQueue(`restart {partition_id: 1 offset: 2}`))
	p.mustApply(saveStart(1, 30))
	require.Equal(t, ShareStart{Generation: 2, Offset: 2}, p.queueStart(1))
	require.Equal(t, ShareStart{Generation: 1, Offset: 6}, p.queueStart(2))
	require.False(t, p.state.View().SameShareGroups(before))
	old, _ := before.ShareStart("q", 1)
	require.EqualValues(t, 5, old.Offset, "an older view does not change")
}

func TestRejectedShareGroupChangeHasNoEffect(t *testing.T) {
	p := newQueueCluster(t)
	p.requireRejected(p.changeQueue(`set_config {key: "a" value: "b"} unsubscribe: "uuid-of-topic-01" restart {partition_id: 1}`),
		reason.InvalidField, "does not consume topic jobs")
	p.requireRejected(p.changeQueue(`restart {partition_id: 1 offset: -1}`), reason.InvalidField, "negative")
	require.Equal(t, ShareStart{Generation: 1, Offset: 5}, p.queueStart(1))
	require.Empty(t, p.state.View().GroupConfig("q"))
}

func TestDeletedSharePartitionsNeverReuseAGeneration(t *testing.T) {
	p := newQueueCluster(t)
	for _, removal := range []string{`delete: true`, `unsubscribe: "uuid-of-topic-01"`} {
		before := p.queueStart(1)
		p.mustApply(p.changeQueue(removal))
		p.mustApply(saveStart(before.Generation, 9))
		require.Zero(t, p.queueStart(1))
		p.state.view = restoreView(t, snapshotOf(t, p.state.View()))
		p.mustApply(p.changeQueue(`subscribe {partition_id: 1}`))
		require.Greater(t, p.queueStart(1).Generation, before.Generation)
	}
	p.delete("jobs")
	g, _ := p.state.View().ShareGroup("q")
	require.Zero(t, g.topics.Len())
	require.Zero(t, g.starts.Len())
}

func TestRecoveryLowersSavedStartOffsets(t *testing.T) {
	p := newQueueCluster(t)
	p.upload("a", "jobs", 0, 0, 10)
	p.upload("b", "jobs", 1, 0, 10)
	p.mustApply(saveStart(1, 15))
	backup := p.state.View()
	p.mustApply(p.changeQueue(`restart {partition_id: 2}`))
	lost := p.state.View().ShareGeneration()
	p.state.view, _ = p.runRecovery(backup)
	require.EqualValues(t, 10, p.queueStart(1).Offset)
	require.EqualValues(t, 6, p.queueStart(2).Offset)
	require.Greater(t, p.queueStart(2).Generation, lost)
}

func TestShareGroupLimits(t *testing.T) {
	p := newQueueCluster(t)
	p.mustApply(growTo("jobs", maxSharePartitions/100))
	create := func(i int, offsets ...*metav1.ShareOffset) reason.Reason {
		p.index++
		res, err := p.state.Apply(p.index, NewCommand(&metav1.ChangeShareGroup{Group: fmt.Sprint("g", i), Id: 1, Subscribe: offsets}))
		require.NoError(t, err)
		return reason.Reason(res.GetRejection().GetReason())
	}
	for i := 1; i < 100; i++ {
		require.Equal(t, reason.None, create(i, &metav1.ShareOffset{PartitionId: 1}))
	}
	require.Equal(t, reason.GroupFull, create(100, &metav1.ShareOffset{PartitionId: 1}))
	for i := 100; i < maxShareGroups; i++ {
		require.Equal(t, reason.None, create(i))
	}
	require.Equal(t, reason.GroupFull, create(0))
}

func TestCopiedStartOffsetsDoNotUndoProgress(t *testing.T) {
	p := newMirroringCluster(t, "")
	p.mustApply(setLevel(FeatureLevelQueues))
	require.True(t, p.extend("a", true, 0, 100))
	report := func(offset int64) int64 {
		p.mustApply(NewCommand(&metav1.CopyShareOffsets{Mirror: "old", Group: "q", Offsets: []*metav1.ShareOffset{{PartitionId: 1, Offset: offset}}}))
		return p.queueStart(1).Offset
	}
	p.mustApply(p.changeQueue(`subscribe {partition_id: 1 offset: 100}`))
	require.EqualValues(t, 30, report(30), "a consumer that came early skips nothing")
	require.EqualValues(t, 20, report(20), "a reset at the source is copied")
	p.mustApply(saveStart(p.queueStart(1).Generation, 60))
	require.EqualValues(t, 60, report(40))
	require.EqualValues(t, 35, report(35), "a redrive at the source is copied despite progress here")
	require.EqualValues(t, 100, report(150), "the offsets above the copy may get other records")
	p.mustApply(p.changeQueue(`restart {partition_id: 1 offset: 3}`))
	require.EqualValues(t, 3, report(150), "an idle source does not undo a reset")

	p.mustApply(changeOld(t, beginPromote))
	p.mustApply(changeOld(t, ordersTopic+`promote {deadline_ms: 7}`))
	p.mustApply(p.changeQueue(`delete: true`))
	require.Zero(t, report(50))
}

func TestPartitionWithoutACopiedOffsetStartsAtItsLogStart(t *testing.T) {
	p := newMirroringCluster(t, "")
	p.mustApply(setLevel(FeatureLevelQueues))
	require.True(t, p.extend("a", true, 0, 100))
	p.mustApply(followSource(70))
	p.mustApply(NewCommand(&metav1.CopyShareOffsets{Mirror: "old", Group: "q", Offsets: []*metav1.ShareOffset{{PartitionId: 2}}}))
	require.EqualValues(t, 70, p.queueStart(1).Offset)
}
