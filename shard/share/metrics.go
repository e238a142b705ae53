package share

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
)

// event is something that is counted for each queue.
type event int

const (
	eventIgnored event = iota
	eventDelivered
	eventAccepted
	eventReleased
	eventRejected
	eventExpired
	eventLetter
	eventLetterError
	eventFailed
	eventRetention
	eventCompaction
	eventSkipped
	eventRequeued
	eventMalformed
	numEvents
)

var (
	outcomeEvents = [...]event{
		outcomeAccepted: eventAccepted, outcomeReleased: eventReleased, outcomeRejected: eventRejected, outcomeExpired: eventExpired,
		outcomeRefunded: eventIgnored,
	}
	causeEvents = [...]event{causeRetention: eventRetention, causeCompaction: eventCompaction, causeNoLetter: eventFailed, causeLetterIncomplete: eventRetention}
)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"queue"}, labels...), nil)
}

var (
	recordsDesc  = newDesc("streamhouse_queue_records", "Unsettled records, by state.", "state")
	ageDesc      = newDesc("streamhouse_queue_oldest_due_age_seconds", "Time for which the oldest ready record has been due, in seconds.")
	fullDesc     = newDesc("streamhouse_queue_full_partitions", "Partitions that read no further records, because too many are unsettled.")
	lettersDesc  = newDesc("streamhouse_queue_waiting_letters", "Dead letters that no redrive has covered.")
	outcomesDesc = newDesc("streamhouse_queue_outcomes_total", "Deliveries that have ended, by outcome.", "outcome")
	droppedDesc  = newDesc("streamhouse_queue_dropped_records_total", "Records that were settled without an accept or a dead letter.", "reason")

	counters = map[event]struct {
		desc   *prometheus.Desc
		labels []string
	}{
		eventDelivered:   {desc: newDesc("streamhouse_queue_deliveries_total", "Records that were locked for a consumer.")},
		eventAccepted:    {outcomesDesc, []string{"accepted"}},
		eventReleased:    {outcomesDesc, []string{"released"}},
		eventRejected:    {outcomesDesc, []string{"rejected"}},
		eventExpired:     {outcomesDesc, []string{"expired"}},
		eventLetter:      {desc: newDesc("streamhouse_queue_dead_letters_total", "Dead letters that were stored.")},
		eventLetterError: {desc: newDesc("streamhouse_queue_dead_letter_errors_total", "Attempts to store dead letters that failed.")},
		eventFailed:      {droppedDesc, []string{"failed"}},
		eventRetention:   {droppedDesc, []string{"retention"}},
		eventCompaction:  {droppedDesc, []string{"compaction"}},
		eventSkipped:     {droppedDesc, []string{"reset"}},
		eventRequeued:    {desc: newDesc("streamhouse_queue_requeued_records_total", "Records that a redrive has made available again.")},
		eventMalformed:   {desc: newDesc("streamhouse_queue_malformed_due_times_total", "Records whose due times were malformed, or later than their topics can retain them.")},
	}
)

// Metrics holds the metrics of the queues for all shards of a node. It is safe for concurrent use.
type Metrics struct {
	// No other lock is taken under mu.
	mu       sync.Mutex
	view     func() *fsm.View // nil until the node has a shard
	terms    map[*term]bool
	events   map[string][numEvents]int64
	prunedAt time.Time
}

// NewMetrics registers the metrics; reg may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{terms: make(map[*term]bool), events: make(map[string][numEvents]int64)}
	if reg != nil {
		reg.MustRegister(m)
	}
	return m
}

func (m *Metrics) useView(view func() *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.view = view
}

// add includes the share partitions of a term in the gauges.
func (m *Metrics) add(t *term) (remove func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.terms[t] = true
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.terms, t)
	}
}

func (m *Metrics) count(group string, events *[numEvents]int64) {
	if *events == [numEvents]int64{} {
		return
	}
	if queue, ok := strings.CutSuffix(group, fsm.RedriveSuffix); ok { // See fsm.ShareDrops.OfLetters.
		group, events = queue, &[numEvents]int64{eventRetention: events[eventRetention] + events[eventFailed]}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	sums := m.events[group]
	for e, n := range events {
		sums[e] += n
	}
	m.events[group] = sums
}

// prune forgets the counters of deleted queues. Every shard calls it, so it skips the calls that follow another closely.
func (m *Metrics) prune() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.events) == 0 || time.Since(m.prunedAt) < tick/2 {
		return
	}
	m.prunedAt = time.Now()
	view := m.view()
	for group := range m.events {
		if _, ok := view.ShareGroup(group); !ok {
			delete(m.events, group)
		}
	}
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- recordsDesc
	ch <- ageDesc
	ch <- fullDesc
	ch <- lettersDesc
	for _, c := range counters {
		ch <- c.desc
	}
}

// Collect implements prometheus.Collector. It reports the counters of all queues, so that they exist before this node
// becomes a leader and counts its first event.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	view, terms, events := m.view, slices.Collect(maps.Keys(m.terms)), maps.Clone(m.events)
	m.mu.Unlock()
	if view == nil {
		return
	}
	led := sumGauges(terms)
	for g := range view().ShareGroups("") {
		if IsRedriveGroup(g.Name) {
			continue
		}
		send := func(desc *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(desc, kind, value, append([]string{g.Name}, labels...)...)
		}
		for e, c := range counters {
			send(c.desc, prometheus.CounterValue, float64(events[g.Name][e]), c.labels...)
		}
		if sum, ok := led[g.Name]; ok {
			for state, n := range map[string]int64{"ready": sum.Ready, "locked": sum.Locked, "delayed": sum.Delayed, "blocked": sum.Blocked, "dead": sum.Dead} {
				send(recordsDesc, prometheus.GaugeValue, float64(n), state)
			}
			send(ageDesc, prometheus.GaugeValue, sum.oldestDueAge.Seconds())
			send(fullDesc, prometheus.GaugeValue, float64(sum.full))
		}
		if sum, ok := led[RedriveGroup(g.Name)]; ok {
			send(lettersDesc, prometheus.GaugeValue, float64(sum.Lag()))
		}
	}
}

// gauges sums up those share partitions of a group that a node leads.
type gauges struct {
	Counts
	oldestDueAge time.Duration
	full         int
}

func sumGauges(terms []*term) map[string]gauges {
	sums := make(map[string]gauges)
	for _, t := range terms {
		for _, q := range t.all() {
			_ = q.do(func() error { // A share partition that this node does not serve is left to its leader.
				if q.hasFormerLettersLocked() {
					return nil
				}
				stats, sum := q.statsLocked(), sums[q.key.Group]
				sum.add(stats.Counts)
				if sum.oldestDueAge = max(sum.oldestDueAge, stats.OldestDueAge); stats.Full {
					sum.full++
				}
				sums[q.key.Group] = sum
				return nil
			})
		}
	}
	return sums
}
