package fsm

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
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
		ps.add(fmt.Sprint("large-", i), make([]home, MaxPartitions), 0, 0)
	}
	require.Nil(t, ps.shards("large-0"))
	require.Len(t, ps.shards("large-1"), MaxPartitions)
	for i := range maxPlacements + 1 {
		ps.add(fmt.Sprint("small-", i), []home{{shard: 1}}, int64(70+i), 0)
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

// churn creates a topic, deletes it at the given time, and lets each shard purge it in its term.
func (m *machine) churn(name string, at time.Duration, terms ...uint64) {
	m.tb.Helper()
	m.mustApply(createTopic(1, name, 1, nil))
	m.mustApply(NewCommand(&metav1.DeleteTopic{Name: name, Uuid: uuidOf(1), TimeMs: at.Milliseconds()}))
	for shard, term := range terms {
		m.mustApply(NewCommand(&metav1.PurgeTopic{Uuid: uuidOf(1), Shard: uint32(shard), Term: term}))
	}
}

func TestPlacementsExpire(t *testing.T) {
	m := newMachine(t, initCluster(1), setLevel(FeatureLevelFloors-1))
	for day := range time.Duration(3) {
		m.churn(fmt.Sprintf("old-%d", day), day*24*time.Hour, 2)
	}
	require.Equal(t, 3, m.state.View().NumPlacements())
	require.Zero(t, m.state.View().shardInfo(0).term)

	m.mustApply(setLevel(FeatureLevelFloors))
	m.churn("no-term", 100*time.Hour, 0)
	require.Equal(t, 4, m.state.View().NumPlacements(), "the floor needs the shard's term")
	m.churn("wrong-clock", 100_000*time.Hour, 2)
	for hour := range time.Duration(24) {
		m.churn(fmt.Sprintf("new-%d", hour), (100+hour)*time.Hour, 2)
		m.restart()
	}
	require.EqualValues(t, placementRetention/time.Hour, m.state.View().NumPlacements())
}

func TestLeaderEpochRisesAfterPlacementExpires(t *testing.T) {
	terms := []uint64{2, 5000, 2}
	m := newMachine(t, initCluster(3), setLevel(FeatureLevelFloors), allocateIDs(10))
	m.churn("t", 0, terms...)
	require.Equal(t, []home{{shard: 1}}, m.state.View().placements.shards("t"))
	m.churn("other", placementRetention, terms...)
	m.restart()
	recovered, _, err := Recover(&Recovery{ID: ulid.MustNew(1, nil).String(), Base: m.state.View(), ClusterID: "C1", Shards: 3})
	require.NoError(t, err)

	for _, v := range []*View{m.state.View(), recovered} {
		m.state = &State{view: v}
		require.Nil(t, v.placements.shards("t"))
		m.mustApply(createTopic(2, "t", 1, nil))
		topic, _ := m.state.View().Topic("t")
		p, _ := m.state.View().Partition(topic.PartitionIDs[0])
		require.Greater(t, v.LeaderEpoch(p, 2), int32(5000))
		require.Zero(t, topic.FirstProducerID, "the first sequences of all producers are still checked")
	}
}

func TestRecoveredTopicWithoutBackupKeepsTheEpochFloor(t *testing.T) {
	p := newLostCluster(t)
	base := *p.state.View()
	base.placements.epochFloor = 5 * recoveryEpochGap
	p.mustApply(createTopic(9, "fresh", 1, nil))
	p.put("a", "fresh", 0, 0, 5)
	v, _, err := Recover(&Recovery{ID: ulid.MustNew(1, nil).String(), Base: &base, ClusterID: "C1", Shards: base.NumShards(), Objects: p.objects})
	require.NoError(t, err)
	require.GreaterOrEqual(t, partitionOf(t, v, "fresh", 0).epochOffset, base.placements.epochFloor)
}
