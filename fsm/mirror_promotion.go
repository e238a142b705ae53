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

// abandonPromotion returns a promoting topic to copying. The topic must not be in a View yet.
func (t *Topic) abandonPromotion(nowMs int64, message string) {
	if s := t.Mirror; t.Promoting() {
		s.Phase, s.PhaseMs, s.DeadlineMs, s.Message = PhaseCopying, nowMs, 0, shortMessage(message)
	}
}

// promote makes topics writable, and records where their copies ended. A shard's leader accepts writes once its log has
// advanced to those offsets.
func (m *mutation) promote(mr *Mirror, c *metav1.ChangeMirror) *Rejection {
	promote := c.GetPromote()
	r := m.editMirroredTopics(c, func(t *Topic) *Rejection {
		if !promote.GetForce() && (!t.Promoting() || t.Mirror.GetDeadlineMs() != promote.GetDeadlineMs()) {
			return wrongMirrorState("the promotion of topic %s was canceled or restarted", t.Name)
		}
		t.markPromoted(c.GetTimeMs(), promote.GetForce())
		for _, id := range t.PartitionIDs {
			known, _ := m.Partition(id)
			p := *known
			p.promotedEnd = p.NextBase()
			m.partitions = m.partitions.Set(id, &p)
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

// finishIfPromoted finishes a mirror that has topics, once all of them are promoted.
func (m *mutation) finishIfPromoted(name string) {
	hasTopics := false
	for t := range m.MirrorTopics(name) {
		if t.Mirrored() {
			return
		}
		hasTopics = true
	}
	if hasTopics {
		m.finishMirror(name)
	}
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
