package sharemembers

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/slots"
)

const (
	maxGroupMembers = 1000
	maxShardMembers = 10_000
	// maxShardBytes limits the memory of the members' names, subscriptions and assignments.
	maxShardBytes = 64 << 20
	// maxTrackedGroups is twice the limit on share groups, because a creation may fail after Prepare.
	maxTrackedGroups = 20_000

	// rediscoveryTime is how long a member may need to find a new coordinator after a heartbeat has failed.
	rediscoveryTime = 2 * time.Second
	// maxAdoptionWait keeps a reset or a deletion within the default timeouts of clients.
	maxAdoptionWait = 15 * time.Second
	// creationTime is how long a group is remembered although the metadata does not have it.
	creationTime = time.Minute
)

var (
	// ErrUnknownMember tells a member to rejoin with epoch 0.
	ErrUnknownMember = reason.Sentinel(reason.UnknownMember, "the share group has no such member")
	// ErrFencedEpoch tells a member to drop its assignment and rejoin with epoch 0.
	ErrFencedEpoch = reason.Sentinel(reason.FencedMemberEpoch, "the member's epoch is neither its current nor its previous one")
)

// Table holds the members of the share groups that one shard coordinates. The zero value is ready for use, and it is safe
// for concurrent use.
type Table struct {
	mu     sync.Mutex
	groups map[string]*group
	// takenOver is when this coordinator became responsible for each slot.
	takenOver      [fsm.GroupSlots]time.Time
	members, bytes int
}

type group struct {
	// epoch is the last epoch that was given to a member.
	epoch   int32
	members map[string]*member
	// subscribers has the sorted ids of the members of each topic.
	subscribers map[string][]string
	// prepared is set if the group was created under this coordinator, so that no other coordinator has had members.
	prepared time.Time
}

// Reset forgets the groups of some slots, because the coordinator has taken them over or lost them.
func (t *Table) Reset(set *slots.Set) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, g := range t.groups {
		if set.Has(name) {
			for _, m := range g.members {
				t.removeLocked(g, m)
			}
			delete(t.groups, name)
		}
	}
	now := time.Now()
	for _, slot := range set.Slots() {
		t.takenOver[slot] = now
	}
}

// Prepare notes that a group does not exist and is about to be created.
func (t *Table) Prepare(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.groups) < maxTrackedGroups {
		t.groupLocked(name).prepared = time.Now()
	}
}

// Knows reports whether a group has been prepared or joined here.
func (t *Table) Knows(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.groups[name] != nil
}

func (t *Table) groupLocked(name string) *group {
	if t.groups == nil {
		t.groups = make(map[string]*group)
	}
	if t.groups[name] == nil {
		t.groups[name] = &group{epoch: firstEpoch, members: make(map[string]*member), subscribers: make(map[string][]string)}
	}
	return t.groups[name]
}

func (t *Table) memberLocked(name, id string) *member {
	if g := t.groups[name]; g != nil {
		return g.members[id]
	}
	return nil
}

// Topics returns the subscription of a member. The caller must not modify it.
func (t *Table) Topics(name, id string) ([]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.memberLocked(name, id)
	if m == nil {
		return nil, ErrUnknownMember
	}
	return m.Topics, nil
}

// Leave removes a member. It succeeds for an unknown one, which may have been a member at the previous coordinator.
func (t *Table) Leave(name, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m := t.memberLocked(name, id); m != nil {
		t.removeLocked(t.groups[name], m)
	}
}

func (t *Table) removeLocked(g *group, m *member) {
	g.subscribe(m, nil)
	delete(g.members, m.ID)
	t.members--
	t.bytes -= m.bytes
}

// Expire removes the members whose sessions have ended, and the groups that were deleted. It returns the ids of those
// members by their group.
func (t *Table) Expire(view func() *fsm.View) (expired map[string][]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.groups) == 0 {
		return nil
	}
	v, now := view(), time.Now()
	expired = make(map[string][]string)
	for name, g := range t.groups {
		for id, m := range g.members {
			if now.After(m.deadline) {
				t.removeLocked(g, m)
				expired[name] = append(expired[name], id)
			}
		}
		if _, exists := v.ShareGroup(name); !exists && len(g.members) == 0 && now.Sub(g.prepared) > creationTime {
			delete(t.groups, name)
		}
	}
	return expired
}

// Description lists the members of a group, sorted by id. The caller must not modify the slices of a member.
type Description struct {
	Epoch   int32
	Members []Member
	// IncompleteFor is the time until the members of the previous coordinator must have sent a heartbeat to this one.
	IncompleteFor time.Duration
}

// Describe returns the members of a group, which need not exist.
func (t *Table) Describe(view *fsm.View, name string) Description {
	wait := min(groupconfig.ShareOf(view.GroupConfig(name)).Heartbeat+rediscoveryTime, maxAdoptionWait)
	t.mu.Lock()
	defer t.mu.Unlock()
	d := Description{Epoch: firstEpoch}
	g := t.groups[name]
	if g == nil || g.prepared.IsZero() {
		d.IncompleteFor = max(wait-time.Since(t.takenOver[fsm.SlotOf(name)]), 0)
	}
	if g != nil {
		d.Epoch = g.epoch
		for _, id := range slices.Sorted(maps.Keys(g.members)) {
			d.Members = append(d.Members, g.members[id].Member)
		}
	}
	return d
}
