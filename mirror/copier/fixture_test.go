package copier

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// fixture is a source, a metadata group and a bucket with a mirror named "m". It needs a synctest bubble.
type fixture struct {
	object.Bucket
	options

	t      *testing.T
	server *sourcetest.Server
	logs   *sourcetest.Logs
	dial   func(context.Context, string) (net.Conn, error)
	serial int

	putTime               atomic.Int64
	failPuts, loseResults atomic.Int64 // how many of the next calls fail
	puts, metered         atomic.Int64

	mu      sync.Mutex
	state   *fsm.State
	changed chan struct{}
}

type options struct {
	shards            uint32
	memoryBytes, rate int64
	interval          time.Duration
	connections       int
	keep, withoutIDs  bool
	clusterID         string
	groups            []string
}

func withFixture(t *testing.T, o options, test func(*fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		o.shards, o.clusterID = max(o.shards, 1), cmp.Or(o.clusterID, sourcetest.ClusterID)
		f := &fixture{Bucket: object.NewMemory(), options: o, t: t, server: sourcetest.New(t), state: fsm.New(), changed: make(chan struct{})}
		f.logs, f.dial = sourcetest.NewLogs(f.server), f.server.Dial
		f.server.SetClusterID(o.clusterID)
		f.putTime.Store(int64(50 * time.Millisecond))
		f.mustApply(fsm.NewCommand(&metav1.InitCluster{ClusterId: "c", ClusterName: "c", Shards: o.shards}))
		f.mustApply(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
		var excluded []string
		if len(o.groups) == 0 { // The trims would otherwise wait for the copier of the offsets.
			excluded = []string{".*"}
		}
		f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{
			SourceClusterId: o.clusterID, Spec: &metav1.MirrorSpec{
				Source: []string{sourcetest.Addr}, Topics: []string{".*"}, Groups: o.groups, Keep: o.keep, MaxBytesPerSecond: o.rate,
				IntervalMs: cmp.Or(o.interval, 2*time.Second).Milliseconds(), ExcludeGroups: excluded,
			},
		}}})
		test(f)
	})
}

func (*fixture) Barrier(context.Context) error { return nil }

func (f *fixture) View() *fsm.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state.View()
}

func (f *fixture) Watch() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

func (f *fixture) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	res, err := f.apply(cmd)
	if f.loseResults.Add(-1) >= 0 {
		return nil, context.DeadlineExceeded
	}
	return res, err
}

func (f *fixture) apply(cmd *metav1.Command) (*metav1.Result, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	res, err := f.state.Apply(f.state.View().Index()+1, cmd)
	close(f.changed)
	f.changed = make(chan struct{})
	if r := res.GetRejection(); r != nil {
		return nil, &fsm.Rejection{Message: r.GetMessage()}
	}
	return res, err
}

func (f *fixture) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	f.puts.Add(1)
	fails := f.failPuts.Add(-1) >= 0
	if err := pause.For(ctx, time.Duration(f.putTime.Load())); err != nil || fails {
		return cmp.Or(err, io.ErrClosedPipe)
	}
	return f.Bucket.Put(ctx, name, body, sizeBytes)
}

func (f *fixture) mustApply(cmd *metav1.Command) {
	_, err := f.apply(cmd)
	require.NoError(f.t, err)
}

func (f *fixture) change(c *metav1.ChangeMirror, topics ...string) {
	c.Name, c.Id, c.TimeMs = "m", "id", time.Now().UnixMilli()
	for _, name := range topics {
		c.Topics = append(c.Topics, f.topic(name).UUID[:])
	}
	f.mustApply(fsm.NewCommand(c))
}

func (f *fixture) resume(topic string, skipTo map[int32]int64) {
	f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Resume_{Resume: &metav1.ChangeMirror_Resume{Skip: skipTo != nil, SkipTo: skipTo}}}, topic)
}

// addTopic creates a topic on both sides. The topic named "compacted" has that policy, and all keep their records forever.
func (f *fixture) addTopic(name string, partitions int, configs ...string) {
	f.serial++
	id := [16]byte{1, byte(f.serial), byte(f.serial >> 8)}
	add := &metav1.ChangeMirror_AddTopic{Name: name, Uuid: id[:], Partitions: uint32(partitions), SourceTopicId: id[:]}
	if f.logs.Create(name, id, partitions); f.withoutIDs {
		f.logs.Create(name, [16]byte{}, partitions)
		add.SourceTopicId = nil
	}
	if add.Config = map[string]string{"retention.ms": "-1"}; name == "compacted" {
		add.Config["cleanup.policy"] = "compact"
	}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		add.Config[key] = value
	}
	f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_AddTopic_{AddTopic: add}})
}

func (f *fixture) topic(name string) *fsm.Topic {
	t, ok := f.View().Topic(name)
	require.True(f.t, ok)
	return t
}

func (f *fixture) partition(topic string, number int) *fsm.Partition {
	p, _ := f.View().Partition(f.topic(topic).PartitionIDs[number])
	return p
}

// record returns a record that differs from all earlier ones.
func (f *fixture) record(valueBytes int) record.Record {
	f.serial++
	return record.Record{TimestampMs: 1, Key: fmt.Append(nil, f.serial), Value: make([]byte, valueBytes)}
}

