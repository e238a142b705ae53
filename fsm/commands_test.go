package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func TestEveryCommandIsDeclared(t *testing.T) {
	first, latest := newMachine(t, initCluster(1)), newMachine(t, initCluster(1), setLevel(FeatureLevel))
	for i := range commandOneof.Fields().Len() {
		field, cmd := commandOneof.Fields().Get(i), new(metav1.Command)
		body := cmd.ProtoReflect().Mutable(field).Message().Interface()
		require.NotNil(t, kindOf(cmd), "call declare for %s", field.Name())
		require.True(t, proto.Equal(cmd, NewCommand(body)), field.Name())
		require.NoError(t, latest.state.View().CheckCommandLevel(cmd))

		const lastFieldOfLevel1 = 17
		require.Equal(t, field.Number() > lastFieldOfLevel1, first.state.View().CheckCommandLevel(cmd) != nil, "the level of %s", field.Name())
	}
}

func TestBatchRequiresTheLevelsOfItsCommands(t *testing.T) {
	v := newMachine(t, initCluster(1), setLevel(FeatureLevelKafkaRules)).state.View()
	batch := &metav1.Batch{Commands: []*metav1.Command{allocateIDs(1)}}
	require.NoError(t, v.CheckCommandLevel(NewCommand(batch)))
	batch.Commands = append(batch.Commands, NewCommand(&metav1.AddShard{}))
	require.EqualError(t, v.CheckCommandLevel(NewCommand(batch)), v.CheckMoves().Error())
}
