//go:build nightly

package integration_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// In a cluster at its limit of partitions, a deletion makes room for a new topic immediately. The test does not run in
// parallel, because a million partitions would starve the other clusters.
func TestDeletedTopicMakesRoomAtThePartitionLimit(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: stableLeaderFlags(nil)})
	create := func(name string, partitions int32) error {
		_, err := c.Nodes[0].CreateTopic(t.Context(), &streamhousev1.CreateTopicRequest{Name: name, Partitions: partitions})
		return err
	}
	for i := range fsm.MaxTotalPartitions / fsm.MaxPartitions {
		require.NoError(t, create(fmt.Sprint("large-", i), fsm.MaxPartitions))
	}
	require.Equal(t, "INVALID_FIELD", harness.Reason(create("small", 1)), "the cluster must be at its limit")

	deleteTopic(t, c, "large-0")
	require.Len(t, listDeletedTopics(t, c).GetTopics(), 1)
	require.NoError(t, create("small", 1))
	require.Empty(t, listDeletedTopics(t, c).GetTopics())
	waitEvents(t, c.Nodes[0], "large-0 .*can no longer be restored")
}
