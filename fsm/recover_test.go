package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// recoveredMs is the start of 2026, just before the first recovery in these tests.
const recoveredMs = 1767225600000

// lostCluster is a cluster that records its objects, so that a test can recover from them.
type lostCluster struct {
	*machine

	topics  byte            // number of topics created; uuidOf(topics) is the UUID of the newest
	uuids   map[string]byte // by topic name
	objects []FoundObject
	epoch   string // recovery epoch of new objects

	recoveries int64 // number of recoveries so far
}

func newLostCluster(t *testing.T) *lostCluster {
	t.Helper()
	return &lostCluster{machine: newMachine(t, initCluster(3)), uuids: make(map[string]byte)}
}

func (p *lostCluster) create(name string, partitions uint32) {
	p.tb.Helper()
	p.topics++
	p.uuids[name] = p.topics
	p.mustApply(createTopic(p.topics, name, partitions, map[string]string{ConfigRetentionMs: "-1"}))
}

func (p *lostCluster) delete(name string) {
	p.tb.Helper()
	p.mustApply(deleteTopic(p.uuids[name], name))
	for shard := range p.state.View().NumShards() {
		p.mustApply(purgeTopic(p.uuids[name], shard))
	}
}

// put writes an object with one segment but does not commit it.
func (p *lostCluster) put(name, topic string, number int, base, end int64) (*metav1.SegmentEntry, uint32) {
	p.tb.Helper()
	part := partitionOf(p.tb, p.state.View(), topic, number)
	e := segment(part.ID, base, end)
	e.MaxTimestampMs = end
	p.objects = append(p.objects, FoundObject{Name: name, SizeBytes: objectBytes, RecoveryID: p.epoch, Footer: &metav1.ObjectFooter{
		Version: 1, ClusterId: "C1", Shard: part.Shard, CreatedMs: end, Segments: []*metav1.FooterSegment{{
			Entry: e, Topic: topic, TopicUuid: []byte(part.topic), Partition: uint32(number), Records: end - base,
		}},
	}})
	return e, part.Shard
}

// upload writes an object and commits it.
func (p *lostCluster) upload(name, topic string, number int, base, end int64) {
	p.tb.Helper()
	e, shard := p.put(name, topic, number, base, end)
	p.mustApply(commit(name, shard, e))
}

func (p *lostCluster) lose(name string) {
	p.objects = slices.DeleteFunc(p.objects, func(o FoundObject) bool { return o.Name == name })
}

// runRecovery runs a recovery from the cluster's objects and a backup, which may be nil.
func (p *lostCluster) runRecovery(base *View) (*View, *RecoveryReport) {
	p.tb.Helper()
	p.recoveries++
	r := &Recovery{ID: "R1", TimeMs: recoveredMs + p.recoveries, Base: base, ClusterID: "C1", ClusterName: "test", Shards: 3, CreatedMs: 1, ObjectStore: "file:///o", Objects: p.objects}
	r.ReplacedWindowMs = maxRecoveryWindowMs
	if base != nil {
		r.BaseName = "checkpoint"
	}
	v, report, err := Recover(r)
	require.NoError(p.tb, err)
	again := restoreView(p.tb, snapshotOf(p.tb, v))
	require.Equal(p.tb, dump(v), dump(again))
	require.Equal(p.tb, v.RecoveryID(), again.RecoveryID())
	require.Equal(p.tb, v.RecoveredFrom(), again.RecoveredFrom())
	require.Equal(p.tb, v.FirstProducerID(), again.FirstProducerID())
	return v, report
}

func partitionOf(tb testing.TB, v *View, topic string, number int) *Partition {
	tb.Helper()
	t, ok := v.Topic(topic)
	require.True(tb, ok, topic)
	p, ok := v.Partition(t.PartitionIDs[number])
	require.True(tb, ok)
	return p
}

func objectsOf(segments []Segment) []string {
	var names []string
	for _, s := range segments {
		names = append(names, s.Object)
	}
	return names
}

