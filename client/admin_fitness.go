package client

import (
	"cmp"
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// FitnessState says whether a node should lead Raft groups.
type FitnessState string

// The states of a node's fitness.
const (
	// FitnessUnknown means that the node is down or starting, or that it or the responding node runs an older version.
	FitnessUnknown FitnessState = "unknown"
	// FitnessFit means that the node has no fault, and is not recovering from one.
	FitnessFit FitnessState = "fit"
	// FitnessUnfit means that the node has a fault, and yields its leaderships to fitter nodes.
	FitnessUnfit FitnessState = "unfit"
	// FitnessWaiting means that the node's fault has ended, but that it receives no leaderships yet.
	FitnessWaiting FitnessState = "waiting"
	// FitnessOnTrial means that the node has waited, and receives one leadership at a time.
	FitnessOnTrial FitnessState = "on_trial"
)

// Fitness is a node's assessment of whether it should lead Raft groups. Nodes announce it by gossip, so it can be known
// for a node that does not respond.
type Fitness struct {
	// State is the result of the assessment.
	State FitnessState
	// Causes lists why the node is unfit or recovering, such as "disk_stalled" or "network". The likely root cause
	// comes first.
	Causes []string
	// Description is a human-readable form of Causes.
	Description string
	// Relapses counts how often the node has failed again soon after a recovery.
	Relapses int
}

func fitnessOf(f *streamhousev1.NodeFitness) Fitness {
	return Fitness{
		State: cmp.Or(FitnessState(f.GetState()), FitnessUnknown), Causes: f.GetCauses(), Description: f.GetDescription(), Relapses: int(f.GetRelapses()),
	}
}

const cordonsUnimplemented = "the node runs a version without cordons; upgrade all nodes first"

// CordonNode keeps the leaders of the shards and of the metadata group off a node until [Admin.UncordonNode] is called.
// The node keeps its replicas, and still leads a Raft group that no other node can. CordonNode returns without waiting
// for the transfers. It returns [ErrNodeNotFound] for an unknown node, and [ErrFeatureLevelTooLow] below level 16.
func (a *Admin) CordonNode(ctx context.Context, node string) error {
	_, err := request(ctx, a.c, idempotent, api.CordonNode, &streamhousev1.CordonNodeRequest{NodeId: node})
	return explainUnimplemented(err, cordonsUnimplemented)
}

// UncordonNode lets a cordoned node lead again. The errors are the same as for [Admin.CordonNode].
func (a *Admin) UncordonNode(ctx context.Context, node string) error {
	_, err := request(ctx, a.c, idempotent, api.UncordonNode, &streamhousev1.UncordonNodeRequest{NodeId: node})
	return explainUnimplemented(err, cordonsUnimplemented)
}
