package main

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/offsetreset"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// groupResetRequest is what the command line of "group reset" asks for.
type groupResetRequest struct {
	group, topic, to, fromFile, fromGroup string
	partition                             int32
	onePartition, execute                 bool

	position client.Position      // parsed from to
	targets  []offsetreset.Target // read from fromFile or fromGroup
}

func (a *app) groupReset() *cobra.Command {
	var (
		c connection
		r groupResetRequest
	)
	cmd := &cobra.Command{
		Use:   "reset GROUP --topic TOPIC --to POSITION",
		Short: "Reset a group's committed offsets",
		Long: `Reset a group's committed offsets for all partitions of a topic, or for one partition.

By default the command only shows the new offsets. Add --execute to commit them. The group
must have no members, so stop its consumers first. "streamhouse group undo" reverts a reset.

Instead of --to, use --from-group to copy the offsets of another group, or --from-file. The
file has lines of TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET, as
kafka-consumer-groups exports them, or the JSON output of "group describe" or "group reset".
Either all offsets are committed or none. --topic and --partition select a part of them.`,
		Example: `  streamhouse group reset billing --topic events --to beginning
  streamhouse group reset billing --topic events --to 2026-01-31T12:00:00Z --execute
  streamhouse group reset billing --topic events --partition 3 --to 1200 --execute
  streamhouse group reset billing --from-file offsets.csv --execute
  streamhouse group reset billing-v2 --from-group billing --execute`,
		Args: exactArgs("GROUP"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			r.group, r.onePartition = args[0], cmd.Flags().Changed("partition")
			if err := a.parseReset(ctx, &r); err != nil {
				return err
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				return a.runReset(ctx, admin, c.format, &r)
			})
		}),
	}
	cmd.Flags().StringVar(&r.topic, "topic", "", "topic whose offsets to reset")
	numberFlag(cmd.Flags(), &r.partition, "partition", "p", 0, "reset only this partition (default: all)")
	cmd.Flags().StringVar(&r.to, "to", "", "`position` to reset to: "+positionHelp)
	cmd.Flags().StringVar(&r.fromFile, "from-file", "", "take the offsets from this CSV or JSON `file`, or from stdin if it is -")
	cmd.Flags().StringVar(&r.fromGroup, "from-group", "", "take the offsets from this consumer `group`")
	cmd.Flags().BoolVar(&r.execute, "execute", false, "commit the new offsets instead of only showing them")
	return c.withFlags(cmd)
}

// parseReset checks the flags, and reads the position or the file.
func (a *app) parseReset(ctx context.Context, r *groupResetRequest) (err error) {
	switch {
	case r.fromFile == "" && r.fromGroup == "":
		if r.topic == "" || r.to == "" {
			return usagef("--topic and --to are required")
		}
		r.position, err = a.parsePosition("--to", r.to)
	case r.to != "" || r.fromFile != "" && r.fromGroup != "":
		return usagef("use only one of --to, --from-file and --from-group")
	case r.onePartition && r.topic == "":
		return usagef("--partition requires --topic")
	case r.fromFile != "":
		r.targets, err = interruptible(ctx, func() ([]offsetreset.Target, error) { return a.readOffsetsFile(r.fromFile, r.group) })
	}
	return err
}

func (a *app) readOffsetsFile(path, group string) ([]offsetreset.Target, error) {
	in := a.stdin
	if path != "-" {
		file, err := os.Open(path) //nolint:gosec // the user names the file
		if err != nil {
			return nil, err
		}
		defer func() { _ = file.Close() }() // it was only read
		in = file
	}
	targets, err := offsetreset.ReadFile(in, group)
	if err != nil {
		return nil, fmt.Errorf("--from-file %s: %w", path, err)
	}
	return targets, nil
}

