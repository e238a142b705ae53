package fsm

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	mirrorSpec   = `source: "k:9092" topics: ".*" groups: "app-.*" interval_ms: 2000 `
	ordersTopic  = `topics: "uuid-of-topic-01" `
	forceOrders  = ordersTopic + `promote {force: true}`
	beginPromote = ordersTopic + `begin_promotion {deadline_ms: 7}`
)

// changeOld returns a command that changes the mirror "old".
func changeOld(tb tester, change string) *metav1.Command {
	c := &metav1.ChangeMirror{}
	require.NoError(tb, prototext.Unmarshal([]byte(`name: "old" id: "1" time_ms: 1000 `+change), c))
	return NewCommand(c)
}

// newMirroringCluster returns a cluster in which the mirror "old" copies the two partitions of the topic "orders".
func newMirroringCluster(t *testing.T, spec string) *lostCluster {
	t.Helper()
	p := newLostCluster(t)
	p.mustApply(setLevel(FeatureLevelMirrors))
	p.mustApply(changeOld(t, `create {source_cluster_id: "K" spec {`+mirrorSpec+spec+`}}`))
	p.mustApply(changeOld(t, `add_topic {name: "orders" uuid: "uuid-of-topic-01" partitions: 2}`))
	return p
}

// extend writes an object for the first partition of "orders", and reports whether the manifest accepts it.
func (p *lostCluster) extend(name string, mirrored bool, base, end int64) bool {
	e, shard := p.put(name, "orders", 0, base, end)
	e.Mirrored = mirrored
	p.objects[len(p.objects)-1].Footer.Segments[0].LogStartOffset = partitionOf(p.tb, p.state.View(), "orders", 0).LogStart
	return p.apply(commit(name, shard, e)).GetSegments()[0] == metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED
}

func ordersState(v *View) string {
	t, _ := v.Topic("orders")
	return v.MirrorState(t)
}

func followSource(start int64) *metav1.Command {
	return NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: start, Mirrored: true})
}

func TestPromotionChangesTheWriterOfAPartition(t *testing.T) {
	p := newMirroringCluster(t, "")
	require.False(t, p.extend("early", false, 0, 5))
	require.True(t, p.extend("a", true, 0, 5))
	p.requireRejected(growTo("orders", 3), reason.TopicMirrored, "mirror old")
	p.requireRejected(deleteTopic(1, "orders"), reason.TopicMirrored, "pause or promote")
	p.requireRejected(changeOld(t, `delete {}`), reason.WrongMirrorState, "not promoted")
	p.mustApply(changeOld(t, beginPromote))
	require.True(t, p.extend("b", true, 5, 8))
	p.mustApply(changeOld(t, ordersTopic+`promote {deadline_ms: 7}`))
	require.False(t, p.extend("late", true, 8, 9))
	require.True(t, p.extend("c", false, 8, 20))
	p.requireRejected(followSource(10), reason.WrongMirrorState, "not being copied")
	p.requireRejected(changeOld(t, `add_topic {name: "new" uuid: "uuid-of-topic-02" partitions: 1}`), reason.WrongMirrorState, "promoted")

	p.mustApply(changeOld(t, `delete {delete_topics: true}`))
	v := restoreView(t, snapshotOf(t, p.state.View()))
	require.Empty(t, v.Mirrors())
	require.EqualValues(t, 8, v.MirroredEnd(partitionOf(t, v, "orders", 0)), "a leader may not have advanced yet")
}

func TestInterruptedPromotionCannotFinish(t *testing.T) {
	for change, state := range map[string]string{
		`pause {}`:               "paused",
		ordersTopic + `pause {}`: "paused",
		ordersTopic + `stop {fault: MIRROR_FAULT_BAD_BATCH}`: "bad_batch",
		ordersTopic + `cancel_promotion {deadline_ms: 7}`:    "mirroring",
		ordersTopic + `begin_promotion {deadline_ms: 8}`:     "promoting",
	} {
		p := newMirroringCluster(t, "")
		p.mustApply(changeOld(t, beginPromote))
		p.mustApply(changeOld(t, change))
		p.requireRejected(changeOld(t, ordersTopic+`promote {deadline_ms: 7}`), reason.WrongMirrorState, "canceled or restarted")
		require.Equal(t, state, ordersState(p.state.View()))
		require.Equal(t, state == "mirroring" || state == "promoting", p.extend("a", true, 0, 5), change)
	}
}

