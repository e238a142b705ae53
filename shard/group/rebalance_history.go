package group

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

const (
	// maxRebalances limits the rebalances that a coordinator remembers for one group.
	maxRebalances = 10
	// maxHistoryGroups limits the groups whose rebalances a coordinator remembers.
	maxHistoryGroups = 1000
)

// Rebalance is a rebalance that a coordinator has seen.
type Rebalance struct {
	Started time.Time
	// Ended is zero while the rebalance is in progress. A rebalance also ends when the next one starts.
	Ended time.Time
	// Epoch is the epoch or generation that the rebalance produces, and Members is the number of members in it.
	Epoch   int32
	Members int
	// Cause is a full sentence.
	Cause string
	// MemberID and ClientHost identify the member that caused the rebalance.
	MemberID, ClientHost string
}

// newRebalance returns a rebalance that starts now. cause is a clause from the log, such as "the member left". Clients
// choose the ids, so they are truncated and made valid UTF-8. The client's reason is removed, because it can name a
// topic that a reader of the history may not describe.
func newRebalance(epoch int32, members int, by Spec, cause string) Rebalance {
	clip := func(s string, n int) string { return strings.Clone(strings.ToValidUTF8(s[:min(len(s), n)], "")) }
	cause = strings.Replace(classic.WithoutReason(cause), "the leader", "the group leader", 1)
	cause = strings.Replace(cause, "the member", "member "+clip(cmp.Or(by.InstanceID, by.ClientID, by.MemberID), 64), 1)
	return Rebalance{
		Started: time.Now(), Epoch: epoch, Members: members, Cause: strings.ToUpper(cause[:1]) + clip(cause[1:], 400) + ".",
		MemberID: clip(by.MemberID, 128), ClientHost: by.ClientHost,
	}
}

// rebalanceHistory holds the last rebalances of the groups that a coordinator serves. It is safe for concurrent use.
type rebalanceHistory struct {
	mu     sync.Mutex
	groups map[string][]Rebalance // oldest first, and never empty
}

// start adds a rebalance, and ends the one that it supersedes. Concurrent commands can return out of order, so r may
// itself be superseded already. In that case start returns false.
func (h *rebalanceHistory) start(name string, r Rebalance) (latest bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.groups[name]
	at := len(list)
	switch {
	case at == 0:
		h.makeRoomLocked()
	case !list[at-1].Ended.IsZero():
	case list[at-1].Epoch > r.Epoch:
		at--
		r.Started, r.Ended = list[at].Started, list[at].Started
	default:
		list[at-1].Ended = r.Started
	}
	latest = at == len(list)
	list = slices.Insert(list, at, r)
	h.groups[name] = slices.Delete(list, 0, max(len(list)-maxRebalances, 0))
	return latest
}

// makeRoomLocked evicts the group whose last rebalance is the oldest, if the history is full.
func (h *rebalanceHistory) makeRoomLocked() {
	if h.groups == nil {
		h.groups = make(map[string][]Rebalance)
	}
	if len(h.groups) < maxHistoryGroups {
		return
	}
	var oldest string
	var started time.Time
	for name, list := range h.groups {
		if last := list[len(list)-1].Started; oldest == "" || last.Before(started) {
			oldest, started = name, last
		}
	}
	delete(h.groups, oldest)
}

// end ends and returns the rebalance in progress. Members can join and leave a classic group during a rebalance, so the
// number of its members is taken from the generation that has been stored. generation is nil for other groups.
func (h *rebalanceHistory) end(name string, generation *classic.State) (Rebalance, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.groups[name]
	if len(list) == 0 {
		return Rebalance{}, false
	}
	last := &list[len(list)-1]
	if !last.Ended.IsZero() || generation != nil && generation.Generation < last.Epoch {
		return Rebalance{}, false
	}
	if last.Ended = time.Now(); generation != nil {
		last.Members = len(generation.Members)
	}
	return *last, true
}

func (h *rebalanceHistory) forget(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.groups, name)
}

func (h *rebalanceHistory) reset() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.groups = nil
}

// RecordEvents makes the coordinator record completed rebalances in log. Call it before the coordinator is used.
func (c *Coordinator) RecordEvents(log *events.Log) { c.events = log }

// recordOutcome updates the history with the result of a command that the registry has accepted.
func (c *Coordinator) recordOutcome(cmd Command, result Result, cause string) {
	completed := result.Completed
	switch r := result.rebalance; {
	case cmd.Delete != nil:
		c.history.forget(cmd.Group)
	case cmd.Classic != nil:
		completed = completed || len(cmd.Classic.Members) == 0
	case r != nil:
		latest := c.history.start(cmd.Group, newRebalance(r.epoch, r.members, r.by, cmp.Or(cause, r.cause)))
		completed = latest && (completed || r.members == 0)
	}
	if !completed {
		return
	}
	if r, ok := c.history.end(cmd.Group, cmd.Classic); ok {
		members := fmt.Sprintf("%d members", r.Members)
		if r.Members <= 1 {
			members = [...]string{"no members", "1 member"}[r.Members]
		}
		c.events.Record(events.Event{
			Kind: events.KindRebalance, Group: cmd.Group, Message: fmt.Sprintf("Group %s rebalanced and now has %s. %s", cmd.Group, members, r.Cause),
		})
	}
}

// recordClassicStart adds a rebalance of a classic group to the history.
func (c *Coordinator) recordClassicStart(name string, s classic.RebalanceStart) {
	by := Spec{MemberID: s.By.ID, InstanceID: s.By.InstanceID, ClientID: s.By.ClientID, ClientHost: s.By.ClientHost}
	c.history.start(name, newRebalance(s.Generation, s.Members, by, s.Cause))
}

// Rebalances returns the last rebalances of a group, newest first. The history starts when this replica becomes the
// leader.
func (c *Coordinator) Rebalances(name string) []Rebalance {
	c.history.mu.Lock()
	list := slices.Clone(c.history.groups[name])
	c.history.mu.Unlock()
	slices.Reverse(list)
	if len(list) > 0 && list[0].Ended.IsZero() && !c.isRebalancing(name) {
		list[0].Ended = list[0].Started // the end was missed, because its command timed out or stored nothing
	}
	return list
}

func (c *Coordinator) isRebalancing(name string) bool {
	_, rebalancing := c.classic.Rebalancing()[name]
	c.log.Read(func(r *Registry) {
		if g := r.groups[name]; g != nil && g.membership.reconciling {
			rebalancing = true
		}
	})
	return rebalancing
}
