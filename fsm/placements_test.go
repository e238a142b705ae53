package fsm

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"
)

// shardsOf returns the shard of each partition of the topic named "t".
func shardsOf(v *View) []uint32 {
	var shards []uint32
	topic, _ := v.Topic("t")
	for _, id := range topic.PartitionIDs {
		p, _ := v.Partition(id)
		shards = append(shards, p.Shard)
	}
	return shards
}

func TestRecreatedTopicKeepsItsShards(t *testing.T) {
	// The topic is created before the feature level is raised, and its shards are not consecutive.
	m := newMachine(t, initCluster(5), createTopic(1, "t", 2, nil), createTopic(2, "other", 2, nil), growTo("t", 4), setLevel(FeatureLevelKafkaRules))
	first := shardsOf(m.state.View())
	require.Equal(t, []uint32{1, 2, 0, 1}, first)

	m.mustApply(deleteTopic(1, "t"))
	m.mustApply(createTopic(3, "t", 1, nil))
	require.Equal(t, first[:1], shardsOf(m.state.View()))
	m.mustApply(deleteTopic(3, "t"))

	m.state = &State{view: restoreView(t, snapshotOf(t, m.state.View()))}
	m.mustApply(createTopic(4, "t", 3, nil))
	m.mustApply(growTo("t", 6))
	require.Equal(t, first, shardsOf(m.state.View())[:4])
	require.Zero(t, m.state.View().NumPlacements())
}

func TestPlacementsRequireFeatureLevel(t *testing.T) {
	m := newMachine(t, initCluster(5), setLevel(FeatureLevelKafkaRules-1), createTopic(1, "t", 2, nil), deleteTopic(1, "t"), createTopic(2, "t", 2, nil))
	require.Equal(t, []uint32{3, 4}, shardsOf(m.state.View()))
}

func TestOldestPlacementsAreEvicted(t *testing.T) {
	ps := newPlacements()
	for i := range maxPlacementPartitions/MaxPartitions + 1 {
		ps.add(fmt.Sprint("large-", i), make([]home, MaxPartitions), 0)
	}
	require.Nil(t, ps.shards("large-0"))
	require.Len(t, ps.shards("large-1"), MaxPartitions)
	for i := range maxPlacements + 1 {
		ps.add(fmt.Sprint("small-", i), []home{{shard: 1}}, int64(70+i))
	}
	require.Nil(t, ps.shards("small-0"))
	require.Len(t, ps.shards("small-1"), 1)
	require.Equal(t, maxPlacements, ps.partitions)
	require.EqualValues(t, 70, (&View{placements: ps}).firstProducerIDOf("small-0"))
}

func TestLeaderEpochDoesNotOverflow(t *testing.T) {
	for _, year := range []int{1999, 2027, 2090, 2200} {
		v := &View{recoveryID: ulid.MustNew(ulid.Timestamp(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)), nil).String()}
		require.Positive(t, v.LeaderEpoch(&Partition{}, 2), year)
		require.Greater(t, v.LeaderEpoch(&Partition{}, 3), v.LeaderEpoch(&Partition{}, 2), year)
		require.EqualValues(t, math.MaxInt32, v.LeaderEpoch(&Partition{}, 1<<40), year)
	}
}
