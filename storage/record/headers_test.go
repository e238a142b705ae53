package record

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// The result does not depend on where the bytes are split into parts, even inside a header.
func TestSharedBatchesBefore(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var all, want []byte
		end := rng.Int64N(12)
		for offset := range int64(10) {
			b := NewMarker(1, 0, true, 5)
			if rng.IntN(3) > 0 {
				bl := NewBuilder(BuilderConfig{ProducerID: -1})
				bl.Append(Record{TimestampMs: 5, Value: make([]byte, rng.IntN(200))})
				var err error
				b, err = bl.Build()
				require.NoError(t, err)
			}
			b.SetBaseOffset(offset)
			if all = append(all, b...); offset < end {
				want = all
			}
		}
		shared := Share(all)
		shared.Parts = nil
		for rest := all; len(rest) > 0; {
			n := min(rng.IntN(150), len(rest))
			shared.Parts, rest = append(shared.Parts, rest[:n]), rest[n:]
		}
		got := shared.Before(end)
		require.Equal(t, Share(want), Share(bytes.Join(got.Parts, nil)))
		got.Parts = Share(want).Parts
		require.Equal(t, Share(want), got)
	}
}

func TestShareDoesNotCountMarkers(t *testing.T) {
	shared := Share(NewMarker(1, 0, false, 5))
	require.Zero(t, shared.Records)
	require.EqualValues(t, 1, shared.End)
}
