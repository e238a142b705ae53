package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
)

// leaderJSON is the output of -o json for a leader transfer. Its field names are stable.
type leaderJSON struct {
	Shard  uint32 `json:"shard"`
	Leader string `json:"leader"`
}

func (a *app) transferLeader() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "transfer-leader SHARD NODE",
		Short: "Transfer the leadership of a shard to a node",
		Long: `Make a node the leader of a shard. The node must have an up-to-date replica of the shard.
The request is rejected if the node is cordoned or unfit to lead, unless the current leader
is no better.

The cluster may move the leadership again within seconds to keep leaders balanced. To keep
leaders off a node, use "streamhouse cluster cordon".`,
		Example: `  streamhouse cluster transfer-leader 0 n2`,
		Args:    exactArgs("SHARD", "NODE"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			shard, err := strconv.ParseUint(args[0], 10, 32)
			if err != nil {
				return usagef("SHARD %q: must be a number", args[0])
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				if err := admin.TransferLeader(ctx, uint32(shard), args[1]); err != nil {
					return err
				}
				return a.printResult(c.format, leaderJSON{uint32(shard), args[1]}, "shard %d is led by %s", shard, args[1])
			})
		}),
	})
}
