package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// mirrorChangeFlags holds the flags that the commands for changing a mirror share.
type mirrorChangeFlags struct {
	connection
	client.MirrorScope

	yes bool
}

func (f *mirrorChangeFlags) scopeFlags(cmd *cobra.Command, topicsHelp string) {
	patternsFlag(cmd.Flags(), &f.Topics, "topics", topicsHelp)
	cmd.Flags().BoolVar(&f.DryRun, "dry-run", false, "show the affected topics, but change nothing")
}

func (f *mirrorChangeFlags) yesFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
}

// changeRunE is like longAdminRunE, and first names the mirror's source.
func (f *mirrorChangeFlags) changeRunE(a *app, fn adminCommand) func(*cobra.Command, []string) error {
	return f.longAdminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		a.nameSource(ctx, admin, args[0])
		return fn(ctx, admin, args)
	})
}

// nameSource tells the user from where a mirror copies. After an error, the command's own request shows what is wrong.
func (a *app) nameSource(ctx context.Context, admin *client.Admin, name string) {
	ctx, cancel := context.WithTimeout(ctx, detailTimeout)
	defer cancel()
	mirrors, _ := admin.ListMirrors(ctx)
	if i := slices.IndexFunc(mirrors, func(m client.Mirror) bool { return m.Name == name }); i >= 0 {
		a.logf("mirror %s copies to this cluster from %s", name, output.EscapeLine(mirrorSourceText(&mirrors[i])))
	}
}

// confirmMirrorChange asks the user to confirm a change that loses records. preview makes a dry run, and returns what
// the user should see first.
func (a *app) confirmMirrorChange(
	ctx context.Context, f *mirrorChangeFlags, warning string, preview func() (*output.Rows, error),
) error {
	ask := !f.yes && !f.DryRun
	if ask && !output.IsTerminal(a.stdin) {
		return usagef("%s; check it with --dry-run, and confirm it with --yes", warning)
	}
	if !ask {
		return nil
	}
	rows, err := preview()
	if err != nil {
		return withMirrorFlagNames(err)
	}
	rows.Style = output.StyleFor(a.stderr)
	if _, err := rows.WriteTo(output.Pipe{W: a.stderr}); err != nil {
		return err
	}
	confirmed, err := a.confirm(ctx, warning+". Type yes to continue in "+f.description+":")
	if err == nil && !confirmed {
		err = errors.New("nothing was changed")
	}
	return err
}

func (a *app) topicsToDelete(names []string) *output.Rows {
	rows := a.newTable("TOPIC TO DELETE")
	for _, name := range names {
		rows.Add(name)
	}
	return rows
}

func (a *app) writeMirrorChange(f *mirrorChangeFlags, name string, change client.MirrorChange) error {
	return a.writeTables(f.format, newMirrorChangeJSON(name, change, f.DryRun), mirrorTopicNames(change.Topics),
		a.mirrorStatesTable(change.Topics), a.mirrorNoticesTable(change.Notices))
}

// mirrorChangeCommand sets up cmd to make a change and to print the affected topics. hint gets the mirror's name.
func (a *app) mirrorChangeCommand(
	f *mirrorChangeFlags, cmd *cobra.Command, hint string, change func(context.Context, *client.Admin, string) (client.MirrorChange, error),
) *cobra.Command {
	cmd.Args = exactArgs("NAME")
	cmd.RunE = f.changeRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		result, err := change(ctx, admin, args[0])
		if err != nil {
			return withMirrorFlagNames(err)
		}
		if err := a.writeMirrorChange(f, args[0], result); err != nil {
			return err
		}
		a.logOutcome(f.DryRun, hint, args[0])
		return nil
	})
	return f.withFlags(cmd)
}

const watchHint = "to follow the copy, run: streamhouse mirror status %s --watch"

func (a *app) mirrorPause() *cobra.Command {
	var f mirrorChangeFlags
	cmd := &cobra.Command{
		Use:   "pause NAME",
		Short: "Stop copying until the mirror is resumed",
		Long: `Stop copying, and cancel a promotion that is in progress. The topics stay readable. Without
--topics, the mirror also stops copying offsets, configs, ACLs and schemas.

Resume the mirror before the source's retention deletes records that are not copied yet.`,
		Example: `  streamhouse mirror pause old
  streamhouse mirror pause old --topics 'logs.*'`,
	}
	f.scopeFlags(cmd, "pause only these topics")
	return a.mirrorChangeCommand(&f, cmd, "to continue copying, run: streamhouse mirror resume %s",
		func(ctx context.Context, admin *client.Admin, name string) (client.MirrorChange, error) {
			return admin.PauseMirror(ctx, name, f.MirrorScope)
		})
}

func (a *app) mirrorResume() *cobra.Command {
	var (
		f    mirrorChangeFlags
		skip bool
	)
	cmd := &cobra.Command{
		Use:   "resume NAME",
		Short: "Continue copying after a pause or a fault",
		Long: `Continue copying after a pause, a fault, or a recovery of this cluster. A topic stops again if
its fault persists. If a topic remains stopped, the others continue and the command fails.

With --skip, a topic with a gap continues at the oldest record that the source still has, and
a stale topic continues although it may lack tombstones. Nothing that was copied is deleted.

A mirror waits while the source sends no records for offsets that it should have. If the status
of a compacted topic asks for it, --skip with the topic's exact name confirms that compaction
has removed them. Do not confirm that for a source that is only slow: the records would be lost.
The command therefore asks for confirmation on a terminal, and otherwise requires --yes.`,
		Example: `  streamhouse mirror resume old
  streamhouse mirror resume old --topics orders --skip --dry-run`,
	}
	f.scopeFlags(cmd, "resume only these topics")
	cmd.Flags().BoolVar(&skip, "skip", false, "accept the loss of records that the source deleted before they were copied")
	f.yesFlag(cmd)
	return a.mirrorChangeCommand(&f, cmd, watchHint, func(ctx context.Context, admin *client.Admin, name string) (client.MirrorChange, error) {
		if skip {
			if err := a.confirmSkip(ctx, admin, &f, name); err != nil {
				return client.MirrorChange{}, err
			}
		}
		change, err := admin.ResumeMirror(ctx, name, f.MirrorScope, skip)
		// The other topics continue, because the source's retention would delete their records while they wait.
		if gaps := mirrorGaps(change.Notices, nil); len(gaps) > 0 {
			a.incomplete("%s", output.EscapeLine(mirrorNoticeText(gaps[0])))
		}
		return change, err
	})
}

