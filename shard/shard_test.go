package shard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.uber.org/goleak"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pipenet"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/cache"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func TestMain(m *testing.M) {
	registrations = append(registrations, countersRegistration)
	goleak.VerifyTestMain(m)
}

// metadata is a fake metadata group that applies commands without Raft.
type metadata struct {
	mu      sync.Mutex
	state   *fsm.State
	index   uint64
	changed chan struct{} // nil until Watch is called

	unavailable atomic.Bool // makes barriers time out

	// before and after are optional hooks around every command. If before fails, the command is not applied. If after
	// fails, the command is applied but its caller gets the error.
	before, after func(*metav1.Command) error
}

// set modifies the fake while holding its lock.
func (m *metadata) set(change func(*metadata)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(m)
}

var _ Metadata = (*metadata)(nil)

func (m *metadata) View() *fsm.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.View()
}

func (m *metadata) Watch() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	return m.changed
}

func (m *metadata) Barrier(context.Context) error {
	if m.unavailable.Load() {
		return context.DeadlineExceeded
	}
	return nil
}

func (m *metadata) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.before != nil {
		if err := m.before(cmd); err != nil {
			return nil, err
		}
	}
	m.index++
	res, err := m.state.Apply(m.index, cmd)
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
	if m.after != nil {
		err = errors.Join(err, m.after(cmd))
	}
	return res, err
}

// network connects the nodes of all tests without sockets, so that they can run on the virtual clock.
var network pipenet.Network

// node runs a replica of shard 0 with its dependencies. Most tests use a single replica.
type node struct {
	t         *testing.T
	id        string
	peers     map[string]string // Raft addresses by node id
	metadata  *metadata
	bucket    *object.Memory
	blocks    *cache.Cache
	segments  *segment.Reader
	tr        *transport.Transport
	dir       string
	configure func(*Config) // modifies the config at the next start; may be nil

	shard *Shard
	stop  func()
}

// RaftAddr implements transport.Resolver.
func (n *node) RaftAddr(id string) (string, bool) {
	addr, ok := n.peers[id]
	return addr, ok
}

func (n *node) replicaID() string { return n.id + "/A" }

// newNode starts a shard with the given number of partitions of topic "t".
func newNode(t *testing.T, partitions uint32, change func(*Config)) *node {
	t.Helper()
	n := newIdleNode(t, "n1", newMetadata(t, 1, partitions), object.NewMemory(), change)
	n.start()
	require.NoError(t, n.shard.Replica().Bootstrap())
	n.waitLeader()
	return n
}

// newMetadata returns metadata in which topic "t" has the given number of partitions. If partitions is 0, there is no
// topic.
func newMetadata(tb testing.TB, shards, partitions uint32) *metadata {
	tb.Helper()
	m := &metadata{state: fsm.New()}
	m.do(tb, &metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "C1", ClusterName: "c", Shards: shards}}})
	m.do(tb, &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}})
	if partitions > 0 {
		m.do(tb, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: "t", Uuid: []byte("uuid-of-the-topic"[:16]), Partitions: partitions,
		}}})
	}
	return m
}

func (m *metadata) do(tb testing.TB, cmd *metav1.Command) {
	tb.Helper()
	res, err := m.Propose(tb.Context(), cmd)
	require.NoError(tb, err)
	require.Nil(tb, res.GetRejection())
}

// deleteTopic deletes the topic that newMetadata creates.
func (m *metadata) deleteTopic(tb testing.TB) {
	tb.Helper()
	m.do(tb, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: []byte("uuid-of-the-topic"[:16])}}})
}

// newIdleNode creates the files of a replica but does not start it.
func newIdleNode(t *testing.T, id string, m *metadata, bucket *object.Memory, change func(*Config)) *node {
	t.Helper()
	n := &node{t: t, id: id, metadata: m, bucket: bucket, dir: filepath.Join(t.TempDir(), "replica"), configure: change}
	n.blocks = cache.New(object.NewStreamer(n.bucket, object.RetryConfig{Tries: 1}), cache.Config{})
	n.segments = segment.NewReader(n.blocks, 1<<20)
	tr, err := transport.Listen(t.Context(), transport.Config{Listen: network.Listen, Dial: network.Dial, Resolver: n})
	require.NoError(t, err)
	tr.SetClusterID("C1")
	n.tr = tr
	done := make(chan error, 1)
	go func() { done <- tr.Run(context.WithoutCancel(t.Context())) }()
	t.Cleanup(func() {
		n.shutDown()
		require.NoError(t, tr.Close())
		require.NoError(t, <-done)
		require.NoError(t, n.blocks.Close())
	})
	require.NoError(t, replica.Create(n.dir))
	return n
}

