package admin

import (
	"context"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func describeFitness(s fitness.State) *streamhousev1.NodeFitness {
	state, causes := client.FitnessFit, s.Faults
	switch {
	case s.Faults != 0:
		state = client.FitnessUnfit
	case !s.Known:
		state = client.FitnessUnknown
	case s.Phase == fitness.OnTrial:
		state, causes = client.FitnessOnTrial, s.RecoversFrom
	case s.Phase != fitness.Trusted:
		state, causes = client.FitnessWaiting, s.RecoversFrom
	}
	out := &streamhousev1.NodeFitness{State: string(state), Description: causes.Description(), Relapses: uint32(s.Relapses)}
	for _, c := range causes.List() {
		out.Causes = append(out.Causes, c.String())
	}
	if causes != 0 && out.Description == "" {
		out.Description = "it reports a cause that only a newer version knows"
	}
	return out
}

// checkCanLead returns an error if a node would be a worse leader of a shard than another node.
func (a *core) checkCanLead(nodeID, otherID string) error {
	view, announced := a.meta.View(), a.cfg.Fitness(nodeID)
	if view.LeaderHandicap(nodeID, announced.Faults) <= view.LeaderHandicap(otherID, a.cfg.Fitness(otherID).Faults) {
		return nil
	}
	var causes []string
	if announced.Faults != 0 {
		causes = append(causes, describeFitness(announced).Description)
	}
	if missing := view.MissingListeners(nodeID); len(missing) > 0 {
		causes = append(causes, "it lacks the listener "+strings.Join(missing, " and ")+"; set --kafka-addr as on the other nodes")
	}
	if view.Cordoned(nodeID) {
		causes = append(causes, "it is cordoned; uncordon it first")
	}
	return reason.New(reason.WrongNodeState, "node %s cannot lead a shard: %s", nodeID, strings.Join(causes, "; ")).With("node_id", nodeID)
}

// CordonNode keeps leaders off a node.
func (a *Cluster) CordonNode(ctx context.Context, r *streamhousev1.CordonNodeRequest) (*streamhousev1.CordonNodeResponse, error) {
	return &streamhousev1.CordonNodeResponse{}, a.changeCordon(ctx, "cordon", &metav1.CordonNode{NodeId: r.GetNodeId(), Cordoned: true})
}

// UncordonNode lets a cordoned node lead again.
func (a *Cluster) UncordonNode(ctx context.Context, r *streamhousev1.UncordonNodeRequest) (*streamhousev1.UncordonNodeResponse, error) {
	return &streamhousev1.UncordonNodeResponse{}, a.changeCordon(ctx, "uncordon", &metav1.CordonNode{NodeId: r.GetNodeId()})
}

func (a *Cluster) changeCordon(ctx context.Context, verb string, c *metav1.CordonNode) error {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return err
	}
	if err := a.checkNodeExists(ctx, c.GetNodeId()); err != nil {
		return err
	}
	return a.changeNode(ctx, verb+" node "+c.GetNodeId(), fsm.NewCommand(c))
}
