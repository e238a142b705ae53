package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

func (a *app) cordon() *cobra.Command {
	var (
		c    connection
		wait bool
	)
	cmd := c.withFlags(&cobra.Command{
		Use: "cordon NODE", Short: "Keep leaders off a node",
		Long: `Transfer a node's leaderships of shards and of the metadata group to other nodes, and give it
no new ones until it is uncordoned, even if it restarts. The node keeps its replicas, so this
also works in a cluster of three nodes. It still leads a Raft group that no other node can serve.`,
		Example: `  streamhouse cluster cordon n2
  streamhouse cluster cordon n2 --wait`,
		Args: exactArgs("NODE"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			node := args[0]
			before, err := admin.ClusterStatus(ctx)
			if err != nil {
				return err
			}
			if err := admin.CordonNode(ctx, node); err != nil {
				return err
			}
			res := changeJSON{Node: node, Change: "cordon", Changed: !isCordoned(before, node), Done: wait}
			if !wait {
				return a.printResult(c.format, res, "%s is cordoned; see its remaining leaders with streamhouse cluster status", node)
			}
			check := func(now client.Cluster) (string, error) { return remainingLeaderships(now, node) }
			if err := pollChange(ctx, admin, "the cordon of "+node, check); err != nil {
				return err
			}
			return a.printResult(c.format, res, "%s is cordoned and leads nothing", node)
		}),
	})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until other nodes lead all Raft groups, for at most --timeout")
	return cmd
}

// remainingLeaderships describes what the other nodes have not taken over from a cordoned node yet. A Raft group
// without a leader counts, because the node may win its election.
func remainingLeaderships(c client.Cluster, node string) (string, error) {
	var shards []uint32
	for _, sh := range c.Shards {
		if sh.Leader == node || sh.Leader == "" {
			shards = append(shards, sh.Number)
		}
	}
	switch {
	case c.Outdated:
		return describeOutdated(c), nil
	case !isCordoned(c, node):
		return "", fmt.Errorf("another request has uncordoned %s", node)
	case len(shards) > 0:
		return "no other node leads " + health.FormatShards(shards), nil
	case c.MetadataLeader == node || c.MetadataLeader == "":
		return "no other node leads the metadata group", nil
	default:
		return "", nil
	}
}

func (a *app) uncordon() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "uncordon NODE", Short: "Let a cordoned node lead again",
		Long:    `Allow a cordoned node to lead again. If it is fit, the cluster gives it leaderships gradually.`,
		Example: `  streamhouse cluster uncordon n2`,
		Args:    exactArgs("NODE"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			node := args[0]
			before, err := admin.ClusterStatus(ctx)
			if err != nil {
				return err
			}
			if err := admin.UncordonNode(ctx, node); err != nil {
				return err
			}
			res := changeJSON{Node: node, Change: "uncordon", Changed: isCordoned(before, node), Done: true}
			if !res.Changed {
				return a.printResult(c.format, res, "%s was not cordoned; nothing changed", node)
			}
			return a.printResult(c.format, res, "%s can lead again", node)
		}),
	})
}

func isCordoned(c client.Cluster, id string) bool {
	return slices.ContainsFunc(c.Nodes, func(n client.Node) bool { return n.ID == id && n.Cordoned })
}
