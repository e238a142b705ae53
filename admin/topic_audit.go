package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/google/uuid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
)

// describeConfigs returns a clause that continues the description of a topic or a queue, or "" if it sets no config.
func describeConfigs(config map[string]string) string {
	return events.Prefixed(", ", events.Configs("config", config))
}

// topicDeletion describes the deletion of a topic. view must be from before the deletion.
func topicDeletion(view *fsm.View, t *fsm.Topic) auth.Destructive {
	return auth.Destructive{
		Resource: access.Topic(t.Name),
		Previous: fmt.Sprintf("id %s, partitions %d, uploaded bytes %d", uuid.UUID(t.UUID), t.NumPartitions(), view.SegmentBytes(t)),
		Detail:   describeConfigs(t.Config), // Whoever may describe the topic must see the event.
	}
}

// auditAlteration audits a change of topic t. It is destructive if the topic then drops records that it would have
// kept, or loses its protection.
func (a *Topics) auditAlteration(ctx context.Context, err error, t *fsm.Topic, c *metav1.AlterTopic) error {
	change := "alter topic " + t.Name + events.Prefixed(": ",
		events.If(c.GetPartitions() != 0, fmt.Sprintf("partitions from %d to %d", t.NumPartitions(), c.GetPartitions())),
		events.Configs("set", c.GetSetConfig()), events.List("unset", c.GetUnsetConfig()),
		events.If(c.GetEnableCompaction(), "enable compaction"))
	var previous []string
	next := t.WithConfigsOf(c)
	for _, d := range fsm.DestructiveChanges(t, next) {
		previous = append(previous, d.Key+"="+d.From)
	}
	if key := fsm.ConfigDeletionProtection; t.Config[key] == "true" && next.Config[key] != "true" {
		previous = append(previous, key+"=true")
	}
	if len(previous) == 0 {
		return a.auth.AuditChange(ctx, err, "%s", change)
	}
	d := auth.Destructive{Resource: access.Topic(t.Name), Previous: strings.Join(previous, " "), ShowsConfigs: true}
	return a.auth.AuditDestructive(ctx, err, d, "%s", change)
}

// auditTrim audits the deletion of the records from the log start offset logStart up to before.
func (a *Topics) auditTrim(ctx context.Context, err error, ref locate.PartitionRef, logStart, before int64) error {
	change := fmt.Sprintf("delete the records of topic %s, partition %d, below offset %d", ref.Topic.Name, ref.Partition.Number, before)
	if before <= logStart {
		return a.auth.AuditChange(ctx, err, "%s", change)
	}
	return a.auth.AuditDestructive(ctx, err, auth.Destructive{
		Resource: access.Topic(ref.Topic.Name), Previous: fmt.Sprintf("log start offset %d", logStart),
		Series: fmt.Sprintf("partition %d", ref.Partition.Number), Kind: events.KindTrim,
	}, "%s", change)
}
