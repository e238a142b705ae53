package observability

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

func TestRaftMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	require.NoError(t, BridgeRaftMetrics(reg))
	t.Cleanup(func() { require.NoError(t, BridgeRaftMetrics(prometheus.NewRegistry())) })

	metrics.IncrCounter([]string{"raft", "state", "leader"}, 1)
	metrics.IncrCounter([]string{"raft", "transition", "heartbeat_timeout"}, 2)
	metrics.AddSample([]string{"raft", "commitTime"}, 3)
	metrics.AddSampleWithLabels([]string{"raft", "thread", "fsm", "saturation"}, 0.5, []metrics.Label{{Name: "peer_id", Value: "x"}})
	metrics.IncrCounter([]string{"raft", "replication", "appendEntries", "logs", "n2/01J"}, 1)
	for _, took := range []float32{0.0039, 0.0035, 1000} { // a value in the +Inf bucket gets an exemplar too
		metrics.AddSampleWithLabels([]string{tracing.CommitKey}, took, []metrics.Label{{Name: tracing.TraceLabel, Value: fmt.Sprint("t", took)}})
	}
	metrics.SetGauge([]string{"raft", "peers"}, 3)
	metrics.EmitKey([]string{"raft", "x"}, 3)

	require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(`
# HELP streamhouse_raft_timeouts_total Total number of heartbeat timeouts on followers and lease timeouts on leaders.
# TYPE streamhouse_raft_timeouts_total counter
streamhouse_raft_timeouts_total{kind="heartbeat"} 2
streamhouse_raft_timeouts_total{kind="leader_lease"} 0
# HELP streamhouse_raft_transitions_total Total number of transitions of this node's replicas to the follower, candidate or leader state.
# TYPE streamhouse_raft_transitions_total counter
streamhouse_raft_transitions_total{state="candidate"} 0
streamhouse_raft_transitions_total{state="follower"} 0
streamhouse_raft_transitions_total{state="leader"} 1
`), "streamhouse_raft_timeouts_total", "streamhouse_raft_transitions_total"))
	families, err := reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == "streamhouse_raft_commit_seconds" {
			h := f.GetMetric()[0].GetHistogram()
			require.InDelta(t, 0.003, h.GetSampleSum(), 1e-6)
			require.EqualValues(t, 1, h.GetSampleCount(), "traced commits add only exemplars")
			var ids []string
			for _, b := range h.GetBucket() {
				if e := b.GetExemplar(); e != nil {
					require.LessOrEqual(t, e.GetValue(), b.GetUpperBound())
					ids = append(ids, e.GetLabel()[0].GetValue())
				}
			}
			require.Equal(t, []string{"t0.0035", "t1000"}, ids, "the latest exemplar of each bucket")
		}
	}
	problems, err := testutil.GatherAndLint(reg)
	require.NoError(t, err)
	require.Empty(t, problems)

	commit, apply, rpc := []string{"raft", "commitTime"}, []string{"raft", "apply"}, []string{"raft", "replication", "appendEntries", "rpc"}
	labels := []metrics.Label{{Name: "peer_id", Value: "x"}}
	require.Zero(t, testing.AllocsPerRun(1000, func() {
		metrics.MeasureSince(commit, time.Now())
		metrics.IncrCounter(apply, 1)
		metrics.MeasureSinceWithLabels(rpc, time.Now(), labels)
	}), "the metrics reported for every entry must not allocate")
}

func TestEveryRaftTimerHasItsKey(t *testing.T) {
	reg := prometheus.NewRegistry()
	s := newRaftSink(reg)
	want := make(map[string]float64)
	for key, name := range map[string]string{
		"raft.commitTime": "commit", "raft.log.writeLeader": "leader_store", "raft.log.writeFollower": "follower_store",
		"raft.rpc.appendEntries": "append_entries", "raft.rpc.requestVote": "request_vote", "raft.rpc.installSnapshot": "install_snapshot",
		"raft.fsm.applyBatch": "apply_batch", "raft.fsm.snapshot": "snapshot_capture", "raft.snapshot.takeSnapshot": "snapshot",
		"raft.compactLogs": "compact", "raft.leader.lastContact": "leader_last_contact",
	} {
		seconds := float32(len(want) + 1)
		want["streamhouse_raft_"+name+"_seconds"] = float64(seconds)
		s.AddSample(strings.Split(key, "."), 1000*seconds)
	}
	s.AddSample([]string{"raft", "replication", "installSnapshot"}, 1000)
	s.AddSample([]string{"raft", "thread", "main", "saturation"}, 1)
	families, err := reg.Gather()
	require.NoError(t, err)
	got := make(map[string]float64)
	for _, f := range families {
		if sum := f.GetMetric()[0].GetHistogram().GetSampleSum(); sum > 0 && !strings.HasSuffix(f.GetName(), histogram.NativeSuffix) {
			got[f.GetName()] = sum
		}
	}
	require.InDeltaMapValues(t, want, got, 1e-6)
}
