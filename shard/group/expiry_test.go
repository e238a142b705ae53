package group

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

func TestEmptyGroupOffsetsExpireSeparately(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTopic("t", 4)
	require.NoError(t, f.commitAs("", -1,
		Offset{PartitionID: ids[0], ExpiresMs: f.now.Add(time.Hour).UnixMilli()},
		Offset{PartitionID: ids[1]},
		Offset{PartitionID: ids[3], ExpiresMs: f.now.Add(100 * time.Hour).UnixMilli()}))
	require.Equal(t, []uint64{ids[1], ids[3]}, f.expireAfter(2*time.Hour))
	require.NoError(t, f.commitAs("", -1, Offset{PartitionID: ids[2]}))
	require.Equal(t, ids[2:], f.expireAfter(23*time.Hour))
	require.Equal(t, ids[3:], f.expireAfter(74*time.Hour))
	require.Empty(t, f.expireAfter(time.Hour))
	require.False(t, f.registry.Has("g"))
}

func TestOffsetsOfUnsubscribedTopicsExpire(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	used, dropped := f.createTopic("used", 1), f.createTopic("dropped", 1)
	a := f.send(ConsumerHeartbeat{MemberID: "m", Pattern: new("u.*")})
	require.NoError(t, f.commitAs("m", a.Epoch, Offset{PartitionID: used[0]}, Offset{PartitionID: dropped[0]}))
	require.Len(t, f.expireAfter(testRetention-time.Second), 2)
	require.Equal(t, used, f.expireAfter(10*testRetention))
	f.leave("m")
	require.Equal(t, used, f.expireAfter(testRetention-time.Second), "the retention counts from when the last member left")
	require.Empty(t, f.expireAfter(time.Second))
}

func TestExpiryInClassicGroups(t *testing.T) {
	subscription := (&kmsg.ConsumerMemberMetadata{Topics: []string{"used"}}).AppendTo(nil)
	for name, tc := range map[string]struct {
		protocolType string
		metadata     []byte
		remaining    int
	}{
		"consumers":                {"consumer", subscription, 1},
		"undecodable subscription": {"consumer", []byte{1}, 2},
		"other members":            {"connect", subscription, 2},
	} {
		t.Run(name, func(t *testing.T) {
			f := newKafkaFixture(t, fsm.FeatureLevel)
			used, dropped := f.createTopic("used", 1), f.createTopic("dropped", 1)
			require.NoError(t, f.commitAs("", -1, Offset{PartitionID: used[0]}, Offset{PartitionID: dropped[0]}))
			require.NoError(t, classicStore{f.Coordinator}.SaveClassic(t.Context(), "g", &classic.State{
				Generation: 1, ProtocolType: tc.protocolType, Protocol: "p",
				Members: []classic.Member{{ID: "m", Protocols: []classic.Protocol{{Name: "p", Metadata: tc.metadata}}}},
			}, classic.Tenure{}))
			ids := f.expireAfter(2 * testRetention)
			require.Len(t, ids, tc.remaining)
			require.Contains(t, ids, used[0])
		})
	}
}

func TestLegacyOffsetsExpireWithGroup(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevelKafkaRules-1)
	old, recent := f.createTopic("old", 1), f.createTopic("recent", 1)
	require.NoError(t, f.commitAs("", -1, Offset{PartitionID: old[0]}))
	f.setLevel(fsm.FeatureLevelKafkaRules)
	a := f.send(ConsumerHeartbeat{MemberID: "m", Names: []string{"other"}})
	require.NoError(t, f.commitAs("m", a.Epoch, Offset{PartitionID: recent[0]}))
	require.Equal(t, old, f.expireAfter(5*testRetention))
	f.leave("m")
	require.Equal(t, old, f.expireAfter(testRetention-time.Second))
	require.Empty(t, f.expireAfter(time.Second))
}

// A Kafka tool may set the offsets of a group whose members are gRPC clients.
func TestOffsetsOfGRPCGroupsExpireTogether(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTopic("reset", 2)
	require.NoError(t, f.commitAs("", -1, Offset{PartitionID: ids[0]}))
	h := Heartbeat{Spec: Spec{MemberID: "m", Topics: []string{"other"}, SessionTimeoutMs: 1000, RebalanceTimeoutMs: 1000}, Sequence: 1}
	must(t)(f.RunGroup(t.Context(), Command{Group: "g", Heartbeat: &h}))
	require.Equal(t, ids[:1], f.expireAfter(5*testRetention))
	must(t)(f.RunGroup(t.Context(), Command{Group: "g", Leave: &Leave{MemberID: "m"}}))
	f.expireAfter(testRetention / 2)
	require.NoError(t, f.commitAs("", -1, Offset{PartitionID: ids[1], ExpiresMs: f.now.UnixMilli() + 1}))
	require.Equal(t, ids, f.expireAfter(testRetention-time.Second))
	require.Empty(t, f.expireAfter(time.Second))
}

func TestConcurrentChangeCancelsExpiry(t *testing.T) {
	for name, change := range map[string]func(*kafkaFixture, Offset){
		"commit": func(f *kafkaFixture, o Offset) { require.NoError(t, f.commitAs("", -1, o)) },
		"join":   func(f *kafkaFixture, _ Offset) { f.send(ConsumerHeartbeat{MemberID: "m", Names: []string{"t"}}) },
	} {
		f := newKafkaFixture(t, fsm.FeatureLevel)
		o := Offset{PartitionID: f.createTopic("t", 1)[0], ExpiresMs: f.now.UnixMilli() + 500}
		require.NoError(t, f.commitAs("", -1, o))
		f.now = f.now.Add(time.Second)
		cmd, due := f.registry.groups["g"].expiryCommand(f.meta.View(), f.now.UnixMilli(), testRetention)
		require.True(t, due)
		change(f, o)
		cmd.Group = "g"
		must(t)(f.propose(t.Context(), cmd))
		require.Len(t, f.registry.Offsets("g", nil), 1, name)
	}
}

func TestEmptyKafkaGroupRetention(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	f.send(ConsumerHeartbeat{MemberID: "m"})
	f.expireAfter(time.Hour)
	f.leave("m")
	f.expireAfter(emptyGroupRetention - time.Second)
	require.True(t, f.registry.Has("g"))
	f.expireAfter(time.Second)
	require.False(t, f.registry.Has("g"))
	_, err := f.tryHeartbeat(ConsumerHeartbeat{MemberID: "m", Epoch: 1})
	require.ErrorIs(t, err, ErrUnknownMember)
}
