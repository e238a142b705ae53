package gossip

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/memberlist"
)

// entry is a member with its resolved gossip address.
type entry struct {
	Member
	addr string
	// moved is set while memberlist still has the node's previous address.
	moved bool
}

// addrChange describes a node that has appeared at a new address.
type addrChange struct{ from, to entry }

// table holds the live members. Memberlist's callbacks write to it, and any goroutine may read it. Its methods never
// call memberlist.
type table struct {
	mu         sync.Mutex
	self       Member                // guarded by mu
	meta       []byte                // guarded by mu; encoded self
	members    map[string]entry      // guarded by mu; by memberlist name, without self
	duplicates map[string]entry      // guarded by mu; other nodes with this node's id
	moves      map[string]addrChange // guarded by mu; by memberlist name; not verified yet
	arrivals   map[string]Arrivals   // guarded by mu; by the address of a member
	changed    chan struct{}         // guarded by mu; closed at the next change
}

func newTable(self Member) (*table, error) {
	meta, err := encodeMeta(&self)
	if err != nil {
		return nil, err
	}
	return &table{
		self:       self,
		meta:       meta,
		members:    make(map[string]entry),
		duplicates: make(map[string]entry),
		moves:      make(map[string]addrChange),
		arrivals:   make(map[string]Arrivals),
		changed:    make(chan struct{}),
	}, nil
}

// updateSelf changes this node's own description. It returns false if nothing changed.
func (t *table) updateSelf(change func(*Member)) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	self := t.self
	change(&self)
	if self == t.self {
		return false, nil
	}
	meta, err := encodeMeta(&self)
	if err != nil {
		return false, err
	}
	if withoutFigures(self) != withoutFigures(t.self) {
		t.notifyLocked()
	}
	t.self, t.meta = self, meta
	return true, nil
}

func (t *table) selfMember() Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.self
}

func (t *table) selfMeta() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.meta
}

// check decodes the member that n describes, and returns an error if it must be rejected.
func (t *table) check(n *memberlist.Node) (Member, error) {
	m, err := decodeMember(n.Name, n.Meta)
	if err != nil {
		return Member{}, err
	}
	if len(n.Addr) == 0 || !isIP(n.Addr) {
		return Member{}, fmt.Errorf("%w: node %s has no IP address", errBadMeta, m.NodeID)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return m, checkCluster(&t.self, &m)
}

func (t *table) put(n *memberlist.Node) {
	m, err := t.check(n)
	if err != nil {
		return // NotifyAlive has already rejected it.
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.Name == t.self.name() {
		return
	}
	e := entry{Member: m, addr: nodeAddr(n)}
	old := t.members[n.Name]
	t.members[n.Name] = e
	if m.NodeID == t.self.NodeID {
		t.duplicates[n.Name] = e
	} else if old.addr == e.addr && !old.moved && withoutFigures(old.Member) == withoutFigures(m) {
		return
	}
	t.notifyLocked()
}

// remove removes a failed or departed node, unless it has moved to another address.
func (t *table) remove(n *memberlist.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.duplicates, n.Name)
	delete(t.arrivals, nodeAddr(n))
	if e := t.members[n.Name]; !e.moved || e.addr == nodeAddr(n) {
		delete(t.members, n.Name)
	}
	t.notifyLocked()
}

// conflict records a node that has the name of a known node but a different address.
func (t *table) conflict(existing, other *memberlist.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, err := decodeMember(other.Name, other.Meta)
	if err != nil {
		return
	}
	e := entry{Member: m, addr: nodeAddr(other)}
	if existing.Name == t.self.name() {
		t.duplicates[e.addr] = e
	} else if known := t.members[existing.Name]; known.addr != e.addr {
		t.moves[existing.Name] = addrChange{from: entry{Member: m, addr: nodeAddr(existing)}, to: e}
	}
	t.notifyLocked()
}

// takeMoved returns and clears the moves that have not been verified yet.
func (t *table) takeMoved() []addrChange {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := slices.Collect(maps.Values(t.moves))
	clear(t.moves)
	return out
}

// move records a node's new address and returns true, unless the node has since been removed or already has that
// address.
func (t *table) move(m *addrChange) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	name := m.to.name()
	if e, ok := t.members[name]; !ok || e.addr == m.to.addr {
		return false
	}
	m.to.moved = true
	t.members[name] = m.to
	t.notifyLocked()
	return true
}

// movedAddrs returns the new addresses that memberlist has not adopted yet.
func (t *table) movedAddrs() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var addrs []string
	for _, e := range t.members {
		if e.moved {
			addrs = append(addrs, e.addr)
		}
	}
	return addrs
}

// forgetMoved removes a moved node whose new address does not respond.
func (t *table) forgetMoved(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, e := range t.members {
		if e.moved && e.addr == addr {
			delete(t.members, name)
			t.notifyLocked()
		}
	}
}

// takeDuplicates returns and clears the unverified nodes that have this node's id.
func (t *table) takeDuplicates() []entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := slices.Collect(maps.Values(t.duplicates))
	clear(t.duplicates)
	return out
}

// keepDuplicate schedules another check of a node that has this node's id, if memberlist still considers that node
// alive.
func (t *table) keepDuplicate(e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if current, alive := t.members[e.name()]; alive { // Its address may have changed.
		t.duplicates[e.name()] = current
	}
}

func (t *table) notifyLocked() {
	close(t.changed)
	t.changed = make(chan struct{})
}

func (t *table) watch() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

// entries returns all live members of this cluster except this node.
func (t *table) entries() []entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]entry, 0, len(t.members))
	for _, e := range t.members {
		if checkCluster(&t.self, &e.Member) == nil {
			out = append(out, e)
		}
	}
	return out
}

// member returns the newest live incarnation of a node. It does not allocate, because client requests call it.
func (t *table) member(nodeID string) (m Member, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.self.NodeID == nodeID {
		m, ok = t.self, true
	}
	for _, e := range t.members {
		if e.NodeID == nodeID && e.Incarnation > m.Incarnation && checkCluster(&t.self, &e.Member) == nil {
			m, ok = e.Member, true
		}
	}
	return m, ok
}

// alive returns all live members of this cluster, including this node, sorted by id and incarnation.
func (t *table) alive() []Member {
	entries := t.entries()
	out := make([]Member, 0, len(entries)+1)
	out = append(out, t.selfMember())
	for i := range entries {
		out = append(out, entries[i].Member)
	}
	slices.SortFunc(out, func(a, b Member) int { return strings.Compare(a.name(), b.name()) })
	return out
}
