package admin

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/controller"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// describeRestore returns what a restore changes. It rejects the restore while consumer groups have members on the
// name who may have read another topic, because they would skip the restored records below their positions.
func (a *Topics) describeRestore(ctx context.Context, plan *restorePlan) (*streamhousev1.UndeleteTopicResponse, error) {
	ctx, cancel := withHalfTheTime(ctx)
	defer cancel()
	res := &streamhousev1.UndeleteTopicResponse{
		Name: plan.restored.Name, MissingSubjects: missingSubjects(plan),
		ExpiringOffsets: controller.ExpiredOffsets(plan.view, plan.restored, clustertime.Now()),
	}
	var wg sync.WaitGroup
	wg.Go(func() { res.Topic = a.describeTrashed(ctx, []*fsm.Topic{plan.trashed})[0] })
	if plan.successor != nil {
		wg.Go(func() { res.Replaced = a.describeSuccessor(ctx, plan) })
	}
	groups, err := a.findTopicGroups(ctx, plan)
	wg.Wait()
	if plan.mayFollowAnother() {
		if err != nil {
			return nil, err
		}
		if len(groups.WithMembers) > 0 {
			return nil, a.groupsHaveMembers(ctx, plan.restored.Name, groups.WithMembers)
		}
	}
	var queues []string
	for g := range plan.view.SuspendedShareGroups(plan.trashed) {
		queues = append(queues, g.Name)
	}
	res.Groups, res.GroupsIncomplete, res.Queues = a.visibleGroups(ctx, groups.WithOffsets), err != nil, a.visibleGroups(ctx, queues)
	return res, nil
}

// findTopicGroups queries all coordinators, and returns the first error together with what the others have found. A
// restore that does not depend on the result waits only briefly.
func (a *Topics) findTopicGroups(ctx context.Context, plan *restorePlan) (all group.TopicGroups, err error) {
	if !plan.mayFollowAnother() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, routing.QueryTimeout)
		defer cancel()
	}
	var (
		mu sync.Mutex // guards all
		eg errgroup.Group
	)
	eg.SetLimit(statusConcurrency)
	for _, number := range slots.Shards(plan.view) {
		eg.Go(func() error {
			call := routing.Call{Shard: number, Idempotent: true, Read: true}
			return a.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) error {
				found, err := t.FindTopicGroups(ctx, plan.restored.Name, plan.trashed.PartitionIDs)
				mu.Lock()
				defer mu.Unlock()
				all.WithOffsets, all.WithMembers = append(all.WithOffsets, found.WithOffsets...), append(all.WithMembers, found.WithMembers...)
				return err
			})
		})
	}
	err = eg.Wait()
	return all, err
}

// visibleGroups returns the sorted names that the caller may describe. Both shards of a move may have reported a group.
func (a *Topics) visibleGroups(ctx context.Context, names []string) []string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	return slices.DeleteFunc(names, func(name string) bool { return a.locator.IsHidden(ctx, access.Group(name)) })
}

func (a *Topics) groupsHaveMembers(ctx context.Context, topic string, names []string) error {
	visible := a.visibleGroups(ctx, names)
	if len(visible) == 0 {
		visible = []string{"groups that you may not describe"}
	}
	return reason.New(reason.GroupNotEmpty,
		"consumers of topic %s may have the offsets of another topic, and would skip restored records; first stop the members of: %s",
		topic, listFirst(visible))
}

func (a *Topics) describeSuccessor(ctx context.Context, plan *restorePlan) *streamhousev1.ReplacedTopic {
	t := plan.successor
	out := &streamhousev1.ReplacedTopic{
		Uuid: t.UUID[:], Partitions: int32(t.NumPartitions()), ExpiresMs: plan.command.GetReplace().GetExpiresMs(),
	}
	if offsets, known := a.countOffsets(ctx, plan.view, t); known {
		out.Offsets = &offsets
	}
	return out
}

// missingSubjects returns the subjects without which a renamed topic would reject writes. The subjects of the other
// strategies depend on the records.
func missingSubjects(plan *restorePlan) (missing []string) {
	v, validates := plan.restored.SchemaValidation()
	if !validates || !plan.renames() {
		return nil
	}
	for suffix, strategy := range map[string]fsm.SubjectStrategy{"-key": v.Key, "-value": v.Value} {
		subject := schemas.Subject{Context: v.Context, Name: plan.restored.Name + suffix}
		if _, ok := plan.view.Schemas().Latest(subject, false); !ok && strategy == fsm.TopicNameStrategy {
			missing = append(missing, subject.String())
		}
	}
	slices.Sort(missing)
	return missing
}
