package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).changeMirror, commandRules{level: FeatureLevelMirrors, subject: "a mirror"})
}

const (
	// MaxMirrors is how many mirrors a cluster can have.
	MaxMirrors = 32

	maxMirrorNameBytes  = 64
	maxMirrorSources    = 100
	maxMirrorPrincipals = 500
	// maxMirrorDeletedTopics limits Mirror.DeletedTopics. The oldest name is evicted.
	maxMirrorDeletedTopics = 10_000
)

// Mirror copies topics from another cluster. It is immutable once it is in a View.
type Mirror struct {
	Name string
	// ID distinguishes the mirror from earlier ones with the same name.
	ID string
	// Spec is replaced by an alteration, and is otherwise the same pointer in every view. Callers must not modify it.
	Spec *metav1.MirrorSpec
	// Topics, Groups and AllowTakeover are the compiled patterns of Spec.
	Topics, Groups  NameFilter
	AllowTakeover   NameFilter
	SourceClusterID string
	CreatedMs       int64
	// Paused stops all copying. Recovered means that a recovery has set it.
	Paused, Recovered bool
	// Finished means that the last topic has been promoted. No more topics, ACLs or schemas are copied.
	Finished bool
	// GroupsReleased means that a forced promotion has taken over all consumer groups.
	GroupsReleased bool
	// ACLs are those that the mirror has added. Callers must not modify them.
	ACLs []access.ACL
	// DeletedTopics names the topics that an operator has deleted here. They are not copied again.
	DeletedTopics []string
}

// Mirrors returns all mirrors, sorted by name. The caller must not modify the slice.
func (v *View) Mirrors() []*Mirror { return v.mirrors }

// Mirror returns a mirror by its name.
func (v *View) Mirror(name string) (*Mirror, bool) {
	return v.firstMirror(func(mr *Mirror) bool { return mr.Name == name })
}

// SelectsGroupsByTopic reports whether a mirror copies the groups that have offsets in its topics, which is the
// default. Only the source knows those groups. A mirror that excludes all groups does not have to query it.
func (v *View) SelectsGroupsByTopic(mr *Mirror) bool {
	return v.featureLevel >= FeatureLevelSafeDefaults && len(mr.Spec.GetGroups()) == 0 && !mr.ExcludesAllGroups()
}

// ExcludesAllGroups reports whether a mirror has the exclusion that turns the copying of groups off.
func (mr *Mirror) ExcludesAllGroups() bool { return slices.Contains(mr.Spec.GetExcludeGroups(), ".*") }

// CopiesGroups reports whether a mirror is set up to copy any group.
func (v *View) CopiesGroups(mr *Mirror) bool {
	return len(mr.Spec.GetGroups()) > 0 || v.SelectsGroupsByTopic(mr)
}

// MaySelectGroup reports whether a mirror selects a group, or does so if the group has offsets in one of its topics.
func (v *View) MaySelectGroup(mr *Mirror, group string) bool {
	return mr.Groups.Match(group) || v.SelectsGroupsByTopic(mr) && !mr.Groups.Excludes(group)
}

// GroupMirror returns the mirror whose patterns select a consumer group. If there are several, the oldest one that is
// not finished has precedence.
func (v *View) GroupMirror(group string) (found *Mirror, ok bool) {
	for _, mr := range v.mirrors {
		if mr.GroupsReleased || !mr.Groups.Match(group) {
			continue
		}
		if found == nil || found.Finished && !mr.Finished || found.Finished == mr.Finished && mr.CreatedMs < found.CreatedMs {
			found = mr
		}
	}
	return found, found != nil
}

// SchemaMirror returns the mirror that copies a schema registry, which nobody else may change in the meantime.
func (v *View) SchemaMirror() (*Mirror, bool) {
	return v.firstMirror(func(mr *Mirror) bool { return mr.Spec.GetRegistry() != "" && !mr.Finished })
}

func (v *View) firstMirror(match func(*Mirror) bool) (*Mirror, bool) {
	if i := slices.IndexFunc(v.mirrors, match); i >= 0 {
		return v.mirrors[i], true
	}
	return nil, false
}

// SameMirrors reports whether two views have the same mirrors. SameTopics covers the states of their topics.
func (v *View) SameMirrors(o *View) bool { return sameSlice(v.mirrors, o.mirrors) }

// CheckMirrorChange returns the *Rejection with which Apply would reject a change, or nil.
func (v *View) CheckMirrorChange(c *metav1.ChangeMirror) error {
	scratch := *v
	scratch.journal = journal{} // Only the newest view may append to the shared journal.
	return (&mutation{View: &scratch, result: &metav1.Result{}}).apply(NewCommand(c)).orNil()
}

func wrongMirrorState(format string, args ...any) *Rejection {
	return reject(reason.WrongMirrorState, format, args...)
}

