package admin

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// moveRecheckDelay is how long a restore waits before it checks again whether the topic's partitions have finished
// moving.
const moveRecheckDelay = 100 * time.Millisecond

// UndeleteTopic restores a topic from the trash. It takes two steps: the shards forget the topic's producers, and one
// metadata command then returns its name. The first step leaves the topic in the trash, so a failed request can be
// repeated.
func (a *Topics) UndeleteTopic(ctx context.Context, r *streamhousev1.UndeleteTopicRequest) (*streamhousev1.UndeleteTopicResponse, error) {
	view, err := a.viewForTrashChange(ctx, r.GetName())
	if err != nil {
		return nil, err
	}
	plan, err := a.planRestore(ctx, view, r)
	if err != nil {
		return nil, err
	}
	res, err := a.describeRestore(ctx, plan)
	if err != nil || r.GetValidateOnly() {
		return res, err
	}
	if !r.GetConfirm() {
		if err := a.checkKeepsRecords(ctx, plan.trashed, &metav1.AlterTopic{SetConfig: plan.command.GetSetConfig()}); err != nil {
			return nil, err
		}
		if err := checkOutlivesRetention(plan, res.GetExpiringOffsets()); err != nil {
			return nil, err
		}
	}
	if err := a.auth.CheckAudit(ctx); err != nil {
		return nil, err
	}
	if plan.command.Terms, err = a.forgetProducers(ctx, plan); err != nil {
		return nil, err
	}
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(plan.command))
	if err := a.auditRestore(ctx, plan, err); err != nil {
		return nil, err
	}
	a.broker.ExportTopic(plan.restored.Name)
	return res, nil
}

// restorePlan is a restore that is valid in one view of the metadata.
type restorePlan struct {
	view    *fsm.View
	command *metav1.UndeleteTopic
	// trashed and restored are the topic before and after the command. successor is the topic that it replaces, or nil.
	trashed, restored, successor *fsm.Topic
}

func (p *restorePlan) renames() bool { return p.restored.Name != p.trashed.Name }

// mayFollowAnother reports whether the consumers of the restored name may have their positions from another topic. It
// does not matter whether that topic is still live, and how it has lost the name.
func (p *restorePlan) mayFollowAnother() bool {
	return p.successor != nil || p.renames() || !p.trashed.Deletion.LastOfName
}

func (a *Topics) planRestore(ctx context.Context, view *fsm.View, r *streamhousev1.UndeleteTopicRequest) (*restorePlan, error) {
	if err := view.CheckUndeleteLevel(); err != nil {
		return nil, err
	}
	t, err := a.chooseTopic(view, r.GetName(), r.GetId(), trashedTopics(view, r.GetName()))
	if err != nil {
		return nil, err
	}
	plan := &restorePlan{view: view, trashed: t, command: &metav1.UndeleteTopic{Uuid: t.UUID[:], RestoreId: t.RestoreID, Name: t.Name}}
	request := a.newTopicRequest(0, TopicOptions{})
	if name := r.GetNewName(); name != "" && name != t.Name {
		plan.command.Name = name
		if _, err := request.checkNewTopic(NewTopic{Name: name, Partitions: 1}); err != nil {
			return nil, err
		}
	}
	if plan.command.SetConfig, err = request.checkConfig("config", r.GetSetConfig(), t.Config, nil); err != nil {
		return nil, err
	}
	if successor, taken := view.Topic(plan.command.GetName()); taken && r.GetReplace() {
		if err := locate.CheckTopic(ctx, successor); err != nil {
			return nil, err
		}
		plan.successor, plan.command.Replace = successor, request.deleteCommand(ctx, successor)
	}
	plan.restored, err = view.PlanUndelete(plan.command)
	return plan, err
}

