package controller

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func (s *janitorFixture) mustPropose(cmd *metav1.Command) {
	s.t.Helper()
	_, err := s.Propose(s.t.Context(), cmd)
	require.NoError(s.t, err)
}

func TestJanitorWaitsForBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.upload("C/00/0/a.seg", 1, 0)
		s.lastBackup.Store(s.View())
		s.trim(1, 10)
		advance(hour)
		require.Zero(t, s.janitor.overdueSeconds(), "the grace period has not ended")
		advance(2 * hour)
		require.Len(t, s.names(), 1, "the last backup lists the object")
		require.InDelta(t, (2 * hour).Seconds(), s.janitor.overdueSeconds(), 120)
		s.lastBackup.Store(nil)
		advance(2 * time.Minute)
		require.Empty(t, s.names())
		require.Zero(t, s.janitor.overdueSeconds())
	})
}

func TestDeniedDeletionIsOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.upload("C/00/0/a.seg", 1, 0)
		s.beforeRequest(func(context.Context, string, string) error { return object.ErrDenied })
		s.trim(1, 10)
		advance(3 * hour)
		require.InDelta(t, (2 * hour).Seconds(), s.janitor.overdueSeconds(), 120)
		s.update(func(*sim) { s.isLeader = false })
		require.Zero(t, s.janitor.overdueSeconds())
	})
}

// withTombstones returns a fixture in which a pass has just kept tombstones in both partitions, and the metadata from
// before that pass.
func withTombstones(t *testing.T, deleteRetention time.Duration) (*janitorFixture, *fsm.View) {
	t.Helper()
	s := newJanitorFixture(t, nil)
	s.update(func(sim *sim) {
		sim.level = fsm.FeatureLevel
		sim.join("n1")
	})
	s.mustPropose(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevelMerges}}})
	s.mustPropose(fsm.NewCommand(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{
		fsm.ConfigCleanupPolicy: "compact", fsm.ConfigDeleteRetention: fmt.Sprint(deleteRetention.Milliseconds()),
	}}))
	before := s.View()
	for id := uint64(1); id <= 2; id++ {
		s.upload(fmt.Sprintf("C/00/0/%d.seg", id), id, 0)
		s.mustPropose(&metav1.Command{Command: &metav1.Command_NoteCompaction{NoteCompaction: &metav1.NoteCompaction{
			PartitionId: id, EndOffset: 10, KeptTombstones: true, TimeMs: time.Now().UnixMilli(),
		}}})
	}
	return s, before
}

func (s *janitorFixture) requireExpired(want bool) {
	s.t.Helper()
	for id := uint64(1); id <= 2; id++ {
		p, _ := s.View().Partition(id)
		require.Equal(s.t, want, p.Tombstones.Expired)
	}
}

func TestTombstonesExpire(t *testing.T) {
	for deleteRetention, want := range map[time.Duration]time.Duration{5 * hour: 5 * hour, 0: 2 * hour} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := withTombstones(t, deleteRetention)
			advance(want - time.Minute)
			s.requireExpired(false)
			advance(2 * time.Minute)
			s.requireExpired(true)
		})
	}
}

func TestTombstonesWaitForBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, before := withTombstones(t, 0)
		s.lastBackup.Store(before)
		advance(3 * hour)
		s.requireExpired(false)
		s.lastBackup.Store(nil)
		advance(time.Minute)
		s.requireExpired(true)
	})
}

func TestTombstonesWaitOnClockSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := withTombstones(t, 0)
		s.update(func(sim *sim) {
			sim.join("n2")
			sim.join("n3")
			s.clocks = map[string]time.Duration{"n2": -100 * hour, "n3": -100 * hour}
		})
		advance(3 * hour)
		s.requireExpired(false)
	})
}

func TestRetentionOfLostAndMergedSegments(t *testing.T) {
	name := func(ms uint64) string { return segment.Name("C", 0, 0, ulid.MustNew(ms, nil)) }
	p := &fsm.Partition{Segments: []fsm.Segment{
		{Object: name(100), EndOffset: 10},
		{Object: fsm.LostObject("C", 1, 10, 20), BaseOffset: 10, EndOffset: 20},
		{Object: name(900), BaseOffset: 20, EndOffset: 30, FirstUploadMs: 200, LastUploadMs: 300},
	}}
	config := (&fsm.Topic{Config: map[string]string{fsm.ConfigRetentionMs: "1000"}}).EffectiveConfig()
	require.EqualValues(t, 10, firstRetainedOffset(p, config, new(partitionTimes), nil, 1300), "the newest record of the merged segment has not expired")
	require.EqualValues(t, 30, firstRetainedOffset(p, config, new(partitionTimes), nil, 1301), "the age of the merged object does not count")
}
