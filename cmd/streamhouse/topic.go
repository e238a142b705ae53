package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
)

// topicJSON and partitionJSON are the output of -o json. Their field names are stable.
type topicJSON struct {
	Name       string            `json:"name"`
	UUID       string            `json:"uuid"`
	Created    string            `json:"created"`
	Config     map[string]string `json:"config"`
	Partitions int               `json:"partitions"`
	Details    []partitionJSON   `json:"partition_details,omitempty"`
	// CompactionHeld is omitted by topic list, which does not know it.
	CompactionHeld bool `json:"compaction_held,omitempty"`
	// Mirror is omitted unless a mirror copies the topic.
	Mirror string `json:"mirror,omitempty"`
	// ConfigNotes explains the configs whose values cannot take effect. Only topic describe has it.
	ConfigNotes map[string]string `json:"config_notes,omitempty"`
	// Clients is the output of client list --topic. Only topic describe has it, and omits it if it is unknown.
	Clients *clientListJSON `json:"clients,omitempty"`
}

type partitionJSON struct {
	Partition         int32    `json:"partition"`
	ID                uint64   `json:"id"`
	Shard             uint32   `json:"shard"`
	Leader            string   `json:"leader"`
	Replicas          []string `json:"replicas"`
	LogStartOffset    int64    `json:"log_start_offset"`
	UploadedEndOffset int64    `json:"uploaded_end_offset"`
	HighWatermark     *int64   `json:"high_watermark,omitempty"`
	Segments          int64    `json:"segments"`
	SegmentBytes      int64    `json:"segment_bytes"`
	// LogEndOffset is what Kafka calls the high watermark. HighWatermark is the visible end.
	LogEndOffset *int64 `json:"log_end_offset,omitempty"`
	// Pinned is omitted unless the balancer may not move the partition.
	Pinned bool `json:"pinned,omitempty"`
	// Compaction is omitted unless the topic has the compact policy.
	Compaction *compactionJSON `json:"compaction,omitempty"`
	// BlockedBy is omitted unless a transaction holds the last stable offset.
	BlockedBy *blockerJSON `json:"blocked_by,omitempty"`
}

func newTopicJSON(name string, id uuid.UUID, created time.Time, config map[string]string) topicJSON {
	if config == nil {
		config = map[string]string{}
	}
	return topicJSON{Name: name, UUID: id.String(), Created: output.Time(created), Config: config}
}

func (t topicJSON) configText() string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(t.Config)) {
		parts = append(parts, k+"="+t.Config[k])
	}
	return strings.Join(parts, ",")
}

func (a *app) topicCommand() *cobra.Command {
	return withAlias("topics", parentCommand("topic", "Manage topics",
		`Manage topics. A topic consists of partitions, which are spread across the shards of the
cluster. Each partition is a separate log of records.`,
		`  streamhouse topic create events --partitions 12
  streamhouse topic describe events`,
		a.topicCreate(), a.topicList(), a.topicDescribe(), a.topicAlter(), a.topicTrim(), a.topicDelete(), a.topicUndelete()))
}

// parseConfigs parses KEY=VALUE pairs.
func parseConfigs(pairs []string) (map[string]string, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	m := make(map[string]string)
	for _, p := range pairs {
		k, v, ok := strings.Cut(p, "=")
		if !ok || k == "" {
			return nil, usagef("--config %q: must be KEY=VALUE", p)
		}
		m[k] = v
	}
	return m, nil
}

func (a *app) topicCreate() *cobra.Command {
	var (
		c          connection
		partitions int32
		configs    []string
		ifMissing  bool
	)
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a topic",
		Long: `Create a topic. When the command returns, the topic exists on all nodes.

--config sets the following configs. Their defaults are in parentheses.
` + topicConfigsHelp() + `

With cleanup.policy=compact, nothing is deleted by age or size; compact,delete does both.
By default, schema validation uses the subject NAME-value.`,
		Example: `  streamhouse topic create events --partitions 12
  streamhouse topic create audit --config retention.ms=-1 --config max.message.bytes=65536
  streamhouse topic create prices --config cleanup.policy=compact`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			config, err := parseConfigs(configs)
			if err != nil {
				return err
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				t, err := admin.CreateTopic(ctx, args[0], partitions, config)
				if ifMissing && errors.Is(err, client.ErrTopicExists) {
					a.logf("topic %s already exists and was not changed", args[0])
					t, err = admin.DescribeTopic(ctx, args[0])
				}
				if err != nil {
					return err
				}
				return a.writeTopic(c.format, t, nil)
			})
		}),
	}
	numberFlag(cmd.Flags(), &partitions, "partitions", "", 1, "number of partitions, from 1 to 100,000")
	cmd.Flags().StringArrayVar(&configs, "config", nil, "topic config as `KEY=VALUE`, such as retention.ms=7d; can be repeated")
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed without changes if the topic already exists")
	return c.withFlags(cmd)
}

