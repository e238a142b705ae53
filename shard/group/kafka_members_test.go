package group

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

func TestMemberSpecSurvivesFailover(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	named, first := f.createTopic("audit", 1), f.createTopic("log.a", 1)
	f.createTopic("blog.a", 1)
	joined := f.send(ConsumerHeartbeat{
		MemberID: "m", Names: []string{"audit"}, Pattern: new(`log|log\..`), Assignor: new(RangeAssignor), Rack: new("r2"), InstanceID: new("i"),
		RebalanceTimeoutMs: 777,
	})
	require.Equal(t, slices.Concat(named, first), joined.Assigned)
	before := f.member("m").Spec

	f.failOver()
	entriesBefore := len(f.entries)
	f.poll("m")
	require.Equal(t, before, f.member("m").Spec)
	require.Len(t, f.entries, entriesBefore, "an unchanged member is not logged")

	second := f.createTopic("log.b", 2)
	require.Equal(t, slices.Concat(named, first, second), f.poll("m").Assigned)
	f.deleteTopic("log.a")
	require.Equal(t, slices.Concat(named, second), f.poll("m").Assigned)
	f.deniedTopic = "log.b"
	require.Equal(t, named, f.poll("m").Assigned)
	f.deniedTopic = ""
	require.Equal(t, second, f.send(ConsumerHeartbeat{MemberID: "m", Epoch: f.member("m").Epoch, Names: []string{}}).Assigned)
	require.Empty(t, f.send(ConsumerHeartbeat{MemberID: "m", Epoch: f.member("m").Epoch, Pattern: new("")}).Assigned)
}

// Below fsm.FeatureLevelKafkaRules, older replicas must be able to apply every entry and to take over the group.
func TestPatternSubscriptionDuringUpgrade(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevelKafkaRules-1)
	f.send(ConsumerHeartbeat{
		MemberID: "m", ClientID: strings.Repeat("c", 900), Names: []string{"no such name"}, Pattern: new("log.*"), Assignor: new(RangeAssignor),
	})
	first := f.createTopic("log1", 1)
	a := f.poll("m")
	require.Equal(t, first, a.Assigned)
	require.NoError(t, f.commitAs("m", a.Epoch, Offset{PartitionID: first[0], Offset: 4, Kafka: true, LeaderEpoch: 3}))
	require.Equal(t, []Offset{{PartitionID: first[0], Offset: 4}}, f.registry.Offsets("g", nil))
	require.NoError(t, f.commitAs("m", a.Epoch, Offset{PartitionID: first[0], Offset: -2}))
	require.Empty(t, f.registry.Offsets("g", nil))
	require.False(t, f.registry.groups["g"].kafkaExpiry)
	for _, entry := range f.entries {
		cmd, err := DecodeCommand(entry)
		require.NoError(t, err)
		if cmd.DeleteOffsets == nil {
			require.NoError(t, cmd.check())
		}
	}

	f.setLevel(fsm.FeatureLevelKafkaRules)
	f.poll("m")
	f.failOver()
	require.Equal(t, slices.Concat(first, f.createTopic("log2", 1)), f.poll("m").Assigned)
}

func TestKafkaMemberLimits(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTopic("t", 1)
	names := []string{"t", "", "a b", "\xff"}
	for i := range 3000 {
		names = append(names, fmt.Sprintf("%0200d", i))
	}
	h := ConsumerHeartbeat{MemberID: strings.Repeat("m", 5000), ClientID: strings.Repeat("c", 5000), Names: names, RebalanceTimeoutMs: math.MaxInt32}
	require.Equal(t, ids, f.send(h).Assigned)

	_, err := f.tryHeartbeat(ConsumerHeartbeat{MemberID: "m", Names: []string{strings.Repeat("x", maxKafkaMemberBytes)}})
	require.ErrorContains(t, err, "the limit is 4194304")
	_, err = f.tryHeartbeat(ConsumerHeartbeat{MemberID: "m", Pattern: new(strings.Repeat("x{1000}", 1000))})
	require.ErrorIs(t, err, ErrInvalidPattern)
	_, err = f.tryHeartbeat(ConsumerHeartbeat{MemberID: "m", Pattern: new(strings.Repeat("x", maxPatternBytes+1))})
	require.ErrorIs(t, err, ErrInvalidPattern)
}

func TestLongGroupNameLimit(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	var offsets []Offset
	for id := range uint64(2000) {
		offsets = append(offsets, Offset{PartitionID: id})
	}
	commit := func(letter string) error {
		return f.CommitKafka(t.Context(), strings.Repeat(letter, 30_000), classic.MemberRef{Generation: -1}, offsets)
	}
	require.NoError(t, commit("a"))
	require.ErrorIs(t, commit("b"), ErrTooManyLongNames)
	require.Contains(t, f.output.String(), "the limit of 67108864 bytes")
	require.NoError(t, commit("a"), "existing offsets can always be updated")
	must(t)(f.RunGroup(t.Context(), Command{Group: strings.Repeat("a", 30_000), Delete: &Delete{}}))
	require.NoError(t, commit("b"))
}

