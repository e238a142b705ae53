package acls

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth/handover"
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
	owners     *handover.Owners
	principals *principals
	// listed holds the source's ACLs that could be stored, with and without the mapping of their principals.
	listed map[access.ACL]bool
	// remapped counts, without their users, the source's ACLs that an earlier mapping may have given to another user.
	remapped map[access.ACL]int
	// wanted and isWanted hold the ACLs that this cluster should have.
	wanted   []access.ACL
	isWanted map[access.ACL]bool
	// changes starts with the restrictions, so that no prefix of it grants more than the old or the new ACLs do.
	changes []change
	// blocked is the reason why nothing is granted, or nil.
	blocked error
	notices source.Notices
}

// newPlan makes a plan, which with accept includes the removals that are otherwise held back.
func newPlan(view *fsm.View, m *fsm.Mirror, listed []kmsg.CreateACLsRequestCreation, accept bool) *plan {
	p, state := &plan{
		principals: newPrincipals(m.Spec, listed),
		listed:     make(map[access.ACL]bool), remapped: make(map[access.ACL]int), isWanted: make(map[access.ACL]bool),
	}, view.Access()
	if state.Mode() != access.Enforce {
		p.notices.Addf(kindACL, "", "this cluster does not enforce ACLs yet; see streamhouse cluster security")
	}
	// Each broker lists the ACLs in its own order, but the notices should stay the same.
	slices.SortFunc(listed, func(a, b kmsg.CreateACLsRequestCreation) int {
		return cmp.Or(cmp.Compare(a.PermissionType, b.PermissionType), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.ResourceType, b.ResourceType),
			cmp.Compare(a.ResourceName, b.ResourceName), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Host, b.Host))
	})
	parsed, errs := make([]access.ACL, len(listed)), make([]error, len(listed))
	for i := range listed {
		parsed[i], errs[i] = p.parse(state, &listed[i])
	}
	p.owners = handover.New(view, m, slices.Collect(maps.Keys(p.listed)))
	for i := range listed {
		p.consider(view, m, &listed[i], parsed[i], errs[i])
	}
	details := p.notices // What concerns the whole copy comes first, so that the limit does not hide it.
	p.notices = nil
	p.compare(state, m, p.obsolete(m, accept))
	for _, principal := range p.principals.unused {
		p.notices.Addf(kindACL, "", "the source has no ACL of the mapped principal %.300q; its spelling must be exact", principal)
	}
	p.noteForeign(state, m)
	p.noteUncovered(view, m)
	p.notices = append(p.notices, details...)
	p.noteUsers(state)
	return p
}

// parse returns the ACL that one of the source's becomes here, and records what the source has.
func (p *plan) parse(state *access.State, k *kmsg.CreateACLsRequestCreation) (access.ACL, error) {
	mapped := *k
	var unmapped error
	if mapped.Principal, unmapped = p.principals.translate(k.Principal); unmapped != nil {
		mapped.Principal = userPrefix + access.Anonymous // The rest of the ACL is still needed.
	}
	a, err := kafkaacl.Parse(&mapped)
	if err != nil {
		return a, err
	}
	if unmapped != nil || mapped.Principal != k.Principal && !state.HasACL(a) {
		p.remapped[withoutUser(a)]++
	}
	if unmapped == nil {
		original := a
		original.User = strings.TrimPrefix(k.Principal, userPrefix)
		p.listed[a], p.listed[original] = true, true
	}
	return a, unmapped
}

