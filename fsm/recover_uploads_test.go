package fsm

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// putAhead writes an object whose upload started when the manifest ended at committed. It does not commit the object.
func (p *lostCluster) putAhead(name string, committed, base, end int64) {
	p.put(name, "orders", 0, base, end)
	p.objects[len(p.objects)-1].Footer.Segments[0].UncommittedOffsets = base - committed
}

func TestRecoveryOfParallelUploads(t *testing.T) {
	type uploads []struct {
		name                 string
		committed, base, end int64
	}
	for name, tt := range map[string]struct {
		uploads                 uploads
		outdated, corruptFooter bool
		end, lost               int64
		skipped                 []string
	}{
		"all arrived":                            {uploads: uploads{{"a", 0, 0, 10}, {"b", 0, 10, 20}, {"c", 0, 20, 30}}, end: 30},
		"the first is missing":                   {uploads: uploads{{"b", 0, 10, 20}, {"c", 0, 20, 30}}, skipped: []string{"b", "c"}},
		"the second is missing":                  {uploads: uploads{{"a", 0, 0, 10}, {"c", 0, 20, 30}}, end: 10, skipped: []string{"c"}},
		"a committed one is lost":                {uploads: uploads{{"b", 0, 10, 20}, {"c", 10, 20, 30}}, end: 30, lost: 10},
		"only a stranded one proves a loss":      {uploads: uploads{{"c", 10, 20, 30}}, end: 10, lost: 10, skipped: []string{"c"}},
		"the next leader has ended inside it":    {uploads: uploads{{"b", 0, 10, 20}, {"n", 0, 0, 15}}, end: 15, skipped: []string{"b"}},
		"the next leader has passed it":          {uploads: uploads{{"b", 0, 10, 20}, {"n", 0, 0, 25}}, end: 25},
		"the janitor may have deleted the first": {uploads: uploads{{"b", 0, 10, 20}, {"c", 0, 20, 30}}, outdated: true, end: 30, lost: 10},
		"a deposed leader and an outdated backup": {
			uploads: uploads{{"b", 0, 10, 20}, {"n", 0, 0, 15}}, outdated: true, end: 15, skipped: []string{"b"},
		},
		"the first may be corrupt": {uploads: uploads{{"b", 0, 10, 20}}, corruptFooter: true, end: 20, lost: 10, skipped: []string{"a"}},
		"a deposed leader and a corrupt footer": {
			uploads: uploads{{"b", 0, 10, 20}, {"n", 0, 0, 15}}, corruptFooter: true, end: 20, lost: 10, skipped: []string{"a"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newLostCluster(t)
			p.create("orders", 1)
			for _, u := range tt.uploads {
				p.putAhead(u.name, u.committed, u.base, u.end)
			}
			if tt.corruptFooter {
				p.objects = append(p.objects, FoundObject{Name: "a", Err: errors.New("corrupt")})
			}
			v, report, err := Recover(&Recovery{
				ID: "R1", TimeMs: recoveredMs, Base: p.state.View(), BaseOutdated: tt.outdated, ClusterID: "C1", ClusterName: "test", Shards: 3, Objects: p.objects,
			})
			require.NoError(t, err)
			require.Equal(t, tt.end, partitionOf(t, v, "orders", 0).NextBase())
			require.Equal(t, tt.lost, report.LostRecords())
			var skipped []string
			for _, o := range report.Skipped {
				skipped = append(skipped, o.Name)
				require.False(t, v.ObjectKnown(o.Name), "the janitor must leave the object to the operator")
			}
			require.Equal(t, tt.skipped, skipped)
		})
	}
}

// The offsets below 10 were deleted after the backup, and before they were uploaded.
func TestRecoveryOfUploadsAfterADeletion(t *testing.T) {
	for name, tt := range map[string]struct{ committed, base, end, records int64 }{
		"the deletion ended at the upload": {committed: 0, base: 10, end: 20, records: 10},
		"the upload is stranded":           {committed: 10, base: 20, end: 10},
	} {
		t.Run(name, func(t *testing.T) {
			p := newLostCluster(t)
			p.create("orders", 1)
			p.putAhead("a", tt.committed, tt.base, tt.base+10)
			p.objects[0].Footer.Segments[0].LogStartOffset = 10
			_, report := p.runRecovery(p.state.View())
			require.Equal(t, []RecoveredPartition{{ID: 1, LogStart: 10, End: tt.end, Records: tt.records}}, report.Topics[0].Partitions)
		})
	}
}

