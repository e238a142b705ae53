package routing_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestConditionsThatEndTheWaitForALeader(t *testing.T) {
	const short, query, election = 100 * time.Millisecond, routing.QueryTimeout, 2 * time.Second
	noLeader := func(f *brokertest.Cluster) { f.Shards[1].Set(func() { f.Shards[1].LeaderID = "" }) }
	allDown := func(f *brokertest.Cluster) { f.Peers["n2"].Down, f.Peers["n3"].Down = true, true }
	leaderStalled := func(f *brokertest.Cluster) { noLeader(f); f.Peers["n2"].Stalled = true }
	allStalled := func(f *brokertest.Cluster) { f.Peers["n2"].Stalled, f.Peers["n3"].Stalled = true, true }
	for name, tt := range map[string]struct {
		arrange func(*brokertest.Cluster)
		faults  map[string]fitness.Cause
		// earlier is the timeout of a call that precedes the measured one, or 0 if there is none.
		earlier time.Duration
		polling bool
		leader  string
		after   time.Duration
	}{
		"the leader confirms":   {arrange: func(*brokertest.Cluster) {}, leader: "n2"},
		"this node is elected":  {arrange: func(f *brokertest.Cluster) { noLeader(f); electLater(f.Shards[1], "n1/r") }, leader: "n1", after: 2 * short},
		"the election is slow":  {arrange: noLeader, after: election},
		"all queries fail":      {arrange: allDown, after: election},
		"all queries time out":  {arrange: allStalled, after: election},
		"polling, no leader":    {arrange: noLeader, polling: true, after: short},
		"polling, queries fail": {arrange: allDown, polling: true, after: short},

		"polling, a query times out":         {arrange: leaderStalled, polling: true, after: election},
		"after a timeout, a replica replies": {arrange: leaderStalled, earlier: time.Minute, after: short},
		"after a timeout, queries fail":      {arrange: allDown, earlier: time.Minute, after: short},
		"after a timeout, queries time out":  {arrange: allStalled, earlier: time.Minute, after: query + 50*time.Millisecond},
		"after a caller's shorter deadline":  {arrange: noLeader, earlier: time.Second, after: election},

		"sick, without a response": {arrange: allStalled, faults: map[string]fitness.Cause{"n1": fitness.Network}, leader: "n2", after: query},
		"sick, with a response": {
			arrange: func(f *brokertest.Cluster) { f.Peers["n2"].Stalled = true },
			faults:  map[string]fitness.Cause{"n1": fitness.Network}, after: election,
		},
		"sick, but not hanging": {arrange: allStalled, faults: map[string]fitness.Cause{"n1": fitness.DiskSlow}, after: election},
		"sick like most nodes": {
			arrange: allStalled, faults: map[string]fitness.Cause{"n1": fitness.Network, "n3": fitness.Network}, after: election,
		},
		"sick and without heartbeats, after a timeout": {
			arrange: func(f *brokertest.Cluster) { noLeader(f); allStalled(f) }, faults: map[string]fitness.Cause{"n1": fitness.Network},
			earlier: time.Minute, after: election,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, ctx := brokertest.NewCluster(t, true), t.Context()
				tt.arrange(f)
				for nodeID, fault := range tt.faults {
					f.SetFaults(nodeID, fault)
				}
				if tt.earlier > 0 {
					earlierCtx, cancel := context.WithTimeout(ctx, tt.earlier)
					defer cancel()
					require.Empty(t, f.Router.LiveLeader(earlierCtx, 1).NodeID)
				}
				if tt.polling {
					ctx = routing.ForPollingClient(ctx)
				}
				started := time.Now()
				require.Equal(t, tt.leader, f.Router.LiveLeader(ctx, 1).NodeID)
				// An event at the time of a poll may be noticed only by the next one.
				require.WithinRange(t, time.Now(), started.Add(tt.after), started.Add(tt.after+10*time.Millisecond))
			})
		})
	}
}