func (a *app) topicDescribe() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "describe NAME",
		Short: "Show a topic and its partitions",
		Long: `Show a topic and its partitions. For each partition, the command shows the shard, leader,
replicas and offsets, and how much data is in the object store. If unfinished transactions
block committed reads, another table names the one that holds each last stable offset.

HIGH WATERMARK includes transaction markers and uncommitted records. If committed reads end
earlier, VISIBLE END shows where. In JSON, they are log_end_offset and high_watermark.

For a topic with cleanup.policy=compact, another table shows the offset below which each key
has one record, the share of the uploaded bytes that is not compacted yet, the last pass, the
tombstones that await their removal, and what the next pass is waiting for. If the topic's
compaction is held since an upgrade, the command says how to enable it.

The last table has the clients of the last 24 hours that have written or read the topic. It
needs the describe permission on the cluster, and is omitted if no such client is known.`,
		Example: `  streamhouse topic describe events
  streamhouse topic describe events -o json | jq '.partition_details[].log_end_offset'`,
		Args: exactArgs("NAME"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			t, err := admin.DescribeCompaction(ctx, args[0])
			if err != nil {
				return err
			}
			var details topicDetails
			if c.format == output.Value {
				return a.writeTopic(c.format, t, &details)
			}
			// This comes first, because a partition without a leader uses up the timeout.
			details.clients = a.findTopicClients(ctx, admin, t.Name)
			if details.ends, err = listEnds(ctx, admin, t.Name); err != nil {
				a.incomplete("failed to get the high watermarks: %v", clienterr.StripAddress(err))
			} else {
				details.blockers = a.findBlockers(ctx, admin, t.Name)
			}
			return a.writeTopic(c.format, t, &details)
		}),
	})
}

// topicEnds holds the ends of a topic's partitions. The maps are nil if the ends are unknown.
type topicEnds struct{ visible, log map[int32]int64 }

// listEnds queries the log end first, so that a concurrent write does not look like an uncommitted record.
func listEnds(ctx context.Context, admin *client.Admin, topic string) (ends topicEnds, err error) {
	if ends.log, err = admin.ListOffsets(ctx, topic, client.LogEnd.With(client.ReadUncommitted)); err != nil {
		return topicEnds{}, err
	}
	if ends.visible, err = admin.ListOffsets(ctx, topic, client.LogEnd); err != nil {
		return topicEnds{}, err
	}
	for partition, end := range ends.visible {
		ends.log[partition] = max(ends.log[partition], end)
	}
	return ends, nil
}

// topicDetails is what topic describe adds to the metadata of a topic. A field is empty if it is unknown.
type topicDetails struct {
	ends     topicEnds
	blockers map[int32]*blockerJSON
	clients  *client.ClientList
}

// writeTopic prints a topic. Without details, it prints a single row.
func (a *app) writeTopic(f output.Format, t client.Topic, details *topicDetails) error {
	j := newTopicJSON(t.Name, t.ID, t.Created, t.Config)
	j.Partitions, j.CompactionHeld, j.Mirror = len(t.Partitions), t.CompactionHeld, t.Mirror
	if details == nil {
		rows := a.newTable("NAME", "PARTITIONS", "CREATED", "CONFIG")
		rows.Add(j.Name, j.Partitions, j.Created, j.configText())
		return output.Write(a.stdout, f, j, rows, []string{j.Name})
	}
	ends, blockers := details.ends, details.blockers
	rows := a.newTable("PARTITION", "SHARD", "LEADER", "REPLICAS", "LOG START", "HIGH WATERMARK", "UPLOADED END", "SEGMENTS", "SEGMENT BYTES")
	for _, p := range t.Partitions {
		pj := partitionJSON{
			Partition: p.Number, ID: p.ID, Shard: p.Shard, Leader: p.Leader, Replicas: append([]string{}, p.Replicas...),
			LogStartOffset: p.LogStartOffset, UploadedEndOffset: p.UploadedEndOffset, Pinned: p.Pinned,
			Segments: p.Segments, SegmentBytes: p.SegmentBytes, Compaction: newCompactionJSON(p.Compaction), BlockedBy: blockers[p.Number],
		}
		if n, ok := ends.visible[pj.Partition]; ok {
			pj.HighWatermark, pj.LogEndOffset = &n, new(ends.log[pj.Partition])
		}
		j.Details = append(j.Details, pj)
		shard := fmt.Sprint(p.Shard)
		if p.Pinned {
			shard += " (pinned)"
		}
		rows.Add(pj.Partition, shard, a.leaderText(pj.Leader), strings.Join(pj.Replicas, ","), pj.LogStartOffset, offsetText(pj.LogEndOffset), pj.UploadedEndOffset, pj.Segments, output.Bytes(pj.SegmentBytes))
	}
	if !maps.Equal(ends.visible, ends.log) {
		rows.AddColumn("VISIBLE END", func(row int) string { return offsetText(j.Details[row].HighWatermark) })
	}
	notes := a.newTable("CONFIG", "PROBLEM")
	j.ConfigNotes = make(map[string]string)
	for _, key := range slices.Sorted(maps.Keys(t.Config)) {
		if note := fsm.ConfigNote(t.Config, key, t.NodeRecordLimit); note != "" {
			j.ConfigNotes[key] = note
			notes.Add(key, a.style.Warn(note))
		}
	}
	if details.clients != nil {
		j.Clients = new(newClientListJSON(*details.clients))
	}
	if f != output.Table {
		return output.Write(a.stdout, f, j, nil, []string{j.Name})
	}
	if _, err := fmt.Fprintf(a.stdout, "Topic %s, id %s, %s, created %s, config %s\n", j.Name, j.UUID, output.Count(j.Partitions, "partition"), j.Created, cmp.Or(j.configText(), "none")); err != nil {
		return err
	}
	if t.Mirror != "" {
		if _, err := fmt.Fprintln(a.stdout, a.style.Warn("Mirror "+t.Mirror+" copies this topic, which is read-only until it is promoted.")); err != nil {
			return err
		}
	}
	if err := a.appendTables(rows, notes, a.blockersTable(j.Details)); err != nil {
		return err
	}
	if err := a.writeCompaction(t, time.Now()); err != nil || details.clients == nil {
		return err
	}
	return a.writeTopicClients(*details.clients, t.Name, time.Now())
}

