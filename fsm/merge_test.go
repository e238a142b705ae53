package fsm

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

const (
	committed = metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED
	stale     = metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE
)

var compactPolicy = map[string]string{ConfigCleanupPolicy: "compact"}

func mergedSegment(partition uint64, base, end int64, size uint64) *metav1.SegmentEntry {
	e := segment(partition, base, end)
	e.SizeBytes, e.FirstUploadMs, e.LastUploadMs, e.Level = size, 1, 2, 1
	return e
}

func merge(object string, sources []string, segments ...*metav1.SegmentEntry) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_MergeSegments{MergeSegments: &metav1.MergeSegments{
		Object: object, ObjectBytes: objectBytes, Sources: sources, Segments: segments, TimeMs: 8,
	}}}
}

func compacting(merge *metav1.Command) *metav1.Command {
	merge.GetMergeSegments().Compacted = true
	return merge
}

func note(partition uint64, end, removedEnd int64, keptTombstones bool, nowMs int64) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_NoteCompaction{NoteCompaction: &metav1.NoteCompaction{
		PartitionId: partition, EndOffset: end, RemovedTombstonesEndOffset: removedEnd, KeptTombstones: keptTombstones, TimeMs: nowMs,
	}}}
}

func expire(partition uint64, end int64) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_ExpireTombstones{ExpireTombstones: &metav1.ExpireTombstones{PartitionId: partition, EndOffset: end}}}
}

// unmerged returns a machine with the compacted topic "t". Both of its partitions have ten offsets in each of the
// objects a, b and c.
func unmerged(tb testing.TB, level uint32) *machine {
	tb.Helper()
	return newMachine(tb, initCluster(1), setLevel(level), createTopic(1, "t", 2, compactPolicy),
		commit("a", 0, segment(1, 0, 10), segment(2, 0, 10)), commit("b", 0, segment(1, 10, 20), segment(2, 10, 20)),
		commit("c", 0, segment(1, 20, 30), segment(2, 20, 30)))
}

func TestMergeChecksEachRun(t *testing.T) {
	ab := func(base, end int64, size uint64) *metav1.Command {
		return merge("m", []string{"a", "b"}, mergedSegment(1, base, end, size))
	}
	otherTimestamp, otherShard := ab(0, 20, 200), ab(0, 20, 200)
	otherTimestamp.GetMergeSegments().Segments[0].MaxTimestampMs++
	otherShard.GetMergeSegments().Shard++
	deletePolicy := NewCommand(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{ConfigCleanupPolicy: "delete"}})
	for name, tc := range map[string]struct {
		before, merge *metav1.Command
		want          metav1.SegmentOutcome
	}{
		"copy":                           {nil, ab(0, 20, 200), committed},
		"unnamed source":                 {nil, ab(0, 30, 300), stale},
		"source was repaired":            {replace("b", commit("r", 0, segment(1, 10, 20))), ab(0, 20, 200), stale},
		"another merge won":              {merge("w", []string{"a", "b"}, mergedSegment(1, 0, 20, 200)), ab(0, 20, 200), stale},
		"ends inside a segment":          {nil, ab(0, 15, 200), stale},
		"beyond the end":                 {nil, ab(30, 40, 0), stale},
		"too few bytes":                  {nil, ab(0, 20, 199), stale},
		"too many bytes":                 {nil, ab(0, 20, 201), stale},
		"other timestamp":                {nil, otherTimestamp, stale},
		"purge":                          {trim(1, 5), ab(5, 20, 150), committed},
		"purge of live records":          {trim(1, 5), ab(6, 20, 140), stale},
		"purge that lost a batch":        {trim(1, 5), ab(5, 20, 99), stale},
		"first source was trimmed":       {trim(1, 10), ab(0, 20, 200), stale},
		"compaction":                     {nil, compacting(ab(0, 20, 50)), committed},
		"compaction of everything":       {nil, compacting(ab(0, 20, 0)), committed},
		"compaction after policy change": {deletePolicy, compacting(ab(0, 20, 50)), stale},
		"other shard":                    {nil, otherShard, metav1.SegmentOutcome_SEGMENT_OUTCOME_NO_PARTITION},
	} {
		t.Run(name, func(t *testing.T) {
			m := unmerged(t, FeatureLevelMerges)
			if tc.before != nil {
				m.mustApply(tc.before)
			}
			want := objectsOf(partitionOf(t, m.state.View(), "t", 0).Segments)
			if tc.want == committed {
				want = []string{"m", "c"}
			}
			require.Equal(t, []metav1.SegmentOutcome{tc.want}, m.apply(tc.merge).GetSegments())
			require.Equal(t, want, objectsOf(partitionOf(t, m.state.View(), "t", 0).Segments))
			require.Equal(t, tc.want == committed, m.state.View().ObjectListed("m"))
		})
	}
}

