package fsm

import "iter"

// unsubscribeAll suspends the subscriptions to a topic that loses its name.
func (m *mutation) unsubscribeAll(t *Topic) {
	key := t.key()
	for name, known := range m.shareGroups.All() {
		if generation := known.generation(key); generation != 0 {
			g := *known
			g.topics, g.trashed = g.topics.Delete(string(key)), g.trashed.Set(string(key), generation)
			if m.featureLevel >= FeatureLevelQueueAccounting {
				g.noteDeletedTopic(t.Name)
			}
			m.shareGroups = m.shareGroups.Set(name, &g)
		}
	}
}

// discardShareStarts ends the suspended subscriptions to a topic that is deleted permanently.
func (m *mutation) discardShareStarts(t *Topic) {
	for known := range m.SuspendedShareGroups(t) {
		g := *known
		g.removeTopic(t)
		m.shareGroups = m.shareGroups.Set(g.Name, &g)
	}
}

// resubscribeAll resumes the suspended subscriptions to a restored topic. The shards have dropped the states of its
// records, so a new generation starts at the settled offsets that were last saved. A record can be delivered again, but
// none is skipped.
func (m *mutation) resubscribeAll(t *Topic, formerName string) {
	key, recovered := t.key(), []string{t.Name}
	if _, recreated := m.Topic(formerName); !recreated { // Otherwise the queue has yet to add the successor.
		recovered = append(recovered, formerName)
	}
	for known := range m.SuspendedShareGroups(t) {
		m.shareGeneration++
		g := *known
		g.trashed = g.trashed.Delete(string(key))
		g.addTopic(key, m.shareGeneration)
		g.forgetDeletedTopics(recovered...)
		for p := range m.PartitionsOf(t) {
			if start, ok := g.starts.Get(p.ID); ok {
				g.starts = g.starts.Set(p.ID, m.inheritShare(start, p, start.Settled(), start.CompactedEnd))
			}
		}
		m.shareGroups = m.shareGroups.Set(g.Name, &g)
	}
}

// SuspendedShareGroups iterates over the share groups that consume a trashed topic again once it is restored, sorted by
// name.
func (v *View) SuspendedShareGroups(t *Topic) iter.Seq[*ShareGroup] {
	return func(yield func(*ShareGroup) bool) {
		for _, g := range v.shareGroups.All() {
			if g.trashed.Len() > 0 && g.suspendedGeneration(t) != 0 && !yield(g) {
				return
			}
		}
	}
}

// suspendedGeneration returns the generation in which the group had added a trashed topic, or 0 if it did not consume
// it.
func (g *ShareGroup) suspendedGeneration(t *Topic) uint64 {
	generation, _ := g.trashed.Get(string(t.key()))
	return generation
}

// SuspendedStart is like Start for a partition of a trashed topic.
func (g *ShareGroup) SuspendedStart(p *Partition) (start ShareStart, ok bool) {
	start, _ = g.starts.Get(p.ID)
	_, ok = g.trashed.Get(string(p.topic))
	return start, ok
}

// TrashedShareTopics iterates over the topics of a group's suspended subscriptions.
func (v *View) TrashedShareTopics(g *ShareGroup) iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for uuid := range g.trashed.All() {
			if t, ok := v.topicsByUUID.Get(uuid); ok && !yield(t) {
				return
			}
		}
	}
}
