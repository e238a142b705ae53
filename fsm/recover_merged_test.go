package fsm

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// uploadPlain uploads n segments of two records each, and returns their objects.
func (c *modelCluster) uploadPlain(n int) (names []string) {
	c.t.Helper()
	for range n {
		names = append(names, c.upload(c.produce(plainID, 1, 2)))
	}
	return names
}

func (c *modelCluster) listed(id uint64) []string { return objectsOf(c.partition(id).Segments) }

func TestRecoverUsesMergedObjectForDeletedSources(t *testing.T) {
	c := newModelCluster(t)
	before := c.uploadPlain(3)
	base := c.backUp()
	after := c.uploadPlain(2)
	merged := c.merge(plainID, 1, 4) // It overlaps the end of the backup.
	c.cleanUp(func(name string) bool { return name == before[1] })
	require.Zero(t, c.recoverFrom(base).LostRecords())
	require.Equal(t, []string{before[0], merged, after[1]}, c.listed(plainID))
	require.ElementsMatch(t, before[1:], slices.Collect(c.view().UnusedObjects()))
}

func TestRecoverPrefersSourcesToMergedObject(t *testing.T) {
	c := newModelCluster(t)
	sources := c.uploadPlain(2)
	base := c.backUp()
	sources = append(sources, c.uploadPlain(2)...)
	merged := c.merge(plainID, 0, 4)
	c.recoverFrom(base)
	require.Equal(t, sources, c.listed(plainID))
	require.Equal(t, []string{merged}, slices.Collect(c.view().UnusedObjects()))
}

func TestRecoverDoesNotResumeEpochAtMergedOffset(t *testing.T) {
	c := newModelCluster(t)
	old := c.uploadPlain(4)
	c.recoverFrom(nil)
	merged, next := c.merge(plainID, 0, 2), c.uploadPlain(1)
	c.cleanUp(nil)
	report := c.recoverFrom(nil)
	require.Equal(t, []string{merged, old[2], old[3], next[0]}, c.listed(plainID))
	require.Empty(t, report.Skipped)
}

func TestRecoverTakesPurgeForDeletion(t *testing.T) {
	c := newModelCluster(t)
	c.uploadPlain(3)
	base := c.backUp()
	c.apply(trim(plainID, 3))
	c.merge(plainID, 0, 1)
	c.cleanUp(nil)
	report := c.recoverFrom(base)
	require.Zero(t, report.LostRecords())
	require.EqualValues(t, 3, report.Records())
}

// An orphan that starts inside a lost segment proves no deletion, and the report still names the missing object.
func TestRecoverReportsPartlyReplacedObject(t *testing.T) {
	c := newModelCluster(t)
	c.uploadPlain(3)
	orphan := c.read(rewrite{}, c.partition(plainID), 1, 3, nil)
	merged := c.merge(plainID, 0, 2)
	c.cleanUp(nil)
	c.put(orphan.segments...)
	delete(c.bucket, merged)
	_, report := c.plan(c.view())
	require.EqualValues(t, 2, report.LostRecords())
	require.Equal(t, []string{merged}, report.Missing())
}

// An upload that lost its race must not displace committed records, however long it is.
func TestRecoverIgnoresUploadAcrossMergedEnd(t *testing.T) {
	c := newModelCluster(t)
	c.uploadPlain(2)
	lostRace, _ := c.put(c.segment(c.partition(plainID), 2, 50, nil))
	c.merge(plainID, 0, 2)
	c.cleanUp(nil)
	c.recoverFrom(nil)
	require.False(t, c.view().ObjectKnown(lostRace), "the object may have the only copy of some records")
}

// A purge may move the listed segments out of such an object, but the janitor must not delete it afterwards.
func TestListedObjectInDoubtIsNeverMarkedForDeletion(t *testing.T) {
	c := newModelCluster(t)
	c.uploadPlain(2)
	shared, _ := c.put(c.segment(c.partition(plainID), 2, 50, nil), c.produce(compactedID, 1))
	c.merge(plainID, 0, 2)
	c.cleanUp(nil)
	c.recoverFrom(nil)
	require.Equal(t, []string{shared}, c.listed(compactedID))
	require.True(t, c.view().ObjectInDoubt(shared))
	require.False(t, c.view().ObjectInDoubt(c.listed(plainID)[0]))
	c.merge(compactedID, 0, 1)
	c.cleanUp(nil)
	require.Contains(t, c.bucket, shared)
	require.False(t, c.view().ObjectKnown(shared))
}

