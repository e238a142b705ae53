package shard

import (
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/sampling"
	"github.com/streamhouse/streamhouse/internal/storedtime"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// abortOutcomes holds the value of the outcome label for each cause of an abort.
var abortOutcomes = map[txn.Cause]string{
	txn.CauseClient: "aborted", txn.CauseFenced: "fenced", txn.CauseTimeout: "timed_out", txn.CauseOperator: "operator", txn.CauseOrphan: "orphaned",
}

// transactionMetrics holds the counters of transactions, and collects the gauges of the shards that this node leads.
type transactionMetrics struct {
	committed     prometheus.Counter
	aborted       map[txn.Cause]prometheus.Counter
	orphans       prometheus.Counter
	evicted       prometheus.Counter
	commitLatency *histogram.Histogram

	open, undelivered, overdue, oldest, usage *prometheus.Desc
	// node provides the topics that have series.
	node *Metrics

	mu  sync.Mutex
	led map[*Shard]bool
	// times keeps a clock that was ahead from hiding a transaction that hangs.
	times   storedtime.Corrector[struct{}]
	sweptAt time.Time
}

func newTransactionMetrics(reg prometheus.Registerer, node *Metrics) *transactionMetrics {
	f := promauto.With(reg)
	outcomes := f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_transactions_total", Help: "Total number of transactions that this node has ended as their coordinator, by outcome.",
	}, []string{"outcome"})
	m := &transactionMetrics{
		committed: outcomes.WithLabelValues("committed"),
		aborted:   make(map[txn.Cause]prometheus.Counter),
		orphans: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_transaction_orphans_total", Help: "Total number of partitions and groups in which this node has aborted a transaction that its coordinator did not track.",
		}),
		evicted: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_transaction_ids_evicted_total", Help: "Total number of idle transactional ids that this node has evicted to free capacity for new ones.",
		}),
		commitLatency: histogram.New(reg, histogram.Opts{
			Name: "streamhouse_transaction_commit_seconds", Help: "Time that the coordinator takes to replicate the decision to commit a transaction, in seconds.",
			Start: 0.0005, Count: 16,
		}),
		open: prometheus.NewDesc("streamhouse_transactions_open", "Number of open transactions that this node coordinates.", nil, nil),
		undelivered: prometheus.NewDesc("streamhouse_transaction_undelivered_seconds",
			"Age of the shard's oldest decision whose markers have not reached all partitions and groups, in seconds.", []string{"shard"}, nil),
		overdue: prometheus.NewDesc("streamhouse_transaction_overdue_seconds",
			"Longest time for which a transaction in the shard has been open beyond its timeout, or without a response from its coordinator, in seconds.", []string{"shard"}, nil),
		oldest: prometheus.NewDesc("streamhouse_transaction_oldest_open_seconds",
			"Age of the oldest record that awaits the outcome of its transaction, in the partitions that this node leads, in seconds.", []string{"topic"}, nil),
		usage: prometheus.NewDesc("streamhouse_transaction_limit_usage_ratio",
			"Fraction of a limit on transactions that the shard uses.", []string{"shard", "limit"}, nil),
		node: node,
		led:  make(map[*Shard]bool),
	}
	for cause, outcome := range abortOutcomes {
		m.aborted[cause] = outcomes.WithLabelValues(outcome)
	}
	if reg != nil {
		reg.MustRegister(m, oldestOpenCollector{m})
	}
	return m
}

func (m *transactionMetrics) countDecision(d *txn.Decision) {
	if d.Commit {
		m.committed.Inc()
	} else if c := m.aborted[d.Cause]; c != nil {
		c.Inc()
	}
}

// watch exports the gauges of a shard until stop is called.
func (m *transactionMetrics) watch(s *Shard) (stop func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.led[s] = true
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.led, s)
	}
}

// leaders returns the shards that this node leads. A leader that has lost its lease is left out, because its successor
// may already export the same transactions.
func (m *transactionMetrics) leaders() []*Shard {
	m.mu.Lock()
	shards := slices.Collect(maps.Keys(m.led))
	m.mu.Unlock()
	return slices.DeleteFunc(shards, func(s *Shard) bool { return !s.Serves() })
}

