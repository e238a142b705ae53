package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Groups describes, configures and deletes consumer groups.
type Groups struct {
	*core
	lagMonitor *lag.Monitor
}

// ListGroups returns the consumer groups that the caller may describe, sorted by name.
func (a *Groups) ListGroups(ctx context.Context) ([]GroupSummary, error) {
	view, err := a.locator.ViewWithShards(ctx)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]GroupSummary)
	for range listAttempts {
		err = a.collectGroups(ctx, view, byName)
		if view.CheckMoves() == nil {
			a.locator.CatchUp(ctx) // a source may have released a slot before this node has learned that the move is finished
		}
		latest := a.meta.View()
		if slots.MovedBetween(view, latest) == (slots.Set{}) {
			break
		}
		view = latest
	}
	if err != nil {
		return nil, err
	}
	return slices.SortedFunc(maps.Values(byName), func(x, y GroupSummary) int { return cmp.Compare(x.Name, y.Name) }), nil
}

// listAttempts limits how often a listing is repeated because slots have moved, and it may have missed their groups.
const listAttempts = 3

// collectGroups adds the groups of all shards that the caller may describe to byName. Both shards of a move may list a
// group.
func (a *Groups) collectGroups(ctx context.Context, view *fsm.View, byName map[string]GroupSummary) error {
	var mu sync.Mutex
	eg, egCtx := errgroup.WithContext(ctx)
	eg.SetLimit(statusConcurrency)
	for _, number := range slots.Shards(view) {
		eg.Go(func() error {
			found, _, err := a.broker.ShardGroups(egCtx, number)
			mu.Lock()
			defer mu.Unlock()
			for _, g := range found {
				if !a.locator.IsHidden(ctx, access.Group(g.Name)) {
					byName[g.Name] = GroupSummary{a.FilterTopics(ctx, g), number}
				}
			}
			return err
		})
	}
	return eg.Wait()
}

// DeleteGroup deletes an empty group and its committed offsets.
func (a *Groups) DeleteGroup(ctx context.Context, name string) error {
	if err := a.auth.Authorize(ctx, access.Delete, access.Group(name)); err != nil {
		return err
	}
	if err := checkKafkaGroupName(name); err != nil {
		return err
	}
	_, err := a.broker.RunGroupCommand(ctx, group.Command{Group: name, Delete: &group.Delete{}})
	if err != nil && reason.Of(err).Reason == reason.GroupNotFound {
		return groupNotFound(name)
	}
	return a.auth.AuditChange(ctx, err, "delete group %s", name)
}

// checkKafkaGroupName validates a group name by Kafka's rules. Every name that the gRPC API accepts is also valid under
// these rules.
func checkKafkaGroupName(name string) error {
	if err := group.ValidateKafkaName(name); err != nil {
		return reason.Invalid("group", "%s", err)
	}
	return nil
}

// groupNotFound returns the error for a missing group. If the name is valid only under Kafka's rules, it returns an
// invalid name error instead.
func groupNotFound(name string) error {
	if err := locate.CheckGroupName(name); err != nil {
		return err
	}
	return reason.New(reason.GroupNotFound, "consumer group %q does not exist: it has no members and no committed offsets", name)
}
