package fsm

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func init() {
	declare((*mutation).addShard, commandRules{level: FeatureLevelMoves, subject: movesSubject})
	declare((*mutation).setShardState, commandRules{level: FeatureLevelMoves, subject: movesSubject})
}

// ShardState is the lifecycle state of a shard number.
type ShardState = metav1.ShardState

// The states of a shard, in the order in which it passes through them. The shards of a new cluster start as active.
const (
	ShardStarting = metav1.ShardState_SHARD_STATE_STARTING
	ShardActive   = metav1.ShardState_SHARD_STATE_ACTIVE
	ShardDraining = metav1.ShardState_SHARD_STATE_DRAINING
	ShardRetired  = metav1.ShardState_SHARD_STATE_RETIRED
)

// shardInfo describes a shard number, whether or not its Raft group exists.
type shardInfo struct {
	state      ShardState
	partitions int
	// term is the last Raft term of a retired shard. For another shard, it is the highest term that PurgeTopic has reported.
	term uint64
}

// layout says which shards exist and where the slots are. Its slices are copied on write.
type layout struct {
	shards []shardInfo // by number
	slots  []uint32    // the shard of each slot
}

// newLayout returns the layout of a cluster that has never added a shard or moved a slot.
func newLayout(shards uint32) layout {
	if shards == 0 {
		return layout{}
	}
	l := layout{shards: make([]shardInfo, shards), slots: make([]uint32, GroupSlots)}
	for i := range l.shards {
		l.shards[i].state = ShardActive
	}
	for slot := range uint32(GroupSlots) {
		l.slots[slot] = slot % shards
	}
	return l
}

// edit returns the shards in a copy that the caller may modify.
func (l *layout) edit() []shardInfo {
	l.shards = slices.Clone(l.shards)
	return l.shards
}

// SlotOf returns the slot of a consumer group, or of the routing key of a transactional id. A slot is the unit in which
// groups and transactional ids are assigned to shards.
func SlotOf(name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // A hash never fails.
	return h.Sum32() % GroupSlots
}

// GroupShard returns the shard that hosts a consumer group. It returns false until InitCluster is applied, for example
// on a replica that has just started and has not heard from a leader yet.
func (v *View) GroupShard(group string) (number uint32, ok bool) { return v.SlotShard(SlotOf(group)) }

// SlotShard is like GroupShard, but takes a slot.
func (v *View) SlotShard(slot uint32) (number uint32, ok bool) {
	if int(slot) >= len(v.layout.slots) {
		return 0, false
	}
	return v.layout.slots[slot], true
}

// SlotsOf returns the slots of a shard in ascending order.
func (v *View) SlotsOf(number uint32) (slots []uint32) {
	for slot, owner := range v.layout.slots {
		if owner == number {
			slots = append(slots, uint32(slot))
		}
	}
	return slots
}

// SlotShards returns the shards that have at least one slot, in ascending order.
func (v *View) SlotShards() []uint32 {
	return slices.Compact(slices.Sorted(slices.Values(v.layout.slots)))
}

// ShardNumbers returns the numbers of the shards that are not retired, in ascending order. It includes shards that have
// not been created yet.
func (v *View) ShardNumbers() []uint32 {
	return v.ShardsIn(ShardStarting, ShardActive, ShardDraining)
}

// ShardsIn returns the numbers of the shards that are in one of the states, in ascending order.
func (v *View) ShardsIn(states ...ShardState) []uint32 {
	numbers := make([]uint32, 0, len(v.layout.shards))
	for number, s := range v.layout.shards {
		if slices.Contains(states, s.state) {
			numbers = append(numbers, uint32(number))
		}
	}
	return numbers
}

func (v *View) shardInfo(number uint32) shardInfo {
	if int(number) >= len(v.layout.shards) {
		return shardInfo{}
	}
	return v.layout.shards[number]
}

// ShardState returns the state of a shard, or 0 if the number has not been used.
func (v *View) ShardState(number uint32) ShardState { return v.shardInfo(number).state }

// ShardPartitions returns the number of partitions in a shard, without the trash; see ShardHasTrash.
func (v *View) ShardPartitions(number uint32) int { return v.shardInfo(number).partitions }

// placementOrder returns the active shards in the order in which they receive the partitions of a topic: those with the
// fewest partitions first. Ties are broken in a rotation that starts at the next partition id.
func (v *View) placementOrder() []uint32 {
	active := v.ShardsIn(ShardActive)
	first := v.nextPartition % uint64(len(active))
	order := slices.Concat(active[first:], active[:first])
	if v.featureLevel >= FeatureLevelMoves {
		slices.SortStableFunc(order, func(a, b uint32) int { return cmp.Compare(v.ShardPartitions(a), v.ShardPartitions(b)) })
	}
	return order
}

// CheckMoves returns an error unless the cluster's feature level allows moves and changes to the set of shards.
func (v *View) CheckMoves() error { return v.requireMoves().orNil() }

func (v *View) requireMoves() *Rejection {
	if v.featureLevel < FeatureLevelMoves {
		return LevelTooLow(movesSubject, FeatureLevelMoves, v.featureLevel)
	}
	return nil
}

const movesSubject = "a move or a change of the shards"