func replicaTimeouts(heartbeat time.Duration) replica.Timeouts {
	return replica.Timeouts{Heartbeat: heartbeat, Election: heartbeat, Lease: heartbeat / 2, Commit: 50 * time.Millisecond}
}

func (n *node) start() {
	n.t.Helper()
	cfg := Config{
		ClusterID: "C1", NodeID: n.id,
		Replica: replica.Config{
			Dir: n.dir, Group: transport.Shard(0), ID: n.replicaID(), Addr: n.tr.Addr().String(), Store: replica.WAL,
			Transport: n.tr, Timeouts: replicaTimeouts(300 * time.Millisecond),
			Fatal:  func(err error) { n.t.Errorf("fatal: %v", err) },
			Reopen: func(error) {}, // the host normally reopens the replica; here it is not reopened and keeps lagging
		},
		Metadata: n.metadata, Uploads: n.bucket, Budget: NewBudget(n.t.TempDir(), 1<<40, 0), Metrics: NewMetrics(nil),
		Settings: Settings{UploadBytes: 8 << 10, UploadInterval: 50 * time.Millisecond, CheckpointBytes: 1 << 40, TailBytes: 4 << 10},
	}
	if n.configure != nil {
		n.configure(&cfg)
	}
	s, err := Open(cfg)
	require.NoError(n.t, err)
	ctx, cancel := context.WithCancel(context.WithoutCancel(n.t.Context()))
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	n.shard = s
	n.stop = func() {
		cancel()
		require.NoError(n.t, <-done)
		require.NoError(n.t, s.Close())
	}
}

func (n *node) shutDown() {
	if n.stop != nil {
		n.stop()
		n.stop = nil
	}
}

func (n *node) restart() {
	n.t.Helper()
	n.shutDown()
	n.start()
	n.waitLeader()
}

func (n *node) waitLeader() {
	n.t.Helper()
	require.Eventually(n.t, func() bool { return n.shard.checkLeader() == nil }, 20*time.Second, 5*time.Millisecond)
}

// checkpoint takes a checkpoint that pins pending batches instead of waiting for their upload.
func (n *node) checkpoint() {
	n.t.Helper()
	_, err := n.shard.checkpoint(n.t.Context(), 0)
	require.NoError(n.t, err)
}

// read reads from the replica, or from the object store if the replica no longer has the offset.
func (n *node) read(partition uint64, offset int64) []byte {
	n.t.Helper()
	data, err := n.shard.Read(n.t.Context(), partition, offset, 1000)
	if !errors.Is(err, ErrBelowLocalLogStart) {
		require.NoError(n.t, err)
		return data
	}
	p, ok := n.metadata.View().Partition(partition)
	require.True(n.t, ok)
	ref, ok := p.FindSegment(offset)
	require.True(n.t, ok, "partition %d: offset %d is neither in the replica nor in the manifest, which ends at %d", partition, offset, p.UploadedEnd)
	data, err = n.segments.Read(n.t.Context(), ref.Ref(p.ID), offset, 1000)
	require.NoError(n.t, err)
	return data
}

func (n *node) waitUploaded() {
	n.t.Helper()
	require.Eventually(n.t, func() bool { return n.shard.PendingBytes() == 0 }, 20*time.Second, 5*time.Millisecond)
}

// values holds the expected record values of a partition, in offset order.
type values []string

// requireLog checks the records of a partition from the given offset to its end.
func (n *node) requireLog(partition uint64, from int64, want values) {
	n.t.Helper()
	require.EqualValues(n.t, len(want), n.shard.HighWatermark(partition))
	for offset := from; offset < int64(len(want)); {
		data := n.read(partition, offset)
		if shared, ok := n.shard.ReadShared(partition, offset, len(data)); ok {
			require.Equal(n.t, data, slices.Concat(shared.Parts...), "ReadShared must return the same bytes as Read")
			require.Equal(n.t, []int{len(data), record.CountRecords(data)}, []int{shared.Bytes, shared.Records})
		}
		batches, err := record.Split(data)
		require.NoError(n.t, err)
		require.NotEmpty(n.t, batches, "partition %d at %d", partition, offset)
		require.LessOrEqual(n.t, batches[0].BaseOffset(), offset)
		for _, b := range batches {
			for r, err := range b.All() {
				require.NoError(n.t, err)
				require.Equal(n.t, want[r.Offset], string(r.Value), "partition %d at %d, read from %d", partition, r.Offset, offset)
			}
			offset = b.NextOffset()
		}
	}
}

