package fsm

import (
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The phases of a topic that a mirror has created.
const (
	PhaseCopying   = metav1.MirrorPhase_MIRROR_PHASE_COPYING
	PhasePromoting = metav1.MirrorPhase_MIRROR_PHASE_PROMOTING
	PhasePromoted  = metav1.MirrorPhase_MIRROR_PHASE_PROMOTED
)

// The faults that stop the copying of a topic.
const (
	FaultNone     = metav1.MirrorFault_MIRROR_FAULT_UNSPECIFIED
	FaultDiverged = metav1.MirrorFault_MIRROR_FAULT_DIVERGED
	FaultGap      = metav1.MirrorFault_MIRROR_FAULT_GAP
	FaultStale    = metav1.MirrorFault_MIRROR_FAULT_STALE
	FaultOrphaned = metav1.MirrorFault_MIRROR_FAULT_ORPHANED
	FaultBadBatch = metav1.MirrorFault_MIRROR_FAULT_BAD_BATCH
)

// Mirrored reports whether the topic belongs to a mirror and is not promoted. Such a topic is read-only.
func (t *Topic) Mirrored() bool { return t.Mirror != nil && t.Mirror.GetPhase() != PhasePromoted }

// Promoting reports whether the topic is mirrored and about to become writable.
func (t *Topic) Promoting() bool { return t.Mirror.GetPhase() == PhasePromoting }

// CheckNotMirrored returns a *Rejection if clients may not change the topic or delete its records.
func (t *Topic) CheckNotMirrored() error { return t.checkNotMirrored().orNil() }

func (t *Topic) checkNotMirrored() *Rejection {
	if !t.Mirrored() {
		return nil
	}
	return reject(reason.TopicMirrored, "topic %s is read-only until it is promoted, because mirror %s copies it", t.Name, t.Mirror.GetMirror())
}

// MirrorTopics iterates over the topics of a mirror in order of their names, including the promoted ones.
func (v *View) MirrorTopics(mirror string) iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for t := range v.Topics() {
			if t.Mirror != nil && t.Mirror.GetMirror() == mirror && !yield(t) {
				return
			}
		}
	}
}

// selects is NameFilter.MatchTopic for Apply, whose result for an earlier command must not change.
func (v *View) selects(mr *Mirror, topic string) bool {
	if v.featureLevel < FeatureLevelSafeDefaults {
		return mr.Topics.Match(topic)
	}
	return mr.Topics.MatchTopic(topic)
}

// MirroredTopic returns the topic of a partition if it is mirrored. It costs nothing in a cluster without mirrors.
func (v *View) MirroredTopic(partitionID uint64) (*Topic, bool) {
	if len(v.mirrors) == 0 {
		return nil, false
	}
	if p, ok := v.Partition(partitionID); ok {
		if t := v.TopicOf(p); t.Mirrored() {
			return t, true
		}
	}
	return nil, false
}

// MirroredEnd returns the offset below which a partition's records came from a mirror, and so are in no shard's log. It
// never decreases, is final once the topic is promoted, and is 0 for a partition that was never mirrored.
func (v *View) MirroredEnd(p *Partition) int64 {
	if _, ok := v.MirroredTopic(p.ID); ok {
		return p.NextBase()
	}
	return p.promotedEnd
}

// EverMirrored reports whether a mirror copies a partition of topic t, or has left it with an end above 0. If it is false,
// it is also false in every later view, because a mirror never takes over an existing topic.
func EverMirrored(t *Topic, p *Partition) bool { return t.Mirrored() || p.promotedEnd > 0 }

// Copying reports whether a topic is mirrored, is not paused, and has no fault.
func (v *View) Copying(t *Topic) bool {
	mr, ok := v.Mirror(t.Mirror.GetMirror())
	return ok && t.Mirrored() && !mr.Paused && !t.Mirror.GetPaused() && t.Mirror.GetFault() == FaultNone
}

// FollowsSourceRetention reports whether the source's log start offsets apply to a topic instead of its own retention.
func (v *View) FollowsSourceRetention(t *Topic) bool {
	mr, ok := v.Mirror(t.Mirror.GetMirror())
	return ok && t.Mirrored() && !mr.Spec.GetKeep()
}

// MirrorState returns the state of a mirror's topic as operators see it; see streamhouse.v1.MirrorTopic.
func (v *View) MirrorState(t *Topic) string {
	switch fault := t.Mirror.GetFault(); {
	case !t.Mirrored():
		return "promoted"
	case fault != FaultNone:
		return strings.ToLower(strings.TrimPrefix(fault.String(), "MIRROR_FAULT_"))
	case !v.Copying(t):
		return "paused"
	case t.Promoting():
		return "promoting"
	default:
		return "mirroring"
	}
}

// acceptsWriter reports whether a partition takes its next segment from a mirror, or from its shard's log. At most one
// of them is accepted at any time, so no offset gets two different records.
func (v *View) acceptsWriter(p *Partition, mirror bool) bool {
	if t, ok := v.MirroredTopic(p.ID); ok {
		return mirror && v.Copying(t)
	}
	return !mirror
}

