package metadata

import (
	"context"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// Proposer proposes commands. *Group implements it.
type Proposer interface {
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// Commands wraps the metadata commands that client requests need. If a command is rejected, the error is a
// *fsm.Rejection. All methods are idempotent and may be retried.
type Commands struct{ Proposer }

// TrimPartition deletes the records of a partition that are below an offset.
func (c Commands) TrimPartition(ctx context.Context, partitionID uint64, logStart int64) error {
	return c.propose(ctx, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{
		PartitionId: partitionID, LogStartOffset: logStart, TimeMs: time.Now().UnixMilli(),
	}}})
}

// AllocateProducerIDs reserves count unique producer ids and returns the first.
func (c Commands) AllocateProducerIDs(ctx context.Context, count uint32) (first int64, err error) {
	res, err := c.Propose(ctx, &metav1.Command{Command: &metav1.Command_AllocateProducerIds{
		AllocateProducerIds: &metav1.AllocateProducerIDs{Count: count},
	}})
	return res.GetFirstProducerId(), err
}

// SetNodeState changes the state of a node. down lists the nodes that cannot take over its replicas.
func (c Commands) SetNodeState(ctx context.Context, nodeID string, state fsm.NodeState, down []string) error {
	return c.propose(ctx, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
		NodeId: nodeID, State: state, DownNodes: down,
	}}})
}

func (c Commands) propose(ctx context.Context, cmd *metav1.Command) error {
	_, err := c.Propose(ctx, cmd)
	return err
}
