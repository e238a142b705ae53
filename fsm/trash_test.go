package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	trashedMs = 100
	windowMs  = 5000
)

func storedTopic(v *View, n byte) *Topic {
	t, _ := v.StoredTopic([16]byte(uuidOf(n)))
	return t
}

func trashCommand(t *Topic) *metav1.DeleteTopic {
	c := t.DeleteCommand(trashedMs)
	c.ExpiresMs, c.DeletedBy = trashedMs+windowMs, "terraform"
	return c
}

// undeleteCommand restores a topic under a name, in place of any topic that has it. Shard n is in term 1+2000*n.
func undeleteCommand(v *View, t *Topic, name string) *metav1.Command {
	c := &metav1.UndeleteTopic{Uuid: t.UUID[:], RestoreId: t.RestoreID, Name: name, Terms: make(map[uint32]uint64)}
	for _, number := range v.ShardNumbers() {
		c.Terms[number] = termOf(number)
	}
	if successor, taken := v.Topic(name); taken {
		c.Replace = trashCommand(successor)
	}
	return NewCommand(c)
}

func termOf(shard uint32) uint64 { return 1 + 2000*uint64(shard) }

func (m *machine) trash(n byte) *metav1.Command {
	cmd := NewCommand(trashCommand(storedTopic(m.state.View(), n)))
	m.mustApply(cmd)
	return cmd
}

// undelete and expire return commands for the first topic.
func (m *machine) undelete(name string) *metav1.Command {
	return undeleteCommand(m.state.View(), storedTopic(m.state.View(), 1), name)
}

func (m *machine) expire() *metav1.Command {
	return NewCommand(storedTopic(m.state.View(), 1).DeleteCommand(trashedMs + windowMs))
}

func newTrashMachine(t *testing.T) *machine {
	t.Helper()
	return newMachine(t, initCluster(1), setLevel(FeatureLevelUndelete), createTopic(1, "orders", 1, nil), createTopic(2, "other", 1, nil),
		commit("own", 0, segment(1, 0, 10)), commit("shared", 0, segment(1, 10, 20), segment(2, 0, 5)))
}

func TestTrashKnowsWhichTopicLastHadAName(t *testing.T) {
	m := newTrashMachine(t)
	isLast := func(n byte) bool { return storedTopic(m.state.View(), n).Deletion.LastOfName }
	m.trash(2)
	require.False(t, isLast(2), "an older release would reach another state")

	m.mustApply(setLevel(FeatureLevelSafeDefaults))
	m.trash(1)
	before := m.state.View()
	m.mustApply(createTopic(3, "orders", 1, nil))
	m.trash(3)
	require.Equal(t, []bool{false, true}, []bool{isLast(1), isLast(3)})
	require.True(t, storedTopic(before, 1).Deletion.LastOfName, "a view is immutable")

	m.mustApply(m.undelete("orders"))
	m.trash(1)
	require.Equal(t, []bool{true, false}, []bool{isLast(1), isLast(3)})
}

func TestTrashedTopicIsHiddenButKeepsItsData(t *testing.T) {
	m := newTrashMachine(t)
	m.trash(1)
	m.mustApply(commit("late", 0, segment(1, 20, 30)))
	m.requireRejected(trim(1, 10), reason.PartitionNotFound, "")
	m.requireRejected(purgeTopic(1, 0), reason.WrongNodeState, "not deleted")
	m.mustApply(createTopic(1, "orders", 1, nil)) // a late retry

	for _, v := range []*View{m.state.View(), restoreView(t, snapshotOf(t, m.state.View()))} {
		_, byName := v.Topic("orders")
		_, byUUID := v.TopicByUUID([16]byte(uuidOf(1)))
		_, _, named := v.PartitionName(1)
		require.Equal(t, []bool{false, false, false, true, false}, []bool{byName, byUUID, named, v.PartitionClosed(1), v.PartitionDeleted(1)})
		require.Equal(t, []int{1, 1, 1, 1}, []int{v.NumTopics(), v.NumPartitions(), v.ShardPartitions(0), v.NumTrashedPartitions()})
		require.Equal(t, &Deletion{trashedMs, trashedMs + windowMs, "terraform", false, 200, ""}, storedTopic(v, 1).Deletion)
		require.Empty(t, slices.Collect(v.UnusedObjects()))
		require.Empty(t, v.DeletedTopics())
		require.Zero(t, v.ObjectDeadSinceMs("shared"))
	}

	m.mustApply(m.undelete("orders"))
	require.Equal(t, []string{"own", "shared", "late"}, objectsOf(partitionOf(t, m.state.View(), "orders", 0).Segments))
	require.Equal(t, 2, m.state.View().ShardPartitions(0))
}

