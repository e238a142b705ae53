package queue

import (
	"context"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

var fromLogStart = map[string]string{groupconfig.AutoOffsetReset: "earliest"}

// addRecreatedTopics makes a queue consume the new topics that have the names of its deleted ones, from their first
// records. It covers the topics that the caller may read, and returns the queue as it is afterward.
//
// A failure must not keep the caller from the other topics. The queue then still reports the topic as deleted, and the next
// request retries.
func (s *Service) addRecreatedTopics(ctx context.Context, view *fsm.View, g *fsm.ShareGroup) (*fsm.View, *fsm.ShareGroup) {
	if len(g.DeletedTopics) == 0 {
		return view, g
	}
	var names []string
	recreated, _ := missingTopics(view, g.Name, g.DeletedTopics)
	for _, t := range recreated {
		if s.auth.Allows(ctx, access.Read, access.Topic(t.Name)) {
			names = append(names, t.Name)
		}
	}
	if _, hasLeader := s.meta.Leader(); len(names) == 0 || !hasLeader {
		return view, g
	}
	// The key differs from all those of subscribeMember, because a queue's name is not empty.
	_, err, _ := s.subscribing.Do("\xff"+g.Name+"\xff"+strings.Join(names, "\xff"), func() (any, error) { return nil, s.resubscribe(ctx, g.Name, names) })
	if err != nil {
		s.log.DebugContext(ctx, "failed to add recreated topics to a queue; retrying at the next request for records", "queue", g.Name, "error", err)
	}
	latest := s.meta.View()
	if changed, ok := latest.ShareGroup(g.Name); ok {
		return latest, changed
	}
	return view, g
}

// resubscribe differs from addTopics in that it neither creates a queue nor adds a topic that an operator has removed.
func (s *Service) resubscribe(ctx context.Context, name string, topics []string) error {
	ctx, cancel := context.WithTimeout(ctx, firstLockTimeout)
	defer cancel()
	if err := s.meta.Barrier(ctx); err != nil {
		return err
	}
	view := s.meta.View()
	g, exists := view.ShareGroup(name)
	if !exists {
		return nil
	}
	missing, _ := missingTopics(view, name, slices.DeleteFunc(topics, func(topic string) bool { return !slices.Contains(g.DeletedTopics, topic) }))
	offsets, err := s.StartOffsets(ctx, fromLogStart, missing...)
	if err != nil || len(offsets) == 0 {
		return err
	}
	return s.Change(ctx, view, &metav1.ChangeShareGroup{Group: name, Subscribe: offsets})
}

// memberStartOffsets returns where a Kafka member starts a topic. A recreated one starts at its first records, except in a
// group with Kafka's defaults, which starts as on Kafka and counts what it skips.
func (s *Service) memberStartOffsets(ctx context.Context, view *fsm.View, name string, t *fsm.Topic) ([]*metav1.ShareOffset, error) {
	config := view.GroupConfig(name)
	if g, exists := view.ShareGroup(name); !exists || !slices.Contains(g.DeletedTopics, t.Name) {
		return s.StartOffsets(ctx, config, t)
	}
	if cfg := groupconfig.ShareOf(config); !cfg.Plain() {
		return s.StartOffsets(ctx, fromLogStart, t)
	}
	offsets, err := s.StartOffsets(ctx, config, t)
	for _, o := range offsets {
		if p, ok := view.Partition(o.GetPartitionId()); ok && o.GetOffset() > p.LogStart && view.FeatureLevel() >= fsm.FeatureLevelQueueAccounting {
			o.Drops = fsm.ShareDrops{Skipped: p.CountOffsets(p.LogStart, o.GetOffset()), LastMs: clustertime.Now().UnixMilli()}.Proto()
		}
	}
	return offsets, err
}
