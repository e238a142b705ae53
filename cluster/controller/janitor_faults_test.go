package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

func TestJanitorWaitsForCurrentMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.stale.Store(true)
		s.trim(1, 10)
		s.putSegment("C/00/0/orphan.seg", 1, 0)
		advance(5 * hour)
		require.Len(t, s.names(), 1)
		s.stale.Store(false)
		advance(2 * hour)
		require.Empty(t, s.names())
	})
}

func TestOrphanThatIsTheOnlyCopyIsKept(t *testing.T) {
	for name, list := range map[string]func(s *janitorFixture){
		"the offsets were reused":      func(s *janitorFixture) { s.uploadRecords(1, "other") },
		"the listed object is missing": func(s *janitorFixture) { require.NoError(s.t, s.bucket.Delete(s.t.Context(), s.uploadRecords(1, "v"))) },
		"the listed object is corrupt": func(s *janitorFixture) { s.upload("C/00/0/corrupt.seg", 1, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newJanitorFixture(t, map[string]string{"retention.ms": "-1"})
				s.putSegment("C/00/0/orphan.seg", 1, 0)
				list(s)
				advance(5 * hour)
				require.Contains(t, s.names(), "C/00/0/orphan.seg")
				s.trim(1, 10)
				advance(3 * hour)
				require.Empty(t, s.names())
			})
		})
	}
}

func TestFailingObjectsDelayOnlyThemselves(t *testing.T) {
	for name, fault := range map[string]func(context.Context) error{
		"throttled": func(context.Context) error { return object.ErrThrottled },
		"denied":    func(context.Context) error { return object.ErrDenied },
		"hanging":   func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		for _, failingOp := range []string{"GET", "DELETE"} {
			t.Run(name+" "+failingOp, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newJanitorFixture(t, nil)
					var healed atomic.Bool
					s.beforeRequest(func(ctx context.Context, op, name string) error {
						if op == failingOp && strings.Contains(name, "bad") && !healed.Load() {
							return fault(ctx)
						}
						return nil
					})
					s.trim(1, 10)
					for i := range 25 {
						s.putSegment(fmt.Sprintf("C/00/0/bad-%d.seg", i), 1, 0)
					}
					bad := s.names()
					s.putSegment("C/00/0/good.seg", 1, 0)
					advance(3*hour + 10*time.Minute)
					require.Equal(t, bad, s.names())
					s.uploadRecords(2, "v")
					s.trim(2, 10)
					advance(hour + 3*time.Minute)
					require.Equal(t, bad, s.names())
					healed.Store(true)
					advance(3 * hour)
					require.Empty(t, s.names())
				})
			})
		}
	}
}

func TestDeletionsFollowTheConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, limits := time.Now(), []int{16, 2, 4}
		second := func() int { return min(int(time.Since(start)/time.Second), len(limits)-1) }
		j := newJanitor(&Config{DeleteConnections: func() int { return limits[second()] }}, nil)
		var started [3]atomic.Int32
		deleted, err := j.deletes.run(t.Context(), make([]string, 22), func(context.Context, string) error {
			started[second()].Add(1)
			<-time.After(time.Second)
			return nil
		})
		require.NoError(t, err)
		require.Len(t, deleted, 22)
		for i, limit := range limits {
			require.EqualValues(t, limit, started[i].Load(), "second %d", i)
		}
	})
}

func TestNewLeaderDoesNotRepeatDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		var deletes atomic.Int32
		s.beforeRequest(func(_ context.Context, op, _ string) error {
			if op == "DELETE" {
				deletes.Add(1)
			}
			return nil
		})
		advance(20 * time.Minute)
		for i := range int64(40) {
			s.upload(fmt.Sprintf("C/00/0/%d.seg", i), 1, 10*i)
		}
		s.trim(1, 400)
		advance(55 * time.Minute)
		s.update(func(*sim) { s.isLeader = false })
		advance(10 * time.Minute)
		for range 2 { // Two other nodes lead, one after the other.
			newJanitor(s.janitor.cfg, s.janitor.metrics).round(t.Context())
			require.EqualValues(t, 40, deletes.Load())
		}
		s.update(func(*sim) { s.isLeader = true })
		advance(8 * 24 * hour)
		require.EqualValues(t, 40, deletes.Load())
		require.Empty(t, slices.Collect(s.View().DroppedObjects()))
	})
}

func TestNamesOfDeletedObjectsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.uploadRecords(1, "v")
		name := s.uploadRecords(2, "v")
		s.trim(1, 10)
		advance(24 * hour)
		require.Equal(t, []string{name}, s.names())
		require.Equal(t, 1, s.View().NumDroppedObjects(), "only the marker rejects a late commit below the feature level")

		s.update(func(sim *sim) {
			sim.level = fsm.FeatureLevelFloors
			sim.join("n1")
			sim.apply(sim.view().FeatureLevelCommand(sim.level))
		})
		advance(2 * time.Minute)
		require.Zero(t, s.View().NumDroppedObjects())

		s.trim(2, 10)
		s.storeDown.Store(true)
		advance(3 * hour)
		require.True(t, s.View().ObjectDropped(name), "the object is not deleted yet")
		s.storeDown.Store(false)
		advance(2 * time.Minute)
		require.Empty(t, s.names())
		require.Zero(t, s.View().NumDroppedObjects())

		s.putSegment(name, 2, 0) // A PUT that had timed out takes effect.
		advance(4 * hour)
		require.Empty(t, s.names())
		require.Zero(t, s.View().NumDroppedObjects())
	})
}
