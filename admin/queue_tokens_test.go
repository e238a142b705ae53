package admin

import (
	"math/rand/v2"
	"net/url"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestQueuePageTokensRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	throughToken := func(text string) string {
		token := queuePageToken(text)
		require.Equal(t, url.QueryEscape(token), token)
		_, from, err := parseQueuePage(0, token)
		require.NoError(t, err)
		return from
	}
	for range 2000 {
		name := make([]rune, rng.IntN(60))
		for i := range name {
			name[i] = rng.Int32N(1<<20) >> rng.IntN(20)
		}
		require.Equal(t, string(name), throughToken(string(name)))

		want := &streamhousev1.UnsettledRecord{
			Topic:     "-._"[rng.IntN(4):] + strconv.FormatUint(rng.Uint64(), 2+rng.IntN(35)),
			Partition: rng.Int32() >> rng.IntN(32), Offset: rng.Int64() >> rng.IntN(64),
		}
		got, err := parseUnsettledPosition(throughToken(unsettledPosition(want)))
		require.NoError(t, err)
		require.True(t, proto.Equal(want, got), "got %v, want %v", got, want)
	}
}

func FuzzQueuePageTokens(f *testing.F) {
	for i, text := range []string{"!", "", "jobs 1 2", "jobs -1 2", "jobs 1 -2", "jobs 1 2 x", "jobs 2147483648 0", "\xff 0 0"} {
		f.Add(int32(i-1)*300, text)
	}
	f.Fuzz(func(t *testing.T, size int32, text string) {
		for _, token := range []string{text, queuePageToken(text)} {
			limit, from, err := parseQueuePage(size, token)
			if err != nil {
				continue
			}
			require.Positive(t, limit)
			require.LessOrEqual(t, limit, maxQueuePageSize)
			if start, err := parseUnsettledPosition(from); err == nil && from != "" {
				require.Equal(t, from, unsettledPosition(start))
				require.GreaterOrEqual(t, start.GetPartition(), int32(0))
				require.GreaterOrEqual(t, start.GetOffset(), int64(0))
			}
		}
	})
}
