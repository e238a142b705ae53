package group

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/hosted"
)

// mirrorFixture has the mirror "m", which has copied offset 3 for the group "g". The fixture is also the Source, where the
// group is at offset 7.
type mirrorFixture struct {
	*kafkaFixture
	id            uint64
	sourceErr     error
	checks, taken int
}

func newMirrorFixture(t *testing.T) *mirrorFixture {
	t.Helper()
	f := &mirrorFixture{kafkaFixture: newKafkaFixture(t, fsm.FeatureLevel), sourceErr: errors.New("it has members")}
	f.id, f.source = f.createTopic("t", 1)[0], f
	f.createMirror("m")
	require.NoError(t, f.sendCopy(1, 3))
	return f
}

func (f *kafkaFixture) createMirror(id string) {
	f.applyMetadata(fsm.NewCommand(&metav1.ChangeMirror{Name: "m", Id: id, Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{
		Spec: &metav1.MirrorSpec{Source: []string{"source.test:1"}, Topics: []string{".*"}, Groups: []string{"g.*"}, IntervalMs: 1},
	}}}))
}

func (f *mirrorFixture) deleteMirror() {
	f.applyMetadata(fsm.NewCommand(&metav1.ChangeMirror{Name: "m", Id: "m", Change: &metav1.ChangeMirror_Delete_{Delete: &metav1.ChangeMirror_Delete{}}}))
}

func (f *mirrorFixture) releaseGroups() {
	f.applyMetadata(fsm.NewCommand(&metav1.ChangeMirror{Name: "m", Id: "m", Change: &metav1.ChangeMirror_Promote_{
		Promote: &metav1.ChangeMirror_Promote{Force: true, ReleaseGroups: true},
	}}))
}

func (f *mirrorFixture) at(offset int64) []Offset {
	return []Offset{{PartitionID: f.id, Offset: offset, Kafka: true, LeaderEpoch: -1}}
}

func (f *mirrorFixture) copyAt(version uint64, offset int64) *Copy {
	return &Copy{MirrorState{MirrorID: "m", Version: version}, f.at(offset)}
}

func (f *mirrorFixture) sendCopy(version uint64, offset int64) error {
	_, err := f.RunGroup(f.t.Context(), Command{Group: "g", Copy: f.copyAt(version, offset)})
	return err
}

func (f *mirrorFixture) Final(context.Context, *fsm.Mirror, string, []Offset) ([]Offset, int64, error) {
	f.checks++
	return f.at(7), 7, f.sourceErr
}

func (f *mirrorFixture) Current(context.Context, *fsm.Mirror, string, []Offset) ([]Offset, error) {
	return f.at(7), f.sourceErr
}

func (f *mirrorFixture) CountTakeover(*fsm.Mirror) { f.taken++ }

func requireMirrored(t *testing.T, err error) {
	t.Helper()
	require.Error(t, err)
	require.Equal(t, reason.GroupMirrored, reason.Of(err).Reason, "%v", err)
}

// groupUses holds the requests that use a group. The commits are for another partition than the copied one.
var groupUses = map[string]func(f *mirrorFixture) error{
	"Kafka commit": func(f *mirrorFixture) error { return f.commitAs("", -1, Offset{PartitionID: 99}) },
	"gRPC commit": func(f *mirrorFixture) error {
		return f.CommitOffsets(f.t.Context(), "g", Committer{}, []Offset{{PartitionID: 99}})
	},
	"transactional commit": func(f *mirrorFixture) error {
		if err := f.Admit(f.t.Context(), "g"); err != nil {
			return err
		}
		return f.registry.AddPending(1, &PendingCommit{Commit: Commit{Group: "g", Offsets: []Offset{{PartitionID: 99}}}}, nothingDropped)
	},
	"consumer heartbeat": func(f *mirrorFixture) error {
		_, err := f.tryHeartbeat(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}})
		return err
	},
	"gRPC heartbeat": func(f *mirrorFixture) error {
		spec := Spec{MemberID: "a", Topics: []string{"t"}, SessionTimeoutMs: 1000, RebalanceTimeoutMs: 1000}
		_, err := f.RunGroup(f.t.Context(), Command{Group: "g", Heartbeat: &Heartbeat{Spec: spec, Sequence: 1}})
		return err
	},
	"classic join": func(f *mirrorFixture) error {
		_, err := f.JoinClassic(f.t.Context(), &classic.Join{
			Group: "g", ProtocolType: "consumer", Protocols: []classic.Protocol{{Name: "range"}},
			SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 60_000, RequireMemberID: true,
		})
		if !errors.Is(err, classic.ErrMemberIDRequired) {
			return err
		}
		generation := &classic.State{Generation: 1, Members: []classic.Member{{ID: "a"}}}
		return classicStore{f.Coordinator}.SaveClassic(f.t.Context(), "g", generation, classic.Tenure{})
	},
}

