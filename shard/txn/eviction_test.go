package txn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

// longID returns an id of the maximum length, so that few of them fill a shard.
func longID(name any) string {
	id := fmt.Sprint(name)
	return id + strings.Repeat("/", MaxIDBytes-len(id))
}

var longIDsPerShard = MaxIDs / Weight(longID(""))

func (l *testLeader) initID(id string, pin *Pin) (Producer, error) {
	entries, _ := l.counts()
	c := command(OpInit, NoProducer)
	c.ID, c.NewProducerID, c.Pin = id, int64(1000+entries), pin
	res, err := l.Do(l.t.Context(), c)
	return res.Producer, err
}

func (l *testLeader) mustInit(id string, pin *Pin) Producer {
	p, err := l.initID(id, pin)
	require.NoError(l.t, err)
	return p
}

func (l *testLeader) has(id string) bool {
	_, err := l.Describe(id)
	return err == nil
}

func TestNewIDsEvictAbandonedOnes(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		var connected, closed, flood Pin
		l.mustInit(longID("connected"), &connected)
		l.mustInit(longID("closed"), &closed)
		closed.Release()
		l.mustInit(longID("restarted"), nil)
		l.mustInit(longID("restarted"), nil)
		open := command(OpEnlist, l.mustInit(longID("open"), nil))
		open.ID, open.Participants = longID("open"), partitions(1)
		_, err := l.Do(t.Context(), open)
		require.NoError(l.t, err)
		l.advance(time.Second)

		added := longIDsPerShard + 100
		for i := range added {
			l.mustInit(longID(i), &flood)
		}
		for _, name := range []any{"connected", "restarted", "open", added - 1} {
			require.True(l.t, l.has(longID(name)), name)
		}
		require.False(l.t, l.has(longID("closed")))
		require.Len(l.t, l.pins.snapshot(), 2)

		l.advance(2 * tickInterval)
		l.stop()
		require.LessOrEqual(l.t, l.registry.Weight(), evictAbove)
		require.EqualValues(l.t, 5+added-l.registry.Len(), l.evicted.Load())
		require.Zero(l.t, l.registry.fencedBelow, "only disposable ids were evicted")
	})
}

func TestFullShardRejectsIDsIfItCannotEvict(t *testing.T) {
	for name, open := range map[string]bool{"open transactions": true, "old feature level": false} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *testLeader) {
				if !open {
					l.level.Store(fsm.FeatureLevelSafeguards - 1)
				}
				l.advance(time.Millisecond)
				l.Read(func(r *Registry) {
					for i := range longIDsPerShard {
						r.add(&State{Ref: Ref{ID: longID(i)}, Open: open})
					}
				})
				_, err := l.initID(longID("new"), nil)
				require.ErrorIs(l.t, err, ErrTooManyIDs)
			})
		})
	}
}

func TestEvictionOrder(t *testing.T) {
	idle := []idleID{{id: "pinned", cost: 9, disposable: true}, {id: "reused", cost: 8}, {id: "old", cost: 3, disposable: true}, {id: "older", cost: 4, disposable: true}}
	for range newIDReserve {
		idle = append(idle, idleID{id: "new", cost: 1, disposable: true})
	}
	commands := evictionCommands(idle, map[string]int{"pinned": 1}, len(idle))
	for i, id := range []string{"older", "old", "reused", "new"} {
		require.Equal(t, id, commands[i].ID)
	}
	require.Equal(t, "pinned", commands[len(idle)-1].ID)
}

func (r *testRegistry) tryEvict(usedMs int64) bool {
	return r.apply(Command{Op: OpEvict, Ref: Ref{ID: testID}, UsedMs: usedMs}).Evicted
}

func TestEvictionKeepsZombiesFenced(t *testing.T) {
	r := newTestRegistry(t)
	zombie := r.init(NoProducer)
	r.init(NoProducer)
	require.True(t, r.tryEvict(1))

	restored, moved := NewRegistry(), NewRegistry()
	for _, item := range r.Items(testPart) {
		require.NoError(t, restored.restoreID(item.GetTransactionalId()))
	}
	moved.Adopt(restored, testPart, nil)
	for _, r.Registry = range []*Registry{r.Registry, restored, moved} {
		require.ErrorIs(t, r.enlist(zombie, 1).Rejection, ErrUnknownProducer)
		require.ErrorIs(t, r.apply(command(OpInit, zombie)).Rejection, ErrFenced)
		require.NotEqual(t, zombie.ID, r.init(NoProducer).ID)
		require.ErrorIs(t, r.apply(command(OpInit, zombie)).Rejection, ErrFenced)
	}
}

func TestOnlyProducerOfAnEvictedIDRecovers(t *testing.T) {
	for _, bump := range []bool{false, true} {
		r := newTestRegistry(t)
		p := r.init(NoProducer)
		require.NoError(t, r.enlist(p, 1).Rejection)
		require.False(t, r.tryEvict(1), "the transaction is open")
		end := r.end(p, true, bump)
		require.False(t, r.tryEvict(1), "the marker is not delivered")
		r.Delivered(&end.Decision.Marker)
		require.False(t, r.tryEvict(0), "the id was used after it was chosen")
		require.True(t, r.tryEvict(1))
		require.Zero(t, r.Weight())
		require.NotEqual(t, p.ID, r.init(end.Producer).ID)
	}
}

func TestIDRetentionIsConfigurable(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		l.stop()
		l.cfg.IDRetention = 10 * time.Second
		l.elect()
		l.advance(9 * time.Second)
		require.True(l.t, l.has(testID))
		l.advance(12 * time.Second)
		require.False(l.t, l.has(testID))
	})
}