// writer is an idempotent producer that sometimes resends a batch and sometimes skips sequence numbers.
type writer struct {
	id   int64
	next map[uint64]int32
	sent map[uint64][]AppendBatch
}

// Reads return exactly the stored records. The test writes entries of several batches, including duplicates and
// sequence gaps. It interleaves the writes with checkpoints, uploads, restarts and reads from random offsets.
func TestReadsMatchRandomWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const partitions = 3
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		rnd := rand.New(rand.NewPCG(seed, 0))
		n := newNode(t, partitions, nil)
		writers := []*writer{
			{id: 1, next: map[uint64]int32{}, sent: map[uint64][]AppendBatch{}},
			{id: 2, next: map[uint64]int32{}, sent: map[uint64][]AppendBatch{}},
		}
		logs := map[uint64]values{}
		appendSome := func() {
			var batches []AppendBatch
			var expect []func(AppendResult)
			for range 1 + rnd.IntN(12) {
				w, p := writers[rnd.IntN(2)], uint64(1+rnd.IntN(partitions))
				switch roll := rnd.IntN(10); {
				case roll < 2 && len(w.sent[p]) > 0: // a response was lost
					batches = append(batches, w.sent[p][len(w.sent[p])-1])
					expect = append(expect, func(r AppendResult) { require.True(t, r.Duplicate) })
				case roll < 3 && len(w.sent[p]) > 0:
					seq := w.next[p] + 7
					batches = append(batches, AppendBatch{PartitionID: p, Topic: "t", Data: buildBatch(t, batchConfig{n: 1, id: w.id, seq: seq})})
					expect = append(expect, func(r AppendResult) {
						require.Equal(t, reason.OutOfOrderSequence, r.Reason)
					})
				default:
					records := 1 + rnd.IntN(5)
					// Large values create index points, which must not fall in the middle of an entry.
					value := fmt.Sprintf("%d/%d/%d/", w.id, p, w.next[p]) + strings.Repeat("x", rnd.IntN(2)*20<<10)
					b := AppendBatch{PartitionID: p, Topic: "t", Data: buildBatch(t, batchConfig{n: records, id: w.id, seq: w.next[p], value: value})}
					w.next[p] += int32(records)
					w.sent[p] = append(w.sent[p], b)
					batches = append(batches, b)
					base := int64(len(logs[p]))
					for i := range records {
						logs[p] = append(logs[p], fmt.Sprint(value, i))
					}
					expect = append(expect, func(r AppendResult) { require.Equal(t, AppendResult{BaseOffset: base}, r) })
				}
			}
			results, err := n.shard.Append(t.Context(), batches, false)
			require.NoError(t, err)
			for i, check := range expect {
				check(results[i])
			}
		}
		readSome := func() {
			p := uint64(1 + rnd.IntN(partitions))
			if end := len(logs[p]); end > 0 {
				n.requireLog(p, int64(rnd.IntN(end)), logs[p])
			}
		}
		for range 300 {
			switch roll := rnd.IntN(40); {
			case roll == 0:
				n.restart()
			case roll < 3:
				n.checkpoint()
			case roll == 3:
				n.waitUploaded()
			case roll < 15:
				readSome()
			default:
				appendSome()
			}
		}
		for p := range uint64(partitions) {
			n.requireLog(p+1, 0, logs[p+1])
		}
		n.waitUploaded()
		n.checkpoint()
		n.restart()
		for p := range uint64(partitions) {
			n.requireLog(p+1, 0, logs[p+1])
			part, _ := n.metadata.View().Partition(p + 1)
			require.EqualValues(t, len(logs[p+1]), part.UploadedEnd)
		}
	})
}

// A new leader uploads the previous leader's records immediately, because a write with acks=durable may be waiting for
// them.
func TestNewLeaderUploadsInheritedRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		for _, durable := range []bool{true, false} { // the durable write completes the new leader's initial upload
			n.write(1, 1, "a", durable)
		}
		s := n.shard // the last poll may still run after Never returns
		require.Never(t, func() bool { return s.PendingBytes() == 0 }, 4*uploadTick, uploadTick, "the backlog is too small and too new to be uploaded")
		n.restart()
		n.waitUploaded()
	})
}

