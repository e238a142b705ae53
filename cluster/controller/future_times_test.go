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

// ahead returns the time of a clock that is 30 days ahead.
func ahead() time.Time { return time.Now().Add(720 * hour) }

func nameAt(at time.Time) string {
	return segment.Name("C", 0, 0, ulid.MustNew(ulid.Timestamp(at), nil))
}

func (s *janitorFixture) markAhead() {
	s.t.Helper()
	s.put("C/00/0/a.seg")
	s.mustPropose(fsm.NewCommand(&metav1.DropObjects{Objects: []string{"C/00/0/a.seg"}, TimeMs: ahead().UnixMilli()}))
}

func TestObjectMarkedInTheFutureIsDeletedAfterTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.markAhead()
		advance(hour - time.Minute)
		require.Len(t, s.names(), 1)
		advance(3 * time.Minute)
		require.Empty(t, s.names())
		advance(forgetAfter)
		require.False(t, s.View().ObjectDropped("C/00/0/a.seg"), "the marker must be forgotten too")
	})
}

func TestObjectMarkedInTheFutureBecomesOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJanitorFixture(t, nil)
		s.markAhead()
		s.beforeRequest(func(context.Context, string, string) error { return object.ErrDenied })
		advance(3 * hour)
		require.InDelta(t, (2 * hour).Seconds(), s.janitor.overdueSeconds(), 120)
	})
}

func TestUploadFromTheFutureExpires(t *testing.T) {
	for _, skew := range []time.Duration{5 * hour, 720 * hour} {
		synctest.Test(t, func(t *testing.T) {
			s := newJanitorFixture(t, map[string]string{"retention.ms": fmt.Sprint((10 * hour).Milliseconds())})
			s.upload(nameAt(time.Now().Add(skew)), 1, 0)
			advance(10*hour - time.Minute)
			require.Zero(t, s.logStart(1))
			advance(3 * time.Minute)
			require.EqualValues(t, 10, s.logStart(1))
		})
	}
}

func TestNewLeaderDeletesUploadFromTheFutureWithALaterOne(t *testing.T) {
	now := time.Now()
	p := &fsm.Partition{Segments: []fsm.Segment{
		{Object: nameAt(ahead()), EndOffset: 10},
		{Object: nameAt(now.Add(-2 * hour)), BaseOffset: 10, EndOffset: 20},
		{Object: nameAt(ahead().Add(hour)), BaseOffset: 20, EndOffset: 30},
	}}
	for retention, want := range map[time.Duration]int64{hour: 20, 3 * hour: 0} {
		config := (&fsm.Topic{Config: map[string]string{fsm.ConfigRetentionMs: fmt.Sprint(retention.Milliseconds())}}).EffectiveConfig()
		require.Equal(t, want, firstRetainedOffset(p, config, new(partitionTimes), nil, now.UnixMilli()))
	}
}

func TestTombstonesFromTheFutureExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := withTombstones(t, 5*hour)
		for id := uint64(1); id <= 2; id++ {
			s.mustPropose(fsm.NewCommand(&metav1.NoteCompaction{
				PartitionId: id, EndOffset: 10, RemovedTombstonesEndOffset: 10, KeptTombstones: true, TimeMs: ahead().UnixMilli(),
			}))
		}
		advance(5*hour - time.Minute)
		s.requireExpired(false)
		advance(3 * time.Minute)
		s.requireExpired(true)
	})
}
