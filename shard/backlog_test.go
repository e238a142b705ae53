package shard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The leader reports a backlog age while records are pending, and 0 once they are uploaded.
func TestBacklogAge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		for _, durable := range []bool{true, false} { // the durable write completes the new leader's initial upload
			n.write(1, 1, "a", durable)
		}
		<-time.After(time.Millisecond)
		first := n.shard.BacklogAge()
		require.Positive(t, first)
		require.Eventually(t, func() bool { return n.shard.BacklogAge() > first+2*uploadTick }, 10*time.Second, uploadTick/5, "the age must grow")
		n.write(1, 1, "b", true)
		require.Zero(t, n.shard.BacklogAge())
	})
}

// The backlog age grows while the leader cannot upload because the metadata group is unavailable. The age does not
// reset when the leader changes, even if the pending records were restored from a snapshot.
func TestBacklogAgeSurvivesLeaderChange(t *testing.T) {
	t.Parallel()
	for name, checkpoint := range map[string]bool{"log": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 1, nil)
				n.metadata.unavailable.Store(true)
				n.restart() // the new leader cannot upload
				n.write(1, 1, "a", false)
				if checkpoint {
					n.checkpoint()
				}
				const age = 2 * time.Second
				require.Eventually(t, func() bool { return n.shard.BacklogAge() > age }, 20*time.Second, uploadTick/5)
				n.shutDown()
				require.Zero(t, n.shard.BacklogAge(), "a replica that is not the leader reports no age")
				n.start()
				n.waitLeader()
				require.Greater(t, n.shard.BacklogAge(), age)
				n.metadata.unavailable.Store(false)
				n.waitUploaded()
				require.Zero(t, n.shard.BacklogAge())
			})
		})
	}
}

func TestBacklogAgeWithClockSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newTestFSM(t)
		s := &Shard{fsm: m.fsm}
		s.readyTerm.Store(1)
		m.append(time.Now().Add(time.Hour).UnixMilli(), 7, batchConfig{n: 1, id: -1})
		require.Zero(t, s.BacklogAge())
		<-time.After(time.Minute)
		require.Equal(t, time.Minute, s.BacklogAge(), "a record from a clock that was ahead must age too")
		m.append(time.Now().Add(-time.Hour).UnixMilli(), 8, batchConfig{n: 1, id: -1})
		require.Equal(t, time.Hour, s.BacklogAge(), "that clock must not affect later records")
	})
}

func TestPendingSince(t *testing.T) {
	m := newTestFSM(t)
	requireSince := func(want int64) {
		t.Helper()
		sinceMs, ok := m.fsm.state.pendingSinceMs()
		require.Equal(t, want > 0, ok)
		require.Equal(t, want, sinceMs)
	}
	markUploaded := func(id uint64, end int64) {
		require.NoError(t, m.apply(encodeUploaded(1, []uploadedEnd{{id, end}})).err)
	}
	requireSince(0)
	m.append(2000, 7, batchConfig{n: 1, id: -1})
	m.append(3000, 8, batchConfig{n: 1, id: -1})
	m.append(1000, 8, batchConfig{n: 1, id: -1}) // timestamp from a leader whose clock is slow
	m.append(4000, 8, batchConfig{n: 1, id: -1})
	requireSince(2000)
	markUploaded(7, 1)
	requireSince(3000)
	markUploaded(8, 2)
	requireSince(3000) // a partly uploaded run keeps its timestamp
	m.append(5000, 8, batchConfig{n: 1, id: -1})
	m.append(6000, 8, batchConfig{n: 1, id: -1})
	markUploaded(8, 3)
	requireSince(5000) // later batches started a new run
	markUploaded(8, 5)
	requireSince(0)
	m.append(7000, 8, batchConfig{n: 1, id: -1})
	require.NoError(t, m.apply(encodeDrop(7000, []uint64{8})).err)
	requireSince(0)
}