// deleteKey leaves an old value of key 1 in a shared object and in an orphan, and removes the key's tombstone. It returns
// a backup from before the compaction.
func (c *modelCluster) deleteKey() *View {
	c.t.Helper()
	c.upload(c.produce(compactedID, 1, 2), c.produce(plainID, 1))
	c.upload(c.produce(compactedID, -1, 3))
	base := c.backUp()
	orphan := c.read(rewrite{}, c.partition(compactedID), 0, 1, nil)
	c.compact(1, nil)
	c.expireTombstones()
	c.compact(1, nil)
	c.cleanUp(nil)
	c.put(orphan.segments...)
	return base
}

func TestRecoverDoesNotReviveDeletedKey(t *testing.T) {
	for _, withBackup := range []bool{true, false} {
		c := newModelCluster(t)
		base := c.deleteKey()
		if !withBackup {
			base = nil
		}
		want := c.listed(compactedID)
		report := c.recoverFrom(base)
		require.Equal(t, want, c.listed(compactedID))
		require.True(t, report.Topics[0].Partitions[0].Compacted)
		require.False(t, report.Topics[1].Partitions[0].Compacted)
		require.NotZero(t, c.view().ObjectDeadSinceMs(c.listed(plainID)[0]), "the old value must be purged")
	}
}

func TestRecoverDoesNotFillGapWithOldValues(t *testing.T) {
	c := newModelCluster(t)
	c.deleteKey()
	lost := c.listed(compactedID)[0]
	delete(c.bucket, lost)
	v, report := c.plan(c.view())
	require.Equal(t, []string{lost}, report.Missing())
	require.Len(t, report.Skipped, 1)
	require.False(t, v.ObjectKnown(report.Skipped[0].Name), "the orphan is kept")
}

func TestRecoverKeepsCompactionProgressUnlessSegmentsChange(t *testing.T) {
	c := newModelCluster(t)
	c.upload(c.produce(compactedID, 1, -1))
	c.upload(c.produce(compactedID, 2))
	c.compact(1, nil)
	base, want := c.backUp(), *c.partition(compactedID)
	c.merge(compactedID, 0, 2)
	v, _ := c.plan(base)
	require.Equal(t, &want, partitionOf(t, v, "compacted", 0))
	c.cleanUp(nil)
	c.recoverFrom(base)
	require.Zero(t, c.partition(compactedID).CompactedEnd)
	require.Zero(t, c.partition(compactedID).Tombstones)
}

func TestRecoverKeepsDeadSince(t *testing.T) {
	c := newModelCluster(t)
	name := c.uploadPlain(1)[0]
	cmd := trim(plainID, 1)
	cmd.GetTrimPartition().TimeMs = 77
	c.apply(cmd)
	c.uploadPlain(1)
	c.recoverFrom(c.backUp())
	require.EqualValues(t, 77, c.view().ObjectDeadSinceMs(name))
}

// Merged objects raise the feature level, with the effects that the switch itself had.
func TestRecoverRaisesFeatureLevel(t *testing.T) {
	c := newModelCluster(t)
	c.state = newMachine(t, initCluster(1), setLevel(FeatureLevelKafkaRules), createTopic(1, "plain", 1, nil), createTopic(2, "compacted", 1, compactPolicy)).state
	c.uploadPlain(2)
	beforeSwitch := c.backUp()
	c.apply(setLevel(FeatureLevelMerges))
	afterSwitch := c.backUp()
	c.merge(plainID, 0, 2)
	for base, mode := range map[*View]access.Mode{beforeSwitch: access.Off, afterSwitch: access.Off, nil: access.Enforce} {
		v, _ := c.plan(base)
		v, err := restoreView(t, snapshotOf(t, v)).WithInitialMode(string(access.Enforce))
		require.NoError(t, err)
		require.EqualValues(t, FeatureLevelMerges, v.FeatureLevel())
		require.Equal(t, mode, v.Access().Mode())
		require.True(t, v.HasSecurityMode())
		if base != nil {
			topic, _ := v.Topic("compacted")
			require.True(t, topic.CompactionHeld)
		}
	}
}
