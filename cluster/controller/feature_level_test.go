package controller

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// The cluster switches to a feature level once every node supports it. A new cluster whose nodes all support the level
// switches immediately.
func TestFeatureLevelIsRaised(t *testing.T) {
	s := newSim(t, 1)
	s.level = fsm.FeatureLevel
	s.join("n1")
	s.step()
	require.Equal(t, uint32(fsm.FeatureLevel), s.view().FeatureLevel(), "the level is raised in the first step, before any shard serves requests")

	s = boot(t, 1, "n1", "n2", "n3")
	for _, node := range []string{"n1", "n2", "n3"} {
		require.Equal(t, uint32(1), s.view().FeatureLevel())
		s.level = fsm.FeatureLevel + 1 // newer than this controller
		s.join(node)
		s.converge()
	}
	require.Equal(t, uint32(fsm.FeatureLevel), s.view().FeatureLevel())
}

func TestNewClusterDoesNotWaitForTheObjectStoreToRaiseItsLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 2)
		s.level = fsm.FeatureLevel
		s.join("n1")
		f := newFakeCluster(s)
		startController(t, f, func(c *Config) {
			c.UpgradeHeld = func(ctx context.Context) (bool, error) { <-ctx.Done(); return false, ctx.Err() }
		})
		advance(time.Second)
		f.check(func(s *sim) { require.EqualValues(t, fsm.FeatureLevel, s.view().FeatureLevel()) })
	})
}

// The level does not change while the upgrade is on hold. If reading the hold hangs, other actions are not delayed.
func TestHeldFeatureLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := boot(t, 2, "n1")
		s.level = fsm.FeatureLevel
		n, _ := s.view().Node("n1")
		s.apply(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			NodeId: n.ID, Incarnation: n.Incarnation, MetadataReplicaId: n.MetadataReplicaID, RaftAddr: n.RaftAddr, FeatureLevel: s.level,
		}}})
		f := newFakeCluster(s)
		holds := make(chan bool)
		startController(t, f, func(c *Config) {
			c.UpgradeHeld = func(ctx context.Context) (bool, error) {
				select {
				case held := <-holds:
					return held, nil
				case <-ctx.Done():
					return false, ctx.Err()
				}
			}
		})
		advance(time.Second)
		f.update(func(s *sim) { s.join("n2"); s.join("n3") })
		advance(time.Second)
		f.check(func(s *sim) { s.requireReplicated(3) })
		advance(time.Minute)
		holds <- true
		advance(time.Second)
		f.check(func(s *sim) { require.EqualValues(t, 1, s.view().FeatureLevel()) })
		holds <- false
		advance(time.Second)
		f.check(func(s *sim) { require.EqualValues(t, fsm.FeatureLevel, s.view().FeatureLevel()) })
	})
}
