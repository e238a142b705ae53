package lag_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/shard/group"
)

func (f *fixture) join() {
	spec := group.Spec{MemberID: "m", Topics: []string{"t"}, SessionTimeoutMs: 300_000, RebalanceTimeoutMs: 300_000}
	_, err := f.Shards[0].GroupCoordinator().RunGroup(f.t.Context(), group.Command{
		Group: "g", Heartbeat: &group.Heartbeat{Sequence: 1, Spec: spec},
	})
	require.NoError(f.t, err)
}

func (f *fixture) count(metric string) int {
	return testutil.CollectAndCount(f.monitor.Collector(0), "streamhouse_consumer_"+metric)
}

func TestOldRecordsWithoutACommitAreNoLag(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(900), ago(800))
		f.upload(2)
		f.join()
		f.wait(200)
		p := f.report(f.t.Context())
		require.Equal(t, lag.NoCommit, p.Outlook)
		require.Nil(t, p.Seconds)
		require.Zero(t, p.Arrived)
		require.Equal(t, 1, f.count("lag_seconds"), "only the empty partition has a series")
		require.Zero(t, f.count("first_commit_wait_seconds"))
		require.Zero(t, f.reads.Load())
	})
}

func TestConsumerThatIsStuckBeforeItsFirstCommitIsStalled(t *testing.T) {
	run(t, func(f *fixture) {
		f.write(ago(900), ago(800))
		f.join()
		f.wait(101)
		f.write(ago(0))
		f.wait(10)
		require.Equal(t, lag.NoCommit, f.report(f.t.Context()).Outlook, "the consumer has time to commit")
		f.wait(80)
		p := f.report(f.t.Context())
		require.Equal(t, lag.Stalled, p.Outlook)
		require.Nil(t, p.Seconds)
		require.Equal(t, lag.Arrived{Records: 1, Seconds: 86}, p.Arrived)
		require.Equal(t, 1, f.count("first_commit_wait_seconds"))

		member := group.Committer{MemberID: "m", Epoch: 1, Sequence: 1}
		require.NoError(t, f.Shards[0].GroupCoordinator().CommitOffsets(f.t.Context(), "g", member, []group.Offset{{PartitionID: f.id, Offset: 3}}))
		require.Equal(t, lag.CaughtUp, f.report(f.t.Context()).Outlook)
		require.Zero(t, f.count("first_commit_wait_seconds"))
	})
}

func TestDeadConsumerIsStalledInAPartitionWithoutACommit(t *testing.T) {
	run(t, func(f *fixture) {
		topic, _ := f.Meta.View().Topic("t")
		other := []group.Offset{{PartitionID: topic.PartitionIDs[0]}}
		f.join()
		member := group.Committer{MemberID: "m", Epoch: 1, Sequence: 1}
		require.NoError(t, f.Shards[0].GroupCoordinator().CommitOffsets(f.t.Context(), "g", member, other))
		f.wait(400) // The member's session expires.
		f.write(ago(0))
		f.wait(120)
		require.Equal(t, lag.Stalled, f.report(f.t.Context()).Outlook)
		require.Equal(t, 1, f.count("first_commit_wait_seconds"))

		f.join()
		f.wait(20)
		require.Equal(t, lag.NoCommit, f.report(f.t.Context()).Outlook, "the new member may have started at the end")
		require.Zero(t, f.count("first_commit_wait_seconds"))
	})
}
