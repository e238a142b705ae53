package client_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// callbackLog records the calls to the rebalance callbacks.
type callbackLog struct {
	mu     sync.Mutex
	events []string
}

// member returns a member of group g that reads topic t, and the log of its callbacks.
func (f *fixture) member(t *testing.T, cfg client.ConsumerConfig) (*client.Consumer, *callbackLog) {
	t.Helper()
	e := &callbackLog{}
	add := func(kind string) func(context.Context, []client.TopicPartition) {
		return func(_ context.Context, tps []client.TopicPartition) {
			e.mu.Lock()
			defer e.mu.Unlock()
			for _, tp := range tps {
				e.events = append(e.events, kind+" "+tp.String())
			}
		}
	}
	cfg.Group, cfg.Topics = "g", []string{"t"}
	cfg.OnAssigned, cfg.OnRevoked, cfg.OnLost = add("assigned"), add("revoked"), add("lost")
	return f.consumer(t, cfg), e
}

func (e *callbackLog) take() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	out := slices.Clone(e.events)
	e.events = nil
	return out
}

// pollUntil polls until ok returns true, and fails the test if Poll returns records.
func pollUntil(t *testing.T, r *client.Consumer, ok func() bool) {
	t.Helper()
	require.Eventually(t, func() bool {
		requireIdle(t, r, 20*time.Millisecond)
		return ok()
	}, 20*time.Second, time.Millisecond)
}

func TestPartitionHandover(t *testing.T) {
	f := newFixture(t, 4)
	f.fill(t, 4, 5)
	first, firstCallbacks := f.member(t, client.ConsumerConfig{})
	poll(t, first, 20)
	require.Equal(t, []string{"assigned t/0", "assigned t/1", "assigned t/2", "assigned t/3"}, firstCallbacks.take())

	second, secondCallbacks := f.member(t, client.ConsumerConfig{})
	requireIdle(t, second, 200*time.Millisecond) // the first member keeps all partitions until it polls
	require.Empty(t, second.Assignment())

	pollUntil(t, first, func() bool { return len(first.Assignment()) == 2 })
	require.Len(t, firstCallbacks.take(), 2, "two partitions should be revoked")
	pollUntil(t, second, func() bool { return len(second.Assignment()) == 2 })
	for p := range 4 {
		require.EqualValues(t, 5, f.cluster.Offset("g", "t", p), "revoked partitions should be committed")
	}
	require.NoError(t, first.Close(t.Context()))
	require.Len(t, firstCallbacks.take(), 2, "Close should revoke the remaining partitions")
	pollUntil(t, second, func() bool { return len(second.Assignment()) == 4 })
	require.Len(t, secondCallbacks.take(), 4)
}

func TestExpiredMemberDropsPartitionsAndRejoins(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 50)
	r, callbacks := f.member(t, client.ConsumerConfig{MaxPollRecords: 10, ManualCommit: true})
	old := pollOnce(t, r)
	callbacks.take()
	f.cluster.Expire("g")
	require.Eventually(t, func() bool { return len(r.Assignment()) == 0 }, 10*time.Second, time.Millisecond, "the partitions should be dropped without a Poll")
	require.ErrorIs(t, r.CommitRecords(t.Context(), old...), client.ErrNotOwned)
	require.ErrorIs(t, r.Commit(t.Context()), client.ErrNotOwned, "Commit should report the lost partition")

	redelivered := poll(t, r, 50)
	require.Equal(t, numbers(50), values(redelivered), "the consumer should restart at offset 0, because nothing was committed")
	require.Equal(t, []string{"lost t/0", "assigned t/0"}, callbacks.take())
	require.ErrorIs(t, r.CommitRecords(t.Context(), old...), client.ErrNotOwned, "records from the previous assignment should be rejected")
	require.NoError(t, r.CommitRecords(t.Context(), redelivered...))
}

// Close passes partitions that were lost since the last Poll to OnLost, not to OnRevoked.
func TestCloseReportsLostPartitions(t *testing.T) {
	f := newFixture(t, 1)
	f.fill(t, 1, 5)
	r, callbacks := f.member(t, client.ConsumerConfig{ManualCommit: true})
	poll(t, r, 5)
	callbacks.take()
	f.cluster.Expire("g")
	require.Eventually(t, func() bool { return len(r.Assignment()) == 0 }, 10*time.Second, time.Millisecond)
	require.NoError(t, r.Close(t.Context()))
	require.Equal(t, []string{"lost t/0"}, callbacks.take())
}

