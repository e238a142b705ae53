package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/ranges"
)

// newMoveShell returns a shell with the topic t, whose partitions 0 and 2 are in shard 0 and 1 and 3 are in shard 1.
func newMoveShell(t *testing.T) *registryShell {
	t.Helper()
	s := newRegistryShell(t)
	s.meta.CreateTopic(t, "t", 4, nil)
	return s
}

// closeMovesWith makes the next ListMoves request see the open moves as closed.
func (s *registryShell) closeMovesWith(command func(id uint64) *metav1.Command) {
	s.before.Store(new(func(method string) error {
		for _, mv := range s.meta.View().OpenMoves() {
			if method == "ListMoves" {
				if _, err := s.meta.Propose(s.t.Context(), command(mv.ID)); err != nil {
					return err
				}
			}
		}
		return nil
	}))
}

func TestPartitionMoveWaitsForTheOutcome(t *testing.T) {
	s := newMoveShell(t)
	s.closeMovesWith(func(id uint64) *metav1.Command { return fsm.CancelMoveCommand(id, "shard 1 is unreachable", 1) })
	r := s.run("", "partition", "move", "t", "0", "--to-shard", "1")
	require.Equal(t, exitFailed, r.code)
	require.Regexp(t, `\n1 +canceled +0 +1 +t 0 +operator .* shard 1 is unreachable\n$`, r.stdout)
	require.Equal(t, "streamhouse: move 1 was canceled: shard 1 is unreachable (CANNOT_MOVE)\n", r.stderr)

	s.closeMovesWith(func(id uint64) *metav1.Command {
		return &metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: id, TimeMs: 1, CopiedBytes: 7, FromTerm: 1, ToTerm: 1}}}
	})
	var moves []moveJSON
	require.NoError(t, json.Unmarshal([]byte(s.ok("", "partition", "move", "t", "0-2", "--to-node", "n2", "-o", "json")), &moves))
	require.Len(t, moves, 1)
	require.Equal(t, []any{client.MoveFinished, []partitionSetJSON{{"t", []int32{0, 2}}}, int64(7)}, []any{moves[0].State, moves[0].Partitions, moves[0].CopiedBytes})
	require.Equal(t, result{exitOK, "", "the partitions are already on shard 1; nothing changed\n"}, s.run("", "partition", "move", "t", "--to-shard", "1"))
}

func TestOpenMoveIsShownAndCanceled(t *testing.T) {
	s := newMoveShell(t)
	require.Equal(t, "1\n", s.ok("", "partition", "move", "t", "--to-shard", "0", "--no-wait", "-o", "value"))
	require.Regexp(t, `\nMOVE +STATE .*\n1 +open +1 +0 +t 1,3 +operator `, s.ok("", "cluster", "status"))
	require.Equal(t, "1\n", s.ok("", "partition", "moves", "--open", "-o", "value"))
	require.Equal(t, result{exitOK, "", "canceled move 1\n"}, s.run("", "partition", "cancel", "1"))
	require.Empty(t, s.ok("", "partition", "moves", "--open", "-o", "value"))
	require.Contains(t, s.ok("", "partition", "moves"), "an operator canceled it")
}

func TestPin(t *testing.T) {
	s := newMoveShell(t)
	require.Equal(t, result{exitOK, "", "pinned all partitions of t\n"}, s.run("", "partition", "pin", "t"))
	require.Equal(t, result{exitOK, "", "unpinned partitions 0-1,3 of t\n"}, s.run("", "partition", "unpin", "t", "3", "0-1"))
	described := s.ok("", "topic", "describe", "t")
	require.Regexp(t, `\n2 +0 \(pinned\) `, described)
	require.Equal(t, 1, strings.Count(described, "pinned"))
}

func TestScalingCommandsChangeTheSettings(t *testing.T) {
	s := newMoveShell(t)
	for _, step := range []struct {
		line string
		want fsm.Scaling
	}{
		{"cluster balance on", fsm.Scaling{Balance: fsm.BalanceOn}},
		{"cluster balance off", fsm.Scaling{Balance: fsm.BalanceOff}},
		{"cluster balance plan-only", fsm.Scaling{Balance: fsm.BalancePlan}},
		{"cluster shards 2 --wait", fsm.Scaling{Balance: fsm.BalancePlan, ShardTarget: 2}},
		{"cluster shards auto", fsm.Scaling{Balance: fsm.BalancePlan, AutoShards: true}},
		{"cluster shrink --to n2 --yes", fsm.Scaling{Balance: fsm.BalancePlan, AutoShards: true, ShrinkTo: "n2"}},
		{"cluster shrink --cancel", fsm.Scaling{Balance: fsm.BalancePlan, AutoShards: true}},
	} {
		s.ok("", strings.Fields(step.line)...)
		require.Equal(t, step.want, s.meta.View().Scaling(), step.line)
	}

	s.meta.MustApply(t, fsm.ShardStateCommand(1, fsm.ShardDraining, 0))
	s.meta.MustApply(t, &metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: 2}}})
	require.Regexp(t, `\n0 +active .*\n1 +draining .*\n2 +starting `, s.ok("", "cluster", "shards", "--partial")) // no balancer
	require.Regexp(t, `\nShards +3, shard 2 starting, shard 1 draining, `, s.ok("", "cluster", "status"))
}

