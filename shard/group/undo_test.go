package group

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/hosted"
)

const testWindow = time.Hour

// positions holds offsets by partition id.
type positions map[uint64]int64

// undoFixture has the partition ids 1 to 4. Every change is followed by a failover, so all state passes through a
// snapshot.
type undoFixture struct {
	*kafkaFixture
	window time.Duration
}

func testUndo(t *testing.T, test func(t *testing.T, f *undoFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &undoFixture{newKafkaFixture(t, fsm.FeatureLevelUndelete), testWindow}
		require.Equal(t, []uint64{1, 2, 3, 4}, f.createTopic("t", 4))
		f.wait(0)
		test(t, f)
	})
}

func (f *undoFixture) wait(d time.Duration) {
	<-time.After(d)
	f.now = time.Now()
	bytes := f.registry.SavedBytes()
	f.failOver()
	f.SetUndoWindow(f.window)
	require.Equal(f.t, bytes, f.registry.SavedBytes())
}

// send commits without membership, and reports whether the commit counted as a reset.
func (f *undoFixture) send(fromTool bool, to positions) bool {
	defer f.wait(time.Second)
	return f.sendWithoutFailover(fromTool, to)
}

func (f *undoFixture) sendWithoutFailover(fromTool bool, to positions) bool {
	e := ExternalCommit{Reset: fromTool, Kafka: &classic.MemberRef{Generation: -1}}
	for id, offset := range to {
		e.Offsets = append(e.Offsets, Offset{PartitionID: id, Offset: offset, Kafka: true, LeaderEpoch: -1})
	}
	previous, err := f.CommitExternal(f.t.Context(), "g", e)
	require.NoError(f.t, err)
	return previous != nil
}

func (f *undoFixture) reset(to positions) { require.True(f.t, f.send(true, to), "a reset to %v", to) }

func (f *undoFixture) advance(to positions) {
	require.False(f.t, f.send(false, to), "progress to %v", to)
}

// consume lets a member commit offsets. The member stays until leave is called.
func (f *undoFixture) consume(to positions) (leave func()) {
	spec := Spec{MemberID: "m", Topics: []string{"t"}, SessionTimeoutMs: 60_000, RebalanceTimeoutMs: 60_000}
	joined, err := f.RunGroup(f.t.Context(), Command{Group: "g", Heartbeat: &Heartbeat{Spec: spec, Sequence: 1}})
	require.NoError(f.t, err)
	for id, offset := range to {
		by := Committer{MemberID: "m", Epoch: joined.Epoch}
		require.NoError(f.t, f.CommitOffsets(f.t.Context(), "g", by, []Offset{{PartitionID: id, Offset: offset, Metadata: "by m"}}))
	}
	return func() {
		_, err := f.RunGroup(f.t.Context(), Command{Group: "g", Leave: &Leave{MemberID: "m"}})
		require.NoError(f.t, err)
		f.wait(time.Second)
	}
}

func (f *undoFixture) deleteGroup() {
	_, err := f.RunGroup(f.t.Context(), Command{Group: "g", Delete: &Delete{}})
	require.NoError(f.t, err)
	f.wait(time.Second)
}

func (f *undoFixture) plan(id uint32) UndoPlan {
	plan, err := f.PlanUndo("g", id)
	require.NoError(f.t, err)
	return plan
}

// undo undoes a change, and returns the group's offsets.
func (f *undoFixture) undo(id uint32) positions {
	_, err := f.Undo(f.t.Context(), "g", id, f.plan(id).Revision(), "")
	require.NoError(f.t, err)
	f.wait(time.Second)
	return f.positions()
}

func (f *undoFixture) positions() positions {
	all := make(positions)
	for _, o := range f.registry.Offsets("g", nil) {
		all[o.PartitionID] = o.Offset
	}
	return all
}

func (f *undoFixture) requireNothingToUndo(message string) {
	_, err := f.PlanUndo("g", 0)
	require.ErrorContains(f.t, err, message)
	require.Equal(f.t, reason.NothingToUndo, reason.Of(err).Reason)
}

func TestProgressWithoutMembershipSavesNothing(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		for i := range int64(20) {
			f.advance(positions{1: i, 2: i / 2})
		}
		require.False(t, f.send(true, positions{1: 19}), "a tool that changes nothing")
		require.Len(t, f.entries, 21)
		require.Zero(t, f.registry.SavedBytes())
	})
}

