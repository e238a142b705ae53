package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Some clients, such as Flink, take a new transactional id for every transaction. A shard that is nearly full therefore
// evicts idle ids before their retention ends. The leader chooses them, because only it knows which producers are
// connected, and logs an OpEvict for each.

const (
	// The leader starts to evict when the weight of the ids exceeds evictAbove, and stops at evictDownTo. The gap spreads
	// the cost of choosing the ids over many new ones.
	evictAbove  = MaxIDs - MaxIDs/100
	evictDownTo = MaxIDs - 4*MaxIDs/100
	// newIDReserve is the weight of the newest disposable ids that are treated as reused, because their producers may
	// not have had the time for a second transaction.
	newIDReserve = MaxIDs / 10
)

// disposable reports whether the id was generated, or has had only one producer and at most one transaction. Such an id
// has fenced nobody.
func (s *State) disposable() bool {
	first := Name{Producer: Producer{ID: s.Producer.ID}}
	_, generated := GroupOf(s.ID)
	return generated || s.Name == first && s.Last.Cause == 0 || s.Last.Name == first && s.Last.Cause == CauseClient && s.Last.Next == s.Producer
}

// evict deletes an idle id, but keeps its earlier producers fenced.
func (r *Registry) evict(s *State) {
	if !s.disposable() {
		r.fencedBelow = max(r.fencedBelow, s.Producer.ID+1, s.Previous.ID+1, s.Last.Producer.ID+1)
	}
	r.remove(s)
}

// mayBeFenced reports whether the command's producer may have been fenced by an id that was evicted since. If such a
// producer could initialize the id again, it would fence its own successor.
func (r *Registry) mayBeFenced(c *Command) bool {
	_, generated := GroupOf(c.ID)
	return !generated && c.Producer.ID >= 0 && c.Producer.ID < r.fencedBelow
}

// initNew executes an OpInit for an id that does not exist. It evicts other ids if new ones arrive faster than the
// leader's periodic check frees capacity.
func (c *Coordinator) initNew(ctx context.Context, t *term, cmd *Command, propose func(context.Context, *Command) (Outcome, error)) (Result, error) {
	for {
		result, err := c.execute(ctx, t, cmd, &State{}, propose)
		if !errors.Is(err, ErrTooManyIDs) || !c.evictIdle(ctx, t) {
			return result, err
		}
	}
}

// evictIdle evicts idle ids if the shard is nearly full. It reports whether a rejected id is worth another attempt.
func (c *Coordinator) evictIdle(ctx context.Context, t *term) bool {
	if c.cfg.FeatureLevel() < fsm.FeatureLevelSafeguards {
		return false
	}
	select {
	case t.evicting <- struct{}{}:
		defer func() { <-t.evicting }()
	case <-ctx.Done():
		return false
	}
	var weight int
	var idle []idleID
	c.log.Read(func(r *Registry) {
		if weight = r.weight; weight > evictAbove {
			idle = r.idleIDs(clustertime.Now().UnixMilli())
		}
	})
	if weight <= evictAbove {
		return true
	}
	custody := slots.Source{State: new(c.slotTable())} // hashing the ids takes too long to do it within Read
	idle = slices.DeleteFunc(idle, func(s idleID) bool { return custody.Check(RoutingKey(s.id)) != nil })
	evicted := c.proposeAll(ctx, t, evictionCommands(idle, c.pins.snapshot(), weight-evictDownTo))
	c.cfg.OnEvicted(evicted)
	return evicted > 0
}

// idleID is a candidate for eviction.
type idleID struct {
	id     string
	usedMs int64
	// cost is the idle time multiplied by the weight, so that a few long ids do not displace many short ones.
	cost       int64
	disposable bool
}

func (r *Registry) idleIDs(nowMs int64) []idleID {
	idle := make([]idleID, 0, len(r.ids)-len(r.active))
	for id, s := range r.ids {
		if !s.active() {
			idle = append(idle, idleID{id: id, usedMs: s.UsedMs, cost: max(nowMs-s.UsedMs, 1) * int64(Weight(id)), disposable: s.disposable()})
		}
	}
	return idle
}

// evictionCommands returns the commands that free the given weight. It takes disposable ids first, then reused ones, and
// pinned ones last. Within each class, it starts with the highest cost.
func evictionCommands(idle []idleID, pinned map[string]int, weight int) (commands []Command) {
	slices.SortFunc(idle, func(a, b idleID) int {
		if a.cost != b.cost {
			return cmp.Compare(a.cost, b.cost)
		}
		return strings.Compare(a.id, b.id)
	})
	var disposable, reused, connected []*idleID
	reserve := newIDReserve
	for i := range idle {
		switch s := &idle[i]; {
		case pinned[s.id] > 0:
			connected = append(connected, s)
		case !s.disposable:
			reused = append(reused, s)
		case reserve > 0:
			reused, reserve = append(reused, s), reserve-Weight(s.id)
		default:
			disposable = append(disposable, s)
		}
	}
	for _, s := range slices.Backward(slices.Concat(connected, reused, disposable)) {
		if weight <= 0 {
			break
		}
		commands, weight = append(commands, Command{Op: OpEvict, Ref: Ref{ID: s.id}, UsedMs: s.usedMs}), weight-Weight(s.id)
	}
	return commands
}