func (m *mutation) changeMirror(c *metav1.ChangeMirror) *Rejection {
	if r := m.checkMirrorChangeLevel(c); r != nil {
		return r
	}
	if c.GetCreate() != nil {
		return m.createMirror(c)
	}
	mr, ok := m.Mirror(c.GetName())
	if !ok || mr.ID != c.GetId() {
		if c.GetDelete() != nil {
			return nil
		}
		return reject(reason.MirrorNotFound, "mirror %s does not exist", quoteShort(c.GetName()))
	}
	switch change := c.GetChange().(type) {
	case *metav1.ChangeMirror_Delete_:
		return m.deleteMirror(mr, c)
	case *metav1.ChangeMirror_Pause_:
		return m.pauseMirror(mr, c)
	case *metav1.ChangeMirror_Resume_:
		return m.resumeMirror(mr, c)
	case *metav1.ChangeMirror_AddTopic_:
		return m.addMirroredTopic(mr, c)
	case *metav1.ChangeMirror_SyncTopic_:
		return m.syncMirroredTopics(c)
	case *metav1.ChangeMirror_Stop_:
		return m.stopMirroredTopics(c)
	case *metav1.ChangeMirror_NoteCaughtUp_:
		return m.noteCaughtUp(c)
	case *metav1.ChangeMirror_BeginPromotion_:
		return m.beginPromotion(c)
	case *metav1.ChangeMirror_CancelPromotion_:
		return m.cancelPromotion(c)
	case *metav1.ChangeMirror_Promote_:
		return m.promote(mr, c)
	case *metav1.ChangeMirror_SyncAcls_:
		return m.syncMirroredACLs(mr, change.SyncAcls)
	case *metav1.ChangeMirror_Alter_:
		return m.alterMirror(mr, c)
	case *metav1.ChangeMirror_LimitTrims_:
		return m.limitTrims(c)
	case *metav1.ChangeMirror_NoteStrays_:
		return m.noteStrays(c)
	default:
		m.err = fmt.Errorf("%w: ChangeMirror has no known change", ErrUnknownCommand)
		return nil
	}
}

func newMirror(name, id string, spec *metav1.MirrorSpec) (*Mirror, *Rejection) {
	if err := validateName(name, maxMirrorNameBytes); err != nil {
		return nil, invalid("name", "%v", err)
	}
	switch n := len(spec.GetSource()); {
	case strings.HasPrefix(name, "."): // The name is a part of URLs, in which "." and ".." have another meaning.
		return nil, invalid("name", "%q must not start with a period", name)
	case n < 1 || n > maxMirrorSources:
		return nil, invalid("source", "got %d addresses; must be between 1 and %d", n, maxMirrorSources)
	case len(spec.GetTopics()) == 0:
		return nil, invalid("topics", "must have a pattern; '.*' selects all topics")
	case spec.GetIntervalMs() <= 0:
		return nil, invalid("interval_ms", "got %d; must be positive", spec.GetIntervalMs())
	case spec.GetMaxBytesPerSecond() < 0:
		return nil, invalid("max_bytes_per_second", "got %d; must not be negative", spec.GetMaxBytesPerSecond())
	case spec.GetClusterAcls() && !spec.GetAcls():
		return nil, invalid("cluster_acls", "requires acls")
	}
	r := cmp.Or(validateString("id", id, true), validateString("secret", spec.GetSecret(), false), validateString("registry", spec.GetRegistry(), false))
	for _, addr := range spec.GetSource() {
		r = cmp.Or(r, validateString("source", addr, true))
	}
	topics, badTopics := newNameFilter("topics", spec.GetTopics())
	groups, badGroups := newNameFilter("groups", spec.GetGroups())
	otherTopics, badOtherTopics := newNameFilter("exclude_topics", spec.GetExcludeTopics())
	otherGroups, badOtherGroups := newNameFilter("exclude_groups", spec.GetExcludeGroups())
	movable, badMovable := newNameFilter("allow_takeover", spec.GetAllowTakeover())
	mr := &Mirror{
		Name: name, ID: id, Spec: spec, Topics: topics.except(otherTopics), Groups: groups.except(otherGroups), AllowTakeover: movable,
	}
	return mr, cmp.Or(r, badTopics, badGroups, badOtherTopics, badOtherGroups, badMovable, checkPrincipals(spec))
}

// NewMirror returns a mirror that is in no view, with the filters of a spec. Its error is a *Rejection.
func NewMirror(name, id string, spec *metav1.MirrorSpec) (*Mirror, error) {
	mr, r := newMirror(name, id, spec)
	return mr, r.orNil()
}

