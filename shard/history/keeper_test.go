package history_test

import (
	"bytes"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

func TestIdleClusterComesToRest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		objects := c.uploadSealed(c.createTopic("t", 2, nil)...)
		c.run(settleTime)
		view := c.meta.View()
		require.False(t, view.ObjectKnown(objects[0]), "a sealed object must leave memory")
		require.Len(t, c.stored(), len(objects)+2*3*2, "replaced pages must be deleted")
		c.run(settleTime)
		require.Equal(t, view.Index(), c.meta.View().Index(), "an idle cluster needs no generations, pages or backups")
	})
}

func TestNothingIsSealedBelowTheFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, fsm.FeatureLevelFloors)
		c.start()
		id := c.createTopic("t", 1, nil)[0]
		for range 14 {
			require.Zero(t, fsm.GenerationOf(c.upload(id)))
		}
		c.run(settleTime)
		require.False(t, c.partition(id).HasSealed())
		c.do(&metav1.SetFeatureLevel{Level: fsm.FeatureLevelHistory})
		c.run(settleTime)
		require.Equal(t, "4 4 2 . . . .", layout(c.partition(id)))
	})
}

func TestGenerationWaitsForBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.run(generationInterval)
		c.hook.Store(new(func(op, name string) error {
			if op == "PUT" && strings.Contains(name, "/metadata/") {
				return object.ErrUnavailable
			}
			return nil
		}))
		for range 10 {
			c.upload(id)
			c.run(generationInterval)
		}
		require.EqualValues(t, 2, c.meta.View().Generations().Newest, "the newest backup has generation 1")
	})
}

func TestRetentionBySizeEndsInsideAPage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		objects := c.uploadSealed(id)
		retained := c.partition(id).SegmentBytes() / 14 * 9
		c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigRetentionBytes: strconv.FormatInt(retained, 10)}})
		c.run(grace)
		require.EqualValues(t, 5*segmentRecords, c.partition(id).LogStart)
		c.run(settleTime)
		require.Equal(t, retained, c.partition(id).SegmentBytes())
		for i, name := range objects {
			require.Equal(t, i >= 5, c.stored()[name], "object %d", i)
		}
	})
}

func TestRetentionByTimeEndsInsideAPage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		objects := c.uploadSealed(id)
		const retention = 30 * time.Second
		c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigRetentionMs: "30000"}})
		expired := func(at time.Time) (offset int64) {
			for _, name := range objects {
				if fsm.ObjectCreatedMs(name) < at.Add(-retention).UnixMilli() {
					offset += segmentRecords
				}
			}
			return offset
		}
		for c.partition(id).LogStart < 14*segmentRecords {
			c.run(time.Second)
			require.LessOrEqual(t, c.partition(id).LogStart, expired(time.Now()))
			require.GreaterOrEqual(t, c.partition(id).LogStart, expired(time.Now().Add(-grace)), "retention runs once per grace period")
		}
	})
}

func TestRetentionStopsAtASealedRecordThatWaitsInAQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id)
		c.do(&metav1.ChangeShareGroup{Group: "q", Id: 1, Subscribe: []*metav1.ShareOffset{{PartitionId: id}}})
		waiting := &metav1.ShareOffset{PartitionId: id, Generation: 1, RetainFrom: new(int64(6*segmentRecords + 1))}
		c.do(&metav1.SaveShareOffsets{Group: "q", Offsets: []*metav1.ShareOffset{waiting}})
		c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigRetentionMs: "1000"}})
		c.run(grace)
		require.EqualValues(t, 6*segmentRecords, c.partition(id).LogStart)
	})
}

func TestSplitObjectWithoutFooterIsUnsealed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		ids := c.createTopic("t", 2, nil)
		objects := c.uploadSealed(ids...)
		c.remove(objects[0])
		c.trim(ids[0], segmentRecords)
		c.run(settleTime)
		require.Empty(t, slices.Collect(c.meta.View().SplitObjects()))
		require.Equal(t, objects[0], c.partition(ids[1]).Segments[0].Object)
	})
}

func TestCompactionUnsealsItsTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id)
		c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "compact"}})
		c.run(settleTime)
		require.False(t, c.partition(id).HasSealed())
		require.EqualValues(t, 14*segmentRecords, c.partition(id).CompactedEnd)
	})
}

