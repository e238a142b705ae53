package merge

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

var defaultPolicy = Policy{PurgeWithin: 24 * time.Hour, ObjectGrace: time.Hour, MemoryBytes: 256 << 20}

// metadata runs the real state machine without Raft.
type metadata struct {
	mu    sync.Mutex
	state *fsm.State
}

func (m *metadata) View() *fsm.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.View()
}

func (*metadata) Barrier(context.Context) error { return nil }

func (m *metadata) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	res, err := m.state.Apply(m.state.View().Index()+1, cmd)
	if r := res.GetRejection(); r != nil {
		return nil, &fsm.Rejection{Message: r.GetMessage()}
	}
	return res, err
}

// bucket counts requests, and lets a test intercept them.
type bucket struct {
	object.Bucket

	mu                  sync.Mutex
	gets, puts, written int64
	beforeGet           func(name string) error
	afterPut            func() error
}

func (b *bucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.gets++
	if b.beforeGet != nil {
		if err := b.beforeGet(name); err != nil {
			return nil, err
		}
	}
	return b.Bucket.Get(ctx, name, offset, length)
}

// check fails if beforeGet rejects an object that no job uses.
func (b *bucket) check(context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.beforeGet == nil {
		return nil
	}
	return b.beforeGet("cluster.json")
}

func (b *bucket) Put(ctx context.Context, name string, body io.ReadSeeker, size int64) error {
	b.puts, b.written = b.puts+1, b.written+size
	if err := b.Bucket.Put(ctx, name, body, size); err != nil || b.afterPut == nil {
		return err
	}
	return b.afterPut()
}

// fixture is a cluster with one shard. It must run in a synctest bubble.
type fixture struct {
	t       *testing.T
	meta    *metadata
	store   object.Bucket
	bucket  *bucket // the store as the mergers see it
	merger  *Merger
	corrupt []string
	codec   record.Compression
	// skew is added to the time in the name of an uploaded object.
	skew time.Duration
	// written holds every record that was uploaded, by partition id and offset.
	written map[uint64][]record.Record
}

func newFixture(t *testing.T, policy Policy) *fixture {
	t.Helper()
	return newFixtureAtLevel(t, policy, fsm.FeatureLevelMerges)
}

func newFixtureAtLevel(t *testing.T, policy Policy, featureLevel uint32) *fixture {
	t.Helper()
	f := &fixture{t: t, meta: &metadata{state: fsm.New()}, store: object.NewMemory(), written: make(map[uint64][]record.Record)}
	f.bucket = &bucket{Bucket: f.store}
	f.propose(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "c", ClusterName: "c", Shards: 1}}})
	f.propose(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: featureLevel}}})
	f.merger = f.newMerger(policy)
	return f
}

func (f *fixture) newMerger(policy Policy) *Merger {
	m := New(Config{
		NodeID: "n", Metadata: f.meta, Bucket: f.bucket, Policy: policy, BytesPerSecond: 32 << 20,
		LedShards: func() []uint32 { return []uint32{0} }, MustYield: func() bool { return false }, MustSlowDown: func() bool { return false },
		CheckClock: func(context.Context) error { return nil },
		CheckStore: f.bucket.check,
		OnCorrupt:  func(name string) { f.corrupt = append(f.corrupt, name) },
	})
	f.t.Cleanup(m.endPass)
	return m
}

func (f *fixture) propose(cmd *metav1.Command) {
	f.t.Helper()
	_, err := f.meta.Propose(f.t.Context(), cmd)
	require.NoError(f.t, err)
}

// createTopic creates a topic with configs that are given as keys and values, and returns its partition ids.
func (f *fixture) createTopic(name string, partitions int32, config ...string) []uint64 {
	f.t.Helper()
	f.propose(fsm.NewCommand(&metav1.CreateTopic{Name: name, Uuid: []byte{byte(f.meta.View().Index()), 1, 15: 0}, Partitions: uint32(partitions), Config: pairs(config), TimeMs: 1}))
	t, _ := f.meta.View().Topic(name)
	return t.PartitionIDs
}

func (f *fixture) alterTopic(name string, config ...string) {
	f.t.Helper()
	f.propose(fsm.NewCommand(&metav1.AlterTopic{Name: name, SetConfig: pairs(config)}))
}

func pairs(list []string) map[string]string {
	m := make(map[string]string)
	for pair := range slices.Chunk(list, 2) {
		m[pair[0]] = pair[1]
	}
	return m
}

func (f *fixture) partition(id uint64) *fsm.Partition {
	p, _ := f.meta.View().Partition(id)
	return p
}

