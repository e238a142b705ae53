package kafka_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// migrationPartitions can be divided evenly among one, two or three members, so the number of partitions that a member
// gets does not depend on the assignor.
const migrationPartitions = 6

// migrationExchanges cover groups whose members use both the classic protocol and that of KIP-848. They leave out the
// differences that docs/reference/kafka.md lists.
func migrationExchanges() []exchange {
	return []exchange{
		{name: "create", req: createTopic("", migrationPartitions), ignore: "Configs"},
		// Apache Kafka's coordinator learns of a topic later than the rest of its broker.
		{name: "assign", run: func(t *testing.T, p peer) any {
			t.Helper()
			g := p.newGroupRun(t, "-first", p.name)
			g.awaitAssignment(migrationPartitions, g.join("m", nil))
			return nil
		}},
		{name: "scenarios", run: runMigrationScenarios},
	}
}

// runMigrationScenarios runs the scenarios concurrently, because they mostly wait. Each has its own group.
func runMigrationScenarios(t *testing.T, p peer) any {
	t.Helper()
	observed := make(map[string]any)
	var scenarios sync.WaitGroup
	defer scenarios.Wait()
	for _, scenario := range []struct {
		name string
		run  func(*groupRun)
	}{
		{"eager", eagerMigration},
		{"cooperative", cooperativeMigration},
		{"commits", commitsInMixedGroup},
		{"preparing", upgradeWhilePreparing},
		{"completing", upgradeWhileCompleting},
		{"classic-joins", classicJoinsConsumerGroup},
		{"invalid-joins", invalidJoinsToMixedGroup},
		{"static", staticMigration},
		{"static-running", replacementOfRunningMembers},
		{"member-ids", memberIDsAcrossProtocols},
		{"removal", downgradeByRemoval},
		{"no-rejoin", classicMemberThatDoesNotRejoin},
		{"connect", joinWithMetadata("connect", nil, nil)},
		{"user-data", joinWithMetadata("consumer", nil, []byte("\x00\x03\x00\x00\x00\x00\x00\x00\x00\x05tasks"))},
		{"empty-user-data", joinWithMetadata("consumer", nil, []byte("\x00\x03\x00\x00\x00\x00\x00\x00\x00\x00"))},
		{"bad-assignment", joinWithMetadata("consumer", nil, []byte{0, 3, 1})},
		{"bad-subscription", joinWithMetadata("consumer", []byte{0, 1}, nil)},
	} {
		g := p.newGroupRun(t, "-"+scenario.name, p.name)
		observed[scenario.name] = g.observed
		scenarios.Go(func() {
			t.Run(scenario.name, func(t *testing.T) {
				g.t = t
				scenario.run(g)
			})
		})
	}
	return observed
}

// note records an observation. The number keeps the observations in order.
func (g *groupRun) note(step string, results ...any) {
	g.observed[fmt.Sprintf("%02d %s", len(g.observed), step)] = fmt.Sprintf("%v", results)
}

// noteType records how the requests that list and describe groups show the group.
func (g *groupRun) noteType(step string) {
	listed, consumer := g.listing()[0], g.describe()
	results := []any{
		"ListGroups:", listed.GroupType, listed.ProtocolType, listed.GroupState,
		"ConsumerGroupDescribe:", codeName(consumer.ErrorCode), consumer.State, memberTypes(consumer),
	}
	if listed.GroupType == "classic" { // Apache Kafka describes any other group as dead.
		classic := g.describeClassic()
		results = append(results, "DescribeGroups:", classic.State, len(classic.Members))
	}
	g.note(step, results...)
}

func memberTypes(group kmsg.ConsumerGroupDescribeResponseGroup) (types []int8) {
	for _, m := range group.Members {
		types = append(types, m.MemberType)
	}
	slices.Sort(types)
	return types
}

// count sends a heartbeat, and returns its error code and the number of partitions that the member then owns.
func (m *groupMember) count() string {
	return fmt.Sprintf("%s, %d partitions", codeName(m.heartbeat(nil)), len(slices.Concat(m.partitions()...)))
}

func (m *groupMember) leave(epoch int32, instance *string) string {
	return codeName(m.heartbeat(func(r *consumerHeartbeat) { r.MemberEpoch, r.InstanceID = epoch, instance }))
}

// await waits until a request has the given result. Apache Kafka computes at most one target assignment per second.
func (g *groupRun) await(want string, send func() string) {
	require.Eventually(g.t, func() bool { return send() == want }, time.Minute, 20*time.Millisecond, "no response was %q", want)
}

