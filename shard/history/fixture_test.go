package history_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/controller"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	grace              = 4 * time.Second
	generationInterval = 2 * time.Second
	// settleTime is enough for every step of a deletion, including a purge and a pass of the audit.
	settleTime = 40 * generationInterval
)

// metadata is a metadata group of one node, which remembers its commands.
type metadata struct {
	t *testing.T

	mu    sync.Mutex
	state *fsm.State
	log   []*metav1.Command
}

func (m *metadata) View() *fsm.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.View()
}

func (m *metadata) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.log = append(m.log, cmd)
	res, err := m.state.Apply(m.state.View().Index()+1, cmd)
	if r := res.GetRejection(); r != nil {
		return nil, &fsm.Rejection{Reason: reason.Reason(r.GetReason()), Message: r.GetMessage()}
	}
	return res, err
}

func (m *metadata) commands() []*metav1.Command {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.log)
}

func (*metadata) Watch() <-chan struct{}               { return nil }
func (*metadata) Changed() <-chan struct{}             { return nil }
func (*metadata) Barrier(ctx context.Context) error    { return ctx.Err() }
func (*metadata) IsLeader() bool                       { return true }
func (*metadata) Leader() (string, bool)               { return "n1", true }
func (*metadata) IncarnationAlive(string, string) bool { return false }
func (*metadata) Fitness(string) fitness.State         { return fitness.State{} }
func (*metadata) Client(string) (nodev1.NodeServiceClient, error) {
	return nil, errors.New("there are no other nodes")
}

// cluster runs the real controller, keeper, merger and backups on one bucket, without shards.
type cluster struct {
	t      *testing.T
	meta   *metadata
	bucket *object.Memory
	// These take effect at the next start.
	pageEntries, batchObjects, maxInFlight, maxMissing, lostPageObjects int
	generationInterval                                                  time.Duration
	// mergerDelay keeps the merger's rounds apart from the keeper's. Otherwise the merger may see a partition between two
	// seals of one round, and merge its small segments. That is safe, but changes the layout that a test expects.
	mergerDelay time.Duration
	// hook sees the requests of the background tasks, and can fail them.
	hook atomic.Pointer[func(op, name string) error]

	registry *prometheus.Registry
	missing  sync.Map // the names that the audit has reported
	stop     func()
}

// newCluster returns a cluster that is not started yet.
func newCluster(t *testing.T, level uint32) *cluster {
	t.Helper()
	c := &cluster{t: t, meta: &metadata{t: t, state: fsm.New()}, bucket: object.NewMemory(), pageEntries: 4, stop: func() {}}
	c.generationInterval, c.mergerDelay = generationInterval, time.Millisecond
	c.bucket.Before = func(ctx context.Context, op, name string) error {
		if hook := c.hook.Load(); hook != nil && ctx.Value(testKey{}) == nil {
			return (*hook)(op, name)
		}
		return nil
	}
	c.do(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1})
	c.do(&metav1.SetFeatureLevel{Level: level})
	t.Cleanup(func() { c.stop() })
	return c
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, fsm.FeatureLevelHistory)
	c.start()
	return c
}

// testKey marks the requests of the test itself, which no fault affects.
type testKey struct{}

func (c *cluster) ctx() context.Context { return context.WithValue(c.t.Context(), testKey{}, true) }

func (c *cluster) do(body proto.Message) *metav1.Result {
	c.t.Helper()
	res, err := c.meta.Propose(c.ctx(), fsm.NewCommand(body))
	require.NoError(c.t, err)
	return res
}

