package classic

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

var discard = slog.New(slog.DiscardHandler)

// memStore is an in-memory Store.
type memStore struct {
	mu        sync.Mutex
	states    map[string]*State
	err       error         // returned by Ready
	writeGate chan struct{} // if not nil, the next write waits until this channel is closed
}

func (s *memStore) Ready() error { return s.err }

func (s *memStore) SaveClassic(_ context.Context, group string, state *State, _ Tenure) error {
	s.mu.Lock()
	gate := s.writeGate
	s.writeGate = nil
	s.mu.Unlock()
	if gate != nil {
		<-gate
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.states[group] = FromProto(state.Proto())
	return nil
}

func (*memStore) Tenure(string) (Tenure, error) { return Tenure{}, nil }

func (*memStore) PartitionCount([]string) int { return 0 }

func (s *memStore) LoadClassic(group string) *State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.states[group]
}

func (s *memStore) ClassicGroups() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.states))
}

// fixture is a coordinator whose Tick runs periodically.
type fixture struct {
	*Coordinator
	store *memStore
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	s := &memStore{states: make(map[string]*State)}
	return (&fixture{NewCoordinator(s, discard), s}).run(t)
}

// run calls Tick periodically until the test ends.
func (f *fixture) run(t *testing.T) *fixture {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause.For(ctx, 100*time.Millisecond) == nil {
			f.Tick(ctx)
		}
	})
	t.Cleanup(func() { cancel(); wg.Wait() })
	return f
}

func joinRequest(member string) *Join {
	return &Join{
		Group: "g", MemberID: member, ClientID: "c", SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 60_000, ProtocolType: "consumer",
		Protocols: []Protocol{{"range", subscription("t", "none")}, {"sticky", subscription("t", "none")}},
	}
}

// subscription encodes a consumer's subscription to one topic, followed by extra bytes.
func subscription(topic, extra string) []byte {
	return fmt.Appendf([]byte{0, 1, 0, 0, 0, 1, 0, byte(len(topic))}, "%s%s", topic, extra)
}

// joinAll joins members concurrently, and returns their results by member id.
func (f *fixture) joinAll(t *testing.T, joins ...*Join) map[string]JoinResult {
	t.Helper()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := make(map[string]JoinResult)
	for _, j := range joins {
		wg.Go(func() {
			res, err := f.Join(t.Context(), j)
			mu.Lock()
			defer mu.Unlock()
			require.NoError(t, err)
			out[res.MemberID] = res
		})
	}
	wg.Wait()
	return out
}

// joinAsync starts a join, and returns once the member is waiting.
func (f *fixture) joinAsync(t *testing.T, j *Join) <-chan JoinResult {
	t.Helper()
	joined := make(chan JoinResult, 1)
	go func() {
		res, err := f.Join(t.Context(), j)
		assert.NoError(t, err)
		joined <- res
	}()
	synctest.Wait()
	return joined
}

// syncAll syncs all members. The group leader uses each member's id as that member's assignment.
func (f *fixture) syncAll(t *testing.T, joined map[string]JoinResult) {
	t.Helper()
	var wg sync.WaitGroup
	for id, res := range joined {
		wg.Go(func() {
			var assignments map[string][]byte
			if res.Leader == id {
				require.Len(t, res.Members, len(joined))
				assignments = make(map[string][]byte)
				for other := range joined {
					assignments[other] = []byte(other)
				}
			}
			synced, err := f.Sync(t.Context(), "g", MemberRef{MemberID: id, Generation: res.Generation}, assignments)
			require.NoError(t, err)
			require.Equal(t, id, string(synced.Assignment))
		})
	}
	wg.Wait()
}

// The members of a generation join together, and a new member makes all of them rejoin.
func TestRebalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		first := f.joinAll(t, joinRequest(""), joinRequest(""))
		require.Len(t, first, 2)
		f.syncAll(t, first)
		third := f.joinAsync(t, joinRequest(""))
		var rejoins []*Join
		for id, res := range first {
			require.Equal(t, int32(1), res.Generation)
			require.ErrorIs(t, f.Heartbeat("g", MemberRef{MemberID: id, Generation: 1}), ErrRebalancing)
			rejoins = append(rejoins, joinRequest(id))
		}
		second := f.joinAll(t, rejoins...)
		res := <-third
		second[res.MemberID] = res
		for _, res := range second {
			require.Equal(t, int32(2), res.Generation)
		}
		f.syncAll(t, second)
		require.ErrorIs(t, f.Heartbeat("g", MemberRef{MemberID: res.MemberID, Generation: 1}), ErrIllegalGeneration)
		require.NoError(t, f.Heartbeat("g", MemberRef{MemberID: res.MemberID, Generation: 2}))
	})
}