func TestDeletionIsPermanentBelowTheLevelOfTheTrash(t *testing.T) {
	m := newMachine(t, initCluster(1), setLevel(FeatureLevelUndelete-1), createTopic(1, "orders", 1, nil))
	restore := m.undelete("orders")
	m.trash(1)
	require.Len(t, m.state.View().DeletedTopics(), 1)
	m.requireRejected(restore, reason.FeatureLevelTooLow, "restoring a deleted topic requires")
}

func TestExpiryDatesDeadBytesFromTheDeletion(t *testing.T) {
	m := newTrashMachine(t)
	m.trash(1)
	m.mustApply(NewCommand(&metav1.TrimPartition{PartitionId: 2, LogStartOffset: 1, TimeMs: trashedMs + 1}))
	m.mustApply(m.expire())
	require.EqualValues(t, trashedMs, m.state.View().ObjectDeadSinceMs("shared"))
	require.Equal(t, []string{"own"}, slices.Collect(m.state.View().UnusedObjects()))
}

func TestSealedHistoryIsReleasedOnlyAtTheExpiry(t *testing.T) {
	m := sweptMachine(t)
	seal, _ := m.sealRun(firstPage, 1, 3)
	m.mustApply(seal)
	m.trash(1)
	refs := slices.Collect(m.state.View().References())
	require.Len(t, refs, 1, "the janitor must still see the page")
	require.Zero(t, refs[0].DeletedMs)
	m.mustApply(m.expire())
	require.EqualValues(t, trashedMs, slices.Collect(m.state.View().References())[0].DeletedMs)
}

func TestOnlyOneOfARestoreAndAnExpiryTakesEffect(t *testing.T) {
	m := newTrashMachine(t)
	deletion := m.trash(1)
	m.mustApply(deletion) // a retry
	restore, expiry := m.undelete("orders"), m.expire()
	m.mustApply(restore)
	m.requireRejected(expiry, reason.TopicNotFound, "has been restored since")
	m.requireRejected(deletion, reason.TopicNotFound, "has been restored since")

	m.trash(1)
	m.requireRejected(restore, reason.TopicNotFound, "already been restored")
	m.requireRejected(expiry, reason.TopicNotFound, "has been restored since")
	restore = m.undelete("orders")
	m.mustApply(m.expire())
	m.requireRejected(restore, reason.TopicNotFound, "deleted permanently")
}

func TestReplacementKeepsTheSuccessorRestorable(t *testing.T) {
	m := newTrashMachine(t)
	m.trash(1)
	early := m.undelete("orders")
	m.mustApply(createTopic(3, "orders", 1, configOf(protection)))
	m.requireRejected(early, reason.TopicExists, "--replace")
	m.requireRejected(m.undelete("orders"), reason.TopicProtected, liftCommand)
	m.mustApply(alterOrders("", ConfigDeletionProtection))
	permanent := m.undelete("orders")
	permanent.GetUndeleteTopic().Replace.ExpiresMs = 0
	m.requireRejected(permanent, reason.InvalidField, "--undelete-window is 0")

	m.mustApply(allocateIDs(10))
	m.mustApply(m.undelete("orders"))
	v := m.state.View()
	require.True(t, storedTopic(v, 3).Trashed())
	require.Greater(t, storedTopic(v, 1).Incarnation(), storedTopic(v, 3).Incarnation())
	require.Equal(t, v.NextProducerID(), storedTopic(v, 1).FirstProducerID)
}

