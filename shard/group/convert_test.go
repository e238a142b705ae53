package group

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// mixedFixture has the topic "t" with four partitions.
type mixedFixture struct {
	*kafkaFixture
	ids []uint64
}

func newMixedFixture(t *testing.T) *mixedFixture {
	t.Helper()
	f := newKafkaFixture(t, fsm.FeatureLevelMixedGroups)
	return &mixedFixture{f, f.createTopic("t", 4)}
}

func rangeProtocol(owned ...int32) []classic.Protocol {
	s := kmsg.ConsumerMemberMetadata{Version: 1, Topics: []string{"t"}}
	if len(owned) > 0 {
		s.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "t", Partitions: owned}}
	}
	return []classic.Protocol{{Name: "range", Metadata: s.AppendTo(nil)}}
}

// classicMemberOf returns a member of a stored generation. Its instance id is the upper case of its first letter.
func classicMemberOf(id string, assigned []int32, owned ...int32) classic.Member {
	return classic.Member{
		ID: id, InstanceID: string(id[0] - 'a' + 'A'), SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 60_000, Protocols: rangeProtocol(owned...),
		Assignment: classic.EncodeAssignment([]classic.TopicPartitions{{Topic: "t", Partitions: assigned}}, nil),
	}
}

func generationOf(number int32, members ...classic.Member) *classic.State {
	return &classic.State{Generation: number, ProtocolType: classic.ConsumerType, Protocol: "range", Leader: members[0].ID, Members: members}
}

func (f *mixedFixture) store(s *classic.State) {
	f.t.Helper()
	require.NoError(f.t, classicStore{f.Coordinator}.SaveClassic(f.t.Context(), "g", s, f.tenure()))
	f.failOver()
}

func (f *mixedFixture) tenure() classic.Tenure {
	f.t.Helper()
	tenure, err := classicStore{f.Coordinator}.Tenure("g")
	require.NoError(f.t, err)
	return tenure
}

// startPair stores generation 5, in which a and b have two partitions each.
func (f *mixedFixture) startPair() {
	f.t.Helper()
	f.store(generationOf(5, classicMemberOf("a", []int32{0, 1}), classicMemberOf("b", []int32{2, 3})))
}

// joinConsumer adds k, a member of the consumer protocol.
func (f *mixedFixture) joinConsumer() Result {
	f.t.Helper()
	return f.send(ConsumerHeartbeat{MemberID: "k", Names: []string{"t"}})
}

func (f *mixedFixture) tryJoin(id, instance string, owned ...int32) (classic.JoinResult, error) {
	return f.JoinClassic(f.t.Context(), &classic.Join{
		Group: "g", MemberID: id, InstanceID: instance, SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 60_000,
		ProtocolType: classic.ConsumerType, Protocols: rangeProtocol(owned...), RequireMemberID: true,
	})
}

// rejoin sends JoinGroup and SyncGroup in a mixed group.
func (f *mixedFixture) rejoin(id, instance string, owned ...int32) (by classic.MemberRef, assigned []int32) {
	f.t.Helper()
	joined, err := f.tryJoin(id, instance, owned...)
	require.NoError(f.t, err)
	by = classic.MemberRef{MemberID: joined.MemberID, InstanceID: instance, Generation: joined.Generation}
	synced, err := f.SyncClassic(f.t.Context(), "g", by, nil)
	require.NoError(f.t, err)
	for _, tp := range (&classic.Member{Assignment: synced.Assignment}).Assigned() {
		assigned = append(assigned, tp.Partitions...)
	}
	return by, assigned
}

func (f *mixedFixture) beat(id string, generation int32) error {
	return f.HeartbeatClassic("g", classic.MemberRef{MemberID: id, Generation: generation})
}

func (f *mixedFixture) phase() string {
	f.t.Helper()
	d, err := f.classic.Describe("g")
	require.NoError(f.t, err)
	return d.Phase
}

func TestCooperativeMemberHandsOverAfterConversion(t *testing.T) {
	f := newMixedFixture(t)
	f.store(generationOf(5, classicMemberOf("a", []int32{0, 1, 2, 3})))
	require.Empty(t, f.joinConsumer().Assigned)
	f.failOver()
	require.ErrorIs(t, f.beat("a", 5), classic.ErrRebalancing)
	require.ErrorIs(t, f.beat("a", 4), classic.ErrIllegalGeneration)

	by, kept := f.rejoin("a", "A", 0, 1, 2, 3)
	require.Equal(t, []int32{0, 1}, kept)
	require.EqualValues(t, 5, by.Generation)
	require.Empty(t, f.poll("k").Assigned, "the classic member is still revoking")
	require.NoError(t, f.commitAs("a", 5, Offset{PartitionID: f.ids[3], Offset: 7}))

	by, _ = f.rejoin("a", "A", kept...)
	require.NoError(t, f.beat("a", by.Generation))
	require.Equal(t, f.ids[2:], f.poll("k").Assigned)
	require.NoError(t, f.commitAs("a", 5, Offset{PartitionID: f.ids[0], Offset: 1}))
	require.ErrorIs(t, f.commitAs("a", 5, Offset{PartitionID: f.ids[3], Offset: 1}), classic.ErrIllegalGeneration)
}

