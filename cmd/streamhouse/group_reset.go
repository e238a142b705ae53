package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/offsetreset"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func (a *app) groupReset() *cobra.Command {
	var (
		c         connection
		topic, to string
		partition int32
		execute   bool
	)
	cmd := &cobra.Command{
		Use:   "reset GROUP --topic TOPIC --to POSITION",
		Short: "Reset a group's committed offsets for a topic",
		Long: `Reset a group's committed offsets for all partitions of a topic, or for one partition.

By default the command only shows the new offsets. Add --execute to commit them. The group
must have no members, so stop its consumers first.`,
		Example: `  streamhouse group reset billing --topic events --to beginning
  streamhouse group reset billing --topic events --to 2026-01-31T12:00:00Z --execute
  streamhouse group reset billing --topic events --partition 3 --to 1200 --execute`,
		Args: exactArgs("GROUP"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if topic == "" || to == "" {
				return usagef("--topic and --to are required")
			}
			pos, err := parsePosition("--to", to)
			if err != nil {
				return err
			}
			return c.withDestructiveAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				plan, err := offsetreset.NewPlan(ctx, admin, args[0], topic, pos)
				if err != nil {
					return clienterr.StripAddress(err)
				}
				if cmd.Flags().Changed("partition") && !plan.Restrict(partition) {
					return clienterr.NoPartition(topic, partition, len(plan.Moves))
				}
				noteNewGroup := a.checkNewGroup(ctx, admin, args[0], execute)
				if execute {
					if err := plan.Execute(ctx, admin); err != nil {
						return err
					}
				}
				defer noteNewGroup()
				return a.writeReset(c.format, newGroupResetJSON(plan, execute))
			})
		}),
	}
	cmd.Flags().StringVar(&topic, "topic", "", "topic whose offsets to reset")
	numberFlag(cmd.Flags(), &partition, "partition", "p", 0, "reset only this partition (default: all)")
	cmd.Flags().StringVar(&to, "to", "", "`position` to reset to: "+positionHelp)
	cmd.Flags().BoolVar(&execute, "execute", false, "commit the new offsets instead of only showing them")
	return c.withFlags(cmd)
}

// groupResetJSON is the output of -o json. Its field names are stable.
type groupResetJSON struct {
	Group      string               `json:"group"`
	Topic      string               `json:"topic"`
	Executed   bool                 `json:"executed"`
	Partitions []partitionResetJSON `json:"partitions"`
}

type partitionResetJSON struct {
	Partition int32  `json:"partition"`
	From      *int64 `json:"from"`
	To        int64  `json:"to"`
}

func newGroupResetJSON(plan *offsetreset.Plan, executed bool) *groupResetJSON {
	j := &groupResetJSON{Group: plan.Group, Topic: plan.Topic, Executed: executed, Partitions: make([]partitionResetJSON, 0, len(plan.Moves))}
	for _, m := range plan.Moves {
		j.Partitions = append(j.Partitions, partitionResetJSON(m))
	}
	return j
}

func (a *app) writeReset(format output.Format, plan *groupResetJSON) error {
	rows := a.newTable("TOPIC", "PARTITION", "FROM", "TO")
	for _, m := range plan.Partitions {
		rows.Add(plan.Topic, m.Partition, offsetText(m.From), m.To)
	}
	if err := output.Write(a.stdout, format, plan, rows, []string{plan.Group}); err != nil {
		return err
	}
	if plan.Executed {
		a.logf("reset %s of group %s", output.Count(len(plan.Partitions), "offset"), plan.Group)
	} else {
		a.logf("nothing was changed; add --execute to apply this plan")
	}
	return nil
}