// Another node takes over the group without a rebalance.
func TestFailoverWithoutRebalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		joined := f.joinAll(t, joinRequest(""), joinRequest(""))
		f.syncAll(t, joined)
		next := (&fixture{NewCoordinator(f.store, discard), f.store}).run(t)
		next.Start()
		f.Stop()
		for id := range joined {
			by := MemberRef{MemberID: id, Generation: 1}
			require.NoError(t, next.Heartbeat("g", by))
			require.NoError(t, next.CheckCommit("g", by))
			synced, err := next.Sync(t.Context(), "g", by, nil)
			require.NoError(t, err)
			require.Equal(t, id, string(synced.Assignment))
		}
		f.store.err = errors.New("another replica leads")
		require.Error(t, f.Heartbeat("g", MemberRef{}))
	})
}

// ExpireSessions applies the session timeout exactly, even if Tick does not run.
func TestExpireSessionsBetweenTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, j := newFixture(t), joinRequest("")
		first.syncAll(t, first.joinAll(t, j))
		s := &memStore{states: map[string]*State{"g": first.store.LoadClassic("g")}}
		f := NewCoordinator(s, discard)
		f.Start()
		require.NoError(t, pause.For(t.Context(), time.Duration(j.SessionTimeoutMs)*time.Millisecond))
		require.NoError(t, f.ExpireSessions(t.Context(), "g"))
		require.Len(t, s.LoadClassic("g").Members, 1)
		require.NoError(t, pause.For(t.Context(), time.Millisecond))
		require.NoError(t, f.ExpireSessions(t.Context(), "g"))
		require.Empty(t, s.LoadClassic("g").Members)
	})
}

// A member that stops sending heartbeats is removed, and the others rejoin.
func TestUnresponsiveMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		joined := f.joinAll(t, joinRequest(""), joinRequest(""))
		f.syncAll(t, joined)
		ids := slices.Sorted(maps.Keys(joined))
		start := time.Now()
		for f.Heartbeat("g", MemberRef{MemberID: ids[0], Generation: 1}) == nil {
			require.NoError(t, pause.For(t.Context(), time.Second))
		}
		require.InDelta(t, 10, time.Since(start).Seconds(), 1.5)
		remaining := f.joinAll(t, joinRequest(ids[0]))
		f.syncAll(t, remaining)
		require.ErrorIs(t, f.Heartbeat("g", MemberRef{MemberID: ids[1], Generation: 1}), ErrUnknownMember)
	})
}

// A restarted static member immediately gets its assignment back, under a new member id.
func TestStaticMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		static := joinRequest("")
		static.InstanceID, static.SupportsSkipAssignment = "i", true
		joined := f.joinAll(t, static, joinRequest(""))
		f.syncAll(t, joined)
		static.Protocols = []Protocol{{"range", subscription("t", "no partitions any more")}}
		res, err := f.Join(t.Context(), static)
		require.NoError(t, err)
		require.Equal(t, int32(1), res.Generation)
		require.NotContains(t, joined, res.MemberID)
		by := MemberRef{MemberID: res.MemberID, InstanceID: "i", Generation: 1}
		synced, err := f.Sync(t.Context(), "g", by, nil)
		require.NoError(t, err)
		require.NotEmpty(t, synced.Assignment)
		for id := range joined {
			_, err := f.Sync(t.Context(), "g", MemberRef{MemberID: id, InstanceID: "i", Generation: 1}, nil)
			require.ErrorIs(t, err, ErrFencedInstance)
		}
		require.Equal(t, res.MemberID, f.store.states["g"].Members[slices.IndexFunc(f.store.states["g"].Members, func(m Member) bool {
			return m.InstanceID == "i"
		})].ID, "the new member id must be persisted")
	})
}

// A static member that restarts with a different subscription triggers a rebalance.
func TestStaticMemberResubscribes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		static := joinRequest("")
		static.InstanceID = "i"
		f.syncAll(t, f.joinAll(t, static))
		static.Protocols = []Protocol{{"range", subscription("u", "")}}
		f.syncAll(t, f.joinAll(t, static))
		require.Equal(t, int32(2), f.store.LoadClassic("g").Generation)
	})
}

