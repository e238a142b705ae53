package shard

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/object"
)

// startSlotMove moves the group "g" and the transactional id "id", which start in shard 0, to the other shard.
func (c *twoShards) startSlotMove() uint64 {
	from, _ := c.metadata.View().GroupShard("g")
	c.metadata.do(c.t, fsm.StartMoveCommand(fsm.Move{From: from, To: 1 - from, Slots: []uint32{fsm.SlotOf("g"), fsm.SlotOf("id")}}, rand.Uint64()))
	return c.metadata.View().LastMoveID()
}

func (c *twoShards) moveSlots() {
	c.startSlotMove()
	c.awaitSettled()
}

func (n *node) commitOffset(name string, offset int64) {
	n.t.Helper()
	require.NoError(n.t, n.shard.groups.CommitOffsets(n.t.Context(), name, group.Committer{}, []group.Offset{{PartitionID: moving, Offset: offset}}))
}

func (n *node) requireOffset(want int64) {
	n.t.Helper()
	offsets, err := n.shard.groups.Offsets(n.t.Context(), "g", nil)
	require.NoError(n.t, err)
	require.Len(n.t, offsets, 1)
	require.Equal(n.t, want, offsets[0].Offset)
}

func pendingOffset(ref txn.Ref, offset int64) group.PendingCommit {
	return group.PendingCommit{Transaction: ref, Commit: group.Commit{Group: "g", Kafka: true, Offsets: []group.Offset{{PartitionID: moving, Offset: offset}}}}
}

// requireSlotsMoved checks that a shard rejects reads and writes for "g" and "id". Writes bypass the coordinators, as
// does an entry that was proposed just before the fence.
func (n *node) requireSlotsMoved(ref txn.Ref) {
	n.t.Helper()
	ctx, s, errs := n.t.Context(), n.shard, make(map[string]error)
	_, errs["offsets"] = s.groups.Offsets(ctx, "g", nil)
	_, errs["heartbeat"] = s.groups.RunGroup(ctx, heartbeat("g", "a", 1, 2, moving))
	_, errs["resolve"] = s.RunTransaction(ctx, TransactionRequest{Command: txn.Command{Op: txn.OpResolve, Ref: ref}})
	errs["pending commit"] = s.CommitPending(ctx, pendingOffset(ref, 99))
	o, err := s.proposeStep(ctx, &step{command: &txn.Command{Op: txn.OpResolve, Ref: ref}}, nil)
	require.NoError(n.t, err)
	errs["resolve entry"] = o.Rejection
	kind, body := (&group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: moving}}}).Encode()
	_, errs["commit entry"], err = s.GroupLog().Propose(ctx, kind, body)
	require.NoError(n.t, err)
	body, err = new(leave("g", "a", -1)).Encode()
	require.NoError(n.t, err)
	_, errs["leave entry"], err = s.GroupLog().Propose(ctx, group.KindCommand, body)
	require.NoError(n.t, err)
	for name, err := range errs {
		require.Error(n.t, err, name)
		require.Equal(n.t, reason.Moved, reason.Of(err).Reason, name)
	}
}

func TestSlotsMoveWithTheirGroupsAndTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		from, to := c.nodes[0], c.nodes[1]
		from.commitOffset("g", 3)
		from.commitOffset("slow", 1) // in a slot that stays
		from.run(heartbeat("g", "a", 0, 1))
		ref := from.initTransactions()
		_, err := from.shard.RunTransaction(t.Context(), TransactionRequest{Command: txn.Command{
			Op: txn.OpEnlist, Ref: ref, Participants: txn.NewParticipants(nil, []string{"g"}),
		}})
		require.NoError(t, err)
		require.NoError(t, from.shard.CommitPending(t.Context(), pendingOffset(ref, 8)))

		resume, id := c.stall(), c.startSlotMove()
		c.await(func() bool { return from.shard.slotTable()[fsm.SlotOf("g")].Phase == leaving })
		from.requireSlotsMoved(ref)
		c.metadata.do(t, fsm.CancelMoveCommand(id, "by the test", 1))
		c.awaitSettled()
		resume()
		from.requireOffset(3)

		c.moveSlots()
		for _, n := range c.nodes {
			n.checkpoint()
			c.restart(n)
			n.waitLeader()
		}
		from.requireSlotsMoved(ref)
		require.Equal(t, map[string]uint64{"slow": 0}, from.shard.Rebalances())
		require.Equal(t, TransactionLoad{}, from.shard.TransactionLoad())
		require.Empty(t, from.shard.OpenParts(nil))
		page, err := from.shard.Transactions(t.Context(), TransactionQuery{ID: "id"})
		require.NoError(t, err)
		require.Empty(t, page.States)

		to.requireOffset(3)
		require.Equal(t, group.Result{Epoch: 1, Assigned: []uint64{moving}}, to.run(heartbeat("g", "a", 1, 2, moving)))
		c.moveSlots()
		_, err = from.shard.RunTransaction(t.Context(), TransactionRequest{Command: txn.Command{Op: txn.OpEnd, Ref: ref, Commit: true}})
		require.NoError(t, err)
		from.requireOffset(8)
	})
}

