package admin

import (
	"cmp"
	"context"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// GroupConfigs returns all configs of a group, sorted by name. The caller must be allowed to perform op on the group.
// The group need not exist.
func (a *Groups) GroupConfigs(ctx context.Context, op access.Operation, group string) ([]groupconfig.Entry, error) {
	if err := a.auth.Authorize(ctx, op, access.Group(group)); err != nil {
		return nil, err
	}
	if group == "" {
		return nil, reason.Invalid("group", "the name is empty; there is no default resource for groups")
	}
	view, _ := a.locator.CurrentView(ctx)
	return groupconfig.Describe(view.GroupConfig(group)), nil
}

// AlterGroupConfigs atomically changes the configs of a group. The group need not exist, and deleting the group does
// not delete its configs.
func (a *Groups) AlterGroupConfigs(ctx context.Context, group string, change fsm.GroupConfigChange, validateOnly bool) error {
	if err := a.auth.Authorize(ctx, access.AlterConfigs, access.Group(group)); err != nil {
		return err
	}
	change, err := groupconfig.ParseChange(change)
	if err != nil {
		return err
	}
	if topic := change.Set[groupconfig.DeadLetterTopic]; topic != "" {
		if err := a.auth.CheckNotDenied(ctx, access.Write, access.Topic(topic)); err != nil {
			return err
		}
	}
	for {
		if err := a.tryGroupConfigChange(ctx, group, change, validateOnly); !fsm.IsConfigConflict(err) {
			return err
		}
	}
}

// tryGroupConfigChange checks a change against the group's latest configs, and makes it unless they have changed since.
func (a *Groups) tryGroupConfigChange(ctx context.Context, group string, change fsm.GroupConfigChange, validateOnly bool) error {
	if err := a.meta.Barrier(ctx); err != nil {
		return err
	}
	view := a.meta.View()
	change.BasedOn = fsm.ConfigChecksum(view.GroupConfig(group))
	// PreviewGroupConfig also checks the feature level, because a replica of an older release would halt on the
	// command.
	config, err := view.PreviewGroupConfig(group, change)
	if err != nil {
		return err
	}
	var topics []*fsm.Topic
	if g, ok := view.ShareGroup(group); ok {
		topics = view.ShareTopics(g)
	}
	if err := groupconfig.Check(view.GroupConfig(group), config, topics); err != nil {
		return err
	}
	if validateOnly {
		return nil
	}
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.AlterGroupConfig{
		Group: group, SetConfig: change.Set, UnsetConfig: change.Unset, Replace: change.Replace, ConfigChecksum: change.BasedOn,
	}))
	return a.auth.AuditChange(ctx, err, "set the configs of %s %s", access.Group(group), cmp.Or(events.Configs("to", config), "to their defaults"))
}