// The span of an upload links to the requests that wait for it.
func TestUploadLinksToWaitingRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
		n := newNode(t, 1, func(c *Config) { c.TracerProvider = provider })
		var want []string
		for range 3 {
			ctx, span := provider.Tracer("test").Start(t.Context(), "produce")
			_, err := n.shard.Append(ctx, []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(t, 1, "a")}}, true)
			require.NoError(t, err)
			span.End()
			want = append(want, span.SpanContext().TraceID().String())
		}
		links := func() (linked []string) {
			for _, span := range spans.Ended() {
				for _, l := range span.Links() {
					linked = append(linked, l.SpanContext.TraceID().String())
				}
			}
			return linked
		}
		require.Eventually(t, func() bool { return len(links()) >= len(want)-1 }, 10*time.Second, uploadTick/5)
		for _, linked := range links() {
			require.Contains(t, want, linked)
		}
	})
}

// An append with acks=durable returns only after its batch is uploaded, whether the batch is new, a duplicate, or a
// duplicate whose offset is no longer known.
func TestDurableAppend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		write := func(seq int32, durable bool) AppendResult {
			t.Helper()
			b := AppendBatch{PartitionID: 1, Topic: "t", Data: buildBatch(t, batchConfig{n: 1, id: 1, seq: seq})}
			results, err := n.shard.Append(t.Context(), []AppendBatch{b}, durable)
			require.NoError(t, err)
			return results[0]
		}
		requireUploaded := func() {
			t.Helper()
			require.Zero(t, n.shard.PendingBytes())
			p, _ := n.metadata.View().Partition(1)
			require.Equal(t, n.shard.HighWatermark(1), p.UploadedEnd)
		}
		write(0, true) // completes the new leader's initial upload
		requireUploaded()
		for seq := range int32(rememberedBatches + 1) {
			require.Equal(t, reason.None, write(1+seq, false).Reason)
		}
		require.Positive(t, n.shard.PendingBytes())
		require.Equal(t, reason.DuplicateSequence, write(1, true).Reason)
		requireUploaded()
		write(rememberedBatches+2, false)
		require.Positive(t, n.shard.PendingBytes())
		require.True(t, write(rememberedBatches+2, true).Duplicate)
		requireUploaded()
	})
}

// Batches that are in flight concurrently are stored in the order in which their appends started.
func TestConcurrentAppendsAreOrdered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		want := values{}
		var wg sync.WaitGroup
		for i := range 200 {
			value := fmt.Sprintf("%d/", i)
			want = append(want, value+"0")
			b := AppendBatch{PartitionID: 1, Topic: "t", Data: buildBatch(t, batchConfig{n: 1, id: 1, seq: int32(i), value: value})}
			wait, err := n.shard.BeginAppend(t.Context(), []AppendBatch{b}, false)
			require.NoError(t, err)
			wg.Go(func() {
				results, err := wait(t.Context())
				if err != nil || results[0].BaseOffset != int64(i) {
					t.Errorf("batch %d: %+v, %v", i, results, err)
				}
			})
		}
		wg.Wait()
		n.requireLog(1, 0, want)
	})
}

// If a caller cancels before its batch is proposed, nothing is written.
func TestWithdrawnAppend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := n.shard.Append(ctx, []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(t, 1, "a")}}, false)
		require.ErrorIs(t, err, context.Canceled)
		maybeWritten := errors.Is(err, ErrUnknownOutcome)
		n.write(1, 1, "b", false)
		if !maybeWritten {
			n.requireLog(1, 0, values{"b0"})
		}
	})
}

func TestClosedShardRejectsRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		s := n.shard
		n.shutDown()
		_, err := s.Append(t.Context(), []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(t, 1, "a")}}, false)
		require.Error(t, err)
		require.ErrorIs(t, s.WaitBounds(t.Context(), 1, func(b Bounds) bool { return b.HighWatermark >= 1 }), ErrClosed)
	})
}