// confirmSkip asks for confirmation if a skip passes offsets that the source may still have. That applies to a topic
// that is waiting and not stopped. The records of a gap are already lost.
func (a *app) confirmSkip(ctx context.Context, admin *client.Admin, f *mirrorChangeFlags, name string) error {
	if f.yes || f.DryRun || len(f.Topics) == 0 {
		return nil
	}
	plan, err := admin.ResumeMirror(ctx, name, client.MirrorScope{Topics: f.Topics, DryRun: true}, true)
	if err != nil || !slices.ContainsFunc(plan.Topics, func(t client.MirrorTopic) bool { return isCopying(t.State) }) {
		return err
	}
	const warning = "--skip permanently loses the records at the skipped offsets if the source is only slow"
	return a.confirmMirrorChange(ctx, f, warning, func() (*output.Rows, error) { return a.mirrorNoticesTable(plan.Notices), nil })
}

func (a *app) mirrorReset() *cobra.Command {
	var f mirrorChangeFlags
	cmd := &cobra.Command{
		Use:   "reset NAME --topics PATTERN",
		Short: "Delete the copies of topics, and copy them again",
		Long: `Delete the copies of topics, and copy them again. This repairs a topic that has diverged or
was recreated at the source. Records that only the copy still has are lost, and so are the
offsets that consumer groups have committed for it here. Promoted topics are never reset.

The command asks for confirmation on a terminal, and otherwise requires --yes.`,
		Example: `  streamhouse mirror reset old --topics orders`,
	}
	f.scopeFlags(cmd, "topics to copy again")
	f.yesFlag(cmd)
	return a.mirrorChangeCommand(&f, cmd, watchHint, func(ctx context.Context, admin *client.Admin, name string) (client.MirrorChange, error) {
		if len(f.Topics) == 0 {
			return client.MirrorChange{}, usagef("--topics is required; '.*' selects all topics")
		}
		err := a.confirmMirrorChange(ctx, &f, "a reset deletes the copied records, even those that the source no longer has", func() (*output.Rows, error) {
			plan, err := admin.ResetMirror(ctx, name, client.MirrorScope{Topics: f.Topics, DryRun: true})
			return a.topicsToDelete(mirrorTopicNames(plan.Topics)), err
		})
		if err != nil {
			return client.MirrorChange{}, err
		}
		return admin.ResetMirror(ctx, name, f.MirrorScope)
	})
}

func (a *app) mirrorDelete() *cobra.Command {
	var (
		f            mirrorChangeFlags
		deleteTopics bool
	)
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"},
		Short: "Delete a mirror",
		Long: `Delete a mirror. Its promoted topics remain, and so do the offsets, ACLs and schemas that it
has copied. Consumer groups that have not moved yet keep their last copied offsets. Nothing
changes at the source.

The command fails if a topic is not promoted, unless --delete-topics deletes such topics too.
It then asks for confirmation on a terminal, and otherwise requires --yes.`,
		Example: `  streamhouse mirror delete old
  streamhouse mirror delete trial --delete-topics`,
		Args: exactArgs("NAME"),
		RunE: f.changeRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			return a.deleteMirror(ctx, admin, &f, args[0], deleteTopics)
		}),
	}
	cmd.Flags().BoolVar(&deleteTopics, "delete-topics", false, "also delete the topics that are not promoted")
	cmd.Flags().BoolVar(&f.DryRun, "dry-run", false, "show what would be deleted, but change nothing")
	f.yesFlag(cmd)
	return f.withFlags(cmd)
}

func (a *app) deleteMirror(ctx context.Context, admin *client.Admin, f *mirrorChangeFlags, name string, deleteTopics bool) error {
	if deleteTopics {
		err := a.confirmMirrorChange(ctx, f, "--delete-topics deletes the topics that are not promoted, with all their records", func() (*output.Rows, error) {
			topics, err := admin.DeleteMirror(ctx, name, client.MirrorDeletion{DeleteTopics: true, DryRun: true})
			return a.topicsToDelete(topics), err
		})
		if err != nil {
			return err
		}
	}
	topics, err := admin.DeleteMirror(ctx, name, client.MirrorDeletion{DeleteTopics: deleteTopics, DryRun: f.DryRun})
	if errors.Is(err, client.ErrWrongMirrorState) && !deleteTopics {
		return fmt.Errorf("%w; see --delete-topics", err)
	} else if err != nil {
		return err
	}
	rows := a.newTable("DELETED", "NAME")
	if f.DryRun {
		rows.Titles[0] = "TO DELETE"
	}
	rows.Add("mirror", name)
	for _, topic := range topics {
		rows.Add("topic", topic)
	}
	j := mirrorDeletionJSON{Deleted: name, DeletedTopics: append([]string{}, topics...), DryRun: f.DryRun}
	if err := output.Write(a.stdout, f.format, j, rows, []string{name}); err != nil {
		return err
	}
	a.logOutcome(f.DryRun, "the source was not changed")
	return nil
}
