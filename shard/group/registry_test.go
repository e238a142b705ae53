package group

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// joinHeartbeat returns a member's first heartbeat.
func joinHeartbeat(member string, topics ...string) Heartbeat {
	return Heartbeat{Spec: Spec{MemberID: member, Topics: topics}, Sequence: 1}
}

func nothingDropped(uint64) bool { return false }

// requireSize checks that the registry's totals match its groups.
func requireSize(t *testing.T, r *Registry) {
	t.Helper()
	var size Size
	offsets := 0
	for _, g := range r.groups {
		size = size.Add(g.membership.Size())
		offsets += len(g.offsets)
	}
	require.Equal(t, size, r.size)
	require.Equal(t, offsets, r.offsets)
}

func TestShardGroupLimit(t *testing.T) {
	t.Parallel()
	r := NewRegistry()
	for i := range maxGroups {
		require.NoError(t, r.Commit(1, &Commit{Group: fmt.Sprint(i), Offsets: []Offset{{PartitionID: 1}}}, nothingDropped))
	}
	extra := Commit{Group: "one more", Offsets: []Offset{{PartitionID: 1}}}
	require.ErrorIs(t, r.Commit(1, &extra, nothingDropped), ErrTooManyGroups)
	_, err := r.heartbeat(1, "one more", joinHeartbeat("m", "t"))
	require.ErrorIs(t, err, ErrTooManyGroups)
	must(t)(r.heartbeat(1, "7", joinHeartbeat("m", "t"))) // an existing group still accepts members
	require.NoError(t, r.delete("8", 0))
	require.NoError(t, r.Commit(1, &extra, nothingDropped))
	requireSize(t, r)
}

func TestShardMemberLimit(t *testing.T) {
	r := NewRegistry()
	for i := range maxShardMembers {
		must(t)(r.heartbeat(1, fmt.Sprint(i/4), joinHeartbeat(fmt.Sprint(i%4), "t")))
	}
	_, err := r.heartbeat(1, "one more", joinHeartbeat("m", "t"))
	require.ErrorIs(t, err, ErrTooManyMembers)
	require.NotContains(t, r.groups, "one more")
	secondHeartbeat := joinHeartbeat("0", "t")
	secondHeartbeat.Sequence, secondHeartbeat.Epoch = 2, 1
	_, err = r.heartbeat(1, "0", secondHeartbeat)
	require.NotErrorIs(t, err, ErrTooManyMembers, "an existing member is not affected by the limit")
	must(t)(r.leave(1, "0", Leave{MemberID: "0"}))
	must(t)(r.heartbeat(1, "one more", joinHeartbeat("m", "t")))
	requireSize(t, r)
}

func TestShardSubscriptionLimit(t *testing.T) {
	r := NewRegistry()
	long := strings.Repeat("x", maxTopicBytes/4)
	for i := range 4 {
		must(t)(r.heartbeat(1, "g", joinHeartbeat(fmt.Sprint(i), long)))
	}
	_, err := r.heartbeat(1, "h", joinHeartbeat("m", "t"))
	require.ErrorIs(t, err, ErrTooManyTopics)
	resubscribed := joinHeartbeat("0", "t")
	resubscribed.Sequence = 2
	must(t)(r.heartbeat(1, "g", resubscribed)) // shrinking a subscription is always accepted
	must(t)(r.heartbeat(1, "h", joinHeartbeat("m", "t")))
	requireSize(t, r)
}

// A static member that rejoins with a new member id does not count as an additional member.
func TestSizeOfStaticMember(t *testing.T) {
	r := NewRegistry()
	must(t)(r.heartbeat(1, "g", staticHeartbeat("a", 0, 1)))
	must(t)(r.leave(1, "g", Leave{MemberID: "a", Epoch: 1, Temporary: true}))
	rejoin := staticHeartbeat("b", 0, 1)
	rejoin.Spec.Topics = []string{"tt"}
	require.Equal(t, Size{Members: 0, TopicBytes: 1}, r.groups["g"].membership.Growth(rejoin))
	must(t)(r.heartbeat(1, "g", rejoin))
	require.Equal(t, Size{Members: 1, TopicBytes: 2}, r.size)
	requireSize(t, r)
}

// A group uses the protocol of its most recent members, and can switch only while it is empty.
func TestGroupSwitchesProtocolOnlyWhenEmpty(t *testing.T) {
	r := NewRegistry()
	heartbeat := joinHeartbeat("m", "t")
	generation := func(members ...classic.Member) Command {
		return Command{Group: "g", Classic: &classic.State{Generation: 1, Members: members}}
	}
	apply := func(c Command) error {
		_, err := r.Apply(1, c)
		return err
	}
	require.NoError(t, r.Commit(1, &Commit{Group: "g", Offsets: []Offset{{PartitionID: 1}}}, nothingDropped))
	require.NoError(t, apply(generation(classic.Member{ID: "c"})))
	require.ErrorIs(t, apply(Command{Group: "g", Heartbeat: &heartbeat}), ErrClassic)
	require.NotNil(t, r.groups["g"].state().Classic)

	require.NoError(t, apply(generation()))
	require.NoError(t, apply(Command{Group: "g", Heartbeat: &heartbeat}))
	require.Nil(t, r.groups["g"].state().Classic)
	require.ErrorIs(t, apply(generation(classic.Member{ID: "c"})), classic.ErrConverted)
	require.Len(t, r.Offsets("g", nil), 1)
}
