package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// queueDefaults replace Kafka's defaults, which would skip existing jobs, deliver aborted ones, run delayed ones early,
// use up all deliveries during a short outage, and let a backlog and the jobs of dead letters expire.
var queueDefaults = map[string]string{
	groupconfig.AutoOffsetReset: "earliest", groupconfig.IsolationLevel: "read_committed", groupconfig.DelayEnable: "true",
	groupconfig.BackoffMs: "1000", groupconfig.DeliveryLimit: "10", groupconfig.DeadLetterCopy: "true", groupconfig.DeadLetterRetain: "true",
	groupconfig.BacklogRetain: "true",
}

// CreateQueue creates a queue. Like a Kafka consumer that creates one by joining, the caller needs only Read, unless it
// sets configs.
func (a *Queues) CreateQueue(ctx context.Context, r *streamhousev1.CreateQueueRequest) (*streamhousev1.CreateQueueResponse, error) {
	name := r.GetName()
	if err := a.auth.Authorize(ctx, access.Read, access.Group(name)); err != nil {
		return nil, err
	}
	if err := locate.CheckGroupName(name); err != nil {
		return nil, err
	}
	if len(r.GetTopics()) == 0 {
		return nil, reason.Invalid("topics", "a queue needs at least one topic")
	}
	change, err := a.checkQueueChange(ctx, &streamhousev1.AlterQueueRequest{Name: name, SetConfig: r.GetConfig(), AddTopics: r.GetTopics()})
	if err != nil {
		return nil, err
	}
	return &streamhousev1.CreateQueueResponse{}, a.withLatestView(ctx, func(view *fsm.View) error {
		if _, exists := view.ShareGroup(name); exists {
			return reason.New(reason.QueueExists, "queue %q already exists", name)
		}
		c := &metav1.ChangeShareGroup{Group: name, MustNotExist: true, SetConfig: maps.Clone(queueDefaults)}
		maps.DeleteFunc(c.SetConfig, func(key, _ string) bool { return view.GroupConfig(name)[key] != "" })
		maps.Copy(c.SetConfig, change.config.Set)
		if err := a.completeQueueChange(ctx, view, c, nil, change.add); err != nil {
			return err
		}
		return a.commitChange(ctx, view, c, "create queue %q: %s%s", name, events.List("topics", r.GetTopics()), describeConfigs(c.GetSetConfig()))
	})
}

// AlterQueue atomically changes the configs and the topics of a queue. It ignores the addition of a topic that the queue
// has, and the removal of one that it lacks, so it is safe to retry.
func (a *Queues) AlterQueue(ctx context.Context, r *streamhousev1.AlterQueueRequest) (*streamhousev1.AlterQueueResponse, error) {
	name := r.GetName()
	change, err := a.checkQueueChange(ctx, r)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.AlterQueueResponse{}, a.withLatestView(ctx, func(view *fsm.View) error {
		g, exists := view.ShareGroup(name)
		if !exists {
			return queue.NotFound(name)
		}
		c := &metav1.ChangeShareGroup{Group: name, SetConfig: change.config.Set, UnsetConfig: change.config.Unset, ForgetTopics: change.forget}
		for _, t := range change.remove {
			c.Unsubscribe = append(c.Unsubscribe, t.UUID[:])
		}
		if len(change.remove) > 0 {
			if err := a.requireNoMembers(ctx, name); err != nil {
				return err
			}
		}
		kept := slices.DeleteFunc(view.ShareTopics(g), func(t *fsm.Topic) bool { return slices.Contains(r.GetRemoveTopics(), t.Name) })
		if err := a.completeQueueChange(ctx, view, c, kept, change.add); err != nil {
			return err
		}
		return a.commitChange(ctx, view, c, "alter queue %q%s", name, events.Prefixed(": ",
			events.Configs("set", c.GetSetConfig()), events.List("unset", c.GetUnsetConfig()),
			events.List("add topics", r.GetAddTopics()), events.List("remove topics", r.GetRemoveTopics())))
	})
}

// queueChange is a request that has been authorized and validated.
type queueChange struct {
	config      fsm.GroupConfigChange
	add, remove []*fsm.Topic
	// forget names the deleted topics among those to remove.
	forget []string
}

