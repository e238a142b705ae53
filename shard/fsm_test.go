package shard

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// testFSM feeds entries to a replica's state machine.
type testFSM struct {
	t     testing.TB
	fsm   *replicaFSM
	index uint64
	fatal error
}

func newTestFSM(tb testing.TB) *testFSM {
	tb.Helper()
	m := &testFSM{t: tb}
	m.fsm = newReplicaFSM(1, 1<<20, func(err error) { m.fatal = err })
	return m
}

func (m *testFSM) apply(data []byte) applyResult {
	m.index++
	return m.fsm.Apply(&raft.Log{Index: m.index, Type: raft.LogCommand, Data: data}).(applyResult)
}

// append applies one batch to partition id and returns its result.
func (m *testFSM) append(timeMs int64, id uint64, c batchConfig) AppendResult {
	m.t.Helper()
	res := m.apply(encodeAppend(timeMs, AppendBatch{PartitionID: id, Data: buildBatch(m.t, c)}))
	require.NoError(m.t, res.err)
	require.Len(m.t, res.results, 1)
	return res.results[0]
}

func TestApplyAssignsContiguousOffsets(t *testing.T) {
	m := newTestFSM(t)
	require.Equal(t, int64(0), m.append(1, 7, batchConfig{n: 3, id: -1}).BaseOffset)
	require.Equal(t, int64(0), m.append(1, 8, batchConfig{n: 2, id: -1}).BaseOffset)
	require.Equal(t, int64(3), m.append(1, 7, batchConfig{n: 4, id: -1}).BaseOffset)
	require.Equal(t, int64(7), m.fsm.highWatermarkLocked(7))
	require.Equal(t, int64(2), m.fsm.highWatermarkLocked(8))
}

// A retried batch is stored once and gets the result of its first attempt. See retry-duplicates in
// docs/internals/traps.md.
func TestRetriedBatchIsStoredOnce(t *testing.T) {
	m := newTestFSM(t)
	first := m.append(1, 7, batchConfig{n: 3, id: 5, value: "a"})
	require.Equal(t, AppendResult{BaseOffset: 0}, first)
	require.Equal(t, int64(3), m.append(1, 7, batchConfig{n: 2, id: 5, seq: 3, value: "b"}).BaseOffset)

	again := m.append(1, 7, batchConfig{n: 3, id: 5, value: "a"})
	require.Equal(t, AppendResult{BaseOffset: 0, Duplicate: true}, again)
	require.Equal(t, int64(5), m.fsm.highWatermarkLocked(7), "nothing was stored twice")

	gap := m.append(1, 7, batchConfig{n: 1, id: 5, seq: 9})
	require.Equal(t, reason.OutOfOrderSequence, gap.Reason)
	require.Equal(t, int32(5), gap.ExpectedSequence)
	require.Equal(t, []batchPosition{{3, 0}, {4, 0}}, m.fsm.local.rejected)
}

func TestUploadedEndIsMonotonic(t *testing.T) {
	m := newTestFSM(t)
	m.append(1, 7, batchConfig{n: 10, id: -1})
	m.append(1, 7, batchConfig{n: 10, id: -1})
	require.Positive(t, m.fsm.state.pendingBytes)
	for _, step := range []struct{ end, want int64 }{{10, 10}, {5, 10}, {1000, 20}} {
		require.NoError(t, m.apply(encodeUploaded(2, []uploadedEnd{{7, step.end}, {99, 5}})).err)
		require.Equal(t, step.want, m.fsm.state.partitions[7].uploaded)
	}
	require.Zero(t, m.fsm.state.pendingBytes)
	require.NotContains(t, m.fsm.state.partitions, uint64(99), "an unknown partition must not be created")
}

