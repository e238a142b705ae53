package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// trimJSON is the output of -o json. Its field names are stable.
type trimJSON struct {
	Topic      string              `json:"topic"`
	Executed   bool                `json:"executed"`
	Records    int64               `json:"records"`
	Partitions []partitionTrimJSON `json:"partitions"`
	// Unread lists the consumer groups and queues that lose records. It may lack some unless UnreadComplete is set.
	Unread         []unreadJSON `json:"unread"`
	UnreadComplete bool         `json:"unread_complete"`
	// topicID identifies the incarnation of the topic to which the offsets belong.
	topicID uuid.UUID
	// protected is true if the topic would reject the trim.
	protected bool
	// letters has the offsets below which automatic dead letters are erased, in the partitions that lose no records.
	letters map[int32]int64
	// at is the position that the user has named.
	at client.Position
}

// partitionTrimJSON moves the log start offset of a partition from From to To.
type partitionTrimJSON struct {
	Partition int32 `json:"partition"`
	From      int64 `json:"from"`
	To        int64 `json:"to"`
	Records   int64 `json:"records"`
	Remaining int64 `json:"remaining"`
	// gaps holds the offset gaps, which the numbers of records omit.
	gaps offsetset.Set
}

func (a *app) topicTrim() *cobra.Command {
	var (
		c          connection
		before     string
		partitions []string
		execute    bool
	)
	cmd := &cobra.Command{
		Use:   "trim NAME --before POSITION",
		Short: "Delete the oldest records of a topic",
		Long: `Delete the records before an offset or a time, in all partitions of a topic or in some of them.

By default the command only shows what it would delete, and which consumer groups and queues
have not processed those records. Add --execute to delete them, which cannot be undone.

With a time, each partition keeps its first record that has this timestamp or a later one, and
all records after it. An offset must not be beyond the end of any selected partition. Only an
offset can delete the records of an open transaction. "now" is the current time, so it keeps
records with future timestamps, which "end" deletes too.

The numbers count offsets, so they include transaction markers and what compaction has removed.`,
		Example: `  streamhouse topic trim events --before 7d
  streamhouse topic trim events --before 2026-01-31T12:00:00Z --execute
  streamhouse topic trim events --partition 3 --before 1200 --execute
  streamhouse topic trim events --before end --execute           # all records`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			if before == "" {
				return usagef("--before is required")
			}
			at, err := a.parseTrimPosition(before)
			if err != nil {
				return err
			}
			numbers, err := parsePartitions(partitions)
			if err != nil {
				return usagef("--partition: %w", err)
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				plan, err := a.planTrim(ctx, admin, args[0], at, numbers)
				if err != nil {
					return clienterr.StripAddress(err)
				}
				a.findUnread(ctx, admin, plan)
				if execute {
					if err := plan.execute(ctx, admin); err != nil {
						return err
					}
				}
				return a.writeTrim(c.format, plan)
			})
		}),
	}
	cmd.Flags().StringVar(&before, "before", "", "`position` of the first record to keep: "+positionHelp)
	cmd.Flags().StringArrayVarP(&partitions, "partition", "p", nil, "trim only these `partitions`, such as 3 or 0-2,5 (default: all)")
	cmd.Flags().BoolVar(&execute, "execute", false, "delete the records instead of only showing them")
	return c.withFlags(cmd)
}

// parseTrimPosition is like parsePosition, except for the aliases of "end" that do not sound like all records.
func (a *app) parseTrimPosition(s string) (client.Position, error) {
	switch word := strings.ToLower(strings.TrimSpace(s)); word {
	case "now":
		return client.AtTime(time.Now()), nil
	case "newest", "latest":
		return client.Position{}, usagef("--before %s is ambiguous; use --before end to delete all records, "+
			"or --before -1 to keep the last one of each partition", word)
	}
	return a.parsePosition("--before", s)
}

