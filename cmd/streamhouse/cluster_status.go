package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/reach"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

func (a *app) clusterStatus() *cobra.Command {
	var (
		c          connection
		wait       string
		checkAddrs bool
	)
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of the cluster, its nodes and its shards",
		Long: `Show the state of the cluster: its leaders, the shards without a leader, lagging replicas,
the Raft groups that would become unavailable if a given node stopped now, the shards that
are starting or draining, the open moves, and an upgrade that is held.

The cluster is "ok" when every shard accepts writes, all expected nodes and replicas are
healthy, and any single node can be stopped. A cluster of one or two nodes cannot tolerate a
stopped node, so in such a cluster "ok" means only that every node has its replicas.

The cluster is "degraded" when every shard accepts writes but there is a problem, such as a
node that is unfit to lead, a missing replica, an unreachable object store, or a certificate
that clients would reject. It is "unavailable" when a shard or the metadata group does not
accept writes, even if it has a leader, or when the cluster is not bootstrapped yet. The
"Problem" lines start with the likely root cause. A node that is busy, is cordoned, or is
recovering from a fault is shown but is not a problem.

A replica is lagging if it takes more than half a second to apply committed entries.

With --check-addrs, the command also sends a request from this machine to every gRPC, HTTP
and Kafka address that the nodes advertise. An address that fails makes the state "degraded".

With --wait ok, the command waits until the cluster is ok, and fails after --timeout.`,
		Example: `  streamhouse cluster status
  streamhouse cluster status --wait ok --timeout 5m
  streamhouse cluster status --check-addrs
  streamhouse cluster status -o json | jq -r .health.state`,
		Args: exactArgs(),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("wait") && wait != string(health.OK) {
				return usagef("--wait %q: must be %s", wait, health.OK)
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				assessFn, addrs := assess, new(addrCheck)
				if checkAddrs {
					if err := addrs.configure(a, &c); err != nil {
						return err
					}
					assessFn = addrs.assess
				}
				if wait != "" {
					assessFn = assessor(assessFn).untilOK
				}
				cluster, report, err := assessFn(ctx, admin)
				if cluster.AskedNode == "" && err != nil {
					return err
				}
				return errors.Join(a.showStatus(c.format, cluster, report, a.statusDetails(ctx, admin, cluster), addrs.results), err)
			})
		}),
	}
	c.withFlags(cmd)
	wordFlag(cmd.Flags(), &wait, "wait", "", "wait until the cluster is `ok`, for at most --timeout")
	cmd.Flags().BoolVar(&checkAddrs, "check-addrs", false, "test every advertised client address from this machine")
	return cmd
}

// detailTimeout limits a request whose result a command can do without.
const detailTimeout = 5 * time.Second

// statusDetails holds the parts of the status that need requests of their own. The rest is useful without them.
type statusDetails struct {
	moves        []client.Move
	movesUnknown bool
	// upgradeHeld is nil if it is unknown.
	upgradeHeld *bool
}

// statusDetails does not query a node without current metadata for its moves, because the request might wait.
func (a *app) statusDetails(ctx context.Context, admin *client.Admin, c client.Cluster) statusDetails {
	d := statusDetails{movesUnknown: c.FeatureLevel >= fsm.FeatureLevelMoves}
	if ctx.Err() != nil || c.Founding != nil {
		return d
	}
	ctx, cancel := context.WithTimeout(ctx, detailTimeout)
	defer cancel()
	if d.movesUnknown && !c.Outdated {
		moves, err := admin.ListMoves(ctx)
		if d.moves, d.movesUnknown = withoutClosedMoves(moves), err != nil; err != nil {
			a.logf("failed to get the open moves: %v", clienterr.StripAddress(err))
		}
	}
	d.upgradeHeld, _ = admin.UpgradeHeld(ctx) // The status shows a failure as unknown.
	return d
}

func (a *app) showStatus(format output.Format, c client.Cluster, r health.Report, d statusDetails, addrs []reach.Result) error {
	if format == output.Table {
		if err := a.writeStatus(c, r, d); err != nil {
			return err
		}
		return a.appendTables(a.addrRows(addrs))
	}
	status := newStatusJSON(c, r, d)
	status.Addrs = newAddrsJSON(addrs)
	return output.Write(a.stdout, format, status, nil, mapStrings(c.Nodes, nodeID))
}

// assessor fetches and evaluates the cluster status.
type assessor func(context.Context, *client.Admin) (client.Cluster, health.Report, error)

// untilOK polls until the cluster is ok. If ctx is done first, it returns the last status and an error.
func (f assessor) untilOK(ctx context.Context, admin *client.Admin) (client.Cluster, health.Report, error) {
	var (
		last   client.Cluster
		report health.Report
	)
	for {
		c, r, err := f(ctx, admin)
		switch {
		case err == nil && r.State == health.OK:
			return c, r, nil
		case err == nil:
			last, report = c, r
			err = fmt.Errorf("the cluster is %s: %s", r.State, strings.Join(r.Problems, "; "))
		case ctx.Err() == nil && !clienterr.IsUnavailable(err):
			return last, report, err
		case last.AskedNode != "":
			err = fmt.Errorf("the last known state of the cluster is %s: %s", report.State, strings.Join(report.Problems, "; "))
		}
		if stopped := pause.For(ctx, statusPollInterval); errors.Is(stopped, context.Canceled) {
			return last, report, stopped
		} else if stopped != nil {
			return last, report, fmt.Errorf("timed out waiting for the cluster to be ok: %w", err)
		}
	}
}

// assess fetches and evaluates the cluster status. Followers always trail the leader slightly, so if a replica appears
// to lag, assess checks again after health.CatchUpTime.
func assess(ctx context.Context, admin *client.Admin) (client.Cluster, health.Report, error) {
	c, err := admin.ClusterStatus(ctx)
	if err != nil {
		return c, health.Report{}, err
	}
	committed := health.CommitsOf(c)
	r := health.Assess(c, committed)
	if len(r.Lagging) == 0 && !r.MayCatchUp() {
		return c, r, nil
	}
	if err := pause.For(ctx, health.CatchUpTime); err != nil {
		return c, r, err
	}
	if c, err = admin.ClusterStatus(ctx); err != nil {
		return c, r, err
	}
	return c, health.Assess(c, committed), nil
}
