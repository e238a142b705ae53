package recovery

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

func (*fakeMetadata) Leader() (string, bool)        { return "n1", true }
func (*fakeMetadata) Barrier(context.Context) error { return nil }

func (m *fakeMetadata) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	m.apply(cmd)
	return &metav1.Result{}, nil
}

// copyDisk returns a metadata group that starts from a snapshot of m.
func (m *fakeMetadata) copyDisk() *fakeMetadata {
	m.t.Helper()
	var snapshot bytes.Buffer
	require.NoError(m.t, fsm.WriteSnapshot(m.View(), &snapshot))
	c := &fakeMetadata{t: m.t, state: fsm.New(), index: m.index}
	require.NoError(m.t, c.state.Restore(&snapshot))
	c.view.Store(c.state.View())
	c.isLeader.Store(true)
	return c
}

func (m *fakeMetadata) raiseLevelTo(level uint32) { m.apply(m.View().FeatureLevelCommand(level)) }

func TestOldDisksCannotChangeTheBucket(t *testing.T) {
	const before, current = fsm.FeatureLevelSafeguards - 1, fsm.FeatureLevelSafeguards
	for name, tc := range map[string]struct {
		diskLevel, bucketLevel uint32
		uploads, overtakes     bool
	}{
		"behind":                        {current, current, false, false},
		"overtaking":                    {current, current, false, true},
		"overtaking across an upgrade":  {before, current, false, true},
		"behind before the upgrade":     {before, before, false, false},
		"overtaking before the upgrade": {before, before, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			b, m := withOrders(t)
			m.raiseLevelTo(tc.diskLevel)
			listed := m.upload(b, 0, 4)
			m.checkpoint(b)
			old := m.copyDisk()
			m.raiseLevelTo(tc.bucketLevel)
			if tc.uploads {
				m.upload(b, 4, 3)
			}
			m.checkpoint(b)
			if tc.overtakes {
				old.index += 1000
				old.raiseLevelTo(current)
			}
			contents := names(t, b, "")
			for range 2 { // A restart does not change the result.
				old = old.copyDisk()
				c, err := NewCheckpointer(Config{Metadata: old, Bucket: b})
				require.NoError(t, err)
				require.ErrorIs(t, c.write(t.Context()), ErrBehindBucket)
				require.ErrorIs(t, put(t.Context(), NewGuard(old, b, nil).Bucket(), "C/new", nil), ErrBehindBucket)
				require.ErrorIs(t, NewGuard(old, b, nil).Bucket().Delete(t.Context(), listed), ErrBehindBucket)
				require.ErrorIs(t, NewGuard(old, b, nil).Run(t.Context()), ErrBehindBucket)
			}
			require.Equal(t, contents, names(t, b, ""))
			require.NoError(t, NewGuard(m.copyDisk(), b, nil).Check(t.Context()), "the current disks still work")

			require.NoError(t, mustPlan(t, b).Execute(t.Context(), b))
			recovered := claimRecovery(t, b, "n1")
			recovered.checkpoint(b)
			require.NoError(t, NewGuard(recovered, b, nil).Check(t.Context()), "the backups of the earlier epoch do not count")
			require.Equal(t, m.objects(), recovered.objects())
		})
	}
}

func TestSchemaBackupRevealsOldDisks(t *testing.T) {
	c := newSchemaCluster(t)
	old := c.copyDisk()
	c.register("a")
	require.NoError(t, c.saver.saveChanges(t.Context()))
	require.NoError(t, NewGuard(c, c.bucket, nil).Check(t.Context()))
	require.ErrorIs(t, NewGuard(old, c.bucket, nil).Check(t.Context()), ErrBehindBucket)
}

func TestShutdownRevealsOldDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, m := withOrders(t)
		m.raiseLevelTo(fsm.FeatureLevel)
		c, err := NewCheckpointer(Config{Metadata: m, Bucket: b})
		require.NoError(t, err)
		require.NoError(t, c.write(t.Context()))
		require.False(t, c.due(time.Now().Add(time.Hour)), "recording a backup is not a change that needs another")
		g := NewGuard(m.copyDisk(), b, nil)
		c.Flush(t.Context())
		require.NoError(t, g.Check(t.Context()))
		m.upload(b, 0, 1)
		c.Flush(t.Context())
		require.ErrorIs(t, g.Check(t.Context()), ErrBehindBucket)
	})
}

// laggingReplica catches up with its leader in a barrier, if it has one.
type laggingReplica struct {
	*fakeMetadata

	leader *fakeMetadata
}

func (r *laggingReplica) Barrier(context.Context) error {
	if r.leader == nil {
		return errors.New("no leader")
	}
	r.view.Store(r.leader.View())
	return nil
}

func TestGuardWaitsForTheStoreAndTheLeader(t *testing.T) {
	b, m := withOrders(t)
	m.raiseLevelTo(fsm.FeatureLevel)
	replica := &laggingReplica{fakeMetadata: m.copyDisk()}
	m.checkpoint(b)
	g := NewGuard(replica, b, nil)
	failing := "LIST"
	b.Before = func(_ context.Context, op, name string) error {
		if op == failing || name == failing {
			return object.ErrUnavailable
		}
		return nil
	}
	require.ErrorIs(t, put(t.Context(), g.Bucket(), "C/new", nil), object.ErrUnavailable)
	require.ErrorIs(t, g.Blocked(), object.ErrUnavailable)
	failing = "GET"
	require.ErrorIs(t, put(t.Context(), g.Bucket(), "C/new", nil), object.ErrUnavailable)
	backups := names(t, b, "/metadata/")
	failing = backups[len(backups)-1] // One unreadable backup does not block the check.
	require.ErrorContains(t, put(t.Context(), g.Bucket(), "C/new", nil), "no leader")
	require.NoError(t, errors.Join(g.Err(), g.Blocked()))
	replica.leader = m
	require.NoError(t, put(t.Context(), g.Bucket(), "C/new", nil))
	failing = "LIST"
	require.NoError(t, g.Bucket().Delete(t.Context(), "C/new"), "only the first change needs a listing")
}

func TestUndeletableBackupKeepsNoOthers(t *testing.T) {
	b, m := withOrders(t)
	for range 12 {
		m.checkpoint(b)
	}
	all := names(t, b, "/metadata/")
	b.Before = func(_ context.Context, _, name string) error {
		if name == all[0] {
			return object.ErrDenied
		}
		return nil
	}
	require.ErrorIs(t, removeOld(t.Context(), b, metadataPrefix("C"), 0, time.Now().Add(time.Hour)), object.ErrDenied)
	require.Equal(t, append([]string{all[0]}, all[12-minBackups:]...), names(t, b, "/metadata/"))
}