func TestConversionKeepsPartitionsThatAreBeingRevoked(t *testing.T) {
	f := newMixedFixture(t)
	// This is the first of the two generations of a cooperative rebalance.
	f.store(generationOf(5, classicMemberOf("a", []int32{0, 1}, 0, 1, 2, 3), classicMemberOf("b", nil)))
	require.Empty(t, f.joinConsumer().Assigned)
	_, assigned := f.rejoin("b", "B")
	require.Empty(t, assigned)

	f.rejoin("a", "A", 0, 1)
	require.Len(t, f.poll("k").Assigned, 1)
}

func TestConversionDuringClassicRebalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMixedFixture(t)
		f.startPair()
		require.NoError(t, f.RemoveMember(t.Context(), "g", classic.MemberRef{MemberID: "b"}))
		invitation, err := f.tryJoin("", "")
		require.ErrorIs(t, err, classic.ErrMemberIDRequired)
		waiting := make(chan error)
		go func() { _, err := f.tryJoin(invitation.MemberID, ""); waiting <- err }()
		synctest.Wait()

		require.Equal(t, f.ids[2:], f.joinConsumer().Assigned, "the member that left holds nothing, although it is still stored")
		require.ErrorIs(t, <-waiting, classic.ErrRebalancing)
		f.rejoin(invitation.MemberID, "")
		require.Len(t, f.registry.groups["g"].state().Members, 3)
	})
}

func TestConversionOfAnOutdatedGenerationIsRejected(t *testing.T) {
	for name, next := range map[string]*classic.State{
		"a new generation":          generationOf(6, classicMemberOf("a", []int32{2, 3}), classicMemberOf("b", []int32{0, 1})),
		"a restarted static member": generationOf(5, classicMemberOf("a", []int32{0, 1}), classicMemberOf("b2", []int32{2, 3})),
	} {
		t.Run(name, func(t *testing.T) {
			f := newMixedFixture(t)
			f.startPair()
			h := joinHeartbeat("k", "t")
			h.Topics = map[string][]uint64{"t": f.ids}
			v, err := f.prepareConversion(t.Context(), "g", &h)
			require.NoError(t, err)
			f.store(next)
			_, err = f.propose(t.Context(), Command{Group: "g", Heartbeat: &h, Conversion: v})
			require.ErrorIs(t, err, errStaleConversion)
			require.Equal(t, "Stable", f.phase())
		})
	}
}

func TestCommitsInFlightSurviveConversions(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	offsets := []Offset{{PartitionID: f.ids[0], Offset: 3}}
	pend := func(p PendingCommit) error { return f.registry.AddPending(1, &p, nothingDropped) }
	prepare := func() PendingCommit {
		p, err := f.PrepareTransactional("g", classic.MemberRef{MemberID: "a", Generation: 5}, offsets)
		require.NoError(t, err)
		return p
	}
	beforeUpgrade := prepare()
	f.joinConsumer()
	require.NoError(t, pend(beforeUpgrade))
	beforeDowngrade := prepare()
	f.leave("k")
	require.NoError(t, pend(beforeDowngrade))
	require.NoError(t, pend(prepare()))
}

func TestGroupReturnsToClassicProtocol(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	f.joinConsumer()
	f.leave("k")
	for range 2 {
		require.Equal(t, "PreparingRebalance", f.phase())
		// The members have not reached the last epoch, and must not lose their partitions without a commit.
		require.ErrorIs(t, f.beat("b", 5), classic.ErrRebalancing)
		require.NoError(t, f.commitAs("b", 5, Offset{PartitionID: f.ids[3], Offset: 7}))
		f.failOver()
	}
	native := Spec{MemberID: "m", Topics: []string{"t"}, SessionTimeoutMs: 1000, RebalanceTimeoutMs: 1000}
	_, err := f.RunGroup(t.Context(), Command{Group: "g", Heartbeat: &Heartbeat{Spec: native, Epoch: 6, Sequence: 2}})
	require.ErrorIs(t, err, ErrUnknownMember, "a removed member must be told to rejoin")

	f.joinConsumer()
	require.Equal(t, f.ids[2:], f.member("b").Assigned, "a second conversion knows what the first one knew")
	require.ErrorIs(t, f.beat("b", 5), classic.ErrRebalancing)
}

