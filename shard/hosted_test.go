package shard

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// subject names some state of a machine. A machine may use the key, the partition or both.
type subject struct {
	key         string
	partitionID uint64
}

// machineCase tells TestHostedLifecycle how to use a machine.
type machineCase struct {
	// write applies entries that create state for a subject, and returns their rejection.
	write func(m *testFSM, s subject) error
	// byPartition is set if the state moves with its partition, and not with the slot of its key.
	byPartition bool
	// outlivesTopic is set if the deletion of the partition leaves the state unchanged.
	outlivesTopic bool
}

// machineCases needs an element for the type of every registered machine.
var machineCases = map[string]machineCase{
	"*group.Registry": {write: func(m *testFSM, s subject) error {
		return m.commit(1, group.Commit{Group: s.key, Offsets: []group.Offset{{PartitionID: s.partitionID, Offset: 3}}})
	}},
	"*txn.Registry": {outlivesTopic: true, write: func(m *testFSM, s subject) error {
		ref := txn.Ref{ID: s.key, Name: txn.Name{Producer: txn.NoProducer}}
		started := m.step(&step{command: &txn.Command{Op: txn.OpInit, Ref: ref, NewProducerID: 5, TimeoutMs: 1}}).steps[0]
		ref.Name = started.Name
		enlist := &txn.Command{Op: txn.OpEnlist, Ref: ref, Participants: txn.NewParticipants([]uint64{s.partitionID}, nil)}
		return cmp.Or(started.Rejection, m.step(&step{command: enlist}).steps[0].Rejection)
	}},
	"*share.Registry": {byPartition: true, write: func(m *testFSM, s subject) error {
		var last uint64
		for _, item := range m.fsm.state.hostedItems(hosted.NewPart([]uint64{s.partitionID}, nil)) {
			last = max(last, item.GetSharePartition().GetSequence())
		}
		return m.step(&step{encoded: &metav1.ShardStep{Share: &metav1.ShareStep{
			Group: s.key, PartitionId: s.partitionID, Generation: 1, StartOffset: 10, Previous: last, Sequence: last + 1,
			Operation: &metav1.ShareStep_Requeue{Requeue: &metav1.ShareOffsetSet{Pages: []int64{0}, Masks: []uint64{1 << last}}},
		}}}).steps[0].Rejection
	}},
	"shard.counters": {byPartition: true, write: func(m *testFSM, s subject) error {
		return m.step(&step{encoded: incrementStep(s.partitionID)}).steps[0].Rejection
	}},
}

// The source of a lifecycle starts with the first two subjects, and its destination with the third.
var (
	traveler      = subject{"g", 7}
	atSource      = subject{"slow", 8}
	atDestination = subject{"id", 9}
)

func TestHostedLifecycle(t *testing.T) {
	for i, machine := range newState().machines {
		name := fmt.Sprintf("%T", machine)
		require.Contains(t, machineCases, name)
		for scenario, run := range map[string]func(*lifecycle){
			"snapshot": (*lifecycle).snapshot, "finished move": (*lifecycle).finishedMove, "canceled move": (*lifecycle).canceledMove,
			"unrelated move": (*lifecycle).unrelatedMove, "deletion": (*lifecycle).deletion, "deletion during a move": (*lifecycle).deletionDuringMove,
		} {
			t.Run(name+"/"+scenario, func(t *testing.T) {
				l := &lifecycle{machineCase: machineCases[name], t: t, machine: i}
				l.from, l.to = l.shardWith(traveler, atSource), l.shardWith(atDestination)
				run(l)
			})
		}
	}
}

// lifecycle runs one scenario for one machine, on the state machines of two shards.
type lifecycle struct {
	machineCase

	t        *testing.T
	machine  int // index in state.machines
	from, to *testFSM
	move     fsm.Move
}

func (l *lifecycle) snapshot() {
	require.NotEmpty(l.t, l.from.fsm.state.machines[l.machine].Items(nil))
	again := restored(l.t, persist(l.t, l.from))
	l.requireState(again, traveler, atSource)
	require.NoError(l.t, l.write(again, traveler))
	l.requireState(again, traveler, traveler, atSource)
}

func (l *lifecycle) finishedMove() {
	l.handOver(l.byPartition)
	require.Equal(l.t, l.shardWith(traveler).fsm.state.limitUsage(nil, 0), l.from.fsm.state.limitUsage(hosted.NewPart(l.move.Partitions, l.move.Slots), 0))
	l.requireMoved(l.from, l.to)
	l.requireState(l.to, atDestination)
	l.from, l.to = restored(l.t, persist(l.t, l.from)), restored(l.t, persist(l.t, l.to))
	l.settle(opCommit)
	l.requireMoved(l.from)
	l.requireState(l.from, atSource)
	l.requireState(l.to, traveler, atDestination)

	require.NoError(l.t, l.write(l.to, traveler))
	l.from, l.to = l.to, l.from
	l.handOver(l.byPartition)
	l.settle(opCommit)
	l.requireState(l.from, atDestination)
	l.requireState(l.to, traveler, traveler, atSource)
}

func (l *lifecycle) canceledMove() {
	l.handOver(l.byPartition)
	l.settle(opRollBack)
	l.requireMoved(l.to)
	l.requireState(l.to, atDestination)
	l.requireState(l.from, traveler, atSource)
	require.NoError(l.t, l.write(l.from, traveler))
}

// unrelatedMove moves the slot of state that belongs to a partition, or the partition of state that belongs to a slot.
func (l *lifecycle) unrelatedMove() {
	l.handOver(!l.byPartition)
	l.settle(opCommit)
	l.requireState(l.to, atDestination)
	l.requireState(l.from, traveler, atSource)
	require.NoError(l.t, l.write(l.from, traveler))
}