// age returns the time since a stored time.
func (m *transactionMetrics) age(storedMs int64) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.sweptAt) > time.Hour { // Several readers share the times, and each has its own interval.
		m.times.Sweep()
		m.sweptAt = time.Now()
	}
	return clustertime.Since(time.UnixMilli(m.times.Correct(struct{}{}, storedMs)))
}

// Describe implements prometheus.Collector.
func (m *transactionMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.open, m.undelivered, m.overdue, m.usage} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *transactionMetrics) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	open, now := 0, time.Now()
	for _, s := range m.leaders() {
		states, err := s.transactions.List(true)
		if err != nil {
			continue // the term has just ended
		}
		backlog, load, shard := measureBacklog(states, m.age), s.TransactionLoad(), strconv.FormatUint(uint64(s.cfg.Shard), 10)
		open += backlog.open
		gauge(m.undelivered, backlog.undelivered.Seconds(), shard)
		gauge(m.overdue, max(backlog.overdue, s.fsm.observer.longestUnresolved(now)).Seconds(), shard)
		gauge(m.usage, float64(load.IDs)/txn.MaxIDs, shard, "ids")
		gauge(m.usage, float64(backlog.weight)/txn.MaxIDs, shard, "active_ids")
		gauge(m.usage, float64(load.OpenParts)/MaxOpenParts, shard, "open_parts")
		gauge(m.usage, float64(load.WaitingRanges)/MaxWaitingRanges, shard, "waiting_ranges")
	}
	gauge(m.open, float64(open))
}

// coordinatorBacklog summarizes the unfinished work of a coordinator.
type coordinatorBacklog struct {
	open, weight         int
	undelivered, overdue time.Duration
}

// measureBacklog measures each open transaction against its own timeout, so a long timeout is never overdue early.
func measureBacklog(states []txn.State, age func(storedMs int64) time.Duration) (b coordinatorBacklog) {
	for i := range states {
		s := &states[i]
		b.weight += txn.Weight(s.ID)
		if s.Open {
			b.open++
			b.overdue = max(b.overdue, age(s.StartedMs)-time.Duration(s.TimeoutMs)*time.Millisecond)
		}
		if len(s.Undelivered) > 0 {
			b.undelivered = max(b.undelivered, age(s.Undelivered[0].TimeMs))
		}
	}
	return b
}

// oldestOpenCollector exports a series for every topic. It is a collector of its own, so that the charts can sample the
// ages without visiting every topic.
type oldestOpenCollector struct{ m *transactionMetrics }

// Describe implements prometheus.Collector.
func (c oldestOpenCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.m.oldest }

// Collect implements prometheus.Collector.
func (c oldestOpenCollector) Collect(ch chan<- prometheus.Metric) {
	ages := c.ages()
	for label := range c.m.node.topics.Range {
		ch <- prometheus.MustNewConstMetric(c.m.oldest, prometheus.GaugeValue, ages[label.(string)].Seconds(), label.(string))
	}
}

// Sample implements sampling.Source.
func (c oldestOpenCollector) Sample(add sampling.AddFunc) {
	for label, age := range c.ages() {
		add(sampling.OldestOpenTransaction, sampling.Key{Topic: label}, age.Seconds())
	}
}

// ages returns the age of the oldest open part by topic label. It omits the topics without one.
func (c oldestOpenCollector) ages() map[string]time.Duration {
	ages := make(map[string]time.Duration)
	for _, s := range c.m.leaders() {
		view := s.cfg.Metadata.View()
		for _, p := range s.OpenParts(nil) {
			if topic, _, ok := view.PartitionName(p.PartitionID); ok && p.Group == "" {
				label := c.m.node.filter.Label(topic)
				ages[label] = max(ages[label], c.m.age(p.SinceMs))
			}
		}
	}
	return ages
}