func TestQueueResumesWithItsTopic(t *testing.T) {
	for _, recovers := range []bool{false, true} {
		p := newQueueCluster(t)
		p.mustApply(setLevel(FeatureLevelUndelete))
		p.upload("o", "jobs", 0, 0, 10)
		before := p.queueStart(1)
		p.mustApply(saveStart(before.Generation, 7))
		p.trash(1)
		p.mustApply(saveStart(before.Generation, 9))
		require.Zero(t, p.queueStart(1))
		p.requireRejected(p.changeQueue(`subscribe {partition_id: 1}`), reason.TopicNotFound, "has been deleted")
		if p.state.view = restoreView(t, snapshotOf(t, p.state.View())); recovers {
			p.state.view, _ = p.runRecovery(p.state.View())
		}

		p.mustApply(p.undelete("renamed"))
		require.EqualValues(t, 7, p.queueStart(1).Offset)
		require.Greater(t, p.queueStart(1).Generation, before.Generation)
		g, _ := p.state.View().ShareGroup("q")
		require.Empty(t, g.DeletedTopics)
	}
}

func TestQueueThatHasMovedOnStaysUnsubscribed(t *testing.T) {
	for _, changes := range [][]string{{`forget_topics: "jobs"`}, {`delete: true`, `must_not_exist: true`}} {
		p := newQueueCluster(t)
		p.mustApply(setLevel(FeatureLevelUndelete))
		p.trash(1)
		for _, change := range changes {
			p.mustApply(p.changeQueue(change))
		}
		p.mustApply(p.undelete("jobs"))
		require.Zero(t, p.queueStart(1))
	}
}

func TestOnlyAPromotedCopyGoesToTheTrash(t *testing.T) {
	for change, trashed := range map[string]int{`pause {}`: 0, `topics: "uuid-of-topic-01" promote {force: true}`: 1} {
		p := newMirroringCluster(t, "")
		p.mustApply(setLevel(FeatureLevelUndelete))
		p.mustApply(changeOld(t, change))
		p.trash(1)
		p.mustApply(changeOld(t, `delete {}`))
		require.Equal(t, trashed, p.state.View().NumTrashedTopics())
	}
}

func TestRecoveryKeepsADeletedTopicBesideItsNamesake(t *testing.T) {
	for _, backupHasDeletion := range []bool{true, false} {
		p := newQueueCluster(t)
		p.mustApply(setLevel(FeatureLevelUndelete))
		p.upload("old", "jobs", 0, 0, 10)
		p.put("pending", "jobs", 0, 10, 20)
		backup := p.state.View()
		if p.trash(1); backupHasDeletion {
			backup = p.state.View()
		}
		p.create("jobs", 1)
		p.upload("new", "jobs", 0, 0, 3)

		v, report := p.runRecovery(backup)
		require.Empty(t, report.Replaced)
		require.Equal(t, "jobs", report.Trash[0].Name)
		require.Greater(t, storedTopic(v, 1).Deletion.ExpiresMs, int64(recoveredMs+windowMs), "the outage must not use up the window")
		p.state.view = v
		p.mustApply(p.undelete("before"))
		require.Equal(t, []string{"old", "pending"}, objectsOf(partitionOf(t, p.state.View(), "before", 0).Segments))
		require.Equal(t, []string{"new"}, objectsOf(partitionOf(t, p.state.View(), "jobs", 0).Segments))
		require.EqualValues(t, 5, p.queueStart(1).Offset)
	}
}

func TestRenamedTopicLeavesTheEpochsOfItsFormerName(t *testing.T) {
	m := newTrashMachine(t)
	m.trash(1)
	m.mustApply(createTopic(3, "orders", 1, nil))
	m.mustApply(m.undelete("before"))
	v := m.state.View()
	require.Greater(t, v.LeaderEpoch(partitionOf(t, v, "before", 0), 1), v.LeaderEpoch(partitionOf(t, v, "orders", 0), 1)+10*epochsPerMove)
}

func TestReplacedTopicIsNotEvictedByItsOwnDeletion(t *testing.T) {
	m := newTrashMachine(t)
	m.mustApply(createTopic(3, "wide", MaxTrashedPartitions-1, nil))
	m.mustApply(commit("large", 0, segment(3, 0, 10)))
	m.trash(1)
	m.trash(3)
	m.mustApply(createTopic(4, "orders", 2, nil))
	m.mustApply(m.undelete("orders"))
	require.Equal(t, []*Topic{storedTopic(m.state.View(), 4)}, slices.Collect(m.state.View().Trash()))
}

