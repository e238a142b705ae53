package fsm

import (
	"fmt"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// State is the metadata state machine. Its methods are not safe for concurrent use, but the Views that it returns are.
type State struct {
	view *View
}

// New returns the state before the first command.
func New() *State { return &State{view: emptyView()} }

// View returns the current state without copying it.
func (s *State) View() *View { return s.view }

// Apply applies the command at the given log index. A rejected command changes nothing and returns a Result with a
// Rejection. The only error is ErrUnknownCommand. The state is unchanged in that case too, and the node must stop.
func (s *State) Apply(index uint64, cmd *metav1.Command) (*metav1.Result, error) {
	next := *s.view
	next.index = index
	result, err := applyTo(&next, cmd)
	if err != nil {
		return nil, err
	}
	s.view = &next
	return result, nil
}

// applyTo applies a command to a view that is not published yet. A rejection leaves the view unchanged.
func applyTo(v *View, cmd *metav1.Command) (*metav1.Result, error) {
	before := *v
	m := &mutation{View: v, result: &metav1.Result{}}
	rejection, err := m.apply(cmd)
	if err != nil {
		return nil, err
	}
	if rejection != nil {
		*v = before
		return &metav1.Result{Rejection: rejection.proto()}, nil
	}
	return m.result, nil
}

// mutation builds the next View from the current one.
//
// Views share their segment slices and the journal. Appending to them is safe, because only the newest View appends,
// and older Views never read past their own length.
type mutation struct {
	*View
	result *metav1.Result
}

func (m *mutation) apply(cmd *metav1.Command) (*Rejection, error) {
	known := cmd.GetCommand() != nil
	_, isInit := cmd.GetCommand().(*metav1.Command_InitCluster)
	if m.clusterID == "" && known && !isInit { // The bootstrapping node is already the leader and is about to propose InitCluster.
		return reject(reason.NoLeader, "the cluster is not initialized yet"), nil
	}
	switch c := cmd.GetCommand().(type) {
	case *metav1.Command_InitCluster:
		return m.initCluster(c.InitCluster), nil
	case *metav1.Command_RegisterNode:
		return m.registerNode(c.RegisterNode), nil
	case *metav1.Command_SetNodeState:
		return m.setNodeState(c.SetNodeState), nil
	case *metav1.Command_RemoveNode:
		return m.removeNode(c.RemoveNode), nil
	case *metav1.Command_CreateTopic:
		return m.createTopic(c.CreateTopic), nil
	case *metav1.Command_AlterTopic:
		return m.alterTopic(c.AlterTopic), nil
	case *metav1.Command_DeleteTopic:
		return m.deleteTopic(c.DeleteTopic), nil
	case *metav1.Command_PurgeTopic:
		return m.purgeTopic(c.PurgeTopic), nil
	case *metav1.Command_CommitSegments:
		return m.commitSegments(c.CommitSegments), nil
	case *metav1.Command_ReplaceSegments:
		return m.replaceSegments(c.ReplaceSegments), nil
	case *metav1.Command_MergeSegments:
		return m.mergeSegments(c.MergeSegments), nil
	case *metav1.Command_NoteCompaction:
		return m.noteCompaction(c.NoteCompaction), nil
	case *metav1.Command_ExpireTombstones:
		return m.expireTombstones(c.ExpireTombstones), nil
	case *metav1.Command_TrimPartition:
		return m.trimPartition(c.TrimPartition), nil
	case *metav1.Command_DropObjects:
		return m.dropObjects(c.DropObjects), nil
	case *metav1.Command_ForgetObjects:
		m.forgetObjects(c.ForgetObjects)
		return nil, nil
	case *metav1.Command_AllocateProducerIds:
		return m.allocateProducerIDs(c.AllocateProducerIds), nil
	case *metav1.Command_SetFeatureLevel:
		return m.setFeatureLevel(c.SetFeatureLevel), nil
	case *metav1.Command_ChangeAccess:
		return m.changeAccess(c.ChangeAccess), nil
	case *metav1.Command_AlterGroupConfig:
		return m.alterGroupConfig(c.AlterGroupConfig), nil
	case *metav1.Command_ChangeSchemas:
		return m.changeSchemas(c.ChangeSchemas), nil
	case *metav1.Command_SchemasSaved:
		return m.schemasSaved(c.SchemasSaved), nil
	case *metav1.Command_BeginBackup:
		return m.beginBackup(), nil
	case *metav1.Command_Batch:
		return nil, m.batch(c.Batch)
	default:
		return m.applyToShards(cmd)
	}
}

// applyToShards applies the commands that change the shards and what they own.
func (m *mutation) applyToShards(cmd *metav1.Command) (*Rejection, error) {
	switch c := cmd.GetCommand().(type) {
	case *metav1.Command_CreateShard:
		return m.createShard(c.CreateShard), nil
	case *metav1.Command_SetShardReplicas:
		return m.setShardReplicas(c.SetShardReplicas), nil
	case *metav1.Command_NoteReplica:
		return m.noteReplica(c.NoteReplica), nil
	case *metav1.Command_AddShard:
		return m.addShard(c.AddShard), nil
	case *metav1.Command_SetShardState:
		return m.setShardState(c.SetShardState), nil
	case *metav1.Command_SetScaling:
		return m.setScaling(c.SetScaling), nil
	case *metav1.Command_StartMove:
		return m.startMove(c.StartMove), nil
	case *metav1.Command_FinishMove:
		return m.finishMove(c.FinishMove), nil
	case *metav1.Command_CancelMove:
		return m.cancelMove(c.CancelMove), nil
	case *metav1.Command_PinPartitions:
		return m.pinPartitions(c.PinPartitions), nil
	default:
		return nil, fmt.Errorf("%w: %T", ErrUnknownCommand, c)
	}
}
