package sharemembers

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// fixture is a table whose metadata has the group "g" on the topic "t".
type fixture struct {
	Table
	t     *testing.T
	meta  *fsm.State
	index uint64
}

func newFixture(t *testing.T, partitions int) *fixture {
	t.Helper()
	f := &fixture{t: t, meta: fsm.New()}
	f.apply(&metav1.InitCluster{ClusterId: "C1", ClusterName: "c", Shards: 1})
	f.apply(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel})
	f.apply(&metav1.CreateTopic{Name: "t", Uuid: fmt.Appendf(nil, "%16s", "t"), Partitions: uint32(partitions)})
	f.apply(&metav1.ChangeShareGroup{Group: "g", Id: 1, Subscribe: []*metav1.ShareOffset{{PartitionId: 1}}})
	f.Reset(new(slots.All()))
	return f
}

func (f *fixture) apply(command proto.Message) {
	f.index++
	_, err := f.meta.Apply(f.index, fsm.NewCommand(command))
	require.NoError(f.t, err)
}

func (f *fixture) try(id string, epoch int32, topics ...string) error {
	_, err := f.Heartbeat(f.meta.View(), "g", &Member{ID: id, Epoch: epoch, Topics: topics})
	return err
}

func (f *fixture) send(id string, epoch int32, topics ...string) Member {
	m, err := f.Heartbeat(f.meta.View(), "g", &Member{ID: id, Epoch: epoch, Topics: topics})
	require.NoError(f.t, err)
	return m
}

func (f *fixture) describe() Description { return f.Describe(f.meta.View(), "g") }

// loads returns the number of members of each partition, and the number of partitions of each member.
func (f *fixture) loads(partitions int) (byPartition, byMember []int) {
	byPartition = make([]int, partitions)
	for _, m := range f.describe().Members {
		byMember = append(byMember, len(m.Assigned[0].Partitions))
		for _, p := range m.Assigned[0].Partitions {
			byPartition[p]++
		}
	}
	return byPartition, byMember
}

func TestJoinsLeaveNoPartitionUnservedAndEndBalanced(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		partitions, members := 1+rng.IntN(12), 1+rng.IntN(12)
		f := newFixture(t, partitions)
		for range 30 {
			f.send(strconv.Itoa(rng.IntN(members)), 0, "t")
			byPartition, _ := f.loads(partitions)
			require.NotContains(t, byPartition, 0, "seed %d", seed)
		}
		f.send("leaver", 0, "t")
		f.Leave("g", "leaver")
		for range 2 {
			for _, m := range f.describe().Members {
				f.send(m.ID, m.Epoch)
			}
		}
		byPartition, byMember := f.loads(partitions)
		for _, load := range [][]int{byPartition, byMember} {
			require.Positive(t, slices.Min(load), "seed %d", seed)
			require.LessOrEqual(t, slices.Max(load)-slices.Min(load), 1, "seed %d", seed)
		}
		require.Equal(t, 1, min(slices.Max(byPartition), slices.Max(byMember)), "seed %d", seed)
	}
}

func TestAssignorAllGivesEveryMemberEveryPartition(t *testing.T) {
	f := newFixture(t, 3)
	f.apply(&metav1.AlterGroupConfig{Group: "g", SetConfig: map[string]string{groupconfig.Assignor: "all"}})
	f.send("a", 0, "t")
	require.Equal(t, []int32{0, 1, 2}, f.send("b", 0, "t").Assigned[0].Partitions)
}

func TestTopicWithoutStartOffsetsIsNotAssigned(t *testing.T) {
	f := newFixture(t, 1)
	f.apply(&metav1.CreateTopic{Name: "u", Uuid: fmt.Appendf(nil, "%16s", "u"), Partitions: 1})
	require.Empty(t, f.send("a", 0, "missing", "u").Assigned)
}

func TestEpochChangesOnlyWithTheAssignment(t *testing.T) {
	f := newFixture(t, 6)
	first := f.send("a", 0, "t")
	require.Equal(t, first, f.send("a", first.Epoch))
	f.send("b", 0, "t")
	lost := f.send("a", first.Epoch)
	require.Greater(t, lost.Epoch, first.Epoch)
	f.Leave("g", "b")
	last := f.send("a", first.Epoch)
	require.Equal(t, last, f.send("a", first.Epoch), "several responses in a row may be lost")
	require.ErrorIs(t, f.try("a", lost.Epoch), ErrFencedEpoch)
	require.ErrorIs(t, f.try("a", last.Epoch+1), ErrFencedEpoch)
}

func TestNewCoordinatorAdoptsMembersThatListTheirTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		require.ErrorIs(t, f.try("a", 40), ErrUnknownMember)
		require.EqualValues(t, 41, f.send("a", 40, "t").Epoch)
		require.Positive(t, f.send("b", math.MaxInt32, "t").Epoch)
		require.Equal(t, 7*time.Second, f.describe().IncompleteFor)
		<-time.After(7 * time.Second)
		require.Zero(t, f.describe().IncompleteFor)

		f.Reset(new(slots.SetOf(fsm.SlotOf("g") ^ 1)))
		require.Len(t, f.describe().Members, 2)
		f.Reset(new(slots.SetOf(fsm.SlotOf("g"))))
		require.Equal(t, Description{Epoch: 1, IncompleteFor: 7 * time.Second}, f.describe())
		f.Prepare("g")
		require.Zero(t, f.describe().IncompleteFor, "a new group has no members elsewhere")
	})
}

func TestSilentMembersAndDeletedGroupsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		f.Prepare("never created")
		a := f.send("a", 0, "t")
		f.send("b", 0, "t")
		<-time.After(45 * time.Second)
		require.Empty(t, f.Expire(f.meta.View))
		a = f.send("a", a.Epoch)
		<-time.After(time.Second)
		require.Equal(t, map[string][]string{"g": {"b"}}, f.Expire(f.meta.View))
		require.Equal(t, []int32{0, 1}, f.send("a", a.Epoch).Assigned[0].Partitions)

		f.apply(&metav1.ChangeShareGroup{Group: "g", Id: 2, Delete: true})
		<-time.After(time.Minute)
		f.Expire(f.meta.View)
		require.Equal(t, []int{0, 0, 0}, []int{len(f.groups), f.members, f.bytes})
	})
}

func TestLimitsRejectOnlyNewMembers(t *testing.T) {
	f := newFixture(t, 1)
	join := func(group string, id int, topic string) reason.Reason {
		if _, err := f.Heartbeat(f.meta.View(), group, &Member{ID: strconv.Itoa(id), Topics: []string{topic}}); err != nil {
			return reason.Of(err).Reason
		}
		return reason.None
	}
	require.Equal(t, reason.CoordinatorFull, join("g", 0, strings.Repeat("t", maxShardBytes)))
	for i := range maxShardMembers {
		if i == maxGroupMembers {
			require.Equal(t, reason.GroupFull, join("0", i, "t"))
		}
		require.Equal(t, reason.None, join(strconv.Itoa(i/maxGroupMembers), i, "t"))
	}
	require.Equal(t, reason.CoordinatorFull, join("g", 0, "t"))
	require.Equal(t, reason.None, join("0", 0, "t"))
}
