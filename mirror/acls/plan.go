package acls

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth/kafkaacl"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	kindACL, kindUser = "acl", "user"
	// maxNotices limits the notices of each kind.
	maxNotices = 100
)

// change adds or removes an ACL.
type change struct {
	access.ACL

	remove bool
}

// grants reports whether the change can allow a request that was denied.
func (c change) grants() bool { return c.Deny == c.remove }

// plan compares the ACLs of a source with those of this cluster.
type plan struct {
	// wanted holds the source's ACLs that this cluster should have.
	wanted []access.ACL
	// changes starts with the restrictions, so that no prefix of it grants more than the old or the new ACLs do.
	changes []change
	// blocked is the reason why nothing is granted, or nil.
	blocked error
	notices source.Notices
}

func newPlan(view *fsm.View, m *fsm.Mirror, listed []kmsg.CreateACLsRequestCreation) *plan {
	p, state := &plan{}, view.Access()
	if state.Mode() != access.Enforce {
		p.notices.Addf(kindACL, "", "this cluster does not enforce ACLs yet; see streamhouse cluster security")
	}
	// Each broker lists the ACLs in its own order, but the notices should stay the same.
	slices.SortFunc(listed, func(a, b kmsg.CreateACLsRequestCreation) int {
		return cmp.Or(cmp.Compare(a.PermissionType, b.PermissionType), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.ResourceType, b.ResourceType),
			cmp.Compare(a.ResourceName, b.ResourceName), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Host, b.Host))
	})
	for i := range listed {
		p.consider(view, m, &listed[i])
	}
	p.compare(state, m)
	p.noteUsers(state)
	p.notices = p.notices.Limited(maxNotices)
	return p
}

// consider decides whether one of the source's ACLs is copied.
func (p *plan) consider(view *fsm.View, m *fsm.Mirror, k *kmsg.CreateACLsRequestCreation) {
	switch a, err := kafkaacl.Parse(k); {
	case k.ResourceType == kmsg.ACLResourceTypeDelegationToken, k.ResourceType == kmsg.ACLResourceTypeUser:
		p.notices.Addf(kindACL, "", "%s is not copied, because this cluster has no such resources", describe(k))
	case k.ResourceType == kmsg.ACLResourceTypeCluster && !m.Spec.GetClusterAcls():
		p.notices.Addf(kindACL, "", "%s is not copied without --cluster-acls", describe(k))
	case err != nil:
		p.notices.Addf(kindACL, "", "%s cannot be stored: %v", describe(k), err)
		if k.PermissionType != kmsg.ACLPermissionTypeAllow && p.blocked == nil {
			p.blocked = source.Errorf("no ACL is copied until the source no longer has %s, which cannot be stored", describe(k))
		}
	case stopsProducers(view, m, a):
		p.notices.Addf(kindACL, "", "%s is not copied, because it would stop all producers here after the promotion", describe(k))
	default:
		p.wanted = append(p.wanted, a)
		if a.Deny && a.Type == access.Topics && a.Operation == access.Write {
			p.notices.Addf(kindACL, "", "%s also applies here after the promotion; to stop producers only at the source, deny User:* instead", describe(k))
		}
	}
}

// stopsProducers reports whether an ACL denies everyone writes to topics that the mirror may copy. That is how an
// operator stops the producers for a promotion, after which they must be able to write here. Until then, the topics are
// read-only anyway.
func stopsProducers(view *fsm.View, m *fsm.Mirror, a access.ACL) bool {
	if !a.Deny || a.User != access.Wildcard || a.Host != access.Wildcard || a.Type != access.Topics || a.Operation != access.Write {
		return false
	}
	hasPrefix := func(t *fsm.Topic) bool { return strings.HasPrefix(t.Name, a.Name) }
	return a.Name == access.Wildcard || m.Topics.Match(a.Name) || a.Prefix && slices.ContainsFunc(slices.Collect(view.MirrorTopics(m.Name)), hasPrefix)
}

func describe(k *kmsg.CreateACLsRequestCreation) string {
	lower := func(s fmt.Stringer) string { return strings.ToLower(s.String()) }
	resource, host := lower(k.ResourceType), ""
	if k.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
		resource += " prefix"
	}
	if k.Host != access.Wildcard {
		host = fmt.Sprintf(" from %.64q", k.Host)
	}
	return fmt.Sprintf("the ACL to %s %.128q%s %s on %s %.128q", lower(k.PermissionType), k.Principal, host, lower(k.Operation), resource, k.ResourceName)
}

// compare finds the changes that lead to the wanted ACLs.
func (p *plan) compare(state *access.State, m *fsm.Mirror) {
	wanted, byGrant := make(map[access.ACL]bool, len(p.wanted)), make(map[bool][]change)
	for _, a := range p.wanted {
		wanted[a] = true
	}
	for _, a := range m.ACLs { // Removals come first, because they make room.
		if c := (change{a, true}); !wanted[a] {
			byGrant[c.grants()] = append(byGrant[c.grants()], c)
		}
	}
	for _, a := range p.wanted {
		if c := (change{a, false}); !state.HasACL(a) {
			byGrant[c.grants()] = append(byGrant[c.grants()], c)
		}
	}
	all := slices.Concat(byGrant[false], byGrant[true])
	add, remove := toProto(all)
	if _, err := state.Apply(&metav1.ChangeAccess{AddAcls: add, RemoveAcls: remove}); err != nil && p.blocked == nil {
		p.blocked = source.Errorf("no ACL is copied: %w", err)
	}
	switch {
	case p.blocked == nil:
		p.changes = all
	case len(m.ACLs) > 0: // What was granted earlier can still be revoked at the source.
		p.changes = byGrant[false]
	}
}

// noteUsers lists the users who get a permission but cannot log in, because a source does not reveal passwords.
func (p *plan) noteUsers(state *access.State) {
	names := make(map[string]bool)
	for _, a := range p.wanted {
		if !a.Deny && a.User != access.Wildcard && a.User != access.Anonymous {
			names[a.User] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if u, _ := state.User(name); len(u.Scram)+len(u.Tokens) == 0 {
			p.notices.Addf(kindUser, name, "the user has no password or token here, and needs one unless it logs in with a certificate or an identity provider")
		}
	}
}
