package history_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

var seeds = flag.Uint64("seeds", 8, "number of seeds of TestInvariantsHold")

// TestInvariantsHold checks the invariants in fsm/page.go under random uploads, deletions, late commands, late uploads,
// store failures, leader changes and recoveries. A seed fixes the test's choices, but not the order of goroutines.
func TestInvariantsHold(t *testing.T) {
	t.Parallel()
	var seals, unseals, audits int
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, seed)
				m.runSteps()
				m.finish()
				seals, unseals, audits = seals+m.seals, unseals+m.unseals, audits+m.audits
			})
		})
	}
	t.Logf("%d seals, %d unseals and %d batches of the audit", seals, unseals, audits)
	require.Positive(t, min(seals, unseals))
}

type model struct {
	*cluster

	random *rand.Rand
	topics []string
	// views holds earlier metadata of this recovery epoch, for the names of late uploads.
	views []*fsm.View
	// entries caches the pages, which are immutable.
	entries map[referenceKey][]fsm.PageEntry
	// committed holds the objects that the manifest has listed at some step.
	committed map[string]bool
	recovered bool

	seals, unseals, audits int
}

type referenceKey struct {
	page      string
	base, end int64
}

func newModel(t *testing.T, seed uint64) *model {
	t.Helper()
	m := &model{
		cluster: newCluster(t, fsm.FeatureLevelFloors), random: rand.New(rand.NewPCG(seed, 0)),
		entries: make(map[referenceKey][]fsm.PageEntry), committed: make(map[string]bool),
	}
	m.pageEntries, m.batchObjects = 2+m.random.IntN(7), []int{0, 10}[seed%2]
	m.maxInFlight = []int{0, 0, 20}[seed%3]
	m.mergerDelay = 0 // The invariants must also hold when merges race with seals.
	for range 3 {
		m.addTopic()
	}
	for range m.random.IntN(6) { // Some objects are from before the upgrade.
		m.upload(m.partitions()...)
	}
	m.do(&metav1.SetFeatureLevel{Level: fsm.FeatureLevelHistory})
	m.start()
	return m
}

func (m *model) addTopic() {
	name := fmt.Sprintf("t%d", m.meta.View().Index()+m.random.Uint64N(1<<30))
	config := []map[string]string{nil, nil, {fsm.ConfigRetentionMs: "25000"}, {fsm.ConfigRetentionBytes: "2500"}}[m.random.IntN(4)]
	m.createTopic(name, 1+m.random.Uint32N(2), config)
	m.topics = append(m.topics, name)
}

func (m *model) partitions() (ids []uint64) {
	for t := range m.meta.View().Topics() {
		ids = append(ids, t.PartitionIDs...)
	}
	return ids
}

func pick[T any](m *model, all []T) T { return all[m.random.IntN(len(all))] }

func (m *model) runSteps() {
	for range 80 {
		if ids := slices.DeleteFunc(m.partitions(), func(uint64) bool { return m.random.IntN(3) == 0 }); len(ids) > 0 {
			m.upload(ids...)
		}
		m.views = append(m.views, m.meta.View())
		m.disturb()
		m.run(time.Second)
		for name := range m.check(m.meta.View()) {
			m.committed[name] = true
		}
	}
}

func (m *model) disturb() {
	p := m.partition(pick(m, m.partitions()))
	switch n := m.random.IntN(60); {
	case n < 4:
		m.trim(p.ID, p.LogStart+m.random.Int64N((p.NextBase()-p.LogStart)/2+1))
	case n < 5:
		m.run(2 * time.Second) // A recovery would keep the topic unless a backup has its deletion.
		m.addTopic()
		m.deleteTopic(m.topics[0])
		m.topics = m.topics[1:]
	case n < 6:
		policy := pick(m, []string{"compact", "delete", "delete"}) // All keys differ, so compaction removes nothing.
		m.do(&metav1.AlterTopic{Name: pick(m, m.topics), SetConfig: map[string]string{fsm.ConfigCleanupPolicy: policy}})
	case n < 16:
		m.replayCommands()
	case n < 20:
		m.dropSealedObject()
	case n < 24 && p.NextBase()-p.LogStart >= segmentRecords:
		m.put(pick(m, m.views), map[uint64]int64{p.ID: p.LogStart + m.random.Int64N(p.NextBase()-p.LogStart-1)})
	case n < 26:
		m.failRequests()
	case n < 32:
		m.hook.Store(nil)
	case n < 34:
		m.start()
	case n < 37:
		m.loseCopyOfPage()
	case n < 43:
		m.checkRecovery(n == 42)
	}
}

