package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// listedTopicJSON is an element of the output of -o json. Its field names are stable.
type listedTopicJSON struct {
	topicJSON

	// SizeBytes and BucketBytes are null if they are unknown.
	SizeBytes   *int64 `json:"size_bytes"`
	BucketBytes *int64 `json:"bucket_bytes"`
}

func (a *app) topicList() *cobra.Command {
	var (
		c       connection
		deleted bool
	)
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short: "List all topics",
		Long: `List all topics by name, with their partition count, creation time, configs and size. If a topic
is read-only because a mirror copies it, another column names the mirror.

SIZE is one copy of the retained records as they are stored, whether or not they are uploaded
yet. It is unknown if a leader of the topic does not respond within a second, or if a node runs
an older release. In JSON, it is size_bytes, and bucket_bytes is the part in the object store.

--deleted lists the trash instead: the deleted topics that "topic undelete" can restore, the
most recently deleted one first.`,
		Example: `  streamhouse topic list
  streamhouse topic list -o value                       # names only
  streamhouse topic list --deleted
  streamhouse topic list -o json | jq -r 'max_by(.size_bytes).name'`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			if deleted {
				return a.listDeletedTopics(ctx, admin, c.format)
			}
			listTopics := admin.ListTopicsWithSizes
			if c.format == output.Value {
				listTopics = admin.ListTopics
			}
			topics, err := listTopics(ctx)
			if err != nil {
				return err
			}
			return a.writeTopicList(c.format, topics)
		}),
	}
	cmd.Flags().BoolVar(&deleted, "deleted", false, "list the deleted topics that can be restored")
	return c.withFlags(cmd)
}

func (a *app) writeTopicList(format output.Format, topics []client.TopicSummary) error {
	list, names := make([]listedTopicJSON, 0, len(topics)), []string(nil)
	rows := a.newTable("NAME", "PARTITIONS", "CREATED", "CONFIG")
	for _, t := range topics {
		j := listedTopicJSON{newTopicJSON(t.Name, t.ID, t.Created, t.Config), t.SizeBytes, t.BucketBytes}
		j.Partitions, j.Mirror = int(t.Partitions), t.Mirror
		list, names = append(list, j), append(names, j.Name)
		rows.Add(j.Name, j.Partitions, j.Created, j.configText())
	}
	rows = withOptionalColumn(rows, "MIRROR", mapStrings(list, func(t listedTopicJSON) string { return t.Mirror }))
	rows.AddColumn("SIZE", func(row int) string { return topicSizeText(list[row].SizeBytes) })
	return output.Write(a.stdout, format, list, rows, names)
}

func topicSizeText(bytes *int64) string {
	if bytes == nil {
		return output.Unknown
	}
	return output.Bytes(*bytes)
}