func TestTopicThatIsTooLargeToCompactKeepsSealing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id)
		c.stop()
		c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "compact"}})
		c.partition(id).Segments[0].Page.Segments += merge.MaxUnsealedSegments // Uploading that many would take minutes.
		c.upload(id)
		c.upload(id)
		c.start()
		c.run(6 * generationInterval)
		require.Equal(t, "1000004 4 4 . . . .", layout(c.partition(id)))
	})
}

func TestLostPageKeepsItsObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		objects := c.uploadSealed(id)
		lost := c.partition(id).Segments[1].Object
		copies := page.Copies(lost)
		restore := c.remove(copies[:]...)
		c.run(settleTime)
		_, reported := c.missing.Load(lost)
		require.True(t, reported)

		c.lostPageObjects = 1 // The recovery then keeps the reference.
		gaps := c.recoverCluster(0).Report.Topics[0].Partitions[0].Gaps
		require.Len(t, gaps, 1)
		require.Equal(t, fsm.RecoveredGap{From: 4 * segmentRecords, To: 8 * segmentRecords, Object: lost, Reason: gaps[0].Reason}, gaps[0])

		c.deleteTopic("t")
		c.run(settleTime)
		require.ElementsMatch(t, objects[4:8], slices.Collect(maps.Keys(c.stored())))
		require.Positive(t, c.counter("streamhouse_janitor_deletion_overdue_seconds"))
		restore()
		c.run(3 * settleTime)
		require.Empty(t, c.stored())
	})
}

func TestLargeClusterListsOnlyRecentGenerations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		early := c.meta.View()
		objects := c.uploadSealed(id)
		c.hook.Store(new(func(op, name string) error {
			if op == "LIST" && name == "C/" {
				t.Error("the whole bucket was listed")
				return object.ErrDenied
			}
			return nil
		}))
		c.batchObjects = 2
		c.start()
		late, _ := c.put(early, map[uint64]int64{id: 2 * segmentRecords})
		c.remove(objects[5])
		c.run(2 * settleTime)

		require.False(t, c.stored()[late], "the audit must find a late upload")
		_, reported := c.missing.Load(objects[5])
		require.True(t, reported, "the audit must find a missing object")
		require.Equal(t, "4 4 2 . . . .", layout(c.partition(id)), "the split reference must be joined again")
	})
}

func TestBucketWithManyKeptOrphansIsListedInBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		early := c.meta.View()
		c.uploadSealed(id)
		c.stop()
		c.batchObjects = int(c.meta.View().NumObjects()) + 5
		for range 2 * c.batchObjects {
			c.put(early, map[uint64]int64{id: 1000}) // The metadata does not know this offset, so the janitor keeps the object.
		}
		lister := inventory.Lister{Bucket: c.bucket, ClusterID: "C", BatchObjects: c.batchObjects}
		aborted, err := lister.Whole(c.ctx())
		require.ErrorIs(t, err, inventory.ErrTooMany)
		require.Positive(t, aborted.Requests)
		require.Equal(t, 14+2*c.batchObjects, c.plan(0).Objects)

		c.do(&metav1.NoteAudit{NextDirectory: 1})
		c.run(2 * grace)
		c.start()
		c.run(3 * grace)
		require.Equal(t, 2*c.batchObjects, c.counter("streamhouse_janitor_objects_kept"))
	})
}

func TestShortGracePeriodNeitherHastensNorStarvesTheAudit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.uploadSealed(c.createTopic("t", 1, nil)[0])
		c.stop()
		c.do(&metav1.NoteAudit{NextDirectory: 1})
		c.batchObjects, c.generationInterval = 2, 20*time.Minute
		c.start()

		// The first batch lists the 255 other directories of generation 0, which is the budget of two minutes.
		c.run(grace)
		next := c.meta.View().Generations().AuditNext
		require.Greater(t, next, uint32(255))
		c.run(time.Minute)
		require.Equal(t, next, c.meta.View().Generations().AuditNext)
		c.run(2 * time.Minute)
		require.Zero(t, c.meta.View().Generations().AuditNext)
	})
}

func TestUnreadablePagesStopNothingElse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		objects := c.uploadSealed(c.createTopic("archived", 12, nil)...)
		before := c.meta.View()
		c.hook.Store(new(func(op, name string) error {
			if name, ok := page.Of(name); op == "GET" && ok && before.ObjectListed(name) {
				return object.ErrDenied
			}
			return nil
		}))
		c.uploadSealed(c.createTopic("other", 1, nil)...)
		c.run(settleTime)
		require.Subset(t, slices.Collect(maps.Keys(c.stored())), objects)
	})
}

