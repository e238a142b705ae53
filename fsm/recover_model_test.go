package fsm

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

var histories = flag.Uint64("histories", 300, "number of seeds for TestRecoverRandomMerges")

// The partitions of a modelCluster. Each is the only partition of its topic.
const (
	plainID     = 1
	compactedID = 2
)

// modelRecord is a record without its bytes. Its timestamp identifies it.
type modelRecord struct {
	offset, timestampMs int64
	key                 int
	tombstone           bool
}

// modelSegment is a segment with its records.
type modelSegment struct {
	footer  *metav1.FooterSegment
	records []modelRecord
}

type modelObject struct {
	FoundObject

	records map[uint64][]modelRecord // by partition id
}

// modelCluster runs the real state machine against a model of the bucket, the uploader, the merger and the janitor.
type modelCluster struct {
	t       *testing.T
	state   *State
	nowMs   int64
	logs    map[uint64][]modelRecord // every record that was ever uploaded, by partition id and offset
	bucket  map[string]*modelObject
	backups []*View // the readable backups, oldest first
	epochs  []string
	// backupMs is the time of the newest backup.
	backupMs int64
}

func newModelCluster(t *testing.T) *modelCluster {
	t.Helper()
	c := &modelCluster{t: t, state: New(), nowMs: recoveredMs, logs: make(map[uint64][]modelRecord), bucket: make(map[string]*modelObject)}
	c.apply(initCluster(1), setLevel(FeatureLevelMerges), createTopic(1, "plain", 1, nil), createTopic(2, "compacted", 1, compactPolicy))
	return c
}

func (c *modelCluster) view() *View { return c.state.View() }

func (c *modelCluster) partition(id uint64) *Partition {
	p, _ := c.view().Partition(id)
	return p
}

// apply applies commands, all of which must succeed for all their segments.
func (c *modelCluster) apply(commands ...*metav1.Command) {
	c.t.Helper()
	for _, cmd := range commands {
		res, err := c.state.Apply(c.view().Index()+1, cmd)
		require.NoError(c.t, err)
		require.Nil(c.t, res.GetRejection(), "%v", cmd)
		require.NotContains(c.t, res.GetSegments(), stale, "%v", cmd)
	}
}

func (c *modelCluster) tick() int64 {
	c.nowMs++
	return c.nowMs
}

func (c *modelCluster) newID() string { return ulid.MustNew(uint64(c.tick()), nil).String() }

func (c *modelCluster) segment(p *Partition, base, end int64, records []modelRecord) modelSegment {
	e := &metav1.SegmentEntry{PartitionId: p.ID, BaseOffset: base, EndOffset: end, SizeBytes: uint64(len(records))}
	for _, r := range records {
		e.MaxTimestampMs = max(e.MaxTimestampMs, r.timestampMs)
	}
	topic := c.view().TopicOf(p)
	return modelSegment{&metav1.FooterSegment{Entry: e, Topic: topic.Name, TopicUuid: topic.UUID[:], Records: int64(len(records))}, records}
}

// put writes an object without committing it.
func (c *modelCluster) put(segments ...modelSegment) (name string, entries []*metav1.SegmentEntry) {
	o := &modelObject{records: make(map[uint64][]modelRecord), FoundObject: FoundObject{
		Name: "C1/00/0/" + c.newID() + ".seg", SizeBytes: objectBytes, RecoveryID: c.view().RecoveryID(), Footer: &metav1.ObjectFooter{ClusterId: "C1"},
	}}
	for _, s := range segments {
		o.Footer.Segments, entries = append(o.Footer.Segments, s.footer), append(entries, s.footer.GetEntry())
		o.records[s.footer.GetEntry().GetPartitionId()] = s.records
	}
	c.bucket[o.Name] = o
	return o.Name, entries
}

// produce appends a record for each key, and returns the segment to upload. A negative key is a tombstone.
func (c *modelCluster) produce(id uint64, keys ...int) modelSegment {
	base := int64(len(c.logs[id]))
	for i, key := range keys {
		c.logs[id] = append(c.logs[id], modelRecord{base + int64(i), c.tick(), max(key, -key), key < 0})
	}
	return c.pending(id, base)
}

