package controller

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const hour = time.Hour

// janitorFixture is a single-node cluster with a two-partition topic and a bucket.
type janitorFixture struct {
	*fakeCluster
	t      *testing.T
	bucket *object.Memory
	// storeDown makes the object store fail.
	storeDown atomic.Bool
	hook      atomic.Pointer[func(ctx context.Context, op, name string) error]
	// lastBackup is set while backups fail. Otherwise every change is backed up at once.
	lastBackup atomic.Pointer[fsm.View]
	// stale is set while the metadata is older than the bucket.
	stale   atomic.Bool
	janitor *janitor
}

func newJanitorFixture(t *testing.T, config map[string]string) *janitorFixture {
	t.Helper()
	s := &janitorFixture{fakeCluster: newFakeCluster(boot(t, 1, "n1")), t: t, bucket: object.NewMemory()}
	s.bucket.Before = func(ctx context.Context, op, name string) error {
		if hook := s.hook.Load(); hook != nil {
			return (*hook)(ctx, op, name)
		}
		if s.storeDown.Load() {
			return errors.New("503")
		}
		return nil
	}
	s.update(func(sim *sim) {
		sim.apply(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: "t", Uuid: []byte("uuid-of-topic-01"), Partitions: 2, Config: config,
		}}})
	})
	c := New(Config{NodeID: "n1", Metadata: s, Gossip: s, Peers: s, Bucket: s.bucket, ObjectGrace: hour, LastBackup: func() *fsm.View {
		return cmp.Or(s.lastBackup.Load(), s.View())
	}, CheckCurrent: func(context.Context) error {
		if s.stale.Load() {
			return errors.New("old disks")
		}
		return nil
	}})
	s.janitor = c.janitor
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.runWhileLeader(ctx, retentionInterval(hour), c.applyRetention) })
	wg.Go(func() { c.runWhileLeader(ctx, janitorInterval(hour), c.janitor.round) })
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	return s
}

// beforeRequest sets a function that sees each request to the bucket, and can fail it. The janitor is already running, so
// a test must not assign the bucket's own hook.
func (s *janitorFixture) beforeRequest(hook func(ctx context.Context, op, name string) error) {
	s.hook.Store(&hook)
}

func TestJanitorInterval(t *testing.T) {
	require.Equal(t, time.Minute, janitorInterval(hour))
	require.Equal(t, time.Second, janitorInterval(time.Second))
}

func (s *janitorFixture) put(name string) {
	s.t.Helper()
	require.NoError(s.t, s.bucket.Put(s.t.Context(), name, bytes.NewReader([]byte("x")), 1))
}

// upload writes and commits an object. Its segment has the offsets base to base+10 and the current time as its newest
// timestamp.
func (s *janitorFixture) upload(name string, partition uint64, base int64) {
	s.t.Helper()
	s.uploadAt(time.Now(), name, partition, base)
}

// uploadAt is like upload, with the given time as the newest timestamp.
func (s *janitorFixture) uploadAt(newest time.Time, name string, partition uint64, base int64) {
	s.t.Helper()
	s.put(name)
	_, err := s.Propose(s.t.Context(), &metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: name, ObjectBytes: 100, Segments: []*metav1.SegmentEntry{{
			PartitionId: partition, BaseOffset: base, EndOffset: base + 10, SizeBytes: 100, MaxTimestampMs: newest.UnixMilli(),
		}},
	}}})
	require.NoError(s.t, err)
}

func (s *janitorFixture) names() []string {
	s.t.Helper()
	s.storeDown.Store(false)
	var names []string
	require.NoError(s.t, object.Walk(s.t.Context(), s.bucket, "", func(a object.Attributes) error {
		names = append(names, a.Name)
		return nil
	}))
	return names
}

func (s *janitorFixture) logStart(partition uint64) int64 {
	p, _ := s.View().Partition(partition)
	return p.LogStart
}

func TestRetentionByTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, map[string]string{"retention.ms": fmt.Sprint((10 * hour).Milliseconds())})
		a := segment.Name("C", 0, 0, ulid.Make())
		s.upload(a, 1, 0)
		advance(5 * hour)
		b := segment.Name("C", 0, 0, ulid.Make())
		s.upload(b, 1, 10)
		advance(4 * hour)
		require.Zero(t, s.logStart(1))
		advance(2 * hour)
		require.Equal(t, int64(10), s.logStart(1))
		require.ElementsMatch(t, []string{a, b}, s.names(), "the object is kept during the grace period")
		advance(2 * hour)
		require.Equal(t, []string{b}, s.names())
		advance(6 * hour)
		require.Equal(t, int64(20), s.logStart(1))
		require.Empty(t, s.names())
	})
}