// consider decides whether one of the source's ACLs is copied, given the results of parse.
func (p *plan) consider(view *fsm.View, m *fsm.Mirror, k *kmsg.CreateACLsRequestCreation, a access.ACL, err error) {
	switch state := view.Access(); {
	case k.ResourceType == kmsg.ACLResourceTypeDelegationToken, k.ResourceType == kmsg.ACLResourceTypeUser:
		p.notices.Addf(kindACL, "", "%s is not copied, because this cluster has no such resources", describe(k))
	case k.ResourceType == kmsg.ACLResourceTypeCluster && !m.Spec.GetClusterAcls():
		p.notices.Addf(kindACL, "", "%s is not copied without --cluster-acls", describe(k))
	case err != nil:
		restricts := k.PermissionType != kmsg.ACLPermissionTypeAllow
		p.gapNoter(restricts)(kindACL, "", "%s cannot be stored: %v", describe(k), err)
		if restricts && p.blocked == nil {
			p.blocked = source.Errorf("no ACL is copied as long as %s cannot be stored: %v", describe(k), err)
		}
	case stopsProducers(view, m, a):
		p.notices.Addf(kindACL, "", "%s is not copied, because it would stop all producers here after the promotion", describe(k))
	case !state.HasACL(a) && p.owners.Of(a) == handover.Local:
		p.notices.Addf(kindACL, "", "%s is not copied, because the topics that it concerns are promoted; add it here if it should apply", describe(k))
	case !state.HasACL(a) && p.owners.Of(a) == handover.Shared && a.Type == access.Topics:
		note := p.notices.Addf
		if a.Deny && slices.ContainsFunc(state.ACLs(), func(other access.ACL) bool { return allowsNewTopicsOf(other, a) }) {
			note = p.notices.Missingf
		}
		note(kindACL, "", "%s also covers promoted topics, so it is copied only for each other topic that exists; "+
			"add it here if it should apply to all", describe(k))
		p.want(p.owners.OnUnpromoted(a)...)
	default:
		p.want(a)
		if a.Deny && a.Type == access.Topics && a.Operation == access.Write {
			p.notices.Addf(kindACL, "", "%s also applies here after the promotion; to stop producers only at the source, deny User:* instead", describe(k))
		}
	}
}

// allowsNewTopicsOf reports whether an ACL may give the user of a deny on a prefix or a wildcard access to a future topic that
// the deny covers. Literal denies do not prevent that.
func allowsNewTopicsOf(a, deny access.ACL) bool {
	prefix := func(a access.ACL) string { return strings.TrimSuffix(a.Name, access.Wildcard) }
	return !a.Deny && a.Type == access.Topics && (a.Prefix || a.Name == access.Wildcard) &&
		(a.User == deny.User || a.User == access.Wildcard || deny.User == access.Wildcard) &&
		(strings.HasPrefix(prefix(a), prefix(deny)) || strings.HasPrefix(prefix(deny), prefix(a)))
}

func (p *plan) want(list ...access.ACL) {
	for _, a := range list {
		if !p.isWanted[a] {
			p.wanted, p.isWanted[a] = append(p.wanted, a), true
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
func (p *plan) compare(state *access.State, m *fsm.Mirror, obsolete []access.ACL) {
	byGrant := make(map[bool][]change)
	for _, a := range obsolete { // Removals come first, because they make room.
		if a.Type == access.Topics && state.HasACL(a) {
			for _, kept := range p.owners.OnPromoted(a) { // These grant nothing new.
				byGrant[false] = append(byGrant[false], change{kept, false})
			}
		}
		c := change{a, true}
		byGrant[c.grants()] = append(byGrant[c.grants()], c)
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

// gapNoter returns the function that reports a missing change. Only a restriction is lost without it, because a user
// who lacks a permission gets an error, and an operator can then grant it.
func (p *plan) gapNoter(restricts bool) func(kind, name, format string, args ...any) {
	if restricts {
		return p.notices.Missingf
	}
	return p.notices.Degradedf
}

// notePending adds a notice for each change that has not been made yet.
func (p *plan) notePending(state *access.State) {
	for _, c := range p.changes {
		switch has := state.HasACL(c.ACL); {
		case c.remove && has:
			p.gapNoter(!c.Deny)(kindACL, "", "the ACL %q is not removed yet", c.ACL)
		case !c.remove && !has:
			p.gapNoter(c.Deny)(kindACL, "", "the ACL %q is not copied yet", c.ACL)
		}
	}
}

// noteForeign counts the source's ACLs that the mirror has not added, because they were here first. The metadata does not know
// that the source has them, so it cannot reject their removal.
func (p *plan) noteForeign(state *access.State, m *fsm.Mirror) {
	foreign := maps.Clone(p.isWanted)
	for _, a := range m.ACLs {
		delete(foreign, a)
	}
	maps.DeleteFunc(foreign, func(a access.ACL, _ bool) bool { return !state.HasACL(a) || p.owners.Of(a) == handover.Local })
	if len(foreign) > 0 {
		p.notices.Addf(kindACL, "", "this cluster already had %d of the source's ACLs; to revoke one of those, remove it at the source and then here", len(foreign))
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
