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

// EventHistory is the result of FindEvents.
type EventHistory struct {
	// Events is the result of events.Newest.
	Events []events.Event
	// Total counts the events that match, including those beyond the limit.
	Total int
	// MissingNodes did not respond.
	MissingNodes []string
}

// ListClusterEvents returns the newest events of FindEvents.
func (a *Cluster) ListClusterEvents(ctx context.Context, r *streamhousev1.ListClusterEventsRequest) (*streamhousev1.ListClusterEventsResponse, error) {
	history, err := a.FindEvents(ctx, events.Filter{}, int(r.GetLimit()))
	if err != nil {
		return nil, err
	}
	out := &streamhousev1.ListClusterEventsResponse{MissingNodes: history.MissingNodes}
	for _, e := range history.Events {
		out.Events = append(out.Events, &streamhousev1.ClusterEvent{
			TimeMs: e.Time.UnixMilli(), Kind: string(e.Kind), Severity: string(e.Severity), Message: e.Message,
			NodeId: e.Node, Shards: e.Shards, Group: e.Group,
		})
	}
	return out, nil
}

// FindEvents collects the events of all nodes and returns the newest ones that match. A limit of 0 means 100. The
// result omits the events about resources that the caller may not describe. It does not need a metadata leader.
//
// Kafka clients may use group names that are not valid UTF-8. Neither protobuf nor JSON can carry them, so "?" replaces
// the invalid bytes.
func (a *Cluster) FindEvents(ctx context.Context, filter events.Filter, limit int) (*EventHistory, error) {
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
	out := new(EventHistory)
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
		return !filter.Match(&e) || e.TransactionalID != "" && !mayDescribeTransaction(scope, e.TransactionalID) ||
			e.Group != "" && a.locator.IsHidden(ctx, access.Group(e.Group)) || !a.auth.MayDescribe(ctx, e.Resources)
	})
	out.Events, out.Total = events.Newest(visible, cmp.Or(limit, defaultEventLimit)), len(visible)
	for i := range out.Events {
		out.Events[i].Group = strings.ToValidUTF8(out.Events[i].Group, "?")
	}
	return out, nil
}
