package shard

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// openTransaction writes one record to partition 1, in a transaction that the coordinator knows to be open.
func (n *node) openTransaction(id string, producerID int64) txn.Ref {
	n.t.Helper()
	run := func(cmd txn.Command) txn.Ref {
		res, err := n.shard.RunTransaction(n.t.Context(), TransactionRequest{Command: cmd})
		require.NoError(n.t, err)
		return txn.Ref{ID: id, Name: res.Name}
	}
	ref := run(txn.Command{Op: txn.OpInit, Ref: txn.Ref{ID: id, Name: txn.Name{Producer: txn.NoProducer}}, NewProducerID: producerID, TimeoutMs: 3_600_000})
	ref = run(txn.Command{Op: txn.OpEnlist, Ref: ref, Participants: txn.NewParticipants([]uint64{1}, nil)})
	n.appendPart(ref, id)
	return ref
}

// flushManifest uploads partition 1, and returns its manifest.
func (n *node) flushManifest() *fsm.Partition {
	n.t.Helper()
	require.NoError(n.t, n.shard.Flush(n.t.Context(), 1, n.shard.HighWatermark(1)))
	p, _ := n.metadata.View().Partition(1)
	return p
}

func (n *node) requireUploadedAborts(p *fsm.Partition, complete bool, want ...record.AbortedRange) {
	n.t.Helper()
	ranges, isComplete, err := aborts.Collect(n.t.Context(), n.segments, nil, p, 0, p.UploadedEnd)
	require.NoError(n.t, err)
	require.Equal(n.t, want, ranges)
	require.Equal(n.t, complete, isComplete)
}

func TestUploadPassesAnOpenTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.write(1, 2, "plain", false)
		require.False(t, n.flushManifest().HasTransactions())

		ref := n.openTransaction("a", 5)
		n.write(1, 1, "plain", true)
		p := n.flushManifest()
		require.Equal(t, []int64{4, 2, 4}, []int64{p.UploadedEnd, p.StableEnd(), p.DataEnd()})
		n.requireUploadedAborts(p, false)

		require.NoError(t, n.shard.WriteMarker(t.Context(), *markerOf(ref, false, 1)))
		p = n.flushManifest()
		require.Equal(t, []int64{5, 5, 4}, []int64{p.UploadedEnd, p.StableEnd(), p.DataEnd()})
		n.requireUploadedAborts(p, true, record.AbortedRange{ProducerID: 5, First: 2, Last: 4})
	})
}

// The size limit can end a segment before the marker of a transaction that is already aborted. The segment counts as
// stable, so readers do not look at the next one.
func TestSegmentListsRangesThatEndLater(t *testing.T) {
	t.Parallel()
	var run memRun
	for base, producer := range []int64{-1, 5, 6} {
		b := plainBatch(t, 1, "v")
		if producer >= 0 {
			b = partBatch(t, 1, txn.Ref{Name: txn.Name{Producer: txn.Producer{ID: producer}}}, 0, "v").Data
		}
		run = append(run, memBatch{base: 10 + int64(base), data: b})
	}
	spanning, open := record.AbortedRange{ProducerID: 5, First: 11, Last: 14}, record.OpenPart{ProducerID: 6, First: 12}
	atCut := &segment.Transactions{DataEnd: 20, Lists: segment.Lists{
		Aborted: []record.AbortedRange{spanning, {ProducerID: 5, First: 15, Last: 16}}, Open: []record.OpenPart{open, {ProducerID: 7, First: 13}},
	}}
	want := &segment.Transactions{DataEnd: 11, Lists: segment.Lists{Aborted: []record.AbortedRange{spanning}, Open: []record.OpenPart{open}}}
	require.Equal(t, want, transactionsOf(atCut, &fsm.Partition{}, run))

	previous := fsm.Segment{EndOffset: 11, Transactions: fsm.SegmentTransactions{Present: true, DataEnd: 7}}
	require.EqualValues(t, 7, transactionsOf(atCut, &fsm.Partition{Segments: []fsm.Segment{previous}}, run[1:]).DataEnd)
}

func TestRepairCopiesTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		require.NoError(t, n.shard.WriteMarker(t.Context(), *markerOf(n.openTransaction("a", 5), false, 1)))
		name := n.flushManifest().Segments[0].Object
		segments, err := n.shard.RepairObject(t.Context(), name, n.listedIn(name))
		require.NoError(t, err)
		require.Equal(t, 1, segments)
		require.NoError(t, n.bucket.Delete(t.Context(), name))
		p := n.flushManifest()
		n.requireUploadedAborts(p, true, record.AbortedRange{ProducerID: 5, First: 0, Last: 1})

		name = p.Segments[0].Object
		require.NoError(t, n.bucket.Delete(t.Context(), name))
		_, err = n.shard.RepairObject(t.Context(), name, n.listedIn(name))
		require.ErrorIs(t, err, ErrTransactionsUnreadable)
	})
}

