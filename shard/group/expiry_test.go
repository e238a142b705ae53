package group

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

func TestEmptyGroupOffsetsExpireSeparately(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTrimmedTopic("t", 4)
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
	used, dropped := f.createTrimmedTopic("used", 1), f.createTrimmedTopic("dropped", 1)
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
			used, dropped := f.createTrimmedTopic("used", 1), f.createTrimmedTopic("dropped", 1)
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
	old, recent := f.createTrimmedTopic("old", 1), f.createTrimmedTopic("recent", 1)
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
	ids := f.createTrimmedTopic("reset", 2)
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
		o := Offset{PartitionID: f.createTrimmedTopic("t", 1)[0], ExpiresMs: f.now.UnixMilli() + 500}
		require.NoError(t, f.commitAs("", -1, o))
		f.now = f.now.Add(time.Second)
		cmd, due := f.registry.groups["g"].expiryCommand(f.meta.View(), f.now.UnixMilli(), testRetention, false)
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

func TestValidOffsetsOutlastTheRetention(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTopic("t", 3)
	require.NoError(t, f.commitAs("", -1,
		Offset{PartitionID: ids[0], Offset: 5}, Offset{PartitionID: ids[1], Offset: 5},
		Offset{PartitionID: ids[2], Offset: 5, ExpiresMs: f.now.Add(time.Hour).UnixMilli()}))
	require.Equal(t, ids[:2], f.expireAfter(100*testRetention), "only the commit's own retention time applies")
	f.trim(ids[0], 5)
	f.trim(ids[1], 6)
	require.Equal(t, ids[:1], f.expireAfter(time.Second), "an offset at the log start offset is valid")
}

func TestOffsetInADeletedOffsetGapIsValid(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTopic("t", 2)
	recovered, _, err := fsm.Recover(&fsm.Recovery{ID: "R1", Base: f.meta.View(), ClusterID: "C1", Shards: 1, OffsetGap: 100})
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, fsm.WriteSnapshot(recovered, &snapshot))
	require.NoError(t, f.meta.Restore(&snapshot))
	require.NoError(t, f.commitAs("", -1, Offset{PartitionID: ids[0], Offset: 5}, Offset{PartitionID: ids[1], Offset: 5}))
	f.trim(ids[0], 100)
	f.trim(ids[1], 101)
	require.Equal(t, ids[:1], f.expireAfter(100*testRetention), "only the second partition has lost a record that the group has not read")
}

func TestOneValidOffsetKeepsAllOffsetsOfAGRPCGroup(t *testing.T) {
	for _, level := range []uint32{fsm.FeatureLevelKafkaRules - 1, fsm.FeatureLevel} {
		f := newKafkaFixture(t, level)
		ids := f.createTopic("t", 2)
		require.NoError(t, f.CommitOffsets(t.Context(), "g", Committer{}, []Offset{{PartitionID: ids[0]}, {PartitionID: ids[1]}}))
		f.trim(ids[0], 1)
		require.Equal(t, ids, f.expireAfter(100*testRetention))
		f.trim(ids[1], 1)
		require.Empty(t, f.expireAfter(time.Second))
	}
}

func TestIdleGroupsAreCheckedHourly(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	id := f.createTopic("t", 1)[0]
	require.NoError(t, f.commitAs("", -1, Offset{PartitionID: id}))
	f.expireAfter(testRetention)
	f.trim(id, 1)
	f.expireGroups(t.Context(), f.now.Add(idleCheckInterval-time.Second))
	require.True(t, f.registry.Has("g"))
	f.expireGroups(t.Context(), f.now.Add(idleCheckInterval))
	require.False(t, f.registry.Has("g"))
}

func TestUnusedOffsetsLeaveTheMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newKafkaFixture(t, fsm.FeatureLevel)
		f.now = time.Now()
		o := Offset{PartitionID: f.createTopic("t", 1)[0]}
		require.NoError(t, f.commitAs("", -1, o))
		require.Len(t, f.Progress(), 1)
		f.now = <-time.After(testRetention)
		require.Empty(t, f.Progress())
		require.NoError(t, f.commitAs("", -1, o))
		require.Len(t, f.Progress(), 1)
	})
}

func TestCrowdedShardEvictsItsOldestUnusedOffsets(t *testing.T) {
	for name, fill := range map[string]func(*kafkaFixture){
		"groups": func(f *kafkaFixture) {
			for i := range maxGroups/2 - 1 {
				f.registry.store(f.now.UnixMilli(), &Commit{Group: fmt.Sprint(i), Offsets: []Offset{{PartitionID: 1}}}, nil)
			}
		},
		"offsets": func(f *kafkaFixture) {
			offsets := make([]Offset, maxOffsets/2-1)
			for i := range offsets {
				offsets[i].PartitionID = uint64(i + 1)
			}
			f.registry.store(f.now.UnixMilli(), &Commit{Group: "wide", Offsets: offsets}, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, log := newKafkaFixture(t, fsm.FeatureLevel), new(events.Log)
				f.now = time.Now()
				f.SetUndoWindow(time.Hour)
				f.RecordEvents(log)
				offsets := []Offset{{PartitionID: f.createTopic("t", 1)[0], Offset: 7}}
				for _, group := range []string{"oldest", "older"} {
					require.NoError(t, f.CommitOffsets(t.Context(), group, Committer{}, offsets))
					f.now = <-time.After(time.Minute)
				}
				fill(f)
				f.expireGroups(t.Context(), f.now)
				require.True(t, f.registry.Has("oldest"), "it has been used within the retention period")

				f.now = <-time.After(2 * testRetention)
				f.expireGroups(t.Context(), f.now)
				require.False(t, f.registry.Has("oldest"))
				require.True(t, f.registry.Has("older"), "the shard is only half full again")
				recorded := log.Events()
				require.Len(t, recorded, 1)
				require.Contains(t, recorded[0].Message, "Group oldest lost")

				plan, err := f.PlanUndo("oldest", 0)
				require.NoError(t, err)
				_, err = f.Undo(t.Context(), "oldest", 0, plan.Revision(), "")
				require.NoError(t, err)
				require.Equal(t, offsets, f.registry.Offsets("oldest", nil))
			})
		})
	}
}

func TestEvictionOfSingleOffsetsCanBeUndoneFromItsFeatureLevel(t *testing.T) {
	for level, saved := range map[uint32]bool{fsm.FeatureLevelSafeDefaults - 1: false, fsm.FeatureLevelSafeDefaults: true} {
		f := newKafkaFixture(t, level)
		ids := f.createTopic("t", 2)
		for _, id := range ids {
			require.NoError(t, f.commitAs("", -1, Offset{PartitionID: id}))
			f.now = f.now.Add(testRetention / 2)
		}
		f.SetUndoWindow(time.Hour)
		cmd, _ := f.registry.groups["g"].expiryCommand(f.meta.View(), f.now.UnixMilli(), testRetention, true)
		cmd.Group = "g"
		require.NoError(t, f.evict(t.Context(), cmd))
		require.Equal(t, ids[1:], partitionIDs(f.registry.Offsets("g", nil)))
		require.Equal(t, saved, f.registry.SavedBytes() > 0)
	}
}