func (l *lifecycle) deletion() {
	require.NoError(l.t, l.from.apply(encodeDrop(1, []uint64{traveler.partitionID})).err)
	l.requireDeleted(l.from, atSource)
}

func (l *lifecycle) deletionDuringMove() {
	l.handOver(l.byPartition)
	for _, m := range []*testFSM{l.from, l.to} {
		require.NoError(l.t, m.apply(encodeDrop(1, []uint64{traveler.partitionID})).err)
	}
	l.settle(opCommit)
	l.requireState(l.from, atSource)
	l.requireDeleted(l.to, atDestination)
}

func (l *lifecycle) shardWith(subjects ...subject) *testFSM {
	m := newTestFSM(l.t)
	for _, s := range subjects {
		require.NoError(l.t, l.write(m, s))
	}
	return m
}

// requireState checks that a shard's machine equals one to which only the subjects were ever written.
func (l *lifecycle) requireState(m *testFSM, subjects ...subject) {
	l.t.Helper()
	want, got := l.shardWith(subjects...).fsm.state.machines[l.machine], m.fsm.state.machines[l.machine]
	require.Equal(l.t, fmt.Sprint(want.Items(nil)), fmt.Sprint(got.Items(nil)))
	require.Equal(l.t, want.Usage(nil), got.Usage(nil))
}

func (l *lifecycle) requireMoved(shards ...*testFSM) {
	l.t.Helper()
	for _, m := range shards {
		require.ErrorIs(l.t, l.write(m, traveler), ErrMoved)
	}
}

func (l *lifecycle) requireDeleted(m *testFSM, other subject) {
	l.t.Helper()
	if l.outlivesTopic {
		l.requireState(m, traveler, other)
		return
	}
	require.Error(l.t, l.write(m, traveler), "a late write must not recreate the state")
	l.requireState(m, other)
}

// handOver fences the partition or the slot of traveler, and stages its state at the destination.
func (l *lifecycle) handOver(partition bool) {
	if l.move = (fsm.Move{ID: l.move.ID + 1, To: 1}); partition {
		l.move.Partitions = []uint64{traveler.partitionID}
	} else {
		l.move.Slots = []uint32{fsm.SlotOf(traveler.key)}
	}
	l.log(l.from, &metav1.ShardMove{Op: opFence})
	l.log(l.to, l.from.handOver(&l.move))
}

func (l *lifecycle) settle(outcome metav1.ShardMoveOp) {
	l.log(l.from, &metav1.ShardMove{Op: outcome})
	l.log(l.to, &metav1.ShardMove{Op: outcome})
}

func (l *lifecycle) log(m *testFSM, entry *metav1.ShardMove) {
	entry.Move, entry.PartitionIds, entry.Slots = l.move.ID, l.move.Partitions, l.move.Slots
	data, err := encodeMove(1, entry, nil)
	require.NoError(l.t, err)
	res := m.apply(data)
	require.NoError(l.t, cmp.Or(res.err, res.rejection))
}

// handOver returns the entry that stages the state of a fenced move, as if all of its records were uploaded.
func (m *testFSM) handOver(mv *fsm.Move) *metav1.ShardMove {
	var state bytes.Buffer
	sn := m.fsm.state.export(mv)
	require.NoError(m.t, sn.write(&state))
	entry := &metav1.ShardMove{Op: opCopy, State: &metav1.ShardMoveState{
		Crc32C: crc32.Checksum(state.Bytes(), castagnoli), TotalBytes: uint64(state.Len()), Data: state.Bytes(),
	}}
	for _, p := range sn.partitions {
		entry.Runs = append(entry.Runs, &metav1.ShardMoveRun{PartitionId: p.GetPartitionId(), BaseOffset: p.GetNextOffset(), FollowsUpload: true})
	}
	return entry
}

func TestHostedLeaderFollowsItsPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		from, to := c.owner()
		source, destination := find[*countersLeader](from.shard.hosted), find[*countersLeader](to.shard.hosted)
		increment := func(l *countersLeader, want int) {
			t.Helper()
			count, err := l.log.ProposeStep(t.Context(), incrementStep(moving))
			require.NoError(t, err)
			require.Equal(t, want, count)
			l.log.Read(func(m counters) { require.Equal(t, counters{moving: want}, m) })
		}
		increment(source, 1)

		id, resume := c.startFencedMove()
		_, err := source.log.ProposeStep(t.Context(), incrementStep(moving))
		require.Equal(t, reason.Moved, reason.Of(err).Reason)
		c.metadata.do(t, fsm.CancelMoveCommand(id, "by the test", 1))
		c.awaitSettled()
		resume()
		increment(source, 2)

		c.startMove()
		c.awaitSettled()
		increment(destination, 3)
		from.shutDown()
		to.checkpoint()
		c.restart(to)
		to.waitLeader()
		increment(find[*countersLeader](to.shard.hosted), 4)
		require.Equal(t, []string{"lead", "here", "elsewhere", "stop"}, source.calls)
		require.Equal(t, []string{"lead", "elsewhere", "here", "stop"}, destination.calls)
	})
}

// A release that does not have a machine must stop at its steps, because skipping them would make the replicas diverge.
func TestStepOfUnknownMachineIsFatal(t *testing.T) {
	m := newTestFSM(t)
	m.fsm.state.machines = m.fsm.state.machines[:len(registrations)-1]
	m.apply(stepsEntry(t, &step{encoded: incrementStep(7)}))
	require.ErrorIs(t, m.fatal, errEntryVersion)
}
