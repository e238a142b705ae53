package changes

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

// drain returns the messages in a log, newest first, and empties it.
func drain(log *events.Log) (out []string) {
	for _, e := range events.Timeline(map[string][]events.Event{"n1": log.Events()}) {
		out = append(out, e.Message)
	}
	*log = events.Log{}
	return out
}

func TestLivenessTellsAShutdownFromAFailure(t *testing.T) {
	var log events.Log
	l, view := NewLiveness("n1", &log), brokertest.NewMetadata(t).View()
	see := func(members ...gossip.Member) []string {
		l.update(members, view, true)
		return drain(&log)
	}
	n2, unregistered := gossip.Member{NodeID: "n2", StartedMs: 1}, gossip.Member{NodeID: "n9"}
	require.Empty(t, see(n2, unregistered))
	require.Empty(t, see(n2), "a node that is not a member may disappear")

	require.Equal(t, []string{"Node n2 announced a graceful shutdown."}, see(gossip.Member{NodeID: "n2", Leaving: true}))
	require.Empty(t, see())
	require.NotZero(t, l.DownSince("n2"))
	require.Equal(t, []string{"Node n2 is reachable again."}, see(n2))
	require.Zero(t, l.DownSince("n2"))

	failure := see()
	require.Len(t, failure, 1)
	require.Contains(t, failure[0], "Node n2 was declared unreachable by node n1")
}

func TestLivenessSaysOnlyWhatItKnows(t *testing.T) {
	n2 := func(startedMs uint64) []gossip.Member { return []gossip.Member{{NodeID: "n2", StartedMs: startedMs}} }
	for name, tc := range map[string]struct {
		steps    [][]gossip.Member
		noLeader bool
		want     []string // a prefix of each message
	}{
		"this node is cut off": {
			steps: [][]gossip.Member{n2(1), nil, n2(1)}, noLeader: true,
			want: []string{"Node n1 lost contact with node n2 and could not reach a leader", "Node n2 is reachable again from node n1."},
		},
		"quick restart": {
			steps: [][]gossip.Member{n2(1), n2(2), n2(2)},
			want:  []string{"Node n2 restarted, and node n1 received no announcement"},
		},
		"slow restart": {
			steps: [][]gossip.Member{n2(1), nil, n2(2), n2(2)},
			want:  []string{"Node n2 was declared unreachable", "Node n2 is reachable again."},
		},
		"older version stops": {
			steps: [][]gossip.Member{n2(0), nil},
			want:  []string{"Node n1 lost contact with node n2. It runs an older version"},
		},
		"quick upgrade": {steps: [][]gossip.Member{n2(0), n2(1)}},
		"fatal error": {
			steps: [][]gossip.Member{n2(1), {{NodeID: "n2", StartedMs: 1, Failed: true}}, nil},
			want:  []string{"Node n2 is stopping because of a fatal error."},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log events.Log
			l, view := NewLiveness("n1", &log), brokertest.NewMetadata(t).View()
			var got []string
			for _, members := range tc.steps {
				l.update(members, view, !tc.noLeader)
				got = append(got, drain(&log)...)
			}
			require.Len(t, got, len(tc.want))
			for i, want := range tc.want {
				require.Regexp(t, "^"+want, got[i])
			}
		})
	}
}

// partitionedMetadata is the metadata group on a node that can be cut off from the leader.
type partitionedMetadata struct {
	*brokertest.Metadata
	cutAt  atomic.Pointer[time.Time] // nil while the node is connected
	healed chan struct{}
}

func (m *partitionedMetadata) CurrentAt() time.Time {
	if at := m.cutAt.Load(); at != nil {
		return *at
	}
	return time.Now()
}

func (m *partitionedMetadata) Barrier(ctx context.Context) error {
	if m.cutAt.Load() != nil {
		select {
		case <-m.healed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func TestChangesMissedDuringAPartitionAreNotRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log events.Log
		meta := &partitionedMetadata{Metadata: brokertest.NewMetadata(t), healed: make(chan struct{})}
		setState := func(state metav1.NodeState) {
			meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{NodeId: "n3", State: state}}})
		}
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() { RecordMetadata(t.Context(), meta, &log, NewMetrics(nil)) })
		synctest.Wait()

		cutAt := time.Now()
		meta.cutAt.Store(&cutAt)
		<-time.After(5 * time.Minute)
		setState(metav1.NodeState_NODE_STATE_DRAINING)
		meta.cutAt.Store(nil)
		close(meta.healed)
		<-time.After(time.Hour) // a long time without changes is not a partition
		setState(metav1.NodeState_NODE_STATE_ACTIVE)
		synctest.Wait()
		require.Equal(t, []string{"Node n3 is active again and can hold replicas."}, drain(&log))
	})
}

func TestMetadataChanges(t *testing.T) {
	var log events.Log
	meta := brokertest.NewMetadata(t)
	after := func(change func()) []string {
		before := meta.View()
		change()
		recordChanges(&log, before, meta.View())
		return drain(&log)
	}
	require.Empty(t, after(func() { meta.CreateTopic(t, "t", 1, nil) }))
	require.Regexp(t, `^The cluster switched to feature level \d+`, after(func() { meta.FinishUpgrade(t) })[0])
	meta.CreateTopic(t, "wide", fsm.MaxTrashedPartitions, nil)
	require.Empty(t, after(func() { meta.TrashTopic(t, "t") }))
	require.Regexp(t, `^The deleted topic \w+ .* can no longer be restored`, after(func() { meta.TrashTopic(t, "wide") })[0])
	meta.RegisterNode(t, "spare")
	require.Equal(t, []string{"Node n3 is being drained. Its replicas and leaders move to other nodes."}, after(func() {
		meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
			NodeId: "n3", State: metav1.NodeState_NODE_STATE_DRAINING,
		}}})
	}))
	require.Equal(t, []string{"The cluster retired the replica of shards 0-1 on node n3."}, after(func() {
		for _, sh := range meta.View().Shards() {
			meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{
				Shard: sh.Number, Version: sh.Version, Replicas: sh.Replicas[:2],
			}}})
		}
	}))
}
