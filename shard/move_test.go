package shard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
)

// moving is the id of the only partition of a twoShards. It starts in shard 1.
const moving = 1

// twoShards runs two shards with one replica each, and connects them.
type twoShards struct {
	t        *testing.T
	metadata *metadata
	nodes    [2]*node
	running  [2]atomic.Pointer[Shard]
	// storeDown makes all uploads fail.
	storeDown atomic.Bool
	// noCoordinator keeps reports from aborting the parts of transactions that a test has made up.
	noCoordinator atomic.Bool

	mu sync.Mutex
	// handedOver has the body of every HandOver request.
	handedOver [][]byte
	// stalled, if set, blocks the requests that carry state until it is closed.
	stalled chan struct{}
}

func newTwoShards(t *testing.T, change func(*Config)) *twoShards {
	t.Helper()
	c := &twoShards{t: t, metadata: newMetadata(t, 2, 1)}
	bucket := object.NewMemory()
	bucket.Before = func(context.Context, string, string) error {
		if c.storeDown.Load() {
			return errors.New("the store is down")
		}
		return nil
	}
	for number := range uint32(2) {
		n := newIdleNode(t, fmt.Sprint("n", number), c.metadata, bucket, func(cfg *Config) {
			cfg.Shard, cfg.Replica.Group, cfg.Leaders = number, transport.Shard(number), c
			change(cfg)
		})
		n.start()
		require.NoError(t, n.shard.Replica().Bootstrap())
		c.nodes[number] = n
		c.running[number].Store(n.shard)
	}
	for _, n := range c.nodes {
		n.waitLeader()
	}
	return c
}

func (c *twoShards) RunTransaction(ctx context.Context, number uint32, r TransactionRequest) (txn.Result, error) {
	if c.noCoordinator.Load() {
		return txn.Result{}, ErrNotReady
	}
	return c.running[number].Load().RunTransaction(ctx, r)
}

func (c *twoShards) WriteMarker(ctx context.Context, number uint32, m txn.Marker) error {
	return c.running[number].Load().WriteMarker(ctx, m)
}

func (c *twoShards) AwaitTransactions(ctx context.Context, number uint32, stage Stage, id string) error {
	return c.running[number].Load().AwaitTransactions(ctx, stage, id)
}

func (c *twoShards) HandOver(ctx context.Context, number uint32, entry []byte) (uint64, error) {
	m, _, err := decodeMove(entry)
	c.mu.Lock()
	c.handedOver = append(c.handedOver, entry)
	stalled := c.stalled
	c.mu.Unlock()
	if err == nil && m.GetState() != nil && stalled != nil {
		select {
		case <-stalled:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return c.running[number].Load().HandOver(ctx, entry)
}

// stall stops the next move after its fence, until the returned function is called.
func (c *twoShards) stall() (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	stalled := make(chan struct{})
	c.stalled = stalled
	return func() { close(stalled) }
}

func (c *twoShards) restart(n *node) {
	n.restart()
	c.running[n.shard.Number()].Store(n.shard)
}

// owner returns the node whose shard has the partition, and the other node.
func (c *twoShards) owner() (owner, other *node) {
	p, _ := c.metadata.View().Partition(moving)
	return c.nodes[p.Shard], c.nodes[1-p.Shard]
}

func (c *twoShards) startMove() uint64 {
	from, to := c.owner()
	c.metadata.do(c.t, fsm.StartMoveCommand(fsm.Move{From: from.shard.Number(), To: to.shard.Number(), Partitions: []uint64{moving}}, rand.Uint64()))
	return c.metadata.View().LastMoveID()
}

// startFencedMove returns once the source has applied the fence.
func (c *twoShards) startFencedMove() (id uint64, resume func()) {
	from, _ := c.owner()
	resume, id = c.stall(), c.startMove()
	c.await(func() bool { return !from.shard.Holds(moving) })
	return id, resume
}

func (c *twoShards) await(condition func() bool) {
	c.t.Helper()
	require.Eventually(c.t, condition, 30*time.Second, time.Millisecond)
}

// awaitSettled waits until the moves are closed, and both shards accept or reject appends accordingly.
func (c *twoShards) awaitSettled() {
	c.t.Helper()
	c.await(func() bool {
		return len(c.metadata.View().OpenMoves()) == 0 && !slices.ContainsFunc(c.nodes[:], func(n *node) bool {
			return len(n.shard.dueMoves()) > 0 || n.shard.proposer.holding.Load()
		})
	})
}

func (c *twoShards) move() {
	c.t.Helper()
	id := c.startMove()
	c.awaitSettled()
	mv, _ := c.metadata.View().Move(id)
	require.Equal(c.t, fsm.MoveFinished, mv.State, mv.Message)
}

// numbered returns the batch of producer 7 whose only record has the given sequence.
func numbered(t *testing.T, sequence int) []AppendBatch {
	t.Helper()
	return []AppendBatch{{PartitionID: moving, Data: buildBatch(t, batchConfig{n: 1, id: 7, seq: int32(sequence), value: fmt.Sprint(sequence, "-")})}}
}

func (n *node) store(batches []AppendBatch) AppendResult {
	n.t.Helper()
	results, err := n.shard.Append(n.t.Context(), batches, false)
	require.NoError(n.t, err)
	require.Equal(n.t, reason.None, results[0].Reason)
	return results[0]
}

func TestMoveNeedsNoObjectStoreAndCarriesProducers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, func(cfg *Config) { cfg.TailBytes = 0 })
		c.storeDown.Store(true)
		from, to := c.owner()
		want := values{"0-0"}
		from.store(numbered(t, 0))
		for range 3 { // more than one entry
			value := strings.Repeat("x", maxHandOverBytes/2)
			from.store([]AppendBatch{{PartitionID: moving, Data: plainBatch(t, 1, value)}})
			want = append(want, value+"0")
		}
		c.move()

		require.Equal(t, AppendResult{Duplicate: true}, to.store(numbered(t, 0)))
		_, err := from.shard.Append(t.Context(), numbered(t, 1), false)
		require.Equal(t, &MovedError{PartitionIDs: []uint64{moving}}, err)
		_, err = from.shard.LeaderHighWatermark(moving)
		require.ErrorIs(t, err, ErrMoved, "the former shard must not report an end")
		_, err = from.shard.Read(t.Context(), moving, 4, 1000)
		require.ErrorIs(t, err, ErrMoved)
		from.requireLog(moving, 0, want)
		require.Zero(t, from.shard.PendingBytes())

		require.EqualValues(t, 4, to.store(numbered(t, 1)).BaseOffset)
		to.checkpoint()
		c.restart(to)
		c.storeDown.Store(false)
		to.waitUploaded()
		to.requireLog(moving, 0, append(want, "1-0"))
	})
}

