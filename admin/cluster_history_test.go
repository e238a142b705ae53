package admin

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/page"
)

// createSealedTopic creates the topic "t" with one partition of four segments, and seals the first three.
func (f *fixture) createSealedTopic(t *testing.T) (partitionID uint64) {
	t.Helper()
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	for i := range 4 {
		f.Store(t, id, "a")
		f.UploadAs(t, "object-"+strconv.Itoa(i), id, int64(i+1))
	}
	f.Seal(t, id, 0, 3)
	return id
}

func (f *fixture) storage(t *testing.T) *streamhousev1.GetClusterStorageResponse {
	t.Helper()
	s, err := f.GetClusterStorage(t.Context(), &streamhousev1.GetClusterStorageRequest{})
	require.NoError(t, err)
	return s
}

func TestSealedSegmentsAreCounted(t *testing.T) {
	f := newFixture(t)
	f.createSealedTopic(t)
	res, err := f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "t"})
	require.NoError(t, err)
	require.EqualValues(t, 4, res.Topic.Partitions[0].Segments)

	s := f.storage(t)
	require.EqualValues(t, 4, s.Shards[0].Segments+s.Shards[1].Segments)
	h := s.History
	require.Equal(t, []int64{2, 3, 1, 1000, 0}, []int64{h.EntriesInMemory, h.SealedSegments, h.PageReferences, h.PageBytes, h.QueuedSegments})
	require.Empty(t, h.Obstacle)
	require.Nil(t, h.BackupBytes, "no node has reported a backup")
	require.Nil(t, h.ScrubbedSegments)

	f.cfg.Report = func(context.Context) *routing.NodeReport {
		return &routing.NodeReport{History: &streamhousev1.HistoryReport{BackupBytes: 77}}
	}
	f.Meta.LeaderID = "n1"
	require.EqualValues(t, 77, f.storage(t).History.GetBackupBytes())
}

func TestAuditInBatchesIsNotReportedAsOneListing(t *testing.T) {
	f := newFixture(t)
	f.createSealedTopic(t)
	require.True(t, f.storage(t).History.ListedWhole)
	_, err := f.Meta.Propose(t.Context(), fsm.NewCommand(&metav1.NoteAudit{NextDirectory: 1}))
	require.NoError(t, err)
	require.False(t, f.storage(t).History.ListedWhole)
}

func TestHeldUpgradeIsAnObstacleToSealing(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelHistory-1)
	require.Contains(t, f.storage(t).History.Obstacle, "finish the upgrade")
}

func TestReleaseQueueAwaitsDeletion(t *testing.T) {
	f := newFixture(t)
	id := f.createSealedTopic(t)
	f.Meta.DeleteTopic(t, "t")
	require.EqualValues(t, 3, f.storage(t).History.QueuedSegments)
	ref := f.Meta.View().ReferencesIn(id, 0, 3)[0]
	requireReleased := func() {
		t.Helper()
		objects, oldestMs := countReleased(f.Meta.View(), time.UnixMilli(ref.DeletedMs).Add(time.Hour), 0)
		require.EqualValues(t, 4, objects)
		require.Equal(t, ref.DeletedMs, oldestMs)
	}
	requireReleased()

	// The marks of these two are older than the grace period before the janitor has had a chance to delete the objects.
	entries, err := page.Read(t.Context(), f.History.PageStore.Bucket, &ref)
	require.NoError(t, err)
	for cmd := range fsm.UnsealCommands(&ref, entries, func(i int) bool { return i < 2 }) {
		require.Len(t, f.Meta.MustApply(t, cmd).GetDropped(), 2)
	}
	requireReleased()
}

func TestSealedTopicWaitsForCompaction(t *testing.T) {
	f := newFixture(t)
	id := f.createSealedTopic(t)
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "compact"}}))
	requireState := func(state, advice string) {
		t.Helper()
		res, err := f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "t", IncludeCompaction: true})
		require.NoError(t, err)
		c, listed := res.Topic.Partitions[0].Compaction, f.storage(t).History.CompactedTopics
		require.Equal(t, state, c.State)
		require.Contains(t, c.Explanation, advice)
		require.Len(t, listed, 1)
		require.Equal(t, []string{"t", state, c.Explanation}, []string{listed[0].Name, listed[0].State, listed[0].Explanation})
	}
	requireState("unsealing", "needs no action")
	p, _ := f.Meta.View().Partition(id)
	p.Segments[0].Page.Segments += merge.MaxUnsealedSegments // Uploading that many would take minutes.
	requireState("too_large", "delete its oldest records")
}

func TestScrubProgressIsUnknownWithoutEveryLeader(t *testing.T) {
	reports := nodeReports{
		"n1":       {History: &streamhousev1.HistoryReport{ScrubbedSegments: 30, ScrubbedMs: 9}},
		"n2":       {History: &streamhousev1.HistoryReport{ScrubbedSegments: 5, ScrubbedMs: 7}},
		"disabled": {History: &streamhousev1.HistoryReport{ScrubDisabled: true}},
		"older":    {},
	}
	for leader, want := range map[string]struct {
		segments *int64
		passMs   int64
		obstacle string
	}{
		"n1":       {new(int64(30)), 9, ""},
		"n2":       {new(int64(35)), 7, ""},
		"disabled": {new(int64(30)), 0, "the scrubber is disabled on the leader disabled (--scrub-bytes-per-second 0)"},
		"older":    {nil, 0, "the leader older did not report"},
		"down":     {nil, 0, "the leader down did not report"},
		"":         {nil, 0, "shard 1 has no leader"},
	} {
		h := &streamhousev1.HistoryStatus{SealedSegments: 100}
		addScrubProgress(h, []uint32{0, 1}, map[uint32]string{0: "n1", 1: leader, 2: "down"}, reports)
		require.Equal(t, want.segments, h.ScrubbedSegments, leader)
		require.Equal(t, want.passMs, h.ScrubbedMs, leader)
		require.Equal(t, want.obstacle, h.ScrubObstacle, leader)
	}
}