func eagerMigration(g *groupRun) {
	a, b := g.newClassic(nil), g.newClassic(nil)
	g.formClassic(a, b)
	g.noteType("before")
	c := g.join("c", nil)
	g.note("the new member", c.count(), c.epoch > a.generation)
	g.noteType("converted")
	g.note("heartbeat", a.heartbeat())
	g.note("sync before the rejoin", a.sync())
	old := a.copy()
	g.note("rejoin", a.rejoin(), a.generation == c.epoch)
	g.note("heartbeat after the rejoin", a.heartbeat())
	g.note("heartbeat and sync in the old generation", old.heartbeat(), old.sync())
	g.note("the new member after one rejoin", c.count())
	g.note("the other rejoin", b.heartbeat(), b.rejoin())
	g.note("the new member after both", c.count())
	g.note("a needless rejoin", a.rejoin(), b.heartbeat())
	g.noteType("reconciled")
	g.note("the new member leaves", c.leave(-1, nil))
	g.noteType("converted back")
	g.note("heartbeats", a.heartbeat(), b.heartbeat(), "rejected:", c.heartbeat(nil) != 0)
	g.note("commit before the rejoin", a.commitOne(8, a.assigned[0]))
	wait := a.startJoin()
	g.note("rejoins", slices.Sorted(slices.Values([]string{b.join(), wait()})))
	g.noteType("after")
}

func cooperativeMigration(g *groupRun) {
	a := g.newClassic(nil)
	g.formClassic(a)
	c := g.join("c", nil)
	all := a.assigned
	g.note("rejoin with all partitions", a.heartbeat(), a.own(all...).rejoin())
	revoking := all[slices.IndexFunc(all, func(p int32) bool { return !slices.Contains(a.assigned, p) })]
	g.note("while it revokes", a.heartbeat(), a.commitOne(9, revoking), c.count())
	g.note("rejoin with one partition too many", a.own(append(a.assigned, revoking)...).rejoin(), c.count())
	g.note("rejoin after the revocation", a.own(a.assigned...).rejoin(), a.heartbeat(), c.count())
	g.note("the last classic member leaves", a.leave(), a.heartbeat(), a.leave())
	g.await("NONE, 6 partitions", c.count)
	g.noteType("after")
}

func commitsInMixedGroup(g *groupRun) {
	producer := &session{t: g.t, addr: g.addr, name: g.group, versions: v1Versions, timeoutMs: 600_000}
	producer.must(producer.init())
	producer.must(producer.addGroup())
	noteCommits := func(step string, m *classicMember, partition int32) {
		r := producer.commitOffsetRequest(7)
		r.MemberID, r.Generation, r.Topics[0].Topic, r.Topics[0].Partitions[0].Partition = m.request.MemberID, m.generation, g.name, partition
		_, transactional := producer.send(producer.groupCoordinator, r)
		g.note(step, "v8:", m.commitOne(8, partition), "v9:", m.commitOne(9, partition), "transactional:", transactional,
			"fetch:", g.offsets(&m.request.MemberID, m.generation)[0])
	}
	a := g.newClassic(nil)
	g.formClassic(a)
	g.note("commit before the conversion", a.commitOne(8, 1))
	c := g.join("c", nil)
	g.note("offsets after the conversion", g.offsets(nil, -1))
	noteCommits("before the rejoin", a, 0)
	old := a.copy()
	a.rejoin()
	g.await("NONE, 3 partitions", c.count)
	kept, revoked := a.assigned[0], c.partitions()[0][0]
	noteCommits("after the rejoin", a, kept)
	noteCommits("another member's partition", a, revoked)
	noteCommits("old generation, kept partition", old, kept)
	noteCommits("old generation, revoked partition", old, revoked)
	old.generation = a.generation + 1
	noteCommits("future generation", old, kept)
	g.note("the member of the consumer protocol", g.commit(9, c.id, c.epoch, offsetAt(revoked, 7)))
	old.request.MemberID = "unknown"
	noteCommits("an unknown member", old, kept)
	producer.must(producer.end(false))
}

