package admin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/group"
)

// For a group that never had members, only the partitions with committed offsets are described.
func TestDescribeGroupWithoutMembers(t *testing.T) {
	f := newFixture(t)
	topic := f.Meta.CreateTopic(t, "t", 3, nil)
	offsets := []group.Offset{{PartitionID: topic.PartitionIDs[1]}}
	for epoch, want := range []int{1, 3} {
		partitions := f.groupPartitions(t.Context(), &group.NamedState{Name: "g", State: group.State{Epoch: int32(epoch)}}, offsets)
		require.Len(t, partitions, want, "in epoch %d", epoch)
	}
}