func (f *fixture) trim(id uint64, offset int64) {
	f.propose(&metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{
		PartitionId: id, LogStartOffset: offset, TimeMs: time.Now().UnixMilli(),
	}}})
}

// expireTombstones does what the controller does once delete.retention.ms has passed.
func (f *fixture) expireTombstones(id uint64) {
	f.propose(&metav1.Command{Command: &metav1.Command_ExpireTombstones{ExpireTombstones: &metav1.ExpireTombstones{
		PartitionId: id, EndOffset: f.partition(id).Tombstones.End,
	}}})
}

// batches holds the batches of an upload by partition id.
type batches map[uint64][][]record.Record

// upload uploads one object, and returns its name.
func (f *fixture) upload(all batches) string {
	f.t.Helper()
	view := f.meta.View()
	_, w := upload.NewObject(view, "n", 0)
	name := segment.Name("c", 0, 0, ulid.MustNewDefault(time.Now().Add(f.skew)))
	for _, id := range slices.Sorted(maps.Keys(all)) {
		w.Begin(upload.Describe(view, f.partition(id)))
		for _, records := range all[id] {
			base, builder := int64(len(f.written[id])), record.NewBuilder(record.BuilderConfig{Compression: f.codec, ProducerID: -1})
			for i, r := range records {
				r.Offset, r.TimestampMs = base+int64(i), time.Now().UnixMilli()
				builder.Append(r)
				f.written[id] = append(f.written[id], r)
			}
			b, err := builder.Build()
			require.NoError(f.t, err)
			w.Append(b, base)
		}
	}
	obj, err := w.Finish()
	require.NoError(f.t, err)
	require.NoError(f.t, f.store.Put(f.t.Context(), name, obj.Body(), obj.SizeBytes))
	f.propose(&metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: name, ObjectBytes: uint64(obj.SizeBytes), Segments: obj.Segments,
	}}})
	return name
}

// keyed returns one batch with the records "key=value". A key alone is a tombstone, and "=value" has no key.
func keyed(list ...string) [][]record.Record {
	var records []record.Record
	for _, s := range list {
		key, value, hasValue := bytes.Cut([]byte(s), []byte("="))
		r := record.Record{Key: key, Value: value}
		if len(key) == 0 {
			r.Key = nil
		}
		if !hasValue {
			r.Value = nil
		}
		records = append(records, r)
	}
	return [][]record.Record{records}
}

// sized returns one batch with n records of the given size.
func sized(n, size int) [][]record.Record {
	return [][]record.Record{slices.Repeat([]record.Record{{Value: make([]byte, size)}}, n)}
}

// stored returns the records in the listed segments of a partition, including those below its log start offset.
func (f *fixture) stored(id uint64) (records []record.Record) {
	f.t.Helper()
	for _, s := range f.partition(id).Segments {
		data, err := segment.ReadAll(f.t.Context(), object.RangeReader{Getter: f.store}, s.Ref(id))
		require.NoError(f.t, err)
		all, err := record.SplitStored(data)
		require.NoError(f.t, err)
		for _, b := range all {
			for r, err := range b.All() {
				if err != nil {
					require.NoError(f.t, err)
				}
				records = append(records, r)
			}
		}
	}
	return records
}

// contents returns the stored records of a partition as "offset:key=value".
func (f *fixture) contents(id uint64) (list []string) {
	for _, r := range f.stored(id) {
		s := fmt.Sprintf("%d:%s", r.Offset, r.Key)
		if r.Value != nil {
			s += "=" + string(r.Value)
		}
		list = append(list, s)
	}
	return list
}

func (f *fixture) advance(d time.Duration) { require.NoError(f.t, pause.For(f.t.Context(), d)) }

// survey plans with a full survey, however recent the last one is.
func (m *Merger) survey(view *fsm.View) []*Shard {
	m.nextSurveyAt = time.Time{}
	return m.plan(view)
}

// step runs one job, and reports whether there was one.
func (f *fixture) step(m *Merger) bool {
	view := f.meta.View()
	return m.runNext(f.t.Context(), view, m.survey(view))
}

// drain runs jobs until none is due.
func (f *fixture) drain() {
	f.t.Helper()
	for jobs := 0; f.step(f.merger); jobs++ {
		require.Less(f.t, jobs, 5000, "the merger never finishes")
	}
	require.NoError(f.t, f.meta.View().Check())
}

func (f *fixture) survey() *Shard {
	return f.merger.cfg.Policy.Survey(f.meta.View(), time.Now(), Scope{})[0]
}