func checkPrincipals(spec *metav1.MirrorSpec) *Rejection {
	switch n := len(spec.GetPrincipals()); {
	case spec.GetMapCommonNames() && !spec.GetAcls():
		return invalid("map_common_names", "requires acls")
	case n > 0 && !spec.GetAcls():
		return invalid("principals", "requires acls")
	case n > maxMirrorPrincipals:
		return invalid("principals", "got %d; the limit is %d", n, maxMirrorPrincipals)
	}
	for _, principal := range slices.Sorted(maps.Keys(spec.GetPrincipals())) {
		if r := cmp.Or(validateString("principals", principal, true), validateString("principals", spec.GetPrincipals()[principal], true)); r != nil {
			return r
		}
	}
	return nil
}

func (m *mutation) createMirror(c *metav1.ChangeMirror) *Rejection {
	if known, ok := m.Mirror(c.GetName()); ok {
		if known.ID == c.GetId() {
			return nil
		}
		return reject(reason.MirrorExists, "mirror %s already exists", known.Name)
	}
	mr, r := newMirror(c.GetName(), c.GetId(), c.GetCreate().GetSpec())
	if r != nil {
		return r
	}
	mr.SourceClusterID, mr.CreatedMs = c.GetCreate().GetSourceClusterId(), c.GetTimeMs()
	if r := validateString("source_cluster_id", mr.SourceClusterID, false); r != nil {
		return r
	}
	switch other, copiesSchemas := m.SchemaMirror(); {
	case len(m.mirrors) >= MaxMirrors:
		return invalid("name", "the cluster has reached the limit of %d mirrors", MaxMirrors)
	case copiesSchemas && mr.Spec.GetRegistry() != "":
		return invalid("registry", "mirror %s already copies a schema registry", other.Name)
	case mr.CreatedMs < 0 || mr.CreatedMs >= math.MaxInt64/idsPerMs/2:
		return invalid("time_ms", "%d is out of range", mr.CreatedMs)
	}
	// A client may arrive with an id from the source, so no new producer may get such an id.
	m.nextProducerID = skipProducerIDs(m.nextProducerID, mr.CreatedMs)
	m.freshProducerID = m.nextProducerID
	m.setMirror(mr)
	return nil
}

func (v *View) setMirror(mr *Mirror) {
	v.removeMirror(mr.Name)
	v.mirrors = append(v.mirrors, mr)
	slices.SortFunc(v.mirrors, func(a, b *Mirror) int { return strings.Compare(a.Name, b.Name) })
}

func (v *View) removeMirror(name string) {
	v.mirrors = slices.DeleteFunc(slices.Clone(v.mirrors), func(mr *Mirror) bool { return mr.Name == name })
}

// editMirror replaces a mirror, which must exist, with an edited copy.
func (m *mutation) editMirror(name string, edit func(*Mirror)) {
	known, _ := m.Mirror(name)
	mr := *known
	edit(&mr)
	m.setMirror(&mr)
}

func (m *mutation) deleteMirror(mr *Mirror, c *metav1.ChangeMirror) *Rejection {
	m.finishMirror(mr.Name)
	for known := range m.MirrorTopics(mr.Name) {
		switch {
		case !known.Mirrored():
			t := *known
			t.Mirror = nil
			m.setTopic(&t)
		case c.GetDelete().GetDeleteTopics():
			m.removeTopic(known, c.GetTimeMs())
		default:
			return wrongMirrorState("topic %s is not promoted; promote the mirror's topics, or delete them together with the mirror", known.Name)
		}
	}
	m.removeMirror(mr.Name)
	return nil
}

func (m *mutation) syncMirroredACLs(mr *Mirror, c *metav1.ChangeMirror_SyncAcls) *Rejection {
	if r := mr.checkActive(); r != nil {
		return r
	}
	obsolete, owned := make(map[access.ACL]bool), make(map[access.ACL]bool)
	for _, a := range access.ACLsFromProto(c.GetRemove()) {
		obsolete[a] = true
	}
	var kept, removed []access.ACL
	for _, a := range mr.ACLs {
		if obsolete[a] {
			removed = append(removed, a)
		} else if m.access.HasACL(a) {
			kept = append(kept, a)
		}
	}
	for _, a := range access.ACLsFromProto(c.GetAdd()) {
		if !m.access.HasACL(a) && !owned[a] {
			kept, owned[a] = append(kept, a), true
		}
	}
	m.editMirror(mr.Name, func(mr *Mirror) { mr.ACLs = kept })
	return m.changeAccess(&metav1.ChangeAccess{RemoveAcls: access.ACLsToProto(removed), AddAcls: c.GetAdd()})
}

// checkActive rejects a change that was prepared before the mirror was paused or finished.
func (mr *Mirror) checkActive() *Rejection {
	switch {
	case mr.Finished:
		return wrongMirrorState("mirror %s is promoted", mr.Name)
	case mr.Paused:
		return wrongMirrorState("mirror %s is paused; resume it first", mr.Name)
	}
	return nil
}
