package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
)

// AuditOffsets audits a change that replaces or deletes offsets of a group, and returns err, the result of the change.
// previous holds the offsets before the change, with -1 for a partition that had none.
func (b *Broker) AuditOffsets(ctx context.Context, err error, name string, previous []group.Offset, format string, args ...any) error {
	type named struct {
		topic     string
		partition int32
		offset    int64
	}
	view := b.meta.View()
	var all []named
	for _, o := range previous {
		if topic, partition, ok := view.PartitionName(o.PartitionID); ok {
			all = append(all, named{topic, partition, o.Offset})
		}
	}
	slices.SortFunc(all, func(x, y named) int {
		return cmp.Or(cmp.Compare(x.topic, y.topic), cmp.Compare(x.partition, y.partition))
	})
	topics, words := make([]string, len(all)), make([]string, len(all))
	for i, o := range all {
		offset := "none"
		if o.offset >= 0 {
			offset = strconv.FormatInt(o.offset, 10)
		}
		topics[i], words[i] = o.topic, fmt.Sprintf("%s/%d=%s", o.topic, o.partition, offset)
	}
	change := auth.Destructive{Resource: access.Group(name), Topics: topics, Previous: strings.Join(words, " ")}
	return b.auth.AuditDestructive(ctx, err, change, format, args...)
}

// auditCommit audits a commit if it is a reset, and returns err. A tool's reset that changes nothing is not audited.
func (b *Broker) auditCommit(ctx context.Context, err error, c *OffsetCommit, previous []group.Offset) error {
	if len(previous) == 0 && (err == nil || !c.Reset) {
		return err
	}
	return b.AuditOffsets(ctx, err, c.Group, previous, "reset offsets of group %s", c.Group)
}
