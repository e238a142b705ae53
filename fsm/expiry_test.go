package fsm

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// offsetsIn takes the start and the end of each range.
func offsetsIn(bounds ...int64) (s offsetset.Set) {
	for i := 0; i < len(bounds); i += 2 {
		s.Add(bounds[i], bounds[i+1])
	}
	return s
}

// expiring is a partition with the segments a and b of ten offsets each, and the queue q.
type expiring struct{ *machine }

func newExpiring(t *testing.T) expiring {
	t.Helper()
	m := expiring{newMachine(t, initCluster(1), setLevel(FeatureLevel), createTopic(1, "t", 1, nil),
		commit("a", 0, segment(1, 0, 10)), commit("b", 0, segment(1, 10, 20)))}
	m.subscribe("q")
	return m
}

func (m expiring) subscribe(group string) {
	m.mustApply(NewCommand(&metav1.ChangeShareGroup{Group: group, Id: m.index, Subscribe: []*metav1.ShareOffset{{PartitionId: 1}}}))
}

func (m expiring) start(group string) *ShareStart {
	start, _ := m.state.View().ShareStart(group, 1)
	return &start
}

func (m expiring) save(settled offsetset.Set, retainFrom int64) {
	o := &metav1.ShareOffset{PartitionId: 1, Generation: m.start("q").Generation, Settled: settled.Encode(), RetainFrom: &retainFrom}
	m.mustApply(NewCommand(&metav1.SaveShareOffsets{Group: "q", Offsets: []*metav1.ShareOffset{o}}))
}

func (m expiring) command(offsets offsetset.Set) *metav1.Command {
	return NewCommand(&metav1.ExpireRecords{
		PartitionId: 1, Offsets: offsets.Encode(), ShareGeneration: m.state.View().ShareGeneration(), TimeMs: 7,
	})
}

func (m expiring) partition() *Partition {
	p, _ := m.state.View().Partition(1)
	return p
}

// rewrite replaces the first segment with a smaller one.
func (m expiring) rewrite(object string, expiredMs map[uint64]int64) metav1.SegmentOutcome {
	old, e := m.partition().Segments[0], segment(1, 0, 10)
	e.SizeBytes, e.FirstUploadMs, e.LastUploadMs = old.SizeBytes-1, 1, 1
	return m.apply(NewCommand(&metav1.MergeSegments{
		Object: object, ObjectBytes: objectBytes, Sources: []string{old.Object}, Segments: []*metav1.SegmentEntry{e}, ExpiredMs: expiredMs,
	})).GetSegments()[0]
}

func TestExpirySparesWhatAQueueHasComeToNeed(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(expiring)
		want      offsetset.Set
	}{
		"nothing":     {func(expiring) {}, offsetsIn(1, 20)},
		"a redrive":   {func(m expiring) { m.save(offsetsIn(1, 5, 6, 30), 0) }, offsetsIn(1, 5, 6, 20)},
		"a new queue": {func(m expiring) { m.subscribe("other") }, nil},
		"a reset": {func(m expiring) {
			m.mustApply(NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 99, Restart: []*metav1.ShareOffset{{PartitionId: 1, Offset: 8}}}))
		}, offsetsIn(1, 8)},
		"a trim": {func(m expiring) { m.mustApply(trim(1, 12)) }, offsetsIn(12, 20)},
	} {
		t.Run(name, func(t *testing.T) {
			m := newExpiring(t)
			m.save(offsetsIn(1, 30), 0)
			planned := m.command(offsetsIn(1, 30))
			c.meanwhile(m)
			m.mustApply(planned)
			require.Equal(t, c.want, m.partition().Expired())
		})
	}
}

func TestExpiryIsPendingUntilARewriteHasSeenAllOfIt(t *testing.T) {
	m := newExpiring(t)
	require.Equal(t, metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE, m.rewrite("early", map[uint64]int64{1: 7}))
	m.mustApply(m.command(offsetsIn(1, 5)))
	require.Equal(t, metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE, m.rewrite("copy", nil))
	m.mustApply(m.command(offsetsIn(5, 15)))
	require.Equal(t, metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED, m.rewrite("overtaken", map[uint64]int64{1: 7}))
	require.Equal(t, offsetsIn(1, 15), m.partition().PendingExpiry())
	require.Equal(t, metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED, m.rewrite("current", map[uint64]int64{1: 8}))
	require.Equal(t, &Expiry{offsetsIn(1, 15), 8, offsetsIn(10, 15), 7}, m.partition().Expiry)

	restored := New()
	require.NoError(t, restored.Restore(bytes.NewReader(snapshotOf(t, m.state.View()))))
	p, _ := restored.View().Partition(1)
	require.Equal(t, m.partition().Expiry, p.Expiry)

	m.mustApply(trim(1, 15))
	require.Nil(t, m.partition().Expiry)
}

func TestRecordsThatExpiredEarlierAreNoDropsOfANewGeneration(t *testing.T) {
	m := newExpiring(t)
	m.save(offsetsIn(3, 6), 9)
	m.mustApply(m.command(offsetsIn(3, 9)))
	m.subscribe("new")
	require.Equal(t, offsetsIn(3, 9), m.start("new").Settled())
	m.mustApply(NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 99, Restart: []*metav1.ShareOffset{{PartitionId: 1}}}))
	require.Equal(t, offsetsIn(3, 6), m.start("q").Settled(), "the others were unsettled, and must still be counted")
}

func TestScatteredExpiryFitsASnapshot(t *testing.T) {
	const end = offsetset.MaxBytes * 3 / 2
	m := newExpiring(t)
	m.mustApply(commit("c", 0, segment(1, 20, end)))
	var halves [2]offsetset.Set
	for offset := int64(0); offset < end; offset += 2 {
		halves[2*offset/end].Add(offset, offset+1)
	}
	m.mustApply(m.command(halves[0]))
	m.mustApply(m.command(halves[1]))
	e := m.partition().Expiry
	decoded, err := expiryOf(e.proto())
	require.NoError(t, err)
	require.Equal(t, e.Offsets.Count(), decoded.Offsets.Count())
	require.Zero(t, halves[0].Without(e.Offsets).Count(), "no expiry is taken back")
	require.Zero(t, e.Offsets.Without(decoded.Pending).Count())
	require.LessOrEqual(t, len(e.Pending), maxPendingRanges)
}
