package share

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestRetentionOfASealedRecordCountsFromItsOwnUpload(t *testing.T) {
	const t0 = 1_800_000_000_000
	var entries []fsm.PageEntry
	for i := range int64(3) {
		s := fsm.Segment{BaseOffset: i, EndOffset: i + 1, FirstUploadMs: t0 + 100*i + 50, LastUploadMs: t0 + 100*i + 100}
		entries = append(entries, fsm.PageEntry{Segment: s})
	}
	pageErr, reads := error(nil), 0
	a := &admission{nowMs: t0 + 1000, manifest: &fsm.Partition{Segments: []fsm.Segment{fsm.NewReference("p", entries)}}}
	a.retentionMs = 2000
	a.resolve = func(_ *fsm.Segment, offset int64) (*fsm.Segment, error) {
		reads++
		return &entries[offset].Segment, pageErr
	}
	require.True(t, a.retainedAt(1, t0+2050))
	require.False(t, a.retainedAt(1, t0+2301))
	require.True(t, a.retainedAt(3, t0+3000), "the record is not uploaded")
	require.Zero(t, reads, "the reference alone decides these")
	require.True(t, a.retainedAt(1, t0+2200))
	require.False(t, a.retainedAt(1, t0+2201))

	pageErr, a.delays, a.letters, a.capacity, a.wanted = errOutage, true, true, 10, 10
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	b.Append(record.Record{Headers: []record.Header{{Key: DeliverAtHeader, Value: []byte("1800000002100")}}})
	stored, err := b.Build()
	require.NoError(t, err)
	require.ErrorIs(t, a.scan(&reading{end: 1, batches: []batch{{Batch: stored, visible: true}}, resolve: a.resolve}), errOutage)
	require.Empty(t, a.spans, "an outage must not make a dead letter of the record")
}
