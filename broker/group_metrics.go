package broker

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// This file maintains the consumer_group label. A client can put any group name into a read, so creating a series for
// every name would let clients grow the metrics without limit. Only the group's coordinator knows whether a group
// exists, and a read must not wait for the coordinator. Counts for a group without a series therefore stay pending
// until a background loop has queried the coordinator.

// maxPendingPairs limits how many topic and group pairs can have pending counts. Further pairs are counted without a
// group.
const maxPendingPairs = 4096

// topicGroup is a pair of a topic and a consumer group.
type topicGroup struct{ topic, group string }

// pendingCounts holds the counts of a topic and group until it is known whether the group exists.
type pendingCounts struct {
	records int
	errors  map[string]int // by error type
}

// count adds records for a topic and group. If errType is not empty, it also counts one error of that type. If the pair
// has no series yet, the counts stay pending until resolve or flushErrors is called. A topic that does not exist is
// counted under an empty topic label.
func (m *Metrics) count(topic, group string, records int, errType string) {
	if !m.countExported(topic, group, records, errType) && !m.addPending(topicGroup{topic, group}, records, errType) {
		m.countExported(topic, "", records, errType)
	}
}

// countExported adds the counts if their series exists, and reports whether it added them. It holds the lock
// throughout. Otherwise it could recreate a series that is being removed, and that series would never be removed again.
func (m *Metrics) countExported(topic, group string, records int, errType string) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	groups, known := m.topics[topic]
	c := groups[group]
	if !known {
		topic, group, c = "", "", m.topics[""][""]
	}
	if c == nil {
		return false
	}
	c.Add(float64(records))
	if errType != "" {
		m.consumerErrors.WithLabelValues(topic, group, errType).Inc()
	}
	return true
}

// addPending keeps counts until their group is resolved. It returns false if too many pairs are pending.
func (m *Metrics) addPending(pair topicGroup, records int, errType string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	counts := m.pending[pair.group][pair.topic]
	if counts == nil {
		if m.pendingPairs >= maxPendingPairs {
			return false
		}
		counts = &pendingCounts{errors: make(map[string]int)}
		m.pendingPairs++
		putPair(m.pending, pair, counts)
	}
	counts.records += records
	if errType != "" {
		counts.errors[errType]++
	}
	select {
	case m.groupAdded <- struct{}{}:
	default:
	}
	return true
}

// resolve exports a group's pending counts under the group's name if the group exists. Otherwise it exports them with
// an empty group label and removes the group's series.
func (m *Metrics) resolve(group string, exists bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for topic, counts := range m.pending[group] {
		if m.topics[topic] == nil {
			continue // the topic was deleted
		}
		label := ""
		if exists {
			label = m.ensureSeriesLocked(topicGroup{topic, group})
		}
		m.topics[topic][label].Add(float64(counts.records))
		for errType, n := range counts.errors {
			m.consumerErrors.WithLabelValues(topic, label, errType).Add(float64(n))
		}
	}
	m.pendingPairs -= len(m.pending[group])
	delete(m.pending, group)
	if !exists {
		m.removeGroupLocked(group)
	}
}

// flushErrors exports a group's pending errors with an empty group label. It is used when the coordinator is
// unavailable, because errors must become visible promptly. The errors are not moved to the group's series later.
// Record counts stay pending.
func (m *Metrics) flushErrors(group string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for topic, counts := range m.pending[group] {
		for errType, n := range counts.errors {
			if m.topics[topic] != nil {
				m.consumerErrors.WithLabelValues(topic, "", errType).Add(float64(n))
			}
		}
		clear(counts.errors)
		if counts.records == 0 {
			m.pendingPairs--
			dropPair(m.pending, topicGroup{topic, group})
		}
	}
}

// putPair stores the value for a pair.
func putPair[V any](byGroup map[string]map[string]V, pair topicGroup, v V) {
	topics := byGroup[pair.group]
	if topics == nil {
		topics = make(map[string]V)
		byGroup[pair.group] = topics
	}
	topics[pair.topic] = v
}

// dropPair removes a pair, and removes the group's map if it becomes empty.
func dropPair[V any](byGroup map[string]map[string]V, pair topicGroup) {
	delete(byGroup[pair.group], pair.topic)
	if len(byGroup[pair.group]) == 0 {
		delete(byGroup, pair.group)
	}
}