// pending returns the upload of a partition's records from an offset on.
func (c *modelCluster) pending(id uint64, base int64) modelSegment {
	p := c.partition(id)
	s := c.segment(p, base, int64(len(c.logs[id])), slices.Clone(c.logs[id][base:]))
	s.footer.UncommittedOffsets = base - min(base, p.NextBase())
	if p.LogStart > p.UploadedEnd {
		s.footer.LogStartOffset = min(p.LogStart, base)
	}
	return s
}

func (c *modelCluster) upload(segments ...modelSegment) string {
	c.t.Helper()
	name, entries := c.put(segments...)
	c.apply(commit(name, 0, entries...))
	return name
}

// tryCommit proposes an upload that the manifest may reject.
func (c *modelCluster) tryCommit(name string, entries []*metav1.SegmentEntry) {
	c.t.Helper()
	cmd := commit(name, 0, entries...)
	cmd.GetCommitSegments().TimeMs = c.nowMs
	_, err := c.state.Apply(c.view().Index()+1, cmd)
	require.NoError(c.t, err)
}

// rewrite is a merge that has read its sources.
type rewrite struct {
	segments []modelSegment
	sources  []string
	removed  int // the number of records that compaction has removed
}

// read adds the segments of p from index i up to j to a merge, without the deleted records and those that remove selects.
func (c *modelCluster) read(w rewrite, p *Partition, i, j int, remove func(modelRecord) bool) rewrite {
	run := p.Segments[i:j]
	var records []modelRecord
	for _, s := range run {
		w.sources = append(w.sources, s.Object)
		for _, r := range c.bucket[s.Object].records[p.ID] {
			switch {
			case r.offset < p.LogStart:
			case remove != nil && remove(r):
				w.removed++
			default:
				records = append(records, r)
			}
		}
	}
	s := c.segment(p, max(run[0].BaseOffset, p.LogStart), run[len(run)-1].EndOffset, records)
	s.footer.Entry.FirstUploadMs, _ = run[0].UploadTimes()
	_, s.footer.Entry.LastUploadMs = run[len(run)-1].UploadTimes()
	s.footer.LogStartOffset, s.footer.CompactedMs = p.LogStart, p.CompactedMs
	w.segments = append(w.segments, s)
	return w
}

func (c *modelCluster) commitRewrite(w rewrite) string {
	c.t.Helper()
	name, entries := c.put(w.segments...)
	cmd := merge(name, w.sources, entries...)
	cmd.GetMergeSegments().Compacted, cmd.GetMergeSegments().TimeMs = w.removed > 0, c.nowMs
	c.apply(cmd)
	return name
}

// merge merges the segments of a partition from index i up to j.
func (c *modelCluster) merge(id uint64, i, j int) string {
	c.t.Helper()
	return c.commitRewrite(c.read(rewrite{}, c.partition(id), i, j, nil))
}

// records returns the records that a partition's manifest lists from an offset on.
func (c *modelCluster) records(p *Partition, from int64) []modelRecord {
	var all []modelRecord
	for _, s := range p.Segments {
		if o, ok := c.bucket[s.Object]; ok {
			all = append(all, o.records[p.ID]...)
		}
	}
	return slices.DeleteFunc(all, func(r modelRecord) bool { return r.offset < from })
}

func lastOfEachKey(records []modelRecord) map[int]modelRecord {
	last := make(map[int]modelRecord)
	for _, r := range records {
		last[r.key] = r
	}
	return last
}