// A join while an assignment is being persisted triggers another rebalance, and the newer assignment is persisted last.
func TestJoinWhileSavingAssignment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		first := f.joinAll(t, joinRequest(""))
		release := f.store.hold()
		var id string
		var stale sync.WaitGroup
		defer stale.Wait() // the end of the test would otherwise cancel the request before it has returned
		for member, res := range first {
			id = member
			stale.Go(func() {
				_, err := f.Sync(t.Context(), "g", MemberRef{MemberID: member, Generation: res.Generation}, nil)
				assert.ErrorIs(t, err, ErrRebalancing)
			})
		}
		synctest.Wait()
		joined := f.joinAsync(t, joinRequest(""))
		second := f.joinAll(t, joinRequest(id))
		other := <-joined
		second[other.MemberID] = other
		go func() {
			assert.NoError(t, pause.For(t.Context(), time.Second))
			release()
		}()
		f.syncAll(t, second)
		require.Equal(t, int32(2), f.store.LoadClassic("g").Generation)
		require.Len(t, f.store.LoadClassic("g").Members, 2)
	})
}

// hold makes the next write wait until the returned function is called.
func (s *memStore) hold() (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	gate := make(chan struct{})
	s.writeGate = gate
	return func() { close(gate) }
}

// If two static members restart concurrently, both new member ids are persisted, even if the first write is slow.
func TestStaticMembersRestartConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		static := []*Join{joinRequest(""), joinRequest("")}
		for i, j := range static {
			j.InstanceID = fmt.Sprint(i)
		}
		f.syncAll(t, f.joinAll(t, static...))
		release := f.store.hold()
		var waiting []<-chan JoinResult
		for _, j := range static {
			waiting = append(waiting, f.joinAsync(t, j))
		}
		release()
		rejoined := []JoinResult{<-waiting[0], <-waiting[1]}
		next := NewCoordinator(f.store, discard)
		for _, res := range rejoined {
			require.NoError(t, next.Heartbeat("g", MemberRef{MemberID: res.MemberID, Generation: 1}))
		}
	})
}

// A member that joins while the empty group is being persisted does not wait for the removed members.
func TestJoinWhileSavingEmptyGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.syncAll(t, f.joinAll(t, joinRequest("")))
		release := f.store.hold()
		require.NoError(t, pause.For(t.Context(), 11*time.Second)) // longer than the session timeout
		start := time.Now()
		joined := f.joinAsync(t, joinRequest(""))
		release()
		res := <-joined
		f.syncAll(t, map[string]JoinResult{res.MemberID: res})
		require.Less(t, time.Since(start), 2*time.Second)
		require.Len(t, f.store.LoadClassic("g").Members, 1)
	})
}

func TestRejectedJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		withoutID := joinRequest("")
		withoutID.RequireMemberID = true
		res, err := f.Join(t.Context(), withoutID)
		require.ErrorIs(t, err, ErrMemberIDRequired)
		f.syncAll(t, f.joinAll(t, joinRequest(res.MemberID)))
		_, err = f.Join(t.Context(), joinRequest("unknown"))
		require.ErrorIs(t, err, ErrUnknownMember)
		other := joinRequest("")
		other.Protocols = []Protocol{{"none of them", nil}}
		_, err = f.Join(t.Context(), other)
		require.ErrorIs(t, err, ErrInconsistentProtocol)
		other.Protocols = []Protocol{{"range", make([]byte, maxBytes)}}
		_, err = f.Join(t.Context(), other)
		require.ErrorIs(t, err, ErrTooLarge)
		require.ErrorIs(t, f.CheckCommit("g", MemberRef{Generation: -1}), ErrUnknownMember, "only members may commit while the group has members")
		require.NoError(t, f.Leave(t.Context(), "g", MemberRef{MemberID: res.MemberID}))
		require.NoError(t, f.CheckCommit("g", MemberRef{Generation: -1}))
		require.Empty(t, f.store.states["g"].Members)
	})
}

func TestAssigned(t *testing.T) {
	m := Member{Assignment: []byte("\x00\x01\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x05\xff\xff\xff\xff")}
	require.Equal(t, []TopicPartitions{{"t", []int32{0, 5}}}, m.Assigned())
	for n := range m.Assignment {
		require.NotPanics(t, func() { (&Member{Assignment: m.Assignment[:n]}).Assigned() }, fmt.Sprint(n))
	}
}

func TestJoinWithDuplicateProtocol(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		duplicateJoin := joinRequest("")
		duplicateJoin.Protocols = []Protocol{{"sticky", nil}, {"sticky", nil}}
		for _, res := range newFixture(t).joinAll(t, duplicateJoin, joinRequest("")) {
			require.Equal(t, "sticky", res.Protocol)
		}
	})
}