func TestProgressDoesNotPushOutSavedOffsets(t *testing.T) {
	for name, tt := range map[string]struct {
		fromTool bool
		mistake  int64
	}{
		"forward":                     {true, 900},
		"backward":                    {true, 0},
		"backward by an unknown tool": {false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			testUndo(t, func(t *testing.T, f *undoFixture) {
				t.Helper()
				f.advance(positions{1: 100, 2: 200})
				require.True(t, f.send(tt.fromTool, positions{1: tt.mistake, 2: tt.mistake}))
				bytes := f.registry.SavedBytes()
				for i := range int64(3 * maxSavedChanges) {
					f.advance(positions{1: tt.mistake + i, 2: tt.mistake + i})
				}
				require.Equal(t, bytes, f.registry.SavedBytes())
				require.Equal(t, positions{1: 100, 2: 200}, f.undo(0))
			})
		})
	}
}

func TestAnyCommitOverTheOffsetsOfMembersIsAReset(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.consume(positions{1: 10, 2: 20})()
		require.True(t, f.send(false, positions{1: 50}))
		require.True(t, f.send(false, positions{2: 50}))
		f.advance(positions{1: 51, 2: 51})
		require.Equal(t, positions{1: 10, 2: 20}, f.undo(0))
		require.Equal(t, "by m", f.registry.Offsets("g", nil)[0].Metadata)

		require.True(t, f.send(false, positions{1: 60}), "after an undo")
		f.consume(positions{1: 70})()
		require.True(t, f.send(false, positions{1: 80}), "after members have committed again")
		require.Equal(t, positions{1: 70, 2: 20}, f.undo(0))
	})
}

func TestRequestsForOtherPartitionsJoinAChange(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.advance(positions{1: 1, 2: 2, 3: 3})
		f.reset(positions{1: 10})
		f.wait(joinIntervalMs * time.Millisecond)
		f.reset(positions{2: 20})
		f.reset(positions{3: 30, 4: 40})
		require.Equal(t, positions{1: 10, 2: 2, 3: 3}, f.undo(0))
		require.Equal(t, positions{1: 10, 2: 20, 3: 30, 4: 40}, f.undo(0), "an undo of the undo")
		require.Equal(t, positions{1: 1, 2: 2, 3: 3}, f.undo(1))
	})
}

func TestRepeatedResetsKeepTheOldestOffsets(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.advance(positions{1: 1, 2: 2})
		f.reset(positions{1: 5})
		for i := range int64(3 * maxSavedChanges) {
			f.reset(positions{1: 100 + i, 2: 100 + i})
		}
		require.Len(t, f.plan(0).Changes, maxSavedChanges)
		_, err := f.PlanUndo("g", 2)
		require.ErrorContains(t, err, "has no saved change 2; its latest is change 25")
		require.Equal(t, positions{1: 122, 2: 122}, f.undo(0))
		require.Equal(t, positions{1: 1, 2: 2}, f.undo(1))
	})
}

func TestBurstOfResetsKeepsItsFirstChange(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.advance(positions{1: 10})
		f.reset(positions{1: 20})
		f.advance(positions{1: 5000})
		f.wait(testWindow - 2*time.Minute)
		for i := range int64(3 * maxSavedChanges) {
			f.reset(positions{1: i})
		}
		require.EqualValues(t, 10, f.plan(1).Moves[0].To)
		require.EqualValues(t, 3*maxSavedChanges-2, f.plan(0).Moves[0].To)
		f.wait(3 * time.Minute)
		require.Equal(t, positions{1: 5000}, f.undo(2))
	})
}

func TestEveryBackwardMoveIsAReset(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.advance(positions{1: 100})
		require.True(t, f.send(false, positions{1: 99}), "a job restarts")
		f.advance(positions{1: 90000})
		f.wait(50 * time.Minute)
		require.True(t, f.send(false, positions{1: 0}))
		require.Equal(t, positions{1: 90000}, f.undo(0))
	})
}

func TestProgressThroughJavaAdminSavesOnce(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		require.True(t, f.sendWithoutFailover(true, positions{1: 0, 2: 0}))
		for i := range int64(3000) { // more than two days, with idle periods and a partition that rarely moves
			<-time.After(61 * time.Second)
			to := positions{1: i / 5}
			if i%100 == 0 {
				to[2] = i
			}
			require.False(t, f.sendWithoutFailover(true, to), "commit %d", i)
		}
		f.requireNothingToUndo("has no saved offsets")
	})
}

