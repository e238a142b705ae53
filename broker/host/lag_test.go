package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
)

// newTestLookup returns the lookup for one scrape of node n1. seen holds the results of earlier scrapes.
func newTestLookup(f *brokertest.Cluster, seen *routing.Watermarks) *watermarkLookup {
	m := newWatermarkLookup(New(Config{NodeID: "n1", Metadata: f.Meta, Peers: f.Peers}), seen)
	m.local = func(number uint32) (scrapedReplica, bool) {
		local, ok := f.Local.Local(number)
		if !ok {
			return nil, false
		}
		return local.(*brokertest.Replica), true
	}
	return m
}

// partition returns a partition from this node's metadata.
func partition(t *testing.T, f *brokertest.Cluster, id uint64) *fsm.Partition {
	t.Helper()
	p, ok := f.Meta.View().Partition(id)
	require.True(t, ok)
	return p
}

// A stalled leader costs a scrape only one timeout, regardless of the number of partitions and groups. The high
// watermarks of other shards, and of shards with a local replica, are still reported.
func TestScrapeToleratesStalledLeader(t *testing.T) {
	for hasReplicas, want := range map[bool]int{false: 4, true: 8} {
		synctest.Test(t, func(t *testing.T) {
			f := brokertest.NewCluster(t, hasReplicas)
			ids := f.Meta.CreateTopic(t, "t", 8, nil).PartitionIDs
			stalled := f.Peers["n2"] // leader of one of the two shards
			stalled.Stalled = true
			f.Shards[1].Set(func() { f.Shards[1].Applied["n1"] = 0 })
			lookup, start, known := newTestLookup(f, routing.NewWatermarks()), time.Now(), 0
			for range 3 { // three groups consume the topic
				for _, id := range ids {
					if _, ok := lookup.get(t.Context(), partition(t, f, id)); ok {
						known++
					}
				}
			}
			require.Equal(t, lagRequestTimeout, time.Since(start))
			require.Equal(t, 1, stalled.Count("GetHighWatermark")+stalled.Count("GetReplica"))
			require.Equal(t, 3*want, known, "with replicas: %t", hasReplicas)
		})
	}
}

// A replica that is new or lagging must not make a group's lag look smaller than it is.
func TestScrapeQueriesLeaderIfReplicaLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		id := f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs[1]
		require.EqualValues(t, 1, partition(t, f, id).Shard, "the partition must be in the shard that n2 leads")
		f.Store(t, id, "0", "1", "2", "3", "4")
		f.Upload(t, id, 3)
		scrape := func(seen *routing.Watermarks) int {
			watermark, ok := newTestLookup(f, seen).get(t.Context(), partition(t, f, id))
			require.True(t, ok)
			return int(watermark)
		}
		seen := routing.NewWatermarks()
		for _, applied := range []int64{0, 4} {
			f.Shards[1].Set(func() { f.Shards[1].Applied["n1"] = applied })
			require.Equal(t, 5, scrape(seen), "the local replica has applied %d records", applied)
		}
		for _, n := range []string{"n2", "n3"} {
			f.Peers[n].Down = true
		}
		require.Equal(t, 5, scrape(seen), "the leader's earlier response must be used")
		require.Equal(t, 4, scrape(routing.NewWatermarks()), "the local replica's value must be used")
		f.Shards[1].Set(func() { f.Shards[1].Applied["n1"] = 0 })
		require.Equal(t, 3, scrape(routing.NewWatermarks()), "the uploaded end must be used")
	})
}

// If the local replica has caught up, a scrape sends the leader only one request for all partitions.
func TestScrapeSendsOneRequestPerShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		const partitions = 8
		ids := f.Meta.CreateTopic(t, "t", partitions, nil).PartitionIDs
		for _, id := range ids {
			f.Store(t, id, "0", "1", "2")
		}
		scrape := func() {
			t.Helper()
			lookup := newTestLookup(f, routing.NewWatermarks())
			for _, id := range ids {
				watermark, ok := lookup.get(t.Context(), partition(t, f, id))
				require.True(t, ok)
				require.EqualValues(t, 3, watermark)
			}
			require.Zero(t, f.Peers["n2"].Count("GetHighWatermark"))
		}
		scrape()
		require.Equal(t, 1, f.Peers["n2"].Count("GetReplica"))

		// The scrape waits for entries that are in flight.
		f.Shards[1].Set(func() { f.Shards[1].Applied["n1"] = 2 })
		time.AfterFunc(lagCatchUpTimeout/2, func() { f.Shards[1].Set(func() { delete(f.Shards[1].Applied, "n1") }) })
		scrape()
		require.Zero(t, f.Peers["n3"].Count("GetReplica"), "n3 is not the leader")
	})
}

// The end of a replica that a partition has not reached yet would make the lag 0.
func TestScrapeOmitsPartitionBetweenShards(t *testing.T) {
	f := brokertest.NewCluster(t, true)
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	f.Meta.FinishUpgrade(t)
	f.Store(t, id, "0", "1")
	commit, arrive := f.FenceInSteps(t, id)
	commit()
	_, known := newTestLookup(f, routing.NewWatermarks()).get(t.Context(), partition(t, f, id))
	require.False(t, known)

	arrive()
	watermark, _ := newTestLookup(f, routing.NewWatermarks()).get(t.Context(), partition(t, f, id))
	require.EqualValues(t, 2, watermark)
}