func TestEveryUseOfAMirroredGroupWaitsForTheTakeover(t *testing.T) {
	for name, use := range groupUses {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newMirrorFixture(t)
				requireMirrored(t, use(f))
				require.NoError(t, f.sendCopy(2, 4))
				f.sourceErr = nil
				require.NoError(t, pause.For(t.Context(), takeoverInterval))
				require.NoError(t, use(f))
				require.Equal(t, f.at(7), f.registry.Offsets("g", []uint64{f.id}))
				require.Equal(t, 1, f.taken)
				f.failOver()
				require.Equal(t, MirrorState{MirrorID: "m", Version: 3, TakenOver: true, SourceSum: 7}, f.registry.MirrorState("g"))
				require.ErrorIs(t, f.registry.Copy(1, "g", f.copyAt(4, 5), nothingDropped), ErrCopyRejected)
			})
		})
	}
}

func TestDelayedCopyNeverFollowsALocalUse(t *testing.T) {
	for name, use := range groupUses {
		for _, release := range []func(*mirrorFixture){(*mirrorFixture).releaseGroups, (*mirrorFixture).deleteMirror} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newMirrorFixture(t)
					release(f)
					require.ErrorIs(t, f.sendCopy(2, 4), ErrCopyRejected)
					require.NoError(t, use(f))
					require.Zero(t, f.checks)
					f.failOver()
					require.ErrorIs(t, f.registry.Copy(1, "g", f.copyAt(2, 4), nothingDropped), ErrCopyRejected)
					require.Equal(t, f.at(3), f.registry.Offsets("g", []uint64{f.id}))
				})
			})
		}
	}
}

func TestOlderCopyNeverReplacesANewerOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		require.NoError(t, f.sendCopy(2, 1), "the source may rewind")
		f.failOver()
		require.ErrorIs(t, f.sendCopy(2, 5), ErrCopyRejected)
		require.ErrorIs(t, f.sendCopy(1, 5), ErrCopyRejected)
		require.Equal(t, f.at(1), f.registry.Offsets("g", nil))
	})
}

func TestCopyRespectsLimitsAndDeletedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		require.Equal(t, reason.InvalidField, reason.Of(f.sendCopy(2, -1)).Reason)
		f.registry.offsets = maxOffsets
		require.NoError(t, f.sendCopy(2, 4))
		require.ErrorIs(t, f.registry.Copy(1, "g2", f.copyAt(1, 1), nothingDropped), ErrTooManyOffsets)
		require.NoError(t, f.registry.Copy(1, "g", f.copyAt(3, 5), func(uint64) bool { return true }))
		require.False(t, f.registry.Has("g"))
		require.Equal(t, maxOffsets-1, f.registry.offsets)
	})
}

func TestRetriesOfConsumersDoNotFloodTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		for range 100 {
			requireMirrored(t, f.Admit(t.Context(), "g"))
		}
		require.NoError(t, f.Admit(t.Context(), "not selected"))
		require.Equal(t, 1, f.checks)
		require.Len(t, f.takeovers.waiting(), 1)
		require.NoError(t, pause.For(t.Context(), waitingRetention+time.Second))
		require.Empty(t, f.takeovers.waiting())
	})
}

func TestReadingOffsetsNeverTakesAGroupOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		offsets, _, err := f.ResumeMirrored(t.Context(), "g", false)
		require.NoError(t, err)
		require.Equal(t, f.at(3), offsets)
		_, _, err = f.ResumeMirrored(t.Context(), "g", true)
		requireMirrored(t, err)
		_, _, err = f.ResumeMirrored(t.Context(), "g without a copy", false)
		requireMirrored(t, err)

		f.sourceErr = nil
		offsets, _, err = f.ResumeMirrored(t.Context(), "g", true)
		require.NoError(t, err)
		require.Equal(t, f.at(7), offsets)
		require.Equal(t, f.at(3), f.registry.Offsets("g", nil))
		require.NoError(t, f.sendCopy(2, 4))
	})
}

func TestPlaceholdersAreNotReportedAsCopiedOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		placeholder := f.copyAt(2, 0)
		placeholder.SourceSum = SourcePending
		_, err := f.RunGroup(t.Context(), Command{Group: "g", Copy: placeholder})
		require.NoError(t, err)
		_, _, err = f.ResumeMirrored(t.Context(), "g", false)
		requireMirrored(t, err)
	})
}

func TestCoordinatorWithAStaleViewDoesNotReleaseACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		f.view = newKafkaFixture(t, fsm.FeatureLevel).view
		f.barrier = func(context.Context) error { return errors.New("no leader") }
		require.Equal(t, reason.ReplicaNotReady, reason.Of(f.commitAs("", -1, f.at(9)...)).Reason)
		f.barrier = func(context.Context) error { f.view = f.meta.View; return nil }
		requireMirrored(t, f.commitAs("", -1, f.at(9)...))
	})
}

func TestCopyExpiresOnlyAFullRetentionAfterItsRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		f.trim(f.id, 10)
		require.Len(t, f.expireAfter(2*testRetention), 1)
		require.True(t, f.registry.MirrorState("g").IsCopy())
		f.releaseGroups()
		require.Len(t, f.expireAfter(time.Second), 1)
		require.Len(t, f.expireAfter(testRetention-time.Second), 1)
		require.Empty(t, f.expireAfter(time.Second))
	})
}

func TestTakeoverEndsWithItsGroupOrItsMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		f.sourceErr = nil
		require.NoError(t, f.Admit(t.Context(), "g"))
		must(t)(f.RunGroup(t.Context(), Command{Group: "g", Delete: &Delete{}}))
		require.NoError(t, f.sendCopy(1, 4))

		require.NoError(t, f.Admit(t.Context(), "g"))
		f.registry.Drop(map[uint64]bool{f.id: true})
		f.sourceErr = errors.New("it has members")
		require.NoError(t, f.Admit(t.Context(), "g"), "the reset of a topic does not undo the takeover")
		f.deleteMirror()
		f.createMirror("second")
		requireMirrored(t, f.Admit(t.Context(), "g"))
	})
}

func TestMirrorStateIsMovedAndBackedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMirrorFixture(t)
		f.sourceErr = nil
		require.NoError(t, f.Admit(t.Context(), "g2"))
		part, moved := hosted.NewPart(nil, []uint32{fsm.SlotOf("g"), fsm.SlotOf("g2")}), NewRegistry()
		moved.Adopt(restoreRegistry(t, f.registry.Items(part)), part, nothingDropped)
		saved, recovered := restoreRegistry(t, f.registry.OffsetItems()), newKafkaFixture(t, fsm.FeatureLevel)
		recovered.createMirror("m")
		for _, name := range []string{"g", "g2", "g", "g2"} { // A new leader repeats the restore.
			require.NoError(t, recovered.RestoreGroup(t.Context(), name, saved.Offsets(name, nil), false, saved.MirrorState(name)))
			for _, r := range []*Registry{moved, recovered.registry} {
				require.Equal(t, f.registry.MirrorState(name), r.MirrorState(name))
				require.Equal(t, f.registry.Offsets(name, nil), r.Offsets(name, nil))
			}
		}
	})
}
