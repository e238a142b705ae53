package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// These types are the output of -o json. Their field names are stable.
type (
	shardListJSON struct {
		// Auto and Target are null if the node could not report the settings.
		Auto     *bool            `json:"auto"`
		Target   *int             `json:"target"`
		ShrinkTo string           `json:"shrink_to,omitempty"`
		Shards   []shardEntryJSON `json:"shards"`
	}
	shardEntryJSON struct {
		Shard      uint32            `json:"shard"`
		State      client.ShardState `json:"state"`
		Leader     string            `json:"leader"`
		Replicas   []string          `json:"replicas"`
		Partitions *int              `json:"partitions"`
		Slots      *int              `json:"slots"`
	}
	shardCountJSON struct {
		Auto   bool  `json:"auto"`
		Target int32 `json:"target"`
		// Done is false if the change may still be in progress.
		Done bool `json:"done"`
	}
)

func (a *app) clusterShards() *cobra.Command {
	var (
		c    connection
		wait bool
	)
	cmd := &cobra.Command{
		Use:   "shards [N|auto]",
		Short: "Show the shards, or change their number",
		Long: `Without an argument, show the shards and their states. A new shard is "starting" until it can
take partitions. A "draining" shard is removed once its partitions and consumer groups have
moved to other shards. Its number is not reused.

With N, add or drain shards until the cluster has N of them, and keep that number. With auto,
let the cluster add shards as nodes join, up to two for each node. It never removes a shard by
itself. New shards receive new partitions, and the balancer moves busy partitions to them.`,
		Example: `  streamhouse cluster shards
  streamhouse cluster shards 12 --wait --timeout 10m
  streamhouse cluster shards auto`,
		Args: func(cmd *cobra.Command, args []string) error { return exactArgs("N")(cmd, padded(args)) },
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			count, err := strconv.ParseInt(padded(args)[0], 10, 32)
			switch {
			case wait && (len(args) == 0 || strings.EqualFold(args[0], "auto")):
				return usagef("--wait requires a number of shards")
			case len(args) == 0:
				return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error { return a.listShards(ctx, admin, c.format) })
			case strings.EqualFold(args[0], "auto"):
				count = client.AutoShards
			case err != nil || count < 1:
				return usagef("N %q: must be auto or a number greater than 0", args[0])
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				return a.setShardCount(ctx, admin, c.format, int32(count), wait)
			})
		}),
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the cluster has N active shards, for at most --timeout")
	return c.withFlags(cmd)
}

// padded returns args, or one empty argument in place of an optional argument that was omitted.
func padded(args []string) []string {
	if len(args) == 0 {
		return []string{""}
	}
	return args
}

func (a *app) setShardCount(ctx context.Context, admin *client.Admin, format output.Format, count int32, wait bool) error {
	if err := admin.SetShardCount(ctx, count); err != nil {
		return err
	}
	switch {
	case count == client.AutoShards:
		return a.printResult(format, shardCountJSON{Auto: true}, "the cluster adds shards as nodes join")
	case !wait:
		return a.printResult(format, shardCountJSON{Target: count}, "the cluster is changing to %s; follow its progress with streamhouse cluster shards", output.Count(count, "shard"))
	}
	requested := func(b client.Balance) bool { return b.ShardTarget == int(count) }
	if err := awaitCluster(ctx, admin, "the change of the shards", requested, remainingShardChange(int(count))); err != nil {
		return err
	}
	return a.printResult(format, shardCountJSON{Target: count, Done: true}, "the cluster has %s", output.Count(count, "shard"))
}

// remainingShardChange returns the function for awaitCluster that waits for the given number of active shards.
func remainingShardChange(count int) func(client.Cluster) string {
	return func(c client.Cluster) string {
		if c.Outdated {
			return describeOutdated(c)
		}
		if len(c.Shards) == count && len(shardsIn(c.Shards, client.ShardActive)) == count {
			return ""
		}
		return strings.Join(append([]string{"the cluster has " + output.Count(len(c.Shards), "shard")}, shardTransitions(c.Shards)...), ", ")
	}
}

