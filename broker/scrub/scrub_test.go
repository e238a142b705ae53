package scrub

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/raftlog"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeReplica is a replica whose Scrub reads the given number of bytes and returns err. Its log starts at index first.
type fakeReplica struct {
	bytes   int64
	err     error
	leader  bool
	id      string
	servers []replica.Server
	first   uint64
	entries []string
}

func (r *fakeReplica) IsLeader() bool { return r.leader }
func (r *fakeReplica) Scrub(ctx context.Context, wait func(context.Context, int64) error) error {
	return errors.Join(wait(ctx, r.bytes), r.err)
}

func (r *fakeReplica) FirstIndex() uint64 { return r.first }
func (r *fakeReplica) Status() replica.Status {
	return replica.Status{ReplicaID: r.id, Servers: r.servers, AppliedIndex: r.first + uint64(len(r.entries)) - 1}
}

func (r *fakeReplica) Digest(_ context.Context, first, last uint64, maxBytes int64) (replica.Digest, error) {
	d := replica.Digest{First: first}
	sum := sha256.New()
	for d.Last = first; ; d.Last++ {
		if d.Last < r.first || d.Last-r.first >= uint64(len(r.entries)) {
			return replica.Digest{}, raft.ErrLogNotFound
		}
		n, _ := sum.Write([]byte(r.entries[d.Last-r.first]))
		if d.Bytes += int64(n); d.Bytes >= maxBytes || d.Last == last {
			sum.Sum(d.Sum[:0])
			return d, nil
		}
	}
}

type fakeMetadata struct{ state *fsm.State }

func (m fakeMetadata) View() *fsm.View             { return m.state.View() }
func (fakeMetadata) Barrier(context.Context) error { return nil }

const objectName = "C/00/0/a.seg"

// storedTopic returns metadata and a bucket for a topic with one partition, whose ten records are in one object. It
// also returns the bytes of that object.
func storedTopic(t *testing.T) (fakeMetadata, *object.Memory, []byte) {
	t.Helper()
	m := fakeMetadata{fsm.New()}
	index := uint64(0)
	apply := func(cmd *metav1.Command) {
		index++
		res, err := m.state.Apply(index, cmd)
		require.NoError(t, err)
		require.Nil(t, res.GetRejection())
	}
	apply(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}}})
	apply(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Uuid: []byte("uuid-of-topic-01"), Partitions: 1,
	}}})
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for range 10 {
		b.Append(record.Record{Value: []byte("value")})
	}
	batch, err := b.Build()
	require.NoError(t, err)
	w := segment.NewWriter(segment.Source{ClusterID: "C", NodeID: "n1"})
	w.Begin(segment.Partition{ID: 1, Topic: "t", TopicUUID: [16]byte([]byte("uuid-of-topic-01"))})
	w.Append(batch, 0)
	o, err := w.Finish()
	require.NoError(t, err)
	var data bytes.Buffer
	_, err = data.ReadFrom(o.Body())
	require.NoError(t, err)
	bucket := object.NewMemory()
	require.NoError(t, bucket.Put(t.Context(), objectName, bytes.NewReader(data.Bytes()), o.SizeBytes))
	apply(&metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: objectName, ObjectBytes: uint64(o.SizeBytes), Segments: o.Segments,
	}}})
	return m, bucket, data.Bytes()
}

func newScrubber(t *testing.T, m fakeMetadata, b Bucket, replicas ...LocalReplica) *Scrubber {
	t.Helper()
	s, err := New(Config{
		Metadata: m, Bucket: b, Peers: fakePeers{}, Replicas: func() []LocalReplica { return replicas }, BytesPerSecond: 1 << 20, Interval: time.Hour,
		History: history.Editor{},
		Repair: func(_ context.Context, _ LocalReplica, cause error) error {
			t.Errorf("repaired: %v", cause)
			return nil
		},
		Rewrite: func(context.Context, uint32, string, []*metav1.SegmentEntry) (int, error) { return 0, errLogTruncated },
	})
	require.NoError(t, err)
	return s
}

// errLogTruncated is the error of the default Rewrite function.
var errLogTruncated = errors.New("log is truncated")