func TestDropPartition(t *testing.T) {
	m := newTestFSM(t)
	m.append(1, 7, batchConfig{n: 10, id: 5})
	m.append(1, 8, batchConfig{n: 1, id: 5})
	m.apply(encodeCommit(1, group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 7, Offset: 3}, {PartitionID: 8, Offset: 1}}}))
	require.NoError(t, m.apply(encodeDrop(2, []uint64{7})).err)

	require.Equal(t, reason.PartitionNotFound,
		m.append(3, 7, batchConfig{n: 1, id: -1}).Reason, "a late append must not recreate the partition")
	require.Equal(t, []group.Offset{{PartitionID: 8, Offset: 1}}, m.fsm.state.groups.Offsets("g", nil))
	require.Equal(t, m.fsm.state.partitions[8].pending[0].bytes, m.fsm.state.pendingBytes)
	require.Equal(t, 1, m.fsm.state.producers.order.Len())
	require.Contains(t, m.fsm.state.producers.byKey, producerKey{8, 5})

	m.append(3+droppedRetentionMs+60_000, 8, batchConfig{n: 1, id: -1})
	require.Empty(t, m.fsm.state.dropped, "the record of the dropped partition must expire")
}

func TestDroppedPartitionLeavesNoWaiter(t *testing.T) {
	m := newTestFSM(t)
	s := &Shard{fsm: m.fsm}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	never := func(Bounds) bool { return false }
	require.ErrorIs(t, s.WaitBounds(ctx, 7, never), context.Canceled)
	require.Len(t, m.fsm.waiters, 1)
	m.apply(encodeDrop(1, []uint64{7})) // It wakes the reader, which then waits again.
	require.ErrorIs(t, s.WaitBounds(ctx, 7, never), context.Canceled)
	require.Empty(t, m.fsm.waiters)
}

func TestStateClockIsMonotonic(t *testing.T) {
	m := newTestFSM(t)
	m.append(1000, 7, batchConfig{n: 1, id: -1})
	m.append(500, 7, batchConfig{n: 1, id: -1})
	require.Equal(t, int64(1000), m.fsm.state.timeMs)
}

func TestUnknownEntryIsFatal(t *testing.T) {
	m := newTestFSM(t)
	data := encodeDrop(1, nil)
	data[0] = 99
	require.ErrorIs(t, m.apply(data).err, errEntryVersion)
	require.ErrorIs(t, m.fatal, errEntryVersion)
	require.Error(t, m.apply(encodeDrop(1, nil)).err, "later entries must not be applied")
}

// memorySink is a raft.SnapshotSink in memory.
type memorySink struct {
	bytes.Buffer
	cancelled bool
}

func (*memorySink) ID() string      { return "test" }
func (s *memorySink) Cancel() error { s.cancelled = true; return nil }
func (*memorySink) Close() error    { return nil }

// populatedFSM returns a state machine with partitions, producers, offsets and a dropped partition. Its pending batches
// are pinned.
func populatedFSM(tb testing.TB) *testFSM {
	tb.Helper()
	m := newTestFSM(tb)
	m.append(10, 7, batchConfig{n: 3, id: 5, value: "a"})
	m.append(20, 7, batchConfig{n: 2, id: 5, seq: 3, value: "b"})
	m.append(30, 8, batchConfig{n: 4, id: -1, value: "c"})
	m.append(40, 9, batchConfig{n: 1, id: 6, epoch: 2, value: "d"})
	m.apply(encodeUploaded(50, []uploadedEnd{{7, 3}, {9, 1}}))
	m.apply(encodeCommit(60, group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 7, Offset: 3, Metadata: "m"}, {PartitionID: 8, Offset: 1}}}))
	m.apply(encodeDrop(70, []uint64{11}))
	l := m.fsm.local
	l.pinned = map[uint64]memRun{7: append(memRun(nil), l.tail.runs[7][1:]...), 8: append(memRun(nil), l.tail.runs[8]...)}
	return m
}

func persist(tb testing.TB, m *testFSM) []byte {
	tb.Helper()
	sn, err := m.fsm.Snapshot()
	require.NoError(tb, err)
	sink := &memorySink{}
	require.NoError(tb, sn.Persist(sink))
	sn.Release()
	return sink.Bytes()
}

func restored(tb testing.TB, data []byte) *testFSM {
	tb.Helper()
	return restoredBy(tb, "", data)
}

// restoredBy returns the state machine of the given replica after it has restored a snapshot.
func restoredBy(tb testing.TB, replicaID string, data []byte) *testFSM {
	tb.Helper()
	m := newTestFSM(tb)
	m.fsm.replicaID = replicaID
	require.NoError(tb, m.fsm.Restore(io.NopCloser(bytes.NewReader(data))))
	return m
}