func TestOneTopicInterruptsItsWholeAttempt(t *testing.T) {
	const other = `topics: "uuid-of-topic-02" `
	for deadline, want := range map[int]string{7: "mirroring", 8: "promoting"} {
		for _, change := range []string{`pause {}`, `stop {fault: MIRROR_FAULT_GAP}`} {
			p := newMirroringCluster(t, "")
			p.mustApply(changeOld(t, `add_topic {name: "other" uuid: "uuid-of-topic-02" partitions: 1}`))
			p.mustApply(changeOld(t, beginPromote))
			p.mustApply(changeOld(t, other+fmt.Sprintf(`begin_promotion {deadline_ms: %d}`, deadline)))
			p.mustApply(changeOld(t, other+change))
			require.Equal(t, want, ordersState(p.state.View()))
		}
	}
}

func TestTrimNeverSkipsUncopiedRecords(t *testing.T) {
	for _, keep := range []bool{false, true} {
		p := newMirroringCluster(t, fmt.Sprint("keep: ", keep))
		p.mustApply(followSource(100))
		require.True(t, p.extend("a", true, 100, 110))
		p.requireRejected(followSource(111), reason.WrongMirrorState, "cannot follow")
		p.requireRejected(trim(1, 111), reason.TopicMirrored, "read-only")
		require.Equal(t, keep, p.apply(followSource(105)).GetRejection() != nil)
		require.Equal(t, keep, p.apply(trim(1, 106)).GetRejection() == nil)
	}
}

func TestMirrorRemovesOnlyItsOwnACLs(t *testing.T) {
	acl := func(user string) string {
		return fmt.Sprintf(`{user: %q host: "*" resource_type: "topic" name: "orders" operation: "read"} `, user)
	}
	p := newMirroringCluster(t, "acls: true")
	p.mustApply(textCommand(t, "change_access {add_acls %s}", acl("local")))
	p.mustApply(changeOld(t, "sync_acls {add "+acl("local")+"add "+acl("copied")+"}"))
	require.Len(t, p.state.View().Access().ACLs(), 2)
	p.state.view = restoreView(t, snapshotOf(t, p.state.View()))
	p.mustApply(changeOld(t, "sync_acls {remove "+acl("local")+"remove "+acl("copied")+"}"))
	left := p.state.View().Access().ACLs()
	require.Len(t, left, 1)
	require.Equal(t, "local", left[0].User)
}

func TestDeletedTopicIsNotCopiedAgain(t *testing.T) {
	p := newMirroringCluster(t, "")
	p.mustApply(changeOld(t, ordersTopic+`add_topic {name: "orders" uuid: "uuid-of-topic-02" partitions: 1}`))
	p.mustApply(changeOld(t, `topics: "uuid-of-topic-02" pause {}`))
	p.mustApply(deleteTopic(2, "orders"))
	p.state.view = restoreView(t, snapshotOf(t, p.state.View()))
	p.requireRejected(changeOld(t, `add_topic {name: "orders" uuid: "uuid-of-topic-03" partitions: 1}`), reason.WrongMirrorState, "was deleted here")
}

func TestMirrorSkipsTheProducerIDsOfItsSource(t *testing.T) {
	p := newMirroringCluster(t, "")
	require.Greater(t, p.apply(allocateIDs(1)).GetFirstProducerId(), int64(recoveryIDGap))
	require.Greater(t, p.state.View().FreshProducerID(), int64(recoveryIDGap), "the nodes discard the ids that they have reserved")
}

func TestNameFilterMatchesWholeNames(t *testing.T) {
	f, err := NewNameFilter("topics", []string{"a|ab", "orders.*?"})
	require.NoError(t, err)
	for name, want := range map[string]bool{"a": true, "ab": true, "abc": false, "ba": false, "orders.eu": true, "my-orders": false} {
		require.Equal(t, want, f.Match(name), name)
	}
	_, err = NewNameFilter("topics", []string{"*"})
	require.ErrorContains(t, err, `topics: "*" is not a regular expression`)
}

func TestRecoveryIgnoresMirroredOrphan(t *testing.T) {
	p := newMirroringCluster(t, "")
	copying := p.state.View()
	require.True(t, p.extend("a", true, 0, 5))
	p.mustApply(changeOld(t, forceOrders))
	promoted := p.state.View()
	require.False(t, p.extend("orphan", true, 5, 50))
	v, _ := p.runRecovery(promoted)
	require.Equal(t, []string{"a"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))

	require.True(t, p.extend("b", false, 5, 7))
	for _, backup := range []*View{nil, copying, promoted} {
		v, report := p.runRecovery(backup)
		require.Empty(t, report.PausedMirrors)
		require.Equal(t, []string{"a", "b"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))
		require.Equal(t, "promoted", ordersState(v))
		require.EqualValues(t, FeatureLevelMirrors, v.FeatureLevel())
	}
}