// Committed records and consumer groups, with their offsets and members, survive a restart from the log or from a
// snapshot.
func TestRestartKeepsRecordsAndGroups(t *testing.T) {
	t.Parallel()
	for name, checkpoint := range map[string]bool{"from the log": false, "from a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 2, uploadOnDemand)
				n.write(1, 1, "u", true) // completes the new leader's initial upload
				b := AppendBatch{PartitionID: 1, Topic: "t", Data: buildBatch(t, batchConfig{n: 2, id: 1, value: "v"})}
				_, err := n.shard.Append(t.Context(), []AppendBatch{b}, false)
				require.NoError(t, err)
				require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: 1, Offset: 2, Metadata: "m"}}))
				n.run(heartbeat("members", "a", 0, 1))
				n.run(heartbeat("members", "b", 0, 1))
				before, err := n.shard.groups.Groups(t.Context(), []string{"members", "nope"})
				require.NoError(t, err)
				require.Len(t, before, 1)
				if checkpoint {
					n.checkpoint()
				}
				n.restart()
				n.requireLog(1, 0, values{"u0", "v0", "v1"})
				after, err := n.shard.groups.Groups(t.Context(), []string{"members"})
				require.NoError(t, err)
				require.Equal(t, before, after)
				require.Equal(t, []uint64{1}, n.run(heartbeat("members", "a", 1, 2, 1, 2)).Assigned)
				offsets, err := n.shard.groups.Offsets(t.Context(), "g", nil)
				require.NoError(t, err)
				require.Equal(t, []group.Offset{{PartitionID: 1, Offset: 2, Metadata: "m"}}, offsets)
				results, err := n.shard.Append(t.Context(), []AppendBatch{b}, false)
				require.NoError(t, err)
				require.Equal(t, []AppendResult{{BaseOffset: 1, Duplicate: true}}, results)
			})
		})
	}
}

// Batches that were evicted from the tail are read from the log.
func TestReadEvictedBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { c.UploadInterval, c.UploadBytes, c.TailBytes = time.Hour, 1<<30, 0 })
		var want values
		for i := range 500 {
			n.write(1, 1, fmt.Sprintf("%d/", i), false)
			want = append(want, fmt.Sprintf("%d/0", i))
		}
		for _, from := range []int64{0, 1, 63, 64, 65, 400, 499} {
			n.requireLog(1, from, want)
		}
		_, err := n.shard.Read(t.Context(), 1, 501, 100)
		require.ErrorIs(t, err, ErrBehind)
		data, err := n.shard.Read(t.Context(), 1, 500, 100)
		require.NoError(t, err)
		require.Empty(t, data)
		require.Equal(t, []uint64{1}, slices.Collect(maps.Keys(n.shard.fsm.local.index)))
	})
}

// A read stops scanning soon after the partition's last batch, regardless of how much other partitions have written
// since.
func TestReadIdlePartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, func(c *Config) { c.UploadInterval, c.UploadBytes, c.TailBytes = time.Hour, 1<<30, 0 })
		for i := range 2 * pointEntries {
			id := uint64(min(i, 1) + 1) // one batch for the first partition
			n.write(id, 1, "x", false)
		}
		n.shard.fsm.mu.RLock()
		from, found := n.shard.fsm.cursorLocked(1, 0, n.shard.replica.FirstIndex())
		l := n.shard.fsm.local
		n.shard.fsm.mu.RUnlock()
		require.True(t, found)
		batches, err := n.shard.readLog(t.Context(), logRange{local: l, to: math.MaxInt64}, 1, from, 0, 1<<20)
		require.NoError(t, err, "a scan to the end of the log would fail")
		require.Len(t, batches, 1)
	})
}

// uploadOnDemand configures a shard to upload only for acks=durable, or when a new leader inherits pending records.
func uploadOnDemand(c *Config) { c.UploadInterval, c.UploadBytes = time.Hour, 1<<30 }

// write appends one batch with the given number of records to a partition.
func (n *node) write(partition uint64, records int, value string, durable bool) {
	n.t.Helper()
	_, err := n.shard.Append(n.t.Context(), []AppendBatch{{PartitionID: partition, Topic: "t", Data: plainBatch(n.t, records, value)}}, durable)
	require.NoError(n.t, err)
}

// objects returns the names of all objects in the bucket.
func (n *node) objects() []string {
	n.t.Helper()
	var names []string
	require.NoError(n.t, object.Walk(n.t.Context(), n.bucket, "", func(a object.Attributes) error {
		names = append(names, a.Name)
		return nil
	}))
	return names
}
