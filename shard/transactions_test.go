package shard

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// firstPartition returns the id of the first partition of topic "t".
func (n *node) firstPartition() uint64 {
	topic, _ := n.metadata.View().Topic("t")
	return topic.PartitionIDs[0]
}

// initTransactions starts a new epoch of the transactional id "id".
func (n *node) initTransactions() txn.Ref {
	n.t.Helper()
	res, err := n.shard.RunTransaction(n.t.Context(), TransactionRequest{Command: txn.Command{
		Op: txn.OpInit, Ref: txn.Ref{ID: "id", Name: txn.Name{Producer: txn.NoProducer}}, NewProducerID: 5, TimeoutMs: 3_600_000,
	}})
	require.NoError(n.t, err)
	return txn.Ref{ID: "id", Name: res.Name}
}

func (n *node) appendPart(ref txn.Ref, value string) {
	n.t.Helper()
	results, err := n.shard.Append(n.t.Context(), []AppendBatch{partBatch(n.t, n.firstPartition(), ref, 0, value)}, false)
	require.NoError(n.t, err)
	require.Equal(n.t, reason.None, results[0].Reason)
}

func neverUpload(c *Config) { c.UploadInterval, c.UploadBytes = time.Hour, 1<<40 }

// A read from the Raft log counts batches to compute their offsets, so it must skip the markers that closed no part.
func TestLogReadSkipsUnusedMarkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { neverUpload(c); c.TailBytes = 0 })
		id, ref := n.firstPartition(), n.initTransactions()
		n.appendPart(ref, "first")
		for range 2 {
			require.NoError(t, n.shard.WriteMarker(t.Context(), *markerOf(ref, false, id)))
		}
		for range 2 {
			_, err := n.shard.Append(t.Context(), []AppendBatch{{PartitionID: id, Data: plainBatch(t, 1, "plain")}}, false)
			require.NoError(t, err)
		}
		batches, err := record.Split(n.read(id, 0))
		require.NoError(t, err)
		var markers []bool
		for _, b := range batches {
			markers = append(markers, b.Control())
		}
		require.Equal(t, []bool{false, true, false, false}, markers)
		require.Equal(t, []record.AbortedRange{{ProducerID: 5, First: 0, Last: 1}}, n.shard.Aborted(id, 0, 4).Ranges)
		require.Empty(t, n.shard.Aborted(id, 2, 4).Ranges)
	})
}

func TestTransactionInOneShardIsOneEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, neverUpload)
		id, ref := n.firstPartition(), n.initTransactions()
		before := n.shard.AppliedIndex()
		request := TransactionRequest{
			Command: txn.Command{Op: txn.OpCommit, Ref: ref, Commit: true, Participants: txn.NewParticipants([]uint64{id}, nil)},
			Writes:  []AppendBatch{partBatch(t, id, ref, 0, "v")},
			Offsets: &group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: id, Offset: 9}}},
		}
		for attempt := range uint64(2) {
			res, err := n.shard.RunTransaction(t.Context(), request)
			require.NoError(t, err)
			require.Equal(t, ref.Producer.Epoch+1, res.Producer.Epoch)
			require.Equal(t, Bounds{HighWatermark: 2, LastStable: 2, DataEnd: 1}, n.shard.Bounds(id))
			require.LessOrEqual(t, n.shard.AppliedIndex(), before+attempt+1)
		}
		offsets, err := n.shard.groups.Offsets(t.Context(), "g", nil)
		require.NoError(t, err)
		require.Equal(t, request.Offsets.Offsets, offsets)
		active, err := n.shard.TransactionCoordinator().List(true)
		require.NoError(t, err)
		require.Empty(t, active)
	})
}

// The node of a native transaction may fail between its writes and the decision.
func TestOrphanedPartsAreAborted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		id, ref := n.firstPartition(), n.initTransactions()
		n.appendPart(ref, "orphan")
		require.NoError(t, n.shard.CommitPending(t.Context(), group.PendingCommit{
			Transaction: ref, Commit: group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: id}}},
		}))
		require.Len(t, n.shard.OpenParts(nil), 2)
		n.restart()
		require.Eventually(t, func() bool { return len(n.shard.OpenParts(nil)) == 0 }, 40*time.Second, 10*time.Millisecond)
		require.Equal(t, Bounds{HighWatermark: 2, LastStable: 2}, n.shard.Bounds(id))
		_, err := n.shard.RunTransaction(t.Context(), TransactionRequest{Command: txn.Command{Op: txn.OpCommit, Ref: ref, Commit: true}})
		require.ErrorIs(t, err, txn.ErrTimedOut)
		metrics := n.shard.cfg.Metrics.transactions
		require.InDelta(t, 2, testutil.ToFloat64(metrics.orphans), 0)
		require.InDelta(t, 1, testutil.ToFloat64(metrics.aborted[txn.CauseOrphan]), 0)
	})
}