func (a *Queues) checkQueueChange(ctx context.Context, r *streamhousev1.AlterQueueRequest) (c queueChange, err error) {
	name := r.GetName()
	keys := append(slices.Sorted(maps.Keys(r.GetSetConfig())), r.GetUnsetConfig()...)
	if len(keys) > 0 || len(r.GetAddTopics())+len(r.GetRemoveTopics()) == 0 {
		if err := a.auth.Authorize(ctx, access.AlterConfigs, access.Group(name)); err != nil {
			return c, err
		}
	}
	a.locator.CatchUp(ctx) // A topic may just have been recreated.
	if c.add, err = a.changedTopics(ctx, access.Read, name, r.GetAddTopics()); err != nil {
		return c, err
	}
	if c.remove, c.forget, err = a.removedTopics(ctx, name, r.GetRemoveTopics()); err != nil {
		return c, err
	}
	for _, t := range c.add {
		if slices.Contains(r.GetRemoveTopics(), t.Name) {
			return c, reason.Invalid("remove_topics", "topic %s is both added and removed; reset the queue to start over", t.Name)
		}
	}
	for _, key := range keys {
		if !groupconfig.AffectsQueues(key) {
			return c, reason.Invalid("config", "unknown queue config %.64q", key)
		}
	}
	if c.config, err = groupconfig.ParseChange(fsm.GroupConfigChange{Set: r.GetSetConfig(), Unset: r.GetUnsetConfig()}); err != nil {
		return c, err
	}
	return c, queue.CheckName(name)
}

// changedTopics finds the topics to add or to remove. If there are any, the caller needs op on the queue.
func (a *Queues) changedTopics(ctx context.Context, op access.Operation, name string, names []string) (topics []*fsm.Topic, err error) {
	if len(names) == 0 {
		return nil, nil
	}
	if err := a.auth.Authorize(ctx, op, access.Group(name)); err != nil {
		return nil, err
	}
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(names))) {
		t, err := a.locator.FindTopic(ctx, access.Read, topic)
		if err != nil {
			return nil, err
		}
		topics = append(topics, t)
	}
	return topics, nil
}

// completeQueueChange checks the configs that a command results in, and adds the start offsets of the added topics.
func (a *Queues) completeQueueChange(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup, kept, added []*fsm.Topic) error {
	config, err := view.PreviewGroupConfig(c.GetGroup(), fsm.GroupConfigChange{Set: c.GetSetConfig(), Unset: c.GetUnsetConfig()})
	if err != nil {
		return err
	}
	if err := groupconfig.Check(view.GroupConfig(c.GetGroup()), config, slices.Concat(kept, added)); err != nil {
		return err
	}
	if topic := c.GetSetConfig()[groupconfig.DeadLetterTopic]; topic != "" {
		if err := a.checkDeadLetterTopic(ctx, view, topic); err != nil {
			return err
		}
	}
	c.Subscribe, err = a.queues.StartOffsets(ctx, config, added...)
	return err
}

func (a *Queues) checkDeadLetterTopic(ctx context.Context, view *fsm.View, name string) error {
	if err := a.auth.Authorize(ctx, access.Describe, access.Topic(name)); err != nil {
		return err
	}
	if err := a.auth.CheckNotDenied(ctx, access.Write, access.Topic(name)); err != nil {
		return err
	}
	switch t, exists := view.Topic(name); {
	case !exists:
		return reason.Invalid("config", "dead-letter topic %s does not exist; create it with `streamhouse topic create %s --config %s=true`",
			name, name, fsm.ConfigDeadLetters)
	case !t.EffectiveConfig().DeadLetters:
		return reason.Invalid("config", "topic %s does not accept dead letters; enable them with `streamhouse topic alter %s --config %s=true`",
			name, name, fsm.ConfigDeadLetters)
	}
	return nil
}

// commitChange commits and audits an operator's change to a queue.
func (a *Queues) commitChange(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup, format string, args ...any) error {
	change := fmt.Sprintf(format, args...) + a.describeDiscardedLetters(ctx, view, c)
	return a.commitDiscarding(ctx, view, c, a.discardedStarts(ctx, view, c), change)
}

// commitDiscarding is like commitChange, for a caller that knows the start offsets that the command discards.
func (a *Queues) commitDiscarding(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup, discarded []queueStart,
	change string,
) error {
	if err := a.auth.CheckAudit(ctx); err != nil {
		return err
	}
	return a.auditQueueChange(ctx, a.queues.Change(ctx, view, c), view, c, discarded, change)
}
