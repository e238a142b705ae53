package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func (a *app) clusterCommand() *cobra.Command {
	return parentCommand("cluster", "Inspect and administer the cluster",
		`Show the state of the cluster and move work between its nodes. The cluster completes a
change in the background after the command has returned.`,
		`  streamhouse cluster status
  streamhouse cluster drain n2 --wait --timeout 10m`,
		a.clusterStatus(),
		a.clusterEvents(),
		a.clusterStorage(),
		a.nodeChangeCommand(new(connection), (*client.Admin).DrainNode, isDrained, cobra.Command{
			Use: "drain NODE", Short: "Move all replicas and leaders off a node",
			Long: `Move all replicas and leaders off a node and stop assigning new ones to it, for example
before maintenance. The request is rejected if no other node can take over the replicas, as
in a cluster of three nodes. To move only the leaders, use "streamhouse cluster cordon".`,
			Example: `  streamhouse cluster drain n2
  streamhouse cluster drain n2 --wait --timeout 10m`,
		}),
		a.undrain(),
		a.cordon(),
		a.uncordon(),
		a.decommission(),
		a.transferLeader(),
		a.clusterShards(),
		a.clusterShrink(),
		a.clusterBalance(),
		a.holdUpgrade(),
		a.finishUpgrade(),
		a.clusterRecover(),
		a.clusterRebuildPage(),
		a.clusterSecurity(),
	)
}

// isDrained reports whether a node has no replicas and leads no shards.
func isDrained(c client.Cluster, id string) bool {
	for _, n := range c.Nodes {
		if n.ID == id {
			return replicaCount(c, id) == 0 && n.Replicas == 0 && n.Leaders == 0
		}
	}
	return true
}

// replicaCount returns the number of shard replicas that are still assigned to a node.
func replicaCount(c client.Cluster, id string) int {
	n := 0
	for _, sh := range c.Shards {
		for _, r := range sh.Replicas {
			if r.Node == id {
				n++
			}
		}
	}
	return n
}

// changeJSON is the output of -o json for a change to a node. Its field names are stable.
type changeJSON struct {
	Node string `json:"node"`
	// Change is the command's name.
	Change string `json:"change"`
	// Changed is false if there was nothing to do.
	Changed bool `json:"changed"`
	// Done is false if the change is still in progress.
	Done bool `json:"done"`
}

// nodeChangeCommand returns a command that moves all replicas off a node. finished reports whether the change is complete.
func (a *app) nodeChangeCommand(c *connection, change func(*client.Admin, context.Context, string) error, finished func(client.Cluster, string) bool, base cobra.Command) *cobra.Command {
	var wait bool
	cmd, name := &base, base.Name()
	cmd.Args = exactArgs("NODE")
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		node := args[0]
		if err := change(admin, ctx, node); err != nil {
			return err
		}
		res := changeJSON{Node: node, Change: name, Changed: true, Done: wait}
		if !wait {
			return a.printResult(c.format, res, "started %s of %s; follow its progress with streamhouse cluster status", name, node)
		}
		if err := waitStatus(ctx, admin, name, node, finished); err != nil {
			return err
		}
		return a.printResult(c.format, res, "%s of %s is done", name, node)
	})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until all replicas have moved, for at most --timeout")
	return c.withFlags(cmd)
}

// waitStatus polls the cluster status until the change to a node is complete.
func waitStatus(ctx context.Context, admin *client.Admin, name, id string, finished func(client.Cluster, string) bool) error {
	change := fmt.Sprintf("the %s of %s", name, id)
	return pollChange(ctx, admin, change, func(c client.Cluster) (string, error) {
		// A stale status may predate the node's join, so the node's absence proves nothing. The exception is a node
		// that reports its own removal, which also costs it the metadata leader.
		reliable := !c.Outdated || c.AskedNode == id && len(c.Nodes) > 0 && isRemoved(c, id)
		switch {
		case reliable && finished(c, id):
			return "", nil
		case c.Outdated:
			return describeOutdated(c), nil
		case isCanceled(c, name, id):
			return "", fmt.Errorf("%s was canceled by another request, and the node stays in the cluster", change)
		default:
			return "the node still has " + output.Count(replicaCount(c, id), "replica"), nil
		}
	})
}

// isCanceled reports whether a node has left the state into which the named command put it.
func isCanceled(c client.Cluster, name, id string) bool {
	return slices.ContainsFunc(c.Nodes, func(n client.Node) bool {
		return n.ID == id && (n.State == client.NodeActive || n.State == client.NodeDraining && name == "decommission")
	})
}

func (a *app) undrain() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "undrain NODE", Short: "Return a drained node to service",
		Long: `Allow a drained node to host replicas and leaders again. The cluster moves some of them to
the node gradually.`,
		Example: `  streamhouse cluster undrain n2`,
		Args:    exactArgs("NODE"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			node := args[0]
			before, err := admin.ClusterStatus(ctx)
			if err != nil {
				return err
			}
			if err := admin.UndrainNode(ctx, node); err != nil {
				return err
			}
			res := changeJSON{Node: node, Change: "undrain", Changed: !isActive(before, node), Done: true}
			if !res.Changed {
				return a.printResult(c.format, res, "%s was not drained; nothing changed", node)
			}
			return a.printResult(c.format, res, "%s is active again", node)
		}),
	})
}

func isActive(c client.Cluster, id string) bool {
	return slices.ContainsFunc(c.Nodes, func(n client.Node) bool { return n.ID == id && n.State == client.NodeActive })
}
