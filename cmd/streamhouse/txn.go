package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/ranges"
	"github.com/streamhouse/streamhouse/internal/units"
)

// These types are the output of -o json. Their field names are stable.
type (
	txnListJSON struct {
		Transactions      []txnJSON `json:"transactions"`
		UnavailableShards []uint32  `json:"unavailable_shards"`
	}
	txnDetailsJSON struct {
		txnJSON

		UnavailableShards []uint32 `json:"unavailable_shards"`
	}
	txnJSON struct {
		ID             string             `json:"id"`
		State          string             `json:"state"`
		Started        string             `json:"started,omitempty"`
		AgeSeconds     *float64           `json:"age_seconds"`
		TimeoutSeconds *float64           `json:"timeout_seconds"`
		ProducerID     int64              `json:"producer_id"`
		ProducerEpoch  int32              `json:"producer_epoch"`
		Shard          uint32             `json:"shard"`
		Coordinator    string             `json:"coordinator"`
		Partitions     []txnPartitionJSON `json:"partitions"`
		Groups         []txnGroupJSON     `json:"groups"`
		Last           *txnEndJSON        `json:"last,omitempty"`
	}
	txnPartitionJSON struct {
		Topic       string `json:"topic"`
		Partition   int32  `json:"partition"`
		State       string `json:"state"`
		FirstOffset *int64 `json:"first_offset"`
		Blocking    bool   `json:"blocking"`
	}
	txnGroupJSON struct {
		Group    string `json:"group"`
		State    string `json:"state"`
		Blocking bool   `json:"blocking"`
	}
	txnEndJSON struct {
		Committed bool   `json:"committed"`
		Cause     string `json:"cause"`
		Time      string `json:"time"`
	}
	// blockerJSON is the transaction that holds a partition's last stable offset, in the output of topic describe.
	blockerJSON struct {
		ID          string  `json:"id"`
		State       string  `json:"state"`
		FirstOffset int64   `json:"first_offset"`
		AgeSeconds  float64 `json:"age_seconds"`
	}
)

func newTxnJSON(t *client.Transaction) txnJSON {
	j := txnJSON{
		ID: t.ID, State: string(t.State), Started: optionalTime(t.Started), ProducerID: t.ProducerID, ProducerEpoch: t.ProducerEpoch,
		Shard: t.Shard, Coordinator: t.Coordinator, Partitions: []txnPartitionJSON{}, Groups: []txnGroupJSON{},
	}
	if !t.Started.IsZero() {
		j.AgeSeconds = new(t.Age.Seconds())
	}
	if t.Timeout > 0 {
		j.TimeoutSeconds = new(t.Timeout.Seconds())
	}
	for _, p := range t.Partitions {
		j.Partitions = append(j.Partitions, txnPartitionJSON{
			Topic: p.Topic, Partition: p.Partition, State: string(p.State), FirstOffset: p.FirstOffset, Blocking: p.Blocking,
		})
	}
	for _, g := range t.Groups {
		j.Groups = append(j.Groups, txnGroupJSON{Group: g.Name, State: string(g.State), Blocking: g.Blocking})
	}
	if t.Last != nil {
		j.Last = &txnEndJSON{Committed: t.Last.Committed, Cause: t.Last.Cause, Time: output.Time(t.Last.Time)}
	}
	return j
}

func (a *app) txnCommand() *cobra.Command {
	return withAlias("transactions", parentCommand("txn", "Find and abort transactions",
		`Find the transaction that blocks a consumer, and abort it. A consumer that reads committed
records stops at the first record of the oldest unfinished transaction in its partition.`,
		`  streamhouse txn list --older-than 1m
  streamhouse txn abort billing-1`,
		a.txnList(), a.txnDescribe(), a.txnAbort()))
}