// start starts the background tasks with none of their earlier state, as on a new leader.
func (c *cluster) start() {
	c.t.Helper()
	c.stop()
	c.registry = prometheus.NewRegistry()
	backups, err := recovery.NewCheckpointer(recovery.Config{Metadata: c.meta, Bucket: c.bucket, Grace: time.Second})
	require.NoError(c.t, err)
	policy := merge.Policy{PurgeWithin: 2 * grace, ObjectGrace: grace, MemoryBytes: 16 << 20}
	pages := page.NewCache(c.bucket, nil)
	ctl := controller.New(controller.Config{
		NodeID: "n1", Metadata: c.meta, Gossip: c.meta, Peers: c.meta, Bucket: c.bucket, LastBackup: backups.LastBackup,
		ObjectGrace: grace, GenerationInterval: c.generationInterval, BatchObjects: c.batchObjects, Pages: pages, Registerer: c.registry,
		History: c.newKeeper(policy), PurgeWithin: policy.PurgeWithin,
		OnMissing:   func(name string, _ uint64, _ int64) { c.missing.Store(name, true) },
		UpgradeHeld: func(context.Context) (bool, error) { return true, nil },
	})
	succeed, never := func(context.Context) error { return nil }, func() bool { return false }
	merger := merge.New(merge.Config{
		NodeID: "n1", Metadata: c.meta, Bucket: c.bucket, Policy: policy, BytesPerSecond: 1 << 30, LedShards: func() []uint32 { return []uint32{0} },
		MustYield: never, MustSlowDown: never, CheckStore: func(context.Context) error { return object.ErrUnavailable }, CheckClock: succeed,
		OnCorrupt: func(string) {},
	})
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	for _, run := range []func(context.Context) error{backups.Run, ctl.Run} {
		wg.Go(func() { _ = run(ctx) })
	}
	wg.Go(func() {
		<-time.After(c.mergerDelay)
		_ = merger.Run(ctx)
	})
	c.stop = func() {
		cancel()
		wg.Wait()
		pages.Close()
	}
}

func (c *cluster) newKeeper(policy merge.Policy) *history.Keeper {
	return history.New(history.Config{Editor: c.editor(), Policy: policy, PageEntries: c.pageEntries, MaxInFlight: c.maxInFlight})
}

func (c *cluster) editor() history.Editor { return history.Editor{Metadata: c.meta, Bucket: c.bucket} }

