package shard

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

func transactionOf(producerID int64, epoch int16, number int32) txn.Ref {
	return txn.Ref{ID: "id", Name: txn.Name{Producer: txn.Producer{ID: producerID, Epoch: epoch}, Number: number}}
}

// partBatch returns a batch of a transaction with one record.
func partBatch(tb testing.TB, partitionID uint64, ref txn.Ref, sequence int32, value string) AppendBatch {
	tb.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: ref.Producer.ID, ProducerEpoch: ref.Producer.Epoch, BaseSequence: sequence, Transactional: true})
	b.Append(record.Record{TimestampMs: 1000, Value: []byte(value)})
	data, err := b.Build()
	require.NoError(tb, err)
	return AppendBatch{PartitionID: partitionID, Data: bytes.Clone(data), Transaction: &ref}
}

// stepsEntry returns an entry with the writes, which belong to st if it is not nil.
func stepsEntry(tb testing.TB, st *step, writes ...AppendBatch) []byte {
	tb.Helper()
	var steps []*metav1.ShardStep
	if st != nil {
		st.writes = len(writes)
		steps = append(steps, st.proto())
		if m := st.marker; m != nil {
			for _, id := range m.Partitions {
				writes = append(writes, AppendBatch{PartitionID: id, Data: record.NewMarker(m.Producer.ID, m.Producer.Epoch, m.Commit, 1)})
			}
		}
	}
	data, err := encodeEntry(1, steps, writes)
	require.NoError(tb, err)
	return data
}

func markerOf(ref txn.Ref, commit bool, partitionIDs ...uint64) *txn.Marker {
	return &txn.Marker{Ref: ref, Commit: commit, Participants: txn.NewParticipants(partitionIDs, nil)}
}

func (m *testFSM) step(st *step, writes ...AppendBatch) applyResult {
	m.t.Helper()
	res := m.apply(stepsEntry(m.t, st, writes...))
	require.NoError(m.t, res.err)
	return res
}

// writePart writes one record of a transaction to partition 7.
func (m *testFSM) writePart(ref txn.Ref, sequence int32) AppendResult {
	m.t.Helper()
	return m.step(nil, partBatch(m.t, 7, ref, sequence, "v")).results[0]
}

func (m *testFSM) mark(ref txn.Ref, commit bool) {
	m.t.Helper()
	m.step(&step{marker: markerOf(ref, commit, 7)})
}

func (m *testFSM) bounds() Bounds { return m.fsm.state.partitions[7].bounds() }

func TestMarkersMoveTheEndsOfAPartition(t *testing.T) {
	m := newTestFSM(t)
	a, b := transactionOf(1, 0, 0), transactionOf(2, 0, 0)
	m.append(1, 7, batchConfig{n: 2, id: -1})
	m.writePart(a, 0)
	m.writePart(b, 0)
	m.writePart(a, 1)
	require.Equal(t, Bounds{HighWatermark: 5, LastStable: 2, DataEnd: 2}, m.bounds())
	m.mark(b, true)
	require.Equal(t, Bounds{HighWatermark: 6, LastStable: 2, DataEnd: 4}, m.bounds())
	m.mark(a, false)
	require.Equal(t, Bounds{HighWatermark: 7, LastStable: 7, DataEnd: 4}, m.bounds())
	require.Equal(t, []record.AbortedRange{{ProducerID: 1, First: 2, Last: 6}}, m.fsm.state.partitions[7].txns.aborted)
	m.append(1, 7, batchConfig{n: 1, id: -1})
	require.Equal(t, Bounds{HighWatermark: 8, LastStable: 8, DataEnd: 8}, m.bounds())
	require.Zero(t, m.fsm.state.openParts)
}

func TestLateMarkerDoesNotCloseTheNextPart(t *testing.T) {
	m := newTestFSM(t)
	first, second := transactionOf(1, 0, 0), transactionOf(1, 0, 1)
	m.writePart(first, 0)
	require.Equal(t, reason.ConcurrentTransactions, m.writePart(second, 1).Reason)
	require.Equal(t, reason.InvalidTransactionState, m.append(1, 7, batchConfig{n: 1, id: 1, seq: 1}).Reason)
	m.mark(first, true)
	require.Equal(t, AppendResult{BaseOffset: 2}, m.writePart(second, 1))
	m.mark(first, true)
	require.Equal(t, Bounds{HighWatermark: 3, LastStable: 2, DataEnd: 1}, m.bounds())
}

func TestMarkerFencesLateWrites(t *testing.T) {
	m := newTestFSM(t)
	ref := transactionOf(1, 3, 0)
	m.mark(ref, false)
	for _, m := range []*testFSM{m, restored(t, persist(t, m))} {
		require.Equal(t, reason.ProducerFenced, m.writePart(ref, 0).Reason)
		require.Equal(t, reason.ProducerFenced, m.writePart(transactionOf(1, 2, 5), 0).Reason)
		pending := &group.PendingCommit{Transaction: ref, Commit: group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 7}}}}
		require.ErrorIs(t, m.step(&step{encoded: pending.Step()}).steps[0].Rejection, txn.ErrFenced)
		require.Equal(t, AppendResult{}, m.writePart(transactionOf(1, 3, 1), 0))
	}
}