// forgetProducers has the shards forget the producers of a trashed topic, and returns the terms that its restore needs.
//
// A move copies the producers of a partition at some point while it is open, and could bring back those that the source
// has forgotten since. A partition therefore counts as done only if it has not moved, and is not moving, in a view from
// after its shard responded. Any later move copies the new state.
func (a *Topics) forgetProducers(ctx context.Context, plan *restorePlan) (map[uint32]uint64, error) {
	ctx, cancel := withHalfTheTime(ctx)
	defer cancel()
	for view, pending := plan.view, plan.trashed.PartitionIDs; ; view = a.meta.View() {
		resting := slices.DeleteFunc(slices.Clone(pending), func(id uint64) bool { _, moving := view.MoveOfPartition(id); return moving })
		shards := view.RestoreShards(plan.restored)
		terms, err := a.forgetOnShards(ctx, shards, locate.GroupIDsByShard(view, resting), plan.renames())
		if err == nil {
			err = a.meta.Barrier(ctx)
		}
		if latest := a.meta.View(); err == nil {
			pending = movedOrMoving(view, latest, pending)
			if len(pending) == 0 && slices.Equal(shards, latest.RestoreShards(plan.restored)) {
				return terms, nil
			}
		}
		if err != nil && !locate.IsMoved(err) || pause.For(ctx, moveRecheckDelay) != nil {
			return nil, whyNotReady(view, pending, err)
		}
	}
}

// whyNotReady returns the error of a restore whose partitions are not ready. err is the result of the last attempt.
func whyNotReady(view *fsm.View, pending []uint64, err error) error {
	for _, id := range pending {
		if mv, moving := view.MoveOfPartition(id); moving {
			return reason.New(reason.NoLeader, "the topic cannot be restored until move %d from shard %d to shard %d has finished or is canceled",
				mv.ID, mv.From, mv.To)
		}
	}
	if err == nil || locate.IsMoved(err) {
		return reason.New(reason.NoLeader, "the topic cannot be restored yet, because its partitions are moving between shards")
	}
	return err
}

// withHalfTheTime leaves time for a response that says what a step was waiting for.
func withHalfTheTime(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)/2)
	}
	return routing.WithLeaderTimeout(ctx)
}

func (a *Topics) forgetOnShards(ctx context.Context, shards []uint32, ids map[uint32][]uint64, renamed bool) (map[uint32]uint64, error) {
	var mu sync.Mutex // guards terms
	terms := make(map[uint32]uint64, len(shards))
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(statusConcurrency)
	for _, number := range shards {
		eg.Go(func() error {
			// The call counts as a read, because a lost response must not suggest that the topic may have been restored.
			call := routing.Call{Shard: number, Idempotent: true, Read: true}
			return a.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) error {
				term, err := t.ForgetProducers(ctx, ids[number], renamed)
				mu.Lock()
				defer mu.Unlock()
				terms[number] = term
				return err
			})
		})
	}
	return terms, eg.Wait()
}

func movedOrMoving(before, after *fsm.View, ids []uint64) (moved []uint64) {
	for p := range locate.PartitionsOf(after, ids) {
		old, _ := before.Partition(p.ID)
		_, wasMoving := before.MoveOfPartition(p.ID)
		if _, moving := after.MoveOfPartition(p.ID); wasMoving || moving || locate.HasMoved(old, p) {
			moved = append(moved, p.ID)
		}
	}
	return moved
}

// auditRestore traces a restore, and the deletion that it includes. It returns err.
func (a *Topics) auditRestore(ctx context.Context, plan *restorePlan, err error) error {
	t, name := plan.trashed, plan.restored.Name
	if plan.successor != nil {
		err = a.auth.AuditDestructive(ctx, err, topicDeletion(plan.view, plan.successor), "delete topic %s to replace it", name)
	}
	return a.auth.AuditDestructive(ctx, err, auth.Destructive{
		Resource: access.Topic(name), Topics: []string{t.Name},
		Previous: fmt.Sprintf("topic %s with id %s", t.Name, uuid.UUID(t.UUID)) + events.Prefixed(", deleted by ", t.Deletion.DeletedBy),
		Detail:   describeConfigs(t.Config),
	}, "undelete topic %s", name)
}
