package broker

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// A group has its own series only while it exists. At other times its counts have an empty group label, so an unknown
// name creates no series.
func TestGroupDeletionRemovesSeries(t *testing.T) {
	f := newFixture(t)
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	f.syncTopics()
	f.countConsumed("t", "reader", 1)
	f.CountConsumeError("t", "reader", fetch.OutOfRange(1, 2, 3))
	count := func() int { return testutil.CollectAndCount(f.metrics.consumerRecords) }
	before := count()
	f.syncGroups(t.Context())
	require.Equal(t, before, count(), "there is no such group")
	require.InDelta(t, 1, testutil.ToFloat64(f.metrics.consumerRecords.WithLabelValues("t", "")), 0)
	require.InDelta(t, 1, testutil.ToFloat64(f.metrics.consumerErrors.WithLabelValues("t", "", typeOutOfRange)), 0)
	require.Empty(t, f.metrics.groups())

	f.join(t)
	f.countConsumed("t", "g", 5)
	f.syncGroups(t.Context())
	f.countConsumed("t", "g", 2)
	require.Equal(t, before+1, count())
	require.InDelta(t, 7, testutil.ToFloat64(f.metrics.consumerRecords.WithLabelValues("t", "g")), 0)

	// Without offsets, the group would disappear with its last member.
	coordinator := f.Shards[f.Coordinator(t, "g")].GroupCoordinator()
	require.NoError(t, coordinator.CommitOffsets(t.Context(), "g", group.Committer{MemberID: "m", Epoch: 1}, []group.Offset{{PartitionID: id}}))
	require.NoError(t, f.LeaveGroup(t.Context(), "g", group.Leave{MemberID: "m", Epoch: 1}))
	_, err := f.RunGroupCommand(t.Context(), group.Command{Group: "g", Delete: &group.Delete{}})
	require.NoError(t, err)
	for range 2 {
		f.syncGroups(t.Context())
		require.Equal(t, before, count())
	}
}

// A group has series with the value 0 even on a node that has never served it.
func TestExportGroupsCreatesSeries(t *testing.T) {
	f := newFixture(t)
	topic := f.Meta.CreateTopic(t, "t", 1, nil)
	f.syncTopics()
	before := testutil.CollectAndCount(f.metrics.consumerRecords)
	coordinator := f.Shards[f.Coordinator(t, "g")]
	require.NoError(t, coordinator.GroupCoordinator().CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: topic.PartitionIDs[0], Offset: 1}}))
	for range 2 {
		f.exportGroups()
		require.Equal(t, before+1, testutil.CollectAndCount(f.metrics.consumerRecords))
	}
	require.Equal(t, []string{"g"}, f.metrics.groups())
}

// While a group's coordinator is unavailable, the group's record counts stay pending. Its errors are exported with an
// empty group label, because an alert must see that commits fail. They are not moved to the group's series later.
func TestRecordCountsStayPendingWithoutCoordinator(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 1, nil)
	f.syncTopics()
	f.join(t)
	coordinator := f.Shards[f.Coordinator(t, "g")]
	leader := coordinator.LeaderID
	coordinator.Set(func() { coordinator.LeaderID = "" })
	f.countConsumed("t", "g", 5)
	f.CountConsumeError("t", "g", routing.NoLeader(0, nil))
	f.CountConsumeError("t", "failing", routing.NoLeader(0, nil))
	errs := func(group string) float64 {
		return testutil.ToFloat64(f.metrics.consumerErrors.WithLabelValues("t", group, typeUnavailable))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	f.syncGroups(ctx)
	require.InDelta(t, 2, errs(""), 0)
	require.Equal(t, []string{"g"}, f.metrics.groups())
	require.Equal(t, 1, f.metrics.pendingPairs)
	coordinator.Set(func() { coordinator.LeaderID = leader })
	f.syncGroups(t.Context())
	require.InDelta(t, 5, testutil.ToFloat64(f.metrics.consumerRecords.WithLabelValues("t", "g")), 0)
	require.InDelta(t, 2, errs(""), 0)
	require.Zero(t, errs("g"))
	f.CountConsumeError("t", "g", routing.NoLeader(0, nil))
	require.InDelta(t, 1, errs("g"), 0)
}

// An unavailable coordinator does not delay the counts of another coordinator's groups.
func TestCoordinatorsAreQueriedConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		f.syncTopics()
		names := make([]string, len(f.Shards)) // one group for each shard
		for i := 0; slices.Contains(names, ""); i++ {
			name := fmt.Sprintf("g%d", i)
			names[f.Coordinator(t, name)] = name
		}
		for round := range 16 { // shards are queried in random order
			unavailable := round % len(names)
			leader := f.Shards[unavailable].LeaderID
			f.Shards[unavailable].Set(func() { f.Shards[unavailable].LeaderID = "" })
			for _, name := range names {
				f.countConsumed("t", name, 1)
			}
			f.syncGroups(t.Context())
			require.Equal(t, names[unavailable:unavailable+1], f.metrics.groups())
			f.Shards[unavailable].Set(func() { f.Shards[unavailable].LeaderID = leader })
			f.syncGroups(t.Context())
			require.Empty(t, f.metrics.groups())
		}
	})
}

// Counting concurrently with the deletion of topics and groups must not leave their series behind.
func TestDeletedSeriesAreNotRecreated(t *testing.T) {
	m, without, with := NewMetrics(nil), brokertest.ViewOf(t), brokertest.ViewOf(t, "t")
	m.sync(without)
	empty := testutil.CollectAndCount(m.consumerErrors)
	emptyProducers := testutil.CollectAndCount(m.producerErrors)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil {
				m.count("t", "g", 1, typeTimeout)
				m.countProduceError("t", reason.DeadlineExceeded)
			}
		})
	}
	defer cancel()
	for range 100 {
		m.addTopic("t", with)
		m.count("t", "g", 1, typeTimeout)
		m.resolve("g", true)
		runtime.Gosched()
		m.sync(without)
		runtime.Gosched()
		require.Equal(t, empty, testutil.CollectAndCount(m.consumerErrors))
		require.Equal(t, emptyProducers, testutil.CollectAndCount(m.producerErrors))
	}
	cancel()
	wg.Wait()
	m.resolve("g", false)
	require.Zero(t, m.pairs)
	require.Zero(t, m.pendingPairs)
	require.Empty(t, m.exported)
	require.Empty(t, m.pending)
}

// Deleting a topic drops its pending counts and keeps those of other topics.
func TestTopicDeletionDropsPendingCounts(t *testing.T) {
	m := NewMetrics(nil)
	m.sync(brokertest.ViewOf(t, "t", "u"))
	m.count("t", "g", 1, "")
	m.count("u", "g", 1, "")
	m.count("t", "h", 1, "")
	require.Equal(t, 3, m.pendingPairs)
	m.sync(brokertest.ViewOf(t, "u"))
	require.Equal(t, 1, m.pendingPairs)
	require.Equal(t, []string{"g"}, m.groups())
	m.resolve("g", true)
	require.InDelta(t, 1, testutil.ToFloat64(m.consumerRecords.WithLabelValues("u", "g")), 0)
}