func upgradeWhilePreparing(g *groupRun) {
	a, b := g.newClassic(nil), g.newClassic(nil)
	g.formClassic(a)
	b.join()
	parked := b.startJoin()
	g.awaitClassicMembers(2)
	g.noteType("before")
	c := g.join("c", nil)
	g.note("the parked join", parked())
	g.note("the member that had not rejoined", a.heartbeat(), a.commitOne(8, 0), c.count())
	g.note("the other one joins again", b.rejoin(), b.heartbeat())
	g.note("rejoin", a.rejoin(), c.count())
	g.note("the released partitions", b.heartbeat(), b.rejoin(), b.heartbeat())
	g.noteType("after")
}

func upgradeWhileCompleting(g *groupRun) {
	a, b := g.newClassic(nil), g.newClassic(nil)
	g.formGeneration(a, b)
	parked := b.startSync()
	g.noteType("before")
	c := g.join("c", nil)
	g.note("the parked sync", parked())
	g.note("the leader's sync", a.sync(), a.heartbeat())
	g.note("the new member", c.count())
	g.note("rejoins", a.rejoin(), b.rejoin())
	g.noteType("after")
}

func classicJoinsConsumerGroup(g *groupRun) {
	c := g.join("c", nil)
	g.await("NONE, 6 partitions", c.count)
	a := g.newClassic(nil)
	g.note("join without an id", a.join())
	g.noteType("before the join with an id")
	g.note("join", a.join())
	g.await("NONE, 3 partitions", c.count)
	a.join() // Apache Kafka may have computed the target assignment only after the first join.
	g.note("before the partitions are released", a.sync(), a.heartbeat())
	g.note("the release", c.count())
	g.note("after the release", a.heartbeat(), a.rejoin(), a.heartbeat())
	g.noteType("mixed")
	old := g.newClassic(func(r *kmsg.JoinGroupRequest) {
		r.Version, r.Protocols[0].Metadata = 3, (&kmsg.ConsumerMemberMetadata{Topics: []string{g.name}}).AppendTo(nil)
	})
	g.note("a version without MEMBER_ID_REQUIRED", old.join(), old.request.MemberID != "")
}

func invalidJoinsToMixedGroup(g *groupRun) {
	a := g.newClassic(nil)
	g.formClassic(a)
	g.join("c", nil)
	a.rejoin()
	other := a.copy()
	other.request.Protocols[0].Name = "roundrobin"
	g.note("sync with another protocol", other.sync())
	noteJoin := func(step string, change func(*kmsg.JoinGroupRequest)) {
		m := g.newClassic(change)
		m.request.Version = 3
		g.note(step, m.join())
	}
	noteJoin("another protocol", func(r *kmsg.JoinGroupRequest) { r.Protocols[0].Name = "roundrobin" })
	noteJoin("another protocol type", func(r *kmsg.JoinGroupRequest) { r.ProtocolType = "connect" })
	noteJoin("no protocol", func(r *kmsg.JoinGroupRequest) { r.Protocols = nil })
	noteJoin("a malformed subscription", func(r *kmsg.JoinGroupRequest) { r.Protocols[0].Metadata = []byte{0, 1} })
	noteJoin("a short session", func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis = 1 })
	noteJoin("an unknown member id", func(r *kmsg.JoinGroupRequest) { r.MemberID = "m" })
	noteJoin("a common second protocol", func(r *kmsg.JoinGroupRequest) {
		r.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "sticky", Metadata: r.Protocols[0].Metadata}, r.Protocols[0]}
	})
}

func classicInstance(id string) func(*kmsg.JoinGroupRequest) {
	return func(r *kmsg.JoinGroupRequest) { r.InstanceID = &id }
}

func consumerInstance(id string) func(*consumerHeartbeat) {
	return func(r *consumerHeartbeat) { r.InstanceID = &id }
}

func staticMigration(g *groupRun) {
	a, b := g.newClassic(classicInstance("a")), g.newClassic(classicInstance("b"))
	g.formClassic(a, b)
	same := func(m *groupMember, as *classicMember) bool {
		return slices.Equal(slices.Concat(m.partitions()...), slices.Sorted(slices.Values(as.assigned)))
	}
	newA := g.join("new-a", consumerInstance("a"))
	g.note("the replacement inherits the partitions", same(newA, a), newA.epoch == a.generation)
	g.note("the replaced member", a.heartbeat(), a.sync(), a.join(), a.commitOne(9, 0))
	g.note("the other member", b.heartbeat())
	newB := g.join("new-b", consumerInstance("b"))
	g.note("the second replacement", same(newB, b), newA.count())
	g.noteType("upgraded")
	g.note("temporary leave", newA.leave(-2, new("a")))
	a = g.newClassic(classicInstance("a"))
	g.note("the first classic replacement", a.rejoin(), same(newA, a), a.heartbeat(), newB.count())
	g.note("temporary leave", newB.leave(-2, new("b")), a.heartbeat())
	g.note("while the last member of the consumer protocol is absent", memberTypes(g.describe()))
	b = g.newClassic(classicInstance("b"))
	g.note("the second classic replacement", b.rejoin(), same(newB, b), b.heartbeat(), a.heartbeat())
	g.noteType("converted back")
	g.note("commits", a.commitOne(8, a.assigned[0]), b.commitOne(8, b.assigned[0]))
}

