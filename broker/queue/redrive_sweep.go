package queue

import (
	"context"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
)

// SweepRedrives deletes the helper queues of deleted queues, once the letters that they have covered are gone. Until then, a
// new queue of the same name needs the helper, or it would redrive those letters again. The next call continues after a
// failure or a timeout.
func (s *Service) SweepRedrives(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, routing.QueueReportTimeout)
	defer cancel()
	if s.meta.Barrier(ctx) != nil {
		return
	}
	view := s.meta.View()
	for g := range view.ShareGroups("") {
		if !isOrphan(view, g) || ctx.Err() != nil || s.coversLetters(ctx, view, g) {
			continue
		}
		if err := s.Change(ctx, view, &metav1.ChangeShareGroup{Group: g.Name, Delete: true}); err != nil {
			s.log.WarnContext(ctx, "failed to delete the redrive progress of a deleted queue; retrying at the next deletion", "queue", g.Name, "error", err)
			return
		}
	}
}

// evictOrphan deletes the helper of a deleted queue, and reports whether it has. At worst, a new queue of that name
// then repeats a redrive, whereas a queue without a helper cannot redrive at all, and stops the erasure of letters.
func (s *Service) evictOrphan(ctx context.Context) bool {
	if s.meta.Barrier(ctx) != nil {
		return false
	}
	view := s.meta.View()
	for g := range view.ShareGroups("") {
		if isOrphan(view, g) {
			return s.Change(ctx, view, &metav1.ChangeShareGroup{Group: g.Name, Delete: true}) == nil
		}
	}
	return false
}

// isOrphan reports whether a share group is the helper of a deleted queue.
func isOrphan(view *fsm.View, g *fsm.ShareGroup) bool {
	queue, isHelper := strings.CutSuffix(g.Name, fsm.RedriveSuffix)
	_, exists := view.ShareGroup(queue)
	return isHelper && !exists
}

// coversLetters reports whether a helper queue may have settled a record that still exists. The saved offsets lag, so the
// leaders must confirm that it has not.
func (s *Service) coversLetters(ctx context.Context, view *fsm.View, helper *fsm.ShareGroup) bool {
	for _, t := range view.ShareTopics(helper) {
		partitions := slices.Collect(locate.PartitionsOf(view, t.PartitionIDs))
		for _, p := range partitions {
			if saved, _ := helper.Start(p); saved.Offset > p.LogStart {
				return true
			}
		}
		for i, report := range s.router.QueuePartitions(ctx, view, keysOfTopic(helper.Name, t)) {
			if report.GetUnavailable() || hasSettled(report, partitions[i].LogStart) {
				return true
			}
		}
	}
	return false
}

func hasSettled(p *streamhousev1.QueuePartition, from int64) bool {
	return unsettledOf(p) < p.GetEndOffset()-from
}