func TestMaxPollIntervalLeavesGroup(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		f.fill(t, 1, 5)
		r, callbacks := f.member(t, client.ConsumerConfig{MaxPollInterval: 3 * time.Second, ManualCommit: true})
		poll(t, r, 5)
		callbacks.take()
		require.Eventually(t, func() bool { return len(f.cluster.Members("g")) == 0 }, 10*time.Second, time.Millisecond)
		err := r.Commit(t.Context())
		require.ErrorIs(t, err, client.ErrMaxPollInterval, "the next call to any method should report the expiry")
		require.ErrorIs(t, err, client.ErrNotOwned)
		require.ErrorIs(t, r.Seek(client.TopicPartition{Topic: "t"}, 0), client.ErrMaxPollInterval)
		_, err = r.Poll(t.Context())
		require.ErrorIs(t, err, client.ErrMaxPollInterval)
		require.NoError(t, r.Commit(t.Context()), "the expiry should be reported only until Poll returns it")
		require.Equal(t, []string{"lost t/0"}, callbacks.take())
		poll(t, r, 5)
		require.Equal(t, []string{"assigned t/0"}, callbacks.take(), "the member should rejoin")
	})
}

// A member that cannot reach the coordinator must detect locally that its session has expired.
func TestSessionExpiresWithoutResponses(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		var disconnected atomic.Bool
		f.before(onMethods(failWhile(&disconnected, clienttest.Break()), "GroupHeartbeat", "CommitOffset"))
		f.fill(t, 1, 20)
		r, callbacks := f.member(t, client.ConsumerConfig{SessionTimeout: 3 * time.Second, MaxPollRecords: 5, ManualCommit: true})
		records := pollOnce(t, r)
		callbacks.take()
		disconnected.Store(true)
		require.Eventually(t, func() bool { return len(r.Assignment()) == 0 }, 10*time.Second, time.Millisecond)
		requireIdle(t, r, 300*time.Millisecond) // the prefetched records are dropped
		require.Equal(t, []string{"lost t/0"}, callbacks.take())
		require.ErrorIs(t, r.CommitRecords(t.Context(), records...), client.ErrNotOwned)
		disconnected.Store(false)
		poll(t, r, 20)
	})
}

// Another member may get the partitions as soon as the session has expired, even if a heartbeat is still being retried.
func TestIdleMemberReportsTheLossWhenItsSessionExpires(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		const session = 3 * time.Second
		var disconnected atomic.Bool
		f.before(onMethods(failWhile(&disconnected, clienttest.Break()), "GroupHeartbeat"))
		f.fill(t, 1, 5)
		r, callbacks := f.member(t, client.ConsumerConfig{SessionTimeout: session, ManualCommit: true})
		poll(t, r, 5)
		callbacks.take()
		disconnected.Store(true)
		requireIdle(t, r, session+time.Millisecond)
		require.Equal(t, []string{"lost t/0"}, callbacks.take())
		disconnected.Store(false)
	})
}

func TestLateLeaveSparesTheRejoinedMember(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		release := make(chan struct{})
		var leaves atomic.Int32
		var disconnected atomic.Bool
		f.before(func(method string) error {
			if method == "LeaveGroup" && leaves.Add(1) == 1 {
				<-release
			}
			if method == "GroupHeartbeat" && disconnected.Load() {
				return clienttest.Break()
			}
			return nil
		})
		f.fill(t, 1, 5)
		cfg := client.ConsumerConfig{SessionTimeout: 3 * time.Second, MaxPollInterval: 5 * time.Second, ManualCommit: true}
		r, callbacks := f.member(t, cfg)
		poll(t, r, 5)
		disconnected.Store(true) // The session expires first, so the member leaves without an epoch.
		require.Eventually(t, func() bool { return leaves.Load() > 1 }, time.Minute, time.Millisecond)
		disconnected.Store(false)
		_, err := r.Poll(t.Context())
		require.ErrorIs(t, err, client.ErrMaxPollInterval)
		poll(t, r, 5)
		callbacks.take()
		close(release)
		requireIdle(t, r, 4*time.Second)
		require.Empty(t, callbacks.take())
	})
}

func TestLossDuringACallbackPrecedesTheNextAssignment(t *testing.T) {
	testVirtual(t, 2, func(t *testing.T, f *fixture) {
		var events []string
		note := func(event string) func(context.Context, []client.TopicPartition) {
			return func(context.Context, []client.TopicPartition) { events = append(events, event) }
		}
		second, _ := f.member(t, client.ConsumerConfig{})
		loseAndRejoin := sync.OnceFunc(func() {
			require.NoError(t, second.Close(t.Context()))
			f.cluster.Expire("g")
			require.Eventually(t, func() bool { return len(f.cluster.Members("g")) == 1 }, time.Minute, time.Second)
		})
		first := f.consumer(t, client.ConsumerConfig{
			Group: "g", Topics: []string{"t"}, ManualCommit: true, OnAssigned: note("assigned"), OnLost: note("lost"),
			OnRevoked: func(context.Context, []client.TopicPartition) { loseAndRejoin() },
		})
		pollUntil(t, first, func() bool { return len(events) == 1 })
		requireIdle(t, second, time.Second) // Its first Poll joins the group.
		pollUntil(t, first, func() bool { return len(events) == 3 })
		require.Equal(t, []string{"assigned", "lost", "assigned"}, events)
	})
}

