package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/events"
)

func TestLostQuorumIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log events.Log
		loseLeader := func(group transport.Group) *electionRecorder {
			e := &electionRecorder{cfg: &Config{ID: "n1/A", Group: group, Events: &log, Timeouts: Timeouts{Election: time.Second}}}
			e.leaderChanged("n2/B", 1, time.Now())
			e.leaderChanged("", 1, time.Now())
			return e
		}
		lostAt := time.Now()
		loseLeader(transport.Metadata)
		loseLeader(transport.Shard(0))
		loseLeader(transport.Shard(1))
		recovered, closed := loseLeader(transport.Shard(2)), loseLeader(transport.Shard(3))
		<-time.After(4 * time.Second)
		recovered.leaderChanged("n2/B", 1, time.Now())
		closed.stop()
		<-time.After(time.Minute)

		var got []string
		for _, e := range events.Timeline(map[string][]events.Event{"n1": log.Events()}) {
			require.Equal(t, events.Error, e.Severity)
			require.WithinDuration(t, lostAt, e.Time, 0)
			got = append(got, e.Message)
		}
		const rest = " for more than 5.0s. An election needs a majority of the replicas to be reachable."
		require.ElementsMatch(t, []string{"Node n1 found no leader for the metadata group" + rest, "Node n1 found no leader for shards 0-1" + rest}, got)
	})
}
