package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Clients count DUPLICATE_SEQUENCE as success for the whole request, so it must not hide the failure of another batch.
func TestDuplicateSequenceDoesNotHideFailures(t *testing.T) {
	const duplicate, gap = reason.DuplicateSequence, reason.OutOfOrderSequence
	data := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 3}, "v")
	for _, tt := range []struct {
		results []reason.Reason
		want    reason.Reason
	}{
		{[]reason.Reason{duplicate, gap}, gap},
		{[]reason.Reason{gap, duplicate}, gap},
		{[]reason.Reason{duplicate, reason.None, reason.ProducerFenced}, reason.ProducerFenced},
		{[]reason.Reason{duplicate, duplicate, reason.None}, duplicate},
	} {
		var w plannedWrite
		for _, r := range tt.results {
			w.batches = append(w.batches, &partitionBatch{batch: shard.AppendBatch{Data: data}, result: shard.AppendResult{Reason: r}})
		}
		_, err := w.outcome()
		require.Equal(t, tt.want, reason.Of(err).Reason, tt.results)
	}
}