// The first attempt stops after the markers, and the next leader must not write them again.
func TestRecoveryAbortsOpenTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		groups := &fakeGroupBackups{}
		n := newNode(t, 1, func(c *Config) { uploadOnDemand(c); c.Groups = groups })
		require.NoError(t, n.shard.WriteMarker(t.Context(), *markerOf(n.openTransaction("committed", 5), true, 1)))
		old := n.openTransaction("open", 6)
		n.flushManifest()

		n.recoverCluster("01R")
		groups.unavailable.Store(true)
		n.wipe()
		require.Eventually(t, func() bool { return groups.failedSaves.Load() > 0 && n.shard.HighWatermark(1) > 0 }, 20*time.Second, 5*time.Millisecond)
		n.shutDown()
		groups.unavailable.Store(false)
		n.start()
		n.waitLeader()

		aborted := record.AbortedRange{ProducerID: 6, First: 2, Last: 3}
		require.Equal(t, Aborted{
			Bounds: Bounds{HighWatermark: 4, LastStable: 4, DataEnd: 1}, Ranges: []record.AbortedRange{aborted}, CompleteFrom: 3, Transactional: true,
		}, n.shard.Aborted(1, 0, 4))
		n.requireUploadedAborts(n.flushManifest(), true, aborted)

		_, err := n.shard.RunTransaction(t.Context(), TransactionRequest{Command: txn.Command{Op: txn.OpEnd, Ref: old, Commit: true}})
		require.Error(t, err, "the old producer must not commit")
		require.NotErrorIs(t, err, ErrNotReady)
		results, err := n.shard.Append(t.Context(), []AppendBatch{
			{PartitionID: 1, Topic: "t", Rules: KafkaRules, Data: buildBatch(t, batchConfig{n: 1, id: 9, seq: 40})},
		}, false)
		require.NoError(t, err)
		require.Equal(t, reason.None, results[0].Reason, "an idempotent producer continues")
	})
}

// Between the seed entry and the marker, the last stable offset hides the undecided records.
func TestSeedKeepsUnfinishedPartsOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.openTransaction("open", 6)
		n.write(1, 1, "plain", false)
		n.flushManifest()
		seeds, err := n.shard.seedPartitions(t.Context(), n.metadata.View())
		require.NoError(t, err)
		s := newState()
		s.applySeed(&metav1.ShardSeed{RecoveryId: "01R", Partitions: seeds})
		require.Equal(t, Bounds{HighWatermark: 2, LastStable: 0, DataEnd: 2}, s.partitions[1].bounds())
		require.Equal(t, 1, s.openParts)
	})
}

func TestObjectRestoredAfterRecoveryKeepsEveryOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { uploadOnDemand(c); c.Groups = &fakeGroupBackups{} })
		n.openTransaction("oldest", 4)
		committed := n.openTransaction("committed", 5)
		n.flushManifest()
		require.NoError(t, n.shard.WriteMarker(t.Context(), *markerOf(committed, true, 1)))
		n.openTransaction("newest", 6)
		name := n.flushManifest().Segments[1].Object
		size, _ := n.metadata.View().ObjectBytes(name)
		data, err := object.RangeReader{Getter: n.bucket}.ReadRange(t.Context(), name, 0, int64(size))
		require.NoError(t, err)
		require.NoError(t, n.bucket.Delete(t.Context(), name))
		_, err = n.shard.seedPartitions(t.Context(), n.metadata.View())
		require.ErrorIs(t, err, object.ErrNotFound, "neither markers nor the manifest would abort the open parts")

		n.recoverCluster("01R")
		n.wipe()
		n.waitLeader()
		n.write(1, 1, "later", false)
		p := n.flushManifest()
		_, _, err = aborts.Collect(t.Context(), n.segments, nil, p, 1, 2)
		require.ErrorIs(t, err, object.ErrNotFound)

		require.NoError(t, n.bucket.Put(t.Context(), name, bytes.NewReader(data), int64(size)))
		n.requireUploadedAborts(p, true, record.AbortedRange{ProducerID: 4, First: 0, Last: 4}, record.AbortedRange{ProducerID: 6, First: 3, Last: 4})
	})
}
