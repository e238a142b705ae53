package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
)

// These types are the output of -o json. Their field names are stable.
type (
	queueResetJSON struct {
		Queue      string                    `json:"queue"`
		Executed   bool                      `json:"executed"`
		Partitions []queuePartitionResetJSON `json:"partitions"`
	}
	queuePartitionResetJSON struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		From      int64  `json:"from"`
		To        int64  `json:"to"`
		Skipped   int64  `json:"skipped"`
	}
	redriveJSON struct {
		Requeued int64 `json:"requeued"`
		Skipped  int64 `json:"skipped"`
		Deleted  int64 `json:"deleted"`
		Copied   int64 `json:"copied"`
	}
)

func (a *app) queueCommand() *cobra.Command {
	return withAlias("queues", parentCommand("queue", "Manage queues, and work on their records",
		`Manage queues, which Kafka calls share groups. A queue hands out the records of its topics as
jobs. A consumer locks a record, and then accepts it, releases it for another attempt, or
rejects it. To add a job, produce a record to one of the queue's topics.`,
		`  streamhouse queue create mailer --topic emails
  streamhouse queue receive mailer -- ./send-mail
  streamhouse queue describe mailer`,
		a.queueCreate(), a.queueList(), a.queueDescribe(), a.queueAlter(), a.queueReset(), a.queueDelete(),
		a.queueReceive(), a.queueUnsettled(), a.queueRedrive()))
}

func (a *app) queueReset() *cobra.Command {
	var (
		c         connection
		topic, to string
		partition int32
		execute   bool
	)
	cmd := &cobra.Command{
		Use:   "reset QUEUE --to POSITION",
		Short: "Restart a queue at another position",
		Long: `Restart a queue at another position. The queue forgets its locks and delivery counts, skips
the records before that position, and delivers all later ones, even if they were accepted.
SKIPPED counts the unsettled records before that position, which the queue reports as dropped.

By default the command only shows the new offsets. Add --execute to apply them. The queue
must have no Kafka members, so stop those consumers first.`,
		Example: `  streamhouse queue reset mailer --to 1h
  streamhouse queue reset mailer --to end --execute     # drop the backlog
  streamhouse queue reset mailer --topic emails --partition 3 --to 1200 --execute`,
		Args: exactArgs("QUEUE"),
	}
	cmd.RunE = a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
		if to == "" {
			return usagef("--to is required")
		}
		pos, err := a.parsePosition("--to", to)
		if err != nil {
			return err
		}
		reset := client.QueueReset{To: pos, Topic: topic, DryRun: !execute}
		if cmd.Flags().Changed("partition") {
			if topic == "" {
				return usagef("--partition requires --topic")
			}
			reset.Partitions = []int32{partition}
		}
		return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
			results, err := admin.ResetQueue(ctx, args[0], reset)
			if err != nil {
				return err
			}
			j := queueResetJSON{Queue: args[0], Executed: execute, Partitions: []queuePartitionResetJSON{}}
			rows := a.newTable("TOPIC", "PARTITION", "FROM", "TO", "SKIPPED")
			var skipped int64
			for _, r := range results {
				j.Partitions = append(j.Partitions, queuePartitionResetJSON{r.Topic, r.Partition, r.PreviousOffset, r.Offset, r.Skipped})
				rows.Add(r.Topic, r.Partition, r.PreviousOffset, r.Offset, r.Skipped)
				skipped += r.Skipped
			}
			err = output.Write(a.stdout, c.format, j, rows, []string{groupNameText(j.Queue)})
			if skipped > 0 {
				a.logf("this reset drops %s", output.Count(skipped, "unsettled record"))
			}
			if execute {
				a.logf("reset %s of queue %s", output.Count(len(results), "partition"), groupNameText(j.Queue))
			} else {
				a.logf("nothing was changed; add --execute to apply this plan")
			}
			return err
		})
	})
	cmd.Flags().StringVar(&topic, "topic", "", "reset only this topic (default: all)")
	numberFlag(cmd.Flags(), &partition, "partition", "p", 0, "reset only this partition of --topic (default: all)")
	cmd.Flags().StringVar(&to, "to", "", "`position` to reset to: beginning, end, an offset, a time such as 2026-01-31T12:00:00Z, or an age such as 1h")
	cmd.Flags().BoolVar(&execute, "execute", false, "apply the new offsets instead of only showing them")
	return c.withFlags(cmd)
}

