package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// maxNamedGroups limits the groups that a notice names.
const maxNamedGroups = 5

// selectsTopic reports whether a mirror has a copy of a topic, or is going to create one.
func selectsTopic(view *fsm.View, m *fsm.Mirror, name string) bool {
	if t, exists := view.Topic(name); exists && t.Mirror != nil {
		return t.Mirror.GetMirror() == m.Name
	}
	return !m.Finished && m.Topics.MatchTopic(name) && !slices.Contains(m.DeletedTopics, name)
}

// maySelect is like fsm.View.MaySelectGroup, but a redrive group follows its queue. Without that group, a redrive after
// a failover would run the jobs of all covered letters again.
func maySelect(view *fsm.View, m *fsm.Mirror, name string, share bool) bool {
	queue := name
	if share {
		queue = strings.TrimSuffix(name, fsm.RedriveSuffix)
	}
	return (view.MaySelectGroup(m, name) || view.MaySelectGroup(m, queue)) && !m.Groups.Excludes(name) && !m.Groups.Excludes(queue)
}

// selectByTopic removes the groups that have no offset in a topic of the mirror. It keeps those whose offsets are
// unknown, and those that the mirror has copied before, which follow the deletion of their offsets.
func (r *round) selectByTopic(view *fsm.View, m *fsm.Mirror, groups map[string]*sourceGroup) {
	for name, g := range groups {
		if g.groupType == typeShare { // A queue has no owner, so each mirror copies only its progress in its own topics.
			maps.DeleteFunc(g.offsets, func(tp source.TopicPartition, _ group.Offset) bool {
				t, exists := view.Topic(tp.Topic)
				return exists && t.Mirror != nil && t.Mirror.GetMirror() != m.Name
			})
		}
		if g.offsets != nil && r.here(name).MirrorID != m.ID && len(g.selectedTopics(view, m)) == 0 {
			delete(groups, name)
		}
	}
}

// selectedTopics returns the topics of a mirror in which the group has offsets.
func (g *sourceGroup) selectedTopics(view *fsm.View, m *fsm.Mirror) []string {
	topics := make(map[string]bool)
	for tp := range g.offsets {
		topics[tp.Topic] = true
	}
	return slices.DeleteFunc(slices.Collect(maps.Keys(topics)), func(name string) bool { return !selectsTopic(view, m, name) })
}

// Unselected returns an incomplete notice for each unpromoted topic of a mirror in which groups have offsets that are
// neither copied nor excluded. It ignores the groups that the mirror's user may not read. The mirror need not exist.
func Unselected(ctx context.Context, view *fsm.View, client *source.Client, m *fsm.Mirror) (n source.Notices, err error) {
	if view.SelectsGroupsByTopic(m) || m.ExcludesAllGroups() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	groups, err := listGroups(ctx, client, func(name string, share bool) bool {
		if share && strings.HasSuffix(name, fsm.RedriveSuffix) { // The notice names its queue.
			return false
		}
		other, copied := view.GroupMirror(name)
		copied = copied && other.Name != m.Name && other.SourceClusterID == m.SourceClusterID && !other.Finished
		return !copied && !m.Groups.Match(name) && !m.Groups.Excludes(name)
	})
	if err != nil {
		return nil, err
	}
	fetchAllOffsets(ctx, client, groups)
	readers := make(map[string][]string)
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		g := groups[name]
		if g.err != nil && !errors.Is(g.err, kerr.GroupAuthorizationFailed) {
			return nil, fmt.Errorf("read the offsets of group %.255q: %w", name, g.err)
		}
		for _, topic := range g.selectedTopics(view, m) {
			if t, exists := view.Topic(topic); !exists || t.Mirrored() {
				readers[topic] = append(readers[topic], name)
			}
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(readers)) {
		names := readers[topic]
		list := fmt.Sprintf("%.255q", names[:min(len(names), maxNamedGroups)])
		if len(names) > maxNamedGroups {
			list += fmt.Sprintf(" and %d more", len(names)-maxNamedGroups)
		}
		n.Missingf("topic", topic, "the offsets of the groups %s are not copied; "+
			"select them with mirror alter --groups, or leave them out with --exclude-groups", list)
	}
	return n, nil
}