func TestMergeRejections(t *testing.T) {
	e := mergedSegment(1, 0, 10, 100)
	m := unmerged(t, FeatureLevelMerges)
	m.mustApply(drop("marked"))
	for message, cmd := range map[string]*metav1.Command{
		"got 0 objects":         merge("m", nil, e),
		"got 65 objects":        merge("m", make([]string, MaxMergeSources+1), e),
		"cannot replace itself": merge("a", []string{"a"}, e),
		"invalid upload times":  merge("m", []string{"a"}, segment(1, 0, 10)),
		"marked for deletion":   merge("marked", []string{"a"}, e),
	} {
		require.Contains(t, m.apply(cmd).GetRejection().GetMessage(), message)
	}
	m = unmerged(t, FeatureLevelKafkaRules)
	for _, cmd := range []*metav1.Command{merge("m", []string{"a"}, e), note(1, 10, 0, false, 1), expire(1, 10)} {
		require.Contains(t, m.apply(cmd).GetRejection().GetMessage(), "require level 9")
	}
}

func TestMergeDoesNotHideLostRange(t *testing.T) {
	m := unmerged(t, FeatureLevelMerges)
	lost := LostObject("C1", 1, 30, 40)
	m.mustApply(commit(lost, 0, segment(1, 30, 40)))
	res := m.apply(compacting(merge("m", []string{"c", lost}, mergedSegment(1, 20, 40, 100))))
	require.Equal(t, []metav1.SegmentOutcome{stale}, res.GetSegments())
}

func TestMergeCommitsPartitionsSeparately(t *testing.T) {
	m := unmerged(t, FeatureLevelMerges)
	m.mustApply(trim(2, 10))
	cmd := merge("m", []string{"a", "b"}, mergedSegment(1, 0, 20, 200), mergedSegment(2, 0, 20, 200))
	require.Equal(t, []metav1.SegmentOutcome{committed, stale}, m.apply(cmd).GetSegments())
	require.Equal(t, []metav1.SegmentOutcome{metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED, stale}, m.apply(cmd).GetSegments())
	v := m.state.View()
	require.Equal(t, []string{"a"}, slices.Collect(v.UnusedObjects()))
	for object, want := range map[string]int64{"b": 8, "m": 8, "c": 0} {
		require.Equal(t, want, v.ObjectDeadSinceMs(object), object)
	}
}

func TestTombstoneClock(t *testing.T) {
	m := unmerged(t, FeatureLevelMerges)
	for _, step := range []struct {
		why  string
		cmd  *metav1.Command
		want Tombstones
	}{
		{"there is nothing to expire", expire(1, 0), Tombstones{}},
		{"the first pass starts the clock", note(1, 10, 0, true, 100), Tombstones{10, 100, false}},
		{"a later pass does not restart it", note(1, 20, 0, true, 200), Tombstones{10, 100, false}},
		{"the offset must match", expire(1, 20), Tombstones{10, 100, false}},
		{"the tombstones expire", expire(1, 10), Tombstones{10, 100, true}},
		{"a pass that started earlier has kept them", note(1, 20, 0, true, 300), Tombstones{10, 100, true}},
		{"newer tombstones start their own period", note(1, 30, 10, true, 400), Tombstones{30, 400, false}},
		{"a retry changes nothing", note(1, 30, 10, true, 400), Tombstones{30, 400, false}},
		{"a late expiry changes nothing", expire(1, 10), Tombstones{30, 400, false}},
		{"no tombstones are left", note(1, 30, 30, false, 500), Tombstones{}},
	} {
		m.mustApply(step.cmd)
		require.Equal(t, step.want, partitionOf(t, m.state.View(), "t", 0).Tombstones, step.why)
	}
}

