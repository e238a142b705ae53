package main

import (
	"context"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// These types are the output of -o json. Their field names are stable.
type (
	groupUndoJSON struct {
		Group      string              `json:"group"`
		ID         uint32              `json:"id"`
		Executed   bool                `json:"executed"`
		Members    int                 `json:"members"`
		Partitions []partitionUndoJSON `json:"partitions"`
		Changes    []groupChangeJSON   `json:"changes"`
	}
	partitionUndoJSON struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		From      *int64 `json:"from"`
		To        *int64 `json:"to"`
		Saved     *int64 `json:"saved"`
	}
	groupChangeJSON struct {
		ID      uint32 `json:"id"`
		Action  string `json:"action"`
		Time    string `json:"time"`
		Expires string `json:"expires"`
	}
)

func (a *app) groupUndo() *cobra.Command {
	var (
		c       connection
		id      uint32
		execute bool
	)
	cmd := &cobra.Command{
		Use:   "undo GROUP",
		Short: "Restore a group's offsets after a reset or a deletion",
		Long: `Restore the offsets that a group had before they were reset or deleted, or before the group
was deleted, whichever tool did it. The cluster keeps them for --undelete-window.

By default the command only shows the offsets. Add --execute to restore them. The group must
have no members, so stop its consumers first. An offset that retention has passed becomes
the log start offset.

An undo is a change too, so a second undo reverts the first. To go back further, select an
earlier change with --id.`,
		Example: `  streamhouse group undo billing
  streamhouse group undo billing --execute
  streamhouse group undo billing --id 1 --execute       # also undoes the later changes`,
		Args: exactArgs("GROUP"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			plan, err := admin.PlanGroupUndo(ctx, args[0], id)
			if err == nil && execute {
				plan, err = admin.UndoGroup(ctx, plan)
			}
			if err != nil {
				return err
			}
			return a.writeUndo(c.format, plan, execute)
		}),
	}
	cmd.Flags().Uint32Var(&id, "id", 0, "`number` of the change to undo, as the preview lists it (default: the latest)")
	cmd.Flags().BoolVar(&execute, "execute", false, "restore the offsets instead of only showing them")
	return c.withFlags(cmd)
}

func newGroupChangeJSON(c client.GroupChange) groupChangeJSON {
	return groupChangeJSON{ID: c.ID, Action: string(c.Action), Time: output.Time(c.Time), Expires: output.Time(c.Expires)}
}

func (a *app) writeUndo(format output.Format, plan client.GroupUndo, executed bool) error {
	j := groupUndoJSON{Group: plan.Group, ID: plan.ChangeID, Executed: executed, Members: plan.Members, Partitions: []partitionUndoJSON{}}
	for _, c := range plan.Changes {
		j.Changes = append(j.Changes, newGroupChangeJSON(c))
	}
	rows := a.newTable("TOPIC", "PARTITION", "FROM", "TO")
	for _, p := range plan.Partitions {
		j.Partitions = append(j.Partitions, partitionUndoJSON{p.Topic, p.Partition, p.From, p.To, p.Saved})
		rows.Add(p.Topic, p.Partition, offsetText(p.From), offsetText(p.To))
	}
	if err := output.Write(a.stdout, format, j, rows, []string{groupNameText(plan.Group)}); err != nil {
		return err
	}
	for _, p := range plan.Partitions {
		if p.To != nil && p.Saved != nil {
			a.noteRetention(p.TopicPartition, *p.Saved, *p.To)
		}
	}
	if executed {
		a.logf("restored %s of group %s; another undo would revert this", output.Count(len(plan.Partitions), "offset"), groupNameText(plan.Group))
	} else {
		a.explainUndo(plan)
	}
	return nil
}

// explainUndo lists the changes of a plan that was not executed, and says what to do next.
func (a *app) explainUndo(plan client.GroupUndo) {
	for _, c := range plan.Changes {
		if c.ID >= plan.ChangeID {
			a.logf("would undo %s", changeText(c))
		} else {
			a.logf("--id %d would also undo %s", c.ID, changeText(c))
		}
	}
	if plan.Members > 0 {
		a.logf("the group has %s; stop its consumers first", output.Count(plan.Members, "member"))
	}
	a.logf("nothing was changed; add --execute to restore these offsets")
}

// noteRetention prints a note if a partition gets a higher offset than the one that was asked for.
func (a *app) noteRetention(tp client.TopicPartition, wanted, to int64) {
	if wanted < to {
		a.logf("retention has passed offset %d in partition %d of topic %s, so the group continues at %d and misses %s",
			wanted, tp.Partition, tp.Topic, to, output.Count(to-wanted, "offset"))
	}
}

func changeText(c client.GroupChange) string {
	what, known := map[client.GroupAction]string{
		client.ActionReset: "reset", client.ActionUndo: "undo",
		client.ActionDeleteOffsets: "deletion of offsets", client.ActionDeleteGroup: "deletion of the group",
	}[c.Action]
	if !known {
		what = "change"
	}
	return "the " + what + " at " + c.Time.UTC().Format(time.RFC3339)
}

// plainWord matches the names that a shell and the flag parser take literally.
var plainWord = regexp.MustCompile(`^\w[\w.-]*$`)

// undoText tells how to undo a change, and for how long.
func undoText(group string, c client.GroupChange) string {
	if !plainWord.MatchString(group) {
		group = "-- " + output.EscapeLine(shellQuote(group))
	}
	return `"streamhouse group undo ` + group + `" can revert ` + changeText(c) + " until " + c.Expires.UTC().Format(time.RFC3339)
}

// noteUndo tells how to undo the group's latest change, if the cluster has saved it and it is of that kind. The
// command's own result does not depend on the note, so errors are ignored.
func (a *app) noteUndo(ctx context.Context, admin *client.Admin, group string, action client.GroupAction) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if plan, _ := admin.PlanGroupUndo(ctx, group, 0); len(plan.Changes) > 0 && plan.Changes[0].Action == action {
		a.logf("%s", undoText(group, plan.Changes[0]))
	}
}
