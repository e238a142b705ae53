package record

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestOnlyManyNearlyEmptyHeadersAreRejected(t *testing.T) {
	for _, c := range []struct {
		header   Header
		count    int
		rejected bool
	}{
		{Header{}, freeHeaders, false},
		{Header{Key: "key", Value: []byte("12")}, 200_000, false},
		{Header{}, 2 * freeHeaders, true},
	} {
		b := build(t, BuilderConfig{ProducerID: -1}, Record{Headers: slices.Repeat([]Header{c.header}, c.count)})
		_, err := b.Check(Limits{})
		require.NoError(t, err, "a stored or mirrored batch remains valid")
		_, native := b.Check(Limits{MaxRecordBytes: 8 << 20})
		_, _, kafka := b.Normalize(KafkaRules{MaxMessageBytes: 8 << 20, MaxBatchBytes: 16 << 20, MaxTimestampMs: math.MaxInt64})
		for _, err := range []error{native, kafka} {
			if c.rejected {
				require.ErrorContains(t, err, "use fewer or longer headers")
				require.Equal(t, reason.RecordTooLarge, reason.Of(err).Reason)
			} else {
				require.NoError(t, err)
			}
		}
	}
}