// Everything in the backup is restored, except nodes and replicas.
func TestRecoverRestoresBackup(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 4)
	p.create("empty", 2)
	p.upload("C/00/1/a.seg", "orders", 0, 0, 10)
	p.upload("C/00/1/b.seg", "orders", 0, 10, 30)
	p.mustApply(allocateIDs(1000))
	p.mustApply(drop("C/00/1/x.seg"))
	base := p.state.View()
	v, report := p.runRecovery(base)
	for before := range base.Topics() {
		after, ok := v.Topic(before.Name)
		require.True(t, ok)
		require.Equal(t, before, after)
		for _, id := range before.PartitionIDs {
			want, _ := base.Partition(id)
			got, _ := v.Partition(id)
			require.Equal(t, want, got)
		}
	}
	require.Equal(t, base.ClusterID(), v.ClusterID())
	require.Empty(t, v.Nodes())
	require.Empty(t, v.Shards())
	require.Equal(t, base.NumShards(), v.NumShards())
	require.Equal(t, uint32(FeatureLevelRecovery), v.FeatureLevel())
	require.Greater(t, v.NextProducerID(), base.NextProducerID(), "producer ids must not be reused")
	require.Zero(t, base.FirstProducerID())
	require.Equal(t, v.NextProducerID(), v.FirstProducerID())
	require.True(t, v.ObjectKnown("C/00/1/x.seg"), "an object marked for deletion stays marked")
	require.Equal(t, int64(30), report.Records())
	require.Zero(t, report.LostRecords())
	require.Equal(t, "checkpoint", v.RecoveredFrom())
}

// Segments that are newer than the backup are recovered from object footers.
func TestRecoverAddsNewerObjects(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("C/00/1/a.seg", "orders", 0, 0, 10)
	base := p.state.View()
	p.upload("C/00/1/b.seg", "orders", 0, 10, 15)
	p.put("C/00/1/unlisted.seg", "orders", 0, 15, 18) // Its node crashed between the upload and the commit.
	p.create("late", 3)
	p.upload("C/00/1/c.seg", "late", 1, 0, 7)
	p.mustApply(&metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{Name: "orders", Partitions: 2}}})
	p.upload("C/00/1/d.seg", "orders", 1, 0, 3)
	v, report := p.runRecovery(base)
	require.Equal(t, int64(18), partitionOf(t, v, "orders", 0).UploadedEnd)
	require.Equal(t, int64(3), partitionOf(t, v, "orders", 1).UploadedEnd)
	late, _ := v.Topic("late")
	require.Equal(t, uuidOf(2), late.UUID[:])
	require.Len(t, late.PartitionIDs, 2, "no object reveals the third partition")
	require.Equal(t, int64(7), partitionOf(t, v, "late", 1).UploadedEnd)
	before := partitionOf(t, p.state.View(), "late", 1)
	require.Equal(t, before.ID, partitionOf(t, v, "late", 1).ID)
	require.Equal(t, before.Shard, partitionOf(t, v, "late", 1).Shard)
	require.Greater(t, partitionOf(t, v, "late", 0).ID, p.state.View().nextPartition, "the empty partition gets an unused id")
	require.True(t, report.Topics[0].ConfigUnknown)
	require.False(t, report.Topics[1].ConfigUnknown)
	require.Equal(t, int64(18+3+7), report.Records())
}

// The repaired copy of a corrupt object is used, even if the backup predates the repair.
func TestRecoverPrefersRepairedObjects(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("C/00/1/b.seg", "orders", 0, 0, 10)
	p.upload("C/00/1/c.seg", "orders", 0, 10, 20)
	base := p.state.View()
	p.put("C/00/1/a.seg", "orders", 0, 10, 20) // an older upload that was never committed
	p.put("C/00/1/d.seg", "orders", 0, 0, 10)
	p.put("C/00/1/e.seg", "orders", 0, 0, 5)
	v, report := p.runRecovery(base)
	require.Equal(t, []string{"C/00/1/d.seg", "C/00/1/c.seg"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))
	require.Equal(t, int64(20), report.Records())
	require.Equal(t, []string{"C/00/1/a.seg", "C/00/1/b.seg", "C/00/1/e.seg"}, slices.Collect(v.UnusedObjects()))
	require.Equal(t, "C/00/1/b.seg", partitionOf(t, base, "orders", 0).Segments[0].Object, "the backup must not change")
}

