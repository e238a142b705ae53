package main

// Some commands succeed with a name that does not exist, because that can be intended. They print a note instead, so
// that a typo does not look like success.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// missingText returns the note about a name. closest may be empty.
func missingText(n typedName, fact, closest string) string {
	text := fmt.Sprintf("note: %s %q %s", n.kind.noun, n.name, fact)
	if closest != "" {
		text += "; did you mean " + closest + "?"
	}
	return text
}

// noteIfMissing prints a note if the resource does not exist. The command must need a permission on it that implies
// describe.
func (a *app) noteIfMissing(ctx context.Context, admin *client.Admin, kind *nameKind, name, fact string) {
	a.lookUpNames(ctx, admin, func(ctx context.Context, l *nameLookup) {
		if name != "" && l.isMissing(ctx, kind, name) {
			a.logf("%s", missingText(typedName{kind, name}, fact, suggest(name, l.list(ctx, kind).names)))
		}
	})
}

// checkNewGroup must precede a commit that creates the group if it does not exist. The function that it returns prints
// the note for that case, once the preview or the commit has succeeded.
func (a *app) checkNewGroup(ctx context.Context, admin *client.Admin, name string, execute bool) (note func()) {
	fact := "does not exist, so --execute would create it"
	if execute {
		fact = "did not exist, and was created"
	}
	note = func() {}
	a.lookUpNames(ctx, admin, func(ctx context.Context, l *nameLookup) {
		if l.isMissing(ctx, groupKind, name) {
			text := missingText(typedName{groupKind, name}, fact, suggest(name, l.list(ctx, groupKind).names))
			note = func() { a.logf("%s", text) }
		}
	})
	return note
}

// noteUnknownScope prints a note if the scope of a schema setting is a subject without versions.
func (a *app) noteUnknownScope(ctx context.Context, admin *client.Admin, scope string) {
	if scope != "" && !strings.HasSuffix(scope, ":") {
		a.noteUnknownNames(ctx, admin, nil, typedName{subjectKind, scope})
	}
}

// aclNames returns the literal names in ACLs.
func aclNames(acls []client.ACL) (names []typedName) {
	kinds := map[string]*nameKind{"topic": topicKind, "group": groupKind, "subject": subjectKind}
	for _, acl := range acls {
		names = append(names, typedName{userKind, acl.User})
		if kind := kinds[acl.ResourceType]; kind != nil && !acl.Prefix {
			names = append(names, typedName{kind, acl.Name})
		}
	}
	return names
}

// aclKey clears the fields that the cluster normalizes, so that a listed ACL equals the one that was added.
func aclKey(acl client.ACL) client.ACL {
	acl.Host = ""
	if acl.ResourceType == "cluster" {
		acl.Name = ""
	}
	return acl
}

// noteUnknownInRules is like noteUnknownNames for the names in an ACL or a quota. changed holds the ACLs of the
// command. A name that another ACL has is established, like that of a certificate or of a topic that will be created
// later.
func (a *app) noteUnknownInRules(ctx context.Context, admin *client.Admin, changed []client.ACL, names ...typedName) {
	names = slices.DeleteFunc(names, func(n typedName) bool {
		return n.name == "" || n.name == "*" || n == typedName{userKind, access.Anonymous}
	})
	a.noteUnknownNames(ctx, admin, func(ctx context.Context) []typedName {
		isChanged := make(map[client.ACL]bool)
		for _, acl := range changed {
			isChanged[aclKey(acl)] = true
		}
		acls, _ := admin.ListACLs(ctx) // Without them, the notes are still true.
		return aclNames(slices.DeleteFunc(acls, func(acl client.ACL) bool { return isChanged[aclKey(acl)] }))
	}, names...)
}

// noteUnknownNames prints a note for each name that does not exist. The caller needs no permission on the resources.
// findEstablished may be nil. The names that it returns get a note only if they resemble one that exists.
func (a *app) noteUnknownNames(
	ctx context.Context, admin *client.Admin, findEstablished func(context.Context) []typedName, names ...typedName,
) {
	a.lookUpNames(ctx, admin, func(ctx context.Context, l *nameLookup) {
		established := sync.OnceValue(func() []typedName {
			if findEstablished == nil {
				return nil
			}
			return findEstablished(ctx)
		})
		seen := make(map[typedName]bool)
		for _, n := range names {
			if seen[n] {
				continue
			}
			seen[n] = true
			if text := l.unknownText(ctx, n, established); text != "" {
				a.logf("%s", text)
			}
		}
	})
}

// unknownText returns the note about n, or "" if it needs none.
func (l *nameLookup) unknownText(ctx context.Context, n typedName, established func() []typedName) string {
	kinds := []*nameKind{n.kind}
	if n.kind == groupKind { // The ACLs of a group also apply to a queue with its name.
		kinds = append(kinds, queueKind)
	}
	mayBeHidden := n.kind.describe != nil && l.isRestricted(ctx)
	for _, kind := range kinds {
		if mayBeHidden && !l.isUnlisted(ctx, kind, n.name) || !mayBeHidden && !l.isMissing(ctx, kind, n.name) {
			return ""
		}
	}
	isEstablished := slices.Contains(established(), n)
	var candidates []string
	for _, kind := range kinds {
		candidates = append(candidates, l.list(ctx, kind).names...)
	}
	for _, e := range established() {
		if n.kind == userKind && e.kind == userKind && !isEstablished { // Only ACLs know the users of certificates and JWTs.
			candidates = append(candidates, e.name)
		}
	}
	switch closest := suggest(n.name, candidates); {
	case closest == "" && (mayBeHidden || isEstablished):
		return ""
	case mayBeHidden:
		return missingText(n, "is not among those that you may describe", closest)
	case n.kind == userKind:
		return missingText(n, "does not exist, so only a certificate or a JWT can have that name", closest)
	default:
		return missingText(n, "does not exist", closest)
	}
}