func TestWriteWaitsForThePreviousPart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		n.appendPart(n.initTransactions(), "zombie")
		n.appendPart(n.initTransactions(), "successor")
		require.Equal(t, Bounds{HighWatermark: 3, LastStable: 2}, n.shard.Bounds(n.firstPartition()))
	})
}

// unreachableLeaders fails to write markers until it is told otherwise.
type unreachableLeaders struct {
	onlyShard
	attempts  atomic.Int64
	reachable atomic.Bool
}

func (u *unreachableLeaders) WriteMarker(ctx context.Context, shard uint32, m txn.Marker) error {
	if u.attempts.Add(1); !u.reachable.Load() {
		return reason.New(reason.ShardNotFound, "the shard has moved")
	}
	return u.onlyShard.WriteMarker(ctx, shard, m)
}

func TestRejectedMarkerIsNotDelivered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leaders := &unreachableLeaders{}
		n := newNode(t, 1, func(c *Config) { c.Leaders = leaders })
		leaders.s = n.shard
		id, ref := n.firstPartition(), n.initTransactions()
		n.appendPart(ref, "v")
		// Without a marker of its own, the entry leaves the delivery to the coordinator, as for another shard.
		_, err := n.shard.proposeStep(t.Context(), &step{command: &txn.Command{
			Op: txn.OpCommit, Ref: ref, Commit: true, Participants: txn.NewParticipants([]uint64{id}, nil),
		}}, nil)
		require.NoError(t, err)
		require.Eventually(t, func() bool { return leaders.attempts.Load() >= 3 }, 20*time.Second, 5*time.Millisecond)
		leaders.reachable.Store(true)
		require.NoError(t, n.shard.AwaitTransactions(t.Context(), StageDelivered, ""))
		require.Equal(t, Bounds{HighWatermark: 2, LastStable: 2, DataEnd: 1}, n.shard.Bounds(id))
	})
}

func TestPartitionsNewerThanTheViewAreNotSkipped(t *testing.T) {
	m := newMetadata(t, 1, 1)
	topic, _ := m.View().Topic("t")
	deleted := topic.PartitionIDs[0]
	m.deleteTopic(t)
	byShard, unknown := splitParticipants(m.View(), txn.NewParticipants([]uint64{deleted, deleted + 1}, []string{"g"}))
	require.Equal(t, map[uint32]txn.Participants{0: {Groups: []string{"g"}}}, byShard)
	require.Equal(t, []uint64{deleted + 1}, unknown.Partitions)
}

func TestFullLogDoesNotPreventAnEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, neverUpload)
		id, ref := n.firstPartition(), n.initTransactions()
		cmd := txn.Command{Op: txn.OpEnlist, Ref: ref, Commit: true, Participants: txn.NewParticipants([]uint64{id}, nil)}
		_, err := n.shard.RunTransaction(t.Context(), TransactionRequest{Command: cmd})
		require.NoError(t, err)
		n.appendPart(ref, "v")

		n.configure = func(c *Config) { neverUpload(c); c.Budget = NewBudget(t.TempDir(), 1, 0) }
		n.restart()
		require.Eventually(t, func() bool { return n.shard.cfg.Budget.Check() != nil }, 20*time.Second, 5*time.Millisecond)
		cmd.Op = txn.OpEnd
		_, err = n.shard.RunTransaction(t.Context(), TransactionRequest{Command: cmd})
		require.NoError(t, err)
		require.Equal(t, Bounds{HighWatermark: 2, LastStable: 2, DataEnd: 1}, n.shard.Bounds(id))
	})
}

// recordedBackups records the end of partition 1 in the manifest whenever a backup was saved.
type recordedBackups struct {
	GroupBackups
	shard *Shard
	ends  []int64
}

func (r *recordedBackups) Save(context.Context, string, uint32, string, uint64, []byte) error {
	p, _ := r.shard.cfg.Metadata.View().Partition(1)
	r.ends = append(r.ends, p.NextBase())
	return nil
}

func TestOffsetBackupWaitsForTheOutputs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		backups := &recordedBackups{}
		n := newNode(t, 1, func(c *Config) { neverUpload(c); c.Groups = backups })
		backups.shard = n.shard
		id, ref := n.firstPartition(), n.initTransactions()
		_, err := n.shard.RunTransaction(t.Context(), TransactionRequest{
			Command: txn.Command{Op: txn.OpCommit, Ref: ref, Commit: true, Participants: txn.NewParticipants([]uint64{id}, nil)},
			Writes:  []AppendBatch{partBatch(t, id, ref, 0, "v")},
			Offsets: &group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: id, Offset: 9}}},
		})
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err = n.shard.backUpGroups(ctx, "")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NoError(t, n.shard.AwaitTransactions(t.Context(), StageFlushed, ""))
		_, err = n.shard.backUpGroups(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, []int64{2}, backups.ends, "the record and its marker")
	})
}
