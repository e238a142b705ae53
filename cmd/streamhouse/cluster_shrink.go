package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// shrinkJSON is the output of -o json. Its field names are stable.
type shrinkJSON struct {
	// Node is empty if the command canceled the shrink.
	Node string `json:"node"`
	// Done is false if the shrink may still be in progress.
	Done bool `json:"done"`
}

func (a *app) clusterShrink() *cobra.Command {
	var (
		c                 connection
		node              string
		yes, wait, cancel bool
	)
	cmd := &cobra.Command{
		Use:   "shrink --to NODE",
		Short: "Reduce the cluster to a single node",
		Long: `Reduce the cluster to a single node, and remove all other nodes from it. Keep the other nodes
running until they have been removed. To go down to three nodes, use decommission instead.

The cluster loses its redundancy. It is unavailable whenever the remaining node is down, and if
that node's disk fails, the records that are not in the object store yet are lost. The command
asks for confirmation on a terminal, and otherwise requires --yes.`,
		Example: `  streamhouse cluster shrink --to n1
  streamhouse cluster shrink --to n1 --yes --wait --timeout 10m
  streamhouse cluster shrink --cancel`,
		Args: exactArgs(),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			switch {
			case cancel == (node != ""):
				return usagef("specify either --to NODE or --cancel")
			case cancel && wait:
				return usagef("--wait cannot be combined with --cancel")
			case !cancel && !yes && !output.IsTerminal(a.stdin):
				return usagef("a cluster of one node has no redundancy; confirm the shrink with --yes")
			}
			prompt := func(context.Context, *client.Admin) error { return a.confirmShrink(ctx, c.description, node) }
			return c.withConfirmedAdmin(ctx, a, !cancel && !yes, prompt, func(ctx context.Context, admin *client.Admin) error {
				return a.shrinkTo(ctx, admin, c.format, node, wait)
			})
		}),
	}
	cmd.Flags().StringVar(&node, "to", "", "the `node` that remains")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "stop a shrink that is in progress")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the other nodes are removed, for at most --timeout")
	return c.withFlags(cmd)
}

func (a *app) confirmShrink(ctx context.Context, cluster, node string) error {
	confirmed, err := a.confirm(ctx, fmt.Sprintf("The cluster will have no redundancy. It is unavailable whenever %[1]s is down, and loses the\n"+
		"records that are not uploaded yet if the disk of %[1]s fails. Type yes to remove all other nodes\nfrom %[2]s:", node, cluster))
	if err == nil && !confirmed {
		err = errors.New("nothing was changed")
	}
	return err
}

func (a *app) shrinkTo(ctx context.Context, admin *client.Admin, format output.Format, node string, wait bool) error {
	if err := admin.ShrinkCluster(ctx, node); err != nil {
		return err
	}
	switch {
	case node == "":
		return a.printResult(format, shrinkJSON{Done: true}, "the cluster is not shrinking anymore; check its nodes with streamhouse cluster status")
	case !wait:
		return a.printResult(format, shrinkJSON{Node: node}, "started to shrink the cluster to %s; follow its progress with streamhouse cluster status", node)
	}
	requested := func(b client.Balance) bool { return b.ShrinkTo == node }
	if err := awaitCluster(ctx, admin, "the shrink", requested, remainingShrink(node)); err != nil {
		return err
	}
	return a.printResult(format, shrinkJSON{Node: node, Done: true}, "%s is the only node; you can stop the others", node)
}

// remainingShrink returns the function for awaitCluster that waits until the given node is the only one.
func remainingShrink(node string) func(client.Cluster) string {
	return func(c client.Cluster) string {
		// A node that the shrink has removed has no metadata leader anymore, so its status is always outdated.
		if len(c.Nodes) == 1 && c.Nodes[0].ID == node && c.MetadataVoters == 1 && (!c.Outdated || c.AskedNode != node) {
			return ""
		}
		if c.Outdated {
			return describeOutdated(c)
		}
		return fmt.Sprintf("the cluster still has %s and %s", output.Count(len(c.Nodes), "node"), output.Count(c.MetadataVoters, "metadata voter"))
	}
}
