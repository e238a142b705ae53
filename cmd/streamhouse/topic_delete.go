package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// topicDeleteJSON is the output of -o json. Its field names are stable.
type topicDeleteJSON struct {
	Deleted string `json:"deleted"`
	// UUID is omitted if the node runs an older release.
	UUID      string `json:"uuid,omitempty"`
	Permanent bool   `json:"permanent"`
	// Expires is omitted if the deletion is permanent.
	Expires string `json:"expires,omitempty"`
}

func (a *app) topicDelete() *cobra.Command {
	var (
		c              connection
		id             string
		permanent, yes bool
	)
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a topic and all its records",
		Long: `Delete a topic, all its records, and the offsets that consumer groups have committed for it.
The command does not ask for confirmation, and the name is free immediately. The topic stays in
the trash for the node's --undelete-window, during which "topic undelete" restores it. The
command says when that window ends. If the node has no such window, the command requires --yes.

--permanent skips the window. With --id, it ends the window of a topic in the trash, and leaves
a live topic of that name alone. Without --id, it fails if the trash has a topic of that name.
This cannot be undone, so the command asks for confirmation on a terminal, and otherwise
requires --yes. The prompt names the clients that have recently written or read a live topic.`,
		Example: `  streamhouse topic delete events
  streamhouse topic delete events --permanent
  streamhouse topic delete events --permanent --id 6f1c09d2 --yes`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			switch err := checkTopicID(cmd, id); {
			case err != nil:
				return err
			case id != "" && !permanent:
				return usagef("--id selects a topic that is already deleted, so it requires --permanent")
			case permanent && !yes && !output.IsTerminal(a.stdin):
				return usagef("--permanent cannot be undone; confirm it with --yes")
			case permanent:
				return a.deleteTopicPermanently(ctx, &c, args[0], id, !yes)
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				if err := a.checkRestorable(ctx, admin, "topic "+args[0]); err != nil {
					return err
				}
				deletion, err := admin.DeleteTopicWithExpiry(ctx, args[0])
				if err != nil {
					return err
				}
				return a.writeTopicDeletion(c.format, args[0], deletion)
			})
		}),
	}
	cmd.Flags().BoolVar(&permanent, "permanent", false, "delete the topic so that it cannot be restored")
	cmd.Flags().StringVar(&id, "id", "", "with --permanent, the `ID` of a deleted topic from \"topic list --deleted\"")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c.withFlags(cmd)
}

// checkRestorable returns an error if the cluster could not undo a deletion, unless the command line confirms that.
// Only a caller who may list the trash can know.
func (a *app) checkRestorable(ctx context.Context, admin *client.Admin, what string) error {
	l := &nameLookup{admin: admin}
	if a.confirmed() || l.isRestricted(ctx) {
		return nil
	}
	trash, err := admin.ListDeletedTopics(ctx, a.args[0])
	if err != nil || trash.Window > 0 || l.isMissing(ctx, argumentKind(a.command), a.args[0]) {
		return err
	}
	return a.requireConfirmation(fmt.Errorf("the node has no undelete window, so %s could not be restored", what))
}

func (a *app) writeTopicDeletion(format output.Format, name string, d client.TopicDeletion) error {
	j := topicDeleteJSON{Deleted: name, Permanent: d.Expires.IsZero(), Expires: optionalTime(d.Expires)}
	if d.ID != uuid.Nil {
		j.UUID = d.ID.String()
	}
	rows := a.newTable("DELETED")
	rows.Add(name)
	if err := output.Write(a.stdout, format, j, rows, []string{name}); err != nil {
		return err
	}
	if j.Permanent {
		a.logf("deleted topic %s permanently; it cannot be restored", name)
	} else {
		a.logf("deleted topic %s; %s", name, restoreHint(name, d.ID, d.Expires))
	}
	return nil
}

// restoreHint names the command that restores a topic. It has the ID, because the name may be in the trash several
// times.
func restoreHint(name string, id uuid.UUID, expires time.Time) string {
	return fmt.Sprintf(`"streamhouse topic undelete %s --id %s" restores it until %s`, name, shortID(id), shortTime(expires))
}

// deleteTopicPermanently deletes the live topic of a name, or the one with an id in the trash. After a prompt, the
// request has the full ID of the topic that the prompt described, because another one may have taken its place by then.
func (a *app) deleteTopicPermanently(ctx context.Context, c *connection, name, id string, ask bool) error {
	options := client.PermanentDeletionOptions{ID: id, DeletedOnly: id != ""}
	prompt := func(lookupCtx context.Context, admin *client.Admin) error {
		found, what, err := describeForDeletion(lookupCtx, admin, name, id)
		if err != nil {
			return err
		}
		options.ID = found.String()
		if id == "" { // The users of a name belong to the live topic, not to one in the trash.
			for _, line := range describeRecentUsers(lookupCtx, admin, name, time.Now()) {
				a.logf("%s", output.EscapeLine(line))
			}
		}
		return a.confirmDeletion(ctx, "Its records cannot be restored afterward.", what, c.description)
	}
	return c.withConfirmedAdmin(ctx, a, ask, prompt, func(ctx context.Context, admin *client.Admin) error {
		deleted, err := admin.DeleteTopicPermanently(ctx, name, options)
		if err != nil {
			return err
		}
		return a.writeTopicDeletion(c.format, name, client.TopicDeletion{ID: deleted})
	})
}

// describeForDeletion finds the topic that "topic delete --permanent" selects, and describes it for the prompt.
func describeForDeletion(ctx context.Context, admin *client.Admin, name, id string) (uuid.UUID, string, error) {
	trash, err := admin.ListDeletedTopics(ctx, name)
	if err != nil {
		return uuid.Nil, "", err
	}
	if id == "" && len(trash.Topics) > 0 {
		return uuid.Nil, "", fmt.Errorf("the trash has %s with the name %q; choose one with --id from %s, "+
			"after deleting the live topic if you mean that one", output.Count(len(trash.Topics), "topic"), name, listDeletedCommand)
	}
	if id == "" {
		t, err := admin.DescribeTopic(ctx, name)
		return t.ID, fmt.Sprintf("topic %s (%s, %s)", name, shortID(t.ID), output.Count(len(t.Partitions), "partition")), err
	}
	found := slices.DeleteFunc(trash.Topics, func(t client.DeletedTopic) bool {
		return !strings.HasPrefix(hexDigits(t.ID.String()), hexDigits(id))
	})
	if len(found) != 1 {
		return uuid.Nil, "", fmt.Errorf("--id %s matches %s with the name %q; expected one from %s",
			id, output.Count(len(found), "deleted topic"), name, listDeletedCommand)
	}
	t := found[0]
	return t.ID, fmt.Sprintf("the deleted topic %s (%s, %s, deleted %s)",
		name, shortID(t.ID), output.Count(t.Partitions, "partition"), shortTime(t.Deleted)), nil
}
