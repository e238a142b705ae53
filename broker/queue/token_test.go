package queue

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// Receipts outlive a rolling upgrade.
func TestReceiptFormatIsStable(t *testing.T) {
	require.Equal(t, "AQIDBKwC3Ylqzg", tokensOf("q").receipt(&nodev1.RecordLock{PartitionId: 2, Generation: 3, Id: 4}, 300))
}

func TestReceiptsRoundTripAndDetectDamage(t *testing.T) {
	rng, q := rand.New(rand.NewPCG(1, 2)), tokensOf("q")
	number := func() uint64 { return rng.Uint64() >> rng.IntN(64) }
	for range 2000 {
		want := []uint64{number(), number(), number(), number() >> 1}
		text := q.receipt(&nodev1.RecordLock{PartitionId: want[0], Generation: want[1], Id: want[2]}, int64(want[3]))
		got, ok := q.parseReceipt(text)
		require.True(t, ok)
		require.Equal(t, want, []uint64{got.GetPartitionId(), got.GetGeneration(), got.GetLockId(), uint64(got.GetOffset())})

		flipped := []byte(text)
		flipped[rng.IntN(len(text)-1)] ^= 1 << rng.IntN(7) // The last character has unused bits.
		for _, damaged := range []string{string(flipped), text[:rng.IntN(len(text))], q.encode(kindRedrive, want...)} {
			_, ok = q.parseReceipt(damaged)
			require.False(t, ok, damaged)
		}
	}
}

func FuzzTokens(f *testing.F) {
	f.Add([]byte{kindReceipt, 2, 3, 4, 5})
	f.Add([]byte{kindRedrive, 2, 9, 3, 0xff, 1})
	f.Add([]byte{kindRedrive, 2, 9, 2, 9, 2, 9})
	f.Add([]byte{kindRedrive, 7, 9})
	f.Add([]byte{kindOrderedRedrive, 1, 5, 2, 9})
	f.Add([]byte{kindOrderedRedrive, 3, 5, 2})
	q, topic := tokensOf("q"), &fsm.Topic{PartitionIDs: []uint64{2, 3}}
	f.Fuzz(func(t *testing.T, body []byte) {
		sealed := binary.BigEndian.AppendUint32(slices.Clip(body), crc32.Update(q.seed, castagnoli, body))
		for _, text := range []string{string(body), base64.RawURLEncoding.EncodeToString(sealed)} {
			st, _ := q.parseReceipt(text)
			require.GreaterOrEqual(t, st.GetOffset(), int64(0))
			r := redrive{queue: "q", copiedKeys: keySet{}}
			_ = r.resume([]*fsm.Topic{topic}, text)
			require.LessOrEqual(t, len(r.ends), 2)
			for _, end := range r.ends {
				require.Contains(t, topic.PartitionIDs, end.partitionID)
				require.GreaterOrEqual(t, end.offset, int64(0))
			}
		}
	})
}