// replayCommands applies old commands again, as if they had been delayed.
func (m *model) replayCommands() {
	all := slices.DeleteFunc(m.meta.commands(), func(cmd *metav1.Command) bool {
		return cmd.GetCreateTopic() != nil || cmd.GetAlterTopic() != nil || cmd.GetBeginBackup() != nil
	})
	for range min(len(all), 10) {
		_, _ = m.meta.Propose(m.ctx(), pick(m, all)) // Most are rejected.
	}
}

// dropSealedObject acts as a janitor that takes a sealed object for an orphan.
func (m *model) dropSealedObject() {
	refs := slices.Collect(m.meta.View().References())
	if len(refs) == 0 {
		return
	}
	e := pick(m, m.entriesOf(pick(m, refs)))
	footer, err := segment.ReadFooter(m.ctx(), object.RangeReader{Getter: m.bucket}, e.Object, int64(e.ObjectBytes))
	require.NoError(m.t, err)
	for _, proof := range [][]*metav1.SegmentEntry{nil, fsm.FooterEntries(footer)} {
		res := m.do(&metav1.DropObjects{Objects: []string{e.Object}, OrphanSegments: proof, TimeMs: time.Now().UnixMilli()})
		require.Empty(m.t, res.GetDropped())
	}
}

func (m *model) failRequests() {
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(m.random.Uint64(), 0))
	m.hook.Store(new(func(_, _ string) error {
		mu.Lock()
		defer mu.Unlock()
		if random.IntN(4) == 0 {
			return object.ErrUnavailable
		}
		return nil
	}))
}

func (m *model) loseCopyOfPage() {
	if refs := slices.Collect(m.meta.View().References()); len(refs) > 0 {
		copies, stored := page.Copies(pick(m, refs).Object), m.stored()
		if stored[copies[0]] && stored[copies[1]] {
			m.remove(pick(m, copies[:]))
		}
	}
}

// checkRecovery checks that a recovery would have all retained records, and continues with its result if execute is
// set.
func (m *model) checkRecovery(execute bool) {
	m.hook.Store(nil)
	m.start() // A new leader writes a backup at once, so the recovery knows all topics.
	m.run(2 * time.Second)
	m.trim(m.partitions()[0], m.partition(m.partitions()[0]).LogStart+m.random.Int64N(2)*min(3, m.unread(m.partitions()[0])))
	m.upload(m.partitions()...)
	m.stop()
	before, auditRequests := m.meta.View(), pick(m, []int{0, 1})
	if refs := slices.Collect(before.References()); len(refs) > 0 && !execute && m.random.IntN(2) == 0 {
		copies, stored := page.Copies(pick(m, refs).Object), m.stored()
		restore := m.remove(slices.DeleteFunc(copies[:], func(name string) bool { return !stored[name] })...)
		withoutPage := m.plan(auditRequests)
		restore()
		require.Zero(m.t, withoutPage.Report.LostRecords())
		m.check(withoutPage.View)
	}
	plan := m.plan(auditRequests)
	require.NoError(m.t, plan.CheckComplete())
	require.Zero(m.t, plan.Report.LostRecords())
	m.check(plan.View)
	for _, id := range m.partitions() {
		was, _ := before.Partition(id)
		p, ok := plan.View.Partition(id)
		require.True(m.t, ok)
		require.LessOrEqual(m.t, p.LogStart, was.LogStart)
		require.Equal(m.t, was.NextBase(), p.NextBase())
	}
	if !execute {
		m.start()
		return
	}
	m.countCommands()
	m.recoverCluster(auditRequests)
	m.recovered, m.views = true, []*fsm.View{m.meta.View()}
}

func (m *model) unread(id uint64) int64 { return m.partition(id).NextBase() - m.partition(id).LogStart }

func (m *model) entriesOf(ref fsm.Reference) []fsm.PageEntry {
	key := referenceKey{ref.Object, ref.BaseOffset, ref.EndOffset}
	if m.entries[key] == nil {
		entries, err := page.Read(m.ctx(), m.bucket, &ref)
		require.NoError(m.t, err)
		m.entries[key] = entries
	}
	return m.entries[key]
}

// flatten returns the segments of a partition as they would be without pages.
func (m *model) flatten(view *fsm.View, p *fsm.Partition) (entries []fsm.PageEntry) {
	for i := range p.Segments {
		if s := &p.Segments[i]; s.Sealed() {
			entries = append(entries, m.entriesOf(fsm.Reference{Segment: *s, PartitionID: p.ID})...)
		} else {
			entries = append(entries, view.PageEntry(s))
		}
	}
	return entries
}

