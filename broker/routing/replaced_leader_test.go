package routing_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// abandonedAppends fails an abandoned Append as gRPC does: without a reason, because the node has not responded.
type abandonedAppends struct{ nodev1.NodeServiceClient }

func (a abandonedAppends) Append(ctx context.Context, req *nodev1.AppendRequest, opts ...grpc.CallOption) (*nodev1.AppendResponse, error) {
	res, err := a.NodeServiceClient.Append(ctx, req, opts...)
	if ctx.Err() != nil {
		err = status.FromContextError(ctx.Err()).Err()
	}
	return res, err
}

func TestPlainWriteLeavesFrozenLeader(t *testing.T) {
	for _, hasReplica := range []bool{true, false} {
		t.Run(fmt.Sprint("replica=", hasReplica), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := brokertest.NewCluster(t, hasReplica)
				id := f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs[1]
				ctx, cancel := context.WithTimeout(t.Context(), routing.DefaultDeadline)
				defer cancel()
				write := func() error {
					batch := shard.AppendBatch{PartitionID: id, Data: brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, "x")}
					return f.Router.OnLeader(ctx, routing.Call{Shard: 1}, func(ctx context.Context, to routing.Target) error {
						_, err := to.Append(ctx, []shard.AppendBatch{batch}, false)
						return err
					})
				}
				require.NoError(t, write())

				f.Peers["n2"].Frozen.Store(true)
				f.Peers["n2"].NodeServiceClient = abandonedAppends{f.Peers["n2"].NodeServiceClient}
				electLater(f.Shards[1], "n3/r")
				started := time.Now()
				brokertest.RequireReason(t, reason.OutcomeUnknown, write())
				require.LessOrEqual(t, time.Since(started), 3*time.Second)
				require.Zero(t, f.Peers["n3"].Count("Append"), "the frozen leader may have replicated the write")

				require.NoError(t, write())
				require.Equal(t, 1, f.Peers["n3"].Count("Append"))
			})
		})
	}
}

func TestSlowWritesWaitForTheirOutcome(t *testing.T) {
	const duration = 10 * time.Second
	for name, tt := range map[string]struct {
		hasReplica, replaced, unresponsive bool
		maxQueries                         int
	}{
		"a leader that the replica follows":       {hasReplica: true},
		"a leader of a shard without a replica":   {maxQueries: 10},
		"a former leader that responds":           {hasReplica: true, replaced: true, maxQueries: 10},
		"an unresponsive node that is the leader": {unresponsive: true, maxQueries: 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := brokertest.NewCluster(t, tt.hasReplica)
				require.Equal(t, "n2", f.Router.LiveLeader(t.Context(), 1).NodeID)
				synctest.Wait()
				queries := f.Peers["n2"].Count("GetReplica")
				f.Peers["n2"].Frozen.Store(tt.unresponsive)
				if tt.replaced {
					electLater(f.Shards[1], "n3/r")
				}
				var wg sync.WaitGroup
				for range 100 {
					wg.Go(func() {
						assert.NoError(t, f.Router.OnLeader(t.Context(), routing.Call{Shard: 1}, func(ctx context.Context, _ routing.Target) error {
							if err := pause.For(ctx, duration); err != nil {
								return routing.OutcomeUnknown(err)
							}
							return nil
						}))
					})
				}
				wg.Wait()
				require.LessOrEqual(t, f.Peers["n2"].Count("GetReplica")-queries, tt.maxQueries)
			})
		})
	}
}