func TestNoteCompaction(t *testing.T) {
	m := unmerged(t, FeatureLevelMerges)
	progress := func(cmd *metav1.Command) []int64 {
		m.mustApply(cmd)
		p := partitionOf(t, m.state.View(), "t", 0)
		return []int64{p.CompactedEnd, p.CompactedMs}
	}
	require.Equal(t, []int64{20, 100}, progress(note(1, 20, 0, false, 100)))
	require.Equal(t, []int64{20, 100}, progress(note(1, 10, 0, false, 50)), "a late command changes nothing")
	require.Equal(t, []int64{30, 101}, progress(note(1, 30, 0, false, 60)), "the time advances although the clock is behind")
	for _, cmd := range []*metav1.Command{note(1, 0, 0, false, 1), note(1, 31, 0, false, 1), note(9, 10, 0, false, 1)} {
		require.NotNil(t, m.apply(cmd).GetRejection(), "%v", cmd)
	}
}

func TestUpgradeHoldsCompaction(t *testing.T) {
	for name, release := range map[string][]*metav1.Command{
		"enabled":          {NewCommand(&metav1.AlterTopic{Name: "t", EnableCompaction: true})},
		"policy set again": {NewCommand(&metav1.AlterTopic{Name: "t", UnsetConfig: []string{ConfigCleanupPolicy}}), NewCommand(&metav1.AlterTopic{Name: "t", SetConfig: compactPolicy})},
	} {
		t.Run(name, func(t *testing.T) {
			m := unmerged(t, FeatureLevelKafkaRules)
			m.mustApply(setLevel(FeatureLevelMerges))
			m.mustApply(NewCommand(&metav1.AlterTopic{Name: "t", SetConfig: compactPolicy})) // Tools repeat the configs that a topic already has.
			m.state = &State{view: restoreView(t, snapshotOf(t, m.state.View()))}
			require.Equal(t, []metav1.SegmentOutcome{stale}, m.apply(compacting(merge("m", []string{"a"}, mergedSegment(1, 0, 10, 50)))).GetSegments())
			require.NotNil(t, m.apply(note(1, 10, 0, false, 1)).GetRejection())
			for _, cmd := range release {
				m.mustApply(cmd)
			}
			m.mustApply(setLevel(FeatureLevelMerges)) // A retry must not set the hold again.
			require.Equal(t, []metav1.SegmentOutcome{committed}, m.apply(compacting(merge("n", []string{"a"}, mergedSegment(1, 0, 10, 50)))).GetSegments())
		})
	}
}

func TestSnapshotHasMergesAndCompaction(t *testing.T) {
	m := unmerged(t, FeatureLevelMerges)
	for _, cmd := range []*metav1.Command{compacting(merge("m", []string{"a", "b"}, mergedSegment(1, 0, 20, 0))), note(1, 20, 0, true, 9), expire(1, 20)} {
		m.mustApply(cmd)
	}
	v := restoreView(t, snapshotOf(t, m.state.View()))
	require.Equal(t, partitionOf(t, m.state.View(), "t", 0), partitionOf(t, v, "t", 0))
	require.EqualValues(t, 8, v.ObjectDeadSinceMs("a"))
}

// Older nodes ignore the time of a trim, and all replicas must write the same snapshot.
func TestTrimTimeIsIgnoredBelowMergeLevel(t *testing.T) {
	snapshotAfterTrim := func(nowMs int64) []byte {
		m, cmd := unmerged(t, FeatureLevelKafkaRules), trim(1, 15)
		cmd.GetTrimPartition().TimeMs = nowMs
		m.mustApply(cmd)
		return snapshotOf(t, m.state.View())
	}
	require.Equal(t, snapshotAfterTrim(0), snapshotAfterTrim(5))
}

func TestHigherFeatureLevelIsRejected(t *testing.T) {
	v := unmerged(t, FeatureLevel+1).state.View()
	raw := snapshotOf(t, v)
	require.ErrorIs(t, New().Restore(bytes.NewReader(raw)), ErrFeatureLevel)
	_, _, err := Recover(&Recovery{Base: v, ClusterID: "C1", Shards: 1})
	require.ErrorIs(t, err, ErrFeatureLevel)
	corrupted := inflate(t, raw)
	corrupted[len(corrupted)-1]++
	require.ErrorIs(t, New().Restore(bytes.NewReader(deflate(t, corrupted))), ErrSnapshotCorrupt)
}
