package shard

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// trashedIndex is a metadata index at which partition 7 is in the trash.
const trashedIndex = 40

// writeKafkaPart is like writePart for the batch of a Kafka client.
func (m *testFSM) writeKafkaPart(ref txn.Ref, sequence int32) AppendResult {
	m.t.Helper()
	b := partBatch(m.t, 7, ref, sequence, "v")
	b.Rules, b.metadataIndex = TrackedRules, trashedIndex
	return m.step(nil, b).results[0]
}

// restoreDuringTransaction returns a replica that has applied a restore while a Kafka transaction had three batches in
// partition 7. The replica has been rebuilt from a snapshot since.
func restoreDuringTransaction(t *testing.T, kind entryKind) (m *testFSM, open, next txn.Ref) {
	t.Helper()
	m, open, next = newTestFSM(t), transactionOf(5, 0, 0), transactionOf(5, 0, 1)
	for sequence := range int32(3) {
		require.Equal(t, AppendResult{BaseOffset: int64(sequence)}, m.writeKafkaPart(open, sequence))
	}
	entry := encodePartitionIDs(kind, 1, []uint64{7})
	if kind == kindRename {
		entry = encodeRename(1, trashedIndex, []uint64{7})
	}
	require.NoError(t, m.apply(entry).err)
	require.NoError(t, m.apply(encodeUploaded(1, []uploadedEnd{{7, 3}})).err)
	return restored(t, persist(t, m)), open, next
}

func TestTransactionAfterARestoreStartsAtAnySequence(t *testing.T) {
	for _, kind := range []entryKind{kindRestore, kindRename} {
		for _, sequence := range []int32{0, 2, 3, 50} {
			m, open, next := restoreDuringTransaction(t, kind)
			m.mark(open, true)
			require.Equal(t, AppendResult{BaseOffset: 4}, m.writeKafkaPart(next, sequence), "kind %d, sequence %d", kind, sequence)
			require.Equal(t, AppendResult{BaseOffset: 4, Duplicate: true, MaxTimestampMs: 1000}, m.writeKafkaPart(next, sequence))
		}
	}
}

func TestOpenTransactionWritesToTheNewName(t *testing.T) {
	m, open, _ := restoreDuringTransaction(t, kindRename)
	require.Equal(t, AppendResult{BaseOffset: 3}, m.writeKafkaPart(open, 0))
	m.mark(open, true)
	require.Equal(t, Bounds{HighWatermark: 5, LastStable: 5, DataEnd: 4}, m.bounds())
}

func TestTransactionThatSpansARestoreMustContinueItsSequence(t *testing.T) {
	m, open, _ := restoreDuringTransaction(t, kindRestore)
	for _, sequence := range []int32{0, 2, 50} {
		require.Equal(t, AppendResult{Reason: reason.InvalidTransactionState}, m.writeKafkaPart(open, sequence), "sequence %d", sequence)
	}
	require.Equal(t, AppendResult{BaseOffset: 3}, m.writeKafkaPart(open, 3))
}

func TestNativeTransactionIsRetriedAcrossARestore(t *testing.T) {
	m, ref := newTestFSM(t), transactionOf(5, 0, 0)
	m.writePart(ref, 0)
	require.NoError(t, m.apply(encodePartitionIDs(kindRestore, 1, []uint64{7})).err)
	require.Equal(t, AppendResult{Duplicate: true}, m.writePart(ref, 0))
}

func TestForgetEntryOfLevel19KeepsItsResult(t *testing.T) {
	m, open, next := restoreDuringTransaction(t, kindForget)
	require.True(t, m.writeKafkaPart(open, 2).Duplicate)
	m.mark(open, true)
	require.True(t, m.writeKafkaPart(next, 2).Duplicate)
}

// A node with stale metadata forwards the writes for a name that the topic has lost.
func TestRenamedTopicRejectsWritesToItsFormerName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, neverUpload)
		topic, _ := n.metadata.View().Topic("t")
		n.metadata.do(t, fsm.NewCommand(&metav1.DeleteTopic{Name: "t", Uuid: topic.UUID[:], TimeMs: 1, ExpiresMs: 2}))
		n.metadata.do(t, fsm.NewCommand(&metav1.UndeleteTopic{Name: "u", Uuid: topic.UUID[:], Terms: map[uint32]uint64{0: 1}}))
		results, err := n.shard.Append(t.Context(), []AppendBatch{
			{PartitionID: topic.PartitionIDs[0], Topic: "t", Data: plainBatch(t, 1, "stale")},
			{PartitionID: topic.PartitionIDs[0], Topic: "u", Data: plainBatch(t, 1, "current")},
		}, false)
		require.NoError(t, err)
		require.Equal(t, []AppendResult{{Reason: reason.PartitionNotFound}, {}}, results)
	})
}
