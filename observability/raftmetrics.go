package observability

import (
	"fmt"
	"slices"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/tracing"
)

// raftSink forwards selected hashicorp/raft metrics to Prometheus. It drops the rest, because the library puts peer ids
// into metric names, which makes their number unbounded. The library does not identify the Raft group, so each metric
// aggregates all Raft groups in the process.
type raftSink struct {
	slots   [raftSlots]*raftMetric // indexed by raftSlot
	commits *timer
}

// raftMetric is the destination of one library metric. Either counter or observer is set.
type raftMetric struct {
	name     []string // the library's key
	counter  prometheus.Counter
	observer prometheus.Observer
	factor   float64 // converts the library's unit to the base unit
}

var _ metrics.MetricSink = (*raftSink)(nil)

// raftCommit names the histogram that gets exemplars.
const raftCommit = "commit"

// raftTimers lists the library's timers, which it reports in milliseconds. The keys are string literals, so they share
// memory with the library's keys and compare quickly.
var raftTimers = []struct {
	key        []string
	name, help string
}{
	{[]string{"raft", "commitTime"}, raftCommit, "Time from the leader accepting an entry until the entry is committed."},
	{[]string{"raft", "log", "writeLeader"}, "leader_store", "Time spent writing entries to the leader's log."},
	{[]string{"raft", "log", "writeFollower"}, "follower_store", "Time spent writing entries to a follower's log."},
	{[]string{"raft", "rpc", "appendEntries"}, "append_entries", "Time spent by a follower handling an AppendEntries request."},
	{[]string{"raft", "rpc", "requestVote"}, "request_vote", "Time spent handling a RequestVote request."},
	{[]string{"raft", "rpc", "installSnapshot"}, "install_snapshot", "Time spent by a follower installing a snapshot from the leader."},
	{[]string{"raft", "fsm", "applyBatch"}, "apply_batch", "Time spent applying a batch of entries to the state machine."},
	{[]string{"raft", "fsm", "snapshot"}, "snapshot_capture", "Time spent capturing a snapshot of the state machine."},
	{[]string{"raft", "snapshot", "takeSnapshot"}, "snapshot", "Total time spent taking a snapshot."},
	{[]string{"raft", "compactLogs"}, "compact", "Time spent truncating the log after a snapshot."},
	{[]string{"raft", "leader", "lastContact"}, "leader_last_contact", "Time since the leader last had contact with each voter, including voters that are down."},
}

func newRaftSink(reg prometheus.Registerer) *raftSink {
	s := &raftSink{}
	for _, t := range raftTimers {
		h := &timer{desc: prometheus.NewDesc("streamhouse_raft_"+t.name+"_seconds", t.help, nil, nil), created: time.Now()}
		s.add(t.key, &raftMetric{observer: h, factor: 1e-3})
		reg.MustRegister(h)
		if t.name == raftCommit {
			s.commits = h
		}
	}
	factory := promauto.With(reg)
	s.add([]string{"raft", "thread", "fsm", "saturation"}, &raftMetric{factor: 1, observer: factory.NewHistogram(prometheus.HistogramOpts{
		Name:    "streamhouse_raft_fsm_busy_ratio",
		Help:    "Fraction of time that the state machine goroutine is busy.",
		Buckets: []float64{0.1, 0.25, 0.5, 0.75, 0.9, 0.99},
	})})
	states := factory.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_raft_transitions_total",
		Help: "Total number of transitions of this node's replicas to the follower, candidate or leader state.",
	}, []string{"state"})
	for _, state := range []string{"follower", "candidate", "leader"} {
		s.add([]string{"raft", "state", state}, &raftMetric{counter: states.WithLabelValues(state)})
	}
	timeouts := factory.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_raft_timeouts_total",
		Help: "Total number of heartbeat timeouts on followers and lease timeouts on leaders.",
	}, []string{"kind"})
	s.add([]string{"raft", "transition", "heartbeat_timeout"}, &raftMetric{counter: timeouts.WithLabelValues("heartbeat")})
	s.add([]string{"raft", "transition", "leader_lease_timeout"}, &raftMetric{counter: timeouts.WithLabelValues("leader_lease")})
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

// raftSlots is large enough to give every name its own slot.
const raftSlots = 64

// raftSlot returns a metric's index in raftSink.slots, which is a hash of the last part of its name.
func raftSlot(last string) int {
	if last == "" {
		return 0
	}
	return (13*len(last) + int(last[0])) % raftSlots
}

func (s *raftSink) add(name []string, m *raftMetric) {
	slot := &s.slots[raftSlot(name[len(name)-1])]
	if *slot != nil {
		panic(fmt.Sprintf("metrics %v and %v hash to the same slot; change the factor in raftSlot", (*slot).name, name))
	}
	m.name = name
	*slot = m
}

// find returns the metric with the given name, or nil. The library reports about twenty metrics per log entry, most of
// which are dropped. A map lookup would dominate the cost, because the map is evicted from the CPU caches between
// entries.
func (s *raftSink) find(parts []string) *raftMetric {
	if len(parts) == 0 {
		return nil
	}
	m := s.slots[raftSlot(parts[len(parts)-1])]
	if m == nil || !slices.Equal(m.name, parts) {
		return nil
	}
	return m
}

// IncrCounter increments the counter with the given name, if it is exported.
func (s *raftSink) IncrCounter(parts []string, val float32) {
	if m := s.find(parts); m != nil && m.counter != nil && val >= 0 {
		m.counter.Add(float64(val))
	}
}

// IncrCounterWithLabels drops the labels, which are peer ids.
func (s *raftSink) IncrCounterWithLabels(parts []string, val float32, _ []metrics.Label) {
	s.IncrCounter(parts, val)
}

// AddSample records an observation for the histogram with the given name, if it is exported.
func (s *raftSink) AddSample(parts []string, val float32) {
	if m := s.find(parts); m != nil && m.observer != nil {
		m.observer.Observe(float64(val) * m.factor)
	}
}

// AddSampleWithLabels drops the library's labels, which are peer ids. A sample named tracing.CommitKey comes from a
// traced commit, and only adds an exemplar to the commit histogram.
func (s *raftSink) AddSampleWithLabels(parts []string, val float32, labels []metrics.Label) {
	if len(parts) == 1 && parts[0] == tracing.CommitKey && len(labels) == 1 {
		s.commits.addExemplar(float64(val), labels[0].Value)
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
