package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func batchOf(commands ...*metav1.Command) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_Batch{Batch: &metav1.Batch{Commands: commands}}}
}

func growTo(name string, partitions uint32) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{Name: name, Partitions: partitions}}}
}

func TestBatchMatchesSequentialApply(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		commands := rapid.SliceOfN(rapid.Custom(drawCommand), 1, 40).Draw(t, "commands")
		single, batched := New(), New()
		for _, s := range []*State{single, batched} {
			_, err := s.Apply(2, initCluster(3))
			require.NoError(t, err)
		}
		before := batched.View()
		beforeDump := dump(before)
		all, err := batched.Apply(3, batchOf(commands...))
		require.NoError(t, err)
		for i, cmd := range commands {
			res, err := single.Apply(3, cmd)
			require.NoError(t, err)
			require.Equal(t, dumpResult(res), dumpResult(all.GetResults()[i]))
		}
		require.Equal(t, dump(single.View()), dump(batched.View()))
		require.Equal(t, beforeDump, dump(before))
	})
}

func TestBatchWithInvalidCommands(t *testing.T) {
	m := newMachine(t, initCluster(2))
	res := m.apply(batchOf(batchOf(createTopic(1, "inner", 1, nil)), createTopic(2, "outer", 1, nil)))
	require.NotNil(t, res.GetResults()[0].GetRejection())
	require.Equal(t, 1, m.state.View().NumTopics())

	_, err := m.state.Apply(9, batchOf(createTopic(3, "lost", 1, nil), &metav1.Command{}))
	require.ErrorIs(t, err, ErrUnknownCommand)
	require.Equal(t, 1, m.state.View().NumTopics())
}

func TestBatchesRespectLevelAndLimits(t *testing.T) {
	lengths := func(level uint32, n int, cmd *metav1.Command) (all []int) {
		for entry := range Batches(level, slices.Repeat([]*metav1.Command{cmd}, n)) {
			all = append(all, len(entry.GetBatch().GetCommands()))
		}
		return all
	}
	small, large := growTo("t", 1), growTo(strings.Repeat("t", maxBatchBytes/3), 1)
	require.Equal(t, []int{0, 0, 0}, lengths(FeatureLevelKafkaRules-1, 3, small))
	require.Equal(t, []int{maxBatchCommands, 7}, lengths(FeatureLevelKafkaRules, maxBatchCommands+7, small))
	require.Equal(t, []int{2, 2, 0}, lengths(FeatureLevelKafkaRules, 5, large))
}

func TestTopicsChangedSince(t *testing.T) {
	m := newMachine(t, initCluster(2), createTopic(1, "a", 1, nil), createTopic(2, "b", 1, nil))
	since := m.state.View().TopicCursor()
	m.apply(batchOf(createTopic(3, "c", 1, nil), createTopic(4, "b", 1, nil), growTo("b", 2), deleteTopic(1, "a")))
	names, ok := m.state.View().TopicsChangedSince(since)
	require.True(t, ok)
	require.Equal(t, []string{"c", "a"}, names)
	ids, ok := m.state.View().PartitionsChangedSince(since)
	require.True(t, ok)
	require.Equal(t, []uint64{3, 4}, ids)

	_, ok = restoreView(t, snapshotOf(t, m.state.View())).TopicsChangedSince(since)
	require.False(t, ok, "a snapshot has no journal")

	v := &View{index: 2}
	for range 2*journalEntries + 1 {
		v.journal.topics.add(2, "t")
	}
	_, ok = v.TopicsChangedSince(TopicCursor{index: 1})
	require.False(t, ok, "part of entry 2 was evicted")
}
