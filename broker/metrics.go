package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/sampling"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

// maxGroupSeries limits how many topic and consumer group pairs have their own series. Further pairs are counted under
// otherGroups, which is not a valid group name.
const (
	maxGroupSeries = 2000
	otherGroups    = "(other)"
)

// unknownTopic stands for a topic that does not exist. Such a topic has no series of its own and is counted with empty
// topic and group labels.
const unknownTopic = "(unknown)"

// Metrics counts the records and errors that this node returns to clients. It is safe for concurrent use.
type Metrics struct {
	producerErrors  *errorCounters
	consumerRecords *prometheus.CounterVec
	consumerErrors  *errorCounters
	quotaErrors     *prometheus.CounterVec
	validations     validationCounters

	filter topiclabel.Filter // set before use

	groupAdded chan struct{} // capacity 1; signals that there are pending counts

	mu           sync.RWMutex
	topics       map[string]map[string]prometheus.Counter // guarded by mu; record counters by topic and group
	exported     map[string]map[string]prometheus.Counter // guarded by mu; record counters of named groups, by group and topic
	synced       fsm.TopicCursor                          // guarded by mu
	unchecked    []string                                 // guarded by mu; topics whose series addTopic has created since the last sync
	pairs        int                                      // guarded by mu; number of pairs in exported
	pending      map[string]map[string]*pendingCounts     // guarded by mu; by group and topic
	pendingPairs int                                      // guarded by mu; number of pairs in pending
}

// NewMetrics registers the metrics and initializes the series without a topic to 0. reg may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := promauto.With(reg)
	m := &Metrics{
		producerErrors: newErrorCounters(reg, sampling.ProducerErrors, prometheus.CounterOpts{
			Name: "streamhouse_producer_errors_total", Help: "Total number of produce requests to this node that failed or were rejected.",
		}, []string{"topic", "error_type"}, producerErrorTypes),
		consumerRecords: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_consumer_records_total", Help: "Total number of records that this node served to consumers.",
		}, []string{"topic", "consumer_group"}),
		consumerErrors: newErrorCounters(reg, sampling.ConsumerErrors, prometheus.CounterOpts{
			Name: "streamhouse_consumer_errors_total", Help: "Total number of consume and offset commit requests to this node that failed.",
		}, []string{"topic", "consumer_group", "error_type"}, consumerErrorTypes),
		quotaErrors: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_quota_errors_total", Help: "Total number of the producer and consumer errors of type throttled that a user's quota caused.",
		}, []string{"client"}),
		validations: newValidationCounters(f),
		groupAdded:  make(chan struct{}, 1),
		topics:      make(map[string]map[string]prometheus.Counter),
		exported:    make(map[string]map[string]prometheus.Counter),
		pending:     make(map[string]map[string]*pendingCounts),
	}
	m.addLocked("", "")
	m.quotaErrors.WithLabelValues("producer")
	m.quotaErrors.WithLabelValues("consumer")
	return m
}

// WithTopics limits the topics that have their own series, and returns m. It must be called before m is used.
func (m *Metrics) WithTopics(filter topiclabel.Filter) *Metrics {
	if m.filter = filter; !filter.All() {
		m.addLocked(topiclabel.Other, "")
	}
	return m
}

// addLocked creates the series of a topic and group, and initializes them to 0.
func (m *Metrics) addLocked(topic, group string) prometheus.Counter {
	groups := m.topics[topic]
	if groups == nil {
		groups = make(map[string]prometheus.Counter)
		m.topics[topic] = groups
		m.producerErrors.add(topicGroup{topic: topic})
	}
	c := m.consumerRecords.WithLabelValues(topic, group)
	m.consumerErrors.add(topicGroup{topic, group})
	groups[group] = c
	return c
}

// sync adds series for the topics that were created since the last call, and removes the series of deleted topics. It
// gets the view while holding the lock, because a stale view would make it remove the series and counts of a new topic.
func (m *Metrics) sync(latestView func() *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	view := latestView()
	names, ok := view.TopicsChangedSince(m.synced)
	if !ok {
		names = slices.Collect(maps.Keys(m.topics))
		for t := range view.Topics() {
			names = append(names, t.Name)
		}
	}
	names = append(names, m.unchecked...)
	m.synced, m.unchecked = view.TopicCursor(), nil
	removed := false
	for _, name := range names {
		t, exists := view.Topic(name)
		switch {
		case name == "" || m.filter.Label(name) == topiclabel.Other:
		case exists && m.topics[name] == nil:
			m.addLocked(name, "")
		case !exists && m.topics[name] != nil:
			m.removeTopicLocked(name)
			removed = true
		}
		if exists {
			if _, validates := t.SchemaValidation(); validates {
				m.validations.add(m.filter.Label(name))
			}
		}
	}
	if removed {
		m.dropPendingOfRemovedTopicsLocked()
	}
}

