package shard

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const fullUploadBytes = 1000

// gatedNode is a node whose PUT requests wait until the test ends them. They are numbered from 0.
type gatedNode struct {
	*node
	Uploader

	connections, inFlight atomic.Int64
	opened                chan struct{}
	written               values // the records of partition 1

	mu   sync.Mutex
	puts []chan error
}

func memoryFor(uploads int64) UploadMemory {
	return NewUploadMemory(Settings{UploadBytes: fullUploadBytes, UploadMemoryBytes: uploads * fullUploadBytes})
}

func newGatedNode(t *testing.T, memory UploadMemory) *gatedNode {
	t.Helper()
	g := &gatedNode{opened: make(chan struct{})}
	g.connections.Store(4)
	g.node = newNode(t, 2, func(c *Config) {
		g.Uploader, c.Uploads = c.Uploads, g
		c.UploadBytes, c.UploadMemory, c.UploadConnections = fullUploadBytes, memory, func() int { return int(g.connections.Load()) }
	})
	return g
}

func (g *gatedNode) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	g.inFlight.Add(1)
	defer g.inFlight.Add(-1)
	result := make(chan error, 1)
	g.mu.Lock()
	g.puts = append(g.puts, result)
	g.mu.Unlock()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-g.opened:
	case err := <-result:
		if err != nil {
			return err
		}
	}
	return g.Uploader.Put(ctx, name, body, sizeBytes)
}

// idle lets the uploader do all that it can, including one backoff.
func (g *gatedNode) idle() { require.NoError(g.t, pause.For(g.t.Context(), time.Second)) }

// fill writes records of which each fills an upload.
func (g *gatedNode) fill(records int) {
	for range records {
		value := fmt.Sprint(len(g.written), strings.Repeat("x", fullUploadBytes))
		g.write(1, 1, value, false)
		g.written = append(g.written, value+"0")
		g.idle()
	}
}

func (g *gatedNode) end(put int, err error) {
	g.mu.Lock()
	g.puts[put] <- err
	g.mu.Unlock()
	g.idle()
}

func (g *gatedNode) requireProgress(inFlight, manifestEnd int64) {
	g.t.Helper()
	p, _ := g.metadata.View().Partition(1)
	require.Equal(g.t, inFlight, g.inFlight.Load(), "requests in flight")
	require.Equal(g.t, manifestEnd, p.UploadedEnd, "end of the manifest")
}

// finish lets all requests pass, and checks the uploaded records.
func (g *gatedNode) finish() {
	g.t.Helper()
	close(g.opened)
	g.waitUploaded()
	g.requireUploaded(1, g.written)
}

// The shard tells the scheduler about its commits, waits for it, and lets it know when a client waits for an upload.
func TestUploadsYieldToSlowCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := upload.NewScheduler(0, nil)
		n := newNode(t, 2, func(c *Config) { c.Scheduler, c.UploadBytes = s, fullUploadBytes })
		wait := func() { require.NoError(t, pause.For(t.Context(), time.Second)) }
		for range 2 { // Without these commits, the scheduler would take the slow ones for usual.
			wait()
			n.write(1, 1, "a", false)
		}
		for range 2 {
			go func() {
				_ = s.Put(t.Context(), upload.Request{}, func(ctx context.Context) error { return pause.For(ctx, time.Hour) })
			}()
			wait()
			s.ObserveCommit(0, time.Second)
		}
		require.True(t, s.Yielding())
		before := n.objects()
		n.write(1, 1, strings.Repeat("x", fullUploadBytes), false)
		wait()
		require.Equal(t, before, n.objects())
		start := time.Now()
		n.write(1, 1, "b", true)
		require.Less(t, time.Since(start), time.Second)
	})
}

func TestParallelUploadsAreCommittedInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGatedNode(t, memoryFor(8))
		g.fill(4)
		require.False(t, g.shard.UploadsLag())
		g.fill(2)
		require.True(t, g.shard.UploadsLag())
		g.requireProgress(4, 0)
		g.end(2, nil)
		stored, err := g.bucket.Head(t.Context(), g.objects()[0])
		require.NoError(t, err)
		footer, err := segment.ReadFooter(t.Context(), object.RangeReader{Getter: g.bucket}, stored.Name, stored.SizeBytes)
		require.NoError(t, err)
		require.EqualValues(t, 2, footer.GetSegments()[0].GetUncommittedOffsets())
		g.end(1, nil)
		g.requireProgress(2, 0)
		g.end(0, nil)
		g.requireProgress(3, 3)
		g.finish()
		require.Len(t, g.objects(), 6)
	})
}

func TestFailedParallelUploadLeavesNoGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		memory := memoryFor(8)
		g := newGatedNode(t, memory)
		g.fill(5)
		g.end(0, nil)
		g.end(2, nil)
		g.end(1, object.ErrUnavailable)
		g.requireProgress(1, 1)
		require.Empty(t, memory.slots)
		g.end(5, nil)
		g.requireProgress(3, 2)
		g.finish()
	})
}

func TestShardsShareTheUploadMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		memory := memoryFor(2)
		a, b := newGatedNode(t, memory), newGatedNode(t, memory)
		a.fill(6)
		b.fill(6)
		a.requireProgress(3, 0)
		b.requireProgress(1, 0)
		synctest.Wait()
		a.end(0, nil)
		a.requireProgress(2, 1)
		b.requireProgress(2, 0)
		a.shutDown()
		b.idle()
		b.requireProgress(3, 0)
		b.finish()
	})
}

func TestUploadsFollowTheConnectionLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGatedNode(t, memoryFor(8))
		g.fill(8)
		g.connections.Store(2)
		for put := range 4 {
			g.end(put, nil)
		}
		g.requireProgress(2, 4)
		g.connections.Store(3)
		g.idle()
		g.requireProgress(3, 4)
		g.finish()
	})
}

// The backlog still counts the first upload after its commit, and so suggests that another one could be filled.
func TestSmallDurableWritesShareTheNextUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGatedNode(t, memoryFor(8))
		g.fill(2)
		g.end(0, nil)
		var wg sync.WaitGroup
		batch := plainBatch(t, 1, "v")
		for range 20 {
			wg.Go(func() {
				_, err := g.shard.Append(t.Context(), []AppendBatch{{PartitionID: 2, Topic: "t", Data: batch}}, true)
				assert.NoError(t, err)
			})
			g.idle()
		}
		g.finish()
		wg.Wait()
		require.Len(t, g.objects(), 4, "20 batches fill one upload and a part of another")
	})
}

func TestParallelUploadsContinueInPinnedBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGatedNode(t, memoryFor(8))
		g.fill(5)
		g.checkpoint()
		g.fill(2)
		g.finish()
		require.Empty(t, slices.Collect(g.metadata.View().UnusedObjects()), "no record is uploaded twice")
	})
}

// A deposed leader commits a segment that ends inside the second upload, so the shard abandons the later ones.
func TestParallelUploadsRestartAfterALostRace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGatedNode(t, memoryFor(8))
		g.fill(1)
		g.write(1, 1, "v", false)
		g.written = append(g.written, "v0")
		g.fill(10)
		batches, err := g.shard.readOnce(t.Context(), 1, 0, 2*fullUploadBytes)
		require.NoError(t, err)
		name, obj, err := g.shard.buildObject([]uint64{1}, map[uint64]memRun{1: batches[:2]}, nil, func(*fsm.Partition) *segment.Transactions { return nil })
		require.NoError(t, err)
		require.NoError(t, g.bucket.Put(t.Context(), name, obj.Body(), obj.SizeBytes))
		g.metadata.do(t, fsm.NewCommand(&metav1.CommitSegments{Object: name, ObjectBytes: uint64(obj.SizeBytes), Segments: obj.Segments}))
		g.finish()
		require.Len(t, slices.Collect(g.metadata.View().UnusedObjects()), 2)
	})
}

// Two deletions let the manifest accept the second upload after it has rejected the first. The shard commits it only
// while a recovery that knows just the first deletion can find the rejected one.
func TestUploadFollowsARejectedOneOnlyIfThatExists(t *testing.T) {
	t.Parallel()
	for deleted, wantEnd := range map[bool]int64{false: 4, true: 0} {
		synctest.Test(t, func(t *testing.T) {
			g := newGatedNode(t, memoryFor(8))
			for range 2 {
				g.write(1, 2, strings.Repeat("x", fullUploadBytes), false)
				g.idle()
			}
			g.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 1}))
			g.end(0, nil)
			if deleted {
				rejected := slices.Collect(g.metadata.View().UnusedObjects())
				g.metadata.do(t, fsm.NewCommand(&metav1.DropObjects{Objects: rejected}))
				g.metadata.do(t, fsm.NewCommand(&metav1.ForgetObjects{Objects: rejected}))
			}
			g.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 2}))
			g.end(1, nil)
			p, _ := g.metadata.View().Partition(1)
			require.Equal(t, wantEnd, p.UploadedEnd)
			close(g.opened)
			g.waitUploaded()
		})
	}
}

func TestTransactionSpansParallelUploads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGatedNode(t, memoryFor(8))
		g.fill(1)
		ref := g.openTransaction("a", 5)
		g.fill(2)
		require.NoError(t, g.shard.WriteMarker(t.Context(), *markerOf(ref, false, 1)))
		g.fill(1)
		g.requireProgress(4, 0)
		close(g.opened)
		g.requireUploadedAborts(g.flushManifest(), true, record.AbortedRange{ProducerID: 5, First: 1, Last: 4})
	})
}
