package shard

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// newestSnapshot reads the newest snapshot on disk.
func (n *node) newestSnapshot() *decodedSnapshot {
	n.t.Helper()
	files, err := filepath.Glob(filepath.Join(n.dir, "snapshots", "*", "state.bin"))
	require.NoError(n.t, err)
	require.NotEmpty(n.t, files)
	f, err := os.Open(slices.Max(files)) // the names have equal lengths in these tests, so they sort by index
	require.NoError(n.t, err)
	decoded, err := readSnapshot(f, 0)
	require.NoError(n.t, err)
	require.NoError(n.t, f.Close())
	return decoded
}

// beginCheckpoint starts the node's first checkpoint and returns once the snapshot has captured the state. The channel
// receives the result of the checkpoint.
func (n *node) beginCheckpoint(ctx context.Context, maxGrowth int64) chan error {
	n.t.Helper()
	done := make(chan error, 1)
	go func() {
		_, err := n.shard.checkpoint(ctx, maxGrowth)
		done <- err
	}()
	require.Eventually(n.t, func() bool {
		n.shard.fsm.mu.RLock()
		defer n.shard.fsm.mu.RUnlock()
		return n.shard.fsm.snapshotIndex > 0
	}, 20*time.Second, time.Millisecond)
	return done
}

// A snapshot is normally written after its batches are uploaded, and then includes no batches. It includes the pending
// batches if the log grows too much in the meantime or the node exceeds its budget. If the replica stops, no snapshot
// is written. No records are lost in any of these cases.
func TestSnapshotWaitsForUploads(t *testing.T) {
	t.Parallel()
	const limitBytes = 10 << 10
	for name, tt := range map[string]struct {
		maxGrowth, maxLogBytes int64
		end                    func(n *node, stop func(), write func(durable bool))
		pinned                 bool
	}{
		"uploaded": {1 << 40, 1 << 40, func(_ *node, _ func(), write func(bool)) { write(true) }, false},
		"log has grown": {limitBytes, 1 << 40, func(n *node, _ func(), write func(bool)) {
			for to := n.shard.replica.LogBytes() + limitBytes; n.shard.replica.LogBytes() < to; {
				write(false)
			}
		}, true},
		"budget exceeded": {1 << 40, limitBytes, func(n *node, _ func(), write func(bool)) {
			for n.shard.cfg.Budget.Check() == nil {
				write(false)
			}
		}, true},
		"stopped": {1 << 40, 1 << 40, func(_ *node, stop func(), _ func(bool)) { stop() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 1, func(c *Config) {
					uploadOnDemand(c)
					c.TailBytes, c.Budget = 0, NewBudget(t.TempDir(), tt.maxLogBytes, 0)
				})
				var want values
				write := func(durable bool) {
					n.write(1, 1, "a", durable)
					want = append(want, "a0")
				}
				write(true) // completes the new leader's initial upload
				write(false)

				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				done := n.beginCheckpoint(ctx, tt.maxGrowth)
				write(false)
				require.Empty(t, done, "the checkpoint must wait for the upload")
				tt.end(n, stop, write)
				if err := <-done; ctx.Err() == nil {
					require.NoError(t, err)
					require.Equal(t, tt.pinned, len(n.newestSnapshot().pinned) > 0)
				} else {
					require.ErrorContains(t, err, context.Canceled.Error())
				}
				n.requireLog(1, 0, want)
				n.restart()
				n.requireLog(1, 0, want)
				n.waitUploaded()
			})
		})
	}
}

// A snapshot with more than maxPinnedBytes of pending records waits for their upload, regardless of how much the log
// grows.
func TestSnapshotLimitsPinnedBytes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		value := strings.Repeat("a", 1<<20)
		for range 2 * maxPinnedBytes >> 20 {
			n.write(1, 1, value, false)
		}
		done := n.beginCheckpoint(t.Context(), 0)
		n.write(1, 1, "b", true)
		require.NoError(t, <-done)
		require.LessOrEqual(t, n.newestSnapshot().pinned[1].bytes(), int64(maxPinnedBytes))
	})
}

// A snapshot omits batches that were uploaded or dropped after it was taken. Replaying the entries that follow the
// snapshot still produces the same state.
func TestSnapshotOmitsUploadedBatches(t *testing.T) {
	m := populatedFSM(t)
	fsmSnapshot, err := m.fsm.Snapshot()
	require.NoError(t, err)
	sn := fsmSnapshot.(*snapshot)
	later := [][]byte{
		encodeUploaded(80, []uploadedEnd{{7, 5}, {8, 2}}), // the end of partition 8 is inside a batch
		encodeAppend(81, AppendBatch{PartitionID: 7, Data: plainBatch(t, 2, "e")}),
		encodeUploaded(82, []uploadedEnd{{7, 7}}), // beyond the snapshot's end
	}
	for _, e := range later {
		require.NoError(t, m.apply(e).err)
	}
	sn.refresh(m.fsm.state, m.fsm.local.pinned)
	require.NotContains(t, sn.pinned, uint64(7))
	require.Len(t, sn.pinned[8], 1)

	sink := &memorySink{}
	require.NoError(t, sn.Persist(sink))
	again := restored(t, sink.Bytes())
	for _, e := range later {
		require.NoError(t, again.apply(e).err)
	}
	require.Equal(t, m.fsm.state.partitions[7].uploaded, again.fsm.state.partitions[7].uploaded)
	require.Equal(t, m.fsm.state.pendingBytes, again.fsm.state.pendingBytes)

	require.NoError(t, m.apply(encodeDrop(90, []uint64{8})).err)
	sn.refresh(m.fsm.state, m.fsm.local.pinned)
	require.Empty(t, sn.pinned)
}