func TestMembersReachOneEpochBeforeTheGroupReturns(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	f.joinConsumer()
	f.rejoin("a", "A")
	f.leave("k")
	a, _ := f.rejoin("a", "A")
	require.True(t, f.hasConsumers("g"))
	b, assigned := f.rejoin("b", "B")
	require.Len(t, assigned, 2)
	require.Equal(t, a.Generation, b.Generation)
	require.Equal(t, "PreparingRebalance", f.phase(), "the members' own assignor must take over")
}

func TestAssignmentHasPartitionNumbersAfterRecovery(t *testing.T) {
	// A recovery gives a new id to a partition without an object, so the ids of this topic do not ascend.
	o := fsm.FoundObject{Name: "o", SizeBytes: 1000, Footer: &metav1.ObjectFooter{ClusterId: "C1", Segments: []*metav1.FooterSegment{{
		Topic: "t", TopicUuid: []byte("0123456789abcdef"), Partition: 1, Records: 1,
		Entry: &metav1.SegmentEntry{PartitionId: 2, EndOffset: 1, SizeBytes: 100},
	}}}}
	f := &mixedFixture{kafkaFixture: newKafkaFixture(t, fsm.FeatureLevelMixedGroups)}
	v, _, err := fsm.Recover(&fsm.Recovery{
		ID: ulid.MustNew(1, nil).String(), Base: f.meta.View(), ClusterID: "C1", Shards: 1, Objects: []fsm.FoundObject{o},
	})
	require.NoError(t, err)
	f.store(generationOf(5, classicMemberOf("a", []int32{0, 1})))
	f.view = func() *fsm.View { return v }
	f.joinConsumer()
	_, assigned := f.rejoin("a", "A")
	require.Len(t, assigned, 1)
	other, _ := v.PartitionID("t", 1-assigned[0])
	require.Equal(t, []uint64{other}, f.poll("k").Assigned)
}

func TestOwnedPartitionsInALaterProtocolAreKept(t *testing.T) {
	f := newMixedFixture(t)
	f.store(generationOf(5, classicMemberOf("a", []int32{0, 1, 2, 3})))
	f.joinConsumer()
	joined, err := f.JoinClassic(t.Context(), &classic.Join{
		Group: "g", MemberID: "a", InstanceID: "A", SessionTimeoutMs: 10_000, ProtocolType: classic.ConsumerType,
		Protocols: append(rangeProtocol(), classic.Protocol{Name: "cooperative-sticky", Metadata: rangeProtocol(0, 1, 2, 3)[0].Metadata}),
	})
	require.NoError(t, err)
	require.Equal(t, "cooperative-sticky", joined.Protocol)
	require.Empty(t, f.poll("k").Assigned)
}

func TestReplacedStaticMemberDoesNotEvictItsSuccessor(t *testing.T) {
	f := newMixedFixture(t)
	old := f.send(ConsumerHeartbeat{MemberID: "k", InstanceID: new("A"), Names: []string{"t"}})
	successor, _ := f.rejoin("", "A")
	_, err := f.tryHeartbeat(ConsumerHeartbeat{MemberID: "k", InstanceID: new("A"), Epoch: old.Epoch})
	require.ErrorIs(t, err, classic.ErrFencedInstance)

	native := func(epoch int32, sequence int64) error {
		spec := Spec{MemberID: "m", InstanceID: "A", Topics: []string{"t"}, SessionTimeoutMs: 1000, RebalanceTimeoutMs: 1000}
		_, err := f.RunGroup(t.Context(), Command{Group: "g", Heartbeat: &Heartbeat{Spec: spec, Epoch: epoch, Sequence: sequence}})
		return err
	}
	require.ErrorIs(t, native(old.Epoch, 2), ErrUnknownMember)
	require.ErrorIs(t, native(0, 3), ErrInstanceInUse)
	require.NoError(t, f.HeartbeatClassic("g", successor))
}

func TestGenerationThatStartsDuringTheConversionOnlyCausesARejoin(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	f.joinConsumer()
	require.ErrorIs(t, f.beat("a", 6), classic.ErrRebalancing)
	_, err := f.SyncClassic(t.Context(), "g", classic.MemberRef{MemberID: "b-restarted", InstanceID: "B", Generation: 6}, nil)
	require.ErrorIs(t, err, ErrUnknownMember)
	_, err = f.tryJoin("b-restarted", "B")
	require.ErrorIs(t, err, ErrUnknownMember)
	f.rejoin("", "B")
	_, err = f.tryJoin("b", "B")
	require.ErrorIs(t, err, classic.ErrFencedInstance)
}