func TestGroupUsesMajorityAssignor(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	left, right := f.createTopic("left", 3), f.createTopic("right", 3)
	for _, id := range []string{"a", "b"} {
		f.send(ConsumerHeartbeat{MemberID: id, Names: []string{"left", "right"}})
	}
	require.Len(t, f.member("a").Target, 3)
	f.send(ConsumerHeartbeat{MemberID: "b", Epoch: f.member("b").Epoch, Assignor: new(RangeAssignor)})
	require.Equal(t, slices.Concat(left[:2], right[:2]), f.poll("a").Assigned)
	require.Equal(t, []uint64{left[2], right[2]}, f.poll("b").Assigned)
	require.Equal(t, UniformAssignor, preferredAssignor(map[string]int{"": 5, UniformAssignor: 2, RangeAssignor: 1}))
}

func TestRangesCoPartitionTopics(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Uint64Range(1, 30).Draw(t, "partitions")
		all := make(map[string][]uint64)
		for number := range n {
			all["x"], all["y"] = append(all["x"], number), append(all["y"], 100+number)
		}
		var consumers []consumer
		for i, static := range rapid.SliceOfN(rapid.Bool(), 1, 12).Draw(t, "members") {
			c := consumer{id: fmt.Sprint(i), topics: map[string]bool{"x": true, "y": true, "absent": true}}
			if static {
				c.instanceID = fmt.Sprint("pod-", 20-i)
			}
			consumers = append(consumers, c)
		}
		target := assignRanges(all, rapid.Permutation(consumers).Draw(t, "order"))
		require.Equal(t, target, assignRanges(all, slices.Clone(consumers)))
		var covered []uint64
		for _, ids := range target {
			x, y := ids[:len(ids)/2], ids[len(ids)/2:]
			require.InDelta(t, float64(n)/float64(len(consumers)), len(x), 0.99)
			for i := range x {
				require.Equal(t, []uint64{x[0] + uint64(i), x[i] + 100}, []uint64{x[i], y[i]})
			}
			covered = append(covered, x...)
		}
		require.ElementsMatch(t, all["x"], covered)
	})
}

// matchTopics returns the same topics as the pattern wrapped in ^ and $.
func FuzzMatchTopics(f *testing.F) {
	for _, pattern := range []string{"a", "a|ab", "a.*?", "^a.*", `\Qa.b`, "a)|(b", "(?i)AB", "[", "b$", "\xff"} {
		f.Add(pattern)
	}
	f.Fuzz(func(t *testing.T, pattern string) {
		c := newKafkaFixture(t, fsm.FeatureLevel)
		names := []string{"a", "a.b", "ab", "ba"}
		for _, name := range names {
			c.createTopic(name, 1)
		}
		matches, err := matchTopics(c.meta.View(), pattern)
		if err != nil {
			require.ErrorIs(t, err, ErrInvalidPattern)
		} else if anchored, err := regexp.Compile("^(?:" + pattern + ")$"); err == nil {
			require.ElementsMatch(t, slices.DeleteFunc(names, func(name string) bool { return !anchored.MatchString(name) }), matches)
		}
	})
}

func TestRebalanceLogsCause(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	requireLine := func(member, cause string) {
		t.Helper()
		require.Equal(t, 1, strings.Count(f.output.String(), "\n"), f.output.String())
		require.Regexp(t, `consumer group is rebalancing" group=g protocol=consumer .* member=`+member+` .*cause=".*`+cause, f.output.String())
		f.output.Reset()
	}
	f.send(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}, RebalanceTimeoutMs: 2000})
	requireLine("a", causeJoined)
	f.createTopic("t", 2)
	f.poll("a")
	requireLine("a", causeTopics)
	f.send(ConsumerHeartbeat{MemberID: "a", Epoch: f.member("a").Epoch, Names: []string{"t", "u"}})
	requireLine("a", causeSubscription)

	grpc := Heartbeat{Spec: Spec{MemberID: "b", Topics: []string{"t"}, SessionTimeoutMs: 7_200_000, RebalanceTimeoutMs: 1000}, Sequence: 1}
	must(t)(f.RunGroup(t.Context(), Command{Group: "g", Heartbeat: &grpc}))
	requireLine("b", causeJoined)
	must(t)(f.tryHeartbeat(ConsumerHeartbeat{MemberID: "a", Epoch: f.member("a").Epoch})) // the member starts revoking and never finishes
	for _, after := range []time.Duration{0, time.Hour} {
		for _, m := range f.sessions.expired(f.members(), time.Now().Add(after)) {
			f.remove(t.Context(), m)
		}
	}
	requireLine("a", "rebalance timeout of 2s")
	f.remove(t.Context(), f.sessions.expired(f.members(), time.Now().Add(3*time.Hour))[0])
	requireLine("b", "session timeout of 2h")

	f.send(ConsumerHeartbeat{MemberID: "c", InstanceID: new("pod")})
	requireLine("c", causeJoined)
	require.NoError(t, f.RemoveMember(t.Context(), "g", classic.MemberRef{InstanceID: "pod", Reason: "two\nlines"}))
	requireLine("c", `an administrator removed the member \(client reason: two\\nlines`)
}

func TestStaleMetadataDoesNotReleasePartitions(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	stale := f.meta.View()
	ids := f.createTopic("t", 2)
	a := f.send(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}})
	require.Equal(t, ids, a.Assigned)

	f.view = func() *fsm.View { return stale }
	must(t)(f.tryHeartbeat(ConsumerHeartbeat{MemberID: "a", Epoch: a.Epoch}))
	f.view = f.meta.View
	require.Empty(t, f.send(ConsumerHeartbeat{MemberID: "b", Names: []string{"t"}}).Assigned, "a has not acknowledged a revocation")
}
