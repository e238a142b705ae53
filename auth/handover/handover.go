// Package handover decides which ACLs have passed from a mirror's source to this cluster, because their topics are promoted.
//
// The copy of ACLs and the check of a removal share the decision. The metadata does not say which consumer groups were taken
// over, or which transactional IDs an application uses. The ACLs on those therefore pass together with the topics of their user.
package handover

import (
	"iter"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Owner says which side decides about an ACL.
type Owner int

const (
	// Source means that the ACL concerns nothing that is promoted.
	Source Owner = iota
	// Shared means that the ACL concerns both promoted and mirrored topics.
	Shared
	// Local means that the ACL concerns a promoted topic, and no mirrored one.
	Local
)

// Owners decides for one view. It is safe for concurrent use.
type Owners struct {
	// The names of topics are sorted. unpromoted also has those that belong to no mirror of the source.
	promoted, mirrored, unpromoted []string
	users                          map[string]usage
}

// usage says which kinds of topic an ACL covers, or a user is allowed to use.
type usage struct{ promoted, mirrored bool }

// New returns the owners of the ACLs that a mirror copies. It covers the topics of all mirrors of the same source, because each
// of them copies all of its ACLs. The source's ACLs, if known, keep a user promoted whose access to topics was revoked here.
func New(view *fsm.View, m *fsm.Mirror, theirs []access.ACL) *Owners {
	o := &Owners{users: make(map[string]usage)}
	for t := range view.Topics() {
		switch other, ok := view.Mirror(t.Mirror.GetMirror()); {
		case !ok || other.SourceClusterID != m.SourceClusterID:
			o.unpromoted = append(o.unpromoted, t.Name)
		case t.Mirrored():
			o.unpromoted, o.mirrored = append(o.unpromoted, t.Name), append(o.mirrored, t.Name)
		default:
			o.promoted = append(o.promoted, t.Name)
		}
	}
	for _, a := range slices.Concat(view.Access().ACLs(), m.ACLs, theirs) {
		if a.Type == access.Topics && !a.Deny {
			known, added := o.users[a.User], o.usageOf(a)
			o.users[a.User] = usage{known.promoted || added.promoted, known.mirrored || added.mirrored}
		}
	}
	return o
}

func (o *Owners) usageOf(a access.ACL) usage {
	switch a.Type {
	case access.Topics:
		return usage{len(covered(o.promoted, a)) > 0, len(covered(o.mirrored, a)) > 0}
	case access.Groups, access.TransactionalIDs:
		return o.users[a.User]
	default:
		return usage{}
	}
}

// Of returns the owner of an ACL, which does not need to exist.
func (o *Owners) Of(a access.ACL) Owner {
	switch u := o.usageOf(a); {
	case !u.promoted:
		return Source
	case u.mirrored:
		return Shared
	default:
		return Local
	}
}

// OnPromoted returns a literal ACL for each promoted topic that an ACL on topics covers.
func (o *Owners) OnPromoted(a access.ACL) []access.ACL { return literals(o.promoted, a) }

// OnUnpromoted is like OnPromoted, for all other topics.
func (o *Owners) OnUnpromoted(a access.ACL) []access.ACL { return literals(o.unpromoted, a) }

func literals(sorted []string, a access.ACL) (list []access.ACL) {
	for _, name := range covered(sorted, a) {
		a.Name, a.Prefix = name, false
		list = append(list, a)
	}
	return list
}

func covered(sorted []string, a access.ACL) []string {
	start, found := slices.BinarySearch(sorted, a.Name)
	switch {
	case a.Prefix:
		n, _ := slices.BinarySearchFunc(sorted[start:], a.Name, func(name, prefix string) int {
			if strings.HasPrefix(name, prefix) {
				return -1
			}
			return 1
		})
		return sorted[start : start+n]
	case a.Name == access.Wildcard:
		return sorted
	case found:
		return sorted[start : start+1]
	default:
		return nil
	}
}

// CheckRemoval rejects the removal of an ACL that a mirror has added and would add again.
func CheckRemoval(view *fsm.View, remove []access.ACL) error {
	if len(remove) == 0 {
		return nil
	}
	for m, restores := range restorers(view) {
		i := slices.IndexFunc(remove, restores)
		if i < 0 {
			continue
		}
		stop := "alter " + m.Name + " --acls=false"
		if view.FeatureLevel() < fsm.FeatureLevelMirrorChanges {
			stop = "pause " + m.Name
		}
		return reason.New(reason.WrongMirrorState, "mirror %s has copied the ACL %q, and would restore it; remove it at the source, "+
			"override it with a deny here, or first stop the copying with: streamhouse mirror %s", m.Name, remove[i], stop)
	}
	return nil
}

// Removable returns the ACLs of a list whose removal CheckRemoval accepts. It modifies the list.
func Removable(view *fsm.View, list []access.ACL) []access.ACL {
	for _, restores := range restorers(view) {
		list = slices.DeleteFunc(list, restores)
	}
	return list
}

// restorers returns each mirror that copies ACLs, with a function that reports whether it would restore an ACL. A
// paused mirror does that when it resumes, but a pause is the only way to proceed in a cluster that cannot alter
// mirrors yet.
func restorers(view *fsm.View) iter.Seq2[*fsm.Mirror, func(access.ACL) bool] {
	return func(yield func(*fsm.Mirror, func(access.ACL) bool) bool) {
		for _, m := range view.Mirrors() {
			if !m.Spec.GetAcls() || m.Finished || m.Paused && view.FeatureLevel() < fsm.FeatureLevelMirrorChanges {
				continue
			}
			owners, copied := New(view, m, nil), make(map[access.ACL]bool, len(m.ACLs))
			for _, a := range m.ACLs {
				copied[a] = true
			}
			if !yield(m, func(a access.ACL) bool { return copied[a] && owners.Of(a) != Local }) {
				return
			}
		}
	}
}