// checkMirroredTrim keeps a mirror from deleting the records of a promoted topic, and keeps anyone from moving the end
// of a copy past records that were not copied. Only the start of an empty copy can be set freely.
func (v *View) checkMirroredTrim(p *Partition, c *metav1.TrimPartition) *Rejection {
	t, mirrored := v.MirroredTopic(p.ID)
	pastEnd := c.GetLogStartOffset() > p.NextBase()
	switch {
	case !c.GetMirrored():
		if mirrored && (pastEnd || v.FollowsSourceRetention(t)) {
			return t.checkNotMirrored()
		}
	case !v.acceptsWriter(p, true):
		return wrongMirrorState("partition id %d is not being copied", p.ID)
	case p.UploadedEnd > 0 && (pastEnd || !v.FollowsSourceRetention(t)):
		return wrongMirrorState("partition id %d cannot follow its source to log start offset %d", p.ID, c.GetLogStartOffset())
	}
	return nil
}

// editMirroredTopics calls edit with a copy of each topic of a change, and stores the copies. It skips promoted topics,
// because their phase is final.
func (m *mutation) editMirroredTopics(c *metav1.ChangeMirror, edit func(*Topic) *Rejection) *Rejection {
	for _, uuid := range c.GetTopics() {
		known, r := m.topicOfMirror(c.GetName(), uuid)
		if r != nil {
			return r
		}
		if !known.Mirrored() {
			continue
		}
		t := known.withOwnMirror()
		if r := edit(t); r != nil {
			return r
		}
		m.setTopic(t)
	}
	return nil
}

func (v *View) topicOfMirror(mirror string, uuid []byte) (*Topic, *Rejection) {
	t, ok := v.topicsByUUID.Get(string(uuid))
	if !ok || t.Mirror.GetMirror() != mirror {
		return nil, reject(reason.TopicNotFound, "mirror %s has no topic with the UUID %.16x", mirror, uuid)
	}
	return t, nil
}

// withOwnMirror returns a copy of the topic whose Mirror may be modified.
func (t *Topic) withOwnMirror() *Topic {
	out := *t
	out.Mirror = proto.CloneOf(t.Mirror)
	return &out
}

func (m *mutation) addMirroredTopic(mr *Mirror, c *metav1.ChangeMirror) *Rejection {
	add := c.GetAddTopic()
	_, exists := m.topicsByUUID.Get(string(add.GetUuid()))
	if _, deleted := m.deleted.Get(string(add.GetUuid())); exists || deleted {
		return nil
	}
	if r := mr.checkActive(); r != nil {
		return r
	}
	if m.featureLevel >= FeatureLevelMirrorChanges && !m.selects(mr, add.GetName()) { // It was discovered before an alteration.
		return wrongMirrorState("mirror %s does not select topic %s", mr.Name, quoteShort(add.GetName()))
	}
	if slices.Contains(mr.DeletedTopics, add.GetName()) {
		return wrongMirrorState("topic %s was deleted here, so mirror %s does not copy it again", add.GetName(), mr.Name)
	}
	if n := len(add.GetSourceTopicId()); n != 0 && n != 16 {
		return invalid("source_topic_id", "got %d bytes; must be empty or a 16-byte UUID", n)
	}
	for _, uuid := range c.GetTopics() {
		old, r := m.topicOfMirror(mr.Name, uuid)
		if r != nil {
			return r
		}
		if r := m.checkDeletable(old); r != nil {
			return r
		}
		if old.Name != add.GetName() || old.Mirror.GetPhase() != PhaseCopying {
			return wrongMirrorState("topic %s is %s, and cannot be replaced by a new copy of %s", old.Name, m.MirrorState(old), quoteShort(add.GetName()))
		}
		m.removeTopic(old, c.GetTimeMs())
	}
	create := &metav1.CreateTopic{Name: add.GetName(), Uuid: add.GetUuid(), Partitions: add.GetPartitions(), Config: add.GetConfig(), TimeMs: c.GetTimeMs()}
	if r := m.createTopic(create); r != nil {
		return r
	}
	t, _ := m.Topic(add.GetName()) // It is not published yet.
	t.FirstProducerID = m.freshProducerID
	t.Mirror = &metav1.TopicMirror{
		Mirror: mr.Name, SourceTopicId: add.GetSourceTopicId(), Phase: PhaseCopying, PhaseMs: c.GetTimeMs(), CaughtUpMs: c.GetTimeMs(),
	}
	return nil
}

