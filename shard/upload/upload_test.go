package upload

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// metadata runs the real state machine without Raft.
type metadata struct {
	*fsm.State
	// beforeTimeout runs during the next proposal, which then times out.
	beforeTimeout func()
}

func (m *metadata) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	if f := m.beforeTimeout; f != nil {
		m.beforeTimeout = nil
		f()
		return nil, errors.New("timeout")
	}
	res, err := m.Apply(m.View().Index()+1, cmd)
	if r := res.GetRejection(); r != nil {
		return nil, &fsm.Rejection{Message: r.GetMessage()}
	}
	return res, err
}

func TestRetryDoesNotCommitDeletedObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meta := &metadata{State: fsm.New()}
		apply := func(commands ...proto.Message) {
			for _, c := range commands {
				_, err := meta.Propose(t.Context(), fsm.NewCommand(c))
				require.NoError(t, err)
			}
		}
		commit := func(name string) error {
			_, err := Commit(t.Context(), meta, slog.New(slog.DiscardHandler), name, fsm.NewCommand(&metav1.CommitSegments{
				Object: name, ObjectBytes: 1, Segments: []*metav1.SegmentEntry{{PartitionId: 1, EndOffset: 1, SizeBytes: 1}},
			}))
			return err
		}
		apply(&metav1.InitCluster{ClusterId: "c", ClusterName: "c", Shards: 1}, &metav1.SetFeatureLevel{Level: fsm.FeatureLevelFloors},
			&metav1.CreateTopic{Name: "t", Uuid: []byte("uuid-of-topic-01"), Partitions: 1})
		meta.beforeTimeout = func() {
			apply(&metav1.DropObjects{Objects: []string{"a"}}, &metav1.ForgetObjects{Objects: []string{"a"}})
		}
		require.ErrorContains(t, commit("a"), "may have been deleted")
		require.NoError(t, commit("b"))
		require.True(t, meta.View().ObjectListed("b"))
	})
}
