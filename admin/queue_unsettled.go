package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// unsettledTokenFormat holds the topic, the partition and the offset at which a page starts.
const unsettledTokenFormat = "%s %d %d"

func unsettledPosition(r *streamhousev1.UnsettledRecord) string {
	return fmt.Sprintf(unsettledTokenFormat, r.GetTopic(), r.GetPartition(), r.GetOffset())
}

// parseUnsettledPosition accepts only the results of unsettledPosition, and the empty text of the first page.
func parseUnsettledPosition(text string) (*streamhousev1.UnsettledRecord, error) {
	r := &streamhousev1.UnsettledRecord{}
	_, err := fmt.Sscanf(text, unsettledTokenFormat, &r.Topic, &r.Partition, &r.Offset)
	if text != "" && (err != nil || r.GetPartition() < 0 || r.GetOffset() < 0 || unsettledPosition(r) != text) {
		return nil, errQueuePageToken
	}
	return r, nil
}

// ListUnsettled returns a page of the records that a queue has read but not settled. It fails if a leader does not
// respond, because a page with a hole would look complete.
func (a *Queues) ListUnsettled(ctx context.Context, r *streamhousev1.ListUnsettledRequest) (*streamhousev1.ListUnsettledResponse, error) {
	view, g, err := a.findQueue(ctx, access.Describe, r.GetName())
	if err != nil {
		return nil, err
	}
	limit, from, err := parseQueuePage(r.GetPageSize(), r.GetPageToken())
	if err != nil {
		return nil, err
	}
	topics, err := a.unsettledTopics(ctx, view, g, r)
	if err != nil {
		return nil, err
	}
	queries, err := unsettledQueries(view, r, topics, from)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListUnsettledResponse{}
	for chunk := range slices.Chunk(queries, statusConcurrency) {
		found := make([][]*streamhousev1.UnsettledRecord, len(chunk))
		eg, egCtx := errgroup.WithContext(ctx)
		for i, q := range chunk {
			q.Limit = limit + 1 - len(res.Records) // The extra record starts the next page.
			eg.Go(func() (err error) { found[i], err = a.router.Unsettled(egCtx, view, q); return err })
		}
		if err := eg.Wait(); err != nil {
			return nil, err
		}
		if res.Records = append(res.Records, slices.Concat(found...)...); len(res.Records) > limit {
			next := res.Records[limit]
			res.Records = res.Records[:limit]
			res.NextPageToken = queuePageToken(unsettledPosition(next))
			break
		}
	}
	return res, nil
}

// unsettledTopics validates the filters of a request, and returns the topics that they select.
func (a *Queues) unsettledTopics(ctx context.Context, view *fsm.View, g *fsm.ShareGroup, r *streamhousev1.ListUnsettledRequest) ([]*fsm.Topic, error) {
	switch {
	case streamhousev1.UnsettledState_name[int32(r.GetState())] == "":
		return nil, reason.Invalid("state", "unknown state %d", r.GetState())
	case r.GetTopic() == "" && r.Partition != nil:
		return nil, reason.Invalid("partition", "requires a topic")
	case r.GetTopic() == "":
		return a.visibleTopics(ctx, view, g), nil
	}
	t, err := a.consumedTopic(ctx, access.Describe, g, r.GetTopic())
	if err == nil && (r.GetPartition() < 0 || int(r.GetPartition()) >= t.NumPartitions()) {
		err = locate.PartitionNotFound(t.Name, r.GetPartition())
	}
	return []*fsm.Topic{t}, err
}

// unsettledQueries returns a query for each selected partition, from the position in a page token on.
func unsettledQueries(view *fsm.View, r *streamhousev1.ListUnsettledRequest, topics []*fsm.Topic, from string) (queries []routing.UnsettledQuery, err error) {
	start, err := parseUnsettledPosition(from)
	if err != nil {
		return nil, err
	}
	for _, t := range topics {
		for p := range locate.PartitionsOf(view, t.PartitionIDs) {
			order := cmp.Or(cmp.Compare(t.Name, start.GetTopic()), cmp.Compare(p.Number, start.GetPartition()))
			if order < 0 || r.Partition != nil && p.Number != r.GetPartition() {
				continue
			}
			q := routing.UnsettledQuery{Group: r.GetName(), Partition: p, State: r.GetState()}
			if order == 0 {
				q.From = start.GetOffset()
			}
			queries = append(queries, q)
		}
	}
	return queries, nil
}
