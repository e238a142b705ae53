package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	defaultEventLimit = 100
	maxEventLimit     = 1000
)

// ListClusterEvents collects the events of all nodes and returns the newest ones. A limit of 0 means 100. The result
// omits the events about resources that the caller may not describe. It does not need a metadata leader.
//
// Kafka clients may use group names that are not valid UTF-8. Neither protobuf nor JSON can carry them, so "?" replaces
// the invalid bytes.
func (a *Cluster) ListClusterEvents(ctx context.Context, r *streamhousev1.ListClusterEventsRequest) (*streamhousev1.ListClusterEventsResponse, error) {
	limit := int(r.GetLimit())
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	if limit < 0 || limit > maxEventLimit {
		return nil, reason.Invalid("limit", "got %d; must be between 1 and %d", limit, maxEventLimit)
	}
	nodes := a.meta.View().Nodes()
	logs, responded := make([][]events.Event, len(nodes)), make([]bool, len(nodes))
	forEachConcurrently(len(nodes), func(i int) {
		if id := nodes[i].ID; id != a.cfg.NodeID && a.locator.Alive(id) {
			var err error
			logs[i], err = a.router.Events(ctx, id)
			responded[i] = err == nil
		}
	})
	out := new(streamhousev1.ListClusterEventsResponse)
	byNode := map[string][]events.Event{a.cfg.NodeID: a.cfg.Events.Events()}
	for i, n := range nodes {
		if responded[i] {
			byNode[n.ID] = logs[i]
		} else if n.ID != a.cfg.NodeID {
			out.MissingNodes = append(out.MissingNodes, n.ID)
		}
	}
	scope := a.auth.Scope(ctx)
	visible := slices.DeleteFunc(events.Timeline(byNode), func(e events.Event) bool {
		return e.TransactionalID != "" && !mayDescribeTransaction(scope, e.TransactionalID) ||
			e.Group != "" && a.locator.IsHidden(ctx, access.Group(e.Group)) || !a.auth.MayDescribe(ctx, e.Resources)
	})
	for _, e := range events.Newest(visible, cmp.Or(limit, defaultEventLimit)) {
		out.Events = append(out.Events, &streamhousev1.ClusterEvent{
			TimeMs: e.Time.UnixMilli(), Kind: string(e.Kind), Severity: string(e.Severity), Message: e.Message,
			NodeId: e.Node, Shards: e.Shards, Group: strings.ToValidUTF8(e.Group, "?"),
		})
	}
	return out, nil
}
