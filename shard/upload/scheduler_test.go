package upload

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	modelTick = 20 * time.Millisecond
	// A model's amounts are in objects of objectBytes, and its rates in objects per second.
	objectBytes = 1 << 20
	usualCommit = 5 * time.Millisecond
)

// model is a node whose shards upload over one link, and which commits one entry in each tick.
type model struct {
	linkRate, connectionRate, inflow float64
	// commitTime returns how long a commit takes while the given number of uploads are sending.
	commitTime func(sending int) time.Duration

	s              *Scheduler
	t              *testing.T
	shards         [][]*modelUpload // the unfinished uploads of each shard, oldest first
	unqueued       float64
	uploaded, turn int
	hangs          bool
}

type modelUpload struct {
	sending    atomic.Bool
	left       float64
	sent, done chan struct{}
}

// runModel runs test after the scheduler has seen ten quiet seconds.
func runModel(t *testing.T, shards int, m model, test func(*testing.T, *model)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m.s, m.t, m.shards = NewScheduler(0, nil), t, make([][]*modelUpload, shards)
		m.run(10 * time.Second)
		test(t, &m)
	})
}

// slowAbove models a link that is full with more than the given number of connections.
func slowAbove(connections int) func(int) time.Duration {
	return func(sending int) time.Duration {
		return usualCommit + time.Duration(max(sending-connections, 0))*100*time.Millisecond
	}
}

// run returns the share of the time for each number of uploads that were sending.
func (m *model) run(d time.Duration) map[int]float64 {
	shares := make(map[int]float64)
	for range d / modelTick {
		m.unqueued += m.inflow * modelTick.Seconds()
		sending := m.advance()
		shares[sending] += float64(modelTick) / float64(d)
		m.s.ObserveCommit(int(m.inflow*modelTick.Seconds()*objectBytes), m.commitTime(sending))
		require.NoError(m.t, pause.For(m.t.Context(), modelTick))
		synctest.Wait()
	}
	return shares
}

func (m *model) advance() int {
	var sending []*modelUpload
	for range m.shards {
		if m.unqueued < 1 {
			break
		}
		if m.turn = (m.turn + 1) % len(m.shards); len(m.shards[m.turn]) < 7 {
			m.queue(m.turn)
		}
	}
	for i, queue := range m.shards {
		for _, u := range queue {
			if u.sending.Load() && u.left > 0 {
				sending = append(sending, u)
			}
		}
		if len(queue) > 0 && queue[0].left <= 0 {
			close(queue[0].done)
			m.shards[i] = queue[1:]
			m.uploaded++
		}
	}
	if m.hangs {
		return 0
	}
	for _, u := range sending {
		if u.left -= min(m.connectionRate, m.linkRate/float64(len(sending))) * modelTick.Seconds(); u.left <= 0 {
			close(u.sent)
		}
	}
	return len(sending)
}

func (m *model) queue(shard int) {
	u := &modelUpload{left: 1, sent: make(chan struct{}), done: make(chan struct{})}
	r := Request{Bytes: objectBytes, Backlog: true}
	if n := len(m.shards[shard]); n > 0 {
		r.After = m.shards[shard][n-1].done
	}
	m.unqueued, m.shards[shard] = m.unqueued-1, append(m.shards[shard], u)
	go func() { // The end of the test cancels it, and synctest joins it.
		_ = m.s.Put(m.t.Context(), r, func(ctx context.Context) error {
			u.sending.Store(true)
			return awaitClose(ctx, u.sent)
		})
	}()
}