// Every kind of corruption is detected in the objects of a shard that this node leads. An unavailable object store does
// not count as corruption.
func TestCorruptObjects(t *testing.T) {
	leader := LocalReplica{Replica: &fakeReplica{leader: true}}
	for name, tc := range map[string]struct {
		modify func(data []byte) []byte
		down   bool
		led    bool
		want   float64
	}{
		"intact":                    {func(b []byte) []byte { return b }, false, true, 0},
		"flipped bit":               {func(b []byte) []byte { b[len(b)/3] ^= 4; return b }, false, true, 1},
		"truncated":                 {func(b []byte) []byte { return b[:len(b)-1] }, false, true, 1},
		"missing":                   {func([]byte) []byte { return nil }, false, true, 1},
		"store unavailable":         {func([]byte) []byte { return nil }, true, true, 0},
		"shard led by another node": {func([]byte) []byte { return nil }, false, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m, b, data := storedTopic(t)
			require.NoError(t, b.Delete(t.Context(), objectName))
			if data := tc.modify(bytes.Clone(data)); data != nil {
				require.NoError(t, b.Put(t.Context(), objectName, bytes.NewReader(data), int64(len(data))))
			}
			b.Before = func(context.Context, string, string) error {
				if tc.down {
					return object.ErrUnavailable
				}
				return nil
			}
			s := newScrubber(t, m, b, leader)
			s.checkObjects(t.Context(), map[uint32]bool{0: tc.led})
			require.InDelta(t, tc.want, testutil.ToFloat64(s.metrics.objects), 0)
		})
	}
}

// A corrupt object is reported until it is restored or no longer needed, even if the node no longer leads the shard.
func TestCorruptObjectsAreRechecked(t *testing.T) {
	for name, fix := range map[string]func(t *testing.T, m fakeMetadata, b *object.Memory, data []byte){
		"restored": func(t *testing.T, _ fakeMetadata, b *object.Memory, data []byte) {
			t.Helper()
			require.NoError(t, b.Put(t.Context(), objectName, bytes.NewReader(data), int64(len(data))))
		},
		"no longer needed": func(t *testing.T, m fakeMetadata, _ *object.Memory, _ []byte) {
			t.Helper()
			res, err := m.state.Apply(m.View().Index()+1, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: []byte("uuid-of-topic-01")}}})
			require.NoError(t, err)
			require.Nil(t, res.GetRejection())
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, b, data := storedTopic(t)
			require.NoError(t, b.Delete(t.Context(), objectName))
			leader := &fakeReplica{leader: true}
			s := newScrubber(t, m, b, LocalReplica{Replica: leader})
			requireCorruptAfter := func(check func(context.Context), want float64) {
				t.Helper()
				check(t.Context())
				require.InDelta(t, want, testutil.ToFloat64(s.metrics.objects), 0)
			}
			requireCorruptAfter(s.round, 1)
			requireCorruptAfter(s.recheckObjects, 1)
			leader.leader = false
			requireCorruptAfter(s.round, 1)
			b.Before = func(context.Context, string, string) error { return object.ErrUnavailable }
			requireCorruptAfter(s.recheckObjects, 1)
			b.Before = nil
			fix(t, m, b, data)
			requireCorruptAfter(s.round, 1)
			requireCorruptAfter(s.recheckObjects, 0)
			require.InDelta(t, 1, testutil.ToFloat64(s.metrics.corrupt.WithLabelValues("object")), 0)
		})
	}
}

// The finding for a restored object is cleared within a minute, without waiting for the next round.
func TestRestoredObjectIsClearedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, b, data := storedTopic(t)
		require.NoError(t, b.Delete(t.Context(), objectName))
		s := newScrubber(t, m, b, LocalReplica{Replica: &fakeReplica{leader: true}})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.Run(ctx) }()
		<-time.After(time.Hour + time.Second)
		synctest.Wait()
		require.InDelta(t, 1, testutil.ToFloat64(s.metrics.objects), 0)
		require.NoError(t, b.Put(t.Context(), objectName, bytes.NewReader(data), int64(len(data))))
		<-time.After(time.Minute)
		synctest.Wait()
		require.InDelta(t, 0, testutil.ToFloat64(s.metrics.objects), 0)
		cancel()
		require.NoError(t, <-done)
		require.InDelta(t, 1, testutil.ToFloat64(s.metrics.rounds), 0)
	})
}

// The number of findings is limited, so an emptied bucket cannot exhaust memory.
func TestCorruptObjectsAreBounded(t *testing.T) {
	m, b, _ := storedTopic(t)
	s := newScrubber(t, m, b)
	for i := range maxCorruptObjects + 10 {
		s.ReportCorrupt(strconv.Itoa(i))
	}
	require.Len(t, s.corruptObjects, maxCorruptObjects)
	for range maxCorruptObjects / maxRecheckedObjects {
		s.recheckObjects(t.Context())
	}
	require.Empty(t, s.corruptObjects, "the manifest lists none of them")
}

// An intact object that does not match the manifest counts as corrupt.
func TestObjectMustMatchManifest(t *testing.T) {
	m, b, _ := storedTopic(t)
	s := newScrubber(t, m, b)
	p, _ := m.View().Partition(1)
	other := p.Segments[0].Ref(1).GetEntry()
	other.EndOffset++
	require.ErrorIs(t, s.checkObject(t.Context(), m.View(), objectName, []*metav1.SegmentEntry{other}), errManifestMismatch)
}