// run lets the background tasks work.
func (c *cluster) run(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// createTopic returns the ids of the new topic's partitions. The topic has no retention unless config sets one.
func (c *cluster) createTopic(name string, partitions uint32, config map[string]string) []uint64 {
	c.t.Helper()
	all := map[string]string{fsm.ConfigRetentionMs: "-1"}
	maps.Copy(all, config)
	c.do(&metav1.CreateTopic{Name: name, Uuid: fmt.Appendf(nil, "%-16s", name), Partitions: partitions, Config: all})
	t, _ := c.meta.View().Topic(name)
	return t.PartitionIDs
}

func (c *cluster) deleteTopic(name string) {
	c.t.Helper()
	c.do(&metav1.DeleteTopic{Name: name, Uuid: fmt.Appendf(nil, "%-16s", name), TimeMs: time.Now().UnixMilli()})
}

func (c *cluster) trim(id uint64, start int64) {
	c.t.Helper()
	c.do(&metav1.TrimPartition{PartitionId: id, LogStartOffset: start, TimeMs: time.Now().UnixMilli()})
}

func (c *cluster) partition(id uint64) *fsm.Partition {
	p, _ := c.meta.View().Partition(id)
	return p
}

// segmentRecords is the number of records in an upload of one partition.
const segmentRecords = 2

func valueAt(id uint64, offset int64) []byte { return fmt.Appendf(nil, "%04d/%06d", id%10000, offset) }

// put writes an object with the records of each partition that start at the given offset. view determines its name.
func (c *cluster) put(view *fsm.View, bases map[uint64]int64) (string, *segment.Object) {
	c.t.Helper()
	name, w := upload.NewObject(view, "n1", 0)
	for _, id := range slices.Sorted(maps.Keys(bases)) {
		b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
		for offset := bases[id]; offset < bases[id]+segmentRecords; offset++ {
			b.Append(record.Record{TimestampMs: offset, Key: valueAt(id, offset), Value: valueAt(id, offset)})
		}
		batch, err := b.Build()
		require.NoError(c.t, err)
		w.Begin(upload.Describe(c.meta.View(), c.partition(id)))
		w.Append(batch, bases[id])
	}
	o, err := w.Finish()
	require.NoError(c.t, err)
	require.NoError(c.t, c.bucket.Put(c.ctx(), name, o.Body(), o.SizeBytes))
	return name, o
}

// upload writes and commits one object with the next records of the partitions.
func (c *cluster) upload(ids ...uint64) string {
	c.t.Helper()
	view, bases := c.meta.View(), make(map[uint64]int64)
	for _, id := range ids {
		bases[id] = c.partition(id).NextBase()
	}
	name, o := c.put(view, bases)
	c.do(&metav1.CommitSegments{
		Object: name, ObjectBytes: uint64(o.SizeBytes), Segments: o.Segments, TimeMs: time.Now().UnixMilli(), CheckedIndex: view.Index(),
	})
	return name
}

// uploadSealed makes 14 uploads, one per second, which are too few for a merge. It waits until all but the last four
// are sealed, and returns their objects.
func (c *cluster) uploadSealed(ids ...uint64) (objects []string) {
	c.t.Helper()
	for range 14 {
		objects = append(objects, c.upload(ids...))
		c.run(time.Second)
	}
	c.run(6 * generationInterval)
	for _, id := range ids {
		require.Equal(c.t, "4 4 2 . . . .", layout(c.partition(id)))
	}
	return objects
}

// layout describes a partition's segments: the number of entries for a reference, and a dot for a segment in memory.
func layout(p *fsm.Partition) string {
	var parts []string
	for i := range p.Segments {
		if p.Segments[i].Sealed() {
			parts = append(parts, fmt.Sprint(p.Segments[i].NumSegments()))
		} else {
			parts = append(parts, ".")
		}
	}
	return strings.Join(parts, " ")
}

// stored returns the objects with records and the copies of pages that are in the bucket.
func (c *cluster) stored() map[string]bool {
	c.t.Helper()
	names := make(map[string]bool)
	require.NoError(c.t, object.Walk(c.ctx(), c.bucket, "C/", func(a object.Attributes) error {
		if _, isPage := page.Of(a.Name); isPage || strings.HasSuffix(a.Name, segment.NameSuffix) {
			names[a.Name] = true
		}
		return nil
	}))
	return names
}

// remove deletes objects behind the cluster's back, and returns a function that restores them.
func (c *cluster) remove(names ...string) (restore func()) {
	c.t.Helper()
	saved := make(map[string][]byte)
	for _, name := range names {
		data, err := object.RangeReader{Getter: c.bucket}.ReadRange(c.ctx(), name, 0, 1<<30)
		require.NoError(c.t, err)
		saved[name] = data
		require.NoError(c.t, c.bucket.Delete(c.ctx(), name))
	}
	return func() {
		for name, data := range saved {
			require.NoError(c.t, c.bucket.Put(c.ctx(), name, bytes.NewReader(data), int64(len(data))))
		}
	}
}

func (c *cluster) plan(auditRequests int) *recovery.Plan {
	c.t.Helper()
	plan, err := recovery.NewPlan(c.ctx(), c.bucket, recovery.Cluster{
		ID: "C", Name: "c", Shards: 1, AuditRequests: auditRequests, BatchObjects: c.batchObjects, MaxMissing: c.maxMissing,
		LostPageObjects: c.lostPageObjects,
	})
	require.NoError(c.t, err)
	return plan
}

// recoverCluster loses the metadata, and continues with what a recovery makes of the bucket.
func (c *cluster) recoverCluster(auditRequests int) *recovery.Plan {
	c.t.Helper()
	c.stop()
	plan := c.plan(auditRequests)
	require.NoError(c.t, plan.Execute(c.ctx(), c.bucket))
	view, _, err := recovery.ClaimNewest(c.ctx(), c.bucket, "C", recovery.Claim{NodeID: "n1", Incarnation: plan.View.RecoveryID()})
	require.NoError(c.t, err)
	c.meta = &metadata{t: c.t, state: restored(c.t, view)}
	c.start()
	return plan
}

// restored returns the state after a snapshot of a view was written and read.
func restored(t *testing.T, view *fsm.View) *fsm.State {
	t.Helper()
	var snapshot bytes.Buffer
	require.NoError(t, fsm.WriteSnapshot(view, &snapshot))
	state := fsm.New()
	require.NoError(t, state.Restore(&snapshot))
	return state
}

// counter returns the sum of a counter's series since the last start.
func (c *cluster) counter(name string) (sum int) {
	c.t.Helper()
	families, err := c.registry.Gather()
	require.NoError(c.t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name {
				sum += int(m.GetCounter().GetValue() + m.GetGauge().GetValue())
			}
		}
	}
	return sum
}