func replacementOfRunningMembers(g *groupRun) {
	a := g.newClassic(classicInstance("a"))
	g.formClassic(a)
	b, c := g.join("b", consumerInstance("b")), g.join("c", nil)
	require.Eventually(g.t, func() bool {
		a.rejoin()
		return b.count() == "NONE, 2 partitions" && c.count() == "NONE, 2 partitions"
	}, time.Minute, 20*time.Millisecond)
	newB := g.newClassic(classicInstance("b"))
	g.note("a classic member replaces a running one", newB.rejoin(), codeName(b.heartbeat(consumerInstance("b"))), b.count())
	newA := g.newClassic(classicInstance("a"))
	g.note("a classic member replaces a classic one", newA.rejoin(), a.heartbeat(), c.count())
	stranger := g.newClassic(classicInstance("z"))
	stranger.request.MemberID = "unknown"
	g.note("an unknown instance with a member id", stranger.join(), stranger.heartbeat(), stranger.leave())
	g.note("leave of the replaced member", a.leave())
}

func memberIDsAcrossProtocols(g *groupRun) {
	a, b := g.newClassic(nil), g.newClassic(nil)
	g.formClassic(a, b)
	asConsumer := &groupMember{groupRun: g, id: a.request.MemberID, epoch: a.generation}
	g.note("a consumer heartbeat in a classic group", "rejected:", asConsumer.heartbeat(nil) != 0, a.heartbeat())
	c := g.join("c", nil)
	g.join("d", nil)
	asClassic := g.newClassic(nil)
	asClassic.request.MemberID, asClassic.generation = c.id, c.epoch
	g.note("classic requests with a consumer's id", asClassic.heartbeat(), asClassic.sync())
	g.note("a consumer heartbeat with a classic member's id", codeName(asConsumer.heartbeat(nil)), a.heartbeat())
	g.note("after the heartbeat", memberTypes(g.describe()))
	asClassic.join()
	g.note("after a join with a consumer's id", memberTypes(g.describe()))
}

func downgradeByRemoval(g *groupRun) {
	a := g.newClassic(nil)
	g.formClassic(a)
	g.join("c", consumerInstance("c"))
	removed := g.newClassic(classicInstance("c"))
	g.note("removal", removed.leave())
	g.noteType("converted back")
	g.note("rejoin", a.join())
}

func classicMemberThatDoesNotRejoin(g *groupRun) {
	c := g.join("c", nil)
	a := g.newClassic(func(r *kmsg.JoinGroupRequest) { r.Version, r.RebalanceTimeoutMillis = 3, 500 })
	a.rejoin()
	g.join("d", nil)
	g.await("UNKNOWN_MEMBER_ID", func() string {
		c.heartbeat(nil) // Apache Kafka computes a delayed target assignment only in such a heartbeat.
		return a.heartbeat()
	})
}

// joinWithMetadata returns a scenario in which a member of the consumer protocol joins a classic group with the given
// metadata. A nil subscription is replaced with a valid one.
func joinWithMetadata(protocolType string, subscription, assignment []byte) func(*groupRun) {
	return func(g *groupRun) {
		a := g.newClassic(func(r *kmsg.JoinGroupRequest) {
			r.ProtocolType = protocolType
			if subscription != nil {
				r.Protocols[0].Metadata = subscription
			}
		})
		g.formGeneration(a)
		a.startSync(kmsg.SyncGroupRequestGroupAssignment{MemberID: a.request.MemberID, MemberAssignment: assignment})()
		res := g.send(&consumerHeartbeat{
			Group: g.group, MemberID: "c", RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: []string{g.name},
			Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}).(*kmsg.ConsumerGroupHeartbeatResponse)
		g.note("join", codeName(res.ErrorCode), "explained:", res.ErrorMessage != nil)
		g.note("the classic member", a.heartbeat())
		g.noteType("after")
	}
}