// A second deletion may have let the manifest accept the later upload.
func TestRecoveryKeepsTheUploadAfterAPartlyDeletedOne(t *testing.T) {
	for name, inBackup := range map[string]bool{"the backup has the first deletion": true, "a footer has the first deletion": false} {
		t.Run(name, func(t *testing.T) {
			p := newLostCluster(t)
			p.create("orders", 1)
			p.putAhead("a", 0, 0, 10)
			p.putAhead("b", 0, 10, 20)
			if inBackup {
				p.apply(trim(1, 5))
			} else {
				p.objects[1].Footer.Segments[0].LogStartOffset = 5
			}
			_, report := p.runRecovery(p.state.View())
			require.Equal(t, []RecoveredPartition{{ID: 1, LogStart: 5, End: 20, Records: 15}}, report.Topics[0].Partitions)
		})
	}
}

func TestRecoveryKeepsTheUploadAfterADeletionBesideARejectedOne(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.putAhead("rejected", 0, 0, 15)
	p.putAhead("b", 0, 10, 30)
	p.objects[1].Footer.Segments[0].LogStartOffset = 10
	_, report := p.runRecovery(p.state.View())
	require.Equal(t, []RecoveredPartition{{ID: 1, LogStart: 10, End: 30, Records: 20}}, report.Topics[0].Partitions)
}

// The backup has a deletion up to offset 5, so the manifest rejected the upload of the offsets 0 to 14. The shard then
// uploaded its records again, and the first of those objects is missing.
func TestRejectedUploadDecidesNothingAboutLaterOnes(t *testing.T) {
	for name, tt := range map[string]struct {
		committed, base, end int64
		outdated             bool
		wantEnd              int64
	}{
		"the janitor may have deleted the missing one": {committed: 5, base: 12, end: 30, outdated: true, wantEnd: 30},
		"a commit has ended inside the rejected one":   {committed: 12, base: 15, end: 30, wantEnd: 15},
	} {
		t.Run(name, func(t *testing.T) {
			p := newLostCluster(t)
			p.create("orders", 1)
			p.apply(trim(1, 5))
			p.putAhead("rejected", 0, 0, 15)
			p.putAhead("later", tt.committed, tt.base, tt.end)
			v, _, err := Recover(&Recovery{
				ID: "R1", TimeMs: recoveredMs, Base: p.state.View(), BaseOutdated: tt.outdated, ClusterID: "C1", Shards: 3, Objects: p.objects,
			})
			require.NoError(t, err)
			require.Equal(t, tt.wantEnd, partitionOf(t, v, "orders", 0).NextBase())
		})
	}
}

// The manifest rejected two uploads after a deletion up to offset 5. The shard uploaded their records again in three
// objects, and the janitor may have deleted the second of those.
func TestSuccessorOfARejectedUploadStrandsNothing(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.apply(trim(1, 5))
	p.putAhead("rejected", 0, 0, 10)
	p.putAhead("successor", 0, 10, 20)
	p.putAhead("first", 5, 5, 12)
	p.putAhead("third", 5, 14, 30)
	v, _, err := Recover(&Recovery{
		ID: "R1", TimeMs: recoveredMs, Base: p.state.View(), BaseOutdated: true, ClusterID: "C1", Shards: 3, Objects: p.objects,
	})
	require.NoError(t, err)
	require.EqualValues(t, 30, partitionOf(t, v, "orders", 0).NextBase())
}

func TestStrandedUploadIsNotReportedIfAPartlyDeletedOneHasItsRecords(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.apply(trim(1, 5))
	p.putAhead("rejected", 0, 0, 15)
	p.putAhead("stranded", 5, 8, 12)
	_, report := p.runRecovery(p.state.View())
	require.Equal(t, []RecoveredPartition{{ID: 1, LogStart: 5, End: 15, Records: 10}}, report.Topics[0].Partitions)
	require.Empty(t, report.Skipped)
}

// A recovery misses a deletion and reuses its offsets. The upload that proves the deletion arrives too late for it, but
// the next recovery finds that upload, and must not apply the deletion to the new records.
func TestRecoveryIgnoresADeletionOfReusedOffsets(t *testing.T) {
	c := newModelCluster(t)
	c.upload(c.produce(plainID, 1, 2))
	base := c.backUp()
	late := c.segment(c.partition(plainID), 4, 5, []modelRecord{{offset: 4}})
	late.footer.LogStartOffset = 4
	name, _ := c.put(late)
	inFlight := c.bucket[name]
	delete(c.bucket, name)
	c.recoverFrom(base)
	c.bucket[name] = inFlight

	c.upload(c.produce(plainID, 3, 4, 5, 6))
	c.merge(plainID, 0, 2)
	c.cleanUp(nil)
	c.recoverFrom(base)
}

