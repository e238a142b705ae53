package history_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

func TestDeletionKeepsItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		objects := c.uploadSealed(c.createTopic("t", 2, nil)...)
		c.deleteTopic("t")
		c.run(grace - time.Second)
		require.Subset(t, slices.Collect(maps.Keys(c.stored())), objects, "the grace period has not ended")
		c.run(4 * time.Second) // A round of the janitor, a backup, and another round.
		for _, name := range objects {
			require.False(t, c.stored()[name], "the wait in the release queue must count toward the grace period")
		}
	})
}

// trash deletes a topic with an undelete window.
func (c *cluster) trash(name string, window time.Duration) {
	c.t.Helper()
	t, _ := c.meta.View().Topic(name)
	command := t.DeleteCommand(time.Now().UnixMilli())
	command.ExpiresMs = time.Now().Add(window).UnixMilli()
	c.do(command)
}

func TestUndeleteWindowCountsTowardTheDeadlineOfSealedRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		own := c.uploadSealed(c.createTopic("own", 1, nil)...)
		shared := c.uploadSealed(c.createTopic("shared", 1, nil)[0], c.createTopic("kept", 1, nil)[0])
		c.stop()
		const day = 24 * time.Hour
		keeper := c.newKeeper(merge.Policy{PurgeWithin: day, ObjectGrace: time.Hour})
		round := func() {
			_, err := keeper.Round(c.ctx())
			require.NoError(t, err)
		}
		round()
		c.trash("own", day)
		c.trash("shared", day)
		for range 24 {
			round()
			c.run(time.Hour)
		}
		for topic := range c.meta.View().Trash() {
			c.do(topic.DeleteCommand(time.Now().UnixMilli()))
		}
		round()
		require.True(t, c.meta.View().ObjectDropped(own[0]))
		require.False(t, c.meta.View().ObjectHasSealed(shared[0]), "the purge is due, and needs the other segments")
	})
}

func TestTimeInTheTrashIsNotOverdue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.uploadSealed(c.createTopic("t", 1, nil)...)
		c.trash("t", settleTime)
		c.run(settleTime - time.Second)
		c.hook.Store(new(func(op, _ string) error {
			if op == "DELETE" {
				return object.ErrDenied
			}
			return nil
		}))
		c.run(4 * grace)
		require.InDelta(t, (4 * grace).Seconds(), c.counter("streamhouse_janitor_deletion_overdue_seconds"), (grace + time.Second).Seconds())
	})
}

func TestDeletedRecordsArePurgedFromSealedObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kept := c.createTopic("kept", 1, nil)[0]
		objects := c.uploadSealed(kept, c.createTopic("deleted", 1, nil)[0])
		c.deleteTopic("deleted")
		c.run(settleTime)
		for _, name := range objects {
			require.False(t, c.stored()[name])
		}
		require.EqualValues(t, 14*segmentRecords, c.partition(kept).UploadedEnd)
		require.Zero(t, c.partition(kept).LogStart)
	})
}

func TestPurgeDeadlineCountsFromTheFirstDeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		a, b, keep := c.createTopic("a", 1, nil)[0], c.createTopic("b", 1, nil)[0], c.createTopic("keep", 1, nil)[0]
		objects := c.uploadSealed(a, b, keep)
		c.stop()
		first := time.Now().UnixMilli()
		c.deleteTopic("a")
		c.run(grace - time.Second)
		require.NoError(t, c.editor().Unseal(c.ctx(), b, 0, 2))
		c.trim(b, 2)
		require.NoError(t, c.editor().Unseal(c.ctx(), a, 0, 2))
		require.Equal(t, first, c.meta.View().ObjectDeadSinceMs(objects[0]))
	})
}

func TestSlowClockDoesNotShortenTheGracePeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		objects := c.uploadSealed(id)
		c.do(&metav1.TrimPartition{PartitionId: id, LogStartOffset: 14 * segmentRecords, TimeMs: time.Now().Add(-time.Hour).UnixMilli()})
		c.run(grace - 500*time.Millisecond)
		require.True(t, c.stored()[objects[13]], "unsealed")
		require.True(t, c.stored()[objects[0]], "sealed")
	})
}

func TestLostPageDoesNotKeepOtherOrphans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		a, b := c.createTopic("a", 1, nil)[0], c.createTopic("b", 1, nil)[0]
		early := c.meta.View()
		c.uploadSealed(a)
		c.uploadSealed(b)
		c.stop()
		copies := page.Copies(c.partition(a).Segments[2].Object)
		c.remove(copies[:]...)
		c.put(early, map[uint64]int64{a: 8 * segmentRecords})
		c.run(time.Second)
		other, _ := c.put(early, map[uint64]int64{b: 0})
		c.deleteTopic("a")
		c.start()
		c.run(5 * settleTime)
		require.False(t, c.stored()[other])
	})
}