// compact runs a pass, in chunks of the given number of segments. If crashes returns true, the chunk becomes an orphan
// and the pass ends.
func (c *modelCluster) compact(chunk int, crashes func() bool) {
	c.t.Helper()
	p := c.partition(compactedID)
	note := &metav1.NoteCompaction{PartitionId: p.ID, EndOffset: p.UploadedEnd}
	if p.Tombstones.Expired {
		note.RemovedTombstonesEndOffset = p.Tombstones.End
	}
	last := lastOfEachKey(c.records(p, p.LogStart))
	remove := func(r modelRecord) bool {
		removed := last[r.key] != r || r.tombstone && r.offset < note.GetRemovedTombstonesEndOffset()
		note.KeptTombstones = note.GetKeptTombstones() || r.tombstone && !removed
		return removed
	}
	for j := len(p.Segments); j > 0; j -= chunk {
		switch w := c.read(rewrite{}, p, max(j-chunk, 0), j, remove); {
		case w.removed == 0:
		case crashes != nil && crashes():
			c.put(w.segments...)
			return
		default:
			c.commitRewrite(w)
		}
	}
	note.TimeMs = c.tick()
	c.apply(&metav1.Command{Command: &metav1.Command_NoteCompaction{NoteCompaction: note}})
}

func (c *modelCluster) backUp() *View {
	c.backups, c.backupMs = append(c.backups, c.view()), c.tick()
	return c.view()
}

func (c *modelCluster) expireTombstones() {
	c.t.Helper()
	c.backUp()
	c.apply(expire(compactedID, c.partition(compactedID).Tombstones.End))
}

// cleanUp marks the unneeded objects, writes a backup, and deletes the marked objects, except those that spare selects.
func (c *modelCluster) cleanUp(spare func(name string) bool) {
	c.t.Helper()
	v := c.view()
	marked := slices.Collect(v.UnusedObjects())
	for name, o := range c.bucket {
		if !v.ObjectKnown(name) && o.RecoveryID == v.RecoveryID() && v.ObjectUnneeded(o.Footer) {
			marked = append(marked, name)
		}
	}
	c.apply(drop(marked...))
	for d := range c.backUp().DroppedObjects() {
		if _, exists := c.bucket[d.Name]; exists && (spare == nil || !spare(d.Name)) {
			delete(c.bucket, d.Name)
		}
	}
}

// plan computes a recovery. Like the real one, it has the footers of listed objects only where it asks for them.
func (c *modelCluster) plan(base *View) (*View, *RecoveryReport) {
	c.t.Helper()
	r := &Recovery{ID: c.newID(), Epochs: c.epochs, Base: base, ClusterID: "C1", ClusterName: "test", Shards: 1}
	r.TimeMs, r.NewestBackupMs = c.nowMs, c.backupMs
	r.BaseOutdated = len(c.backups) > 0 && base != c.backups[len(c.backups)-1]
	for _, name := range slices.Sorted(maps.Keys(c.bucket)) {
		o := c.bucket[name].FoundObject
		if base != nil && base.ObjectKnown(name) {
			o.Footer = nil
		}
		r.Objects = append(r.Objects, o)
	}
	needed := r.ListedFootersNeeded()
	for i := range r.Objects {
		if o := &r.Objects[i]; needed[o.Name] {
			o.Footer = c.bucket[o.Name].Footer
		}
	}
	v, report, err := Recover(r)
	require.NoError(c.t, err)
	return v, report
}

// recoverFrom replaces the cluster with its recovery from base, and checks that all retained records are back. Newer
// backups count as corrupt from then on. It then restores the trims and configs that the recovery could not know.
func (c *modelCluster) recoverFrom(base *View) *RecoveryReport {
	c.t.Helper()
	old := c.view()
	v, report := c.plan(base)
	c.state, c.epochs = &State{view: v}, append(c.epochs, v.RecoveryID())
	defer func() {
		if c.t.Failed() {
			c.t.Logf("before:\n%sbackup:\n%safter:\n%sbucket:\n%s", dump(old), dump(cmp.Or(base, emptyView())), dump(v), c.dumpBucket())
		}
	}()
	c.backups = append(c.backups[:slices.Index(c.backups, base)+1], v)
	for _, id := range []uint64{plainID, compactedID} {
		if was, ok := old.Partition(id); ok && was.UploadedEnd > 0 {
			p, _ := v.Partition(id)
			c.requireComplete(was, p)
			c.apply(trim(id, was.LogStart))
		}
	}
	c.apply(setLevel(FeatureLevelMerges))
	if _, ok := v.Topic("compacted"); ok {
		c.apply(NewCommand(&metav1.AlterTopic{Name: "compacted", SetConfig: compactPolicy}))
	}
	return report
}

