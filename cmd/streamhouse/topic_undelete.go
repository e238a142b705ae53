package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
)

// undeleteJSON is the output of -o json. Its field names are stable.
type undeleteJSON struct {
	Name             string           `json:"name"`
	Executed         bool             `json:"executed"`
	Topic            deletedTopicJSON `json:"topic"`
	Groups           []string         `json:"groups"`
	GroupsIncomplete bool             `json:"groups_incomplete"`
	Queues           []string         `json:"queues"`
	// Replaced is omitted if the name is free.
	Replaced        *replacedTopicJSON `json:"replaced,omitempty"`
	ExpiringOffsets int64              `json:"expiring_offsets"`
	MissingSubjects []string           `json:"missing_subjects"`
}

type replacedTopicJSON struct {
	UUID       string `json:"uuid"`
	Partitions int32  `json:"partitions"`
	// Offsets is null if it is unknown.
	Offsets *int64 `json:"offsets"`
	// Expires is omitted if the deletion is permanent.
	Expires string `json:"expires,omitempty"`
}

func (a *app) topicUndelete() *cobra.Command {
	var (
		c       connection
		options client.UndeleteOptions
		configs []string
		execute bool
	)
	cmd := &cobra.Command{
		Use:   "undelete NAME",
		Short: "Restore a deleted topic",
		Long: `Restore a topic from the trash, with its records, the offsets of its consumer groups, and its
queues. Nothing is copied. "topic list --deleted" shows what can be restored, and until when.

If another topic has taken the name, restore the deleted one --as a new name, or --replace the
other one, which then moves to the trash. --replace only shows what it would do, until you add
--execute. Stop the consumers first if another topic has had the name, even if it is deleted now.

Retention resumes with the restore. The command fails and changes nothing if that would delete
most of the records, or any records of a topic that has spent more than half of its retention.ms
in the trash. Keep the records with --config, or accept their deletion with --execute.`,
		Example: `  streamhouse topic undelete orders
  streamhouse topic undelete orders --id 6f1c09d2 --as orders-old --config retention.ms=30d
  streamhouse topic undelete orders --replace --id 6f1c09d2 --execute`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
			if err := checkTopicID(cmd, options.ID); err != nil {
				return err
			}
			if cmd.Flags().Changed("as") && options.NewName == "" {
				return usagef("--as must not be empty")
			}
			if options.Config, err = parseConfigs(configs); err != nil {
				return err
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				return a.undeleteTopic(ctx, admin, c.format, args[0], options, execute)
			})
		}),
	}
	cmd.Flags().StringVar(&options.ID, "id", "", "the `ID` of the topic, if several deleted topics have the name")
	cmd.Flags().StringVar(&options.NewName, "as", "", "restore the topic under this `NAME`")
	cmd.Flags().BoolVar(&options.Replace, "replace", false, "move the topic that now has the name to the trash")
	cmd.Flags().StringArrayVar(&configs, "config", nil, "config to set with the restore, as `KEY=VALUE`; can be repeated")
	cmd.Flags().BoolVar(&execute, "execute", false, "restore the topic even if that replaces another, or lets retention delete records")
	cmd.Flags().BoolVar(&options.DryRun, "dry-run", false, "show what would be restored, but change nothing")
	cmd.MarkFlagsMutuallyExclusive("execute", "dry-run")
	return c.withFlags(cmd)
}

// undeleteTopic restores a topic. Unless execute is set, it does so only if a preview shows that little is lost.
func (a *app) undeleteTopic(
	ctx context.Context, admin *client.Admin, format output.Format, name string, options client.UndeleteOptions, execute bool,
) error {
	if !execute {
		preview := options
		preview.DryRun = true
		plan, err := admin.UndeleteTopic(ctx, name, preview)
		if err != nil {
			return err
		}
		if options.DryRun || options.Replace || losesMostRecords(plan, options.Config) {
			return a.writeRestorePreview(format, plan, options)
		}
		options.ID = plan.From.ID.String()
	}
	options.Confirm = execute
	restored, err := admin.UndeleteTopic(ctx, name, options)
	if errors.Is(err, client.ErrConfirmationRequired) {
		return fmt.Errorf("%w; nothing was restored; change the limits with --config, or add --execute", err)
	}
	if err != nil {
		if options.Replace && options.ID == "" && !isRejection(err) {
			return fmt.Errorf("%w\nbefore you repeat the command, check %s, because a second restore would undo the first", err, listDeletedCommand)
		}
		return err
	}
	return a.writeRestore(format, restored, true)
}

// losesMostRecords reports whether retention would defeat a restore. The node would reject it too, but the user
// should see the whole preview.
func losesMostRecords(plan client.RestoredTopic, set map[string]string) bool {
	config := make(map[string]string)
	maps.Copy(config, plan.From.Config)
	maps.Copy(config, fsm.NormalizeConfig(set))
	return plan.ExpiringOffsets > 0 && (&fsm.Topic{Config: config}).EffectiveConfig().ExceedsHalfTheRetention(time.Since(plan.From.Deleted))
}