func TestFullTrashEvictsTheSmallestTopics(t *testing.T) {
	m := newTrashMachine(t)
	m.mustApply(createTopic(3, "wide", MaxTrashedPartitions-1, nil))
	m.trash(1)
	m.trash(3)
	before := m.state.View()
	m.trash(2)
	evicted := m.state.View().EvictedSince(before)
	require.Len(t, evicted, 1)
	require.Equal(t, "wide", evicted[0].Name)
	require.Equal(t, 2, m.state.View().NumTrashedTopics())
}

// crowded stands in for the partitions of other topics, which would take seconds to create.
type crowded struct {
	persistent.Map[uint64, *Partition]

	others int
}

func (c crowded) Len() int { return c.Map.Len() + c.others }

func (c crowded) Delete(id uint64) persistent.Map[uint64, *Partition] {
	return crowded{c.Map.Delete(id), c.others}
}

func TestTrashNeverKeepsATopicFromBeingCreated(t *testing.T) {
	m := newTrashMachine(t)
	m.trash(1)
	m.trash(2)
	m.state.view.partitions = crowded{m.state.view.partitions, MaxTotalPartitions - 2}
	res, err := m.state.Apply(100, createTopic(3, "new", 1, nil))
	require.NoError(t, err)
	require.Nil(t, res.GetRejection())
	require.Equal(t, []*Topic{storedTopic(m.state.View(), 1)}, slices.Collect(m.state.View().Trash()), "the larger topic stays")
}

func drawTrashCommand(t *rapid.T, v *View) *metav1.Command {
	stored := slices.Collect(v.StoredTopics())
	kind := rapid.IntRange(0, 7).Draw(t, "trash kind")
	if len(stored) == 0 || kind > 3 {
		cmd := drawMoveCommand(t, v)
		if finish := cmd.GetFinishMove(); finish != nil {
			if mv, ok := v.Move(finish.GetMove()); ok {
				finish.FromTerm, finish.ToTerm = termOf(mv.From), termOf(mv.To)
			}
		}
		if c := cmd.GetSetShardState(); c != nil {
			c.Term = termOf(c.GetShard())
		}
		if c := cmd.GetCreateTopic(); c != nil {
			c.Uuid, c.Partitions = uuidOf(rapid.ByteRange(1, 30).Draw(t, "uuid")), rapid.Uint32Range(1, 4).Draw(t, "partitions")
		}
		return cmd
	}
	topic := stored[rapid.IntRange(0, len(stored)-1).Draw(t, "stored topic")]
	if kind == 0 {
		return NewCommand(topic.DeleteCommand(trashedMs))
	}
	if !topic.Trashed() {
		return NewCommand(trashCommand(topic))
	}
	return undeleteCommand(v, topic, fmt.Sprint("t", rapid.IntRange(0, 1).Draw(t, "name")))
}

// Among random deletions, restores, moves and retirements, the leader epochs and the incarnations of a name never
// decrease, and a replica that has restored a snapshot stays identical.
func TestTrashProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		level := rapid.Uint32Range(FeatureLevelUndelete, FeatureLevelSafeDefaults).Draw(rt, "level")
		start := func() *State { return newMachine(t, initCluster(3), setLevel(level)).state }
		original, restored, highest := start(), start(), make(map[string]int64)
		rises := func(key string, value int64) {
			require.GreaterOrEqual(rt, value, highest[key], key)
			highest[key] = value
		}
		restoreAt := rapid.Uint64Range(0, 70).Draw(rt, "restore")
		for i := range uint64(80) {
			cmd := drawTrashCommand(rt, original.View())
			for _, s := range []*State{original, restored} {
				_, err := s.Apply(10+i, cmd)
				require.NoError(rt, err)
				require.NoError(rt, s.View().Check(), "%v", cmd)
			}
			v := original.View()
			for topic := range v.Topics() {
				rises(topic.Name, int64(topic.Incarnation()))
				for p := range v.PartitionsOf(topic) {
					rises(fmt.Sprint(topic.Name, "/", p.Number), int64(v.LeaderEpoch(p, termOf(p.Shard))))
				}
			}
			if i == restoreAt {
				require.NoError(rt, restored.Restore(bytes.NewReader(snapshotOf(rt, v))))
			}
		}
		require.Equal(rt, snapshotOf(rt, original.View()), snapshotOf(rt, restored.View()))
	})
}
