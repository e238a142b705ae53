package fsm

import (
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).startMove, commandRules{level: FeatureLevelMoves, subject: movesSubject})
	declare((*mutation).finishMove, commandRules{level: FeatureLevelMoves, subject: movesSubject, appliesBelowLevel: true})
	declare((*mutation).cancelMove, commandRules{level: FeatureLevelMoves, subject: movesSubject, appliesBelowLevel: true})
}

// The metadata is the only place in which a move is decided. StartMove opens it, and whichever of FinishMove and
// CancelMove is applied first closes it. The two shards do everything else; see shard/MOVES.md.

// Limits on moves. Like all limits in Apply, these can change only with a new feature level.
const (
	// MaxMovePartitions limits the partitions of one move.
	MaxMovePartitions = 1000
	// MaxOpenMoves limits the moves that are open at the same time.
	MaxOpenMoves = 128
	// maxClosedMoves is the number of closed moves that are retained for operators and for retries of StartMove.
	maxClosedMoves = 128
)

// MoveState is the state of a move.
type MoveState = metav1.MoveState

// The states of a move.
const (
	MoveOpen     = metav1.MoveState_MOVE_STATE_OPEN
	MoveFinished = metav1.MoveState_MOVE_STATE_FINISHED
	MoveCanceled = metav1.MoveState_MOVE_STATE_CANCELED
)

// MoveCause says who started a move.
type MoveCause = metav1.MoveCause

// The causes of a move.
const (
	MoveByOperator = metav1.MoveCause_MOVE_CAUSE_OPERATOR
	MoveByBalancer = metav1.MoveCause_MOVE_CAUSE_BALANCER
	MoveByDrain    = metav1.MoveCause_MOVE_CAUSE_DRAIN
)

// Move transfers partitions and slots from one shard to another. It is immutable once it is in a View.
type Move struct {
	// ID increases with each move.
	ID       uint64
	From, To uint32
	// Partitions and Slots are sorted. A partition is removed from an open move when its topic is deleted permanently.
	Partitions []uint64
	Slots      []uint32
	Cause      MoveCause
	State      MoveState
	StartedMs  int64
	ClosedMs   int64
	// Message says why the move was canceled.
	Message string
	// CopiedBytes is the size of the batches that the source copied to the destination.
	CopiedBytes int64

	token uint64
}

// moves holds the open and the recently closed moves. Its slices are copied on write.
type moves struct {
	last   uint64
	open   []*Move // by id
	closed []*Move // in the order in which they were closed
}

// OpenMoves returns the open moves, oldest first. Callers must not modify the slice.
func (v *View) OpenMoves() []*Move { return v.moves.open }

// ClosedMoves returns the most recently closed moves, in the order in which they were closed. Callers must not modify
// the slice.
func (v *View) ClosedMoves() []*Move { return v.moves.closed }

// LastMoveID returns the id of the newest move, or 0.
func (v *View) LastMoveID() uint64 { return v.moves.last }

// Move returns an open or recently closed move.
func (v *View) Move(id uint64) (*Move, bool) {
	return findMove(func(mv *Move) bool { return mv.ID == id }, v.moves.open, v.moves.closed)
}

// MoveClosed reports whether a move has finished or was canceled, however long ago. It returns false for a move that is
// newer than the view.
func (v *View) MoveClosed(id uint64) bool {
	_, open := findMove(func(mv *Move) bool { return mv.ID == id }, v.moves.open)
	return id <= v.moves.last && !open
}

// MoveOfPartition returns the open move that includes a partition.
func (v *View) MoveOfPartition(id uint64) (*Move, bool) {
	return findMove(func(mv *Move) bool { _, ok := slices.BinarySearch(mv.Partitions, id); return ok }, v.moves.open)
}

// MoveOfSlot returns the open move that includes a slot.
func (v *View) MoveOfSlot(slot uint32) (*Move, bool) {
	return findMove(func(mv *Move) bool { return slices.Contains(mv.Slots, slot) }, v.moves.open)
}

func findMove(match func(*Move) bool, lists ...[]*Move) (*Move, bool) {
	for _, list := range lists {
		if i := slices.IndexFunc(list, match); i >= 0 {
			return list[i], true
		}
	}
	return nil, false
}

func cannotMove(format string, args ...any) *Rejection {
	return reject(reason.CannotMove, format, args...)
}

