package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

// These types are the output of -o json. Their field names are stable.
type (
	balanceJSON struct {
		Mode             client.BalanceMode `json:"mode"`
		WaitingFor       string             `json:"waiting_for"`
		Imbalance        float64            `json:"imbalance"`
		PlannedImbalance float64            `json:"planned_imbalance"`
		WindowSeconds    float64            `json:"window_seconds"`
		Nodes            []nodeLoadJSON     `json:"nodes"`
		Shards           []shardLoadJSON    `json:"shards"`
		Plan             []stepJSON         `json:"plan"`
	}
	trafficJSON struct {
		In  float64 `json:"in_bytes_per_second"`
		Out float64 `json:"out_bytes_per_second"`
	}
	nodeLoadJSON struct {
		Node     string `json:"node"`
		Reported bool   `json:"reported"`
		trafficJSON
		Leaders        int   `json:"leaders"`
		Replicas       int   `json:"replicas"`
		DiskTotalBytes int64 `json:"disk_total_bytes"`
		DiskFreeBytes  int64 `json:"disk_free_bytes"`
	}
	shardLoadJSON struct {
		Shard  uint32            `json:"shard"`
		State  client.ShardState `json:"state"`
		Leader string            `json:"leader"`
		trafficJSON
		Partitions int                 `json:"partitions"`
		Slots      int                 `json:"slots"`
		Busiest    []partitionLoadJSON `json:"busiest"`
	}
	partitionLoadJSON struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Pinned    bool   `json:"pinned"`
		trafficJSON
	}
	stepJSON struct {
		Kind       string             `json:"kind"`
		FromShard  uint32             `json:"from_shard"`
		ToShard    uint32             `json:"to_shard"`
		FromNode   string             `json:"from_node"`
		ToNode     string             `json:"to_node"`
		Partitions []partitionSetJSON `json:"partitions"`
		trafficJSON
	}
)

func newBalanceJSON(b *client.Balance) balanceJSON {
	j := balanceJSON{
		Mode: b.Mode, WaitingFor: b.WaitingFor, Imbalance: b.Imbalance, PlannedImbalance: b.PlannedImbalance, WindowSeconds: b.Window.Seconds(),
		Nodes: []nodeLoadJSON{}, Shards: []shardLoadJSON{}, Plan: []stepJSON{},
	}
	for _, n := range b.Nodes {
		j.Nodes = append(j.Nodes, nodeLoadJSON{
			Node: n.Node, Reported: n.Reported, trafficJSON: trafficJSON(n.Traffic), Leaders: n.Leaders, Replicas: n.Replicas,
			DiskTotalBytes: n.DiskTotalBytes, DiskFreeBytes: n.DiskFreeBytes,
		})
	}
	for _, s := range b.Shards {
		shard := shardLoadJSON{
			Shard: s.Number, State: s.State, Leader: s.Leader, trafficJSON: trafficJSON(s.Traffic), Partitions: s.Partitions, Slots: s.Slots,
			Busiest: []partitionLoadJSON{},
		}
		for _, p := range s.Busiest {
			shard.Busiest = append(shard.Busiest, partitionLoadJSON{Topic: p.Topic, Partition: p.Partition, Pinned: p.Pinned, trafficJSON: trafficJSON(p.Traffic)})
		}
		j.Shards = append(j.Shards, shard)
	}
	for _, s := range b.Plan {
		j.Plan = append(j.Plan, stepJSON{
			Kind: s.Kind, FromShard: s.FromShard, ToShard: s.ToShard, FromNode: s.FromNode, ToNode: s.ToNode,
			Partitions: newPartitionSetsJSON(s.Partitions), trafficJSON: trafficJSON(s.Traffic),
		})
	}
	return j
}

var balanceModeTexts = map[client.BalanceMode]string{
	client.BalanceOn:   "on, and executes its plans",
	client.BalancePlan: "planning only, and moves nothing",
	client.BalanceOff:  "off",
}

func (a *app) clusterBalance() *cobra.Command {
	return parentCommand("balance", "Show the load of the nodes, and control the balancer",
		`The balancer evens out the traffic of the nodes by transferring leaders and moving partitions.
It is on in a new cluster. In a cluster that was created by an older release, it only plans
until you turn it on.`,
		`  streamhouse cluster balance plan
  streamhouse cluster balance on`,
		a.balancePlan(),
		a.balanceModeCommand(client.BalanceOn, cobra.Command{
			Use: "on", Short: "Let the balancer execute its plans",
			Long: `Let the balancer transfer leaders and move partitions when a node stays busier than the
others. It never moves a pinned partition.`,
		}),
		a.balanceModeCommand(client.BalancePlan, cobra.Command{
			Use: "plan-only", Short: "Let the balancer plan, but change nothing",
			Long: `Let the balancer keep watching the load and planning, but not execute its plans. Moves that
have already started continue.`,
		}),
		a.balanceModeCommand(client.BalanceOff, cobra.Command{
			Use: "off", Short: "Stop the balancer",
			Long: `Stop the balancer. Moves that have already started continue. The cluster still evens out the
number of replicas and leaders, and empties the nodes and shards that are being drained.`,
		}),
	)
}

