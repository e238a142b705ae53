package admin

import (
	"cmp"
	"context"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	defaultEventLimit = 100
	maxEventLimit     = 1000
)

// ClusterEvents is the recent history of a cluster.
type ClusterEvents struct {
	// Events is sorted by time, newest first.
	Events []events.Event
	// MissingNodes lists the nodes that did not respond, or run a release that records no events.
	MissingNodes []string
}

// ClusterEvents collects the events of all nodes and returns the newest limit of them. A limit of 0 means 100. The
// result omits the consumer groups and transactional ids that the caller may not describe. It does not need a metadata
// leader.
func (a *Cluster) ClusterEvents(ctx context.Context, limit int) (*ClusterEvents, error) {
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
	out := new(ClusterEvents)
	byNode := map[string][]events.Event{a.cfg.NodeID: a.cfg.Events.Events()}
	for i, n := range nodes {
		if responded[i] {
			byNode[n.ID] = logs[i]
		} else if n.ID != a.cfg.NodeID {
			out.MissingNodes = append(out.MissingNodes, n.ID)
		}
	}
	scope := a.auth.Scope(ctx)
	for _, e := range events.Timeline(byNode) {
		if len(out.Events) == cmp.Or(limit, defaultEventLimit) {
			break
		}
		if e.TransactionalID != "" && !mayDescribeTransaction(scope, e.TransactionalID) {
			continue
		}
		if e.Group == "" || !a.locator.IsHidden(ctx, access.Group(e.Group)) {
			out.Events = append(out.Events, e)
		}
	}
	return out, nil
}
