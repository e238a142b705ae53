package group

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// simClient is a simulated member. It owns its assigned partitions, plus any revoked ones until it releases them.
type simClient struct {
	spec     Spec
	sequence int64 // sequence of the request that awaits a response
	epoch    int32
	owned    []uint64
	revoked  []uint64
}

// simulation runs a group and its clients with heartbeats that are delayed, duplicated or lost.
type simulation struct {
	t       *rapid.T
	group   *Group
	topics  map[string][]uint64
	clients []*simClient
	sent    []Heartbeat
}

func (s *simulation) currentTopics(spec Spec) map[string][]uint64 {
	topics := make(map[string][]uint64)
	for _, t := range slices.Concat(spec.Topics, s.group.Topics()) {
		if ids, ok := s.topics[t]; ok {
			topics[t] = ids
		}
	}
	return topics
}

func (s *simulation) send(c *simClient) Heartbeat {
	c.sequence++
	h := Heartbeat{Spec: c.spec, Sequence: c.sequence, Epoch: c.epoch, Owned: slices.Clone(c.owned)}
	s.sent = append(s.sent, h)
	return h
}

// deliver applies a heartbeat. If respond is set and the client is still waiting, it also delivers the response.
func (s *simulation) deliver(h Heartbeat, respond bool) {
	h.Topics = s.currentTopics(h.Spec)
	unchanged, ok := s.group.CheckUnchanged(h)
	result, err := unchanged, error(nil)
	if ok {
		// Applying the heartbeat must give the same result and change nothing.
		before := fmt.Sprint(s.group.State())
		copied, restoreErr := Restore(s.group.State())
		if restoreErr != nil {
			s.t.Fatal(restoreErr)
		}
		applied, applyErr := copied.Heartbeat(h)
		if applyErr != nil || !slices.Equal(applied.Assigned, result.Assigned) || applied.Epoch != result.Epoch {
			s.t.Fatalf("CheckUnchanged returned %v, but Heartbeat returned %v, %v", result, applied, applyErr)
		}
		after := copied.State()
		for i := range after.Members {
			after.Members[i].Sequence = s.group.State().Members[i].Sequence
		}
		if fmt.Sprint(after) != before {
			s.t.Fatalf("CheckUnchanged returned true, but the state changed:\n%s\n%v", before, after)
		}
	} else {
		result, err = s.group.Heartbeat(h)
	}
	for _, c := range s.clients {
		if !respond || c.spec.MemberID != h.Spec.MemberID || c.sequence != h.Sequence {
			continue
		}
		if err != nil {
			c.epoch, c.owned, c.revoked = 0, nil, nil
			continue
		}
		c.epoch = result.Epoch
		c.revoked = without(c.owned, result.Assigned)
		c.owned = append(c.owned, without(result.Assigned, c.owned)...)
		slices.Sort(c.owned)
		c.sequence++ // ignore duplicates of this response
	}
}

func (s *simulation) step() {
	pick := func(name string, n int) int { return rapid.IntRange(0, n-1).Draw(s.t, name) }
	c := s.clients[pick("client", len(s.clients))]
	switch pick("what", 8) {
	case 0, 1:
		s.deliver(s.send(c), true)
	case 2:
		s.send(c)
	case 3:
		if len(s.sent) > 0 {
			s.deliver(s.sent[pick("late", len(s.sent))], rapid.Bool().Draw(s.t, "responded"))
		}
	case 4, 5:
		c.owned, c.revoked = without(c.owned, c.revoked), nil
	case 6: // the session expires on both the client and the coordinator
		c.owned, c.revoked = nil, nil
		_, _ = s.group.Leave(c.spec.MemberID, -1, false) // the client may not be a member
	case 7:
		topic := fmt.Sprintf("t%d", pick("topic", 3))
		var ids []uint64
		for i := range pick("partitions", 6) {
			ids = append(ids, uint64(int(topic[1]-'0')*100+i))
		}
		s.topics[topic] = ids
	}
}

// check fails if two clients own the same partition.
func (s *simulation) check() {
	owner := make(map[uint64]string)
	for _, c := range s.clients {
		for _, id := range c.owned {
			if other := owner[id]; other != "" {
				s.t.Fatalf("partition id %d is owned by %s and %s\n%+v", id, other, c.spec.MemberID, s.group.State())
			}
			owner[id] = c.spec.MemberID
		}
	}
}

// converge sends heartbeats from all clients until the group is stable, and checks that every partition is assigned.
func (s *simulation) converge() {
	for range 6 {
		for _, c := range s.clients {
			s.deliver(s.send(c), true)
			c.owned, c.revoked = without(c.owned, c.revoked), nil
			s.check()
		}
	}
	want := 0
	for _, t := range s.group.Topics() {
		want += len(s.topics[t])
	}
	got := 0
	for _, m := range s.group.State().Members {
		if m.Epoch != s.group.Epoch() || !slices.Equal(m.Assigned, m.Target) || len(m.Revoking) > 0 {
			s.t.Fatalf("member has not converged: %+v", m)
		}
		got += len(m.Assigned)
	}
	if got != want || s.group.reconciling {
		s.t.Fatalf("%d of %d partitions are assigned; reconciling: %v", got, want, s.group.reconciling)
	}
}

// No partition ever has two owners, even if heartbeats are delayed, duplicated or lost. Once the faults stop, every
// partition has an owner.
func TestNoPartitionHasTwoOwners(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := &simulation{t: rt, group: &Group{}, topics: map[string][]uint64{"t0": {0, 1, 2, 3}, "t1": {100, 101}}}
		for i := range rapid.IntRange(1, 5).Draw(rt, "clients") {
			topics := [][]string{{"t0"}, {"t0", "t1"}, {"t1", "t2"}}[rapid.IntRange(0, 2).Draw(rt, "topics")]
			s.clients = append(s.clients, &simClient{spec: Spec{MemberID: fmt.Sprintf("m%d", i), Topics: topics}})
		}
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			s.step()
			s.check()
		}
		s.converge()
	})
}