func TestRecoveryPausesMirrors(t *testing.T) {
	p := newMirroringCluster(t, "")
	p.mustApply(changeOld(t, beginPromote))
	backup := p.state.View()
	p.mustApply(followSource(100))
	require.True(t, p.extend("a", true, 100, 110))
	v, report := p.runRecovery(backup)
	require.Equal(t, "paused", ordersState(v))
	require.Equal(t, []string{"old"}, report.PausedMirrors)
	require.Zero(t, report.LostRecords())
	require.EqualValues(t, 110, v.MirroredEnd(partitionOf(t, v, "orders", 0)))
}

func TestRecoveryKeepsATopicMirroredThatIsNewerThanTheBackup(t *testing.T) {
	p := newMirroringCluster(t, "")
	backup := p.state.View()
	p.mustApply(changeOld(t, ordersTopic+`add_topic {name: "orders" uuid: "uuid-of-topic-02" partitions: 1}`))
	require.True(t, p.extend("a", true, 0, 5))
	v, _ := p.runRecovery(backup)
	require.Equal(t, "paused", ordersState(v))
	require.EqualValues(t, 5, v.MirroredEnd(partitionOf(t, v, "orders", 0)))
}

func TestRecoveryEndsACopyAtItsFirstGap(t *testing.T) {
	p := newMirroringCluster(t, "")
	backup := p.state.View()
	require.False(t, p.extend("third", true, 7, 9))
	v, _ := p.runRecovery(backup)
	require.Zero(t, partitionOf(t, v, "orders", 0).NextBase())

	require.True(t, p.extend("first", true, 0, 5))
	require.False(t, p.extend("of a deposed leader", true, 3, 7))
	v, report := p.runRecovery(backup)
	require.Equal(t, []string{"first"}, objectsOf(partitionOf(t, v, "orders", 0).Segments))
	require.Zero(t, report.LostRecords())
}

func TestSchemaIDsAreSkippedHoweverAForcedMirrorEnds(t *testing.T) {
	for _, last := range []*metav1.Command{deleteTopic(2, "other"), changeOld(t, `delete {delete_topics: true}`)} {
		p := newMirroringCluster(t, `registry: "http://r"`)
		p.mustApply(changeOld(t, `add_topic {name: "other" uuid: "uuid-of-topic-02" partitions: 1}`))
		p.mustApply(changeOld(t, forceOrders))
		p.mustApply(changeOld(t, `pause {}`))
		require.Zero(t, p.state.View().Schemas().LastID(schemas.GlobalContext))
		p.mustApply(last)
		require.EqualValues(t, schemas.MaxUnsaved, p.state.View().Schemas().LastID(schemas.GlobalContext))
	}
}

// Any sequence of changes leaves earlier views intact, survives a snapshot, and can be checked in advance and retried.
func TestRandomMirrorChanges(t *testing.T) {
	changes := []string{
		`pause {}`, `resume {}`, `resume {skip: true skip_to {key: 0 value: 9}}`, `stop {fault: MIRROR_FAULT_GAP message: "m"}`,
		`note_caught_up {}`, `begin_promotion {deadline_ms: 7}`, `cancel_promotion {deadline_ms: 7}`, `promote {deadline_ms: 7}`,
		`promote {force: true release_groups: true}`, `sync_topic {partitions: 3}`, `delete {}`, `delete {delete_topics: true}`,
		`create {spec {` + mirrorSpec + `}}`, `add_topic {name: "orders" uuid: "uuid-of-topic-02" partitions: 1}`,
		`add_topic {name: "other" uuid: "uuid-of-topic-02" partitions: 1}`,
	}
	topics := []string{"", ordersTopic, `topics: "uuid-of-topic-02" `, ordersTopic + `topics: "uuid-of-topic-02" `}
	rapid.Check(t, func(rt *rapid.T) {
		s := newMirroringCluster(t, `registry: "http://r"`).state
		index, saved := s.View().Index(), snapshotOf(rt, s.View())
		for range 8 {
			before := s.View()
			cmd := changeOld(rt, rapid.SampledFrom(topics).Draw(rt, "topics")+rapid.SampledFrom(changes).Draw(rt, "change"))
			predicted := before.CheckMirrorChange(cmd.GetChangeMirror())
			for range 2 {
				res, err := s.Apply(index, cmd)
				require.NoError(rt, err)
				require.Equal(rt, predicted == nil, res.GetRejection() == nil, "%v", res)
			}
			require.NoError(rt, s.View().Check())
			require.Equal(rt, saved, snapshotOf(rt, before))
			saved = snapshotOf(rt, s.View())
		}
		require.Equal(rt, saved, snapshotOf(rt, restoreView(rt, saved)))
	})
}
