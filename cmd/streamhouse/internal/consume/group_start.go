package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// committedOffsets returns the group's offsets in the topic.
func (r *session) committedOffsets(ctx context.Context) (map[int32]client.Committed, error) {
	committed, err := r.admin.CommittedOffsets(ctx, r.job.Group, r.job.Topic)
	if errors.Is(err, client.ErrGroupNotFound) {
		err = nil
	}
	return committed, err
}

// checkGroupStart returns the group's offsets, or an error if the start offsets of --from would commit past records
// that the group has not read. A group that has never committed in the topic may start anywhere.
func (r *session) checkGroupStart(ctx context.Context, starts map[int32]int64) (map[int32]client.Committed, error) {
	if r.job.Group == "" || r.job.FromCommitted {
		return nil, nil //nolint:nilnil // The session does not need the offsets.
	}
	committed, err := r.committedOffsets(ctx)
	if err != nil || len(committed) == 0 {
		return nil, err
	}
	ahead := slices.DeleteFunc(slices.Sorted(maps.Keys(starts)), func(p int32) bool { return starts[p] <= committed[p].Offset })
	if len(ahead) == 0 {
		return committed, nil
	}
	logStarts, err := listOffsets(ctx, r.admin, r.job.Topic, client.LogStart, ahead...)
	if err != nil {
		return nil, err
	}
	ahead = slices.DeleteFunc(ahead, func(p int32) bool { return starts[p] <= logStarts[p] })
	if len(ahead) == 0 {
		return committed, nil
	}
	first, others, partition := ahead[0], "", ""
	if len(ahead) > 1 {
		others = ", and more in " + output.Count(len(ahead)-1, "other partition")
	}
	if r.job.Partition != nil {
		partition = fmt.Sprintf(" --partition %d", first)
	}
	return nil, fmt.Errorf("--from would make group %s skip the unread offsets %d to %d of partition %d%s; omit --group to only read, "+
		"or move the group with: streamhouse group reset %[1]s --topic %[6]s%s --to %s",
		r.job.Group, max(committed[first].Offset, logStarts[first]), starts[first]-1, first, others, r.job.Topic, partition, r.job.From)
}
