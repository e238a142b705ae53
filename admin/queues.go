package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// memberPollInterval is how often a reset or a deletion asks a new coordinator whether members have arrived.
const memberPollInterval = 250 * time.Millisecond

// Queues creates, describes, changes and deletes queues.
type Queues struct{ *core }

// DeleteQueue deletes a queue that has no Kafka members, together with its configs.
func (a *Queues) DeleteQueue(ctx context.Context, r *streamhousev1.DeleteQueueRequest) (*streamhousev1.DeleteQueueResponse, error) {
	return &streamhousev1.DeleteQueueResponse{}, a.deleteQueue(ctx, r.GetName(), groupconfig.AffectsQueues)
}

// DeleteShareGroup is like DeleteQueue, but keeps the configs, as Kafka does.
func (a *Queues) DeleteShareGroup(ctx context.Context, name string) error {
	return a.deleteQueue(ctx, name, func(string) bool { return false })
}

func (a *Queues) deleteQueue(ctx context.Context, name string, unset func(config string) bool) error {
	if _, _, err := a.findQueue(ctx, access.Delete, name); err != nil {
		return err
	}
	if err := a.requireNoMembers(ctx, name); err != nil {
		return err
	}
	defer a.queues.SweepRedrives(ctx)
	return a.withLatestView(ctx, func(view *fsm.View) error {
		if _, exists := view.ShareGroup(name); !exists {
			return nil
		}
		configs := slices.DeleteFunc(slices.Sorted(maps.Keys(view.GroupConfig(name))), func(key string) bool { return !unset(key) })
		return a.commitChange(ctx, view, &metav1.ChangeShareGroup{Group: name, Delete: true, UnsetConfig: configs}, "delete queue %q", name)
	})
}

// RedriveQueue makes the originals of some dead letters available again.
func (a *Queues) RedriveQueue(ctx context.Context, r *streamhousev1.RedriveQueueRequest) (*streamhousev1.RedriveQueueResponse, error) {
	if _, _, err := a.findQueue(ctx, access.Read, r.GetName()); err != nil {
		return nil, err
	}
	if err := a.auth.CheckAudit(ctx); err != nil {
		return nil, err
	}
	res, err := a.queues.Redrive(ctx, r)
	options := ""
	if r.GetSkipUndeliverable() {
		options = ", and skip undeliverable letters"
	}
	if r.GetAllowIncomplete() {
		options += ", and allow incomplete copies"
	}
	return res, a.auth.AuditChange(ctx, err, "redrive %d records of queue %q%s", res.GetRequeued(), r.GetName(), options)
}

// findQueue returns a queue and the view that has it, if the caller may perform op on it.
func (a *Queues) findQueue(ctx context.Context, op access.Operation, name string) (*fsm.View, *fsm.ShareGroup, error) {
	if err := a.auth.Authorize(ctx, op, access.Group(name)); err != nil {
		return nil, nil, err
	}
	view, g, err := a.queues.FindCurrent(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	return view, g, view.CheckPreconditions(precondition.All(ctx))
}

// withLatestView calls change with up-to-date metadata, and again if another request has changed the configs first.
func (a *Queues) withLatestView(ctx context.Context, change func(*fsm.View) error) error {
	for {
		if err := a.meta.Barrier(ctx); err != nil {
			return err
		}
		view := a.meta.View()
		if err := view.CheckQueues(); err != nil {
			return err
		}
		if err := change(view); !fsm.IsConfigConflict(err) {
			return err
		}
	}
}

// requireNoMembers fails if a queue has Kafka members. After a change of coordinator, it waits until they have had time to
// arrive. A member that joins after the check does no harm, because the new generation invalidates its locks.
func (a *Queues) requireNoMembers(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	for {
		members, complete, err := a.router.QueueMembers(ctx, name)
		switch {
		case len(members) > 0:
			return reason.New(reason.GroupNotEmpty, "queue %q has Kafka members, such as client %q on %s; stop them first",
				name, members[0].GetClientId(), members[0].GetClientHost())
		case err != nil || complete:
			return err
		case pause.For(ctx, memberPollInterval) != nil:
			return reason.New(reason.ReplicaNotReady, "queue %q has a new coordinator, which does not know all members yet; retry in a few seconds", name)
		}
	}
}

// visibleTopics returns the topics of a queue that the caller may describe.
func (a *Queues) visibleTopics(ctx context.Context, view *fsm.View, g *fsm.ShareGroup) []*fsm.Topic {
	return slices.DeleteFunc(view.ShareTopics(g), func(t *fsm.Topic) bool { return a.locator.IsHidden(ctx, access.Topic(t.Name)) })
}

// consumedTopic returns a topic of a queue, if the caller may perform op on it.
func (a *Queues) consumedTopic(ctx context.Context, op access.Operation, g *fsm.ShareGroup, name string) (*fsm.Topic, error) {
	t, err := a.locator.FindTopic(ctx, op, name)
	if err == nil && !g.HasTopic(t.UUID) {
		return nil, reason.Invalid("topic", "queue %q does not consume topic %s", g.Name, name)
	}
	return t, err
}
