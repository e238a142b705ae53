package host

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/events"
)

func TestFullDiskIsRecordedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		r := Reporter{NodeID: "n1", Events: new(events.Log), Logger: slog.New(slog.DiscardHandler), CheckWritable: func() error {
			if age := time.Since(start); age <= 20*time.Second && age != 10*time.Second { // a moment with free space is no recovery
				return errors.New("the disk is full")
			}
			return nil
		}}
		var announced []bool
		r.Announce = func(rejects bool) error { announced = append(announced, rejects); return nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, r.Run(ctx))
		require.Equal(t, []bool{true, false}, slices.Compact(announced))
		got := r.Events.Events()
		require.Len(t, got, 2)
		require.Equal(t, "Node n1 started to reject writes: the disk is full.", got[0].Message)
		require.Equal(t, events.Error, got[0].Severity)
		require.Equal(t, "Node n1 accepts writes again after 20s.", got[1].Message)
	})
}

func TestDeadlineOfTheCallerOnlyCancelsTheStoreCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Reporter{CheckWritable: func() error { return nil }, CheckStore: func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}}
		impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		require.Equal(t, context.Canceled.Error(), r.Report(impatient).ObjectStoreError)
		require.Equal(t, context.DeadlineExceeded.Error(), r.Report(t.Context()).ObjectStoreError)
	})
}

func TestOnlyABusyNodeReportsItsHeaviestClient(t *testing.T) {
	for busy, want := range map[string]string{"": "/", "its CPUs are saturated": "batch/export"} {
		r := Reporter{
			CheckWritable: func() error { return nil }, CheckStore: func(context.Context) error { return nil },
			Busy: func() (string, string) { return busy, "" }, HeaviestClient: func() (string, string) { return "export", "batch" },
		}
		got := r.Report(t.Context()).Proto()
		require.Equal(t, want, got.GetHeaviestClientUser()+"/"+got.GetHeaviestClient())
	}
}
