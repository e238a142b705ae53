package shard

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestUploadWaitsForSchemas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.write(1, 1, "before", true)
		n.metadata.do(t, &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}})
		n.metadata.do(t, &metav1.Command{Command: &metav1.Command_ChangeSchemas{ChangeSchemas: &metav1.ChangeSchemas{
			Context: ".", Change: &metav1.ChangeSchemas_Settings{Settings: &metav1.SchemaSettings{Mode: "READONLY"}},
		}}})

		ctx, cancel := context.WithTimeout(t.Context(), 5*durableDelay+time.Second)
		defer cancel()
		_, err := n.shard.Append(ctx, []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(t, 1, "held")}}, true)
		require.Error(t, err)
		require.Len(t, n.objects(), 1)

		n.metadata.do(t, &metav1.Command{Command: &metav1.Command_SchemasSaved{SchemasSaved: &metav1.SchemasSaved{Revision: 1}}})
		n.write(1, 1, "after", true)
		require.Zero(t, n.shard.PendingBytes())
	})
}
