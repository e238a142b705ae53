package controller

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/storedtime"
)

// topicTimes corrects times that belong to topics, by their UUIDs.
type topicTimes = storedtime.Corrector[[16]byte]

// expiredTopics returns the trashed topics whose undelete window has ended. A deletion through a node whose clock was
// ahead would otherwise keep its records past their deadline.
func expiredTopics(view *fsm.View, deletions *topicTimes, nowMs int64) (expired []*fsm.Topic) {
	for t := range view.Trash() {
		if deletions.Correct(t.UUID, t.Deletion.DeletedMs)+t.Deletion.WindowMs() <= nowMs {
			expired = append(expired, t)
		}
	}
	return expired
}

// expireTopics deletes trashed topics permanently. The command of a topic that has been restored in the meantime is
// rejected.
func (c *Controller) expireTopics(ctx context.Context, view *fsm.View, topics []*fsm.Topic, nowMs int64) {
	commands := make([]*metav1.Command, len(topics))
	for i, t := range topics {
		commands[i] = fsm.NewCommand(t.DeleteCommand(nowMs))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	failed := false
	for i, err := range metadata.ProposeAll(ctx, c.cfg.Metadata, view.FeatureLevel(), commands) {
		if t := topics[i]; err == nil {
			c.cfg.Logger.Info("deleted a topic permanently, because its undelete window has ended",
				"topic", t.Name, "topic_id", uuid.UUID(t.UUID).String())
		} else if _, rejected := errors.AsType[*fsm.Rejection](err); !rejected && !failed && !errors.Is(err, context.Canceled) {
			failed = true
			c.cfg.Logger.Warn("failed to empty the trash; retrying in the next round", "error", err)
		}
	}
}

// ExpiredOffsets estimates how many offsets retention would delete from a topic now, or right after its restore. It
// reads no page.
func ExpiredOffsets(view *fsm.View, t *fsm.Topic, now time.Time) (offsets int64) {
	config, waiting := t.EffectiveConfig(), findHolds(view)
	for g := range view.SuspendedShareGroups(t) {
		queue := groupconfig.ShareOf(view.GroupConfig(g.Name))
		for p := range view.PartitionsOf(t) {
			// After a restore, a queue that retains records retains all of those that it has not settled.
			if start, _ := g.SuspendedStart(p); start.Retains || queue.Waits() || queue.RetainBacklog {
				waiting[p.ID] = append(waiting[p.ID], hold{start, start.Offset})
			}
		}
	}
	for p := range view.PartitionsOf(t) {
		offsets += p.EmptyOffsets().CountMissing(p.LogStart, retentionStart(p, config, waiting, &partitionTimes{}, nil, now.UnixMilli()))
		if view.FeatureLevel() >= fsm.FeatureLevelSafeDefaults {
			offsets += waiting.expiring(p, config, &partitionTimes{}, nil, now.UnixMilli()).Count()
		}
	}
	return offsets
}