// plan returns one plan for each topic.
func (r *groupResetRequest) plan(ctx context.Context, admin *client.Admin) ([]*offsetreset.Plan, error) {
	if r.to != "" {
		to := r.position
		if _, ok := to.Offset(); ok { // An offset may be inside an open transaction.
			to = to.With(client.ReadUncommitted)
		}
		plan, err := offsetreset.NewPlan(ctx, admin, r.group, r.topic, to)
		if err != nil {
			return nil, clienterr.StripAddress(err)
		}
		if r.onePartition && !plan.Restrict(r.partition) {
			return nil, clienterr.NoPartition(r.topic, r.partition, len(plan.Moves))
		}
		if offset, ok := r.position.Offset(); ok {
			if err := plan.CheckReaches(offset); err != nil {
				return nil, fmt.Errorf("%w; select a partition with --partition, or skip all records with --to end", err)
			}
		}
		return []*offsetreset.Plan{plan}, nil
	}
	source := "--from-file " + r.fromFile
	if r.fromGroup != "" {
		g, err := admin.DescribeGroup(ctx, r.fromGroup)
		if err != nil {
			return nil, err
		}
		source, r.targets = "--from-group", offsetreset.TargetsOf(g)
		if len(r.targets) == 0 {
			return nil, fmt.Errorf("group %q has no committed offsets", r.fromGroup)
		}
	}
	r.targets = slices.DeleteFunc(r.targets, func(t offsetreset.Target) bool {
		return r.topic != "" && t.Topic != r.topic || r.onePartition && t.Partition != r.partition
	})
	if len(r.targets) == 0 {
		return nil, fmt.Errorf("%s has no offsets for the selected partitions of topic %q", source, r.topic)
	}
	plans, err := offsetreset.NewPlans(ctx, admin, r.group, r.targets)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	return plans, nil
}

func (a *app) runReset(ctx context.Context, admin *client.Admin, format output.Format, r *groupResetRequest) error {
	plans, err := r.plan(ctx, admin)
	if err != nil {
		return err
	}
	if r.execute {
		if err := offsetreset.Execute(ctx, admin, r.group, plans); err != nil {
			return err
		}
	}
	if err := a.writeReset(format, r, plans); err != nil {
		return err
	}
	if r.execute && slices.ContainsFunc(plans, (*offsetreset.Plan).ChangesOffsets) {
		a.noteUndo(ctx, admin, r.group, client.ActionReset)
	}
	return nil
}

// groupResetJSON is the output of -o json. Its field names are stable.
type groupResetJSON struct {
	Group      string               `json:"group"`
	Topic      string               `json:"topic"`
	Executed   bool                 `json:"executed"`
	Partitions []partitionResetJSON `json:"partitions"`
}

type partitionResetJSON struct {
	Topic     string `json:"topic,omitempty"` // set only without --topic
	Partition int32  `json:"partition"`
	From      *int64 `json:"from"`
	To        int64  `json:"to"`
}

func (a *app) writeReset(format output.Format, r *groupResetRequest, plans []*offsetreset.Plan) error {
	j := groupResetJSON{Group: r.group, Topic: r.topic, Executed: r.execute, Partitions: []partitionResetJSON{}}
	rows, planned := a.newTable("TOPIC", "PARTITION", "FROM", "TO"), make(map[client.TopicPartition]int64)
	for _, plan := range plans {
		for _, m := range plan.Moves {
			p := partitionResetJSON{Partition: m.Partition, From: m.From, To: m.To}
			if r.topic == "" {
				p.Topic = plan.Topic
			}
			j.Partitions, planned[client.TopicPartition{Topic: plan.Topic, Partition: m.Partition}] = append(j.Partitions, p), m.To
			rows.Add(plan.Topic, m.Partition, offsetText(m.From), m.To)
		}
	}
	if err := output.Write(a.stdout, format, j, rows, []string{r.group}); err != nil {
		return err
	}
	if offset, ok := r.position.Offset(); ok {
		for _, m := range plans[0].Moves {
			a.noteRetention(client.TopicPartition{Topic: r.topic, Partition: m.Partition}, offset, m.To)
		}
	}
	for _, t := range r.targets {
		a.noteRetention(t.TopicPartition, t.Offset, planned[t.TopicPartition])
	}
	if r.execute {
		a.logf("reset %s of group %s", output.Count(len(j.Partitions), "offset"), r.group)
	} else {
		a.logf("nothing was changed; add --execute to apply this plan")
	}
	return nil
}