func (m *mutation) syncMirroredTopics(c *metav1.ChangeMirror) *Rejection {
	config, n := c.GetSyncTopic().GetConfig(), c.GetSyncTopic().GetPartitions()
	if err := acceptConfig(m.featureLevel, config); err != nil {
		return invalid("config", "%v", err)
	}
	if n > MaxPartitions {
		return invalid("partitions", "got %d; the limit is %d", n, MaxPartitions)
	}
	return m.editMirroredTopics(c, func(t *Topic) *Rejection {
		if r := m.checkCopying(t); r != nil {
			return r
		}
		if t.Config = maps.Clone(config); int(n) > t.NumPartitions() {
			return m.addPartitions(t, int(n), c.GetTimeMs())
		}
		return nil
	})
}

func (v *View) checkCopying(t *Topic) *Rejection {
	if v.Copying(t) {
		return nil
	}
	return wrongMirrorState("topic %s is not being copied, because its state is %q", t.Name, v.MirrorState(t))
}

func (m *mutation) pauseMirror(mr *Mirror, c *metav1.ChangeMirror) *Rejection {
	if len(c.GetTopics()) > 0 {
		return m.interruptTopics(c, func(s *metav1.TopicMirror) { s.Paused = true })
	}
	m.abandonAttempts(c, "the promotion was canceled by a pause", func(int64) bool { return true })
	m.editMirror(mr.Name, func(mr *Mirror) { mr.Paused = true })
	return nil
}

func (m *mutation) resumeMirror(mr *Mirror, c *metav1.ChangeMirror) *Rejection {
	if len(c.GetTopics()) == 0 {
		m.editMirror(mr.Name, func(mr *Mirror) { mr.Paused, mr.Recovered = false, false })
		return nil
	}
	skipTo := c.GetResume().GetSkipTo()
	return m.editMirroredTopics(c, func(t *Topic) *Rejection {
		if len(skipTo) > t.NumPartitions() {
			return invalid("skip_to", "got %d offsets, but topic %s has %d partitions", len(skipTo), t.Name, t.NumPartitions())
		}
		t.Mirror.Paused, t.Mirror.Fault, t.Mirror.Message = false, FaultNone, ""
		if c.GetResume().GetSkip() {
			t.Mirror.SkipTo, t.Mirror.CaughtUpMs = maps.Clone(skipTo), c.GetTimeMs()
		}
		return nil
	})
}

func (m *mutation) stopMirroredTopics(c *metav1.ChangeMirror) *Rejection {
	fault := c.GetStop().GetFault()
	if fault < FaultDiverged || fault > FaultBadBatch {
		return invalid("fault", "%d is not a fault", fault)
	}
	return m.interruptTopics(c, func(s *metav1.TopicMirror) {
		if s.GetFault() == FaultNone {
			s.Fault, s.Message = fault, shortMessage(c.GetStop().GetMessage())
		}
	})
}

func (m *mutation) noteCaughtUp(c *metav1.ChangeMirror) *Rejection {
	return m.editMirroredTopics(c, func(t *Topic) *Rejection {
		t.Mirror.CaughtUpMs = max(t.Mirror.GetCaughtUpMs(), c.GetTimeMs())
		return nil
	})
}

func (m *mutation) limitTrims(c *metav1.ChangeMirror) *Rejection {
	limits := c.GetLimitTrims().GetLimits()
	return m.editMirroredTopics(c, func(t *Topic) *Rejection {
		if len(limits) > t.NumPartitions() {
			return invalid("limits", "got %d offsets, but topic %s has %d partitions", len(limits), t.Name, t.NumPartitions())
		}
		t.Mirror.TrimLimits = maps.Clone(limits)
		return nil
	})
}

// TrimLimit returns the offset up to which a partition of a mirrored topic may follow the source's log start offset. The
// source deletes records once its groups have processed them, but the copies of those groups lag. After a failover, they
// would skip the deleted records although their output is missing here.
func (v *View) TrimLimit(t *Topic, partition int32) int64 {
	mr, ok := v.Mirror(t.Mirror.GetMirror())
	// The mirror that copies a group includes its offsets in the topics of all mirrors of the source.
	copiesGroups := func(o *Mirror) bool { return o.SourceClusterID == mr.SourceClusterID && v.CopiesGroups(o) }
	if ok && v.featureLevel >= FeatureLevelMirrorChanges && slices.ContainsFunc(v.mirrors, copiesGroups) {
		return t.Mirror.GetTrimLimits()[partition]
	}
	return math.MaxInt64
}

// shortMessage truncates a message instead of rejecting it, because a long message must not keep a topic from stopping.
func shortMessage(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxStringBytes)], "") }

// forgetMirroredTopic runs after an operator has deleted a topic of a mirror.
func (m *mutation) forgetMirroredTopic(t *Topic) {
	m.editMirror(t.Mirror.GetMirror(), func(mr *Mirror) {
		newest := mr.DeletedTopics[max(0, len(mr.DeletedTopics)-maxMirrorDeletedTopics+1):]
		mr.DeletedTopics = append(newest, t.Name) //nolint:gocritic // Views share the array; see mutation.
	})
	if mr, _ := m.Mirror(t.Mirror.GetMirror()); !mr.Finished { // The check would visit every topic of a finished mirror.
		m.finishIfPromoted(mr.Name)
	}
}
