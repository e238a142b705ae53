package main

// Some commands accept a name that does not exist, because that can be intended. A typo must not succeed, though, so
// they reject such a name if it resembles one that exists.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/spelling"
)

// checkUnknownNames returns an error if a name that need not exist is a likely typo. It prints a note for any other
// name that does not exist. With --new, it does neither.
func (a *app) checkUnknownNames(ctx context.Context, admin *client.Admin) error {
	if a.rule.unknown == nil || a.isSet("new") || a.rule.creates != nil && !a.rule.creates(a.command) {
		return nil
	}
	var errs []error
	a.lookUpNames(ctx, admin, func(ctx context.Context, l *nameLookup) {
		established := sync.OnceValue(func() []typedName { return a.establishedNames(ctx, admin) })
		for _, n := range a.namesThatNeedNotExist() {
			// The permission to use a group or a topic implies describe, but that for an ACL or a schema does not.
			fact := l.absence(ctx, n, len(a.rule.unknown) > 1 || n.kind == subjectKind)
			if fact == "" || slices.Contains(established(), n) || l.isSubjectOfATopic(ctx, n) {
				continue
			}
			if meant := suggest(n.name, spelling.Misspelled(n.name, a.candidates(ctx, l, n.kind, established()))); meant != "" {
				errs = append(errs, fmt.Errorf("%s %q %s; if you mean that name, add --new\ndid you mean %s?", n.kind.noun, n.name, fact, meant))
			} else if fact != mayBeHidden && a.rule.creates == nil {
				a.logf("note: %s %q %s", n.kind.noun, n.name, fact)
			}
		}
	})
	return errors.Join(errs...)
}

// namesThatNeedNotExist returns the names on the command line that the command's row lists, except for patterns.
func (a *app) namesThatNeedNotExist() []typedName {
	return slices.DeleteFunc(typedNames(a.command, a.args), func(n typedName) bool {
		return !slices.Contains(a.rule.unknown, n.kind) || n == a.copiedGroup() || n == typedName{userKind, access.Anonymous} ||
			strings.HasSuffix(n.name, "*") || n.kind == subjectKind && strings.HasSuffix(n.name, ":")
	})
}

// copiedGroup returns the name in --from-group, if the command has that flag.
func (a *app) copiedGroup() typedName {
	name, _ := a.command.Flags().GetString("from-group")
	return typedName{groupKind, name}
}

// candidates returns the names that the user may have meant instead of an unknown one.
func (a *app) candidates(ctx context.Context, l *nameLookup, kind *nameKind, established []typedName) (names []string) {
	for _, k := range withRelatedKinds(kind) {
		names = append(names, l.list(ctx, k).names...)
	}
	for _, e := range established {
		if e.kind == kind {
			names = append(names, e.name)
		}
	}
	// The copy of a group is usually named after the original.
	return slices.DeleteFunc(names, func(name string) bool { return typedName{kind, name} == a.copiedGroup() })
}

// withRelatedKinds adds the queues to the groups, with which they share their names and their ACLs.
func withRelatedKinds(kind *nameKind) []*nameKind {
	if kind == groupKind {
		return []*nameKind{groupKind, queueKind}
	}
	return []*nameKind{kind}
}

// establishedNames returns the literal names that ACLs and quotas already have, like that of a certificate or of a
// topic that will be created later. Only the commands for ACLs and quotas have the permission to list them.
func (a *app) establishedNames(ctx context.Context, admin *client.Admin) (names []typedName) {
	if !slices.Contains(a.rule.unknown, userKind) {
		return nil
	}
	kinds := map[string]*nameKind{"topic": topicKind, "group": groupKind, "subject": subjectKind}
	acls, _ := admin.ListACLs(ctx) // Without them, more names count as unknown.
	for _, acl := range acls {
		names = append(names, typedName{userKind, acl.User})
		if kind := kinds[acl.ResourceType]; kind != nil && !acl.Prefix {
			names = append(names, typedName{kind, acl.Name})
		}
	}
	if a.command.Parent().Name() == "quota" {
		quotas, _ := admin.ListQuotas(ctx) // The same holds for these.
		for _, q := range quotas {
			names = append(names, typedName{userKind, q.User})
		}
	}
	return names
}

// mayBeHidden is the fact about a name that the caller's ACLs may hide.
const mayBeHidden = "is not among those that you may describe"

// absence says in which sense a name is unknown. It returns "" if the name exists or cannot be checked.
// mayLackPermission is false if the command needs a permission on the resource that implies describe.
func (l *nameLookup) absence(ctx context.Context, n typedName, mayLackPermission bool) string {
	hidden := mayLackPermission && n.kind.describe != nil && l.isRestricted(ctx)
	for _, kind := range withRelatedKinds(n.kind) {
		if hidden && !l.isUnlisted(ctx, kind, n.name) || !hidden && !l.isMissing(ctx, kind, n.name) {
			return ""
		}
	}
	switch {
	case hidden:
		return mayBeHidden
	case n.kind == userKind:
		return "does not exist, so only a certificate or a JWT can have that name"
	default:
		return "does not exist"
	}
}

// isSubjectOfATopic reports whether n is the default subject for the keys or the values of a topic that exists.
func (l *nameLookup) isSubjectOfATopic(ctx context.Context, n typedName) bool {
	return n.kind == subjectKind && slices.ContainsFunc([]string{"-key", "-value"}, func(suffix string) bool {
		topic, ok := strings.CutSuffix(n.name, suffix)
		return ok && slices.Contains(l.list(ctx, topicKind).names, topic)
	})
}