func TestOnlyAdvancingTheOffsetsOfARunIsProgress(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		admin := func(to positions) bool { return f.sendWithoutFailover(true, to) }
		f.advance(positions{1: 1, 2: 2})
		require.True(t, admin(positions{1: 10}))
		require.False(t, admin(positions{1: 20, 2: 2}))
		require.Equal(t, []UndoMove{{PartitionID: 1, From: 20, To: 1, Saved: 1}}, f.plan(0).Moves)
		require.True(t, admin(positions{2: 20}), "a partition that no reset has named")
		require.True(t, admin(positions{1: 15}), "backward")
		require.False(t, f.sendWithoutFailover(false, positions{1: 30}))
		require.True(t, admin(positions{1: 40}), "over the progress of a consumer")
		<-time.After(maxAdminPause + time.Second)
		require.True(t, admin(positions{1: 50}), "after a pause")

		previous, err := f.CommitExternal(t.Context(), "g", ExternalCommit{Offsets: []Offset{{PartitionID: 1, Offset: 60}}, Reset: true})
		require.NoError(t, err)
		require.NotEmpty(t, previous, "a request that calls itself a reset")
	})
}

func TestAdminRunsAreBounded(t *testing.T) {
	var runs adminRuns
	for i := range 2 * maxAdminRunBytes / adminRunBytes {
		runs.record(strconv.Itoa(i), []Offset{{PartitionID: 1}}, true)
	}
	require.Less(t, len(runs.byGroup), maxAdminRunBytes/adminRunBytes)
}

func TestUndoOfDeletions(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.consume(positions{1: 10, 2: 20})()
		require.NoError(t, f.DeleteOffsets(t.Context(), "g", []uint64{2, 3}))
		require.Equal(t, []UndoMove{{PartitionID: 2, From: -1, To: 20, Saved: 20}}, f.plan(0).Moves)
		require.Equal(t, positions{1: 10, 2: 20}, f.undo(0))

		f.deleteGroup()
		require.False(t, f.registry.Has("g"))
		require.Equal(t, positions{1: 10, 2: 20}, f.undo(0))
		require.True(t, f.HadMembers("g"))
		require.Empty(t, f.undo(0))
		require.False(t, f.registry.Has("g"))
	})
}

func TestRejectedUndoChangesNothing(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.advance(positions{1: 1})
		f.reset(positions{1: 2})
		stale := f.plan(0)
		f.reset(positions{2: 2})
		current := f.plan(0)
		// The log entry has the same checks, because the group can change while the entry is in flight.
		apply := func(p UndoPlan) error {
			save := &Save{TimeMs: time.Now().UnixMilli()}
			_, err := f.propose(t.Context(), Command{Group: "g", Undo: &Undo{ChangeID: p.ChangeID, Revision: p.Revision()}, Save: save})
			return err
		}
		_, err := f.Undo(t.Context(), "g", stale.ChangeID, stale.Revision(), "")
		require.ErrorIs(t, err, ErrStaleUndo)
		require.ErrorIs(t, apply(stale), ErrStaleUndo)

		leave := f.consume(nil)
		require.Equal(t, 1, f.plan(0).Members)
		_, err = f.Undo(t.Context(), "g", 0, current.Revision(), "")
		require.Equal(t, reason.GroupNotEmpty, reason.Of(err).Reason)
		require.ErrorIs(t, apply(current), ErrNotEmpty)
		leave()

		f.wait(testWindow)
		f.requireNothingToUndo("kept for 1h after")
		require.ErrorIs(t, apply(current), ErrStaleUndo)
		require.Equal(t, positions{1: 2, 2: 2}, f.positions())
		f.registry.ExpireSaved(time.Now().UnixMilli())
		require.Empty(t, f.registry.saved)
		require.Zero(t, f.registry.SavedBytes())
	})
}