// Partition ids distinguish a deleted topic from one that is newer than the backup.
func TestRecoverDeletedTopicStaysDeleted(t *testing.T) {
	p := newLostCluster(t)
	p.create("gone", 1)
	p.upload("C/00/1/a.seg", "gone", 0, 0, 10)
	p.put("C/00/1/late.seg", "gone", 0, 10, 20)
	p.create("orders", 1)
	p.delete("gone")
	base := p.state.View()
	require.Empty(t, base.DeletedTopics(), "no tombstone is left")
	v, report := p.runRecovery(base)
	_, exists := v.Topic("gone")
	require.False(t, exists)
	require.Equal(t, 1, report.DeletedSegments)
	require.True(t, v.ObjectKnown("C/00/1/a.seg"), "the object stays known, so that the janitor deletes it")
}

// If a newer topic has the same name as an older one, the older topic must have been deleted.
func TestRecoverRecreatedTopic(t *testing.T) {
	for _, withBase := range []bool{true, false} {
		p := newLostCluster(t)
		p.create("orders", 1)
		p.upload("C/00/1/a.seg", "orders", 0, 0, 10)
		var base *View
		if withBase {
			base = p.state.View()
		}
		p.delete("orders")
		p.create("orders", 1)
		p.upload("C/00/1/b.seg", "orders", 0, 0, 4)
		v, report := p.runRecovery(base)
		got, _ := v.Topic("orders")
		require.Equal(t, uuidOf(2), got.UUID[:])
		require.Equal(t, int64(4), report.Records())
		if !withBase { // Nothing shows that the cluster had no trash.
			require.Equal(t, "orders", report.Trash[0].Name)
			require.EqualValues(t, 10, report.Trash[0].Partitions[0].Records)
			continue
		}
		require.Equal(t, []string{"orders"}, report.Replaced)
		require.False(t, v.ObjectKnown("C/00/1/a.seg"), "the old topic's objects are not scheduled for deletion")
	}
}

// Topics, offsets and ids can be recovered from the objects alone.
func TestRecoverWithoutBackup(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 3)
	p.upload("C/00/1/a.seg", "orders", 2, 0, 10)
	p.upload("C/00/1/b.seg", "orders", 0, 0, 5)
	p.upload("C/00/1/c.seg", "orders", 0, 5, 6)
	p.lose("C/00/1/b.seg")
	v, report := p.runRecovery(nil)
	require.Equal(t, int64(10), partitionOf(t, v, "orders", 2).UploadedEnd)
	first := partitionOf(t, v, "orders", 0)
	require.Equal(t, int64(5), first.LogStart, "retention may have deleted the earlier offsets")
	require.Equal(t, int64(6), first.UploadedEnd)
	require.Equal(t, int64(recoveredMs+1)*idsPerMs, v.NextProducerID())
	require.True(t, report.Topics[0].ConfigUnknown)
	config := v.TopicOf(first).EffectiveConfig()
	require.Equal(t, []int64{Unlimited, Unlimited, Unlimited}, []int64{config.RetentionMs, config.RetentionBytes, config.WaitingRetentionMs()})
}

// The janitor deletes nothing that no backup has marked, so the first object of a new topic was lost.
func TestRecoverReportsTheLostStartOfANewTopic(t *testing.T) {
	p := newLostCluster(t)
	p.mustApply(setLevel(FeatureLevelHistory))
	base := p.state.View()
	p.create("orders", 1)
	p.put("b", "orders", 0, 5, 8)
	_, report := p.runRecovery(base)
	require.EqualValues(t, 5, report.LostRecords())
}