// awaitCluster polls the cluster status until remaining, which describes what is left of a change, returns "". It fails
// if requested reports that the cluster's settings no longer call for the change.
func awaitCluster(ctx context.Context, admin *client.Admin, change string, requested func(client.Balance) bool, remaining func(client.Cluster) string) error {
	superseded := false
	return pollChange(ctx, admin, change, func(c client.Cluster) (string, error) {
		left := remaining(c)
		if left == "" || c.Outdated {
			return left, nil
		}
		if superseded {
			return "", fmt.Errorf("%s was canceled by another request: %s", change, left)
		}
		// The next status decides, because the settings also change when a shrink finishes.
		balanceCtx, cancel := context.WithTimeout(ctx, detailTimeout)
		defer cancel()
		b, err := admin.GetBalance(balanceCtx)
		superseded = err == nil && !requested(b)
		return left, nil
	})
}

// shardState returns the state of a shard. A node of an older release reports none, because all its shards are active.
func shardState(s client.Shard) client.ShardState { return cmp.Or(s.State, client.ShardActive) }

func shardsIn(shards []client.Shard, state client.ShardState) (numbers []uint32) {
	for _, s := range shards {
		if shardState(s) == state {
			numbers = append(numbers, s.Number)
		}
	}
	return numbers
}

// shardTransitions describes the shards that are not active, for example "shards 6-7 starting".
func shardTransitions(shards []client.Shard) (texts []string) {
	for _, state := range []client.ShardState{client.ShardStarting, client.ShardDraining} {
		if numbers := shardsIn(shards, state); len(numbers) > 0 {
			texts = append(texts, health.FormatShards(numbers)+" "+string(state))
		}
	}
	return texts
}

func (a *app) shardStateText(state client.ShardState) string {
	if state == client.ShardActive {
		return string(state)
	}
	return a.style.Warn(string(state))
}

// listShards shows the shards even if the balancer does not respond, because that is when an operator needs them most.
func (a *app) listShards(ctx context.Context, admin *client.Admin, format output.Format) error {
	c, err := admin.ClusterStatus(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, detailTimeout)
	defer cancel()
	j := shardListJSON{Shards: []shardEntryJSON{}}
	b, err := admin.GetBalance(ctx)
	if err == nil {
		j.Auto, j.Target, j.ShrinkTo = &b.AutoShards, &b.ShardTarget, b.ShrinkTo
	} else if !errors.Is(err, client.ErrFeatureLevelTooLow) && format != output.Value {
		a.incomplete("failed to get the settings and the sizes of the shards: %v", clienterr.StripAddress(err))
	}
	rows := a.newTable("SHARD", "STATE", "LEADER", "REPLICAS", "PARTITIONS", "SLOTS")
	for _, s := range c.Shards {
		entry := shardEntryJSON{Shard: s.Number, State: shardState(s), Leader: s.Leader, Replicas: mapStrings(s.Replicas, func(r client.Replica) string { return r.Node })}
		var partitions, slots any = "", ""
		if i := slices.IndexFunc(b.Shards, func(l client.ShardLoad) bool { return l.Number == s.Number }); i >= 0 {
			load := b.Shards[i]
			entry.Partitions, entry.Slots, partitions, slots = &load.Partitions, &load.Slots, load.Partitions, load.Slots
		}
		j.Shards = append(j.Shards, entry)
		rows.Add(s.Number, a.shardStateText(entry.State), a.leaderText(s.Leader), strings.Join(entry.Replicas, ","), partitions, slots)
	}
	if format == output.Table && err == nil {
		if _, err := fmt.Fprintf(a.stdout, "The cluster has %s, and %s.\n\n", output.Count(len(c.Shards), "shard"), shardPolicyText(&b, len(c.Shards))); err != nil {
			return err
		}
	}
	return output.Write(a.stdout, format, j, rows, mapStrings(c.Shards, shardNumber))
}

func shardPolicyText(b *client.Balance, shards int) string {
	switch {
	case b.ShrinkTo != "":
		return "is shrinking to node " + b.ShrinkTo
	case b.AutoShards:
		return "adds shards as nodes join"
	case b.ShardTarget != 0 && b.ShardTarget != shards:
		return fmt.Sprintf("is changing to %d", b.ShardTarget)
	default:
		return "keeps that number when nodes join"
	}
}