func TestNothingIsSavedWithoutAWindowOrTheFeatureLevel(t *testing.T) {
	for level, window := range map[uint32]time.Duration{fsm.FeatureLevelUndelete: 0, fsm.FeatureLevelUndelete - 1: testWindow} {
		f := &undoFixture{newKafkaFixture(t, level), window}
		f.createTopic("t", 1)
		f.SetUndoWindow(window)
		for _, offset := range []int64{5, 3} {
			previous, err := f.CommitExternal(t.Context(), "g", ExternalCommit{Offsets: []Offset{{PartitionID: 1, Offset: offset}}})
			require.NoError(t, err)
			require.Empty(t, previous)
		}
		previous, err := f.CommitExternal(t.Context(), "g", ExternalCommit{Offsets: []Offset{{PartitionID: 1}}, Reset: true})
		require.NoError(t, err)
		require.Equal(t, []Offset{{PartitionID: 1, Offset: 3}}, previous, "a tool's reset is still audited")
		_, err = f.RunGroup(t.Context(), Command{Group: "g", Delete: &Delete{}})
		require.NoError(t, err)
		require.Empty(t, f.registry.Items(nil))
		require.Len(t, f.entries, 1, "the commits keep their compact entries")
	}
}

func TestSavedOffsetsMoveWithTheirSlotAndGoWithTheirTopic(t *testing.T) {
	testUndo(t, func(t *testing.T, f *undoFixture) {
		t.Helper()
		f.advance(positions{1: 1, 2: 2, 3: 3})
		f.deleteGroup()
		part, source := hosted.NewPart(nil, []uint32{fsm.SlotOf("g")}), f.registry
		require.Empty(t, source.Items(hosted.NewPart(nil, []uint32{(fsm.SlotOf("g") + 1) % fsm.GroupSlots})))
		require.Empty(t, source.OffsetItems(), "backups omit saved offsets")
		f.registry = NewRegistry()
		f.registry.Adopt(restoreRegistry(t, source.Items(part)), part, func(id uint64) bool { return id == 3 })
		source.Release(part)
		require.Empty(t, source.Items(nil))
		require.Zero(t, source.SavedBytes())

		f.registry.Drop(map[uint64]bool{2: true})
		require.Equal(t, positions{1: 1}, f.undo(0))
		f.registry.Drop(map[uint64]bool{1: true})
		f.requireNothingToUndo("has no saved offsets")
		require.Zero(t, f.registry.SavedBytes())
	})
}

func TestFullShardEvictsTheOldestSavedOffsets(t *testing.T) {
	r := NewRegistry()
	offsets, metadata := make([]Offset, 1000), strings.Repeat("m", MaxCommitMetadata)
	for i := range offsets {
		offsets[i] = Offset{PartitionID: uint64(i), Metadata: metadata}
	}
	for i := range int64(20) {
		name := fmt.Sprint("g", i)
		require.NoError(t, r.Commit(i, &Commit{Group: name, Offsets: offsets}, nothingDropped))
		_, err := r.Apply(i, Command{Group: name, Delete: &Delete{}, DiscardPending: true, Save: &Save{TimeMs: i, ExpiresMs: 100}})
		require.NoError(t, err)
		require.LessOrEqual(t, r.SavedBytes(), maxSavedBytes)
		require.Contains(t, r.saved, name)
	}
	require.NotContains(t, r.saved, "g0")
	require.Contains(t, r.saved, "g10")
	require.Equal(t, r.SavedBytes(), restoreRegistry(t, r.Items(nil)).SavedBytes())
}

// Without progress in between, an undo of any saved change restores exactly the offsets that preceded it.
func TestUndoRestoresEveryEarlierState(t *testing.T) {
	for seed := range uint64(30) {
		testUndo(t, func(t *testing.T, f *undoFixture) {
			t.Helper()
			random := rand.New(rand.NewPCG(seed, 0))
			before := make(map[uint32]positions)
			for step := range int64(30) {
				was, id := f.positions(), 1+random.Uint64N(4)
				switch action := random.IntN(6); {
				case action == 0 && len(was) > 0:
					f.deleteGroup()
				case action == 1 && len(was) > 0:
					require.NoError(t, f.DeleteOffsets(t.Context(), "g", []uint64{id}))
				case action == 2 && step > 0:
					changes := f.plan(0).Changes
					change := changes[random.IntN(len(changes))].ID
					require.Equal(t, before[change], f.undo(change), "seed %d", seed)
				default:
					f.reset(positions{id: step, 1 + random.Uint64N(4): step})
				}
				if latest := f.plan(0).ChangeID; before[latest] == nil {
					before[latest] = was
				}
			}
		})
	}
}