func TestSnapshotRoundTrip(t *testing.T) {
	m := populatedFSM(t)
	data := persist(t, m)
	again := restored(t, data)
	require.Equal(t, data, persist(t, again), "the same state gives the same bytes")
	require.Equal(t, m.fsm.local.pinned, again.fsm.local.pinned)

	// Both state machines must apply further entries identically.
	for _, x := range []*testFSM{m, again} {
		x.index = 100
		require.Equal(t, AppendResult{BaseOffset: 3, Duplicate: true}, x.append(80, 7, batchConfig{n: 2, id: 5, seq: 3, value: "b"}))
		require.Equal(t, AppendResult{BaseOffset: 5}, x.append(80, 7, batchConfig{n: 1, id: 5, seq: 5}))
		require.Equal(t, AppendResult{BaseOffset: 4}, x.append(80, 8, batchConfig{n: 1, id: -1}))
	}
}

var update = flag.Bool("update", false, "rewrite the golden files")

// golden checks that got equals the contents of a golden file, and returns those contents.
func golden(t *testing.T, path string, got []byte) []byte {
	t.Helper()
	if *update {
		require.NoError(t, os.WriteFile(path, got, 0o600))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want, got)
	return want
}

// Version 1 snapshots must remain readable, and the same state must produce the same bytes.
func TestGoldenSnapshot(t *testing.T) {
	data := golden(t, "testdata/snapshot-v1.golden", persist(t, populatedFSM(t)))
	require.Equal(t, data, persist(t, restored(t, data)))
}

func TestSnapshotRequiresPinnedBatches(t *testing.T) {
	m := populatedFSM(t)
	delete(m.fsm.local.pinned, 8)
	sn, err := m.fsm.Snapshot()
	require.NoError(t, err)
	sink := &memorySink{}
	require.ErrorIs(t, sn.Persist(sink), errNotPinned)
	require.True(t, sink.cancelled)
}

// A snapshot that is truncated or modified at any position is rejected and leaves the state unchanged.
func TestSnapshotCorrupt(t *testing.T) {
	t.Parallel()
	data := persist(t, populatedFSM(t))
	restore := func(t *testing.T, b []byte) {
		t.Helper()
		m := newTestFSM(t)
		m.append(1, 7, batchConfig{n: 1, id: -1})
		require.ErrorIs(t, m.fsm.Restore(io.NopCloser(bytes.NewReader(b))), ErrSnapshotCorrupt)
		require.Equal(t, int64(1), m.fsm.highWatermarkLocked(7))
	}
	for n := range data {
		restore(t, data[:n])
		flipped := bytes.Clone(data)
		flipped[n] ^= 0x10
		restore(t, flipped)
	}
}

// A snapshot from a newer version is not reported as corrupt, because that would cause the replica to be discarded.
func TestSnapshotWithNewerVersion(t *testing.T) {
	sn, err := populatedFSM(t).fsm.Snapshot()
	require.NoError(t, err)
	sn.(*snapshot).header.Version++
	var later bytes.Buffer
	require.NoError(t, sn.(*snapshot).write(&later))
	err = newTestFSM(t).fsm.Restore(io.NopCloser(&later))
	require.ErrorIs(t, err, ErrSnapshotVersion)
	require.NotErrorIs(t, err, ErrSnapshotCorrupt)
}

// A snapshot with an item that is too large to read back is not written, so the log is not truncated.
func TestSnapshotItemIsBounded(t *testing.T) {
	t.Parallel()
	m := populatedFSM(t)
	long := group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 7, Metadata: strings.Repeat("x", maxSnapshotFrame)}}}
	require.NoError(t, m.apply(encodeCommit(1, long)).rejection)
	sn, err := m.fsm.Snapshot()
	require.NoError(t, err)
	sink := &memorySink{}
	require.ErrorContains(t, sn.Persist(sink), "exceeds the limit")
	require.True(t, sink.cancelled)
}

func FuzzSnapshot(f *testing.F) {
	f.Add(persist(f, populatedFSM(f)))
	f.Add(persist(f, withGroups(f)))
	f.Add(persist(f, withLogIndex(f)))
	f.Add([]byte(snapshotMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := readSnapshot(bytes.NewReader(data), 1); err != nil && !errors.Is(err, ErrSnapshotCorrupt) && !errors.Is(err, ErrSnapshotVersion) {
			t.Fatalf("unexpected error type: %v", err)
		}
	})
}
