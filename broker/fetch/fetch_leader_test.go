package fetch

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// An object store that fails or hangs affects only the partitions that need it, not the other partitions of the
// request.
func TestStoreFailureAffectsOnlyItsPartitions(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	f.Meta.CreateTopic(t, "healthy", 1, nil)
	f.write(t, "t", "old", "new")
	f.Upload(t, id, 2)
	f.write(t, "healthy", "here")
	read := func() []PartitionRead {
		reads := []PartitionRead{{Topic: "t", MaxBytes: 1000}, {Topic: "healthy", MaxBytes: 1000}}
		f.ReadPartitions(t.Context(), reads, 1, 1000, 0)
		require.NoError(t, reads[1].Err)
		require.Positive(t, reads[1].Bytes())
		return reads
	}
	require.Positive(t, read()[0].Bytes())

	f.History.Errs = map[string]error{"one": errors.New("the store is down")}
	require.Error(t, read()[0].Err)

	f.History.Hangs = true
	slow := read()[0]
	require.NoError(t, slow.Err, "a timeout is not an error; the client retries")
	require.Zero(t, slow.Bytes())
}

// A follower distinguishes an offset that is out of range from one that it has not replicated yet.
func TestFollowerFetchOffsetRange(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n2/r", "n2/r"
	topic := f.Meta.CreateTopic(t, "t", 1, nil)
	p, _ := f.Meta.View().Partition(topic.PartitionIDs[0])
	f.write(t, "t", "a", "b", "c")
	f.Shards[p.Shard].Applied["n1"] = 1
	read := func(r PartitionRead) PartitionRead {
		r.Topic, r.MaxBytes = "t", 1000
		reads := []PartitionRead{r}
		f.ReadPartitions(t.Context(), reads, 1, 1000, 0)
		return reads[0]
	}
	first := read(PartitionRead{AnyReplica: true})
	require.Positive(t, first.Bytes())
	lagging := read(PartitionRead{AnyReplica: true, Offset: 2})
	require.NoError(t, lagging.Err)
	require.True(t, lagging.OffsetNotReached)
	brokertest.RequireReason(t, reason.OffsetOutOfRange, read(PartitionRead{AnyReplica: true, Offset: 9}).Err)

	// The leader redirects a client in another zone to a follower, unless the offset is out of range.
	f.Shards[p.Shard].LeaderID = "n1/r"
	delete(f.Shards[p.Shard].Applied, "n1")
	known, beyond := read(PartitionRead{PreferredNodes: []string{"n3"}, Offset: 2}), read(PartitionRead{PreferredNodes: []string{"n3"}, Offset: 9})
	require.NoError(t, known.Err)
	require.Equal(t, "n3", known.Redirect)
	brokertest.RequireReason(t, reason.OffsetOutOfRange, beyond.Err)
	for _, r := range []PartitionRead{known, beyond} {
		require.Zero(t, r.Bytes())
		require.Equal(t, int64(3), r.HighWatermark, "clients need the high watermark to reset their position")
	}
}

// A read that returns less than minBytes does not wait for new records if the partition has more to read.
func TestShortReadsDoNotWait(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	f.write(t, "t", "a", "b", "c")
	for _, uploaded := range []bool{false, true} {
		if uploaded {
			f.Upload(t, id, 2)
		}
		started := time.Now()
		reads := []PartitionRead{{Topic: "t", MaxBytes: 1}}
		f.ReadPartitions(t.Context(), reads, 1<<20, 1<<20, time.Minute)
		require.NoError(t, reads[0].Err)
		require.Positive(t, reads[0].Bytes())
		require.Less(t, time.Since(started), 10*time.Second)
	}
}
