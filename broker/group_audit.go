package broker

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
)

var seriesSeed = maphash.MakeSeed()

// AuditOffsets audits a change that replaces or deletes offsets of a group, and returns err, the result of the change.
// previous holds the offsets before the change, with -1 for a partition that had none.
func (b *Broker) AuditOffsets(ctx context.Context, err error, name string, previous []group.Offset, format string, args ...any) error {
	return b.auth.AuditDestructive(ctx, err, b.offsetChange(name, previous), format, args...)
}

func (b *Broker) offsetChange(name string, previous []group.Offset) auth.Destructive {
	type named struct {
		topic     string
		mark      string // tells a topic in the trash from a live one with its name
		partition int32
		offset    int64
	}
	view := b.meta.View()
	var all []named
	for _, o := range previous {
		if p, ok := view.Partition(o.PartitionID); ok {
			topic, mark := view.TopicOf(p), ""
			if topic.Deletion != nil {
				mark = "(deleted)"
			}
			all = append(all, named{topic.Name, mark, p.Number, o.Offset})
		}
	}
	slices.SortFunc(all, func(x, y named) int {
		return cmp.Or(cmp.Compare(x.topic, y.topic), cmp.Compare(x.mark, y.mark), cmp.Compare(x.partition, y.partition))
	})
	topics, words := make([]string, len(all)), make([]string, len(all))
	for i, o := range all {
		offset := "none"
		if o.offset >= 0 {
			offset = strconv.FormatInt(o.offset, 10)
		}
		topics[i], words[i] = o.topic, fmt.Sprintf("%s%s/%d=%s", o.topic, o.mark, o.partition, offset)
	}
	return auth.Destructive{Resource: access.Group(name), Topics: topics, Previous: strings.Join(words, " ")}
}

// auditCommit audits a commit if it is a reset, and returns err. A tool's reset that changes nothing is not audited.
func (b *Broker) auditCommit(ctx context.Context, err error, c *OffsetCommit, previous []group.Offset) error {
	if len(previous) == 0 && (err == nil || !c.Reset) {
		return err
	}
	// A series has one set of partitions, so that the log keeps every offset when a tool resets one topic after another.
	var partitions uint64
	for _, o := range previous {
		partitions += maphash.Comparable(seriesSeed, o.PartitionID)
	}
	change := b.offsetChange(c.Group, previous)
	change.Series = fmt.Sprintf("partitions %x", partitions)
	return b.auth.AuditDestructive(ctx, err, change, "reset offsets of group %s", c.Group)
}