// ensureSeriesLocked creates the series of a pair if necessary, and returns the group label under which the pair is
// counted.
func (m *Metrics) ensureSeriesLocked(pair topicGroup) string {
	switch {
	case m.topics[pair.topic][pair.group] != nil:
		return pair.group
	case m.pairs < maxGroupSeries:
		m.pairs++
		putPair(m.exported, pair, m.addLocked(pair.topic, pair.group))
		return pair.group
	case m.topics[pair.topic][otherGroups] == nil:
		m.addLocked(pair.topic, otherGroups)
	}
	return otherGroups
}

// groups returns the names of the groups that have series or pending counts.
func (m *Metrics) groups() []string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	names := slices.Collect(maps.Keys(m.exported))
	for name := range m.pending {
		if m.exported[name] == nil {
			names = append(names, name)
		}
	}
	return names
}

const (
	// groupSyncInterval is how often the exported groups are compared with the groups that exist. A new group name
	// triggers an early sync, because the group may be short-lived. Syncs are at least minGroupSyncInterval apart.
	groupSyncInterval    = 10 * time.Second
	minGroupSyncInterval = time.Second
	// groupSyncTimeout limits the coordinator queries of one sync.
	groupSyncTimeout = 5 * time.Second
)

// syncGroupSeries adds and removes the series of consumer groups until ctx is done.
func (b *Broker) syncGroupSeries(ctx context.Context) {
	tick := time.NewTicker(groupSyncInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-b.metrics.groupAdded:
		case <-tick.C:
		}
		b.exportGroups()
		b.syncGroups(ctx)
		_ = pause.For(ctx, minGroupSyncInterval) // the loop condition handles cancellation
	}
}

// exportGroups creates series for the groups that are known to this node's replicas, both leaders and followers. A
// group gets a series for each topic in which it owns partitions or has committed offsets.
func (b *Broker) exportGroups() {
	view := b.meta.View()
	pairs := make(map[topicGroup]bool)
	for _, sh := range view.Shards() {
		local, ok := b.router.Local(sh.Number)
		if !ok {
			continue
		}
		for _, progress := range local.GroupCoordinator().AppliedProgress() {
			if topic, _, ok := view.PartitionName(progress.PartitionID); ok {
				pairs[topicGroup{b.metrics.filter.Label(topic), progress.Group}] = true
			}
		}
	}
	b.metrics.export(pairs)
}

// export creates the series of pairs whose groups are known to exist.
func (m *Metrics) export(pairs map[topicGroup]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for pair := range pairs {
		if m.topics[pair.topic] != nil {
			m.ensureSeriesLocked(pair)
		}
	}
}

// syncGroups removes the series of deleted groups and resolves pending counts. If a coordinator does not respond, only
// the pending errors of its groups are exported. The coordinators are queried concurrently, because an unreachable one
// uses up the whole timeout.
func (b *Broker) syncGroups(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, groupSyncTimeout)
	defer cancel()
	byShard := make(map[uint32][]string)
	view := b.meta.View()
	for _, name := range b.metrics.groups() {
		if _, isQueue := view.ShareGroup(name); isQueue {
			b.metrics.resolve(name, true)
		} else if number, ok := view.GroupShard(name); ok {
			byShard[number] = append(byShard[number], name)
		} else {
			b.metrics.flushErrors(name)
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for number, names := range byShard {
		wg.Go(func() { b.syncShardGroups(ctx, number, names) })
	}
}

// syncShardGroups does the work of syncGroups for the groups that one shard coordinates.
func (b *Broker) syncShardGroups(ctx context.Context, number uint32, names []string) {
	found, _, err := b.ShardGroups(ctx, number, names...)
	if err != nil {
		for _, name := range names {
			b.metrics.flushErrors(name)
		}
		return
	}
	exists := make(map[string]bool, len(found))
	for _, g := range found {
		exists[g.Name] = true
	}
	for _, name := range names {
		b.metrics.resolve(name, exists[name])
	}
}

// removeGroupLocked removes the series of a group. It visits only that group's series, because counting a read needs
// the same lock.
func (m *Metrics) removeGroupLocked(name string) {
	for topic := range m.exported[name] {
		delete(m.topics[topic], name)
		m.pairs--
		m.consumerRecords.DeleteLabelValues(topic, name)
		m.consumerErrors.remove(topicGroup{topic, name})
	}
	delete(m.exported, name)
}
