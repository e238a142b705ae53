package shard

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func moveEntry(tb testing.TB, m *metav1.ShardMove, batches ...AppendBatch) []byte {
	tb.Helper()
	m.PartitionIds = []uint64{7}
	data, err := encodeMove(5, m, batches)
	require.NoError(tb, err)
	return data
}

// arrivalEntries returns the entries with which partition 7 arrives: two batches of producer 3, of which the first is
// uploaded, the state in two parts, and the outcome.
func arrivalEntries(tb testing.TB) [][]byte {
	tb.Helper()
	source := newTestFSM(tb)
	source.fsm.state.producers.forgotten[7] = forgottenProducers{{first: 61, last: 61}}
	source.append(1, 7, batchConfig{n: 2, id: 3})
	source.append(1, 7, batchConfig{n: 1, id: 3, seq: 2})
	var state bytes.Buffer
	require.NoError(tb, source.fsm.state.export(&fsm.Move{To: 1, Partitions: []uint64{7}}).write(&state))
	part := func(from, to int) []byte {
		return moveEntry(tb, &metav1.ShardMove{Move: 4, Op: opCopy, State: &metav1.ShardMoveState{
			Crc32C: crc32.Checksum(state.Bytes(), castagnoli), TotalBytes: uint64(state.Len()), Position: uint64(from), Data: state.Bytes()[from:to],
		}})
	}
	run := &metav1.ShardMoveRun{PartitionId: 7, BaseOffset: 2, Batches: 1, FollowsUpload: true}
	return [][]byte{
		moveEntry(tb, &metav1.ShardMove{Move: 4, Op: opCopy, Runs: []*metav1.ShardMoveRun{run}},
			AppendBatch{PartitionID: 7, Data: buildBatch(tb, batchConfig{n: 1, id: 3, seq: 2})}),
		part(0, 20), part(20, state.Len()),
		moveEntry(tb, &metav1.ShardMove{Move: 4, Op: opCommit}),
	}
}

func TestArrivalSurvivesRepeatsAndSnapshots(t *testing.T) {
	entries := arrivalEntries(t)
	m := newTestFSM(t)
	for i, entry := range entries {
		if i > 0 {
			require.Equal(t, reason.Moved, m.append(5, 7, batchConfig{n: 1, id: 3, seq: 3}).Reason)
		}
		require.NoError(t, m.apply(entry).rejection)
		for _, earlier := range entries[:i+1] {
			require.NoError(t, m.apply(earlier).err)
		}
		m.apply(encodeUploaded(5, []uploadedEnd{{7, 3}}))
		m = restored(t, persist(t, m))
	}
	require.Equal(t, AppendResult{BaseOffset: 2, Duplicate: true}, m.append(5, 7, batchConfig{n: 1, id: 3, seq: 2}))
	require.Equal(t, AppendResult{BaseOffset: 3}, m.append(5, 7, batchConfig{n: 1, id: 3, seq: 3}))
}

// The source finishes a move as soon as the destination has acknowledged the last part of the state.
func TestIncompleteHandOverIsRejected(t *testing.T) {
	entries := arrivalEntries(t)
	m := newTestFSM(t)
	require.ErrorIs(t, m.apply(entries[2]).rejection, errMoveGap, "the first part is missing")
	require.NoError(t, m.apply(entries[1]).rejection)
	require.ErrorIs(t, m.apply(entries[2]).rejection, errMoveGap, "the records are missing")
	gap := &metav1.ShardMove{Move: 4, Op: opCopy, Runs: []*metav1.ShardMoveRun{{PartitionId: 7, BaseOffset: 3}}}
	require.ErrorIs(t, m.apply(moveEntry(t, gap)).rejection, errMoveGap, "the skipped records are not uploaded")
}

// A former leader of the source may still be sending its own version of the state.
func TestCompleteStateIsNotReplaced(t *testing.T) {
	entries := arrivalEntries(t)
	m := newTestFSM(t)
	late := moveEntry(t, &metav1.ShardMove{Move: 4, Op: opCopy, State: &metav1.ShardMoveState{Crc32C: 1, TotalBytes: 9, Data: []byte("x")}})
	for _, entry := range slices.Insert(entries, 3, late) {
		require.NoError(t, m.apply(entry).err)
	}
	require.Equal(t, AppendResult{BaseOffset: 3}, m.append(5, 7, batchConfig{n: 1, id: 3, seq: 3}))
}

// requireSafeToLog checks that a replica can apply every request that HandOver accepts, and can then write a snapshot.
func requireSafeToLog(tb testing.TB, earlier [][]byte, body []byte) {
	tb.Helper()
	if _, err := checkHandOver(body); err != nil {
		return
	}
	m := newTestFSM(tb)
	for _, entry := range append(slices.Clone(earlier), append(appendHeader(nil, kindMove, 5), body...)) {
		require.NoError(tb, m.apply(entry).err)
	}
	for id, p := range m.fsm.state.partitions {
		m.apply(encodeUploaded(5, []uploadedEnd{{id, p.next}}))
	}
	restored(tb, persist(tb, m))
}

func TestCorruptHandOverIsRejected(t *testing.T) {
	entries, rng := arrivalEntries(t)[:3], rand.New(rand.NewPCG(1, 0))
	for i, entry := range entries {
		body := entry[entryHeaderBytes:]
		_, err := checkHandOver(body)
		require.NoError(t, err)
		for n := range body {
			requireSafeToLog(t, entries[:i], body[:n])
			changed := slices.Clone(body)
			changed[n] ^= 1 << rng.IntN(8)
			requireSafeToLog(t, entries[:i], changed)
		}
	}
}

func FuzzHandOver(f *testing.F) {
	entries := arrivalEntries(f)
	for _, entry := range entries {
		f.Add(entry[entryHeaderBytes:])
	}
	f.Fuzz(func(t *testing.T, body []byte) { requireSafeToLog(t, entries[:2], body) })
}

// Producers are evicted in this order, and an evicted producer's retry would be stored twice.
func TestArrivingProducersAreOrderedByTheirLastWrite(t *testing.T) {
	ps := newProducers()
	for _, timeMs := range []int64{20, 40} {
		ps.record(producerKey{1, timeMs}, timeMs, producerBatch{records: 1})
	}
	var arriving []producerState
	for _, timeMs := range []int64{5, 10, 30, 35, 900} {
		arriving = append(arriving, producerState{key: producerKey{2, timeMs}, timeMs: timeMs})
	}
	ps.merge(arriving, 50)
	var times []int64
	for _, p := range ps.clone(func(producerKey) bool { return true }) {
		times = append(times, p.timeMs)
		require.Equal(t, p, *ps.byKey[p.key].Value.(*producerState))
	}
	require.Equal(t, []int64{5, 10, 20, 30, 35, 40, 50}, times)
}