func awaitClose(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// rate returns the objects per second that are uploaded during d.
func (m *model) rate(d time.Duration) float64 {
	before := m.uploaded
	m.run(d)
	return float64(m.uploaded-before) / d.Seconds()
}

func shareAbove(shares map[int]float64, limit int) (sum float64) {
	for sending, share := range shares {
		if sending > limit {
			sum += share
		}
	}
	return sum
}

// One connection fills the link, so the node uses no second one, however many shards it leads.
func TestCatchingUpLeavesFullLinkToWrites(t *testing.T) {
	for _, shards := range []int{2, 12} {
		runModel(t, shards, model{linkRate: 1.5, connectionRate: 10, inflow: 0.1, commitTime: slowAbove(0)}, func(t *testing.T, m *model) {
			m.unqueued += 70
			m.run(15 * time.Second)
			require.True(t, m.s.Yielding())
			require.Less(t, shareAbove(m.run(10*time.Second), 1), 0.1)
			require.Greater(t, m.rate(10*time.Second), 0.85*m.linkRate)
			m.inflow = 0
			m.run(time.Minute)
			require.GreaterOrEqual(t, m.uploaded, 70)
			require.False(t, m.s.Yielding())
			require.InDelta(t, m.uploaded*objectBytes, testutil.ToFloat64(m.s.metrics.bytes), 0)
		})
	}
}

func TestUploadsDoNotPileUpWhileStoreHangs(t *testing.T) {
	runModel(t, 2, model{linkRate: 1.5, connectionRate: 10, inflow: 0.3, commitTime: slowAbove(0)}, func(t *testing.T, m *model) {
		m.s.limit, m.hangs = 14, true
		m.run(time.Minute)
		m.hangs = false
		require.Zero(t, shareAbove(m.run(15*time.Second), 2))
	})
}

// Consumers and other tenants lose to more connections too, even if the commits do not show it.
func TestConnectionsStopGrowingOnFullLink(t *testing.T) {
	runModel(t, 2, model{linkRate: 1.5, connectionRate: 10, commitTime: slowAbove(100)}, func(t *testing.T, m *model) {
		m.unqueued = 1
		m.run(time.Second)
		m.unqueued = 100
		require.Less(t, shareAbove(m.run(12*time.Second), initialConnections), 0.1)
	})
}

func TestUploadsUseTheConnectionsThatFit(t *testing.T) {
	runModel(t, 2, model{linkRate: 6, connectionRate: 1, commitTime: slowAbove(6)}, func(t *testing.T, m *model) {
		m.unqueued = 1000
		m.run(10 * time.Second)
		require.Less(t, shareAbove(m.run(time.Minute), 6), 0.2)
		require.Greater(t, m.rate(time.Minute), 3.5)
	})
}

// Commits that are always slow, or that are slow only for moments, do not cost the uploads a connection.
func TestHealthyNodeIsNotHeldBack(t *testing.T) {
	random, tick := rand.New(rand.NewPCG(1, 2)), 0
	for name, commitTime := range map[string]func(int) time.Duration{
		"fast":        func(int) time.Duration { return usualCommit },
		"always slow": func(int) time.Duration { return time.Duration(100+random.IntN(300)) * time.Millisecond },
		"hiccups": func(int) time.Duration {
			if tick++; tick%250 > 210 {
				return time.Second
			}
			return usualCommit
		},
	} {
		t.Run(name, func(t *testing.T) {
			runModel(t, 1, model{linkRate: 100, connectionRate: 1, commitTime: commitTime}, func(t *testing.T, m *model) {
				m.unqueued = 1000
				m.run(4 * time.Second)
				require.Greater(t, m.rate(30*time.Second), 6.0)
				require.False(t, m.s.Yielding())
			})
		})
	}
}

// The commits are slow for a reason of their own, and one connection is too slow for the writes.
func TestUploadsOutpaceWritesWhileCommitsAreSlow(t *testing.T) {
	runModel(t, 2, model{linkRate: 100, connectionRate: 1, inflow: 4, commitTime: slowAbove(100)}, func(t *testing.T, m *model) {
		m.commitTime, m.unqueued = func(int) time.Duration { return time.Second }, 1000
		m.run(5 * time.Second)
		require.Greater(t, m.rate(30*time.Second), 1.1*m.inflow)
	})
}

func TestLastingSlownessBecomesUsual(t *testing.T) {
	runModel(t, 1, model{linkRate: 100, connectionRate: 1, commitTime: slowAbove(100)}, func(t *testing.T, m *model) {
		m.commitTime, m.unqueued = func(int) time.Duration { return 100 * time.Millisecond }, 10_000
		m.run(5 * time.Second)
		require.InDelta(t, 1, m.rate(20*time.Second), 0.25)
		m.run(16 * time.Minute)
		require.Greater(t, m.rate(10*time.Second), 6.0)
	})
}

func TestOldestUploadOfWriterDoesNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScheduler(0, nil)
		for range initialConnections {
			go func() {
				_ = s.Put(t.Context(), Request{}, func(ctx context.Context) error { return awaitClose(ctx, nil) })
			}()
		}
		synctest.Wait()
		for _, took := range []time.Duration{usualCommit, time.Second, time.Second} {
			require.NoError(t, pause.For(t.Context(), latencyPeriod))
			s.ObserveCommit(0, took)
		}
		require.True(t, s.Yielding())
		waitOf := func(r Request) time.Duration {
			start := time.Now()
			require.NoError(t, s.Put(t.Context(), r, func(context.Context) error { return nil }))
			return time.Since(start)
		}
		require.Zero(t, waitOf(Request{Awaited: func() bool { return true }}), "a client waits for it")
		require.Equal(t, stallTimeout, waitOf(Request{}), "the uploads in flight hang")
		require.InDelta(t, stallTimeout.Seconds(), testutil.ToFloat64(s.metrics.connectionWait), 0)
	})
}

func TestCanceledUploadLeavesQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScheduler(0, nil)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for range 2 * initialConnections {
			wg.Go(func() {
				err := s.Put(ctx, Request{After: make(chan struct{})}, func(ctx context.Context) error { return awaitClose(ctx, nil) })
				assert.ErrorIs(t, err, context.Canceled)
			})
		}
		synctest.Wait()
		require.Len(t, s.waiting, initialConnections)
		cancel()
		wg.Wait()
		require.Empty(t, s.waiting)
		require.Zero(t, s.active)
	})
}