func (a *app) txnList() *cobra.Command {
	var (
		c      connection
		filter client.TransactionFilter
	)
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short: "List unfinished transactions",
		Long: `List the transactional ids that have an unfinished transaction. BLOCKS shows the partitions
in which committed reads stop at the transaction, and the groups with offsets that await it.

A transaction is "open" until it is decided, and then "committing" or "aborting" until the
outcome has reached all of its partitions and groups. A transaction of the Go client is
"undecided" until its commit reaches the coordinator. The state is "unknown" if the
coordinator does not respond. With --all, idle ids are "committed", "aborted" or "empty".

If a shard does not respond, the command prints what it has found and exits with status 1.`,
		Example: `  streamhouse txn list --topic orders --older-than 1m
  streamhouse txn list --all -o value                   # ids only`,
		Args: exactArgs(),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case filter.OlderThan < 0:
				return usagef("--older-than %s: must not be negative", filter.OlderThan)
			case filter.All && (filter.Topic != "" || filter.OlderThan > 0):
				return usagef("--all cannot be combined with --topic or --older-than, because idle ids have neither topics nor an age")
			}
			return c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
				list, err := admin.ListTransactions(ctx, filter)
				if err != nil {
					return err
				}
				return a.writeTxnList(c.format, list)
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&filter.Topic, "topic", "", "list only transactions that include this `topic`")
	durationFlag(cmd.Flags(), &filter.OlderThan, "older-than", 0, "list only transactions that started at least this long ago")
	cmd.Flags().BoolVar(&filter.All, "all", false, "also list the ids without an unfinished transaction")
	return c.withFlags(cmd)
}

func (a *app) writeTxnList(format output.Format, list client.Transactions) error {
	j := txnListJSON{Transactions: []txnJSON{}, UnavailableShards: append([]uint32{}, list.UnavailableShards...)}
	rows := a.newTable("ID", "STATE", "AGE", "TIMEOUT", "PARTITIONS", "COORDINATOR", "BLOCKS")
	var ids []string
	for i := range list.Transactions {
		t := &list.Transactions[i]
		j.Transactions, ids = append(j.Transactions, newTxnJSON(t)), append(ids, groupNameText(t.ID))
		rows.Add(t.ID, t.State, txnAgeText(t), txnTimeoutText(t), len(t.Partitions), t.Coordinator, blocksText(t))
	}
	if len(list.UnavailableShards) > 0 {
		a.incomplete("%s", unavailableShardsText(list.UnavailableShards))
	}
	return output.Write(a.stdout, format, j, rows, ids)
}

func unavailableShardsText(shards []uint32) string {
	return fmt.Sprintf("%s %s did not respond", output.Plural(len(shards), "shard"), ranges.Format(shards, ","))
}

func txnAgeText(t *client.Transaction) string {
	if t.Started.IsZero() {
		return ""
	}
	return units.FormatAge(t.Age)
}

func txnTimeoutText(t *client.Transaction) string {
	if t.Timeout == 0 {
		return ""
	}
	return units.FormatDuration(t.Timeout)
}

// blocksText lists what a transaction blocks, for example "orders 0-3, group billing".
func blocksText(t *client.Transaction) string {
	var partitions []client.TopicPartition
	for _, p := range t.Partitions {
		if p.Blocking {
			partitions = append(partitions, p.TopicPartition)
		}
	}
	parts := []string{partitionsText(byTopic(partitions))}
	for _, g := range t.Groups {
		if g.Blocking {
			parts = append(parts, "group "+g.Name)
		}
	}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), ", ")
}