func TestMemberChurn(t *testing.T) {
	const partitions, records = 6, 200
	f := newFixture(t, partitions)
	f.before(onMethods(failEveryNth(13, clienttest.Break()), "GroupHeartbeat", "CommitOffset", "GetOffset"))
	f.fill(t, partitions, records)
	var mu sync.Mutex
	seen := make(map[string]int)
	owner := make(map[client.TopicPartition]int)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	member := func(id int, ctx context.Context) {
		acquire := func(_ context.Context, tps []client.TopicPartition) {
			mu.Lock()
			defer mu.Unlock()
			for _, tp := range tps {
				if owner[tp] != 0 {
					t.Errorf("%s has two owners: %d and %d", tp, owner[tp], id)
				}
				owner[tp] = id
			}
		}
		release := func(_ context.Context, tps []client.TopicPartition) {
			mu.Lock()
			defer mu.Unlock()
			for _, tp := range tps {
				owner[tp] = 0
			}
		}
		r, err := client.NewConsumer(f.Client, client.ConsumerConfig{Group: "g", Topics: []string{"t"}, MaxPollRecords: 3, OnAssigned: acquire, OnRevoked: release, OnLost: release})
		if err != nil {
			t.Error(err)
			return
		}
		for {
			got, err := r.Poll(ctx)
			if err != nil {
				break
			}
			mu.Lock()
			for _, rec := range got {
				seen[client.TopicPartition{Topic: rec.Topic, Partition: rec.Partition}.String()+"@"+string(rec.Value)]++
			}
			mu.Unlock()
		}
		if err := r.Close(context.WithoutCancel(ctx)); err != nil {
			t.Error(err)
		}
	}
	var wg sync.WaitGroup
	for id := 1; id <= 4; id++ {
		memberCtx, stop := context.WithCancel(ctx)
		wg.Go(func() { member(id, memberCtx) })
		time.AfterFunc(time.Duration(id)*300*time.Millisecond, func() {
			if id < 4 {
				stop()
			}
		})
		defer stop()
	}
	require.Eventually(t, func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(seen) == partitions*records
	}, 50*time.Second, time.Millisecond)
	cancel()
	wg.Wait()
	for key, times := range seen {
		require.Equal(t, 1, times, "%s should be delivered once, because no member failed", key)
	}
}

// The network delays the first attempt of a commit until after the retry and a later commit have both been
// acknowledged. The delayed attempt must have no effect.
func TestLateCommit(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		release, handled := make(chan struct{}), make(chan struct{}, 10)
		var commits atomic.Int32
		f.nodes[0].Before = onMethods(func() error {
			if commits.Add(1) == 1 {
				<-release
			}
			return nil
		}, "CommitOffset")
		f.nodes[0].Answering = func(method string) {
			if method == "CommitOffset" {
				handled <- struct{}{}
			}
		}
		f.fill(t, 1, 10)
		r := f.consumer(t, client.ConsumerConfig{Group: "g", Topics: []string{"t"}, ManualCommit: true})
		poll(t, r, 10)
		commit := func(offset int64) {
			ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second) // the first attempt times out after half of this timeout
			defer cancel()
			require.NoError(t, r.CommitOffsets(ctx, map[client.TopicPartition]client.Committed{t0: {Offset: offset}}))
			require.Equal(t, offset, f.cluster.Offset("g", "t", 0))
		}
		commit(3)
		require.EqualValues(t, 1, commits.Load(), "the first attempt should be blocked and the retry should use the other node")
		commit(7)
		for len(handled) > 0 {
			<-handled
		}
		close(release)
		<-handled
		require.EqualValues(t, 7, f.cluster.Offset("g", "t", 0))
		commit(5)
	})
}

// Each topic's commit has its own sequence number, even after the member rejoins.
func TestCommitsOfTwoTopics(t *testing.T) {
	f := newFixture(t, 1)
	f.createTopic(t, "u", 1)
	r := f.consumer(t, client.ConsumerConfig{Group: "g", Topics: []string{"t", "u"}, ManualCommit: true})
	ownsBoth := func() bool { return len(r.Assignment()) == 2 }
	pollUntil(t, r, ownsBoth)
	u0 := client.TopicPartition{Topic: "u"}
	commit := func(metadata string) {
		offsets := map[client.TopicPartition]client.Committed{t0: {Metadata: metadata}, u0: {Metadata: metadata}}
		require.NoError(t, r.CommitOffsets(t.Context(), offsets))
		committed, err := r.Committed(t.Context(), t0, u0)
		require.NoError(t, err)
		require.Equal(t, offsets, committed)
	}
	commit("first")
	commit("second")
	f.cluster.Expire("g")
	require.Eventually(t, func() bool { return len(r.Assignment()) == 0 }, 10*time.Second, time.Millisecond)
	pollUntil(t, r, ownsBoth)
	commit("third")
}
