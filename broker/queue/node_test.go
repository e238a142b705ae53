//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestIsolationSelectsTheRecords(t *testing.T) {
	for isolation, want := range map[string][2][]int64{"read_committed": {{0, 2, 5}, {7}}, "read_uncommitted": {{0, 1, 2, 5, 6, 7}, nil}} {
		for _, uploaded := range []int64{0, 3, 8} {
			everywhere(t, func(t *testing.T, f *fixture) {
				f.Meta.CreateQueue(t, "q", configs{groupconfig.IsolationLevel: isolation}, "jobs")
				f.Script(t, f.ids[0], "p 1 2 a1 c2 p 3 p")
				if uploaded > 0 {
					f.Upload(t, f.ids[0], uploaded)
				}
				first := f.drain()
				f.Script(t, f.ids[0], "a3")
				second := f.drain()
				require.Equal(t, want, [2][]int64{offsetsOf(first), offsetsOf(second)})
				f.mustSettle(accept, append(first, second...))
				require.Zero(t, f.stats(f.ids[0]).Lag())
			})
		}
	}
}

func TestCompactedRecordsAreSkipped(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		id := f.CreateCompactedTopic(t, "table")
		f.Meta.CreateQueue(t, "q", nil, "table")
		f.mustSettle(release, f.receive(3))
		f.Compact(t, id, "a", 1, 3)
		f.Compact(t, id, "b")
		f.Compact(t, id, "c", 9)
		f.Compact(t, id, "d")
		got := f.drain()
		require.ElementsMatch(t, []int64{1, 3, 9, 16, 17, 18, 19}, offsetsOf(got))
		f.mustSettle(accept, got)
		require.Zero(t, f.stats(id).Lag())
	})
}

func TestRetentionOvertakesAQueue(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		f.Store(t, f.ids[0], "a", "b", "c", "d")
		f.mustSettle(release, f.receive(1))
		f.deleteBefore(f.ids[0], 3)
		require.Equal(t, []int64{3}, offsetsOf(f.drain()))
	})
}

func TestQueueConsumesAMirroredTopic(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		id := f.CreateMirroredTopic(t, "copy")
		f.Meta.CreateQueue(t, "q", configs{groupconfig.IsolationLevel: "read_committed"}, "copy")
		f.CopySegment(t, id, 10, 2, 5)
		f.CopySegment(t, id, 20)
		f.CopySegment(t, id, 30, 25)
		f.WakeShards()
		got := f.drain()
		require.Equal(t, []int64{2, 5, 25}, offsetsOf(got))
		f.mustSettle(accept, got)
		require.Zero(t, f.stats(id).Lag())
	})
}

func TestDeadStoreUsesUpNoDelivery(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		id := f.Meta.CreateTopic(t, "old", 1, nil).PartitionIDs[0]
		f.Meta.CreateQueue(t, "q", nil, "old")
		f.storeMany(id, 1)
		f.Upload(t, id, 1)
		f.History.Set(func() { f.History.Hangs = true })
		brokertest.RequireReason(t, reason.ObjectStoreUnavailable, errorOf(f.tryReceive(1, time.Minute)))
		f.History.Set(func() {
			f.History.Hangs, f.History.Errs["one"] = false, reason.New(reason.ObjectStoreUnavailable, "503")
		})
		brokertest.RequireReason(t, reason.ObjectStoreUnavailable, errorOf(f.tryReceive(1, time.Second)))
		f.History.Set(func() { require.Less(t, f.History.Reads, 30) })
		f.History.Set(func() { clear(f.History.Errs) })
		require.Equal(t, []int32{1}, countsOf(f.receive(1)))
	})
}
