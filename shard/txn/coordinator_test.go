package txn

import (
	"context"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// memoryLog applies commands immediately, and delivers markers unless it is blocked.
type memoryLog struct {
	mu        sync.Mutex
	registry  *Registry
	entries   int
	blocked   chan struct{}
	delivered []Marker
}

func (*memoryLog) Ready() error { return nil }

func (l *memoryLog) Read(f func(*Registry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.registry)
}

func (l *memoryLog) Propose(_ context.Context, c *Command) (Outcome, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries++
	return l.registry.Apply(time.Now().UnixMilli(), c, func() error { return nil }), nil
}

func (l *memoryLog) Deliver(ctx context.Context, m Marker) error {
	l.mu.Lock()
	blocked := l.blocked
	l.mu.Unlock()
	if blocked != nil {
		select {
		case <-blocked:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delivered = append(l.delivered, m)
	return nil
}

func (l *memoryLog) counts() (entries, delivered int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries, len(l.delivered)
}

// block delays deliveries until the returned function is called.
func (l *memoryLog) block() (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	blocked := make(chan struct{})
	l.blocked = blocked
	return func() { close(blocked) }
}

// testLeader is a coordinator on the virtual clock, with one initialized producer.
type testLeader struct {
	*Coordinator
	*memoryLog
	t        *testing.T
	producer Producer
	origin   Origin
	stop     func()
	level    atomic.Uint32
	evicted  atomic.Int64
}

func withLeader(t *testing.T, test func(*testLeader)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &testLeader{memoryLog: &memoryLog{registry: NewRegistry()}, t: t, stop: func() {}}
		l.level.Store(fsm.FeatureLevel)
		l.Coordinator = NewCoordinator(l.memoryLog, Config{
			FeatureLevel: l.level.Load, OnEvicted: func(n int) { l.evicted.Add(int64(n)) }, Logger: slog.New(slog.DiscardHandler),
		})
		l.elect()
		defer func() { l.stop() }()
		init := command(OpInit, NoProducer)
		init.NewProducerID = 100
		res, err := l.Do(t.Context(), init)
		require.NoError(t, err)
		l.producer = res.Producer
		test(l)
	})
}

// advance moves the virtual clock.
func (l *testLeader) advance(d time.Duration) { require.NoError(l.t, pause.For(l.t.Context(), d)) }

// elect ends the current term and starts a new one.
func (l *testLeader) elect() {
	l.stop()
	ctx, cancel := context.WithCancel(l.t.Context())
	var wg sync.WaitGroup
	wg.Go(l.Lead(ctx))
	l.stop = func() { cancel(); wg.Wait() }
}

// connect switches to a new connection and returns the previous one.
func (l *testLeader) connect() Origin {
	l.advance(time.Millisecond)
	previous := l.origin
	l.origin = Origin{Conn: previous.Conn + 1, SentAfter: time.Now()}
	return previous
}

func (l *testLeader) do(op Op, commit bool, ids ...uint64) error {
	c := command(op, l.producer)
	c.Commit, c.Participants, c.Origin = commit, partitions(ids...), l.origin
	_, err := l.Do(l.t.Context(), c)
	return err
}

func (l *testLeader) ref() Ref { return Ref{ID: testID, Name: Name{Producer: l.producer}} }

func (l *testLeader) state() State {
	synctest.Wait()
	var s State
	l.Read(func(r *Registry) { s, _ = r.Get(testID) })
	return s
}

func TestEnlistWaitsForThePreviousMarker(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		release := l.block()
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		require.NoError(l.t, l.do(OpEnd, true), "the response must not wait for the markers")
		require.NoError(l.t, l.do(OpEnlist, false, 2), "this partition has no earlier part")

		start := time.Now()
		require.ErrorIs(l.t, l.do(OpEnlist, false, 1), ErrConcurrent)
		require.ErrorIs(l.t, l.do(OpVerify, false, 1), ErrConcurrent)
		require.Equal(l.t, 2*HoldTimeout, time.Since(start))

		time.AfterFunc(time.Second, release)
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		require.Equal(l.t, 2*HoldTimeout+time.Second, time.Since(start))
		require.ErrorIs(l.t, l.do(OpVerify, false, 3), ErrNotEnlisted)
	})
}

func TestBackToBackTransactionsTakeTwoEntries(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		for range 10 {
			require.NoError(l.t, l.do(OpEnlist, false, 1))
			require.NoError(l.t, l.do(OpEnlist, false, 1))
			require.NoError(l.t, l.do(OpVerify, false, 1))
			require.NoError(l.t, l.do(OpEnd, true))
		}
		synctest.Wait()
		entries, delivered := l.counts()
		require.LessOrEqual(l.t, entries, 1+20+1, "only the first tick may add an entry")
		require.Equal(l.t, 10, delivered)

		l.advance(3 * tickInterval)
		require.Empty(l.t, l.state().Undelivered)
		require.Empty(l.t, l.term.Load().finishedDeliveries())
	})
}