// removeTopicLocked removes the series of a topic. It deletes them one by one, because DeletePartialMatch would visit
// the series of all topics.
func (m *Metrics) removeTopicLocked(name string) {
	m.producerErrors.remove(topicGroup{topic: name})
	m.validations.remove(name)
	for group := range m.topics[name] {
		if group != "" && group != otherGroups {
			m.pairs--
			dropPair(m.exported, topicGroup{name, group})
		}
		m.consumerRecords.DeleteLabelValues(name, group)
		m.consumerErrors.remove(topicGroup{name, group})
	}
	delete(m.topics, name)
}

func (m *Metrics) dropPendingOfRemovedTopicsLocked() {
	for group, topics := range m.pending {
		for name := range topics {
			if m.topics[name] == nil {
				m.pendingPairs--
				dropPair(m.pending, topicGroup{name, group})
			}
		}
	}
}

func (m *Metrics) countProduceError(topic string, why reason.Reason) {
	m.mu.RLock() // hold the lock throughout, or a series that is being removed could be recreated
	defer m.mu.RUnlock()
	if m.topics[topic] == nil {
		topic = ""
	}
	m.producerErrors.WithLabelValues(topic, producerErrorType(why)).Inc()
}

// countQuotaError lets alerts tell a user that exceeds its quota from an overloaded node, because both have one reason.
func (m *Metrics) countQuotaError(client string, err error) {
	if e := reason.Of(err); e.Reason == reason.TooManyInflightBytes && e.Metadata["quota"] != "" {
		m.quotaErrors.WithLabelValues(client).Inc()
	}
}

// addTopic creates the series of an existing topic that Run may not have seen yet, and returns the label under which to
// count the topic. Like sync, it gets the view while holding the lock, because a stale view would recreate the series
// of a deleted topic.
func (m *Metrics) addTopic(topic string, latestView func() *fsm.View) (label string) {
	m.mu.RLock()
	hasSeries := m.topics[topic] != nil
	m.mu.RUnlock()
	if hasSeries && topic != topiclabel.Other {
		return topic
	}
	if _, ok := latestView().Topic(topic); !ok { // check without the lock first, because clients can send any name
		return unknownTopic
	}
	if label = m.filter.Label(topic); label != topic {
		return label
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := latestView().Topic(topic); ok && m.topics[topic] == nil {
		m.addLocked(topic, "")
		m.unchecked = append(m.unchecked, topic)
	}
	return topic
}

// ExportTopic creates the series of a new topic without waiting for Run.
func (b *Broker) ExportTopic(name string) { b.metrics.addTopic(name, b.meta.View) }

// countConsumed counts records that were served.
func (b *Broker) countConsumed(topic, group string, records int) {
	if records == 0 {
		return
	}
	topic = b.metrics.addTopic(topic, b.meta.View)
	b.metrics.count(topic, group, records, "")
}

// CountProduceError counts a failed or rejected produce request. If the topic does not exist, the topic label is empty.
func (b *Broker) CountProduceError(topic string, err error) {
	topic = b.metrics.addTopic(topic, b.meta.View)
	b.metrics.countQuotaError("producer", err)
	b.metrics.countProduceError(topic, reason.Of(err).Reason)
}

// CountConsumeError counts a failed consume or commit request. If the group name is invalid, the group label is empty.
func (b *Broker) CountConsumeError(topic, group string, err error) {
	if locate.CheckGroupName(group) != nil {
		group = ""
	}
	topic = b.metrics.addTopic(topic, b.meta.View)
	b.metrics.countQuotaError("consumer", err)
	b.metrics.count(topic, group, 0, consumerErrorType(reason.Of(err).Reason))
}

func (b *Broker) syncTopics() { b.metrics.sync(b.meta.View) }