func (a *app) txnDescribe() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "describe ID",
		Short: "Show a transaction's state, partitions and groups",
		Long: `Show the state of a transactional id, and how its last transaction ended. For each partition
of an unfinished transaction, show the offset of the transaction's first record. BLOCKING
means that committed reads stop at that offset. For a consumer group, it means that the
group has offsets that await the outcome.`,
		Example: `  streamhouse txn describe billing-1
  streamhouse txn describe billing-1 -o json | jq .age_seconds`,
		Args: exactArgs("ID"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			t, err := admin.DescribeTransaction(ctx, args[0])
			if err != nil {
				return err
			}
			if len(t.UnavailableShards) > 0 {
				a.incomplete("%s", unavailableShardsText(t.UnavailableShards))
			}
			if c.format == output.Table {
				return a.writeTxn(&t)
			}
			j := txnDetailsJSON{newTxnJSON(&t), append([]uint32{}, t.UnavailableShards...)}
			return output.Write(a.stdout, c.format, j, nil, []string{groupNameText(t.ID)})
		}),
	})
}

func (a *app) writeTxn(t *client.Transaction) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Transactional id %s is %s, producer %d in epoch %d, coordinated by %s (shard %d)\n",
		groupNameText(t.ID), t.State, t.ProducerID, t.ProducerEpoch, a.leaderText(t.Coordinator), t.Shard)
	if !t.Started.IsZero() {
		fmt.Fprintf(&b, "The transaction started %s ago, at %s.\n", txnAgeText(t), output.Time(t.Started))
	}
	if t.Timeout > 0 {
		fmt.Fprintf(&b, "The timeout is %s.\n", txnTimeoutText(t))
	}
	if t.Last != nil {
		fmt.Fprintf(&b, "The last transaction was %s at %s.\n", txnEndText(t.Last), output.Time(t.Last.Time))
	}
	if _, err := fmt.Fprint(a.stdout, b.String()); err != nil {
		return err
	}
	blocking := map[bool]string{true: "yes", false: "no"}
	partitions, groups := a.newTable("TOPIC", "PARTITION", "STATE", "FIRST OFFSET", "BLOCKING"), a.newTable("GROUP", "STATE", "BLOCKING")
	for _, p := range t.Partitions {
		partitions.Add(p.Topic, p.Partition, p.State, offsetText(p.FirstOffset), blocking[p.Blocking])
	}
	for _, g := range t.Groups {
		groups.Add(g.Name, g.State, blocking[g.Blocking])
	}
	return a.appendTables(partitions, groups)
}

func txnEndText(e *client.TransactionEnd) string {
	if e.Committed {
		return "committed"
	}
	return "aborted" + map[string]string{
		"client": " by its producer", "fenced": " by a new instance of its producer", "timeout": " by its timeout",
		"operator": " by an operator", "orphan": " for lack of a commit",
	}[e.Cause]
}

// findBlockers returns the transaction that holds the last stable offset of each partition of a topic.
func (a *app) findBlockers(ctx context.Context, admin *client.Admin, topic string) map[int32]*blockerJSON {
	list, err := admin.ListTransactions(ctx, client.TransactionFilter{Topic: topic, Blocking: true})
	if err != nil && !errors.Is(err, client.ErrFeatureLevelTooLow) {
		a.incomplete("failed to get the open transactions: %v", clienterr.StripAddress(err))
	}
	blockers := make(map[int32]*blockerJSON)
	for _, t := range list.Transactions {
		for _, p := range t.Partitions {
			if p.Topic == topic && p.Blocking && p.FirstOffset != nil {
				blockers[p.Partition] = &blockerJSON{ID: t.ID, State: string(p.State), FirstOffset: *p.FirstOffset, AgeSeconds: t.Age.Seconds()}
			}
		}
	}
	return blockers
}

// blockersTable has a row for each partition that a transaction blocks.
func (a *app) blockersTable(partitions []partitionJSON) *output.Rows {
	rows := a.newTable("PARTITION", "LAST STABLE OFFSET", "BLOCKED BY", "STATE", "AGE")
	for _, p := range partitions {
		if b := p.BlockedBy; b != nil {
			rows.Add(p.Partition, b.FirstOffset, b.ID, b.State, units.FormatAge(time.Duration(b.AgeSeconds*float64(time.Second))))
		}
	}
	return rows
}