func TestInlineWriteToAMovedPartitionDoesNotAbort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		c.moveSlots()
		n := c.nodes[1]
		ref := n.initTransactions()
		c.move()
		command := txn.Command{Op: txn.OpCommit, Ref: ref, Commit: true, Participants: txn.NewParticipants([]uint64{moving}, nil)}
		_, err := n.shard.RunTransaction(t.Context(), TransactionRequest{Command: command, Writes: []AppendBatch{partBatch(t, moving, ref, 0, "v")}})
		require.Error(t, err)
		require.Equal(t, reason.Moved, reason.Of(err).Reason)
		_, err = n.shard.RunTransaction(t.Context(), TransactionRequest{Command: command})
		require.NoError(t, err)
	})
}

// failingBackups rejects the saves of shard 1 while it is down.
type failingBackups struct {
	*recovery.GroupBackups
	down atomic.Bool
}

func (b *failingBackups) Save(ctx context.Context, clusterID string, shard uint32, recoveryID string, index uint64, data []byte) error {
	if shard == 1 && b.down.Load() {
		return object.ErrUnavailable
	}
	return b.GroupBackups.Save(ctx, clusterID, shard, recoveryID, index, data)
}

// requireRecovered recovers a copy of the backups with metadata that predates all moves, and checks the offset of "g".
func requireRecovered(t *testing.T, backups *object.Memory, want int64) {
	t.Helper()
	m, bucket := newMetadata(t, 2, 1), object.NewMemory()
	require.NoError(t, object.Walk(t.Context(), backups, "", func(a object.Attributes) error {
		r, err := backups.Get(t.Context(), a.Name, 0, -1)
		require.NoError(t, err)
		data, err := io.ReadAll(r)
		require.NoError(t, errors.Join(err, r.Close()))
		return bucket.Put(t.Context(), a.Name, bytes.NewReader(data), a.SizeBytes)
	}))
	m.uploadUpTo(t, 100)
	m.recoverFromBucket(t, bucket)
	n := newBackedUpNode(t, m, bucket)
	n.requireOffset(want)
	n.shutDown()
}

func TestSourceKeepsItsBackupsUntilTheDestinationHasSavedTheSlot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		bucket := object.NewMemory()
		backups := &failingBackups{GroupBackups: &recovery.GroupBackups{Bucket: bucket, Grace: -1 << 60}}
		backups.down.Store(true)
		c := newTwoShards(t, func(cfg *Config) { neverUpload(cfg); cfg.Groups = backups })
		from, to := c.nodes[0], c.nodes[1]
		backUp := func(n *node) {
			saved, err := n.shard.backUpGroups(t.Context(), "")
			require.NoError(t, err)
			require.NoError(t, n.shard.pruneGroupBackups(t.Context(), &saved))
		}
		requireSource := func(mayRetire bool, kept int) {
			t.Helper()
			saved, err := from.shard.slotsSaved(t.Context())
			require.NoError(t, err)
			require.Equal(t, mayRetire, saved)
			require.NoError(t, object.Walk(t.Context(), bucket, "C1/groups/0/", func(object.Attributes) error { kept--; return nil }))
			require.Zero(t, kept)
		}
		from.commitOffset("g", 3)
		backUp(from)
		c.moveSlots()
		to.commitOffset("g", 7)
		for range 4 {
			backUp(from)
		}
		requireSource(false, 5)
		requireRecovered(t, bucket, 3)

		backups.down.Store(false)
		backUp(to)
		backUp(from)
		requireSource(true, 3)
		requireRecovered(t, bucket, 7)
	})
}

// movingLeaders moves the slots after shard 1 has reported its deliveries, and before shard 0 does.
type movingLeaders struct {
	Leaders
	move     func()
	once     sync.Once
	reported chan struct{}
	reports  atomic.Int32 // of shard 1
}

func (l *movingLeaders) AwaitTransactions(ctx context.Context, number uint32, stage Stage, id string) error {
	if stage == StageDelivered && number == 0 {
		<-l.reported
		l.once.Do(l.move)
	}
	err := l.Leaders.AwaitTransactions(ctx, number, stage, id)
	if stage == StageDelivered && number == 1 && l.reports.Add(1) == 1 {
		close(l.reported)
	}
	return err
}

func TestAwaitOutputsAsksAgainForASlotThatMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leaders := &movingLeaders{reported: make(chan struct{})}
		c := newTwoShards(t, func(cfg *Config) {
			if neverUpload(cfg); cfg.Shard == 0 {
				leaders.Leaders, cfg.Leaders = cfg.Leaders, leaders
			}
		})
		c.move() // the view then has an older move, so only the moved slots are asked for again
		leaders.move = c.moveSlots
		require.NoError(t, c.nodes[0].shard.awaitOutputs(t.Context()))
		require.EqualValues(t, 2, leaders.reports.Load())
	})
}