// A clock that is ahead from the start makes all records look expired. Retention pauses if most other nodes disagree
// with this node's clock.
func TestRetentionPausesOnClockSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, map[string]string{"retention.ms": fmt.Sprint((10 * hour).Milliseconds())})
		s.update(func(sim *sim) {
			sim.join("n2")
			sim.join("n3")
			s.clocks = map[string]time.Duration{"n2": -100 * hour, "n3": -100 * hour}
		})
		s.upload(segment.Name("C", 0, 0, ulid.Make()), 1, 0)
		advance(11 * hour)
		require.Zero(t, s.logStart(1))
		s.update(func(*sim) { s.clocks["n3"] = 0 }) // Now only n2 disagrees.
		advance(time.Minute)
		require.Equal(t, int64(10), s.logStart(1))
	})
}

// Records with timestamps far in the past or future are retained as long as any others.
func TestRetentionIgnoresProducerTimestamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, skew := range []time.Duration{-1000 * hour, 0, 1000 * hour} {
			s := newJanitorFixture(t, map[string]string{"retention.ms": fmt.Sprint((10 * hour).Milliseconds())})
			s.uploadAt(time.Now().Add(skew), segment.Name("C", 0, 0, ulid.Make()), 1, 0)
			advance(9 * hour)
			require.Zero(t, s.logStart(1), "timestamp skew of %s", skew)
			advance(2 * hour)
			require.Equal(t, int64(10), s.logStart(1), "timestamp skew of %s", skew)
		}
	})
}

func TestRetentionByBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, map[string]string{"retention.ms": "-1", "retention.bytes": "150"})
		for i := range int64(4) {
			s.upload(fmt.Sprintf("C/00/0/%d.seg", i), 1, 10*i)
		}
		s.upload("C/00/0/other.seg", 2, 0)
		advance(time.Minute)
		require.Equal(t, int64(20), s.logStart(1), "200 bytes remain, because trimming to 100 would go below retention.bytes")
		require.Zero(t, s.logStart(2))
	})
}

// putSegment writes an object with ten records of a partition, but does not commit it.
func (s *janitorFixture) putSegment(name string, partition uint64, base int64) {
	s.putOrphan("", name, partition, base)
}

// putOrphan is like putSegment, for the given recovery epoch.
func (s *janitorFixture) putOrphan(recoveryID, name string, partition uint64, base int64) object.Attributes {
	s.t.Helper()
	return object.Attributes{Name: name, SizeBytes: s.putRecords(recoveryID, name, partition, base, "v").SizeBytes}
}

// uploadRecords writes and commits the first ten records of a partition, and returns the name of their object.
func (s *janitorFixture) uploadRecords(partition uint64, value string) string {
	s.t.Helper()
	name := segment.Name("C", 0, 0, ulid.Make())
	o := s.putRecords("", name, partition, 0, value)
	s.mustPropose(&metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: name, ObjectBytes: uint64(o.SizeBytes), Segments: o.Segments,
	}}})
	return name
}

func (s *janitorFixture) putRecords(recoveryID, name string, partition uint64, base int64, value string) *segment.Object {
	s.t.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for range 10 {
		b.Append(record.Record{Value: []byte(value)})
	}
	batch, err := b.Build()
	require.NoError(s.t, err)
	w := segment.NewWriter(segment.Source{ClusterID: s.View().ClusterID(), NodeID: "n1", RecoveryID: recoveryID})
	w.Begin(segment.Partition{ID: partition, Topic: "t", TopicUUID: [16]byte([]byte("uuid-of-topic-01"))})
	w.Append(batch, base)
	o, err := w.Finish()
	require.NoError(s.t, err)
	require.NoError(s.t, s.bucket.Put(s.t.Context(), name, o.Body(), o.SizeBytes))
	return o
}

// recovered returns the metadata that a recovery of the cluster would produce.
func (s *janitorFixture) recovered() *fsm.View {
	s.t.Helper()
	old := s.View()
	v, _, err := fsm.Recover(&fsm.Recovery{
		ID: ulid.Make().String(), Base: old, BaseName: "checkpoint", ClusterID: old.ClusterID(), ClusterName: old.ClusterName(), Shards: old.NumShards(),
	})
	require.NoError(s.t, err)
	return v
}