// fill returns an edit that appends batches of one record.
func (f *fixture) fill(batches, valueBytes int) func(*sourcetest.Log) {
	return func(l *sourcetest.Log) {
		for range batches {
			l.Write(-1, f.record(valueBytes))
		}
	}
}

func (f *fixture) write(topic string, batches int) { f.logs.Edit(topic, f.fill(batches, 10)) }

type node struct {
	*Copier

	registry *prometheus.Registry
	deposed  atomic.Bool
	stop     func()
}

// start runs a copier that leads the given shards, or all of them. It must hold no memory after it has stopped.
func (f *fixture) start(shards ...uint32) *node {
	if len(shards) == 0 {
		for i := range f.shards {
			shards = append(shards, i)
		}
	}
	n, pool := &node{registry: prometheus.NewRegistry()}, source.NewPool(source.Dialer{Dial: f.dial})
	n.Copier = New(Config{
		NodeID: "n", Metadata: f, Bucket: f, Sources: pool, MemoryBytes: cmp.Or(f.memoryBytes, 256<<20), MaxBatchBytes: 1 << 20, Registerer: n.registry,
		CountIn:     func(_ uint64, bytes int) { f.metered.Add(int64(bytes)) },
		Connections: func() int { return cmp.Or(f.connections, math.MaxInt) },
		LedShards: func() []uint32 {
			if n.deposed.Load() {
				return nil
			}
			return shards
		},
	})
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan error)
	go func() { done <- n.Run(ctx) }()
	n.stop = sync.OnceFunc(func() {
		cancel()
		defer pool.Close()
		require.NoError(f.t, <-done)
		assert.Zero(f.t, n.metric("memory_bytes"))
		assert.True(f.t, n.memory.free.TryAcquire(n.memory.limit))
	})
	f.t.Cleanup(n.stop)
	return n
}

// metric returns -1 if the metric has no series.
func (n *node) metric(name string) int64 {
	families, _ := n.registry.Gather()
	for _, family := range families {
		if m := family.GetMetric()[0]; family.GetName() == "streamhouse_mirror_"+name {
			return int64(m.GetCounter().GetValue() + m.GetGauge().GetValue())
		}
	}
	return -1
}

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// await returns the virtual time after which a condition holds.
func (f *fixture) await(what string, holds func() bool) time.Duration {
	f.t.Helper()
	start := time.Now()
	for ; !holds(); advance(25 * time.Millisecond) {
		require.Less(f.t, time.Since(start), 2*time.Minute, "waiting for %s", what)
	}
	return time.Since(start)
}

func (f *fixture) sourceLogs(topic string) (logs []sourcetest.Log) {
	f.logs.Edit(topic, func(l *sourcetest.Log) { logs = append(logs, *l) })
	return logs
}

// awaitEnd waits until the copy of a topic ends where the source does.
func (f *fixture) awaitEnd(topic string) time.Duration {
	f.t.Helper()
	logs := f.sourceLogs(topic)
	return f.await("the copy of "+topic, func() bool {
		require.Empty(f.t, f.topic(topic).Mirror.GetMessage())
		for i := range logs {
			if f.partition(topic, i).NextBase() != logs[i].End {
				return false
			}
		}
		return true
	})
}

// awaitCopy is like awaitEnd, and also compares the records.
func (f *fixture) awaitCopy(topic string) time.Duration {
	f.t.Helper()
	took := f.awaitEnd(topic)
	for i, l := range f.sourceLogs(topic) {
		var committed []record.Batch
		aborted := record.NewAbortedSet(l.Aborted)
		for _, b := range l.Batches {
			if !aborted.Covers(b) {
				committed = append(committed, b)
			}
		}
		require.Equal(f.t, dataRecords(f.t, committed, l.Start), dataRecords(f.t, f.stored(f.partition(topic, i)), l.Start))
	}
	return took
}

// stored returns a partition's batches, and checks the end and the data end of each segment.
func (f *fixture) stored(p *fsm.Partition) (all []record.Batch) {
	dataEnd := p.LogStart
	for _, s := range p.Segments {
		data, err := segment.ReadAll(f.t.Context(), object.RangeReader{Getter: f}, s.Ref(p.ID))
		require.NoError(f.t, err)
		batches, err := record.SplitStored(data)
		require.NoError(f.t, err)
		for _, b := range batches {
			if require.True(f.t, s.Transactions.Present || !b.Transactional()); !b.Control() {
				dataEnd = max(dataEnd, b.NextOffset())
			}
		}
		require.Equal(f.t, s.EndOffset, batches[len(batches)-1].NextOffset())
		require.Equal(f.t, dataEnd, max(s.DataEnd(), p.LogStart))
		all = append(all, batches...)
	}
	return all
}

func dataRecords(t *testing.T, batches []record.Batch, from int64) (records []record.Record) {
	t.Helper()
	for _, b := range batches {
		for r, err := range b.All() {
			if require.NoError(t, err); !b.Control() && r.Offset >= from {
				records = append(records, r)
			}
		}
	}
	return records
}

func (f *fixture) awaitFault(topic string, fault metav1.MirrorFault, message string) {
	f.t.Helper()
	f.await(fault.String(), func() bool { return f.topic(topic).Mirror.GetFault() != fsm.FaultNone })
	require.Contains(f.t, f.topic(topic).Mirror.GetMessage(), message)
	require.Equal(f.t, fault, f.topic(topic).Mirror.GetFault())
}