// check checks a view against the bucket, and returns the entries of each object.
func (m *model) check(view *fsm.View) map[string][]fsm.PageEntry {
	require.NoError(m.t, view.Check())
	byObject := make(map[string][]fsm.PageEntry)
	for t := range view.Topics() {
		for _, id := range t.PartitionIDs {
			p, _ := view.Partition(id)
			next, bytes := p.LogStart, int64(0)
			for i, e := range m.flatten(view, p) {
				require.True(m.t, e.BaseOffset == next || i == 0 && e.BaseOffset < next, "the segments must cover each offset once")
				next, bytes = e.EndOffset, bytes+int64(e.SizeBytes)
				byObject[e.Object] = append(byObject[e.Object], e)
			}
			require.Equal(m.t, p.NextBase(), next)
			require.Equal(m.t, p.SegmentBytes(), bytes)
		}
	}
	stored := m.stored()
	for ref := range view.References() {
		copies := page.Copies(ref.Object)
		require.True(m.t, (stored[copies[0]] || stored[copies[1]]) && !view.ObjectDropped(ref.Object), "page %s must stay", ref.Object)
		for _, e := range m.entriesOf(ref) {
			if ref.DeletedMs != 0 {
				byObject[e.Object] = append(byObject[e.Object], e)
			}
		}
	}
	for name, entries := range byObject {
		require.True(m.t, stored[name] && !view.ObjectDropped(name), "object %s must stay", name)
		counted := entries[0].ObjectSegments
		if view.ObjectKnown(name) {
			counted = view.PageEntry(&entries[0].Segment).ObjectSegments
		}
		require.Len(m.t, entries, int(counted), "the reference count of %s", name)
	}
	return byObject
}

// finish checks that the cluster comes to rest with only the retained records, and that it can delete those.
func (m *model) finish() {
	m.hook.Store(nil)
	for _, name := range m.topics {
		m.do(&metav1.AlterTopic{Name: name, SetConfig: map[string]string{fsm.ConfigRetentionMs: "-1", fsm.ConfigRetentionBytes: "-1"}})
	}
	m.start()
	m.run(settleTime)
	view := restored(m.t, m.meta.View()).View()
	require.Equal(m.t, m.meta.View().Sealed(), view.Sealed())
	listed, reader := m.check(view), segment.NewReader(object.RangeReader{Getter: m.bucket}, 0)
	for _, id := range m.partitions() {
		p, _ := view.Partition(id)
		m.checkRecords(reader, p, m.flatten(view, p))
	}
	for name, entries := range listed {
		footer, err := segment.ReadFooter(m.ctx(), object.RangeReader{Getter: m.bucket}, name, int64(entries[0].ObjectBytes))
		require.NoError(m.t, err)
		require.Len(m.t, footer.GetSegments(), len(entries), "object %s has dead bytes", name)
	}
	for _, name := range m.topics {
		m.deleteTopic(name)
	}
	m.run(settleTime)
	m.countCommands()
	left := m.stored()
	// The janitor leaves the orphans of an earlier recovery epoch to the operator.
	maps.DeleteFunc(left, func(name string, _ bool) bool {
		_, isPage := page.Of(name)
		return m.recovered && !isPage && !m.committed[name]
	})
	require.Empty(m.t, left)
	require.Zero(m.t, m.meta.View().NumObjects())
	require.Zero(m.t, m.meta.View().Sealed())
}

func (m *model) checkRecords(reader *segment.Reader, p *fsm.Partition, entries []fsm.PageEntry) {
	next := p.LogStart
	for i := range entries {
		require.GreaterOrEqual(m.t, entries[i].BaseOffset, p.LogStart, "deleted records must be purged")
		data, err := reader.Read(m.ctx(), entries[i].Ref(p.ID), next, 1<<20)
		require.NoError(m.t, err)
		batches, err := record.SplitStored(data)
		require.NoError(m.t, err)
		for _, batch := range batches {
			for r, err := range batch.All() {
				require.NoError(m.t, err)
				require.Equal(m.t, valueAt(p.ID, next), r.Value)
				next++
			}
		}
	}
	require.Equal(m.t, p.NextBase(), next)
}

func (m *model) countCommands() {
	for _, cmd := range m.meta.commands() {
		switch {
		case cmd.GetSealSegments() != nil:
			m.seals++
		case cmd.GetUnsealSegments() != nil:
			m.unseals++
		case cmd.GetNoteAudit().GetNextDirectory() != 0:
			m.audits++
		}
	}
}