func (c *modelCluster) dumpBucket() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(c.bucket)) {
		o := c.bucket[name]
		for _, s := range o.Footer.GetSegments() {
			e := s.GetEntry()
			fmt.Fprintf(&b, "%s epoch=%s partition=%d %d-%d uploaded=%d-%d start=%d compacted=%d %v\n", name, o.RecoveryID, e.GetPartitionId(),
				e.GetBaseOffset(), e.GetEndOffset(), e.GetFirstUploadMs(), e.GetLastUploadMs(), s.GetLogStartOffset(), s.GetCompactedMs(), o.records[e.GetPartitionId()])
		}
	}
	return b.String()
}

func (c *modelCluster) requireComplete(was, p *Partition) {
	c.t.Helper()
	require.NotNil(c.t, p)
	require.LessOrEqual(c.t, p.LogStart, was.LogStart)
	require.Equal(c.t, was.UploadedEnd, p.UploadedEnd)
	for _, s := range p.Segments {
		_, exists := c.bucket[s.Object]
		require.True(c.t, exists || s.EndOffset <= was.LogStart, "offsets %d to %d are lost", s.BaseOffset, s.EndOffset)
	}
	got, produced := c.records(p, was.LogStart), c.logs[p.ID][was.LogStart:]
	if p.ID == plainID {
		require.Equal(c.t, produced, got)
		return
	}
	for _, r := range got {
		require.Equal(c.t, c.logs[p.ID][r.offset], r)
	}
	last := lastOfEachKey(got)
	for key, want := range lastOfEachKey(produced) {
		if r, shown := last[key]; shown || !want.tombstone {
			require.Equal(c.t, want, r, "the last record of key %d", key)
		}
	}
	clean := slices.DeleteFunc(got, func(r modelRecord) bool { return r.offset >= p.CompactedEnd })
	require.Len(c.t, clean, len(lastOfEachKey(clean)), "a key has several records below the compacted end offset")
}

// randomCluster takes random steps in a modelCluster.
type randomCluster struct {
	*modelCluster
	rnd *rand.Rand
	// earlier is the view of a former leader, whose merges become orphans.
	earlier *View
	// parallel adds uploads that overlap, and deletions beyond the uploaded end.
	parallel bool
}

func (c *randomCluster) oneIn(n int) bool { return c.rnd.IntN(n) == 0 }

// partitions returns one or both partition ids.
func (c *randomCluster) partitions() []uint64 {
	return [][]uint64{{plainID}, {compactedID}, {plainID, compactedID}, {plainID, compactedID}}[c.rnd.IntN(4)]
}

func (c *randomCluster) uploadTo(ids ...uint64) {
	var segments []modelSegment
	for _, id := range ids {
		keys := make([]int, 1+c.rnd.IntN(4))
		for i := range keys {
			if keys[i] = 1 + c.rnd.IntN(8); c.oneIn(3) {
				keys[i] = -keys[i]
			}
		}
		s := c.produce(id, keys...)
		if n := c.rnd.IntN(len(keys)); n > 0 && c.oneIn(4) { // An upload that loses the race.
			c.put(c.segment(c.partition(id), s.records[0].offset, s.records[n].offset, s.records[:n]))
		}
		segments = append(segments, s)
	}
	c.upload(segments...)
}

// readRuns reads a random run of some partitions in v. It returns false if a source has been deleted.
func (c *randomCluster) readRuns(v *View) (w rewrite, ok bool) {
	for _, id := range c.partitions() {
		p, _ := v.Partition(id)
		i := c.rnd.IntN(len(p.Segments))
		j := i + 1 + c.rnd.IntN(min(len(p.Segments)-i, 4))
		if slices.ContainsFunc(p.Segments[i:j], func(s Segment) bool { return c.bucket[s.Object] == nil }) {
			return w, false
		}
		w = c.read(w, p, i, j, nil)
	}
	return w, true
}

