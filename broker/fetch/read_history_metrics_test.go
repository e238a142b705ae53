package fetch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestOnlyALongWaitForTheStoreIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		id := f.CreateMirroredTopic(t, "t")
		f.CopySegment(t, id, 2, 0)
		f.History.Hangs = true
		p, _ := f.Meta.View().Partition(id)
		for wait, want := range map[time.Duration]reason.Reason{time.Millisecond: reason.Canceled, routing.StallTime: reason.ObjectStoreUnavailable} {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(wait, cancel)
			_, err := f.readHistory(ctx, p, 0, 1)
			brokertest.RequireReason(t, want, err)
		}
	})
}

func TestOnlyNewSegmentsOfAMirrorAreRecentCopies(t *testing.T) {
	f := newFixture(t)
	isRecent := func(id uint64, age time.Duration) bool {
		p, _ := f.Meta.View().Partition(id)
		ms := time.Now().Add(-age).UnixMilli()
		return f.isRecentCopy(p, &fsm.Segment{FirstUploadMs: ms, LastUploadMs: ms})
	}
	mirrored := f.CreateMirroredTopic(t, "copy")
	require.True(t, isRecent(mirrored, 0))
	require.False(t, isRecent(mirrored, time.Hour))
	require.False(t, isRecent(f.Meta.CreateTopic(t, "own", 1, nil).PartitionIDs[0], 0))
}