func (a *app) writeRestorePreview(format output.Format, plan client.RestoredTopic, options client.UndeleteOptions) error {
	if err := a.writeRestore(format, plan, false); err != nil {
		return err
	}
	switch {
	case options.DryRun:
		a.logf("nothing was changed")
	case options.Replace:
		a.logf("nothing was changed; add --id %s --execute", shortID(plan.From.ID)) // Without the ID, a repetition would swap them back.
	default: // The user expects a restore, so this must not look like success.
		return errors.New("nothing was restored, because retention would delete records; " +
			"add --config to keep them, or --execute to accept their deletion")
	}
	return nil
}

func (a *app) writeRestore(format output.Format, r client.RestoredTopic, executed bool) error {
	if format == output.Table {
		for _, line := range describeRestore(r, executed) {
			if _, err := fmt.Fprintln(a.stdout, output.EscapeLine(line)); err != nil {
				return err
			}
		}
		return nil
	}
	j := undeleteJSON{
		Name: r.Name, Executed: executed, Topic: newDeletedTopicJSON(r.From), ExpiringOffsets: r.ExpiringOffsets,
		Groups: append([]string{}, r.Groups...), GroupsIncomplete: r.GroupsIncomplete, Queues: append([]string{}, r.Queues...),
		MissingSubjects: append([]string{}, r.MissingSubjects...),
	}
	if old := r.Replaced; old != nil {
		j.Replaced = &replacedTopicJSON{old.ID.String(), old.Partitions, old.Offsets, optionalTime(old.Expires)}
	}
	return output.Write(a.stdout, format, j, nil, []string{r.Name})
}

// describeRestore returns a line for the restored topic, and one for each consequence.
func describeRestore(r client.RestoredTopic, executed bool) []string {
	tense := func(preview, done string) string {
		if executed {
			return done
		}
		return preview
	}
	subject := fmt.Sprintf("%s (%s)", r.From.Name, shortID(r.From.ID))
	if r.Name != r.From.Name {
		subject += " as " + r.Name
	}
	parts := []string{output.Count(r.From.Partitions, "partition"), "size " + output.Unknown}
	if r.From.SizeBytes != nil {
		parts[1] = output.Bytes(*r.From.SizeBytes)
	}
	if len(r.Groups) > 0 {
		parts = append(parts, describeNames("group", r.Groups))
	}
	if len(r.Queues) > 0 {
		parts = append(parts, describeNames("queue", r.Queues))
	}
	lines := []string{fmt.Sprintf("%s %s: %s", tense("would restore", "restored"), subject, strings.Join(parts, ", "))}
	if r.GroupsIncomplete {
		lines = append(lines, "some consumer groups could not be checked; their offsets return too")
	}
	if len(r.Queues) > 0 {
		lines = append(lines, "jobs that were accepted shortly before the deletion may run again")
	}
	if old := r.Replaced; old != nil {
		offsets, fate := "offsets "+output.Unknown, "which stays restorable until "+shortTime(old.Expires)
		if old.Offsets != nil {
			offsets = output.Count(*old.Offsets, "offset")
		}
		if old.Expires.IsZero() {
			fate = "permanently"
		}
		lines = append(lines, fmt.Sprintf("%s %s (%s, %s), %s",
			tense("would delete the current", "deleted the previous"), r.Name, output.Count(old.Partitions, "partition"), offsets, fate))
	}
	if r.ExpiringOffsets > 0 {
		offsets, flags := output.Count(r.ExpiringOffsets, "offset"), "--config retention.ms=..."
		if (&fsm.Topic{Config: r.From.Config}).EffectiveConfig().RetentionBytes != fsm.Unlimited {
			flags += " --config retention.bytes=..."
		}
		lines = append(lines, tense("retention would then delete "+offsets+"; add "+flags+" to keep them", "retention now deletes "+offsets))
	}
	if len(r.MissingSubjects) > 0 {
		lines = append(lines, "schema validation lacks the "+describeNames("subject", r.MissingSubjects)+"; register the schemas before you write")
	}
	return lines
}

// maxNamesInLine limits the names in a line. The JSON output has all of them.
const maxNamesInLine = 10

// describeNames returns a phrase such as "groups audit and billing". names must not be empty.
func describeNames(noun string, names []string) string {
	return output.Plural(len(names), noun) + " " + joinNames(names, len(names))
}

// joinNames returns a phrase such as "a, b and 3 more" for the first names of a total. names must not be empty.
func joinNames(names []string, total int) string {
	shown := mapStrings(names[:min(len(names), maxNamesInLine)], groupNameText)
	if more := total - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("%d more", more))
	}
	text := shown[len(shown)-1]
	if len(shown) > 1 {
		text = strings.Join(shown[:len(shown)-1], ", ") + " and " + text
	}
	return text
}
