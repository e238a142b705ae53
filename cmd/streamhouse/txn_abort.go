package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func (a *app) txnAbort() *cobra.Command {
	var (
		c   connection
		yes bool
	)
	cmd := c.withFlags(&cobra.Command{
		Use:   "abort ID",
		Short: "Abort an open transaction and fence its producer",
		Long: `Abort the open transaction of a transactional id. Committed reads skip its records, its
offsets are discarded, and its producer is fenced and must be restarted. A transaction that
its producer has already committed is never aborted.

This cannot be undone, so the command first shows the transaction. It asks for confirmation on
a terminal, and otherwise requires --yes. Do not abort the transaction of a stopped Flink job
that will be restored: its checkpoint may still commit it, and the records would be lost.`,
		Example: `  streamhouse txn abort billing-1
  streamhouse txn abort billing-1 --yes`,
		Args: exactArgs("ID"),
		RunE: c.longAdminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			id := args[0]
			if yes {
				a.noteAbort(ctx, admin, id)
			} else if err := a.confirmAbort(ctx, admin, c.description, id); err != nil {
				return err
			}
			if err := admin.AbortTransaction(ctx, id); err != nil {
				return err
			}
			rows := a.newTable("ABORTED")
			rows.Add(id)
			return output.Write(a.stdout, c.format, map[string]string{"aborted": id}, rows, []string{groupNameText(id)})
		}),
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// noteAbort shows the transaction if it can. An operator may have the permission to abort it, but not to describe it.
func (a *app) noteAbort(ctx context.Context, admin *client.Admin, id string) {
	ctx, cancel := context.WithTimeout(ctx, detailTimeout)
	defer cancel()
	if t, err := admin.DescribeTransaction(ctx, id); err == nil && !t.Started.IsZero() {
		a.logf("%s", abortText(&t))
	}
}

// confirmAbort shows the transaction, and returns an error unless the user confirms that it is aborted.
func (a *app) confirmAbort(ctx context.Context, admin *client.Admin, cluster, id string) error {
	shown, err := admin.DescribeTransaction(ctx, id)
	switch {
	case errors.Is(err, client.ErrPermissionDenied):
		return fmt.Errorf("%w; add --yes to abort the transaction without seeing it", err)
	case err != nil:
		return err
	case shown.Started.IsZero():
		return fmt.Errorf("transactional id %q has no open transaction; its state is %s", id, shown.State)
	}
	a.logf("%s", abortText(&shown))
	if !output.IsTerminal(a.stdin) {
		return usagef("an abort permanently discards the records and offsets of the transaction; confirm it with --yes")
	}
	confirmed, err := a.confirm(ctx, "Its records and offsets are discarded permanently. Type yes to abort it in "+cluster+":")
	if err != nil {
		return err
	}
	if !confirmed {
		return errors.New("nothing was aborted")
	}
	// The request aborts whichever transaction is open, and the producer may have started another during the prompt.
	now, err := admin.DescribeTransaction(ctx, id)
	switch {
	case err != nil:
		return fmt.Errorf("nothing was aborted: %w", err)
	case !now.Started.Equal(shown.Started) || now.ProducerID != shown.ProducerID || now.ProducerEpoch != shown.ProducerEpoch:
		return errors.New("nothing was aborted, because that transaction has ended in the meantime")
	}
	return nil
}

// abortText describes an unfinished transaction in one line.
func abortText(t *client.Transaction) string {
	partitions := make([]client.TopicPartition, len(t.Partitions))
	for i, p := range t.Partitions {
		partitions[i] = p.TopicPartition
	}
	parts := []string{fmt.Sprintf("the transaction of %s is %s, and started %s ago", groupNameText(t.ID), t.State, txnAgeText(t))}
	if len(partitions) > 0 {
		parts = append(parts, "it writes to "+partitionsText(byTopic(partitions)))
	}
	for _, g := range t.Groups {
		parts = append(parts, "it commits offsets of group "+groupNameText(g.Name))
	}
	if len(t.UnavailableShards) > 0 {
		parts = append(parts, "it may include more, because "+unavailableShardsText(t.UnavailableShards))
	}
	return output.EscapeLine(strings.Join(parts, "; "))
}