// trim advances the log start offset of a partition.
func (s *janitorFixture) trim(partition uint64, start int64) {
	s.t.Helper()
	_, err := s.Propose(s.t.Context(), &metav1.Command{Command: &metav1.Command_TrimPartition{
		TrimPartition: &metav1.TrimPartition{PartitionId: partition, LogStartOffset: start},
	}})
	require.NoError(s.t, err)
}

// An object that was uploaded but never committed is deleted after the grace period, if the metadata proves that it is
// unneeded. An object whose partition or offsets are unknown is kept.
func TestOrphanedObjectsAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.putSegment("C/00/0/orphan.seg", 1, 0)
		s.put("C/00/0/unreadable.seg")
		s.putSegment("C/00/0/not-listed.seg", 1, 10)
		s.putSegment("C/00/0/unknown.seg", 3, 0)
		s.put("C/snapshot")
		s.put("cluster.json")
		s.put("D/00/0/foreign.seg")
		listed := s.uploadRecords(1, "v")
		advance(30 * time.Minute)
		require.Len(t, s.names(), 8)
		require.Zero(t, s.View().NumDroppedObjects(), "the commit may still arrive")
		advance(hour)
		require.Equal(t, 1, s.View().NumDroppedObjects())
		require.Contains(t, s.names(), "C/00/0/orphan.seg", "the object is marked but not yet deleted")
		advance(2 * hour)
		kept := []string{"C/00/0/not-listed.seg", "C/00/0/unknown.seg", "C/00/0/unreadable.seg", "C/snapshot", "D/00/0/foreign.seg", "cluster.json"}
		require.ElementsMatch(t, append([]string{listed}, kept...), s.names(), "objects that the metadata cannot account for are kept")
		require.True(t, s.View().ObjectKnown("C/00/0/orphan.seg"), "the name stays blocked")
		advance(8 * 24 * hour)
		require.False(t, s.View().ObjectKnown("C/00/0/orphan.seg"))
		require.Equal(t, kept, s.names(), "the committed object has expired after the default retention of seven days")
	})
}

// The janitor keeps an object that was uploaded in an earlier recovery epoch, too late to be included in the recovery.
// The current epoch has different records at the same offsets, so the offsets do not prove that the object is unneeded.
// The object's timestamp may even be later than the recovery, if the writer's clock was ahead.
func TestObjectsFromEarlierEpochAreKept(t *testing.T) {
	s := newJanitorFixture(t, nil)
	s.trim(1, 10)
	ahead := segment.Name("C", 0, 0, ulid.MustNew(ulid.Timestamp(time.Now().Add(hour)), ulid.DefaultEntropy()))
	early := segment.Name("C", 0, 0, ulid.MustNew(1, ulid.DefaultEntropy()))
	recovered := s.recovered()
	older, newer := s.putOrphan("", ahead, 1, 0), s.putOrphan(recovered.RecoveryID(), early, 1, 0)
	j := newJanitor(&Config{Bucket: s.bucket}, nil)
	for _, tc := range []struct {
		view   *fsm.View
		orphan object.Attributes
		want   bool
	}{{s.View(), older, true}, {recovered, older, false}, {recovered, newer, true}} {
		drop, err := j.provenSuperfluous(t.Context(), tc.view, tc.orphan, new(inventory.Listing))
		require.NoError(t, err)
		require.Equal(t, tc.want, drop, "%s in recovery epoch %q", tc.orphan.Name, tc.view.RecoveryID())
	}
}

func TestObjectsOfDeletedTopicsAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.upload("C/00/0/a.seg", 1, 0)
		_, err := s.Propose(t.Context(), &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{
			Name: "t", Uuid: []byte("uuid-of-topic-01"),
		}}})
		require.NoError(t, err)
		advance(2 * time.Minute)
		require.Equal(t, 1, s.View().NumDroppedObjects())
		require.Len(t, s.names(), 1)
		advance(hour)
		require.Empty(t, s.names())
	})
}

// The first attempt of a PUT times out, and takes effect after the janitor has deleted the result of the second attempt.
func TestRecreatedObjectIsDeletedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.upload("C/00/0/a.seg", 1, 0)
		s.trim(1, 10)
		advance(2 * hour)
		require.Empty(t, s.names())
		s.put("C/00/0/a.seg")
		advance(2 * hour)
		require.Empty(t, s.names())
	})
}