// planTrim resolves a position in the given partitions, or in all partitions if there are none.
func (a *app) planTrim(ctx context.Context, admin *client.Admin, topic string, at client.Position, numbers []int32) (*trimJSON, error) {
	t, err := admin.DescribeTopic(ctx, topic)
	switch {
	case err != nil:
		return nil, err
	case t.Mirror != "":
		return nil, fmt.Errorf("topic %s is read-only, because mirror %s copies it; delete the records at the source", topic, t.Mirror)
	case len(numbers) > 0 && int(slices.Max(numbers)) >= len(t.Partitions):
		return nil, clienterr.NoPartition(topic, slices.Max(numbers), len(t.Partitions))
	}
	offset, isOffset := at.Offset()
	if isOffset {
		at = at.With(client.ReadUncommitted)
	}
	var starts, targets, ends map[int32]int64
	if starts, err = admin.ListOffsets(ctx, topic, client.LogStart, numbers...); err != nil {
		return nil, err
	}
	if targets, err = admin.ListOffsets(ctx, topic, at, numbers...); err != nil {
		return nil, err
	}
	if ends, err = admin.ListOffsets(ctx, topic, client.LogEnd.With(client.ReadUncommitted), numbers...); err != nil {
		return nil, err
	}
	gaps, err := admin.OffsetGaps(ctx, topic, numbers...)
	if err != nil {
		return nil, err
	}
	plan := &trimJSON{Topic: topic, topicID: t.ID, at: at, protected: t.Config[fsm.ConfigDeletionProtection] == "true"}
	for _, number := range slices.Sorted(maps.Keys(starts)) {
		from, to := starts[number], max(targets[number], starts[number])
		// An offset beyond the end is more likely a mistyped time than a wish to delete everything.
		if isOffset && offset > to {
			return nil, fmt.Errorf("--before %d: partition %d ends at offset %d; select partitions with --partition, "+
				"or delete all records with --before end", offset, number, to)
		}
		p := partitionTrimJSON{Partition: number, From: from, To: to}
		for _, g := range gaps[number] {
			p.gaps.Add(g.Start, g.End)
		}
		p.Records, p.Remaining = p.gaps.CountMissing(from, to), p.gaps.CountMissing(to, ends[number])
		plan.Partitions = append(plan.Partitions, p)
		plan.Records += p.Records
	}
	a.planLetterErasure(ctx, admin, plan, at)
	if plan.Records > 0 && strings.Contains(t.Config[fsm.ConfigCleanupPolicy], "compact") {
		a.logf("warning: topic %s is compacted, so a key whose newest record is deleted is gone", topic)
	}
	return plan, nil
}

// planLetterErasure extends a trim to the letters whose originals retention has already deleted. A number of records
// does not say which of those the user means.
func (a *app) planLetterErasure(ctx context.Context, admin *client.Admin, plan *trimJSON, at client.Position) {
	name := fsm.LetterTopicName(plan.Topic)
	if _, err := admin.DescribeTopic(ctx, name); err != nil {
		return
	}
	a.logf("the trim also erases the dead letters in %s whose originals were before the position", name)
	plan.letters = make(map[int32]int64)
	_, isTime := at.Time()
	for _, part := range plan.Partitions {
		if offset, isOffset := at.Offset(); isOffset && part.Records == 0 {
			plan.letters[part.Partition] = offset
		} else if (isTime || at == client.LogEnd) && part.Records == 0 {
			plan.letters[part.Partition] = part.To
		}
	}
}

func (p *trimJSON) execute(ctx context.Context, admin *client.Admin) error {
	before := make(map[int32]int64)
	maps.Copy(before, p.letters)
	for _, part := range p.Partitions {
		if part.Records > 0 {
			before[part.Partition] = part.To
		}
	}
	if len(before) > 0 {
		var err error
		if t, isTime := p.at.Time(); isTime {
			_, err = admin.TrimTopicByTime(ctx, p.Topic, p.topicID, before, t)
		} else {
			_, err = admin.TrimTopic(ctx, p.Topic, p.topicID, before)
		}
		if isRejection(err) {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w; some records may be deleted, so repeat the command to see what remains", err)
		}
	}
	p.Executed = true
	return nil
}

// isRejection reports whether err means that a node did not accept the request, and thus changed nothing.
func isRejection(err error) bool {
	return errors.Is(err, client.ErrTopicMirrored) || errors.Is(err, client.ErrTopicProtected) || errors.Is(err, client.ErrGroupNotEmpty) ||
		slices.Contains([]codes.Code{
			codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.OutOfRange, codes.Unimplemented, codes.Unauthenticated,
			codes.PermissionDenied,
		}, status.Code(err))
}

func (a *app) writeTrim(format output.Format, plan *trimJSON) error {
	rows := a.newTable("PARTITION", "LOG START", "NEW LOG START", "RECORDS", "REMAINING")
	for _, p := range plan.Partitions {
		rows.Add(p.Partition, p.From, p.To, p.Records, p.Remaining)
	}
	if err := output.Write(a.stdout, format, plan, rows, []string{plan.Topic}); err != nil {
		return err
	}
	if format == output.Table {
		unread := a.newTable("NOT PROCESSED BY", "KIND", "RECORDS")
		for _, u := range plan.Unread {
			unread.Add(groupNameText(u.Name), u.Kind, u.Records)
		}
		if err := a.appendTables(unread); err != nil {
			return err
		}
	}
	switch records := output.Count(plan.Records, "record"); {
	case plan.Records == 0:
		a.logf("topic %s has no records before that position", plan.Topic)
	case plan.Executed:
		a.logf("deleted %s of topic %s", records, plan.Topic)
	case plan.protected:
		a.logf("nothing was changed; topic %s is protected, so unset its config %s before you add --execute",
			plan.Topic, fsm.ConfigDeletionProtection)
	default:
		a.logf("nothing was changed; add --execute to delete %s of topic %s", records, plan.Topic)
	}
	return nil
}
