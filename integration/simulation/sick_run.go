package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// returnLimit is how long a healed node may take to lead a shard again. It allows for the wait after one relapse.
	returnLimit = 2 * time.Minute
	// aftermath is how long a run watches a healed cluster at least. The nodes notice the end of a shared fault at
	// different times, and the last one must not look sick.
	aftermath = 25 * time.Second
)

// sickRun is the state of one sick run.
type sickRun struct {
	*sim
	plan SickPlan
	// The fault lasts from start to end, and the cluster must have reacted to it by reacted.
	fault               Fault
	start, reacted, end time.Time
	// witness is a node that the fault does not involve, unless all nodes share it.
	witness *nodeClient
	done    atomic.Bool // tells the probes to stop
}

// RunSick is like Run, for a sick run.
func RunSick(plan SickPlan, dir string, trace *Trace) *Result {
	x := &sickRun{sim: newSim(plan.Plan, trace), plan: plan}
	x.flags = map[string]string{"shards": fmt.Sprint(nodes)}
	if plan.kind == BlockedLog {
		x.flags["log-level"] = "debug" // a healthy node logs nothing otherwise
	}
	result := x.execute(dir, func(ctx context.Context) error {
		if err := x.schedule(ctx); err != nil {
			return err
		}
		return errors.Join(x.runFault(ctx), x.verify(ctx))
	})
	result.Coverage = Coverage{string(plan.kind): 1}
	return result
}

// schedule waits until every node leads a shard, and then fixes the nodes and the times of the fault.
func (x *sickRun) schedule(ctx context.Context) error {
	x.witness = x.clients[0]
	status, err := x.awaitBalance(ctx, time.Now().Add(recoveryTimeout))
	if err != nil {
		return fmt.Errorf("the new cluster did not spread its leaders: %w", err)
	}
	f := x.plan.Faults[0]
	if x.plan.AtMetadataLeader {
		leader := slices.IndexFunc(x.c.Nodes, func(n *cluster.Node) bool { return n.ID == status.GetMetadataLeader() })
		f.Node, f.Other = leader, (leader+f.Other-f.Node+nodes)%nodes
	}
	x.fault, x.witness, x.start = f, x.clients[nodes-f.Node-f.Other], time.Now().Add(f.At)
	x.reacted, x.end = x.start.Add(x.plan.reactionLimit()), x.start.Add(f.For)
	return nil
}

// runFault injects the fault, and checks the cluster's progress until the leaders have returned.
func (x *sickRun) runFault(ctx context.Context) error {
	var clients clientGroup
	x.startProbes(ctx, &clients)
	clients.run("status", func() error { return x.watchStatus(ctx) })
	if x.plan.Busy {
		clients.run("workload", x.startClients(ctx))
		time.AfterFunc(x.fault.At+resumeLimit, func() { x.stop.Store(true) }) // these clients take most of the CPU time
	}
	fault := x.fault
	var err error
	if x.plan.kind == Replays {
		err = x.startReplays(ctx, &clients)
		fault.At = time.Until(x.start)
	}
	err = errors.Join(err, newNemesis(x.sim).run(ctx, []Fault{fault}), pause.For(ctx, aftermath))
	if _, balanceErr := x.awaitBalance(ctx, x.end.Add(returnLimit)); balanceErr != nil {
		err = errors.Join(err, fmt.Errorf("the leaders did not return within %s: %w", returnLimit, balanceErr))
	}
	x.done.Store(true)
	return errors.Join(err, clients.await())
}

// awaitBalance returns the first status in which the metadata group has a leader and every node leads one shard.
func (x *sickRun) awaitBalance(ctx context.Context, deadline time.Time) (status *streamhousev1.GetClusterStatusResponse, err error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err = retry(ctx, func(ctx context.Context) error {
		if status, err = x.status(ctx); err != nil {
			return err
		}
		for _, n := range status.GetNodes() {
			if n.GetLeaders() != 1 {
				return fmt.Errorf("%s leads %d shards", n.GetNodeId(), n.GetLeaders())
			}
		}
		if status.GetMetadataLeader() == "" {
			return errors.New("the metadata group has no leader")
		}
		return nil
	})
	return status, err
}

// offset formats a time relative to the start of the fault.
func (x *sickRun) offset(t time.Time) string { return fmt.Sprintf("%.1fs", t.Sub(x.start).Seconds()) }
