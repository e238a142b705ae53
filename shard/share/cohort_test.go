package share

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// runCohort lets members alternate between work and commits for ten seconds. Commits do not wait for each other, so sharing
// one gains nothing here, and the results show only what it costs.
func runCohort(commit time.Duration, work ...time.Duration) (acknowledged []int, commits int) {
	var joining, flushing sync.Mutex
	next := make(chan struct{})
	c := cohort{expected: make(map[string]bool), flush: func() {
		flushing.Lock()
		defer flushing.Unlock()
		done := next
		next, commits = make(chan struct{}), commits+1
		time.AfterFunc(commit, func() { close(done) })
	}}
	acknowledged = make([]int, len(work))
	var members sync.WaitGroup
	for i := range work {
		members.Go(func() {
			<-time.After(time.Duration(i) * 1001 * time.Microsecond)
			for start := time.Now(); time.Since(start) < 10*time.Second; acknowledged[i]++ {
				joining.Lock()
				flushing.Lock()
				done := next
				flushing.Unlock()
				leave := c.join(strconv.Itoa(i))
				joining.Unlock()
				<-done
				leave()
				<-time.After(work[i])
			}
		})
	}
	members.Wait()
	return acknowledged, commits
}

func TestLoneMemberNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acknowledged, _ := runCohort(3*time.Millisecond, 2*time.Millisecond)
		require.Equal(t, []int{2000}, acknowledged)
	})
}

func TestSimilarMembersShareEveryCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acknowledged, commits := runCohort(3*time.Millisecond, 1500*time.Microsecond, 1800*time.Microsecond, 2*time.Millisecond)
		require.InDeltaSlice(t, []int{2000, 2000, 2000}, acknowledged, 5)
		require.InDelta(t, 2000, commits, 5)
	})
}

func TestSlowMemberHardlyDelaysAFastOne(t *testing.T) {
	for _, slow := range []time.Duration{3 * time.Millisecond, 9 * time.Millisecond, 50 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			acknowledged, _ := runCohort(time.Millisecond, time.Millisecond, slow)
			require.InEpsilon(t, 5000, acknowledged[0], 0.025, slow)
		})
	}
}

func TestSharedCommitEndsWithoutTheExpectedMember(t *testing.T) {
	for name, c := range map[string]struct {
		interrupt func(*fixture, context.CancelFunc)
		after     time.Duration
	}{
		"timeout":       {func(*fixture, context.CancelFunc) {}, MaxCommitDelay},
		"another write": {func(f *fixture, _ context.CancelFunc) { f.leader.Flush() }, time.Millisecond},
		"cancellation":  {func(_ *fixture, cancel context.CancelFunc) { cancel() }, time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.produce(plain(2)...)
				f.acquire(f.request("a", 1))
				f.acquire(f.request("b", 1))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				start := time.Now()
				time.AfterFunc(time.Millisecond, func() { c.interrupt(f, cancel) })
				for offset, member := range []string{"a", "b"} {
					p := f.leader.BeginAcknowledge(f.key, member, []Acknowledgement{ack(int64(offset), int64(offset), Accept)})
					require.True(t, p.ShareCommit(ctx, member))
					synctest.Wait()
					require.NoError(t, p.Wait(ctx))
				}
				require.Equal(t, c.after, time.Since(start))
			})
		})
	}
}