func TestScalingCommandFailures(t *testing.T) {
	const tooOld = "the node runs a version that cannot move partitions or change the shards; upgrade all nodes and finish the upgrade (FEATURE_LEVEL_TOO_LOW)"
	s := newShell(t, "t") // The in-memory cluster has no ScalingService, like an older release.
	s.requireFailures(map[string]string{
		"partition move t --to-shard 0":              tooOld,
		"cluster balance plan":                       tooOld,
		"partition move t":                           "usage: specify either --to-shard or --to-node",
		"partition move t --to-shard 0 --to-node n1": "usage: specify either --to-shard or --to-node",
		"partition move t --to-shard -1":             "usage: --to-shard -1: must not be negative",
		"partition pin t 3-1":                        `usage: PARTITION "3-1": must be a number below 100000, or a range such as 0-3`,
		"partition cancel last":                      `usage: ID "last": must be a number`,
		"cluster shards 0":                           `usage: N "0": must be auto or a number greater than 0`,
		"cluster shards auto --wait":                 "usage: --wait requires a number of shards",
		"cluster shrink":                             "usage: specify either --to NODE or --cancel",
		"cluster shrink --to n1":                     "usage: a cluster of one node has no redundancy; confirm the shrink with --yes",
	})
	require.Equal(t, result{exitOK, "SHARD  STATE   LEADER  REPLICAS  PARTITIONS  SLOTS\n0      active  n1      n1,n2     -           -\n", ""}, s.run("", "cluster", "shards"))
}

func TestBalanceAndMoveOutput(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	busy, orders := client.Traffic{In: 3 << 20, Out: 1 << 20}, []client.PartitionSet{{Topic: "orders", Partitions: []int32{1, 2, 3, 7}}}
	balance := &client.Balance{
		Mode: client.BalancePlan, Imbalance: 2, PlannedImbalance: 1.1, WaitingFor: "the report of n2", Window: 5 * time.Minute,
		Nodes: []client.NodeLoad{{Node: "n1", Reported: true, Traffic: busy, Leaders: 1, Replicas: 2, DiskTotalBytes: 4 << 30, DiskFreeBytes: 1 << 30}, {Node: "n2", Replicas: 2}},
		Shards: []client.ShardLoad{
			{State: client.ShardActive, Leader: "n1", Traffic: busy, Partitions: 8, Slots: 64, Busiest: []client.PartitionLoad{
				{TopicPartition: client.TopicPartition{Topic: "orders"}, Traffic: client.Traffic{In: 1 << 20}, Pinned: true},
			}},
			{Number: 5, State: client.ShardStarting},
		},
		Plan: []client.BalanceStep{
			{Kind: "leader", FromNode: "n1", ToNode: "n2", Traffic: busy},
			{Kind: "partitions", ToShard: 5, FromNode: "n1", ToNode: "n2", Partitions: orders, Traffic: client.Traffic{In: 2048}},
		},
	}
	started := now.Add(-time.Minute)
	moves := []client.Move{
		{ID: 9, State: client.MoveOpen, ToShard: 5, Slots: []uint32{4, 9}, Cause: "drain", Started: now},
		{ID: 8, State: client.MoveFinished, ToShard: 5, Partitions: orders, Cause: "balancer", Started: started, Closed: started.Add(42 * time.Millisecond), CopiedBytes: 2048},
		{ID: 7, State: client.MoveCanceled, ToShard: 5, Partitions: orders, Cause: "operator", Started: started, Closed: started.Add(-time.Second), Message: "no\x1b[2J leader"},
	}
	for extension, format := range map[string]output.Format{".txt": output.Table, ".json": output.JSON} {
		var out bytes.Buffer
		a := &app{stdout: output.Pipe{W: &out}}
		require.NoError(t, a.showBalance(format, balance))
		golden(t, "cluster-balance"+extension, out.String())
		out.Reset()
		require.NoError(t, a.writeMoves(format, moves, now))
		golden(t, "partition-moves"+extension, out.String())
	}
}

func TestPrintedPartitionsCanBeParsed(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		numbers := []int32{random.Int32N(30)}
		for range random.IntN(30) {
			numbers = append(numbers, random.Int32N(30))
		}
		want := slices.Compact(slices.Sorted(slices.Values(numbers)))
		for _, args := range [][]string{{ranges.Format(want, ",")}, mapStrings(numbers, func(n int32) string { return fmt.Sprint(n) })} {
			got, err := parsePartitions(args)
			require.NoError(t, err)
			require.Equal(t, want, got, args)
		}
	}
}

func FuzzParsePartitions(f *testing.F) {
	for _, seed := range []string{"0", "0-3,7", "-1", "1--2", "1-", "", "0-99999999999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, arg string) {
		numbers, err := parsePartitions([]string{arg})
		if err != nil {
			return
		}
		again, err := parsePartitions([]string{ranges.Format(numbers, ",")})
		require.NoError(t, err)
		require.Equal(t, numbers, again)
	})
}