// A failed delete is retried later, and the metadata rejects the object's name until the delete succeeds.
func TestObjectStoreUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.trim(1, 10)
		s.putSegment("C/00/0/orphan.seg", 1, 0)
		advance(90 * time.Minute)
		require.Equal(t, 1, s.View().NumDroppedObjects())
		require.Len(t, s.names(), 1)
		s.storeDown.Store(true)
		advance(9 * 24 * hour)
		require.Equal(t, 1, s.View().NumDroppedObjects())
		require.Len(t, s.names(), 1)
		advance(2 * time.Minute)
		require.Empty(t, s.names())
		require.Zero(t, s.View().NumDroppedObjects())
	})
}

// Objects for which access is denied do not prevent the deletion of other objects.
func TestDeniedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.beforeRequest(func(_ context.Context, op, name string) error {
			if op == "GET" && name == "C/00/0/archived.seg" || op == "DELETE" && name == "C/00/0/held.seg" {
				return fmt.Errorf("%w: InvalidObjectState", object.ErrDenied)
			}
			return nil
		})
		s.trim(1, 10)
		for _, name := range []string{"archived", "held", "old", "orphan"} {
			s.putSegment("C/00/0/"+name+".seg", 1, 0)
		}
		advance(4 * hour)
		require.Equal(t, []string{"C/00/0/archived.seg", "C/00/0/held.seg"}, s.names())
	})
}

// A long-delayed upload cannot commit its object once the object is marked for deletion.
func TestMarkedObjectCannotBeCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.trim(1, 10)
		s.putSegment("C/00/0/late.seg", 1, 0)
		advance(90 * time.Minute)
		require.Len(t, s.names(), 1)
		_, err := s.Propose(t.Context(), &metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
			Object: "C/00/0/late.seg", ObjectBytes: 10, Segments: []*metav1.SegmentEntry{{PartitionId: 1, EndOffset: 10, SizeBytes: 10}},
		}}})
		require.ErrorContains(t, err, "marked for deletion")
		advance(2 * hour)
		require.Empty(t, s.names())
		p, _ := s.View().Partition(1)
		require.Empty(t, p.Segments)
	})
}

func TestPlanRetentionIsBounded(t *testing.T) {
	s := newSim(t, 1)
	s.apply(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Uuid: []byte("uuid-of-topic-01"), Partitions: 5,
	}}})
	name := segment.Name("C", 0, 0, ulid.MustNew(1, nil))
	for id := range uint64(5) {
		s.apply(&metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
			Object: name, ObjectBytes: 100, Segments: []*metav1.SegmentEntry{{PartitionId: id + 1, EndOffset: 10, SizeBytes: 10, MaxTimestampMs: 1}},
		}}})
	}
	week := int64(7 * 24 * hour / time.Millisecond)
	ids := func(nowMs int64, after uint64, limit int) (ids []uint64) {
		for _, trim := range planRetention(s.view(), new(partitionTimes), nil, nowMs, after, limit) {
			ids = append(ids, trim.GetPartitionId())
		}
		return ids
	}
	require.Empty(t, ids(week, 0, 10))
	require.Empty(t, ids(-1<<63, 0, 10))
	require.Equal(t, []uint64{1, 2, 3, 4, 5}, ids(week+2, 0, 10))
	require.Equal(t, []uint64{1, 2, 3}, ids(week+2, 0, 3))
	require.Equal(t, []uint64{4, 5, 1}, ids(week+2, 3, 3), "the next round resumes after partition 3")
	require.Equal(t, []uint64{1, 2}, ids(week+2, 5, 2))
}

func TestZeroRetention(t *testing.T) {
	const uploadedMs = 5000
	p := &fsm.Partition{Segments: []fsm.Segment{{Object: segment.Name("C", 0, 0, ulid.MustNew(uploadedMs, nil)), EndOffset: 10}}}
	kept := func(key, value string) int64 {
		topic := &fsm.Topic{Config: map[string]string{key: value}}
		return firstRetainedOffset(p, topic.EffectiveConfig(), new(partitionTimes), nil, uploadedMs+1)
	}
	require.EqualValues(t, 10, kept(fsm.ConfigRetentionMs, "0"))
	require.EqualValues(t, 10, kept(fsm.ConfigRetentionBytes, "0"))
	require.Zero(t, kept(fsm.ConfigRetentionBytes, "-3"))
}