func TestRecoveredSecurityMode(t *testing.T) {
	for _, c := range []struct {
		level         uint32
		initial, want access.Mode
	}{
		{FeatureLevelRecovery, access.Enforce, access.Enforce}, {FeatureLevelRecovery, access.Off, access.Off}, {FeatureLevelAccess, access.Enforce, access.Off},
	} {
		recovered, _ := newLostCluster(t).runRecovery(nil)
		recovered.featureLevel = c.level
		v, err := recovered.WithInitialMode(string(c.initial))
		require.NoError(t, err)
		require.NoError(t, v.Check())
		require.Equal(t, c.want, v.Access().Mode())
		require.Equal(t, c.initial == access.Off, v.FeatureLevel() < FeatureLevelAccess, "older nodes can join a cluster that has no authentication")
	}
}

// Lost records are reported, and the remaining records keep their offsets.
func TestRecoverGaps(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("C/00/1/a.seg", "orders", 0, 0, 10)
	p.upload("C/00/1/b.seg", "orders", 0, 10, 20)
	base := p.state.View()
	p.upload("C/00/1/c.seg", "orders", 0, 20, 30)
	p.upload("C/00/1/d.seg", "orders", 0, 30, 40)
	p.lose("C/00/1/b.seg")
	p.lose("C/00/1/c.seg")
	p.objects[0].SizeBytes = 99
	p.objects = append(p.objects, FoundObject{Name: "C/00/1/unreadable.seg", Err: errors.New("truncated")},
		FoundObject{Name: "C/00/1/foreign.seg", Footer: &metav1.ObjectFooter{ClusterId: "D"}})
	v, report := p.runRecovery(base)
	part := partitionOf(t, v, "orders", 0)
	require.Equal(t, int64(40), part.UploadedEnd)
	require.Equal(t, []RecoveredGap{
		{From: 0, To: 10, Object: "C/00/1/a.seg", Reason: "the object's size differs from the size in the manifest"},
		{From: 10, To: 20, Object: "C/00/1/b.seg", Reason: "the object is missing"},
		{From: 20, To: 30, Reason: "no object contains these offsets"},
	}, report.Topics[0].Partitions[0].Gaps)
	require.Equal(t, int64(10), report.Records())
	require.Equal(t, int64(30), report.LostRecords())
	ref, ok := part.FindSegment(25)
	require.True(t, ok)
	require.True(t, IsLost(ref.Object))
	require.Equal(t, int64(20), part.Segments[2].MaxTimestampMs, "a lost range has the timestamp of the preceding segment")
	require.Len(t, report.Skipped, 2)
	require.Contains(t, report.Skipped[0].Reason, "truncated")
}

func TestRecoverRejectsBackupOfAnotherCluster(t *testing.T) {
	p := newLostCluster(t)
	for _, r := range []*Recovery{
		{Base: p.state.View(), ClusterID: "D", Shards: 3},
		{Base: p.state.View(), ClusterID: "C1", Shards: 4},
		{ClusterID: "C", Shards: 0},
		{ClusterID: "C", Shards: MaxShards + 1},
	} {
		_, _, err := Recover(r)
		require.Error(t, err)
	}
}

// Recovered metadata can serve as the backup for another recovery.
func TestRecoverAgain(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("C/00/1/a.seg", "orders", 0, 0, 10)
	first, _ := p.runRecovery(nil)
	second, _ := p.runRecovery(first)
	require.Equal(t, partitionOf(t, first, "orders", 0), partitionOf(t, second, "orders", 0))
	require.Greater(t, second.NextProducerID(), first.NextProducerID())
}

// An upload from the previous recovery epoch that finishes after the recovery holds stale records for offsets that have
// been reassigned. A later recovery must ignore it, even if its offsets fit.
func TestRecoverIgnoresLateUploads(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("C/00/1/old.seg", "orders", 0, 0, 10)
	backup := p.state.View()
	firstRecovered, _ := p.runRecovery(backup)
	p.put("C/00/1/late.seg", "orders", 0, 10, 20)
	p.put("C/00/1/late-and-long.seg", "orders", 0, 10, 30)
	p.put("C/00/1/late-and-short.seg", "orders", 0, 10, 15)
	p.put("C/00/1/late-and-after.seg", "orders", 0, 20, 30)
	p.epoch = firstRecovered.RecoveryID()
	p.upload("C/00/1/a.seg", "orders", 0, 10, 15)
	p.upload("C/00/1/b.seg", "orders", 0, 15, 20)
	for name, base := range map[string]*View{
		"from the recovery": firstRecovered, "from a backup of the previous epoch": backup, "without a backup": nil,
	} {
		t.Run(name, func(t *testing.T) {
			v, report := p.runRecovery(base)
			require.Equal(t, []string{"C/00/1/old.seg", "C/00/1/a.seg", "C/00/1/b.seg"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))
			require.Equal(t, int64(20), report.Records())
			require.Zero(t, report.LostRecords())
			require.Len(t, report.Skipped, 4)
			if base == firstRecovered {
				require.Contains(t, report.Skipped[0].Reason, "before recovery R1")
			} else {
				require.Contains(t, report.Skipped[0].Reason, "a later recovery")
			}
			require.Greater(t, v.FirstProducerID(), firstRecovered.FirstProducerID(), "producer ids must not be reused")
		})
	}
}