// balanceModeCommand completes base to the command that sets a mode.
func (a *app) balanceModeCommand(mode client.BalanceMode, base cobra.Command) *cobra.Command {
	var c connection
	base.Args, base.Example = exactArgs(), "  streamhouse cluster balance "+base.Name()
	base.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
		if err := admin.SetBalanceMode(ctx, mode); err != nil {
			return err
		}
		return a.printResult(c.format, map[string]client.BalanceMode{"mode": mode}, "the balancer is %s", balanceModeTexts[mode])
	})
	return c.withFlags(&base)
}

func (a *app) balancePlan() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "plan",
		Short: "Show the load and the balancer's plan",
		Long: `Show the traffic of each node and shard, and the steps with which the balancer would even it
out. The command changes nothing, not even the balancer's mode.

The traffic of a node is that of the shards that it leads. The imbalance is the traffic of the
busiest node divided by the mean, so 1.00 is even. With -o value, the command prints the mode.

A step whose two nodes are the same relieves the disk of a follower, so a plan can have steps even
at an imbalance of 1.00.`,
		Example: `  streamhouse cluster balance plan
  streamhouse cluster balance plan -o json | jq .imbalance`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			b, err := admin.GetBalance(ctx)
			if err != nil {
				return err
			}
			if nodes := unreportedNodes(&b); len(nodes) > 0 && c.format != output.Value {
				a.incomplete("the load of %s is unknown", describeNames("node", nodes))
			}
			return a.showBalance(c.format, &b)
		}),
	})
}

func unreportedNodes(b *client.Balance) (nodes []string) {
	for _, n := range b.Nodes {
		if !n.Reported {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}

func (a *app) showBalance(format output.Format, b *client.Balance) error {
	if format != output.Table {
		return output.Write(a.stdout, format, newBalanceJSON(b), nil, []string{string(b.Mode)})
	}
	head := &output.Rows{Titles: []string{"Balancer", balanceModeTexts[b.Mode]}, Style: a.style}
	imbalance, noPlan := fmt.Sprintf("%.2f, measured over %s", b.Imbalance, units.FormatAge(b.Window)), "nothing to do"
	if len(unreportedNodes(b)) > 0 {
		imbalance, noPlan = imbalance+", from incomplete reports", "none, and not all nodes have reported"
	}
	head.Add("Imbalance", imbalance)
	if len(b.Plan) == 0 {
		head.Add("Plan", noPlan)
	} else {
		head.Add("Plan", fmt.Sprintf("%s, to an imbalance of %.2f", output.Count(len(b.Plan), "step"), b.PlannedImbalance))
	}
	if b.WaitingFor != "" {
		head.Add("Waits for", b.WaitingFor)
	}
	if _, err := head.WriteTo(a.stdout); err != nil {
		return err
	}
	return a.appendTables(a.nodeLoadRows(b.Nodes), a.shardLoadRows(b.Shards, b.Nodes), a.stepRows(b.Plan))
}

func rateText(bytesPerSecond float64) string { return output.Bytes(int64(bytesPerSecond)) + "/s" }

func (a *app) nodeLoadRows(nodes []client.NodeLoad) *output.Rows {
	rows := a.newTable("NODE", "IN", "OUT", "LEADERS", "REPLICAS", "DISK FREE")
	for _, n := range nodes {
		in, out, disk := a.style.Warn("no report"), "", ""
		if n.Reported {
			in, out = rateText(n.Traffic.In), rateText(n.Traffic.Out)
		}
		if n.DiskTotalBytes > 0 {
			disk = output.Bytes(n.DiskFreeBytes) + " of " + output.Bytes(n.DiskTotalBytes)
		}
		rows.Add(n.Node, in, out, n.Leaders, n.Replicas, disk)
	}
	return rows
}

func (a *app) shardLoadRows(shards []client.ShardLoad, nodes []client.NodeLoad) *output.Rows {
	rows := a.newTable("SHARD", "STATE", "LEADER", "IN", "OUT", "PARTITIONS", "BUSIEST PARTITION")
	for _, s := range shards {
		busiest := ""
		if len(s.Busiest) > 0 {
			p := s.Busiest[0]
			if busiest = fmt.Sprintf("%s %d, %s", p.Topic, p.Partition, rateText(p.Traffic.In+p.Traffic.Out)); p.Pinned {
				busiest += ", pinned"
			}
		}
		in, out := "", ""
		if slices.ContainsFunc(nodes, func(n client.NodeLoad) bool { return n.Node == s.Leader && n.Reported }) {
			in, out = rateText(s.Traffic.In), rateText(s.Traffic.Out)
		}
		rows.Add(s.Number, a.shardStateText(s.State), a.leaderText(s.Leader), in, out, s.Partitions, busiest)
	}
	return rows
}

func (a *app) stepRows(plan []client.BalanceStep) *output.Rows {
	rows := a.newTable("STEP", "FROM", "TO", "TRAFFIC", "ACTION")
	for i, s := range plan {
		action := fmt.Sprintf("transfer the leadership of shard %d", s.FromShard)
		if s.Kind != "leader" {
			what := movedText(s.Partitions, 0)
			if what == "" { // the caller may not describe the topics
				what = "partitions"
			}
			action = fmt.Sprintf("move %s from shard %d to shard %d", what, s.FromShard, s.ToShard)
		}
		rows.Add(i+1, s.FromNode, s.ToNode, rateText(s.Traffic.In+s.Traffic.Out), action)
	}
	return rows
}
