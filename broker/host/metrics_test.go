package host

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/shard/group"
)

// lagCollector collects the lag of one group in one partition.
type lagCollector struct {
	*shardsCollector
	lookup   *watermarkLookup
	progress group.Progress
}

func (l lagCollector) Collect(ch chan<- prometheus.Metric) {
	l.collectLag(context.Background(), ch, l.lookup, []group.Progress{l.progress})
}

// requireScraped checks the scraped lag of a group in partition 0 of topic t. If want is -1, there must be no series.
func requireScraped(t *testing.T, want int, f *brokertest.Cluster, progress group.Progress) {
	t.Helper()
	c := lagCollector{newShardsCollector(New(Config{Metadata: f.Meta, Peers: f.Peers})), newTestLookup(f, routing.NewWatermarks()), progress}
	if want < 0 {
		require.Zero(t, testutil.CollectAndCount(c, "streamhouse_consumer_lag"))
		return
	}
	require.Equal(t, 1, testutil.CollectAndCount(c, "streamhouse_consumer_lag"))
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(c)
	families, err := reg.Gather()
	require.NoError(t, err)
	require.InDelta(t, want, families[0].GetMetric()[0].GetGauge().GetValue(), 0)
}

// frozenReplica is a replica whose disk responds only when thaw is closed.
type frozenReplica struct {
	scrapedReplica
	thaw chan struct{}
}

func (r frozenReplica) AppliedIndex() uint64 {
	<-r.thaw
	return 7
}

func TestScrapeWaitsOnceForAFrozenDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, local := New(Config{Metadata: brokertest.NewMetadata(t)}), frozenReplica{thaw: make(chan struct{})}
		lookup, started := newWatermarkLookup(h, nil), time.Now()
		for number := range uint32(20) {
			_, ok := lookup.appliedIndex(number, local)
			require.False(t, ok)
		}
		require.Equal(t, scrapeDiskTimeout, time.Since(started))
		close(local.thaw)
		index, _ := newWatermarkLookup(h, nil).appliedIndex(0, local)
		require.EqualValues(t, 7, index)
	})
}

// Lag is unknown if nothing is committed, and is measured from the log start offset if the commit is below it.
// The series is removed when the topic is deleted.
func TestScrapedLag(t *testing.T) {
	f := brokertest.NewCluster(t, true)
	topic := f.Meta.CreateTopic(t, "t", 1, nil)
	id := topic.PartitionIDs[0]
	progress := group.Progress{Group: "g", PartitionID: id, Committed: -1}
	requireScraped(t, 0, f, progress)
	f.Store(t, id, "0", "1", "2", "3", "4")
	requireScraped(t, -1, f, progress)
	f.Upload(t, id, 3)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: id, LogStartOffset: 3}}})
	progress.Committed = 1
	requireScraped(t, 2, f, progress)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: topic.UUID[:]}}})
	requireScraped(t, -1, f, progress)
}

// A group whose members have left also reports the partitions for which it never committed an offset.
func TestLagOfUncommittedPartitions(t *testing.T) {
	f := brokertest.NewCluster(t, false)
	ids := f.Meta.CreateTopic(t, "t", 3, nil).PartitionIDs
	progress := []group.Progress{{Group: "members", PartitionID: ids[1], Committed: 7}, {Group: "alone", PartitionID: ids[1], Committed: 7}}
	all := addUncommittedPartitions(f.Meta.View(), progress, func(group string) bool { return group == "members" })
	require.ElementsMatch(t, append(progress,
		group.Progress{Group: "members", PartitionID: ids[0], Committed: -1},
		group.Progress{Group: "members", PartitionID: ids[2], Committed: -1},
	), all)
}