func TestUnreadableOrphanDelaysTheSweep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.batchObjects = 2
		c.start()
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id)
		orphan, _ := c.put(c.meta.View(), map[uint64]int64{id: 13 * segmentRecords})
		c.hook.Store(new(func(op, name string) error {
			if op == "GET" && name == orphan {
				return object.ErrUnavailable
			}
			return nil
		}))
		c.upload(id)
		c.run(3 * generationInterval)
		require.True(t, c.meta.View().Generations().Closed(orphan))
		require.False(t, c.meta.View().Generations().Swept(orphan), "the orphan was never examined")
		c.run(settleTime)
		require.True(t, c.meta.View().Generations().Swept(orphan), "one object must not stop the sealing")
	})
}

func TestReleasedReferenceToLostPageIsDiscarded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id, c.createTopic("shared", 1, nil)[0])
		own := c.createTopic("own", 1, nil)[0]
		c.uploadSealed(own)
		for _, id := range []uint64{id, own} {
			copies := page.Copies(c.partition(id).Segments[0].Object)
			c.remove(copies[:]...)
		}
		for _, name := range []string{"t", "shared", "own"} {
			c.deleteTopic(name)
		}
		c.run(160 * grace)
		require.Len(t, c.stored(), 8, "the operator may still restore the pages")
		c.run(30 * time.Minute)
		require.Empty(t, c.stored())
		require.Zero(t, c.meta.View().NumObjects())
	})
}

func TestSmallDeletionDoesNotWaitForThePurgesOfALargeOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.uploadSealed(append(c.createTopic("large", 1, nil), c.createTopic("kept", 1, nil)...)...)
		c.uploadSealed(append(c.createTopic("larger", 1, nil), c.createTopic("kept-too", 1, nil)...)...)
		small := c.createTopic("small", 1, nil)[0]
		objects := c.uploadSealed(small)
		c.stop()
		c.maxInFlight = 10
		keeper := c.newKeeper(merge.Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Hour})
		rounds := func() {
			for range 3 {
				_, err := keeper.Round(c.ctx())
				require.NoError(t, err)
				c.run(time.Hour)
			}
		}
		c.deleteTopic("large")
		c.deleteTopic("larger")
		rounds()
		require.Equal(t, 10, c.meta.View().ReleasesInFlight())
		c.trim(small, segmentRecords)
		rounds()
		require.True(t, c.meta.View().ObjectDropped(objects[0]))
		require.Equal(t, 11, c.meta.View().ReleasesInFlight())
	})
}

func TestPurgesUnsealOnlyALimitedNumberOfSegments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kept, deleted := c.createTopic("kept", 3, nil), c.createTopic("deleted", 1, nil)
		var shared []string
		for range 5 { // Only every third object has a segment of the topic that is deleted.
			shared = append(shared, c.upload(slices.Concat(kept, deleted)...))
			c.upload(kept...)
			c.upload(kept...)
		}
		c.stop()
		c.pageEntries = 8
		c.start()
		c.run(6 * generationInterval)
		require.Equal(t, "8 3 . . . .", layout(c.partition(kept[0])))
		c.stop()

		c.maxInFlight = 6
		keeper := c.newKeeper(merge.Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Hour})
		c.deleteTopic("deleted")
		for range 4 {
			_, err := keeper.Round(c.ctx())
			require.NoError(t, err)
			c.run(time.Hour)
		}
		require.Equal(t, []int{6}, slices.Collect(maps.Values(c.meta.View().UnsealedForPurges())))
		require.Equal(t, 4+2, strings.Count(layout(c.partition(kept[0])), "."), "the entries between the two objects must stay sealed")

		c.start()
		c.run(settleTime)
		for _, name := range shared {
			require.False(t, c.stored()[name])
		}
	})
}

func TestObjectsThatCannotBePurgedDoNotStopOtherPurges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, fsm.FeatureLevelHistory)
		c.maxInFlight = 30
		c.start()
		missing := c.uploadSealed(append(c.createTopic("first", 1, nil), c.createTopic("kept", 5, nil)...)...)
		intact := c.uploadSealed(append(c.createTopic("second", 1, nil), c.createTopic("kept-too", 1, nil)...)...)
		c.remove(missing[:10]...)
		c.deleteTopic("first")
		c.run(settleTime)
		c.deleteTopic("second")
		c.run(3 * settleTime)
		for _, name := range intact {
			require.False(t, c.stored()[name])
		}
		require.Equal(t, []int{30}, slices.Collect(maps.Values(c.meta.View().UnsealedForPurges())))
	})
}

func TestManyUnreadableObjectsDoNotDelayALaterDeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		var denied []string
		for _, id := range c.createTopic("first", 6, nil) {
			denied = append(denied, c.uploadSealed(id, c.createTopic(fmt.Sprint("kept-", id), 1, nil)[0])...)
		}
		intact := c.uploadSealed(c.createTopic("second", 1, nil)[0], c.createTopic("kept", 1, nil)[0])
		c.stop()
		c.hook.Store(new(func(_, name string) error {
			if slices.Contains(denied, name) {
				return object.ErrDenied
			}
			return nil
		}))
		keeper := c.newKeeper(merge.Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Minute})
		c.deleteTopic("first")
		c.run(time.Second)
		c.deleteTopic("second")
		for range 3 {
			_, _ = keeper.Round(t.Context())
			c.run(time.Minute)
		}
		split := slices.Collect(c.meta.View().SplitObjects())
		require.Contains(t, split, denied[0])
		require.NotContains(t, split, intact[0])
		require.Len(t, split, 6*10)
	})
}

