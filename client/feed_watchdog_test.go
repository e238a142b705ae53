package client_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// forwardPorts replaces the client with one that reaches the first nodes at addrs, and none at its advertised address.
func (f *observedFixture) forwardPorts(t *testing.T, addrs ...string) {
	t.Helper()
	f.Client = newClient(t, client.Config{Addrs: addrs, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		if i := slices.Index(addrs, addr); i >= 0 {
			return f.dial(ctx, f.nodes[i].Addr())
		}
		return nil, net.ErrClosed
	}})
}

// makeUnfit makes a node report that it is unfit in both its heartbeats and its unary responses, as a real one does.
func (f *observedFixture) makeUnfit(node int) {
	f.nodes[node].Unfit.Store(true)
	f.observed[node].unfitTrailer.Store(true)
}

// takeOpenedCursors returns how many cursors each node has opened since the last call of take.
func (f *observedFixture) takeOpenedCursors() (opened [2]int) {
	for i := range f.observed {
		_, requests := f.observed[i].take()
		for _, req := range requests {
			opened[i] += len(req.GetOpen())
		}
	}
	return opened
}

func TestConsumerLeavesUnfitNodeIfTheLeaderIsUnreachable(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.forwardPorts(t, "first:1", "second:1")
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		requireIdle(t, r, 10*time.Second)
		opened := f.takeOpenedCursors()
		serving := slices.Index(opened[:], 1)
		f.makeUnfit(serving)
		requireIdle(t, r, 2500*time.Millisecond)
		require.Equal(t, [2]int{opened[1], opened[0]}, f.takeOpenedCursors())
		f.write(t, 0, nil)
		poll(t, r, 1)
	})
}

// The client knows the leader's address to have worked, so it would send each new cursor there first.
func TestConsumerLeavesUnfitNodeIfTheLeaderHasBecomeUnreachable(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		route, loseRoute := context.WithCancel(t.Context())
		defer loseRoute()
		addrs := []string{"first:1", "second:1"}
		f.Client = newClient(t, client.Config{Addrs: addrs, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if i := slices.Index(addrs, addr); i >= 0 {
				return f.dial(ctx, f.nodes[i].Addr())
			}
			if route.Err() != nil {
				return nil, net.ErrClosed
			}
			conn, err := f.dial(ctx, addr)
			if err == nil {
				context.AfterFunc(route, func() { _ = conn.Close() })
			}
			return conn, err
		}})
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		requireIdle(t, r, 10*time.Second)
		loseRoute()
		requireIdle(t, r, 10*time.Second)
		require.Zero(t, f.takeOpenedCursors()[1], "the cursor is at the first address")
		f.makeUnfit(0)
		requireIdle(t, r, 3*time.Second)
		require.Equal(t, [2]int{0, 1}, f.takeOpenedCursors())
		f.write(t, 0, nil)
		poll(t, r, 1)
	})
}

// The leader has lost its access to the object store, and the other node's access is slow.
func TestConsumerCompletesASlowReadBeforeItReturnsToTheLeader(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.write(t, 0, nil)
		f.nodes[0].Before = onMethods(func() error { return errNoLeader }, "Consume")
		f.nodes[1].Before = onMethods(func() error { return pause.For(t.Context(), 9*time.Second) }, "Consume")
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchMaxWait: 5 * time.Second})
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		records, err := r.Poll(ctx)
		require.NoError(t, err)
		require.Len(t, records, 1)
	})
}

func TestConsumerStaysWithUnfitNodeIfNoOtherIsFit(t *testing.T) {
	for _, addrs := range [][]string{{"first:1"}, {"first:1", "second:1"}} {
		t.Run(strings.Join(addrs, ","), func(t *testing.T) {
			testObserved(t, 1, func(t *testing.T, f *observedFixture) {
				t.Helper()
				f.forwardPorts(t, addrs...)
				f.makeUnfit(0)
				f.makeUnfit(1)
				r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
				requireIdle(t, r, 10*time.Second)
				f.takeOpenedCursors()
				requireIdle(t, r, 30*time.Second)
				require.Zero(t, f.takeOpenedCursors())
			})
		})
	}
}

// A proxy can pass the RPCs of one connection to different nodes, of which only that of the stream is frozen.
func TestOtherRPCsDoNotHideADeadStream(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.createTopic(t, "wide", 2000) // makes the response to GetTopic large
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		requireIdle(t, r, time.Second)
		f.observed[0].streamsFrozen.Store(true)
		for frozenAt := time.Now(); f.metric(t, "fetch_errors_total") == 0; {
			require.Less(t, time.Since(frozenAt), 62*time.Second)
			_, err := client.NewAdmin(f.Client).DescribeTopic(t.Context(), "wide")
			require.NoError(t, err)
			requireIdle(t, r, 500*time.Millisecond)
		}
		f.write(t, 0, nil)
		poll(t, r, 1)
	})
}

// All addresses lead to the node that is not the leader, as they can behind a load balancer.
func TestIdleConsumerBehindALoadBalancerRarelyRefreshes(t *testing.T) {
	testObserved(t, 1, func(t *testing.T, f *observedFixture) {
		t.Helper()
		f.Client = newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			return f.dial(ctx, f.nodes[1].Addr())
		}})
		r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		requireIdle(t, r, 10*time.Second)
		f.observed[1].take()
		requireIdle(t, r, time.Minute)
		rpcs, _ := f.observed[1].take()
		require.InDelta(t, 12, rpcs["GetTopic"], 1)
	})
}
