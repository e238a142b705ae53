package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

// promotionGrace is how long the command waits for the outcome of a promotion beyond its timeout. A new metadata leader
// may have to finish or cancel it.
const promotionGrace = time.Minute

func (a *app) mirrorPromote() *cobra.Command {
	var (
		f             mirrorChangeFlags
		force, accept bool
	)
	cmd := &cobra.Command{
		Use:   "promote NAME",
		Short: "Finish the copy, and make the topics writable",
		Long: `Finish the copy, and make the topics writable. This cannot be undone. Stop the producers at
the source first. The command waits until everything is copied and the source has had no
writes for five seconds. Producers can start here in the meantime, because they retry.

If the source still has writes or open transactions after --timeout, the topics return to
mirroring, and the command fails and names the partitions. Interrupting the command does not
cancel the promotion; "streamhouse mirror pause" does.

The promotion of the last topics fails if it would lose records, offsets, schemas or a
restriction of access. An earlier one considers only its own topics and the ACLs.
--accept-incomplete promotes the topics anyway, after the last records are copied. Other gaps,
such as a config that cannot take effect, are warnings. To stop at those too, first run
"streamhouse mirror status --check".

--force is for a source that is lost. It promotes the topics immediately, and prints the last
known lag of each partition and what is known to be incomplete. Records that were not copied
are lost, and new records get offsets after a gap. It asks for confirmation on a terminal,
and otherwise requires --yes.`,
		Example: `  streamhouse mirror promote old --dry-run
  streamhouse mirror promote old --topics 'orders.*'
  streamhouse mirror promote primary --force`,
		Args: exactArgs("NAME"),
		RunE: f.changeRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			if force {
				return a.forcePromotion(ctx, admin, &f, args[0])
			}
			return a.promoteMirror(ctx, admin, &f, args[0], accept)
		}),
	}
	f.scopeFlags(cmd, "promote only these topics")
	cmd.Flags().BoolVar(&force, "force", false, "promote without the source, and lose the records that were not copied")
	cmd.Flags().BoolVar(&accept, "accept-incomplete", false, "promote although topics, groups, ACLs or schemas are missing or unknown")
	f.yesFlag(cmd)
	f.flags(cmd, output.Table, time.Minute, "maximum time to wait for the writes at the source to stop")
	return cmd
}

func (a *app) promoteMirror(ctx context.Context, admin *client.Admin, f *mirrorChangeFlags, name string, accept bool) error {
	started := time.Now()
	change, err := admin.PromoteMirror(ctx, name, client.Promotion{MirrorScope: f.MirrorScope, Timeout: f.timeout, AcceptIncomplete: accept})
	if err != nil {
		return withMirrorFlagNames(err)
	}
	if f.DryRun {
		err = a.writeTables(f.format, newMirrorChangeJSON(name, change, true), mirrorTopicNames(change.Topics),
			a.mirrorTopicsTable(change.Topics), a.mirrorNoticesTable(change.Notices))
	} else {
		err = a.awaitPromotion(ctx, admin, f, name, change)
	}
	if err == nil {
		a.logOutcome(f.DryRun, "promoted %s in %.1f s; producers can write to this cluster now", output.Count(len(change.Topics), "topic"), time.Since(started).Seconds())
	}
	return err
}

// awaitPromotion waits for the outcome of a promotion that has started, and prints it.
func (a *app) awaitPromotion(ctx context.Context, admin *client.Admin, f *mirrorChangeFlags, name string, change client.MirrorChange) error {
	a.logf("waiting up to %s for the last writes at the source", units.FormatDuration(f.timeout))
	if f.format == output.Table { // The notices describe the start, so they would be out of date below the outcome.
		for _, n := range change.Notices {
			if n.Incomplete {
				a.logf("warning: %s", mirrorNoticeText(n))
			} else {
				a.logf("%s", mirrorNoticeText(n))
			}
		}
		change.Notices = nil
	}
	ctx, cancel := context.WithTimeout(ctx, f.timeout+promotionGrace)
	defer cancel()
	log := progressLog{a: a, lastTime: time.Now()}
	topics, err := admin.AwaitPromotion(ctx, name, change.Topics, func(topics []client.MirrorTopic) {
		if p := totalProgress(topics); p.LagRecords > 0 {
			log.report(mirrorProgressText(p))
		} else if message := cmp.Or(mapStrings(topics, func(t client.MirrorTopic) string { return t.Message })...); message != "" {
			log.report("waiting: " + message)
		}
	})
	if err != nil && !errors.Is(err, client.ErrWrongMirrorState) {
		a.logf("the promotion may still finish; for its outcome, run: streamhouse mirror status %s", name)
		return fmt.Errorf("wait for the promotion: %w", err)
	}
	if change.Topics = topics; err == nil && len(f.Topics) == 0 {
		err = a.checkAllPromoted(ctx, admin, name)
	}
	return errors.Join(err, a.writeMirrorChange(f, name, change))
}

// checkAllPromoted fails if the mirror has discovered a topic during a promotion of all topics. That promotion was then not
// the last one, so it has not compared everything.
func (a *app) checkAllPromoted(ctx context.Context, admin *client.Admin, name string) error {
	s, err := admin.DescribeMirror(ctx, name, client.MirrorQuery{})
	if err != nil {
		return fmt.Errorf("the listed topics are promoted, but others may have appeared; run \"streamhouse mirror status %s --check\": %w",
			name, err)
	}
	for i := range s.Topics {
		if t := &s.Topics[i]; t.State != client.MirrorPromoted {
			return fmt.Errorf("topic %s appeared during the promotion, and is not promoted like the others; to finish, run: streamhouse mirror promote %s", t.Name, name)
		}
	}
	return nil
}

// totalProgress combines the known figures of some topics.
func totalProgress(topics []client.MirrorTopic) (total client.MirrorProgress) {
	for i := range topics {
		p := topics[i].Progress
		total.LagRecords += max(p.LagRecords, 0)
		total.BytesPerSecond += p.BytesPerSecond
		total.Remaining = max(total.Remaining, p.Remaining)
	}
	return total
}

func (a *app) forcePromotion(ctx context.Context, admin *client.Admin, f *mirrorChangeFlags, name string) error {
	err := a.confirmMirrorChange(ctx, f, "--force permanently loses the records that were not copied yet", func() (*output.Rows, error) {
		plan, err := admin.PromoteMirror(ctx, name, client.Promotion{MirrorScope: client.MirrorScope{Topics: f.Topics, DryRun: true}, Force: true})
		for _, n := range mirrorGaps(plan.Notices, nil) {
			a.logf("incomplete: %s", mirrorNoticeText(n))
		}
		return a.mirrorPartitionsTable(newMirrorTopicsJSON(plan.Topics)), err
	})
	if err != nil {
		return err
	}
	change, err := admin.PromoteMirror(ctx, name, client.Promotion{MirrorScope: f.MirrorScope, Force: true})
	if err != nil {
		return withMirrorFlagNames(err)
	}
	j := newMirrorChangeJSON(name, change, f.DryRun)
	if err := a.writeTables(f.format, j, mirrorTopicNames(change.Topics), a.mirrorPartitionsTable(j.TopicDetails), a.mirrorNoticesTable(change.Notices)); err != nil {
		return err
	}
	a.logf("the source may have accepted more records after it last reported its end offsets")
	a.logOutcome(f.DryRun, "promoted %s; keep all clients away from the source, which still accepts writes if it returns", output.Count(len(change.Topics), "topic"))
	return nil
}