func TestLostPageKeepsTheOtherEntriesOfItsObjectsSealed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kept := c.createTopic("kept", 12, nil)
		objects := c.uploadSealed(append(c.createTopic("deleted", 1, nil), kept...)...)
		c.stop()
		copies := page.Copies(c.partition(kept[0]).Segments[0].Object)
		restore := c.remove(copies[:]...)
		c.maxInFlight = len(kept) // One object fills the budget.
		keeper := c.newKeeper(merge.Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Minute})
		c.deleteTopic("deleted")
		for range 4 { // The rounds see the deletion, release it, and pass over the objects of the lost page twice.
			_, _ = keeper.Round(c.ctx())
			c.run(time.Minute)
		}
		require.Equal(t, "4 . 3 2 . . . .", layout(c.partition(kept[1])))
		require.False(t, c.meta.View().ObjectHasSealed(objects[4]), "the first object of the next page must get the budget")

		c.start()
		c.run(settleTime)
		require.True(t, c.stored()[objects[3]])
		require.False(t, c.stored()[objects[9]])
		restore()
		c.run(8 * settleTime)
		for _, name := range objects {
			require.False(t, c.stored()[name])
		}
	})
}

func TestManyLostPagesDoNotDelayOtherObjectsOfTheDeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		deleted, kept := c.createTopic("deleted", 2, nil), c.createTopic("kept", 40, nil)
		blocked := c.uploadSealed(append(deleted[:1:1], kept...)...)
		intact := c.uploadSealed(deleted[1], c.createTopic("kept-too", 1, nil)[0])
		c.stop()
		for _, id := range kept {
			copies := page.Copies(c.partition(id).Segments[0].Object)
			c.remove(copies[:]...)
		}
		keeper := c.newKeeper(merge.Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Minute})
		c.deleteTopic("deleted")
		for range 3 { // The rounds see the deletion, release it, and unseal its objects.
			_, _ = keeper.Round(c.ctx())
			c.run(time.Minute)
		}
		require.False(t, c.meta.View().ObjectHasSealed(intact[0]))
		require.Equal(t, blocked[:4], slices.Collect(c.meta.View().SplitObjects()))
	})
}

func TestObjectWithMorePagesThanARoundCanReadIsUnsealed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		objects := c.uploadSealed(append(c.createTopic("deleted", 1, nil), c.createTopic("kept", 60, nil)...)...)
		c.stop()
		c.hook.Store(new(func(op, name string) error {
			if op == "GET" && fsm.IsPage(name) {
				return pause.For(t.Context(), 15*time.Second) // A round gets through 33 pages.
			}
			return nil
		}))
		keeper := c.newKeeper(merge.Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Minute})
		c.deleteTopic("deleted")
		for range 8 {
			_, err := keeper.Round(t.Context())
			require.NoError(t, err)
			c.run(time.Minute)
		}
		require.False(t, c.meta.View().ObjectHasSealed(objects[0]))
	})
}

func TestPageThatIsLostDuringAPurgeStopsOnlyItsObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kept := c.createTopic("kept", 2, nil)
		objects := c.uploadSealed(append(c.createTopic("deleted", 1, nil), kept...)...)
		c.stop()
		copies := page.Copies(c.partition(kept[0]).Segments[0].Object)
		gets := 0
		c.hook.Store(new(func(op, name string) error {
			if op != "GET" || !slices.Contains(copies[:], name) {
				return nil
			}
			if gets++; gets > 1 { // Only the first check finds the page.
				return object.ErrNotFound
			}
			return nil
		}))
		c.maxInFlight = len(kept) // One object fills the budget.
		keeper := c.newKeeper(merge.Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Minute})
		c.deleteTopic("deleted")
		for range 4 {
			_, _ = keeper.Round(t.Context())
			c.run(time.Minute)
		}
		require.True(t, c.meta.View().ObjectHasSealed(objects[0]))
		require.False(t, c.meta.View().ObjectHasSealed(objects[4]), "the first object of the next page must get the budget")
	})
}

func TestSplitObjectThatCannotBeUnsealedIsOverdue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		objects := c.uploadSealed(c.createTopic("kept", 1, nil)[0], c.createTopic("deleted", 1, nil)[0])
		c.hook.Store(new(func(op, name string) error {
			if op == "GET" && name == objects[5] {
				return object.ErrDenied
			}
			return nil
		}))
		c.deleteTopic("deleted")
		c.run(settleTime)
		require.Equal(t, []string{objects[5]}, slices.Collect(c.meta.View().SplitObjects()))
		require.InDelta(t, (settleTime - 3*grace).Seconds(), c.counter("streamhouse_janitor_deletion_overdue_seconds"), 1)
	})
}