// After a return to the classic protocol, the next generation is more than one above the epoch of the members.
func TestGenerationThatAConversionInterruptsCostsNoPartitionsAfterAReturn(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	f.joinConsumer()
	f.leave("k")
	returned, err := f.classic.Describe("g")
	require.NoError(t, err)
	next := returned.Generation + 1

	f.joinConsumer()
	require.ErrorIs(t, f.beat("a", next), classic.ErrRebalancing)
	f.leave("k")
	require.False(t, f.hasConsumers("g"))
	require.ErrorIs(t, f.beat("a", next), classic.ErrRebalancing, "the group may return before the member's SyncGroup arrives")
	require.ErrorIs(t, f.beat("a", 4), classic.ErrIllegalGeneration)
}

func TestRequestStartsOverIfItsGroupWasConvertedTwice(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	f.joinConsumer()
	attempts := 0
	err := f.byProtocol("g", func() error { return classic.ErrConverted }, func() error {
		attempts++
		if attempts > 1 {
			return nil
		}
		f.leave("k")
		f.joinConsumer()
		return ErrUnknownMember // the outcome of an entry that was applied between the two conversions
	})
	require.NoError(t, err)
}

func TestClassicJoinThatFindsItsMixedGroupEmptyIsRejected(t *testing.T) {
	f := newMixedFixture(t)
	f.joinConsumer()
	f.leave("k")
	h := Heartbeat{Sequence: 1, Spec: classicSpec(new(classicMemberOf("a", nil)))}
	_, err := f.heartbeat(t.Context(), "g", h)
	require.ErrorIs(t, err, ErrUnknownMember, "the join must start over in the classic coordinator")
	require.False(t, f.registry.groups["g"].isClassic())
}

func TestDelayedGenerationIsRejectedAfterItsTenure(t *testing.T) {
	for name, tc := range map[string]struct {
		hasMembers bool
		interlude  func(*mixedFixture)
	}{
		"a member joins and leaves":                {true, func(f *mixedFixture) { f.joinConsumer(); f.leave("k") }},
		"a member joins and leaves an empty group": {false, func(f *mixedFixture) { f.joinConsumer(); f.leave("k") }},
		"a static member changes its protocol twice": {true, func(f *mixedFixture) {
			f.send(ConsumerHeartbeat{MemberID: "k", InstanceID: new("A"), Names: []string{"t"}})
			f.rejoin("", "A")
		}},
		"the slot leaves and returns": {true, func(f *mixedFixture) { f.setCustody(f.tenure().Move+2, slots.Held) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newMixedFixture(t)
			if tc.hasMembers {
				f.startPair()
			}
			for range 2 {
				before := f.tenure()
				tc.interlude(f)
				custody := f.registry.Slots
				f.failOver()
				f.registry.Slots = custody
				store := classicStore{f.Coordinator}
				stored := store.LoadClassic("g")
				delayed := generationOf(6, classicMemberOf("b", []int32{0, 1, 2, 3}))
				require.ErrorIs(t, store.SaveClassic(t.Context(), "g", delayed, before), classic.ErrRebalancing)
				require.Same(t, stored, store.LoadClassic("g"))
			}
			f.store(generationOf(9, classicMemberOf("b", nil)))
		})
	}
}

func TestGenerationFromBeforeTheUpgradeIsRejectedAfterAConversion(t *testing.T) {
	f := newMixedFixture(t)
	old := Command{Group: "g", Classic: generationOf(5, classicMemberOf("a", []int32{0, 1, 2, 3}))}
	_, err := f.propose(t.Context(), old)
	require.NoError(t, err)
	f.failOver()
	f.joinConsumer()
	f.leave("k")
	_, err = f.propose(t.Context(), old)
	require.ErrorIs(t, err, classic.ErrRebalancing)
}

func TestStaticMembersChangeProtocolWithoutRebalance(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	require.Equal(t, f.ids[:2], f.send(ConsumerHeartbeat{MemberID: "k", InstanceID: new("A"), Names: []string{"t"}}).Assigned)
	require.ErrorIs(t, f.HeartbeatClassic("g", classic.MemberRef{MemberID: "a", InstanceID: "A", Generation: 5}), classic.ErrFencedInstance)
	require.NoError(t, f.beat("b", 5))

	_, assigned := f.rejoin("", "A")
	require.Equal(t, []int32{0, 1}, assigned)
	f.classic.Tick(t.Context())
	require.Equal(t, "Stable", f.phase())

	// No member leads the group, so the coordinator has to notice new partitions.
	f.deleteTopic("t")
	f.createTopic("t", 5)
	f.classic.Tick(t.Context())
	require.ErrorIs(t, f.beat("b", 5), classic.ErrRebalancing)
}

