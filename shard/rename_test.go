package shard

import (
	"bytes"
	"cmp"
	"context"
	"hash/crc32"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// moved returns another shard, to which partition 7 has moved. The partition must be empty.
func moved(t *testing.T, source *testFSM) *testFSM {
	t.Helper()
	var state bytes.Buffer
	require.NoError(t, source.fsm.state.export(&fsm.Move{To: 1, Partitions: []uint64{7}}).write(&state))
	m := newTestFSM(t)
	require.NoError(t, m.apply(moveEntry(t, &metav1.ShardMove{Move: 4, Op: opCopy, State: &metav1.ShardMoveState{
		Crc32C: crc32.Checksum(state.Bytes(), castagnoli), TotalBytes: uint64(state.Len()), Data: state.Bytes(),
	}})).rejection)
	require.NoError(t, m.apply(moveEntry(t, &metav1.ShardMove{Move: 4, Op: opCommit})).err)
	return m
}

func TestWriteFromBeforeARenameDoesNotTakeTheNextSequence(t *testing.T) {
	for name, carry := range map[string]func(*testing.T, *testFSM) *testFSM{
		"log":      func(_ *testing.T, m *testFSM) *testFSM { return m },
		"snapshot": func(t *testing.T, m *testFSM) *testFSM { t.Helper(); return restored(t, persist(t, m)) },
		"move":     moved,
	} {
		t.Run(name, func(t *testing.T) {
			m := newTestFSM(t)
			require.NoError(t, m.apply(encodeRename(1, trashedIndex, []uint64{7})).err)
			m = carry(t, m)
			b := AppendBatch{PartitionID: 7, Data: buildBatch(t, batchConfig{n: 1, id: 3})}
			require.True(t, m.fsm.renamedAfter(trashedIndex-1, []AppendBatch{b}), "a leader must know that its batches need an index")
			for _, b.metadataIndex = range []uint64{0, trashedIndex - 1} {
				require.Equal(t, AppendResult{Reason: reason.Moved}, m.step(nil, b).results[0])
			}
			b.metadataIndex = trashedIndex + 1
			require.Equal(t, AppendResult{}, m.step(nil, b).results[0])
		})
	}
}

// staleMetadata serves an old view until the first barrier.
type staleMetadata struct {
	Metadata

	old atomic.Pointer[fsm.View]
}

func (m *staleMetadata) View() *fsm.View { return cmp.Or(m.old.Load(), m.Metadata.View()) }

func (m *staleMetadata) Barrier(ctx context.Context) error {
	m.old.Store(nil)
	return m.Metadata.Barrier(ctx)
}

func TestLeaderWithMetadataFromBeforeTheDeletionRejectsTheFormerName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stale := &staleMetadata{}
		n := newNode(t, 1, func(c *Config) { neverUpload(c); stale.Metadata, c.Metadata = c.Metadata, stale })
		before := n.metadata.View()
		topic, _ := before.Topic("t")
		n.metadata.do(t, fsm.NewCommand(&metav1.DeleteTopic{Name: "t", Uuid: topic.UUID[:], TimeMs: 1, ExpiresMs: 2}))
		term, err := n.shard.ForgetProducers(t.Context(), topic.PartitionIDs, true)
		require.NoError(t, err)
		n.metadata.do(t, fsm.NewCommand(&metav1.UndeleteTopic{Name: "u", Uuid: topic.UUID[:], Terms: map[uint32]uint64{0: term}}))
		write := func(name string) AppendResult {
			b := AppendBatch{PartitionID: topic.PartitionIDs[0], Topic: name, Data: buildBatch(t, batchConfig{n: 1, id: 3}), Rules: KafkaRules}
			results, err := n.shard.Append(t.Context(), []AppendBatch{b}, false)
			require.NoError(t, err)
			return results[0]
		}
		stale.old.Store(before)
		require.Equal(t, AppendResult{Reason: reason.PartitionNotFound}, write("t"))
		require.Equal(t, AppendResult{}, write("u"), "the first batch for the new name is no duplicate")
	})
}