// addShard adds the next shard number. The controller then creates its Raft group.
func (m *mutation) addShard(c *metav1.AddShard) *Rejection {
	number := c.GetShard()
	switch {
	case number < m.NumShards():
		return nil
	case number > m.NumShards():
		return invalid("shard", "got %d; the next shard number is %d", number, m.NumShards())
	case number >= MaxShards:
		return cannotMove("the cluster has used all %d shard numbers", MaxShards)
	}
	m.shards = append(slices.Clone(m.shards), nil)
	m.layout.shards = append(m.layout.edit(), shardInfo{state: ShardStarting})
	// The new shard may receive a slot that still has offsets of a deleted topic.
	for _, known := range m.DeletedTopics() {
		t := *known
		t.PendingShards = append(slices.Clone(t.PendingShards), number)
		m.deleted = m.deleted.Set(string(t.UUID[:]), &t)
	}
	return nil
}

// setShardState changes the state of a shard. A draining shard may become active again, but a retired one may not.
func (m *mutation) setShardState(c *metav1.SetShardState) *Rejection {
	number, state := c.GetShard(), c.GetState()
	switch current := m.ShardState(number); {
	case state != ShardActive && state != ShardDraining && state != ShardRetired:
		return invalid("state", "got %d; must be ACTIVE, DRAINING or RETIRED", state)
	case current == state:
		return nil
	case current == 0 || current == ShardRetired:
		return shardNotFound(number)
	case current == ShardActive && len(m.ShardsIn(ShardActive)) == 1:
		return cannotMove("shard %d is the only active shard", number)
	case state == ShardRetired:
		return m.retireShard(number, c.GetTerm())
	}
	m.layout.edit()[number].state = state
	m.shards = slices.Clone(m.shards) // SamePlacement must report the change
	return nil
}

// retireShard removes an empty shard. The nodes then delete its replicas.
//
// Only its leader may retire a shard that has been active, because only it knows whether the bucket still depends on the
// shard. A starting shard has never held anything, so the controller retires it without a leader, and passes no term.
func (m *mutation) retireShard(number uint32, term uint64) *Rejection {
	switch state := m.ShardState(number); {
	case term == 0 && state != ShardStarting:
		return cannotMove("shard %d is no longer starting", number)
	case term != 0 && state != ShardDraining:
		return cannotMove("shard %d is not draining", number)
	}
	if partitions, slots := m.ShardPartitions(number), len(m.SlotsOf(number)); partitions+slots > 0 {
		return cannotMove("shard %d still has %d partitions and %d slots", number, partitions, slots)
	}
	if m.ShardHasTrash(number) {
		return cannotMove("shard %d still has partitions of a topic in the trash", number)
	}
	if i := slices.IndexFunc(m.moves.open, func(mv *Move) bool { return mv.To == number }); i >= 0 {
		return cannotMove("shard %d is the destination of move %d", number, m.moves.open[i].ID)
	}
	m.layout.edit()[number] = shardInfo{state: ShardRetired, term: term}
	m.shards = slices.Clone(m.shards)
	m.shards[number] = nil
	for _, t := range m.DeletedTopics() {
		m.notePurged(t, number)
	}
	return nil
}

func (v *View) layoutItem() *metav1.LayoutItem {
	item := &metav1.LayoutItem{Slots: v.layout.slots, LastMove: v.moves.last}
	for _, s := range v.layout.shards {
		item.States, item.FinalTerms = append(item.States, s.state), append(item.FinalTerms, s.term)
	}
	return item
}

func (b *viewBuilder) layout(item *metav1.LayoutItem) error {
	n := len(b.v.shards)
	if len(item.GetStates()) != n || len(item.GetFinalTerms()) != n || len(item.GetSlots()) != GroupSlots {
		return fmt.Errorf("layout has %d states, %d terms and %d slots; expected %d, %d and %d",
			len(item.GetStates()), len(item.GetFinalTerms()), len(item.GetSlots()), n, n, GroupSlots)
	}
	b.v.layout.slots, b.v.moves.last = item.GetSlots(), item.GetLastMove()
	for i := range n {
		b.v.layout.shards[i] = shardInfo{state: item.GetStates()[i], term: item.GetFinalTerms()[i]}
	}
	return nil
}

// countPartitions returns ShardPartitions for each shard. It ignores invalid shards, which Check reports.
func (v *View) countPartitions() []int {
	counts := make([]int, len(v.layout.shards))
	for p := range v.partitions.Values() {
		if int(p.Shard) < len(counts) && !v.InTrash(p) {
			counts[p.Shard]++
		}
	}
	return counts
}

func (v *View) checkLayout() error {
	if len(v.layout.shards) != len(v.shards) || len(v.ShardsIn(ShardActive)) == 0 {
		return fmt.Errorf("layout has %d of %d shards, and %d are active", len(v.layout.shards), len(v.shards), len(v.ShardsIn(ShardActive)))
	}
	for number, count := range v.countPartitions() {
		switch s := v.layout.shards[number]; {
		case s.state < ShardActive || s.state > ShardRetired:
			return fmt.Errorf("shard %d: unknown state %d", number, s.state)
		case s.partitions != count:
			return fmt.Errorf("shard %d: has %d partitions, but the recorded count is %d", number, count, s.partitions)
		case s.state == ShardRetired && (count > 0 || v.shards[number] != nil):
			return fmt.Errorf("shard %d: is retired, but has partitions or replicas", number)
		}
	}
	for slot, number := range v.layout.slots {
		if state := v.ShardState(number); state != ShardActive && state != ShardDraining {
			return fmt.Errorf("slot %d: shard %d is in the state %s", slot, number, state)
		}
	}
	return nil
}