func TestSnapshotIncludesTransactions(t *testing.T) {
	m := newTestFSM(t)
	aborted, open := transactionOf(1, 0, 0), transactionOf(2, 0, 0)
	m.step(&step{command: &txn.Command{Op: txn.OpInit, Ref: txn.Ref{ID: "id", Name: txn.Name{Producer: txn.NoProducer}}, NewProducerID: 2, TimeoutMs: 1}})
	m.writePart(aborted, 0)
	m.writePart(open, 0)
	m.mark(aborted, false)
	m.step(&step{encoded: (&group.PendingCommit{Transaction: open, Commit: group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 7, Offset: 1}}}}).Step()})
	m.apply(encodeUploaded(1, []uploadedEnd{{7, 3}}))

	data := persist(t, m)
	again := restored(t, data)
	require.Equal(t, data, persist(t, again))
	require.Equal(t, m.fsm.state.partitions[7].txns, again.fsm.state.partitions[7].txns)
	require.Equal(t, Bounds{HighWatermark: 3, LastStable: 1}, again.bounds())
	require.Equal(t, 1, again.fsm.state.transactions.Len())

	marker := markerOf(open, true, 7)
	marker.Groups = []string{"g"}
	again.step(&step{marker: marker})
	require.Equal(t, Bounds{HighWatermark: 4, LastStable: 4, DataEnd: 2}, again.bounds())
	require.Len(t, again.fsm.state.groups.Offsets("g", nil), 1)
	require.Equal(t, again.index, again.fsm.state.transactionalOffsetsIndex)
	require.Zero(t, again.fsm.state.openParts)
}

func TestOnlyUploadedRangesAreTrimmed(t *testing.T) {
	m := newTestFSM(t)
	const aborts = retainedRanges + 10
	for i := range int32(aborts) {
		m.writePart(transactionOf(1, 0, i), i)
		m.mark(transactionOf(1, 0, i), false)
	}
	txns := m.fsm.state.partitions[7].txns
	m.apply(encodeUploaded(1, []uploadedEnd{{7, 2 * retainedRanges}}))
	require.Len(t, txns.aborted, aborts)
	require.Zero(t, txns.completeFrom)
	m.apply(encodeUploaded(1, []uploadedEnd{{7, 2*aborts - 1}}))
	require.Len(t, txns.aborted, retainedRanges+1)
	require.Equal(t, txns.aborted[0].First, txns.completeFrom)
}

func TestFailedWriteAbortsNativeTransaction(t *testing.T) {
	m := newTestFSM(t)
	ref := transactionOf(1, 0, 0)
	m.step(&step{command: &txn.Command{Op: txn.OpInit, Ref: txn.Ref{ID: "id", Name: txn.Name{Producer: txn.NoProducer}}, NewProducerID: 1, TimeoutMs: 1}})
	m.apply(encodeDrop(1, []uint64{8}))
	marker := markerOf(ref, true, 7, 8)
	res := m.step(&step{
		command: &txn.Command{Op: txn.OpCommit, Ref: ref, Commit: true, Participants: marker.Participants}, marker: marker,
		offsets: &group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 7}}},
	}, partBatch(t, 7, ref, 0, "v"), partBatch(t, 8, ref, 0, "v"))
	require.Equal(t, reason.TransactionAborted, reason.Of(res.steps[0].Rejection).Reason)
	require.Equal(t, Bounds{HighWatermark: 1}, m.bounds(), "the commit marker must not be used")
	require.False(t, m.fsm.state.groups.Has("g"))
	s, _ := m.fsm.state.transactions.Get("id")
	require.Equal(t, *markerOf(ref, false, 7, 8), s.Undelivered[0].Marker)
}

func stepsEntries(tb testing.TB) [][]byte {
	tb.Helper()
	ref := transactionOf(1, 0, 0)
	return [][]byte{
		stepsEntry(tb, &step{command: &txn.Command{Op: txn.OpInit, Ref: txn.Ref{ID: "id", Name: txn.Name{Producer: txn.NoProducer}}, NewProducerID: 1}}),
		stepsEntry(tb, nil, partBatch(tb, 7, ref, 0, "v"), AppendBatch{PartitionID: 8, Data: plainBatch(tb, 1, "v"), ExpectedOffset: new(int64)}),
		stepsEntry(tb, &step{encoded: (&group.PendingCommit{Transaction: ref, Commit: group.Commit{Group: "g"}}).Step()}),
		stepsEntry(tb, &step{
			command: &txn.Command{Op: txn.OpCommit, Ref: ref, Commit: true}, marker: markerOf(ref, true, 7), offsets: &group.Commit{Group: "g"},
		}, partBatch(tb, 7, ref, 1, "v")),
	}
}

// requireAppliedOrRejected checks that an entry either has one result for each batch or is reported as invalid.
func requireAppliedOrRejected(tb testing.TB, earlier [][]byte, data []byte) {
	tb.Helper()
	m := newTestFSM(tb)
	for _, entry := range earlier {
		require.NoError(tb, m.apply(entry).err)
	}
	res := m.apply(data)
	if kind, _, body, err := entryHeader(data); err == nil && kind == kindSteps {
		steps, batches, err := m.fsm.state.decodeSteps(body)
		require.Equal(tb, err == nil, res.err == nil)
		require.Len(tb, res.results, len(batches))
		require.Len(tb, res.steps, len(steps))
	}
}

func TestCorruptStepsAreRejected(t *testing.T) {
	entries, rng := stepsEntries(t), rand.New(rand.NewPCG(1, 0))
	for i, intact := range entries {
		for n := range intact {
			requireAppliedOrRejected(t, entries[:i], intact[:n])
			changed := slices.Clone(intact)
			changed[n] ^= 1 << rng.IntN(8)
			requireAppliedOrRejected(t, entries[:i], changed)
		}
	}
}

func FuzzSteps(f *testing.F) {
	entries := stepsEntries(f)
	for _, entry := range entries {
		f.Add(entry)
	}
	f.Fuzz(func(t *testing.T, data []byte) { requireAppliedOrRejected(t, entries[:3], data) })
}
