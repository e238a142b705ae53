package observability

import (
	"fmt"
	"slices"
	"strings"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// raftSink forwards selected hashicorp/raft metrics to Prometheus. It drops the rest, because the library puts peer ids
// into metric names, which makes their number unbounded. The library does not identify the Raft group, so each metric
// aggregates all Raft groups in the process.
//
// The library reports about twenty metrics for each log entry, and the CPU's caches are cold by the next one. The sink
// therefore finds a metric with a switch, which compares the name with constants in the code. A table would cost
// several cache misses for each metric.
type raftSink struct {
	commit, leaderStore, followerStore, appendEntries, requestVote, installSnapshot *histogram.Histogram
	applyBatch, snapshotCapture, snapshot, compact, lastContact                     *histogram.Histogram

	fsmBusy               prometheus.Observer
	transitions, timeouts *prometheus.CounterVec
}

var _ metrics.MetricSink = (*raftSink)(nil)

func newRaftSink(reg prometheus.Registerer) *raftSink {
	s := &raftSink{}
	charted := []string{"commit", "leader_store", "follower_store", "snapshot", "leader_last_contact"}
	add := func(h **histogram.Histogram, name, help string) {
		*h = histogram.New(reg, histogram.Opts{
			Name: "streamhouse_raft_" + name + "_seconds", Help: help, Start: 0.00025, Count: 16, ClassicOnly: !slices.Contains(charted, name),
		})
	}
	add(&s.commit, "commit", "Time from the leader accepting an entry until the entry is committed.")
	add(&s.leaderStore, "leader_store", "Time spent writing entries to the leader's log.")
	add(&s.followerStore, "follower_store", "Time spent writing entries to a follower's log.")
	add(&s.appendEntries, "append_entries", "Time spent by a follower handling an AppendEntries request.")
	add(&s.requestVote, "request_vote", "Time spent handling a RequestVote request.")
	add(&s.installSnapshot, "install_snapshot", "Time spent by a follower installing a snapshot from the leader.")
	add(&s.applyBatch, "apply_batch", "Time spent applying a batch of entries to the state machine.")
	add(&s.snapshotCapture, "snapshot_capture", "Time spent capturing a snapshot of the state machine.")
	add(&s.snapshot, "snapshot", "Total time spent taking a snapshot.")
	add(&s.compact, "compact", "Time spent truncating the log after a snapshot.")
	add(&s.lastContact, "leader_last_contact", "Time since the leader last had contact with each voter, including voters that are down.")
	factory := promauto.With(reg)
	s.fsmBusy = factory.NewHistogram(prometheus.HistogramOpts{
		Name:    "streamhouse_raft_fsm_busy_ratio",
		Help:    "Fraction of time that the state machine goroutine is busy.",
		Buckets: []float64{0.1, 0.25, 0.5, 0.75, 0.9, 0.99},
	})
	s.transitions = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_raft_transitions_total",
		Help: "Total number of transitions of this node's replicas to the follower, candidate or leader state.",
	}, []string{"state"})
	for _, state := range []string{"follower", "candidate", "leader"} {
		s.transitions.WithLabelValues(state)
	}
	s.timeouts = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_raft_timeouts_total",
		Help: "Total number of heartbeat timeouts on followers and lease timeouts on leaders.",
	}, []string{"kind"})
	for _, kind := range []string{"heartbeat", "leader_lease"} {
		s.timeouts.WithLabelValues(kind)
	}
	return s
}

// BridgeRaftMetrics registers the hashicorp/raft metrics with reg. The library has a single sink per process, so if
// several nodes run in one process, the last one to call this function receives all metrics.
func BridgeRaftMetrics(reg prometheus.Registerer) error {
	cfg := metrics.DefaultConfig("")
	cfg.EnableHostname = false
	cfg.EnableRuntimeMetrics = false
	// The sink uses only the trace label, so keep the library from copying the other labels for every sample.
	cfg.AllowedLabels = []string{tracing.TraceLabel}
	if _, err := metrics.NewGlobal(cfg, newRaftSink(reg)); err != nil {
		return fmt.Errorf("set up Raft metrics: %w", err)
	}
	return nil
}

// timerOf returns the histogram of durations with the given name, or nil.
func (s *raftSink) timerOf(parts []string) *histogram.Histogram {
	if len(parts) != 2 && len(parts) != 3 {
		return nil
	}
	switch parts[len(parts)-1] {
	case "commitTime":
		return s.commit
	case "writeLeader":
		return s.leaderStore
	case "writeFollower":
		return s.followerStore
	case "appendEntries":
		return s.appendEntries
	case "requestVote":
		return s.requestVote
	case "installSnapshot":
		if parts[1] == "rpc" { // The leader reports the same name under "replication".
			return s.installSnapshot
		}
	case "applyBatch":
		return s.applyBatch
	case "snapshot":
		return s.snapshotCapture
	case "takeSnapshot":
		return s.snapshot
	case "compactLogs":
		return s.compact
	case "lastContact":
		return s.lastContact
	}
	return nil
}

// IncrCounter increments the counter with the given name, if it is exported.
func (s *raftSink) IncrCounter(parts []string, val float32) {
	if len(parts) != 3 || val < 0 {
		return
	}
	switch name := parts[2]; name {
	case "follower", "candidate", "leader":
		s.transitions.WithLabelValues(name).Add(float64(val))
	case "heartbeat_timeout", "leader_lease_timeout":
		s.timeouts.WithLabelValues(strings.TrimSuffix(name, "_timeout")).Add(float64(val))
	}
}

// IncrCounterWithLabels drops the labels, which are peer ids.
func (s *raftSink) IncrCounterWithLabels(parts []string, val float32, _ []metrics.Label) {
	s.IncrCounter(parts, val)
}

// AddSample records an observation for the histogram with the given name, if it is exported.
func (s *raftSink) AddSample(parts []string, val float32) {
	if t := s.timerOf(parts); t != nil {
		t.Observe(float64(val) * 1e-3) // The library reports milliseconds.
	} else if len(parts) == 4 && parts[3] == "saturation" && parts[2] == "fsm" {
		s.fsmBusy.Observe(float64(val))
	}
}

// AddSampleWithLabels drops the library's labels, which are peer ids. A sample named tracing.CommitKey comes from a
// traced commit, and only adds an exemplar to the commit histogram.
func (s *raftSink) AddSampleWithLabels(parts []string, val float32, labels []metrics.Label) {
	if len(parts) == 1 && parts[0] == tracing.CommitKey && len(labels) == 1 {
		s.commit.AddExemplar(float64(val), prometheus.Labels{tracing.TraceLabel: labels[0].Value})
		return
	}
	s.AddSample(parts, val)
}

// SetGauge does nothing, because a gauge shared by all Raft groups would be meaningless.
func (s *raftSink) SetGauge([]string, float32) {}

// SetGaugeWithLabels does nothing.
func (s *raftSink) SetGaugeWithLabels([]string, float32, []metrics.Label) {}

// EmitKey does nothing.
func (s *raftSink) EmitKey([]string, float32) {}
