package fsm

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// newLetterMachine has the topic "jobs" with the number 1, and its automatic dead-letter topic with the number 2.
func newLetterMachine(t *testing.T, level uint32) *machine {
	t.Helper()
	return newMachine(t, initCluster(2), setLevel(level),
		createTopic(1, "jobs", 2, map[string]string{ConfigRetentionMs: "5000", ConfigRetentionBytes: "100"}), createTopic(2, "__dead.jobs", 1, nil))
}

func (m *machine) letters() *Topic { return storedTopic(m.state.View(), 2) }

// reload replaces the state with its snapshot.
func (m *machine) reload(t *testing.T) {
	t.Helper()
	snapshot := snapshotOf(t, m.state.View())
	m.state = New()
	require.NoError(t, m.state.Restore(bytes.NewReader(snapshot)))
}

func TestLettersFollowTheLimitsOfTheirTopic(t *testing.T) {
	m := newLetterMachine(t, FeatureLevelSafeDefaults)
	c := m.letters().EffectiveConfig()
	require.Equal(t, []int64{5000, 200}, []int64{c.RetentionMs, c.RetentionBytes})
	alter := func(key, value string) {
		m.mustApply(NewCommand(&metav1.AlterTopic{Name: "jobs", SetConfig: map[string]string{key: value}, TimeMs: 7}))
	}
	alter(ConfigRetentionMs, "9000")
	require.EqualValues(t, 9000, m.letters().EffectiveConfig().RetentionMs)
	require.Nil(t, m.letters().Erasure)

	alter(ConfigRetentionMs, "1000")
	m.mustApply(trim(2, 9))
	m.mustApply(NewCommand(&metav1.TrimPartition{PartitionId: 2, LogStartOffset: 4, Requested: true}))
	m.mustApply(NewCommand(&metav1.TrimPartition{PartitionId: 2, LogStartOffset: 8, Requested: true, BeforeMs: 30}))
	m.mustApply(NewCommand(&metav1.TrimPartition{PartitionId: 2, LogStartOffset: 9, Requested: true, BeforeMs: 20}))
	m.reload(t)
	byTime := m.letters().Erasure.GetTrimmedByTime()[1]
	require.Equal(t, []int64{9, 30}, []int64{byTime.GetOffset(), byTime.GetBeforeMs()})
	require.EqualValues(t, 7, m.letters().Erasure.GetLoweredMs())
	require.Equal(t, map[int32]int64{1: 4}, m.letters().Erasure.GetTrimmed())

	alter(ConfigDeletionProtection, "true")
	require.True(t, m.state.View().Protected(m.letters()))
}

func TestLettersAreDeletedAndRestoredWithTheirTopic(t *testing.T) {
	m := newLetterMachine(t, FeatureLevelSafeDefaults)
	m.trash(1)
	require.True(t, m.letters().Trashed())
	require.NotNil(t, m.apply(undeleteCommand(m.state.View(), m.letters(), "__dead.jobs")).GetRejection())

	m.mustApply(createTopic(3, "jobs", 1, nil))
	m.mustApply(createTopic(4, "__dead.jobs", 1, nil))
	m.reload(t)
	m.mustApply(m.undelete("renamed"))
	require.Equal(t, "__dead.renamed", m.letters().Name)
	require.False(t, m.letters().Trashed())

	m.trash(1)
	m.mustApply(m.undelete("jobs"))
	require.Equal(t, "__dead.jobs", m.letters().Name)
	require.True(t, storedTopic(m.state.View(), 4).Trashed(), "the successor takes its letters along")

	m.trash(1)
	m.mustApply(m.expire())
	require.Nil(t, m.letters())
}

func TestFullTrashEvictsLettersOnlyWithTheirTopic(t *testing.T) {
	// The topic "jobs" has the partition ids 1 and 2, its letters have 3, and "other" has 4.
	for name, tc := range map[string]struct {
		largest uint64
		left    []string
	}{
		"large topic":   {1, []string{"__dead.jobs", "jobs"}},
		"large letters": {3, []string{"__dead.jobs", "jobs"}},
		"small topic":   {4, []string{"other"}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newLetterMachine(t, FeatureLevelSafeDefaults)
			m.mustApply(createTopic(3, "other", 1, nil))
			for i, id := range []uint64{4, tc.largest, tc.largest} {
				p, _ := m.state.View().Partition(id)
				m.mustApply(commit(strconv.Itoa(i), p.Shard, segment(id, p.NextBase(), p.NextBase()+1)))
			}
			m.trash(1)
			m.trash(3)
			view := *m.state.View()
			(&mutation{View: &view}).evictTrash(3, 1)
			var left []string
			for topic := range view.Trash() {
				left = append(left, topic.Name)
			}
			require.ElementsMatch(t, tc.left, left)
		})
	}
}

func TestTopicThatEvictsItselfLeavesNoLetters(t *testing.T) {
	m := newLetterMachine(t, FeatureLevelSafeDefaults)
	m.mustApply(createTopic(3, "wide", MaxTrashedPartitions-1, nil))
	wide, _ := m.state.View().Partition(4)
	m.mustApply(commit("large", wide.Shard, segment(4, 0, 10)))
	m.trash(3)
	m.trash(1)
	require.Nil(t, m.letters())
	require.Equal(t, 1, m.state.View().NumTrashedTopics())
}

func TestLetterTopicsAreOrdinaryBelowTheirLevel(t *testing.T) {
	m := newLetterMachine(t, FeatureLevelSafeDefaults-1)
	m.trash(1)
	require.False(t, m.letters().Trashed())
	require.Empty(t, m.letters().Config)
}

func TestQueuesAtTheirLimitStillGetRedriveGroups(t *testing.T) {
	m := newLetterMachine(t, FeatureLevelSafeDefaults)
	create := func(name string) *metav1.Rejection { // It omits the check of the view, which would take quadratic time.
		m.index++
		res, err := m.state.Apply(m.index, NewCommand(&metav1.ChangeShareGroup{Group: name, Id: 1}))
		require.NoError(t, err)
		return res.GetRejection()
	}
	require.Nil(t, create("0"+RedriveSuffix))
	for i := range maxShareGroups {
		require.Nil(t, create(strconv.Itoa(i)))
	}
	require.NotNil(t, create("another"))
	require.Nil(t, create("1"+RedriveSuffix))
}
