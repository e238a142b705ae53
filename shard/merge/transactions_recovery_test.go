package merge

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// recoverWithout recovers the cluster from a backup while the object of one segment is missing. It writes no markers.
func (h *history) recoverWithout(backup *fsm.View, missing int) {
	h.t.Helper()
	r := &fsm.Recovery{ID: "01R", Base: backup, ClusterID: "c", ClusterName: "c", Shards: 1}
	for i, s := range h.partition(h.id).Segments {
		size, _ := h.meta.View().ObjectBytes(s.Object)
		footer, err := segment.ReadFooter(h.t.Context(), object.RangeReader{Getter: h.store}, s.Object, int64(size))
		require.NoError(h.t, err)
		if i != missing {
			r.Objects = append(r.Objects, fsm.FoundObject{Name: s.Object, SizeBytes: int64(size), Footer: footer})
		}
	}
	view, _, err := fsm.Recover(r)
	require.NoError(h.t, err)
	var snapshot bytes.Buffer
	require.NoError(h.t, fsm.WriteSnapshot(view, &snapshot))
	require.NoError(h.t, h.meta.state.Restore(&snapshot))
	h.transactions = nil
}

func TestRewritesKeepAbandonedPartsAborted(t *testing.T) {
	for _, policy := range []string{"compact", "delete"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory(t, policy)
			h.write(1, "a=committed")
			h.uploadAll()
			h.end(1, true)
			h.write(2, "a=undecided")
			h.uploadAll()
			h.recoverWithout(h.meta.View(), 1)
			for range 20 {
				h.write(noProducer, "b=later")
				h.uploadAll()
			}
			h.advance(48 * time.Hour)
			h.drain()

			s, _ := h.partition(h.id).FindSegment(2)
			require.True(t, s.Merged(), policy)
			require.Equal(t, []record.AbortedRange{{ProducerID: 2, First: 2, Last: 3}}, h.aborted(0, 3), policy)
			visible := h.readCommitted(h.storedBatches(), 0, 3)
			require.Len(t, visible, 1, policy)
			require.Zero(t, visible[0].Offset, policy)
		})
	}
}

func TestCompactionKeepsRecordsWhoseOutcomeIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "compact")
		backup := h.meta.View()
		h.write(noProducer, "a=1", "b=1")
		h.write(1, "a=unknown")
		h.uploadAll()
		h.end(1, true)
		h.uploadAll()
		h.write(noProducer, "b=2")
		h.uploadAll()
		h.recoverWithout(backup, 1)
		h.advance(time.Hour)
		h.drain()
		require.Equal(t, []string{"0:a", "2:a", "4:b"}, h.layout())
	})
}

func TestTombstoneDeletesRecordWhoseOutcomeIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "compact")
		backup := h.meta.View()
		h.write(noProducer, "a=1", "b=1")
		h.write(1, "a=unknown", "b=unknown")
		h.uploadAll()
		h.end(1, true)
		h.uploadAll()
		h.write(noProducer, "a", "c=1")
		h.uploadAll()
		h.recoverWithout(backup, 1)
		h.advance(time.Hour)
		h.drain()
		require.Equal(t, []string{"1:b", "3:b", "5:a", "6:c"}, h.layout())
		h.pass(func() {})
		require.Equal(t, []string{"1:b", "3:b", "6:c"}, h.layout(), "the deleted key does not come back")
	})
}