// Until a cluster has started from the recovered metadata, another recovery includes objects whose uploads finished
// late.
func TestRecoverIncludesLateUploadsFromSameEpoch(t *testing.T) {
	p := newLostCluster(t)
	p.create("orders", 1)
	p.upload("C/00/1/old.seg", "orders", 0, 0, 10)
	backup := p.state.View()
	_, report := p.runRecovery(backup)
	require.Equal(t, int64(10), report.Records())
	p.put("C/00/1/late.seg", "orders", 0, 10, 20)
	_, report = p.runRecovery(backup)
	require.Equal(t, int64(20), report.Records())
}

// Among overlapping uploads, cover picks the segments that lose the fewest offsets. It prefers a repaired segment over
// the corrupt one, regardless of the hashes in their names.
func TestCover(t *testing.T) {
	const older, newer = "C/f0/1/01JZ0000000000000000000000.seg", "C/0a/1/01JZ0000010000000000000000.seg"
	seg := func(object string, base, end int64) Segment {
		return Segment{Object: object, BaseOffset: base, EndOffset: end, SizeBytes: 1}
	}
	for name, tc := range map[string]struct {
		from  int64
		found []Segment
		want  []string
	}{
		"no segments":                  {5, nil, nil},
		"a lost race":                  {0, []Segment{seg("a", 0, 10), seg("b", 0, 15), seg("c", 15, 20)}, []string{"b", "c"}},
		"longer segment is a dead end": {0, []Segment{seg("a", 0, 15), seg("b", 0, 10), seg("c", 10, 20)}, []string{"b", "c"}},
		"one hole":                     {0, []Segment{seg("a", 0, 5), seg("c", 9, 12)}, []string{"a", "C/lost/7-5-9", "c"}},
		"a hole first":                 {3, []Segment{seg("c", 9, 12)}, []string{"C/lost/7-3-9", "c"}},
		"below the start offset":       {10, []Segment{seg("a", 0, 10), seg("b", 5, 15)}, []string{"b"}},
		"newer records come first":     {0, []Segment{seg("a", 0, 50), seg("b", 40, 60)}, []string{"C/lost/7-0-40", "b"}},
		"duplicate segments":           {0, []Segment{seg("b", 0, 10), seg("a", 0, 10)}, []string{"b"}},
		"repaired copy listed first":   {0, []Segment{seg(newer, 0, 10), seg(older, 0, 10)}, []string{newer}},
		"repaired copy listed last":    {0, []Segment{seg(older, 0, 10), seg(newer, 0, 10)}, []string{newer}},
		"older segment is longer":      {0, []Segment{seg(newer, 0, 10), seg(older, 0, 15)}, []string{older}},
		"empty segment":                {0, []Segment{seg("a", 0, 0)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			p := &Partition{ID: 7, LogStart: tc.from}
			var found []*candidate
			for _, s := range tc.found {
				found, p.UploadedEnd = append(found, &candidate{Segment: s}), max(p.UploadedEnd, s.EndOffset)
			}
			rb := &rebuild{in: &Recovery{ClusterID: "C"}}
			require.Equal(t, tc.want, objectsOf(rb.withPlaceholders(p, cover(p.LogStart, p.UploadedEnd, found))))
		})
	}
}

