package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
)

// typedName is the name of a resource on the command line.
type typedName struct {
	kind *nameKind
	name string
}

// argumentKind returns the kind of the first argument of cmd, or nil. It follows from the usage line, so that a new
// command gets hints without being listed anywhere.
func argumentKind(cmd *cobra.Command) *nameKind {
	if cmd.Parent().Name() == topicKind.noun && (cmd.Name() == "undelete" || cmd.Flags().Changed("id")) {
		return deletedTopicKind
	}
	_, rest, _ := strings.Cut(cmd.Use, " ")
	placeholder, _, _ := strings.Cut(rest, " ")
	noun := strings.ToLower(strings.Trim(placeholder, "[]"))
	switch noun {
	case "name":
		noun = cmd.Parent().Name()
	case "scope":
		noun = subjectKind.noun
	}
	for _, kind := range []*nameKind{topicKind, groupKind, queueKind, userKind, mirrorKind, subjectKind} {
		if kind.noun == noun {
			return kind
		}
	}
	return nil
}

// flagKind returns the kind of the names in a flag such as --topic or --dead-letter-topic, or nil.
func flagKind(flag string) *nameKind {
	for _, kind := range []*nameKind{topicKind, groupKind, subjectKind, userKind} {
		if flag == kind.noun || strings.HasSuffix(flag, "-"+kind.noun) {
			return kind
		}
	}
	return nil
}

// typedNames returns the names on the command line of cmd.
func typedNames(cmd *cobra.Command, args []string) (names []typedName) {
	add := func(kind *nameKind, values ...string) {
		for _, name := range values {
			if kind == userKind {
				name = userName(name)
			} else if cmd.Parent().Name() == "acl" && !cmd.Flags().Changed("literal") {
				name = strings.TrimSpace(name)
			}
			if n := (typedName{kind, name}); kind != nil && name != "" && !slices.Contains(names, n) {
				names = append(names, n)
			}
		}
	}
	add(argumentKind(cmd), firstArg(args))
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if list, ok := f.Value.(pflag.SliceValue); ok {
			add(flagKind(f.Name), list.GetSlice()...)
		} else if f.Value.Type() != "bool" {
			add(flagKind(f.Name), f.Value.String())
		}
	})
	return names
}

// withNameHints adds a line to err for each name on the command line that may be the misspelled cause of it.
func (a *app) withNameHints(ctx context.Context, admin *client.Admin, err error) error {
	if err == nil || a.command == nil {
		return err
	}
	// A queue reports a missing dead-letter topic as an invalid config.
	invalidForQueue := a.command.Parent().Name() == queueKind.noun && errors.Is(err, client.ErrInvalidField)
	suspects := slices.DeleteFunc(typedNames(a.command, a.args), func(n typedName) bool {
		suspected := errors.Is(err, n.kind.notFound) ||
			n.kind == topicKind && invalidForQueue || n.kind == groupKind && errors.Is(err, client.ErrNothingToUndo)
		return !suspected
	})
	a.lookUpNames(ctx, admin, func(ctx context.Context, l *nameLookup) {
		for _, n := range suspects {
			if !l.isUnlisted(ctx, n.kind, n.name) {
				continue
			}
			if hint := l.trashHint(ctx, n); hint != "" {
				err = fmt.Errorf("%w\n%s", err, hint)
				continue
			}
			switch closest := suggest(n.name, l.list(ctx, n.kind).names); {
			case closest == "":
			case len(suspects) > 1 || invalidForQueue:
				err = fmt.Errorf("%w\ndid you mean %s instead of %q?", err, closest, n.name)
			default:
				err = fmt.Errorf("%w\ndid you mean %s?", err, closest)
			}
		}
	})
	return err
}

// trashHint says how to restore a missing topic, or returns "" if it is not known to be in the trash.
func (l *nameLookup) trashHint(ctx context.Context, n typedName) string {
	if n.kind != topicKind || l.isRestricted(ctx) {
		return ""
	}
	trash, err := l.admin.ListDeletedTopics(ctx, n.name)
	if err != nil || len(trash.Topics) == 0 {
		return ""
	}
	latest := trash.Topics[0]
	return fmt.Sprintf("topic %s was deleted on %s; %s",
		latest.Name, shortTime(latest.Deleted), restoreHint(latest.Name, latest.ID, latest.Expires))
}
