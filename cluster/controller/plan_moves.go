package controller

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// moveTimeout is how long a move may stay open. The leader of the source shard cancels a move sooner, so this
	// timeout matters only while that shard has no leader.
	moveTimeout = 90 * time.Second
	// maxDrainMoves limits the open moves out of draining shards.
	maxDrainMoves = 4
	// A shard whose last move was canceled waits before the next one. The delay doubles with each canceled move, because
	// every attempt may pause the producers.
	minMoveBackoff = 2 * time.Second
	maxMoveBackoff = 2 * time.Minute
)

// cancelStuckMoves cancels the moves that have been open for longer than moveTimeout.
func (p *planner) cancelStuckMoves() {
	for _, mv := range p.view.OpenMoves() {
		if p.observed.MoveAge[mv.ID] > moveTimeout {
			message := fmt.Sprintf("the move did not finish within %.0f seconds", moveTimeout.Seconds())
			p.actions = append(p.actions, &Propose{Command: fsm.CancelMoveCommand(mv.ID, message, p.observed.NowMs)})
		}
	}
}

func (p *planner) startMove(mv fsm.Move) {
	mv.StartedMs = p.observed.NowMs
	p.actions = append(p.actions, &Propose{Command: fsm.StartMoveCommand(mv, rand.Uint64())})
}

// isMoving reports whether a shard is the source or the destination of an open move.
func (p *planner) isMoving(number uint32) bool {
	return slices.ContainsFunc(p.view.OpenMoves(), func(mv *fsm.Move) bool { return mv.From == number || mv.To == number })
}

// mayMoveFrom reports whether a shard has a leader, takes part in no move, and is not backing off after a canceled one.
func (p *planner) mayMoveFrom(number uint32) bool {
	if !p.observed.group(GroupID(number)).Known() || p.isMoving(number) {
		return false
	}
	var newest *fsm.Move
	var delay time.Duration
	for _, mv := range slices.Backward(p.view.ClosedMoves()) {
		if mv.From != number {
			continue
		}
		if mv.State != fsm.MoveCanceled {
			break
		}
		newest, delay = cmp.Or(newest, mv), min(max(2*delay, minMoveBackoff), maxMoveBackoff)
	}
	return newest == nil || p.observed.MoveAge[newest.ID] >= delay
}

// emptyDrainingShards starts moves out of the draining shards. Their leaders retire them once they are empty. Pinned
// partitions move too, because a pin restricts only the balancer.
func (p *planner) emptyDrainingShards() {
	capacity := maxDrainMoves
	for _, mv := range p.view.OpenMoves() {
		if mv.Cause == fsm.MoveByDrain {
			capacity--
		}
	}
	capacity = min(capacity, fsm.MaxOpenMoves-len(p.view.OpenMoves()))
	targets := slices.DeleteFunc(p.view.ShardsIn(fsm.ShardActive), func(number uint32) bool { return !p.observed.group(GroupID(number)).Known() })
	if capacity <= 0 || len(targets) == 0 {
		return
	}
	// Only one shard gets new moves in a pass. The next pass follows at once, and takes them into account.
	for _, from := range slices.Backward(p.view.ShardsIn(fsm.ShardDraining)) {
		if !p.mayMoveFrom(from) {
			continue
		}
		promising := p.withoutFailedTargets(from, targets)
		moves := append(p.partitionMoves(from, promising), p.slotMoves(from, promising)...)
		for _, mv := range moves[:min(capacity, len(moves))] {
			p.startMove(p.halveAfterCancel(mv))
		}
		if len(moves) > 0 {
			return
		}
	}
}

// halveAfterCancel limits a move to half the slots of the shard's previous move of slots, if that was canceled. Their
// groups and transactional ids may be too large for one move, or for one destination.
func (p *planner) halveAfterCancel(mv fsm.Move) fsm.Move {
	for _, previous := range slices.Backward(p.view.ClosedMoves()) {
		if previous.From != mv.From || len(previous.Slots) == 0 {
			continue
		}
		if previous.State == fsm.MoveCanceled {
			mv.Slots = mv.Slots[:min(len(mv.Slots), (len(previous.Slots)+1)/2)]
		}
		break
	}
	return mv
}

// withoutFailedTargets omits the targets to which a move from the shard was recently canceled, unless none would be
// left. A target that rejects moves, for example because its disk is full, stays the emptiest and would always be chosen.
func (p *planner) withoutFailedTargets(from uint32, targets []uint32) []uint32 {
	rest := slices.DeleteFunc(slices.Clone(targets), func(to uint32) bool {
		return slices.ContainsFunc(p.view.ClosedMoves(), func(mv *fsm.Move) bool {
			return mv.From == from && mv.To == to && mv.State == fsm.MoveCanceled && p.observed.MoveAge[mv.ID] < 2*maxMoveBackoff
		})
	})
	if len(rest) == 0 {
		return targets
	}
	return rest
}