// Regardless of when the last backup was taken, all uploaded records are recovered, and topics deleted before the
// backup stay deleted.
func TestRecoverRandomHistories(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		p := newLostCluster(t)
		backupStep := rnd.IntN(60)
		var base *View
		names, topicCount := []string{}, 0
		ends := make(map[string]int64)
		deletedBefore := make(map[string]bool)
		for step := range 60 {
			if step == backupStep {
				base = p.state.View()
			}
			switch k := rnd.IntN(10); {
			case len(names) == 0 || k == 0:
				topicCount++
				name := fmt.Sprintf("t%d", topicCount)
				p.create(name, uint32(1+rnd.IntN(3)))
				names = append(names, name)
			case k == 1 && base == nil:
				i := rnd.IntN(len(names))
				p.delete(names[i])
				deletedBefore[names[i]] = true
				names = slices.Delete(names, i, i+1)
			default:
				name := names[rnd.IntN(len(names))]
				topic, _ := p.state.View().Topic(name)
				number := rnd.IntN(topic.NumPartitions())
				key := fmt.Sprintf("%s/%d", name, number)
				end := ends[key] + 1 + rnd.Int64N(9)
				object := fmt.Sprintf("C/00/0/%d.seg", step)
				if k == 2 { // Simulate an upload of the same records that lost the race to commit.
					p.put(object+"x", name, number, ends[key], end)
				}
				p.upload(object, name, number, ends[key], end)
				ends[key] = end
			}
		}
		v, report := p.runRecovery(base)
		require.Zero(t, report.LostRecords(), "seed %d", seed)
		for _, name := range names {
			for number := range 3 {
				end := ends[fmt.Sprintf("%s/%d", name, number)]
				if end == 0 {
					continue
				}
				got := partitionOf(t, v, name, number)
				require.Equal(t, end, got.UploadedEnd, "seed %d, %s", seed, name)
				require.Equal(t, partitionOf(t, p.state.View(), name, number).ID, got.ID)
				require.Zero(t, got.LogStart)
			}
		}
		for name := range deletedBefore {
			_, exists := v.Topic(name)
			require.False(t, exists, "seed %d: %s", seed, name)
		}
	}
}

// ObjectUnneeded is true only if the metadata proves that the object is unneeded.
func TestSuperfluous(t *testing.T) {
	p := newLostCluster(t)
	p.create("gone", 1)
	p.put("deleted", "gone", 0, 0, 10)
	p.create("orders", 1)
	p.delete("gone")
	p.upload("listed", "orders", 0, 0, 10)
	p.put("a lost race", "orders", 0, 0, 8)
	p.put("not listed yet, or forgotten", "orders", 0, 10, 12)
	incomplete := p.state.View() // metadata that has lost the topic created below
	p.create("late", 1)
	p.put("unknown topic", "late", 0, 0, 5)
	for _, o := range p.objects {
		want := o.Name == "deleted" || o.Name == "listed" || o.Name == "a lost race"
		require.Equal(t, want, incomplete.ObjectUnneeded(o.Footer), o.Name)
	}
	foreign := &metav1.ObjectFooter{ClusterId: "D"}
	require.False(t, incomplete.ObjectUnneeded(foreign))
}

// FuzzRecover checks that any footer yields either a consistent view or an error.
func FuzzRecover(f *testing.F) {
	seed, err := proto.Marshal(&metav1.ObjectFooter{Version: 1, ClusterId: "C", Segments: []*metav1.FooterSegment{{
		Entry: &metav1.SegmentEntry{PartitionId: 3, EndOffset: 5, SizeBytes: 10}, Topic: "t", TopicUuid: uuidOf(1), Partition: 1,
	}}})
	require.NoError(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		footer := &metav1.ObjectFooter{}
		if proto.Unmarshal(data, footer) != nil {
			return
		}
		v, report, err := Recover(&Recovery{ID: "R", ClusterID: "C", ClusterName: "c", Shards: 3, Objects: []FoundObject{{Name: "o", SizeBytes: 9, Footer: footer}}})
		if err == nil {
			require.NoError(t, v.Check())
			report.Records()
			report.LostRecords()
		}
	})
}
