package fetch

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/prefetch"
)

// coldHistory has nothing in its cache, and records how many partitions each call of Prepare has listed.
type coldHistory struct {
	History
	prepared []int
}

func (h *coldHistory) Prepare(_ context.Context, reqs []prefetch.Request, _ int) []bool {
	h.prepared = append(h.prepared, len(reqs))
	return slices.Repeat([]bool{false}, len(reqs))
}

// A fetch waits for the object store only if it has nothing else to return.
func TestFetchDefersColdPartitions(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	f.Meta.CreateTopic(t, "recent", 1, nil)
	f.write(t, "t", "old", "new")
	f.Upload(t, id, 2)
	f.write(t, "recent", "here")
	history := &coldHistory{History: f.History}
	f.cfg.History = history

	reads := []PartitionRead{{Topic: "t", MaxBytes: 1000}, {Topic: "recent", MaxBytes: 1000}}
	f.ReadPartitions(t.Context(), reads, 1<<20, 1<<20, time.Hour)
	require.Equal(t, []int{1}, history.prepared, "only the uploaded partition needs the store, and the fetch does not wait for minBytes")
	require.Zero(t, f.History.Reads)
	require.NoError(t, reads[0].Err)
	require.EqualValues(t, 2, reads[0].HighWatermark)
	require.Positive(t, reads[1].Bytes())

	reads[1].Offset = 1
	f.ReadPartitions(t.Context(), reads, 1, 1<<20, time.Hour)
	require.Positive(t, reads[0].Bytes())
}

// A response holds no buffers for the batches that did not fit, or for the passes before its last one.
func TestFetchHoldsOnlyTheBuffersThatItReturns(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	f.write(t, "t", "old")
	f.Upload(t, id, 1)
	ctx, response := inflight.NewLimiter(1 << 20).WithPooledResponse(t.Context())
	reads := []PartitionRead{{Topic: "t", MaxBytes: 1000}, {Topic: "t", MaxBytes: 1}, {Topic: "t", MaxBytes: 1}}
	f.ReadPartitions(ctx, reads, 1<<20, 1<<20, 10*time.Millisecond)
	require.Equal(t, 1, inflight.Lease(ctx).Len())
	require.Contains(t, string(reads[0].Records.Parts[0]), "old")
	response.End()
	require.NotContains(t, string(reads[0].Records.Parts[0]), "old", "the buffer was not released")
}

// Only the returned bytes are reserved, so a read that an open transaction cuts short must not keep its whole buffer.
func TestCommittedFetchReleasesAMostlyUnusedBuffer(t *testing.T) {
	f, id := newScriptFixture(t, "p 1 p p p p")
	f.Upload(t, id, 6)
	ctx, response := inflight.NewLimiter(1 << 20).WithPooledResponse(t.Context())
	defer response.End()
	reads := []PartitionRead{{Topic: "t", MaxBytes: 1000, Committed: true}}
	f.ReadPartitions(ctx, reads, 1, 1<<20, time.Minute)
	require.Equal(t, []int64{0}, fetchedOffsets(t, &reads[0]))
	require.Zero(t, inflight.Lease(ctx).Len())
}
