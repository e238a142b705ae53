package fsm

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// checkMirrorChangeLevel rejects the parts of a change that an older node would ignore or fail to apply. c may be nil.
func (v *View) checkMirrorChangeLevel(c *metav1.ChangeMirror) *Rejection {
	allowed := len(c.GetCreate().GetSpec().GetAllowTakeover()) + len(c.GetAlter().GetSpec().GetAllowTakeover())
	if allowed > 0 && v.featureLevel < FeatureLevelSafeDefaults {
		return LevelTooLow("a mirror with allow_takeover", FeatureLevelSafeDefaults, v.featureLevel)
	}
	var what string
	switch spec := c.GetCreate().GetSpec(); {
	case v.featureLevel >= FeatureLevelMirrorChanges:
		return nil
	case c.GetAlter() != nil, c.GetLimitTrims() != nil, c.GetNoteStrays() != nil, c.GetBeginPromotion().GetAcceptIncomplete():
		what = "this change of a mirror"
	case len(spec.GetExcludeTopics())+len(spec.GetExcludeGroups())+len(spec.GetPrincipals()) > 0, spec.GetMapCommonNames():
		what = "a mirror with exclusions or mapped principals"
	default:
		return nil
	}
	return LevelTooLow(what, FeatureLevelMirrorChanges, v.featureLevel)
}

// alterMirror replaces the spec of a mirror. The source's cluster ID stays, so a new address cannot mix two clusters.
func (m *mutation) alterMirror(mr *Mirror, c *metav1.ChangeMirror) *Rejection {
	spec := c.GetAlter().GetSpec()
	next, r := newMirror(mr.Name, mr.ID, spec)
	other, copiesSchemas := m.SchemaMirror()
	switch {
	case r != nil, proto.Equal(spec, mr.Spec):
		return r
	case !proto.Equal(c.GetAlter().GetPrevious(), mr.Spec):
		return wrongMirrorState("mirror %s was altered concurrently; retry", mr.Name)
	case copiesSchemas && other.Name != mr.Name && spec.GetRegistry() != "" && !mr.Finished:
		return invalid("registry", "mirror %s already copies a schema registry", other.Name)
	}
	deleted := make(map[string]bool)
	for _, uuid := range c.GetTopics() {
		deleted[string(uuid)] = true
	}
	for t := range m.MirrorTopics(mr.Name) {
		switch {
		case t.Promoting():
			return wrongMirrorState("topic %s is being promoted; wait for the promotion, or cancel it with a pause", t.Name)
		case !t.Mirrored(), m.selects(next, t.Name):
		case deleted[string(t.UUID[:])]:
			m.removeTopic(t, c.GetTimeMs())
		default:
			return wrongMirrorState("topic %s would no longer be selected; promote it first, or have its copy deleted", t.Name)
		}
	}
	m.editMirror(mr.Name, func(mr *Mirror) { mr.AdoptSpec(next) })
	return nil
}

// AdoptSpec gives a mirror, which must not be in a View yet, the spec and the filters of another one.
func (mr *Mirror) AdoptSpec(from *Mirror) {
	mr.Spec, mr.Topics, mr.Groups, mr.AllowTakeover = from.Spec, from.Topics, from.Groups, from.AllowTakeover
}