func TestClassicMemberOfMixedGroupMustRejoinInTime(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	f.joinConsumer()
	f.rejoin("b", "B")
	start := time.Now()
	heard := func(after time.Duration) []knownMember {
		for _, id := range []string{"a", "b", "k"} {
			_, _ = f.sessions.touchNext(memberKey{"g", id}, -1, 0, start.Add(after))
		}
		return f.sessions.expired(f.members(), start.Add(after))
	}
	require.Empty(t, heard(0))
	require.Empty(t, heard(61*time.Second), "the member may still be consuming")
	require.ErrorIs(t, f.beat("a", 5), ErrUnknownMember)
	expired := heard(72 * time.Second)
	require.Len(t, expired, 1)
	f.remove(t.Context(), expired[0])

	_, err := f.tryJoin("a", "", 0, 1)
	require.ErrorIs(t, err, ErrUnknownMember, "a removed member must first drop its partitions")
	invitation, _ := f.tryJoin("", "", 0, 1)
	f.rejoin(invitation.MemberID, "", 0, 1)
}

func TestGroupsThatCannotBeConverted(t *testing.T) {
	for cause, change := range map[string]func(*classic.State){
		`protocol type "connect"`: func(s *classic.State) { s.ProtocolType = "connect" },
		"puts its own data": func(s *classic.State) {
			s.Members[0].Assignment = (&kmsg.ConsumerMemberAssignment{UserData: []byte("x")}).AppendTo(nil)
		},
		"assignment of member":   func(s *classic.State) { s.Members[0].Assignment = []byte{1} },
		"subscription of member": func(s *classic.State) { s.Members[0].Protocols[0].Metadata = []byte{1} },
	} {
		t.Run(cause, func(t *testing.T) {
			f := newMixedFixture(t)
			s := generationOf(5, classicMemberOf("a", []int32{0}))
			change(s)
			f.store(s)
			_, err := f.tryHeartbeat(ConsumerHeartbeat{MemberID: "k", Names: []string{"t"}})
			require.ErrorIs(t, err, ErrClassic)
			require.ErrorContains(t, err, cause)
			require.NoError(t, f.beat("a", 5))
		})
	}
}

func TestMixedGroupRejectsIncompatibleClassicMembers(t *testing.T) {
	f := newMixedFixture(t)
	f.startPair()
	f.joinConsumer()
	metadata := rangeProtocol()[0].Metadata
	for _, c := range []struct {
		protocolType string
		protocol     classic.Protocol
		want         error
	}{
		{"connect", classic.Protocol{Name: "range", Metadata: metadata}, classic.ErrInconsistentProtocol},
		{"consumer", classic.Protocol{Name: "sticky", Metadata: metadata}, classic.ErrInconsistentProtocol},
		{"consumer", classic.Protocol{Name: "range", Metadata: []byte{1}}, classic.ErrInconsistentProtocol},
		{"consumer", classic.Protocol{Name: "range", Metadata: append(metadata, make([]byte, maxClassicBytes)...)}, errClassicTooLarge},
	} {
		_, err := f.JoinClassic(t.Context(), &classic.Join{Group: "g", ProtocolType: c.protocolType, Protocols: []classic.Protocol{c.protocol}})
		require.ErrorIs(t, err, c.want)
	}
}

func TestProtocolsDoNotMixBelowTheirFeatureLevel(t *testing.T) {
	const cause = "a running group can change its protocol from feature level 19, but the cluster is at level 18"
	start := func() *mixedFixture {
		f := newKafkaFixture(t, fsm.FeatureLevelMixedGroups-1)
		return &mixedFixture{f, f.createTopic("t", 4)}
	}
	f := start()
	f.startPair()
	_, err := f.tryHeartbeat(ConsumerHeartbeat{MemberID: "k", Names: []string{"t"}})
	require.ErrorIs(t, err, ErrClassic)
	require.Contains(t, f.output.String(), cause)

	f = start()
	f.joinConsumer()
	_, err = f.tryJoin("", "")
	require.ErrorIs(t, err, classic.ErrInconsistentProtocol)
	require.Contains(t, f.output.String(), cause)
}