func TestNewLeaderDeliversMarkers(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		release := l.block()
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		require.NoError(l.t, l.do(OpEnd, true))
		l.advance(time.Hour)
		require.Len(l.t, l.state().Undelivered, 1)
		l.stop()
		require.ErrorIs(l.t, l.do(OpEnd, true), ErrNotReady)
		release()
		l.elect()
		synctest.Wait()
		require.Equal(l.t, []Marker{{Ref: Ref{ID: testID, Name: Name{Producer: l.producer}}, Commit: true, Participants: partitions(1)}}, l.delivered)
	})
}

func TestTimeoutIgnoresFrequentLeaderChanges(t *testing.T) {
	for name, c := range map[string]struct{ electEvery, abortAt time.Duration }{
		"stable leader":    {electEvery: time.Hour, abortAt: time.Minute},
		"one late change":  {electEvery: 58 * time.Second, abortAt: 58*time.Second + failoverGrace},
		"frequent changes": {electEvery: 3 * time.Second, abortAt: time.Minute + failoverGrace},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *testLeader) {
				require.NoError(l.t, l.do(OpEnlist, false, 1))
				start := time.Now()
				for l.state().Open {
					require.Less(l.t, time.Since(start), c.abortAt)
					l.advance(time.Second)
					if time.Since(start)%c.electEvery == 0 {
						l.elect()
					}
				}
				require.Equal(l.t, c.abortAt, time.Since(start))
				_, delivered := l.counts()
				require.Equal(l.t, 1, delivered)
			})
		})
	}
}

func TestIdleIDsExpire(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		generated := command(OpInit, NoProducer)
		generated.ID, generated.NewProducerID = GenerateID("g"), 101
		_, err := l.Do(l.t.Context(), generated)
		require.NoError(l.t, err)
		for _, step := range []struct {
			idle time.Duration
			left int
		}{{generatedIDRetention - 3*expiryInterval, 2}, {expiryInterval, 1}, {DefaultIDRetention, 0}} {
			l.stop()
			l.advance(step.idle)
			l.elect()
			l.advance(2 * expiryInterval)
			states, err := l.List(false)
			require.NoError(l.t, err)
			require.Len(l.t, states, step.left)
		}
	})
}

func TestIDUsedInTheFutureExpires(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		generated := command(OpInit, NoProducer)
		generated.ID, generated.NewProducerID = GenerateID("g"), 101
		l.Read(func(r *Registry) { r.Apply(time.Now().AddDate(1, 0, 0).UnixMilli(), &generated, nil) })
		for _, step := range []struct {
			idle time.Duration
			left int
		}{{generatedIDRetention, 2}, {3 * expiryInterval, 1}} {
			l.advance(step.idle)
			states, err := l.List(false)
			require.NoError(l.t, err)
			require.Len(l.t, states, step.left)
		}
	})
}

// A delayed EndTxn would commit the transaction that the client is about to abort (KAFKA-17754).
func TestConnectionRuleRejectsDelayedRequests(t *testing.T) {
	for name, between := range map[string]func(*testLeader){
		"same leader": func(*testLeader) {},
		"new leader":  (*testLeader).elect,
		"forgotten connection": func(l *testLeader) {
			for i := range 2 * recentIDs {
				l.connections.takeOver(strconv.Itoa(i), l.producer, l.origin)
			}
			_, remembered := l.connections.last.get(testID)
			require.False(l.t, remembered)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *testLeader) {
				l.connect()
				require.NoError(l.t, l.do(OpEnlist, false, 1))
				abandoned := l.connect()
				require.NoError(l.t, l.do(OpEnd, true))
				require.NoError(l.t, l.do(OpEnlist, false, 1))
				between(l)

				live := l.origin
				l.origin = abandoned
				require.ErrorIs(l.t, l.do(OpEnd, true), ErrStaleConnection)
				require.True(l.t, l.state().Open)
				l.origin = live
				l.connect()
				require.NoError(l.t, l.do(OpEnd, false))
				require.NoError(l.t, l.do(OpEnd, false))
			})
		})
	}
}

func TestZombieDoesNotTakeOverTheConnection(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		l.connect()
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		live := l.connect()
		l.producer.Epoch--
		require.ErrorIs(l.t, l.do(OpEnd, true), ErrFenced)
		l.producer.Epoch++
		l.origin = live
		require.NoError(l.t, l.do(OpEnd, true))
	})
}