func (a *app) queueDelete() *cobra.Command {
	remove := func(admin *client.Admin, ctx context.Context, name string) error {
		if err := a.checkQueueLosses(ctx, admin, name, nil); err != nil {
			return err
		}
		return admin.DeleteQueue(ctx, name)
	}
	return a.deleteCommand(remove, "delete the queue although it has unsettled records or dead letters", &cobra.Command{
		Use:   "delete QUEUE",
		Short: "Delete a queue, but not its records",
		Long: `Delete a queue with its configs and its progress. Its topics and dead letters remain, but
retention no longer waits for its jobs or for a redrive, so old ones expire within a minute.
If the queue has unsettled records or waiting letters, the command only counts them and fails,
until you add --execute. The queue must have no Kafka members, so stop those consumers first.`,
		Example: `  streamhouse queue delete mailer`,
		Args:    exactArgs("QUEUE"),
	})
}

func (a *app) queueRedrive() *cobra.Command {
	var (
		c    connection
		opts client.RedriveOptions
	)
	cmd := &cobra.Command{
		Use:   "redrive QUEUE",
		Short: "Deliver the jobs of a queue's dead letters again",
		Long: `Deliver the jobs of a queue's dead letters again, with new delivery counts. A copy of a job is
written to its topic if the original is gone, if it is not due yet, or to keep the order of its
key. Other queues skip a copy, but consumer groups see it. A compacted topic gets no copies.
COPIED counts the copies among the REQUEUED jobs.

The command covers the letters that exist when it starts, and that no earlier redrive has
covered. SKIPPED counts duplicate letters. DELETED counts the letters whose originals are
gone, unless a copy was delivered.

The command exits with 1 if a job is not delivered. If it cannot be delivered now, for example
because its topic is in the trash, its letter keeps waiting. --skip-undeliverable gives up on
such letters, and counts them as SKIPPED. A job whose due time is malformed, or whose letter
lacks its headers, waits until you pass --allow-incomplete.`,
		Example: `  streamhouse queue redrive mailer
  streamhouse queue redrive mailer --skip-undeliverable`,
		Args: exactArgs("QUEUE"),
		RunE: c.longAdminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			r, err := admin.RedriveQueueWith(ctx, args[0], opts)
			if err != nil {
				if r == (client.RedriveResult{}) {
					return err
				}
				err = fmt.Errorf("the redrive is incomplete, and continues if you repeat the command: %w", err)
			}
			if r.Copied > 0 {
				a.logf("copied %s to the queue's topics, where consumer groups see the copies as new records", output.Count(r.Copied, "job"))
			}
			if problem := undeliveredError(r); !opts.SkipUndeliverable {
				err = errors.Join(err, problem)
			} else if problem != nil {
				a.logf("%v", problem)
			}
			rows := a.newTable("REQUEUED", "SKIPPED", "DELETED", "COPIED")
			rows.Add(r.Requeued, r.Skipped, r.Deleted, r.Copied)
			counts := redriveJSON{r.Requeued, r.Skipped, r.Deleted, r.Copied}
			return errors.Join(err, output.Write(a.stdout, c.format, counts, rows, []string{fmt.Sprint(r.Requeued)}))
		}),
	}
	cmd.Flags().BoolVar(&opts.SkipUndeliverable, "skip-undeliverable", false, "give up on the letters whose jobs cannot be delivered now, so that no later redrive covers them")
	cmd.Flags().Bool("strict", false, "has no effect, because the command always exits with 1 if a job is not delivered")
	cmd.Flags().BoolVar(&opts.AllowIncomplete, "allow-incomplete", false, "deliver a job although its due time is malformed, or only a copy without its headers is left")
	c.flags(cmd, output.Table, maxRequestTimeout, "maximum time to wait for each request")
	return cmd
}

// undeliveredError describes the jobs that a redrive has not delivered, or returns nil.
func undeliveredError(r client.RedriveResult) error {
	if r.Deleted == 0 {
		return nil
	}
	return fmt.Errorf("%s cannot be delivered, because neither the original nor a copy is left; no later redrive covers the letters; "+
		"a trim or a purge erases copies, and a named topic gets them only with %s=true",
		output.Count(r.Deleted, "job"), groupconfig.DeadLetterCopy)
}

// pointToQueue explains the error of "group COMMAND" if the name belongs to a queue.
func pointToQueue(ctx context.Context, admin *client.Admin, command, name string, err error) error {
	if !errors.Is(err, client.ErrGroupNotFound) && !errors.Is(err, client.ErrWrongGroupType) {
		return err
	}
	if _, queueErr := admin.DescribeQueue(ctx, name); queueErr != nil {
		return err
	}
	return fmt.Errorf(`%q is a queue, not a consumer group; use "streamhouse queue %s" (%w)`, name, command, client.ErrWrongGroupType)
}
