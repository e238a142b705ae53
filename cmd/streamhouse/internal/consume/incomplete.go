package consume

import (
	"context"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// shortfall collects the reasons why the output is incomplete. None of them stops the reading, so that the command
// prints every record that it has before it fails.
type shortfall struct {
	// noEnds is why the end offsets are unknown, and unread lists the partitions that then returned no records.
	noEnds error
	unread []int32
	// blocked is why an export ends before records that were acknowledged before it started, or "".
	blocked string
	// deleted counts the offsets that were deleted before they could be read.
	deleted int64
	// lacksKeys is set if an export of a compacted topic has stopped before the records that replace removed ones.
	lacksKeys bool
}

// reasons returns why the output is incomplete so far.
func (r *session) reasons() (reasons []string) {
	if r.short.noEnds != nil && (len(r.short.unread) > 0 || !r.sink.Full() && !r.reachedUntil()) {
		reasons = append(reasons, "newer records may exist, because no leader has confirmed the end: "+r.short.noEnds.Error())
	}
	if r.short.blocked != "" && !r.sink.Full() {
		reasons = append(reasons, r.short.blocked)
	}
	if n := r.short.deleted; n > 0 {
		reasons = append(reasons, "it lacks "+output.Count(n, "deleted record"))
	}
	if r.short.lacksKeys {
		reasons = append(reasons, "the topic is compacted, so it may lack the keys that were written again after --until")
	}
	if n := r.sink.Undecoded(); n > 0 {
		reasons = append(reasons, output.Count(n, "record")+" could not be decoded, so it has the bytes and the reason instead")
	}
	return reasons
}

// reachedUntil reports whether --until is an offset, and every record before it has been read.
func (r *session) reachedUntil() bool {
	until, ok := r.job.Until.Offset()
	return ok && r.reached >= until
}

// endExport marks the last line of an export, unless the export is incomplete.
func (r *session) endExport() {
	if r.job.Export {
		for _, n := range r.expired { // The last line is written before the commit that would tell which were passed.
			r.short.deleted += n
		}
		r.expired = nil
	}
	if len(r.reasons()) == 0 {
		r.sink.Complete()
	} else {
		r.sink.Release()
	}
}

// reportOmissions tells the job why the output is incomplete, if it is.
func (r *session) reportOmissions(ctx context.Context) {
	r.countPassedExpired(ctx)
	reasons := r.reasons()
	if len(reasons) > 0 && len(r.short.unread) > 0 {
		reasons = append(reasons, r.explainUnread(ctx, r.short.unread).Error())
	}
	for _, reason := range reasons {
		r.job.Incomplete("%s", reason)
	}
}

// findExpired looks up the unread records that retention has deleted behind a queue's waiting job. A group passes them
// without an error. The description needs the leaders of all the group's topics, so its failure does not stop a read.
func (r *session) findExpired(ctx context.Context) map[int32]int64 {
	ctx, cancel := context.WithTimeout(ctx, min(probeTimeout, r.job.Timeout))
	defer cancel()
	g, err := r.admin.DescribeGroup(ctx, r.job.Group)
	if err != nil {
		return nil
	}
	expired := make(map[int32]int64)
	for _, p := range g.Partitions {
		if p.Topic == r.job.Topic && p.Expired > 0 && (r.job.Partition == nil || *r.job.Partition == p.Partition) {
			expired[p.Partition] = p.Expired
		}
	}
	return expired
}

// countPassedExpired counts the expired records that this session has committed past. If the group cannot be described,
// it counts all of those in the partitions that it has read.
func (r *session) countPassedExpired(ctx context.Context) {
	if len(r.expired) == 0 {
		return
	}
	ahead := r.findExpired(context.WithoutCancel(ctx))
	for tp := range r.committed {
		r.short.deleted += max(r.expired[tp.Partition]-ahead[tp.Partition], 0)
	}
}
