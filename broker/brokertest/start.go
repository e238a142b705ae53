package brokertest

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/object"
)

// never is longer than any test, also on a virtual clock.
const never = 10_000 * time.Hour

// start runs a shard with an empty log until the test ends. It opens no socket and waits for no timer, so it also works
// under testing/synctest, without advancing the clock. If view is not nil, the shard starts from that metadata.
func (c *Cluster) start(t *testing.T, number uint32, view *fsm.View) {
	t.Helper()
	s, dir := c.Shards[number], logDir(t)
	s.meta = &shardMetadata{source: c.Meta, pinned: view, changed: make(chan struct{}), ready: make(chan struct{}), finishes: make(chan *metav1.Command)}
	tr, err := transport.Listen(t.Context(), transport.Config{
		Resolver: noPeers{}, Listen: func(context.Context, string) (net.Listener, error) { return bufconn.Listen(1), nil },
	})
	require.NoError(t, err)
	require.NoError(t, replica.Create(dir))
	opened, err := shard.Open(shard.Config{
		Shard: number, ClusterID: "c1", NodeID: "n1", Metadata: s.meta, Uploads: stalledBucket{object.NewMemory()}, Leaders: leaders{c},
		Replica: replica.Config{
			Dir: dir, Group: transport.Shard(number), ID: "n1/r", Addr: "n1:7000", Transport: tr,
			Timeouts: replica.Timeouts{Heartbeat: never, Election: never, Lease: never, Commit: never},
			Fatal:    func(err error) { t.Errorf("shard %d failed: %v", number, err) },
		},
		Budget: shard.NewBudget(dir, 1<<40, 0), Metrics: shard.NewMetrics(nil), Queues: &c.queues,
		Settings: shard.Settings{
			UploadBytes: 1, UploadInterval: never, CheckpointBytes: 1, TailBytes: 1 << 30, GroupInitialDelay: classic.DefaultInitialDelay,
			UndeleteWindow: time.Hour,
		},
	})
	require.NoError(t, err)
	opened.SetLogLimits(1<<40, 0) // CheckpointBytes has only selected the smallest WAL segments
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	done := make(chan error)
	go func() { done <- opened.Run(ctx) }()
	s.Shard, s.stop = opened, sync.OnceFunc(func() {
		s.writes.Wait()
		cancel()
		require.NoError(t, errors.Join(<-done, opened.Close(), tr.Close()))
	})
	t.Cleanup(s.stop)

	require.NoError(t, opened.Replica().Bootstrap())
	receive(t, s.meta.ready, "the election")
	s.meta.pin(nil)
}

// receive returns the next value of a channel, and fails the test instead of hanging.
func receive[T any](t *testing.T, ch <-chan T, what string) (v T) {
	t.Helper()
	select {
	case v = <-ch:
	case <-time.After(time.Minute):
		t.Fatalf("timed out waiting for %s", what)
	}
	return v
}

// logDir returns a temporary directory. It prefers memory, because the tests start hundreds of shards and would mostly
// wait for fsync.
func logDir(t *testing.T) string {
	t.Helper()
	const memory = "/dev/shm"
	if space, err := disk.StatSpace(memory); err != nil || space.Free < 2<<30 {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "brokertest") //nolint:usetesting // t.TempDir cannot select the file system
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return filepath.Join(dir, "replica")
}

// noPeers is the transport.Resolver of a single voter.
type noPeers struct{}

func (noPeers) RaftAddr(string) (string, bool) { return "", false }

// stalledBucket completes no upload, because the tests decide with Cluster.Upload where the segments end.
type stalledBucket struct{ object.Getter }

func (stalledBucket) Put(ctx context.Context, _ string, _ io.ReadSeeker, _ int64) error {
	<-ctx.Done()
	return ctx.Err()
}

// shardMetadata implements shard.Metadata. The faults of Metadata do not affect it, and it applies no proposal, so that
// a shard's background tasks never change what a test observes.
type shardMetadata struct {
	source    *Metadata
	ready     chan struct{} // closed at the first Watch, which a leader calls once it serves requests
	readyOnce sync.Once
	finishes  chan *metav1.Command // passes the proposals of FinishMove to Cluster.Fence

	mu      sync.Mutex
	pinned  *fsm.View // if set, replaces the latest view
	changed chan struct{}
}

func (m *shardMetadata) View() *fsm.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pinned != nil {
		return m.pinned
	}
	return m.source.latest()
}

// pin keeps the shard at a view, or at the latest one if view is nil, and wakes its watchers.
func (m *shardMetadata) pin(view *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.changed)
	m.pinned, m.changed = view, make(chan struct{})
}

func (m *shardMetadata) Watch() <-chan struct{} {
	m.readyOnce.Do(func() { close(m.ready) })
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

func (m *shardMetadata) Barrier(context.Context) error {
	if len(m.View().Mirrors()) > 0 {
		m.pin(nil) // see CopySegment
	}
	return nil
}

func (m *shardMetadata) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	// A redrive waits for its start offset to be saved. Only a recovery would use it, so the metadata stays unchanged.
	if batch := cmd.GetBatch().GetCommands(); cmd.GetSaveShareOffsets() != nil || len(batch) > 0 && batch[0].GetSaveShareOffsets() != nil {
		return &metav1.Result{}, nil
	}
	if cmd.GetFinishMove() != nil {
		select {
		case m.finishes <- cmd:
		case <-ctx.Done():
		}
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// leaders implements shard.Leaders. It connects the shards without faults.
type leaders struct{ *Cluster }

func (l leaders) RunTransaction(ctx context.Context, number uint32, r shard.TransactionRequest) (txn.Result, error) {
	if strings.HasPrefix(r.ID, scriptPrefix) { // the coordinator would have the transaction aborted as an orphan
		return txn.Result{}, nil
	}
	return l.Shards[number].RunTransaction(ctx, r)
}

func (l leaders) WriteMarker(ctx context.Context, number uint32, m txn.Marker) error {
	return l.Shards[number].WriteMarker(ctx, m)
}

func (l leaders) AwaitTransactions(ctx context.Context, number uint32, stage shard.Stage, id string) error {
	return l.Shards[number].AwaitTransactions(ctx, stage, id)
}

func (l leaders) HandOver(ctx context.Context, number uint32, entry []byte) (uint64, error) {
	if !l.fencing.Load() { // the test has opened this move only in the metadata
		<-ctx.Done()
		return 0, ctx.Err()
	}
	return l.Shards[number].HandOver(ctx, entry)
}
