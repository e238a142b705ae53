package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// maxLateChanges limits the leader changes between the cluster's reaction and the end of the fault.
const maxLateChanges = 2

func (x *sickRun) status(ctx context.Context) (*streamhousev1.GetClusterStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, resumeLimit)
	defer cancel()
	return x.witness.cluster.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
}

// watchStatus polls the witness's status until the run is done, and traces its changes. It returns the first violation.
func (x *sickRun) watchStatus(ctx context.Context) (violation error) {
	leaders, lateChanges, traced := make(leaderTracker), 0, ""
	for !x.done.Load() && pause.For(ctx, probeInterval) == nil {
		asked := time.Now()
		status, err := x.status(ctx)
		if text := formatStatus(status); text != traced {
			traced = text
			x.trace.Event("status", "%s", text)
		}
		changes := leaders.update(status)
		if changes > 0 && !x.plan.movesLeaders() {
			err = errors.Join(err, errors.New("a leader has changed, although no node is worse off than the others"))
		}
		if asked.After(x.reacted) && time.Now().Before(x.end) && !x.plan.shared {
			err = errors.Join(err, x.checkReaction(status))
			if lateChanges += changes; lateChanges > maxLateChanges {
				err = errors.Join(err, fmt.Errorf("%d leaders have changed after the first %s", lateChanges, x.plan.reactionLimit()))
			}
		}
		if x.plan.kind == Replays && asked.After(x.reacted) && time.Until(x.end) > time.Second {
			err = errors.Join(err, checkBusy(status))
		}
		if err = errors.Join(err, x.checkBlame(status)); err != nil {
			violation = cmp.Or(violation, fmt.Errorf("%s after the start of the fault: %w (%s)", x.offset(asked), err, traced))
		}
	}
	return violation
}

// checkReaction checks that the status names the sick node and the cause, and that the node leads nothing.
func (x *sickRun) checkReaction(status *streamhousev1.GetClusterStatusResponse) error {
	for _, n := range status.GetNodes() {
		id, looksDown := n.GetNodeId(), !n.GetAlive() || n.GetReport() == nil
		switch {
		case !x.isSick(id):
		case x.plan.kind == BlockedLog:
			if !n.GetReport().GetLogOutputBlocked() {
				return fmt.Errorf("the status does not report the blocked log output of %s", id)
			}
		case n.GetLeaders() > 0 || status.GetMetadataLeader() == id:
			return fmt.Errorf("%s is still a leader", id)
		case looksDown && x.plan.mayLookDown:
		case causesOf(n)&x.plan.causes == 0:
			return fmt.Errorf("the status does not name %s with one of the causes %s", id, x.plan.causes)
		}
	}
	return nil
}

// checkBlame checks that the status reports no healthy node as down or unfit.
func (x *sickRun) checkBlame(status *streamhousev1.GetClusterStatusResponse) error {
	var allowed fitness.Causes
	if x.plan.shared {
		allowed = x.plan.causes
	}
	for _, n := range status.GetNodes() {
		unfit := n.GetFitness().GetState() == "unfit" && causesOf(n)&^allowed != 0
		if !x.isSick(n.GetNodeId()) && (unfit || !n.GetAlive()) {
			return fmt.Errorf("the status blames %s, which has no fault of its own", n.GetNodeId())
		}
	}
	return nil
}

// isSick reports whether the fault singles out a node. Nobody can tell which end of a broken link is at fault.
func (x *sickRun) isSick(id string) bool {
	return !x.plan.shared && id == x.c.Nodes[x.fault.Node].ID || x.plan.kind == BrokenLink && id == x.c.Nodes[x.fault.Other].ID
}

// causesOf returns why a node is unfit or recovering.
func causesOf(n *streamhousev1.NodeStatus) (set fitness.Causes) {
	for _, c := range fitness.AllCauses.List() {
		if slices.Contains(n.GetFitness().GetCauses(), c.String()) {
			set |= fitness.Of(c)
		}
	}
	return set
}

// leaderTracker holds the last known leader of each Raft group.
type leaderTracker map[string]string

// update records the leaders in a status, and returns how many of them have changed.
func (t leaderTracker) update(status *streamhousev1.GetClusterStatusResponse) (changes int) {
	record := func(group, leader string) {
		if leader != "" && t[group] != "" && leader != t[group] {
			changes++
		}
		t[group] = cmp.Or(leader, t[group])
	}
	record("metadata", status.GetMetadataLeader())
	for _, s := range status.GetShards() {
		record(fmt.Sprint(s.GetShard()), s.GetLeader())
	}
	return changes
}

// formatStatus describes the leaders and the fitness of the nodes in one line.
func formatStatus(status *streamhousev1.GetClusterStatusResponse) string {
	parts := []string{"metadata: " + cmp.Or(status.GetMetadataLeader(), "none")}
	for _, s := range status.GetShards() {
		parts = append(parts, fmt.Sprintf("shard %d: %s in term %d", s.GetShard(), cmp.Or(s.GetLeader(), "none"), s.GetTerm()))
	}
	for _, n := range status.GetNodes() {
		text := strings.TrimSpace(fmt.Sprintf("%s: %s %s", n.GetNodeId(), n.GetFitness().GetState(), causesOf(n)))
		if !n.GetAlive() {
			text += ", down"
		} else if n.GetReport() == nil {
			text += ", unresponsive"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}
