package shard

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// queueReader reads from the log of the shard that has the partition.
type queueReader struct {
	share.Node
	shards *twoShards
}

func (r *queueReader) ReadBatches(ctx context.Context, req share.ReadRequest) (res share.ReadResult, err error) {
	p, _ := r.shards.metadata.View().Partition(req.PartitionID)
	data, err := r.shards.running[p.Shard].Load().Read(ctx, req.PartitionID, req.Offset, req.MaxBytes)
	if err == nil {
		res.Batches, err = record.Split(data)
	}
	return res, err
}

func TestQueueLocksFollowTheirPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reader, key := &queueReader{}, share.Key{Group: "q", PartitionID: moving}
		c := newTwoShards(t, func(cfg *Config) { neverUpload(cfg); cfg.Queues = reader })
		reader.shards = c
		c.metadata.do(t, fsm.NewCommand(&metav1.ChangeShareGroup{
			Group: key.Group, Id: 1, Subscribe: []*metav1.ShareOffset{{PartitionId: moving}}, SetConfig: map[string]string{groupconfig.LockDurationMs: "3600000"},
		}))
		acquire := func(n *node, session bool, want int64) share.Acquired {
			t.Helper()
			a, err := n.shard.Queues().BeginAcquire(t.Context(), share.AcquireRequest{Key: key, Holder: "a", Session: session, MaxRecords: 1})
			require.NoError(t, err)
			got, err := a.Wait(t.Context())
			require.NoError(t, err)
			require.Equal(t, []share.Range{{First: want, Last: want, Deliveries: 1}}, got.Ranges)
			return got
		}
		from, to := c.owner()
		from.store(numbered(t, 0))
		from.store(numbered(t, 1))
		native := acquire(from, false, 0)
		acquire(from, true, 1)
		settle := func(n *node, action share.Action) error {
			p := n.shard.Queues().BeginSettle(key, []share.Settlement{{Generation: native.Generation, LockID: native.LockID, Action: action}})
			if err := p.Wait(t.Context()); err != nil {
				return err
			}
			return p.Results[0]
		}
		require.ErrorIs(t, settle(to, share.Renew), ErrMoved)

		ready := make(chan struct{}, 1)
		defer from.shard.Queues().Watch([]share.Key{key}, ready)()
		_, resume := c.startFencedMove()
		c.await(func() bool { return len(ready) > 0 })
		require.ErrorIs(t, settle(from, share.Renew), ErrMoved)
		resume()
		c.awaitSettled()
		require.NoError(t, settle(to, share.Renew))
		acquire(to, true, 1)

		c.restart(to)
		to.waitLeader()
		require.NoError(t, settle(to, share.Accept))
		c.move()
		require.ErrorIs(t, settle(from, share.Accept), share.ErrAlreadySettled)
	})
}

func TestAwaitUploadsCoversPlainRecordsOfOtherShards(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, func(*Config) {})
		c.storeDown.Store(true)
		owner, other := c.owner()
		owner.store(numbered(t, 0))
		require.NoError(t, other.shard.awaitOutputs(t.Context()), "plain records are not the output of a transaction")
		log := hostedLog[*share.Registry]{other.shard}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, log.AwaitUploads(ctx), context.DeadlineExceeded)
		c.storeDown.Store(false)
		require.NoError(t, log.AwaitUploads(t.Context()))
	})
}
