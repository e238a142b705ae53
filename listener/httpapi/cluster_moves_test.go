package httpapi

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

func TestMoveRoutes(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	f.do(http.MethodPost, "/cluster/moves", `{"topic":"t","shard":0}`).requireError(http.StatusConflict, "FEATURE_LEVEL_TOO_LOW")
	f.Meta.FinishUpgrade(t)
	f.do(http.MethodPost, "/cluster/moves", `{"topic":"t"}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.do(http.MethodPost, "/cluster/moves", `{"topic":"t","shard":0,"node":"n1"}`).requireError(http.StatusBadRequest, "INVALID_FIELD")

	started := call[MoveList](f, http.MethodPost, "/cluster/moves", `{"topic":"t","shard":0}`).Moves
	require.Len(t, started, 1)
	require.Equal(t, ShardMove{
		ID: 1, State: "open", Cause: "operator", FromShard: 1, Partitions: []PartitionSet{{"t", []int32{1}}}, Slots: []uint32{}, StartedMs: started[0].StartedMs,
	}, started[0])
	f.do(http.MethodPost, "/cluster/moves", `{"topic":"t","node":"n1"}`).requireError(http.StatusConflict, "CANNOT_MOVE")

	call[noContent](f, http.MethodPost, "/cluster/moves/1/cancel", "")
	listed := call[MoveList](f, http.MethodGet, "/cluster/moves", "").Moves[0]
	require.Equal(t, []string{"canceled", "an operator canceled it"}, []string{listed.State, listed.Message})
	require.NotZero(t, listed.ClosedMs)

	call[noContent](f, http.MethodPatch, "/cluster/pins", `{"topic":"t","partitions":[1],"pinned":true}`)
	partitions := call[PartitionList](f, http.MethodGet, "/topics/t/partitions", "").Partitions
	require.Equal(t, []bool{false, true}, []bool{partitions[0].Pinned, partitions[1].Pinned})
}

func TestScalingSettingRoutes(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	call[noContent](f, http.MethodPut, "/cluster/balance/mode", `{"mode":"off"}`)
	call[noContent](f, http.MethodPut, "/cluster/shard-count", `{"shards":4}`)
	require.Equal(t, fsm.Scaling{Balance: fsm.BalanceOff, ShardTarget: 4}, f.Meta.View().Scaling())
	for _, body := range []string{`{}`, `{"shards":4,"auto":true}`, `{"shards":-1}`} {
		f.do(http.MethodPut, "/cluster/shard-count", body).requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
	f.Meta.MustApply(t, fsm.ShardStateCommand(1, fsm.ShardDraining, 0))
	require.Equal(t, "draining", call[Cluster](f, http.MethodGet, "/cluster", "").Shards[1].State)
}

func TestBalanceAndMovesHideTopics(t *testing.T) {
	traffic := balancer.Traffic{In: 3, Out: 4}
	f := newFixture(t, func(c *backendConfig) {
		c.admin.Balance = func(context.Context) (*balancer.Report, error) {
			return &balancer.Report{
				Mode: "plan", Imbalance: 2, PlannedImbalance: 1, Window: time.Second,
				Nodes:  []balancer.NodeLoad{{NodeID: "n1", Reported: true, Traffic: traffic, LedShards: 1}, {NodeID: "n2"}},
				Shards: []balancer.ShardLoad{{State: "active", Traffic: traffic, Busiest: []balancer.PartitionLoad{{Topic: "secret"}, {Topic: "visible", Partition: 1}}}},
				Plan: []balancer.Step{{
					Kind: balancer.StepPartitions, ToShard: 1, Partitions: []balancer.PartitionSet{{Topic: "secret"}, {Topic: "visible", Partitions: []int32{1}}},
				}},
			}, nil
		}
	})
	f.Meta.CreateTopic(t, "secret", 2, nil)
	f.Meta.FinishUpgrade(t)
	call[MoveList](f, http.MethodPost, "/cluster/moves", `{"topic":"secret","shard":0}`)
	f.enforce("viewer",
		access.ACL{User: "viewer", Operation: access.Describe, Type: access.Clusters},
		access.ACL{User: "viewer", Operation: access.Describe, Type: access.Topics, Name: "visible"})

	require.Equal(t, Balance{
		Mode: "plan", Imbalance: 2, PlannedImbalance: 1, WindowMs: 1000,
		Nodes:  []NodeLoad{{Node: "n1", Traffic: &Traffic{3, 4}, Leaders: 1}, {Node: "n2"}},
		Shards: []ShardLoad{{State: "active", Traffic: Traffic{3, 4}, Busiest: []PartitionLoad{{Topic: "visible", Partition: 1}}}},
		Plan:   []BalanceStep{{Kind: "partitions", ToShard: 1, Partitions: []PartitionSet{{"visible", []int32{1}}}}},
	}, call[Balance](f, http.MethodGet, "/cluster/balance", ""))
	moves := call[MoveList](f, http.MethodGet, "/cluster/moves", "").Moves
	require.Len(t, moves, 1)
	require.Empty(t, moves[0].Partitions)
}