func TestAppendsWaitForTheOutcomeOfAMove(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		from, to := c.owner()
		from.store(numbered(t, 0))
		id, _ := c.startFencedMove()
		for _, n := range c.nodes {
			_, err := n.shard.Append(t.Context(), numbered(t, 1), false)
			require.ErrorIs(t, err, ErrMoved, "no shard accepts appends during the fence")
		}
		require.Equal(t, Bounds{}, to.shard.Bounds(moving))
		c.metadata.do(t, fsm.CancelMoveCommand(id, "canceled by the test", 1))
		c.awaitSettled()
		require.EqualValues(t, 1, from.store(numbered(t, 1)).BaseOffset)
		require.Zero(t, to.shard.PendingBytes())

		// A client can reach the destination before that shard has applied the outcome.
		_, resume := c.startFencedMove()
		c.await(to.shard.proposer.holding.Load)
		time.AfterFunc(50*time.Millisecond, resume)
		require.EqualValues(t, 2, to.store(numbered(t, 2)).BaseOffset)
	})
}

func TestDurableAppendWaitsForTheDestinationToUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		c.storeDown.Store(true)
		from, _ := c.owner()
		uploadedEnd, batches := make(chan int64, 1), numbered(t, 0)
		go func() {
			_, err := from.shard.Append(t.Context(), batches, true)
			if p, _ := c.metadata.View().Partition(moving); err == nil {
				uploadedEnd <- p.UploadedEnd
			}
			close(uploadedEnd)
		}()
		c.await(func() bool { return from.shard.HighWatermark(moving) == 1 })
		c.move()
		require.Never(t, func() bool { return len(uploadedEnd) > 0 }, 100*time.Millisecond, 5*time.Millisecond)
		c.storeDown.Store(false)
		require.EqualValues(t, 1, <-uploadedEnd)
	})
}

func TestOpenTransactionsMoveWithTheirPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		c.noCoordinator.Store(true)
		from, to := c.owner()
		name := func(id int64) txn.Ref {
			return txn.Ref{ID: fmt.Sprint("id", id), Name: txn.Name{Producer: txn.Producer{ID: id}}}
		}
		aborted, open := name(5), name(6)
		from.appendPart(aborted, "aborted")
		require.NoError(t, from.shard.WriteMarker(t.Context(), *markerOf(aborted, false, moving)))
		from.appendPart(open, "open")
		frozen := from.shard.Bounds(moving)

		_, resume := c.startFencedMove()
		// The step bypasses the leader's check, as a marker does that is logged just after the fence.
		o, err := from.shard.proposeStep(t.Context(), &step{marker: markerOf(open, true, moving)}, nil)
		require.NoError(t, err)
		require.ErrorIs(t, o.Rejection, ErrMoved)
		resume()
		c.awaitSettled()
		require.Equal(t, frozen, to.shard.Bounds(moving))
		require.NoError(t, from.shard.deliverTo(t.Context(), from.shard.Number(), *markerOf(open, true, moving)))

		require.Equal(t, Bounds{HighWatermark: 4, LastStable: 4, DataEnd: 3}, to.shard.Bounds(moving))
		require.Equal(t, []record.AbortedRange{{ProducerID: 5, First: 0, Last: 1}}, to.shard.Aborted(moving, 0, 4).Ranges)
		results, err := to.shard.Append(t.Context(), []AppendBatch{partBatch(t, moving, aborted, 1, "late")}, false)
		require.NoError(t, err)
		require.Equal(t, reason.ProducerFenced, results[0].Reason)
		require.Equal(t, frozen, from.shard.Bounds(moving), "the former shard must not expose the records of the open part")
		require.Zero(t, from.shard.TransactionLoad().OpenParts+to.shard.TransactionLoad().OpenParts)
	})
}

func TestLateEntriesOfEarlierMovesChangeNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		first, second := c.owner()
		first.store(numbered(t, 0))
		c.move()
		second.store(numbered(t, 1))
		c.move()
		first.store(numbered(t, 2))

		fence := &metav1.ShardMove{Move: 1, Op: opFence, PartitionIds: []uint64{moving}}
		require.ErrorIs(t, first.shard.proposeMove(t.Context(), fence), errMoveConflict)
		for _, n := range c.nodes {
			for _, entry := range c.handedOver {
				_, err := n.shard.HandOver(t.Context(), entry)
				require.ErrorIs(t, err, errMoveConflict)
			}
		}
		first.store(numbered(t, 3))

		// The outcome of an earlier move must not end the fence of the current one.
		_, resume := c.startFencedMove()
		require.NoError(t, first.shard.proposeMove(t.Context(), &metav1.ShardMove{Move: 1, Op: opRollBack, PartitionIds: []uint64{moving}}))
		require.False(t, first.shard.Holds(moving))
		resume()
		c.awaitSettled()
		second.requireLog(moving, 0, values{"0-0", "1-0", "2-0", "3-0"})
	})
}

func TestTopicDeletedDuringAMoveIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		from, _ := c.owner()
		from.store(numbered(t, 0))
		c.startFencedMove()
		c.metadata.deleteTopic(t)
		c.awaitSettled()
		c.await(func() bool { return len(c.metadata.View().DeletedTopics()) == 0 })
		for _, n := range c.nodes {
			require.Empty(t, n.shard.fsm.partitionIDs())
			require.Zero(t, n.shard.PendingBytes())
		}
	})
}

func TestShardRetiresOnlyAfterItsRecordsAreUploaded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		c.storeDown.Store(true)
		from, _ := c.owner()
		from.store(numbered(t, 0))
		c.metadata.do(t, fsm.ShardStateCommand(1, fsm.ShardDraining, 0))
		c.metadata.do(t, fsm.StartMoveCommand(fsm.Move{From: 1, To: 0, Partitions: []uint64{moving}, Slots: c.metadata.View().SlotsOf(1)}, rand.Uint64()))
		c.awaitSettled()
		require.NoError(t, from.shard.retireIfDrained(t.Context()))
		require.Equal(t, fsm.ShardDraining, c.metadata.View().ShardState(1))
		c.storeDown.Store(false)
		c.await(func() bool { return c.metadata.View().ShardState(1) == fsm.ShardRetired })
	})
}

// The partition moves back and forth between writes, uploads, checkpoints and restarts, some of them during the fence.
func TestReadsMatchWritesAcrossRandomMoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		rnd := rand.New(rand.NewPCG(seed, 0))
		c := newTwoShards(t, func(cfg *Config) { cfg.TailBytes, cfg.UploadInterval, cfg.UploadBytes = 200, time.Hour, 500 })
		var want values
		for range 25 {
			owner, _ := c.owner()
			for range rnd.IntN(6) {
				require.EqualValues(t, len(want), owner.store(numbered(t, len(want))).BaseOffset)
				want = append(want, fmt.Sprint(len(want), "-0"))
			}
			id, resume := c.startFencedMove()
			n := c.nodes[rnd.IntN(2)]
			if rnd.IntN(2) == 0 {
				n.checkpoint()
			}
			if rnd.IntN(6) == 0 {
				c.restart(n)
			}
			if rnd.IntN(3) == 0 {
				c.metadata.do(t, fsm.CancelMoveCommand(id, "canceled by the test", 1))
			}
			resume()
			c.awaitSettled()
			owner, other := c.owner()
			owner.requireLog(moving, 0, want)
			require.Zero(t, other.shard.PendingBytes())
		}
	})
}
