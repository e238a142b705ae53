package history_test

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

func (c *cluster) backups() (names []string) {
	require.NoError(c.t, object.Walk(c.ctx(), c.bucket, "C/", func(a object.Attributes) error {
		if strings.Contains(a.Name, "/metadata/") {
			names = append(names, a.Name)
		}
		return nil
	}))
	slices.Sort(names)
	return names
}

func (c *cluster) saveNewestBackup() (restore func()) {
	all := c.backups()
	restore = c.remove(all[len(all)-1])
	restore()
	return restore
}

func (c *cluster) corruptAllBackups() {
	for _, name := range c.backups() {
		c.remove(name)
		require.NoError(c.t, c.bucket.Put(c.ctx(), name, bytes.NewReader([]byte("x")), 1))
	}
}

func TestRecoveryLeavesReplacedTopicToTheOperator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		objects := c.uploadSealed(c.createTopic("kept", 1, nil)[0], c.createTopic("t", 1, nil)[0])
		c.run(settleTime)
		c.stop() // No backup has what follows.
		c.deleteTopic("t")
		c.do(&metav1.CreateTopic{Name: "t", Uuid: []byte("0123456789abcdef"), Partitions: 1})
		recreated, _ := c.meta.View().Topic("t")
		c.upload(recreated.PartitionIDs[0])
		require.Equal(t, []string{"t"}, c.recoverCluster(0).Report.Replaced)
		c.run(settleTime)
		c.deleteTopic("kept")
		c.run(settleTime)
		require.Zero(t, c.meta.View().ReleasesInFlight())
		require.Subset(t, slices.Collect(maps.Keys(c.stored())), objects)
		require.Equal(t, len(objects), c.counter("streamhouse_janitor_objects_kept"))
	})
}

func TestObjectThatARecoverySplitsIsNotOverdue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		replaced := c.createTopic("t", 1, nil)[0]
		objects := c.uploadSealed(c.createTopic("kept", 1, nil)[0], replaced)
		c.hook.Store(new(func(op, name string) error {
			if op == "PUT" && fsm.IsPage(name) || op == "GET" && name == objects[0] {
				return object.ErrDenied
			}
			return nil
		}))
		require.NoError(t, c.editor().Unseal(c.ctx(), replaced, 0, 1))
		c.run(settleTime)
		c.stop() // No backup has what follows.
		c.deleteTopic("t")
		c.do(&metav1.CreateTopic{Name: "t", Uuid: []byte("0123456789abcdef"), Partitions: 1})
		recreated, _ := c.meta.View().Topic("t")
		c.upload(recreated.PartitionIDs[0])
		c.recoverCluster(0)
		c.run(settleTime)
		require.Equal(t, objects[:1], slices.Collect(c.meta.View().SplitObjects()))
		require.Zero(t, c.counter("streamhouse_janitor_deletion_overdue_seconds"))
	})
}

func TestOutdatedBackupGetsItsReplacedPageBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id)
		c.run(settleTime)
		restore := c.saveNewestBackup()
		c.upload(id)
		c.upload(id)
		c.run(settleTime)
		c.stop()
		c.corruptAllBackups()
		restore()
		require.NoError(t, c.plan(0).CheckComplete())
		require.EqualValues(t, 16*segmentRecords, c.plan(0).Report.Records())

		c.lostPageObjects = 1 // There are too many footers to read.
		plan := c.plan(0)
		require.ErrorIs(t, plan.CheckComplete(), recovery.ErrIncomplete)
		_, err := recovery.RebuildPage(c.ctx(), c.bucket, "C", plan.Report.Missing()[0])
		require.NoError(t, err)
		require.NoError(t, c.plan(0).CheckComplete())
		require.EqualValues(t, 16*segmentRecords, c.plan(0).Report.Records())
	})
}

func TestOutdatedBackupGetsPurgedRecordsOfSealedObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &model{cluster: startCluster(t), entries: make(map[referenceKey][]fsm.PageEntry)}
		kept := m.createTopic("kept", 1, nil)[0]
		objects := m.uploadSealed(kept, m.createTopic("gone", 1, nil)[0])
		m.run(settleTime)
		restore := m.saveNewestBackup()
		m.deleteTopic("gone")
		m.run(settleTime)
		require.False(t, m.stored()[objects[0]])
		m.stop()
		m.corruptAllBackups()
		restore()

		report := m.recoverCluster(0).Report
		require.Empty(t, report.Skipped)
		require.EqualValues(t, 14*segmentRecords, report.Records())
		require.EqualValues(t, 14*segmentRecords, report.LostRecords(), "the backup still has the deleted topic")
		m.deleteTopic("gone")
		m.topics = []string{"kept"}
		m.finish()
	})
}

// The objects behind a lost page are shared with a partition whose pages are intact, and one of them may be missing.
func TestRecoveryReadsFootersInPlaceOfALostPage(t *testing.T) {
	t.Parallel()
	for _, missing := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			m := &model{cluster: startCluster(t), entries: make(map[referenceKey][]fsm.PageEntry), topics: []string{"t"}}
			ids := m.createTopic("t", 2, nil)
			objects := m.uploadSealed(ids...)
			m.run(settleTime)
			m.stop()
			copies := page.Copies(m.partition(ids[0]).Segments[1].Object)
			m.remove(append(copies[:], objects[5:5+missing]...)...)

			plan := m.recoverCluster(0)
			require.EqualValues(t, 2*missing*segmentRecords, plan.Report.LostRecords())
			if missing > 0 {
				require.ElementsMatch(t, []string{copies[0], objects[5]}, plan.Report.Missing())
				m.trim(ids[0], 6*segmentRecords)
				m.trim(ids[1], 6*segmentRecords)
			} else {
				m.check(plan.View)
				require.Zero(t, plan.View.ReleasesInFlight())
			}
			m.finish()
		})
	}
}

func TestRecoveryLooksBeyondEmptyGenerations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id)
		restore := c.saveNewestBackup()
		for range 3 {
			c.run(settleTime)
			c.upload(id)
		}
		c.stop()
		c.remove(c.backups()...)
		restore()
		c.batchObjects = 2
		require.Equal(t, c.partition(id).NextBase(), c.plan(1).Report.Topics[0].Partitions[0].End)
	})
}

func TestRecoveryReportsMissingSealedObject(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		objects := c.uploadSealed(c.createTopic("t", 1, nil)...)
		c.remove(objects[1])
		c.batchObjects = 2
		require.Equal(t, []string{objects[1]}, c.plan(0).Report.Missing())
		require.Zero(t, c.plan(0).Unaudited)
		require.Equal(t, len(objects)-1, c.plan(0).Objects)
	})
}

func TestRecoveryWorksWithMoreMissingSegmentsThanItLists(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.remove(c.uploadSealed(id)[:7]...)
		c.batchObjects, c.maxMissing = 2, 3
		plan := c.recoverCluster(0)
		require.ErrorIs(t, plan.CheckComplete(), recovery.ErrIncomplete)
		require.Len(t, plan.Report.Missing(), 3)
		require.Equal(t, 4, plan.FurtherMissing)
		require.EqualValues(t, 14*segmentRecords, c.partition(id).UploadedEnd)
	})
}