// partitionMoves returns moves that distribute the partitions of a shard over the targets, largest move first. Each
// partition goes to the target with the fewest partitions of its topic, and then with the fewest partitions overall.
func (p *planner) partitionMoves(from uint32, targets []uint32) []fsm.Move {
	if p.view.ShardPartitions(from) == 0 && !p.view.ShardHasTrash(from) {
		return nil
	}
	total, ofTopic := make([]int, p.view.NumShards()), make([]int, p.view.NumShards())
	for _, number := range targets {
		total[number] = p.view.ShardPartitions(number)
	}
	destination := make(map[uint64]uint32) // of the partitions in open moves
	for _, mv := range p.view.OpenMoves() {
		total[mv.From] -= len(mv.Partitions)
		total[mv.To] += len(mv.Partitions)
		for _, id := range mv.Partitions {
			destination[id] = mv.To
		}
	}
	assigned := make(map[uint32][]uint64)
	for t := range p.view.StoredTopics() {
		clear(ofTopic)
		var leaving []uint64
		for _, id := range t.PartitionIDs {
			partition, _ := p.view.Partition(id)
			switch to, moving := destination[id]; {
			case moving:
				ofTopic[to]++
			case partition.Shard == from:
				leaving = append(leaving, id)
			default:
				ofTopic[partition.Shard]++
			}
		}
		for _, id := range leaving {
			to := slices.MinFunc(targets, func(a, b uint32) int {
				return cmp.Or(cmp.Compare(ofTopic[a], ofTopic[b]), cmp.Compare(total[a], total[b]))
			})
			ofTopic[to]++
			total[to]++
			assigned[to] = append(assigned[to], id)
		}
	}
	var moves []fsm.Move
	for _, to := range slices.Sorted(maps.Keys(assigned)) {
		ids := assigned[to]
		moves = append(moves, fsm.Move{From: from, To: to, Partitions: ids[:min(len(ids), fsm.MaxMovePartitions)], Cause: fsm.MoveByDrain})
	}
	slices.SortStableFunc(moves, func(a, b fsm.Move) int { return cmp.Compare(len(b.Partitions), len(a.Partitions)) })
	return moves
}

// slotMoves returns moves that give each slot of a shard to the target with the fewest slots.
func (p *planner) slotMoves(from uint32, targets []uint32) []fsm.Move {
	counts := p.slotCounts()
	assigned := make(map[uint32][]uint32)
	for _, slot := range p.view.SlotsOf(from) {
		to := slices.MinFunc(targets, func(a, b uint32) int { return cmp.Compare(counts[a], counts[b]) })
		counts[to]++
		assigned[to] = append(assigned[to], slot)
	}
	var moves []fsm.Move
	for _, to := range slices.Sorted(maps.Keys(assigned)) {
		moves = append(moves, fsm.Move{From: from, To: to, Slots: assigned[to], Cause: fsm.MoveByDrain})
	}
	return moves
}

// slotCounts returns how many slots each shard will have once the open moves have finished.
func (p *planner) slotCounts() map[uint32]int {
	counts := make(map[uint32]int)
	for slot := range uint32(fsm.GroupSlots) {
		number, _ := p.view.SlotShard(slot)
		if mv, ok := p.view.MoveOfSlot(slot); ok {
			number = mv.To
		}
		counts[number]++
	}
	return counts
}

// balanceSlots moves slots from the shard with the most to the shard with the fewest, so that added shards take their
// share of consumer groups and transactional ids. It waits until the set of shards is final and no other move is open.
func (p *planner) balanceSlots() {
	active, scaling := p.view.ShardsIn(fsm.ShardActive), p.view.Scaling()
	settled := len(active) == len(p.view.ShardNumbers()) && len(active) == p.wantedShards() && len(p.view.OpenMoves()) == 0
	if scaling.Balance != fsm.BalanceOn || scaling.ShrinkTo != "" || !settled || !p.allAliveFor(0) {
		return
	}
	counts := p.slotCounts()
	bySlots := func(a, b uint32) int { return cmp.Compare(counts[a], counts[b]) }
	from := slices.MaxFunc(active, bySlots)
	to := slices.MinFunc(p.withoutFailedTargets(from, active), bySlots)
	if counts[from]-counts[to] < minImbalance || !p.stable(GroupID(from)) || !p.stable(GroupID(to)) || !p.mayMoveFrom(from) {
		return
	}
	low, high := fsm.GroupSlots/len(active), (fsm.GroupSlots+len(active)-1)/len(active)
	n := max(1, min(counts[from]-high, low-counts[to]))
	p.startMove(p.halveAfterCancel(fsm.Move{From: from, To: to, Slots: p.view.SlotsOf(from)[:n], Cause: fsm.MoveByBalancer}))
}