func newMove(id uint64, c *metav1.StartMove) *Move {
	return &Move{
		ID: id, From: c.GetFromShard(), To: c.GetToShard(), Cause: c.GetCause(), State: MoveOpen, StartedMs: c.GetTimeMs(), token: c.GetToken(),
		Partitions: slices.Compact(slices.Sorted(slices.Values(c.GetPartitionIds()))), Slots: slices.Compact(slices.Sorted(slices.Values(c.GetSlots()))),
	}
}

// startMove opens a move. A retry returns the id of the first attempt.
func (m *mutation) startMove(c *metav1.StartMove) *Rejection {
	if c.GetToken() == 0 {
		return invalid("token", "must not be 0")
	}
	if known, ok := findMove(func(mv *Move) bool { return mv.token == c.GetToken() }, m.moves.open, m.moves.closed); ok {
		m.result.Move = known.ID
		return nil
	}
	mv := newMove(m.moves.last+1, c)
	switch state := m.ShardState(mv.To); {
	case len(mv.Partitions)+len(mv.Slots) == 0 || len(mv.Partitions) > MaxMovePartitions:
		return invalid("partition_ids", "got %d; a move needs a slot or a partition, and can have at most %d partitions", len(mv.Partitions), MaxMovePartitions)
	case mv.From == mv.To:
		return invalid("to_shard", "must differ from the source shard %d", mv.From)
	case state == 0 || state == ShardRetired:
		return shardNotFound(mv.To)
	case state == ShardStarting:
		return cannotMove("shard %d is still starting", mv.To)
	case state == ShardDraining:
		return cannotMove("shard %d is draining", mv.To)
	case len(m.moves.open) >= MaxOpenMoves:
		return cannotMove("the cluster has reached the limit of %d open moves", MaxOpenMoves)
	}
	if r := m.checkMovable(mv); r != nil {
		return r
	}
	if m.featureLevel >= FeatureLevelSafeguards && mv.Cause == MoveByBalancer {
		if r := m.checkBalancerMove(mv); r != nil {
			return r
		}
	}
	m.moves.last, m.moves.open = mv.ID, append(slices.Clone(m.moves.open), mv)
	m.result.Move = mv.ID
	return nil
}

// checkMovable verifies that everything in a move belongs to its source and to no other open move.
func (v *View) checkMovable(mv *Move) *Rejection {
	for _, id := range mv.Partitions {
		p, ok := v.Partition(id)
		if !ok {
			return reject(reason.PartitionNotFound, "partition id %d does not exist", id)
		}
		topic := v.TopicOf(p).Name
		if p.Shard != mv.From {
			return cannotMove("partition %d of topic %s is in shard %d, not in shard %d", p.Number, topic, p.Shard, mv.From)
		}
		if other, ok := v.MoveOfPartition(id); ok && other != mv {
			return cannotMove("partition %d of topic %s is already moving to shard %d in move %d", p.Number, topic, other.To, other.ID)
		}
	}
	for _, slot := range mv.Slots {
		if owner, ok := v.SlotShard(slot); !ok || owner != mv.From {
			return cannotMove("slot %d is not in shard %d", slot, mv.From)
		}
		if other, ok := v.MoveOfSlot(slot); ok && other != mv {
			return cannotMove("slot %d is already moving to shard %d in move %d", slot, other.To, other.ID)
		}
	}
	return nil
}

// notOpen returns the rejection of a command for a move that is not open, or nil if the command is a retry that has
// already put the move into the wanted state.
func (v *View) notOpen(id uint64, wanted MoveState) *Rejection {
	switch mv, ok := v.Move(id); {
	case !ok:
		return cannotMove("move %d does not exist or was closed long ago", id)
	case mv.State == wanted:
		return nil
	case mv.State == MoveFinished:
		return cannotMove("move %d has already finished", id)
	default:
		return cannotMove("move %d was canceled: %s", id, mv.Message)
	}
}