// Gaps are not corruption.
func TestSparseObjectIsIntact(t *testing.T) {
	m, bucket, _ := storedTopic(t)
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for range 10 {
		b.Append(record.Record{Key: []byte("key")})
	}
	batch, err := b.Build()
	require.NoError(t, err)
	batch, err = batch.Filter(func(r record.Record) bool { return r.Offset%3 == 1 })
	require.NoError(t, err)
	w := segment.NewWriter(segment.Source{ClusterID: "C", NodeID: "n1"})
	w.BeginRange(segment.Partition{ID: 1, Mirrored: true}, 0, 30)
	w.Append(batch, 10)
	w.BeginRange(segment.Partition{ID: 2}, 0, 30)
	o, err := w.Finish()
	require.NoError(t, err)
	require.NoError(t, bucket.Put(t.Context(), "C/sparse.seg", o.Body(), o.SizeBytes))
	o.Segments[0].Mirrored = false // the manifest does not keep the flag
	require.NoError(t, newScrubber(t, m, bucket).checkObject(t.Context(), m.View(), "C/sparse.seg", o.Segments))
}

// A corrupt replica is passed to Repair in every round and every recheck until it is rebuilt. Other errors do not
// trigger a repair.
func TestCorruptReplica(t *testing.T) {
	m, b, _ := storedTopic(t)
	r := &fakeReplica{id: "n1/A", err: &raftlog.CorruptError{File: "f", Reason: "r"}}
	var repairs int
	errRejected := errors.New("the others lag behind")
	local := []LocalReplica{{Replica: r}}
	s := newScrubber(t, m, b)
	s.cfg.Repair = func(context.Context, LocalReplica, error) error { repairs++; return errRejected }
	s.cfg.Replicas = func() []LocalReplica { return local }
	s.cfg.Events = new(events.Log)
	s.round(t.Context())
	require.Len(t, s.cfg.Events.Events(), 1)
	require.Contains(t, s.cfg.Events.Events()[0].Message, "Node n1 found that its replica of shard 0 is corrupt")
	s.round(t.Context())
	require.Equal(t, 2, repairs)
	require.InDelta(t, 2, testutil.ToFloat64(s.metrics.corrupt.WithLabelValues("log")), 0)
	s.recheck(t.Context())
	require.Equal(t, 3, repairs)
	require.InDelta(t, 2, testutil.ToFloat64(s.metrics.corrupt.WithLabelValues("log")), 0, "a recheck must not count as a new finding")
	corruption := r.err
	r.err = errors.New("closed")
	s.round(t.Context())
	require.Equal(t, 3, repairs)
	r.err = nil // the corrupt part of the log was truncated
	s.round(t.Context())
	s.recheck(t.Context())
	require.Equal(t, 3, repairs)
	r.err = corruption
	s.round(t.Context())
	require.Equal(t, 4, repairs)
	local = []LocalReplica{{Replica: &fakeReplica{id: "n1/B"}}}
	s.recheck(t.Context())
	require.Equal(t, 4, repairs)
	require.Empty(t, s.replicaErrors, "the replica was rebuilt")
}

// The scrubber obeys its rate limit, and a round stops when its context is done.
func TestRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, b, _ := storedTopic(t)
		s := newScrubber(t, m, b, LocalReplica{Replica: &fakeReplica{bytes: 10 << 20}})
		start := time.Now()
		s.round(t.Context())
		require.GreaterOrEqual(t, time.Since(start), 10*time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.Run(ctx) }()
		<-time.After(time.Hour - 5*time.Second) // ten seconds have already passed since New
		cancel()
		require.NoError(t, <-done)
		require.InDelta(t, 1, testutil.ToFloat64(s.metrics.rounds), 0, "the second round was canceled")
	})
}

func TestScrubberSlowsDownForWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, b, _ := storedTopic(t)
		s := newScrubber(t, m, b, LocalReplica{Replica: &fakeReplica{bytes: 10 << 20}})
		s.cfg.MustSlowDown = func() bool { return true }
		start := time.Now()
		s.round(t.Context())
		require.InDelta(t, 40, time.Since(start).Seconds(), 1)

		<-time.After(2 * s.cfg.Interval)
		start = time.Now()
		s.round(t.Context())
		require.InDelta(t, 10, time.Since(start).Seconds(), 1, "an overdue round runs at the full rate")
	})
}

func TestConfigIsChecked(t *testing.T) {
	_, err := New(Config{})
	require.Error(t, err)
	m, b, _ := storedTopic(t)
	cfg := newScrubber(t, m, b).cfg
	cfg.Interval = 0
	_, err = New(cfg)
	require.ErrorContains(t, err, "Interval")
	cfg.Interval, cfg.BytesPerSecond = time.Hour, -1
	_, err = New(cfg)
	require.ErrorContains(t, err, "BytesPerSecond")
}
