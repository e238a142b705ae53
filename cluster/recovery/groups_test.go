package recovery

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

func TestGroups(t *testing.T) {
	var logged bytes.Buffer
	b := newBackedUpSlot(t)
	b.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	b.m.checkpoint(b.bucket)
	p := mustPlan(t, b.bucket)
	require.NoError(t, p.Execute(t.Context(), b.bucket))
	save := func(recoveryID string, index uint64, data string) {
		require.NoError(t, b.Save(t.Context(), "C", 0, recoveryID, index, []byte(data)))
	}
	require.Zero(t, b.load(p.View))
	save("", 5, "0 0 1")
	save("", 20, "0 0 2")
	save("", 3, "0 0 3") // from a deposed leader
	require.NoError(t, b.Save(t.Context(), "C", 1, "", 30, []byte("0 0 0")))
	require.EqualValues(t, 2, b.load(p.View))
	require.Empty(t, logged.String())
	save("", 21, "corrupt")
	require.EqualValues(t, 2, b.load(p.View))
	require.Equal(t, 1, strings.Count(logged.String(), "is corrupt"), logged.String())
	save(p.View.RecoveryID(), 2, "0 0 4")
	require.EqualValues(t, 2, b.load(p.View), "a recovery ignores backups that were written after it")
	save("", 99, "0 0 5") // too late
	require.EqualValues(t, 4, b.load(mustPlan(t, b.bucket).View))
}

// Load returns the initial metadata of each later recovery epoch, which holds the partitions' end offsets at that time.
// It ignores unclaimed recoveries and later uploads.
func TestLoadReturnsLaterEpochs(t *testing.T) {
	b, m := withOrders(t)
	var logged bytes.Buffer
	g := &GroupBackups{Bucket: b, Grace: time.Hour, Logger: slog.New(slog.NewTextHandler(&logged, nil))}
	m.upload(b, 0, 5)
	require.NoError(t, g.Save(t.Context(), "C", 0, "", 5, []byte("0 0 1")))
	m.checkpoint(b)
	require.NoError(t, mustPlan(t, b).Execute(t.Context(), b)) // never claimed
	var epochIDs []string
	var views []*fsm.View
	for i := range 3 {
		m.upload(b, int64(5+i), 1)
		m.checkpoint(b)
		require.NoError(t, mustPlan(t, b).Execute(t.Context(), b))
		m = claimRecovery(t, b, "n1")
		epochIDs, views = append(epochIDs, m.View().RecoveryID()), append(views, m.View())
	}
	m.upload(b, 8, 10)
	ends := func(view *fsm.View) []int64 {
		t.Helper()
		saved, err := g.Load(t.Context(), view, view.SlotsOf(0), parseSlotState)
		require.NoError(t, err)
		require.Len(t, saved, 1)
		var ends []int64
		for _, v := range saved[0].EpochStarts {
			if v == nil {
				ends = append(ends, -1)
				continue
			}
			tp, _ := v.Topic("orders")
			p, _ := v.Partition(tp.PartitionIDs[0])
			ends = append(ends, p.NextBase())
		}
		return ends
	}
	require.Equal(t, []int64{6, 7, 8}, ends(views[2]))
	require.Equal(t, []int64{6}, ends(views[0]))
	require.Empty(t, logged.String())
	require.NoError(t, b.Delete(t.Context(), recoveryName("C", epochIDs[1])))
	require.Equal(t, []int64{6, -1, 8}, ends(views[2]))
	require.Contains(t, logged.String(), epochIDs[1])
	b.Before = func(_ context.Context, _, name string) error {
		if strings.HasSuffix(name, epochIDs[0]+metaSuffix) {
			return object.ErrUnavailable
		}
		return nil
	}
	_, err := g.Load(t.Context(), views[2], views[2].SlotsOf(0), parseSlotState)
	require.ErrorIs(t, err, object.ErrUnavailable, "an unavailable object store is not data loss")
}

func TestPlanKnowsAChangelogByTheGroupOfItsApplication(t *testing.T) {
	b := newBackedUpSlot(t)
	b.m.apply(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
	for _, name := range []string{"g-counts-changelog", "shop-db-changelog"} {
		b.m.apply(fsm.NewCommand(&metav1.CreateTopic{
			Name: name, Uuid: []byte(name[:16]), Partitions: 1, Config: map[string]string{fsm.ConfigCleanupPolicy: "compact"},
		}))
	}
	b.m.checkpoint(b.bucket)
	require.NoError(t, b.Save(t.Context(), "C", 0, "", 5, []byte("0 0 1")))
	c := testCluster
	c.OffsetGap, c.ParseGroups = 100, parseSlotState
	p, err := NewPlan(t.Context(), b.bucket, c)
	require.NoError(t, err)
	require.Equal(t, []int64{0, 100}, []int64{p.Report.Topics[0].Partitions[0].OffsetGap, p.Report.Topics[1].Partitions[0].OffsetGap})
}