func TestAuditThatSkipsAPageIsNoFullPass(t *testing.T) {
	t.Parallel()
	for name, batchObjects := range map[string]int{"as a whole": 0, "in batches": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				id := c.createTopic("t", 1, nil)[0]
				objects := c.uploadSealed(id)
				c.stop()
				copies := page.Copies(c.partition(id).Segments[0].Object)
				c.hook.Store(new(func(op, name string) error {
					if op == "GET" && slices.Contains(copies[:], name) {
						return object.ErrDenied
					}
					return nil
				}))
				c.remove(objects[9])
				c.do(&metav1.NoteAudit{TimeMs: 1})
				c.batchObjects = batchObjects
				c.start()
				c.run(settleTime)
				_, reported := c.missing.Load(objects[9])
				require.True(t, reported, "the audit must get past the page")
				require.EqualValues(t, 1, c.meta.View().Generations().AuditedMs)
				require.Greater(t, c.meta.View().Generations().AuditEndedMs, int64(1), "the next pass must wait for its turn")

				c.hook.Store(nil)
				c.do(&metav1.NoteAudit{TimeMs: 1}) // The next pass is due.
				c.run(settleTime)
				require.Greater(t, c.meta.View().Generations().AuditedMs, int64(1))
			})
		})
	}
}

func TestNewLeaderKnowsThatTheAuditHasSkippedAPage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.uploadSealed(c.createTopic("t", 1, nil)[0])
		c.stop()
		c.do(&metav1.NoteAudit{TimeMs: 1})
		c.do(&metav1.NoteAudit{NextDirectory: 1, Skipped: true})
		c.meta, c.batchObjects = &metadata{t: t, state: restored(t, c.meta.View())}, 2
		c.start()
		c.run(settleTime / 2)
		g := c.meta.View().Generations()
		require.Greater(t, g.AuditEndedMs, int64(1))
		require.EqualValues(t, 1, g.AuditedMs)
		c.run(settleTime)
		require.Greater(t, c.meta.View().Generations().AuditedMs, g.AuditEndedMs)
	})
}

func TestLostPageIsRebuiltFromFooters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		ids := c.createTopic("t", 2, nil)
		objects := c.uploadSealed(ids...)
		c.stop()
		// The page has two references, and an orphan has the offsets of one of its entries.
		require.NoError(t, c.editor().Unseal(c.ctx(), ids[0], segmentRecords, 2*segmentRecords))
		lost := c.partition(ids[0]).Segments[0].Object
		copies := page.Copies(lost)
		c.remove(copies[:]...)
		require.NoError(t, c.bucket.Put(c.ctx(), copies[0], strings.NewReader("x"), 1))
		c.start()
		c.run(2 * time.Second)
		c.stop()
		require.Equal(t, "1 . 2 4 2 . . . .", layout(c.partition(ids[0])))
		data, err := object.RangeReader{Getter: c.bucket}.ReadRange(c.ctx(), objects[2], 0, 1<<20)
		require.NoError(t, err)
		require.NoError(t, c.bucket.Put(c.ctx(), path.Dir(objects[2])+"/"+path.Base(objects[9]), bytes.NewReader(data), int64(len(data))))

		restore := c.remove(objects[3])
		_, err = recovery.RebuildPage(c.ctx(), c.bucket, "C", lost)
		require.ErrorContains(t, err, "offsets 4 to 7: the objects in the bucket do not add up")
		restore()
		rebuilt, err := recovery.RebuildPage(c.ctx(), c.bucket, "C", lost)
		require.NoError(t, err)
		require.Equal(t, copies[:], rebuilt.Written)
		pages := page.NewCache(c.bucket, nil)
		defer pages.Close()
		var listed []string
		for s, err := range pages.Scan(c.ctx(), c.partition(ids[0]), 0, nil) {
			require.NoError(t, err)
			listed = append(listed, s.Object)
		}
		require.Equal(t, objects, listed)

		rebuilt, err = recovery.RebuildPage(c.ctx(), c.bucket, "C", lost)
		require.NoError(t, err)
		require.Equal(t, &recovery.RebuiltPage{Segments: 3}, rebuilt, "an intact page needs no footers and no writes")
	})
}