// The bucket looks the same as if the first upload had never arrived, so the recovery can only warn.
func TestRecoveryWarnsThatAStrandedUploadMayBeDurable(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	backup := p.state.View()
	p.upload("a", "orders", 0, 0, 10)
	p.putAhead("b", 0, 10, 20)
	p.lose("a")
	_, report := p.runRecovery(backup)
	require.Empty(t, report.Missing(), "an ordinary disaster must not require --accept-loss")
	require.Len(t, report.Skipped, 1)
	require.Regexp(t, "uploaded in parallel.*acknowledged as durable", report.Skipped[0].Reason)
}

func TestRecoveryKeepsAParallelUploadAfterATrim(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("a", "orders", 0, 0, 10)
	p.putAhead("b", 0, 10, 20)
	p.mustApply(NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 10}))
	p.lose("a")
	v, _ := p.runRecovery(p.state.View())
	require.Equal(t, []string{"b"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))
}

// The first recovery has resumed at offset 10. The second one has only the first epoch's backup, and must not combine the
// objects of the two epochs although their offsets are adjacent.
func TestSecondRecoveryIgnoresStrandedUploads(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("a", "orders", 0, 0, 10)
	p.putAhead("late", 10, 10, 20)
	p.putAhead("stranded", 10, 20, 30)
	p.epoch = "R0"
	p.putAhead("new second", 10, 20, 25)
	v, _ := p.runRecovery(p.state.View())
	require.Equal(t, []string{"a"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))

	p.lose("new second")
	p.putAhead("new first", 10, 10, 20)
	v, _ = p.runRecovery(p.state.View())
	require.Equal(t, []string{"a", "new first"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))
}

func TestStrandedUploadRevealsWhereATopicWasPromoted(t *testing.T) {
	p := newMirroringCluster(t, "")
	backup := p.state.View()
	require.True(t, p.extend("a", true, 0, 5))
	p.mustApply(changeOld(t, forceOrders))
	require.False(t, p.extend("orphan", true, 5, 7))
	p.putAhead("stranded", 5, 7, 9)
	v, _ := p.runRecovery(backup)
	require.Equal(t, []string{"a"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))
	require.Equal(t, "promoted", ordersState(v))
}

// The backup is from between two deletions. The first made the manifest reject an upload, and the second let it accept
// the next one.
func TestRecoveryKeepsTheUploadAfterOneThatTheBackupKnows(t *testing.T) {
	for _, state := range []string{"unused", "marked for deletion", "shared"} {
		t.Run(state, func(t *testing.T) {
			c := newModelCluster(t)
			segments := []modelSegment{c.produce(plainID, 1, 2)}
			if state == "shared" {
				segments = append(segments, c.produce(compactedID, 1))
			}
			first, entries := c.put(segments...)
			ahead := c.produce(plainID, 3, 4)
			ahead.footer.UncommittedOffsets = 2
			c.apply(trim(plainID, 1))
			c.tryCommit(first, entries)
			if state == "marked for deletion" {
				c.apply(drop(first))
			}
			base := c.backUp()
			c.apply(trim(plainID, 2))
			second := c.upload(ahead)

			v, report := c.plan(base)
			require.Equal(t, []string{first, second}, objectsOf(partitionOf(t, v, "plain", 0).Segments))
			require.False(t, v.ObjectDropped(first))
			require.Positive(t, v.ObjectDeadSinceMs(first), "the deleted record must still be purged")
			require.Empty(t, report.Skipped)
		})
	}
}

// The janitor deletes only what a backup has marked, so it cannot have deleted the predecessor of a later upload.
func TestUploadAfterTheNewestBackupIsStranded(t *testing.T) {
	for backupMs, wantEnd := range map[int64]int64{recoveredMs - 1: 0, recoveredMs + 1: 20} {
		p := newLostCluster(t)
		p.create("orders", 1)
		p.putAhead(objectAt(recoveredMs), 0, 10, 20)
		v, _, err := Recover(&Recovery{
			ID: "R1", TimeMs: recoveredMs, Base: p.state.View(), BaseOutdated: true, NewestBackupMs: backupMs, ClusterID: "C1", Shards: 3,
			Objects: p.objects,
		})
		require.NoError(t, err)
		require.Equal(t, wantEnd, partitionOf(t, v, "orders", 0).NextBase())
	}
}

// Two leaders had uploads in flight, and either may have been committed after an object that the janitor has deleted.
func TestUploadThatMayBeUnacknowledgedStrandsNothing(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.putAhead("deposed", 0, 10, 20)
	p.putAhead("committed", 0, 12, 25)
	v, _, err := Recover(&Recovery{
		ID: "R1", TimeMs: recoveredMs, Base: p.state.View(), BaseOutdated: true, ClusterID: "C1", Shards: 3, Objects: p.objects,
	})
	require.NoError(t, err)
	last, _ := partitionOf(t, v, "orders", 0).FindSegment(24)
	require.NotNil(t, last)
	require.Equal(t, "committed", last.Object)
}