// uploadInParallel starts several uploads of the plain partition, while deletions overtake them and backups are
// written. The last one that the manifest accepts is durable, and the shard uploads the remaining records again.
func (c *randomCluster) uploadInParallel() {
	type upload struct {
		name    string
		entries []*metav1.SegmentEntry
	}
	var inFlight []upload
	for range 1 + c.rnd.IntN(3) {
		name, entries := c.put(c.produce(plainID, make([]int, 1+c.rnd.IntN(3))...))
		inFlight = append(inFlight, upload{name, entries})
	}
	end := int64(len(c.logs[plainID]))
	for i, u := range inFlight {
		if c.oneIn(2) {
			c.backUp()
		}
		switch next, base := c.partition(plainID).NextBase(), u.entries[0].GetBaseOffset(); {
		case i > 0 && next < base && c.oneIn(2):
			c.apply(trim(plainID, base))
		case next < end-1 && c.oneIn(2):
			c.apply(trim(plainID, next+1+c.rnd.Int64N(min(end-1-next, 3))))
		}
		c.tryCommit(u.name, u.entries)
		if c.oneIn(4) {
			c.apply(drop(u.name))
		}
	}
	if next := c.partition(plainID).NextBase(); next < end {
		c.upload(c.pending(plainID, next))
	}
	if c.oneIn(3) {
		c.recoverFromAnyBackup()
	}
}

func (c *randomCluster) recoverFromAnyBackup() {
	var base *View
	newest := len(c.backups) > 0 && c.oneIn(3)
	if newest {
		base = c.backups[len(c.backups)-1]
	} else if len(c.backups) > 0 && c.oneIn(2) {
		base = c.backups[c.rnd.IntN(len(c.backups))]
	}
	// An upload that reaches the bucket only after the recovery.
	p := c.partition(plainID)
	late, _ := c.put(c.segment(p, p.UploadedEnd, p.UploadedEnd+2, []modelRecord{{offset: p.UploadedEnd}, {offset: p.UploadedEnd + 1}}))
	lateObject := c.bucket[late]
	delete(c.bucket, late)
	// The initial metadata of a recovery from an older backup can list the deleted objects of trimmed records.
	if report := c.recoverFrom(base); newest && base.Index() > 1 {
		require.Empty(c.t, report.Missing())
	}
	if c.earlier = c.view(); c.oneIn(2) {
		c.bucket[late] = lateObject
		c.uploadTo(plainID)
	}
}

func (c *randomCluster) step() {
	if c.parallel && c.oneIn(8) {
		c.uploadInParallel()
	}
	switch k := c.rnd.IntN(24); {
	case k < 7:
		c.uploadTo(c.partitions()...)
	case k < 9:
		w, _ := c.readRuns(c.view())
		c.commitRewrite(w)
	case k < 11:
		if w, ok := c.readRuns(c.earlier); ok {
			c.put(w.segments...)
		}
	case k < 12:
		c.earlier = c.view()
	case k < 16:
		c.compact(1+c.rnd.IntN(3), func() bool { return c.oneIn(8) })
	case k < 18:
		c.expireTombstones()
	case k < 19:
		p := c.partition(c.partitions()[0])
		c.apply(trim(p.ID, p.LogStart+c.rnd.Int64N(min(p.UploadedEnd-p.LogStart, 8))))
	case k < 20:
		c.backUp()
	case k < 23:
		c.cleanUp(func(string) bool { return c.oneIn(3) })
	default:
		c.recoverFromAnyBackup()
	}
}

// Whatever was merged, compacted, trimmed and deleted, and whichever backup is readable, a recovery restores every
// retained record and no deleted key. The seeds are fixed, so that the test fails either always or never.
func TestRecoverRandomMerges(t *testing.T) {
	seeds := []uint64{902} // An orphan with old values is the only alternative to a doubtful segment.
	for seed := range *histories {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := &randomCluster{modelCluster: newModelCluster(t), rnd: rand.New(rand.NewPCG(seed, 2)), parallel: seed%4 != 2}
			c.uploadTo(plainID, compactedID)
			c.earlier = c.view()
			for range 80 {
				c.step()
			}
			c.recoverFromAnyBackup()
		})
	}
}
