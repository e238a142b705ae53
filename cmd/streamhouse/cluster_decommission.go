package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/pause"
)

func isRemoved(c client.Cluster, id string) bool {
	for _, n := range c.Nodes {
		if n.ID == id {
			return false
		}
	}
	return replicaCount(c, id) == 0
}

func (a *app) decommission() *cobra.Command {
	var (
		c    connection
		size int
	)
	cmd := a.nodeChangeCommand(&c, (*client.Admin).DecommissionNode, isRemoved, cobra.Command{
		Use: "decommission NODE", Short: "Drain a node and remove it from the cluster",
		Long: `Drain a node and remove it from the cluster once it is empty. You can then stop its process
and wipe its disk. The request is rejected if no other node can take over the replicas.

To shrink a StatefulSet to N pods, use --above N instead of NODE. It removes the nodes with
an ordinal of N or higher, one at a time. It removes no node if fewer than three would
remain.`,
		Example: `  streamhouse cluster decommission n2
  streamhouse cluster decommission n2 --wait --timeout 10m
  streamhouse cluster decommission --above 3 --wait --timeout 30m`,
	})
	numberFlag(cmd.Flags(), &size, "above", "", 0, "keep the first `N` nodes of a StatefulSet and remove the others; requires --wait")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch wait, _ := cmd.Flags().GetBool("wait"); { // nodeChangeCommand registered the flag
		case !cmd.Flags().Changed("above"):
			return exactArgs("NODE")(cmd, args)
		case len(args) > 0:
			return errors.New("specify either NODE or --above, not both")
		case size < 1:
			return fmt.Errorf("--above %d: must be at least 1", size)
		case !wait:
			return errors.New("--above requires --wait, because it removes nodes one at a time")
		}
		return nil
	}
	decommissionOne := cmd.RunE
	decommissionAbove := c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
		return a.shrink(ctx, admin, c.format, size)
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if size > 0 {
			return decommissionAbove(cmd, args)
		}
		return decommissionOne(cmd, args)
	}
	return cmd
}

// shrink decommissions the nodes that a StatefulSet of the given size would not contain.
func (a *app) shrink(ctx context.Context, admin *client.Admin, format output.Format, size int) error {
	const name = "decommission"
	changes := []changeJSON{}
	for {
		c, err := currentStatus(ctx, admin)
		if err != nil {
			return err
		}
		surplus, err := health.NodesToRemove(c, size)
		if err != nil {
			return fmt.Errorf("--above %d: %w", size, err)
		}
		if len(surplus) == 0 {
			return a.printResult(format, changes, "the cluster has no nodes above the first %d", size)
		}
		node := surplus[0]
		// An earlier run may have started the decommission, in which case the node may already be gone.
		if err := admin.DecommissionNode(ctx, node); err != nil && !errors.Is(err, client.ErrNodeNotFound) {
			return err
		}
		a.logf("started %s of %s", name, node)
		if err := waitStatus(ctx, admin, name, node, isRemoved); err != nil {
			return err
		}
		changes = append(changes, changeJSON{Node: node, Change: name, Changed: true, Done: true})
	}
}

// currentStatus polls until the cluster status is up to date and no node is joining, so that the status lists every
// node.
func currentStatus(ctx context.Context, admin *client.Admin) (client.Cluster, error) {
	for {
		c, err := admin.ClusterStatus(ctx)
		if err != nil || c.Founding == nil && !c.Outdated && len(c.JoiningNodes) == 0 {
			return c, err
		}
		if err := pause.For(ctx, statusPollInterval); errors.Is(err, context.Canceled) {
			return c, err
		} else if err != nil {
			return c, fmt.Errorf("timed out waiting for a current status: %s cannot reach the metadata group, or nodes are still joining", c.AskedNode)
		}
	}
}
