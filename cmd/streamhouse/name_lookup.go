package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/spelling"
)

const (
	// lookupTimeout limits all requests of one nameLookup together.
	lookupTimeout = 5 * time.Second
	// maxSuggestions limits the names in a hint, because thousands of numbered topics can be equally close.
	maxSuggestions = 3
)

// nameKind is a kind of resource that a command line can name.
type nameKind struct {
	noun string
	// notFound is the reason of the error for a name that does not exist.
	notFound client.Reason
	// list returns the names that the caller may describe.
	list finder
	// describe queries one name, and fails with a denial instead of notFound if the caller may not see it. It is nil if
	// list omits no names.
	describe func(ctx context.Context, admin *client.Admin, name string) error
}

var (
	topicKind   = &nameKind{"topic", client.ErrTopicNotFound, findTopics, onlyError((*client.Admin).DescribeTopic)}
	groupKind   = &nameKind{"group", client.ErrGroupNotFound, findGroups, onlyError((*client.Admin).DescribeGroup)}
	queueKind   = &nameKind{"queue", client.ErrGroupNotFound, findQueues, onlyError((*client.Admin).DescribeQueue)}
	userKind    = &nameKind{"user", client.ErrUserNotFound, findUsers, nil}
	mirrorKind  = &nameKind{"mirror", client.ErrMirrorNotFound, findMirrors, nil}
	subjectKind = &nameKind{"subject", client.ErrSchemaNotFound, findSubjectsWithDeleted, describeSubject}

	deletedTopicKind = &nameKind{"deleted topic", client.ErrTopicNotFound, findDeletedTopics, nil}
)

func onlyError[T any](
	describe func(*client.Admin, context.Context, string) (T, error),
) func(context.Context, *client.Admin, string) error {
	return func(ctx context.Context, admin *client.Admin, name string) error {
		_, err := describe(admin, ctx, name)
		return err
	}
}

// findSubjectsWithDeleted includes the soft-deleted subjects, whose names are spelled correctly.
func findSubjectsWithDeleted(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	subjects, err := admin.ListSubjects(ctx, "", true)
	return mapStrings(subjects, func(s client.Subject) string { return s.Latest.Subject }), err
}

func describeSubject(ctx context.Context, admin *client.Admin, name string) error {
	_, err := admin.ListSchemaVersions(ctx, name, true)
	return err
}

// nameLookup queries the cluster about the names on a command line. It ignores errors, and reports nothing about a
// name that it failed to check, because one shard without a leader must not stop the commands for all others.
type nameLookup struct {
	admin *client.Admin
	lists map[*nameKind]nameList
	// restricted is the result of isRestricted once that is known.
	restricted *bool
}

type nameList struct {
	names []string
	err   error
}

// lookUpNames runs fn with a context that leaves most of the remaining time to the command.
func (a *app) lookUpNames(ctx context.Context, admin *client.Admin, fn func(context.Context, *nameLookup)) {
	ctx, cancel := withPartOfTimeout(ctx, a.lookupTimeout)
	defer cancel()
	fn(ctx, &nameLookup{admin: admin, lists: make(map[*nameKind]nameList)})
}

// withPartOfTimeout returns a context that expires after timeout, or after a quarter of the time that ctx has left.
func withPartOfTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/4)
	}
	return context.WithTimeout(ctx, timeout)
}

func (l *nameLookup) list(ctx context.Context, kind *nameKind) nameList {
	list, ok := l.lists[kind]
	if !ok {
		list.names, list.err = kind.list(ctx, l.admin, nil)
		l.lists[kind] = list
	}
	return list
}

// isUnlisted reports whether name is missing from the names that the caller may describe.
func (l *nameLookup) isUnlisted(ctx context.Context, kind *nameKind, name string) bool {
	list := l.list(ctx, kind)
	return list.err == nil && !slices.Contains(list.names, groupNameText(name))
}

// isMissing reports whether the cluster confirms that name does not exist.
func (l *nameLookup) isMissing(ctx context.Context, kind *nameKind, name string) bool {
	if kind.describe == nil {
		return l.isUnlisted(ctx, kind, name)
	}
	return errors.Is(kind.describe(ctx, l.admin, name), kind.notFound)
}

// isRestricted reports whether ACLs apply to the caller. A lookup then avoids the requests that need a permission which
// the command does not, because their denials would appear in the audit log and in alerts.
func (l *nameLookup) isRestricted(ctx context.Context) bool {
	if l.restricted == nil {
		s, err := l.admin.Security(ctx)
		l.restricted = new(err == nil && s.Mode != string(access.Off) && !s.Admin)
	}
	return *l.restricted
}

// suggest returns the candidates that are closest to name, such as "a or b", or "" if none is close.
func suggest(name string, candidates []string) string {
	others := slices.DeleteFunc(slices.Clone(candidates), func(candidate string) bool { return candidate == name })
	closest := slices.Compact(slices.Sorted(slices.Values(spelling.Closest(name, others))))
	return output.EscapeLine(strings.Join(closest[:min(len(closest), maxSuggestions)], " or "))
}