// finishMove changes the owner of everything in an open move.
func (m *mutation) finishMove(c *metav1.FinishMove) *Rejection {
	open, ok := m.Move(c.GetMove())
	if !ok || open.State != MoveOpen {
		return m.notOpen(c.GetMove(), MoveFinished)
	}
	mv, shards := *open, m.layout.edit()
	for _, id := range mv.Partitions {
		known, _ := m.Partition(id)
		p := *known
		if !m.InTrash(known) {
			shards[mv.From].partitions--
			shards[mv.To].partitions++
		}
		p.Shard, p.MovedMs = mv.To, c.GetTimeMs()
		p.epochOffset = raiseEpochOffset(p.epochOffset, c.GetFromTerm(), c.GetToTerm())
		m.setResized(&p)
	}
	m.layout.slots = slices.Clone(m.layout.slots)
	for _, slot := range mv.Slots {
		m.layout.slots[slot] = mv.To
	}
	m.shards = slices.Clone(m.shards) // SamePlacement must report the change
	mv.State, mv.ClosedMs, mv.CopiedBytes = MoveFinished, c.GetTimeMs(), c.GetCopiedBytes()
	m.closeMove(&mv)
	return nil
}

func (m *mutation) cancelMove(c *metav1.CancelMove) *Rejection {
	if r := validateString("message", c.GetMessage(), true); r != nil {
		return r
	}
	open, ok := m.Move(c.GetMove())
	if !ok || open.State != MoveOpen {
		return m.notOpen(c.GetMove(), MoveCanceled)
	}
	mv := *open
	mv.State, mv.ClosedMs, mv.Message = MoveCanceled, c.GetTimeMs(), c.GetMessage()
	m.closeMove(&mv)
	return nil
}

func (m *mutation) closeMove(mv *Move) {
	m.moves.open = slices.DeleteFunc(slices.Clone(m.moves.open), func(open *Move) bool { return open.ID == mv.ID })
	m.moves.closed = append(slices.Clone(m.moves.closed[max(len(m.moves.closed)-maxClosedMoves+1, 0):]), mv)
}

// pruneMoves removes deleted partitions from the open moves, and cancels the moves that have nothing left.
func (m *mutation) pruneMoves(nowMs int64) {
	for _, open := range m.moves.open {
		mv := *open
		mv.Partitions = slices.DeleteFunc(slices.Clone(mv.Partitions), m.PartitionDeleted)
		switch {
		case len(mv.Partitions)+len(mv.Slots) == 0:
			mv.Partitions, mv.State, mv.ClosedMs, mv.Message = nil, MoveCanceled, nowMs, "the topic was deleted"
			m.closeMove(&mv)
		case len(mv.Partitions) < len(open.Partitions):
			m.moves.open = slices.Clone(m.moves.open)
			m.moves.open[slices.Index(m.moves.open, open)] = &mv
		}
	}
}

func (mv *Move) item() *metav1.MoveItem {
	return &metav1.MoveItem{
		Move: mv.ID, State: mv.State, ClosedMs: mv.ClosedMs, Message: mv.Message, CopiedBytes: mv.CopiedBytes,
		Start: &metav1.StartMove{
			Token: mv.token, FromShard: mv.From, ToShard: mv.To, PartitionIds: mv.Partitions, Slots: mv.Slots, Cause: mv.Cause, TimeMs: mv.StartedMs,
		},
	}
}

func (b *viewBuilder) move(item *metav1.MoveItem) {
	mv := newMove(item.GetMove(), item.GetStart())
	mv.State, mv.ClosedMs, mv.Message, mv.CopiedBytes = item.GetState(), item.GetClosedMs(), item.GetMessage(), item.GetCopiedBytes()
	if mv.State == MoveOpen {
		b.v.moves.open = append(b.v.moves.open, mv)
	} else {
		b.v.moves.closed = append(b.v.moves.closed, mv)
	}
}

func (v *View) checkMoves() error {
	if len(v.moves.open) > MaxOpenMoves || len(v.moves.closed) > maxClosedMoves {
		return fmt.Errorf("%d open and %d closed moves exceed the limits", len(v.moves.open), len(v.moves.closed))
	}
	for _, mv := range v.moves.open {
		if state := v.ShardState(mv.To); mv.ID > v.moves.last || mv.From == mv.To || v.ShardState(mv.From) == 0 || state != ShardActive && state != ShardDraining {
			return fmt.Errorf("move %d: invalid id, or invalid shards %d and %d", mv.ID, mv.From, mv.To)
		}
		if r := v.checkMovable(mv); r != nil {
			return fmt.Errorf("move %d: %w", mv.ID, r)
		}
	}
	return nil
}