// A low rate limit can prolong a transfer beyond any timeout, and the writer would then never finish an object.
func TestTimeoutAppliesOnlyWithoutRateLimit(t *testing.T) {
	for s, want := range map[*Scheduler]bool{nil: true, NewScheduler(0, nil): true, NewScheduler(1, nil): false} {
		require.NoError(t, s.Put(t.Context(), Request{Timeout: time.Hour}, func(ctx context.Context) error {
			_, has := ctx.Deadline()
			require.Equal(t, want, has)
			return nil
		}))
	}
}

func TestLargeUploadAfterASmallOneIsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bytesPerSecond = 10 << 20
		s := NewScheduler(0, nil)
		for _, bytes := range []int64{1 << 20, 64 << 20} {
			require.NoError(t, s.Put(t.Context(), Request{Bytes: bytes}, func(ctx context.Context) error {
				return pause.For(ctx, time.Duration(bytes)*time.Second/bytesPerSecond)
			}))
		}
		require.Equal(t, initialConnections, s.limit)

		s.active, s.limit, s.reduced = 1, 1, true
		require.NoError(t, pause.For(t.Context(), s.lastTook))
		require.False(t, s.mayStartLocked(&ticket{oldest: true}), "an upload that takes as long as the last one is not hanging")
	})
}

func TestLastConnectionPausesWhileCommitsAreSlow(t *testing.T) {
	const took = time.Second
	for name, c := range map[string]struct {
		limit       int
		commit, gap time.Duration
		awaited     bool
	}{
		"usual commits":       {limit: 1, commit: usualCommit},
		"slow commits":        {limit: 1, commit: 600 * time.Millisecond, gap: 300 * time.Millisecond},
		"very slow commits":   {limit: 1, commit: time.Minute, gap: took},
		"several connections": {limit: 4, commit: 600 * time.Millisecond},
		"a client that waits": {limit: 1, commit: 600 * time.Millisecond, awaited: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScheduler(0, nil)
			s.ObserveCommit(1, usualCommit)
			s.limit = c.limit
			start := time.Now()
			require.NoError(t, s.Put(t.Context(), Request{Bytes: 1, Awaited: func() bool { return c.awaited }}, func(ctx context.Context) error {
				err := pause.For(ctx, took)
				s.ObserveCommit(1, c.commit)
				return err
			}))
			require.Equal(t, took+c.gap, time.Since(start), name)
		})
	}
}

func TestShardsGoFirstUnderARateLimit(t *testing.T) {
	for _, c := range []struct {
		limit       int64
		took, waits time.Duration
	}{{0, 2 * time.Second, 0}, {1 << 20, 2 * time.Second, 2 * time.Second}, {1 << 20, time.Minute, shardsFirstFor}} {
		synctest.Test(t, func(t *testing.T) {
			s, start := NewScheduler(c.limit, nil), time.Now()
			var wg sync.WaitGroup
			wg.Go(func() {
				assert.NoError(t, s.Put(t.Context(), Request{Backlog: true}, func(ctx context.Context) error { return pause.For(ctx, c.took) }))
			})
			synctest.Wait()
			require.NoError(t, s.Put(t.Context(), Request{}, func(context.Context) error { return nil }))
			require.Equal(t, c.waits, time.Since(start))
			wg.Wait()
		})
	}
}

func TestMirrorsTakeTurnsBesideTheShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const took = 3 * time.Second
		s, start := NewScheduler(1<<20, nil), time.Now()
		var wg sync.WaitGroup
		wg.Go(func() {
			assert.NoError(t, s.Put(t.Context(), Request{Backlog: true}, func(ctx context.Context) error { return pause.For(ctx, time.Minute) }))
		})
		synctest.Wait()
		started := make(chan time.Duration, 3)
		for range cap(started) {
			wg.Go(func() {
				assert.NoError(t, s.Put(t.Context(), Request{}, func(ctx context.Context) error {
					started <- time.Since(start)
					return pause.For(ctx, took)
				}))
			})
		}
		wg.Wait()
		for turn := range time.Duration(cap(started)) {
			require.Equal(t, shardsFirstFor+turn*(took+shardsFirstFor), <-started)
		}
	})
}

func TestMirrorsUseTheRateThatTheShardsLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScheduler(1<<20, nil)
		shardUpload := func() {
			assert.NoError(t, s.Put(t.Context(), Request{Backlog: true}, func(ctx context.Context) error { return pause.For(ctx, time.Second) }))
		}
		shardUpload() // It has not waited for the rate limit.
		var wg sync.WaitGroup
		wg.Go(shardUpload)
		synctest.Wait()
		start := time.Now()
		require.NoError(t, s.Put(t.Context(), Request{}, func(context.Context) error { return nil }))
		require.Zero(t, time.Since(start))
		wg.Wait()
	})
}
