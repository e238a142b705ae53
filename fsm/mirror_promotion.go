package fsm

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// beginPromotion starts an attempt, which replaces any attempt in progress.
func (m *mutation) beginPromotion(c *metav1.ChangeMirror) *Rejection {
	return m.editMirroredTopics(c, func(t *Topic) *Rejection {
		s := t.Mirror
		s.Phase, s.PhaseMs, s.DeadlineMs, s.Message = PhasePromoting, c.GetTimeMs(), c.GetBeginPromotion().GetDeadlineMs(), ""
		s.AcceptIncomplete = c.GetBeginPromotion().GetAcceptIncomplete()
		return m.checkCopying(t)
	})
}

func (m *mutation) cancelPromotion(c *metav1.ChangeMirror) *Rejection {
	return m.editMirroredTopics(c, func(t *Topic) *Rejection {
		if cancel := c.GetCancelPromotion(); t.Mirror.GetDeadlineMs() == cancel.GetDeadlineMs() {
			t.abandonPromotion(c.GetTimeMs(), cancel.GetMessage())
		}
		return nil
	})
}

// interruptTopics is like editMirroredTopics, for an edit that ends the copying. It cancels the promotion of the edited
// topics and of all others in the same attempts, because an application's topics must be promoted together.
func (m *mutation) interruptTopics(c *metav1.ChangeMirror, edit func(*metav1.TopicMirror)) *Rejection {
	const message = "the promotion was canceled, because one of its topics was paused or has a fault"
	attempts := make(map[int64]bool)
	r := m.editMirroredTopics(c, func(t *Topic) *Rejection {
		if t.Promoting() {
			attempts[t.Mirror.GetDeadlineMs()] = true
		}
		t.abandonPromotion(c.GetTimeMs(), message)
		edit(t.Mirror)
		return nil
	})
	if len(attempts) > 0 {
		m.abandonAttempts(c, message, func(deadlineMs int64) bool { return attempts[deadlineMs] })
	}
	return r
}

func (m *mutation) abandonAttempts(c *metav1.ChangeMirror, message string, match func(deadlineMs int64) bool) {
	for known := range m.MirrorTopics(c.GetName()) {
		if known.Promoting() && match(known.Mirror.GetDeadlineMs()) {
			t := known.withOwnMirror()
			t.abandonPromotion(c.GetTimeMs(), message)
			m.setTopic(t)
		}
	}
}

// abandonPromotion returns a promoting topic to copying. The topic must not be in a View yet.
func (t *Topic) abandonPromotion(nowMs int64, message string) {
	if s := t.Mirror; t.Promoting() {
		s.Phase, s.PhaseMs, s.DeadlineMs, s.Message = PhaseCopying, nowMs, 0, shortMessage(message)
		s.AcceptIncomplete = false
	}
}

// promote makes topics writable, and records where their copies ended. A shard's leader accepts writes once its log has
// advanced to those offsets, or past the offset gaps that follow them.
func (m *mutation) promote(mr *Mirror, c *metav1.ChangeMirror) *Rejection {
	promote := c.GetPromote()
	r := m.editMirroredTopics(c, func(t *Topic) *Rejection {
		if !promote.GetForce() && (!t.Promoting() || t.Mirror.GetDeadlineMs() != promote.GetDeadlineMs()) {
			return wrongMirrorState("the promotion of topic %s was canceled or restarted", t.Name)
		}
		t.markPromoted(c.GetTimeMs(), promote.GetForce())
		t.Mirror.Message = shortMessage(promote.GetMessage())
		skips := m.featureLevel >= FeatureLevelSafeDefaults && !slices.Contains(promote.GetChangelogs(), t.Name)
		for _, id := range t.PartitionIDs {
			known, _ := m.Partition(id)
			p := *known
			p.promotedEnd = p.NextBase()
			if gap := promote.GetOffsetGap(); gap > 0 && skips {
				p.leaveGap(max(p.NextBase(), promote.GetSourceEnds()[id]) + gap)
			}
			m.setResized(&p) // The shard's leader finds the gap through the journal.
		}
		return nil
	})
	if r != nil {
		return r
	}
	if promote.GetReleaseGroups() {
		m.editMirror(mr.Name, func(mr *Mirror) { mr.GroupsReleased = true })
	}
	m.finishIfPromoted(mr.Name)
	return nil
}

// markPromoted sets the final phase. The topic must not be in a View yet.
func (t *Topic) markPromoted(nowMs int64, forced bool) {
	t.Mirror = &metav1.TopicMirror{
		Mirror: t.Mirror.GetMirror(), SourceTopicId: t.Mirror.GetSourceTopicId(), Phase: PhasePromoted, PhaseMs: nowMs, Forced: forced,
	}
}

func (m *mutation) noteStrays(c *metav1.ChangeMirror) *Rejection {
	for _, uuid := range c.GetTopics() {
		known, r := m.topicOfMirror(c.GetName(), uuid)
		if r != nil {
			return r
		}
		if n := c.GetNoteStrays().GetRecords(); !known.Mirrored() && n > known.Mirror.GetStrayRecords() {
			t := known.withOwnMirror()
			t.Mirror.StrayRecords = n
			m.setTopic(t)
		}
	}
	return nil
}

func (m *mutation) finishIfPromoted(name string) {
	if m.allPromoted(name) {
		m.finishMirror(name)
	}
}

// allPromoted reports whether a mirror has topics, and none of them is still mirrored.
func (v *View) allPromoted(mirror string) bool {
	found := false
	for t := range v.MirrorTopics(mirror) {
		if t.Mirrored() {
			return false
		}
		found = true
	}
	return found
}

// finishMirror makes the schema registry writable again. If a promotion was forced, copied records may use schemas that
// are newer than the last import, so their IDs are skipped.
func (m *mutation) finishMirror(name string) {
	m.editMirror(name, func(mr *Mirror) {
		forced := func(t *Topic) bool { return t.Mirror.GetForced() }
		if !mr.Finished && mr.Spec.GetRegistry() != "" && slices.ContainsFunc(slices.Collect(m.MirrorTopics(name)), forced) {
			m.schemas = m.schemas.SkipIDs()
		}
		mr.Finished = true
	})
}
