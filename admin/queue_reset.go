package admin

import (
	"context"
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ResetQueue atomically restarts partitions of a queue at other offsets. A dry run also works while the queue has members.
func (a *Queues) ResetQueue(ctx context.Context, r *streamhousev1.ResetQueueRequest) (*streamhousev1.ResetQueueResponse, error) {
	view, g, err := a.findQueue(ctx, access.Read, r.GetName())
	if err != nil {
		return nil, err
	}
	topics, err := a.topicsToReset(ctx, view, g, r)
	if err == nil && !r.GetDryRun() {
		err = a.requireNoMembers(ctx, g.Name)
	}
	if err != nil {
		return nil, err
	}
	res, c := &streamhousev1.ResetQueueResponse{}, &metav1.ChangeShareGroup{Group: g.Name}
	for _, t := range topics {
		targets, err := a.queueResetTargets(ctx, r, t.Name, queue.IsolationOf(view.GroupConfig(g.Name)))
		if err != nil {
			return nil, err
		}
		for _, o := range targets {
			c.Restart = append(c.Restart, &metav1.ShareOffset{PartitionId: o.PartitionID, Offset: o.Offset})
			res.Partitions = append(res.Partitions, &streamhousev1.QueueReset{Topic: t.Name, Partition: o.Partition, Offset: o.Offset})
		}
	}
	effects := a.accountForReset(ctx, view, c)
	for i, effect := range effects {
		res.Partitions[i].PreviousOffset, res.Partitions[i].Skipped = effect.previousOffset, effect.skipped
	}
	if r.GetDryRun() {
		return res, nil
	}
	return res, a.commitRestarts(ctx, view, c, effects)
}

// commitReset commits the restarts of a command, and counts the records that they skip.
func (a *Queues) commitReset(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup) error {
	return a.commitRestarts(ctx, view, c, a.accountForReset(ctx, view, c))
}

func (a *Queues) commitRestarts(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup, effects []resetEffect) error {
	var previous []queueStart
	for i, o := range c.GetRestart() {
		if _, consumed := view.ShareStart(c.GetGroup(), o.GetPartitionId()); consumed {
			previous = append(previous, queueStart{o.GetPartitionId(), effects[i].previousOffset})
		}
	}
	targets, _ := describeStarts(view, startsOf(c.GetRestart()))
	return a.commitDiscarding(ctx, view, c, previous, fmt.Sprintf("reset queue %q to %s", c.GetGroup(), targets))
}

// topicsToReset validates a request and returns its topics, if the caller may read all of them.
func (a *Queues) topicsToReset(ctx context.Context, view *fsm.View, g *fsm.ShareGroup, r *streamhousev1.ResetQueueRequest) ([]*fsm.Topic, error) {
	_, byOffset := r.GetTo().(*streamhousev1.ResetQueueRequest_Offset)
	_, byTime := r.GetTo().(*streamhousev1.ResetQueueRequest_TimestampMs)
	switch {
	case !byOffset && !byTime && !r.GetEarliest() && !r.GetLatest():
		return nil, reason.Invalid("to", "must be earliest, latest, an offset or a timestamp")
	case r.GetOffset() < 0 || r.GetTimestampMs() < 0:
		return nil, reason.Invalid("to", "got %d; must not be negative", min(r.GetOffset(), r.GetTimestampMs()))
	case r.GetTopic() != "":
		t, err := a.consumedTopic(ctx, access.Read, g, r.GetTopic())
		return []*fsm.Topic{t}, err
	case len(r.GetPartitions()) > 0:
		return nil, reason.Invalid("partitions", "require a topic")
	}
	topics := view.ShareTopics(g)
	for _, t := range topics {
		err := a.auth.Authorize(ctx, access.Read, access.Topic(t.Name))
		if err != nil && reason.Of(err).Reason == reason.PermissionDenied && a.locator.IsHidden(ctx, access.Topic(t.Name)) {
			err = reason.New(reason.PermissionDenied, "queue %q has a topic that the caller may not read; name the topic to reset", g.Name).
				With("resource_type", string(access.Topics))
		}
		if err != nil {
			return nil, err
		}
	}
	return topics, nil
}

func (a *Queues) queueResetTargets(ctx context.Context, r *streamhousev1.ResetQueueRequest, topic string, isolation fetch.Isolation) ([]fetch.PartitionOffset, error) {
	reader, numbers := a.broker.Reader(), slices.Compact(slices.Sorted(slices.Values(r.GetPartitions())))
	switch r.GetTo().(type) {
	case *streamhousev1.ResetQueueRequest_Earliest:
		return reader.ListOffsets(ctx, topic, numbers, fetch.Earliest)
	case *streamhousev1.ResetQueueRequest_Latest:
		return reader.ListOffsets(ctx, topic, numbers, fetch.Latest.With(isolation))
	case *streamhousev1.ResetQueueRequest_TimestampMs:
		return reader.ListOffsets(ctx, topic, numbers, fetch.AtTime(r.GetTimestampMs()).With(isolation))
	}
	targets, err := reader.ListOffsets(ctx, topic, numbers, fetch.Latest.With(fetch.ReadUncommitted))
	for i := 0; i < len(targets) && err == nil; i++ {
		targets[i].Offset, err = a.offsetInLog(topic, targets[i], r.GetOffset())
	}
	return targets, err
}

// offsetInLog rejects an offset beyond the end of a partition. It raises one below the log start offset, so that the
// deleted records do not count as lost by the queue.
func (a *Queues) offsetInLog(topic string, end fetch.PartitionOffset, offset int64) (int64, error) {
	if offset < 0 || offset > end.Offset {
		return 0, reason.New(reason.OffsetOutOfRange, "offset %d is out of range: partition %d of topic %s ends at offset %d", offset, end.Partition, topic, end.Offset)
	}
	if p, ok := a.meta.View().Partition(end.PartitionID); ok {
		offset = max(offset, p.LogStart)
	}
	return offset, nil
}
