package recovery

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestPlanDoesNotSkipBackupOfHigherLevel(t *testing.T) {
	b, m := withOrders(t)
	m.checkpoint(b)
	m.apply(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel + 1}}})
	m.checkpoint(b)
	_, err := NewPlan(t.Context(), b, testCluster)
	require.ErrorIs(t, err, fsm.ErrFeatureLevel)
}

func TestLastBackupIsInBucket(t *testing.T) {
	b, m := withOrders(t)
	const grace = 5 * time.Second
	c, err := NewCheckpointer(Config{Metadata: m, Bucket: b, Grace: grace})
	require.NoError(t, err)
	require.Nil(t, c.LastBackup())
	require.NoError(t, c.write(t.Context()))
	written := m.View()
	m.upload(b, 0, 1)
	require.False(t, c.due(c.lastAt.Add(grace-time.Second)))
	require.True(t, c.due(c.lastAt.Add(grace)))
	b.Before = func(_ context.Context, op, _ string) error {
		if op == "PUT" {
			return errors.New("503")
		}
		return nil
	}
	require.Error(t, c.write(t.Context()))
	require.Same(t, written, c.LastBackup())
}