func (a *app) topicAlter() *cobra.Command {
	var (
		c       connection
		configs []string
		unset   []string
		parts   int32
		compact bool
		execute bool
	)
	cmd := &cobra.Command{
		Use:   "alter NAME",
		Short: "Change a topic's configs or add partitions",
		Long: `Change a topic's configs or add partitions to it. Partitions cannot be removed. Adding
partitions changes which partition a key maps to. It is therefore rejected while a queue with
order by key has unsettled records in the topic, or producers are writing to it. Stop the
producers, let the queue drain, add the partitions, and then restart the producers.

A lower retention and the start of compaction delete records, which cannot be undone. New
partitions of a compacted topic leave the old value of a key behind in another partition. If the
topic has records, the command only describes such a change and fails, until you add --execute.
With deletion.protection.enable=true, the cluster rejects a deletion in any case.

Earlier releases kept every value of a topic with cleanup.policy=compact. An upgrade deletes
nothing by itself, so such a topic is compacted only after --enable-compaction. A topic that
gets the policy after the upgrade does not need the flag.`,
		Example: `  streamhouse topic alter events --config retention.bytes=1GB --execute
  streamhouse topic alter events --unset-config retention.bytes --partitions 24
  streamhouse topic alter prices --enable-compaction --execute`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			config, err := parseConfigs(configs)
			if err != nil {
				return err
			}
			if len(config) == 0 && len(unset) == 0 && parts == 0 && !compact {
				return usagef("nothing to change; specify --config, --unset-config, --partitions or --enable-compaction")
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				t, err := admin.AlterTopic(ctx, args[0], client.TopicChange{
					Set: config, Unset: unset, Partitions: parts, EnableCompaction: compact, Confirm: execute,
				})
				if !execute && errors.Is(err, client.ErrConfirmationRequired) {
					return a.requireConfirmation(err)
				}
				if err != nil {
					return err
				}
				if compact {
					a.logf("compaction of topic %s is enabled; follow its progress with streamhouse topic describe %[1]s", t.Name)
				}
				return a.writeTopic(c.format, t, nil)
			})
		}),
	}
	cmd.Flags().StringArrayVar(&configs, "config", nil, "config to set, as `KEY=VALUE`; can be repeated")
	cmd.Flags().StringArrayVar(&unset, "unset-config", nil, "`KEY` of a config to reset to its default; can be repeated")
	numberFlag(cmd.Flags(), &parts, "partitions", "", 0, "new number of partitions; can only be increased")
	cmd.Flags().BoolVar(&compact, "enable-compaction", false, "start compacting a topic whose compaction is held since an upgrade")
	cmd.Flags().BoolVar(&execute, "execute", false, "make a change that can delete records or split keys, instead of only describing it")
	return c.withFlags(cmd)
}

// deleteCommand sets up cmd to delete the resource that its argument names, and returns cmd.
func (a *app) deleteCommand(
	remove func(*client.Admin, context.Context, string) error, executeHelp string, cmd *cobra.Command,
) *cobra.Command {
	var c connection
	cmd.Flags().Bool("execute", false, executeHelp)
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		if err := remove(admin, ctx, args[0]); err != nil {
			return err
		}
		rows := a.newTable("DELETED")
		rows.Add(args[0])
		return output.Write(a.stdout, c.format, map[string]string{"deleted": args[0]}, rows, []string{args[0]})
	})
	return c.withFlags(cmd)
}

// ensureTopic describes a topic. If the topic does not exist and partitions is not 0, it creates the topic.
func (a *app) ensureTopic(ctx context.Context, admin *client.Admin, topic string, partitions int32) (client.Topic, error) {
	t, err := admin.DescribeTopic(ctx, topic)
	if !errors.Is(err, client.ErrTopicNotFound) || partitions == 0 {
		return t, err
	}
	t, err = admin.CreateTopic(ctx, topic, partitions, nil)
	if errors.Is(err, client.ErrTopicExists) { // another client created it first
		t, err = admin.DescribeTopic(ctx, topic)
	} else if err == nil {
		a.logf("created topic %s with %s", topic, output.Count(int(partitions), "partition"))
	}
	return t, err
}
