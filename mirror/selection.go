package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/spelling"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// selection is a mirror and some of its topics, as one view has them.
type selection struct {
	view   *fsm.View
	mirror *fsm.Mirror
	topics []*fsm.Topic // sorted by name
}

func findMirror(view *fsm.View, name string) (*fsm.Mirror, error) {
	m, ok := view.Mirror(name)
	if !ok {
		return nil, reason.New(reason.MirrorNotFound, "mirror %.100q does not exist", name)
	}
	return m, nil
}

func selectAll(view *fsm.View, m *fsm.Mirror) selection {
	return selection{view, m, slices.Collect(view.MirrorTopics(m.Name))}
}

// selectTopics returns the topics of a mirror that match one of the patterns, or all of them if there is no pattern.
func selectTopics(view *fsm.View, name string, patterns []string) (selection, error) {
	m, err := findMirror(view, name)
	if err != nil {
		return selection{}, err
	}
	if err := fsm.CheckPatterns("topics", patterns); err != nil {
		return selection{}, err
	}
	all := selectAll(view, m)
	filter, err := fsm.NewNameFilter("topics", patterns)
	if err != nil || len(patterns) == 0 {
		return all, err
	}
	sel := all.where(func(t *fsm.Topic) bool { return filter.Match(t.Name) || filter.MatchTopic(t.Name) })
	if unused := unusedPatterns(patterns, sel.names()); len(unused) > 0 {
		return sel, reason.New(reason.TopicNotFound, "no topic of mirror %s matches %s", m.Name, explainPattern(unused[0]))
	}
	return sel, nil
}

// selectLatest is like selectTopics, for a view that has everything that was committed before the call.
func (c *Controller) selectLatest(ctx context.Context, name string, patterns []string) (selection, error) {
	if err := c.meta.Barrier(ctx); err != nil {
		return selection{}, err
	}
	view := c.meta.View()
	if err := view.CheckPreconditions(precondition.All(ctx)); err != nil { // The commands name the mirror by its id.
		return selection{}, err
	}
	return selectTopics(view, name, patterns)
}

// unusedPatterns returns the patterns that match none of the names.
func unusedPatterns(patterns, names []string) []string {
	return slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
		filter, err := fsm.NewNameFilter("topics", []string{pattern})
		return err == nil && slices.ContainsFunc(names, filter.Match)
	})
}

// noteTypos adds a notice for each plain name in the patterns of a spec that the source lacks, although it has a
// similar topic. It skips the patterns of the previous spec, which may be nil.
func noteTypos(n *source.Notices, spec, previous *metav1.MirrorSpec, listing *source.Metadata) {
	known, accepted := slices.Sorted(maps.Keys(listing.Topics)), slices.Concat(previous.GetTopics(), previous.GetExcludeTopics())
	for _, name := range unusedPatterns(slices.Concat(spec.GetTopics(), spec.GetExcludeTopics()), known) {
		if fsm.ValidateName(name) != nil || slices.Contains(accepted, name) {
			continue
		}
		if meant := spelling.Misspelled(name, known); len(meant) > 0 {
			n.Addf(noticeTypo, name, "the source has no such topic%s", spelling.Hint(meant[:min(len(meant), maxListed)]))
		}
	}
}

func explainPattern(pattern string) string {
	return fmt.Sprintf("%.300q; a pattern is a regular expression for a whole name, such as 'orders.*' or 'orders|payments'", pattern)
}

func (sel selection) where(keep func(*fsm.Topic) bool) selection {
	sel.topics = slices.DeleteFunc(slices.Clone(sel.topics), func(t *fsm.Topic) bool { return !keep(t) })
	return sel
}

func (sel selection) unpromoted() selection { return sel.where((*fsm.Topic).Mirrored) }

// has compares names, so it also finds a topic that a reset has replaced.
func (sel selection) has(name string) bool {
	_, found := slices.BinarySearchFunc(sel.topics, name, func(t *fsm.Topic, name string) int { return strings.Compare(t.Name, name) })
	return found
}

func (sel selection) names() []string {
	names := make([]string, len(sel.topics))
	for i, t := range sel.topics {
		names[i] = t.Name
	}
	return names
}

func (sel selection) partitions() (all []source.TopicPartition) {
	for _, t := range sel.topics {
		all = append(all, partitionsOf(t.Name, t.NumPartitions())...)
	}
	return all
}

func partitionsOf(topic string, count int) []source.TopicPartition {
	partitions := make([]source.TopicPartition, count)
	for i := range partitions {
		partitions[i] = source.TopicPartition{Topic: topic, Partition: int32(i)}
	}
	return partitions
}

// copiedEnds returns the offset after the last copied record of each partition.
func copiedEnds(view *fsm.View, t *fsm.Topic) []int64 {
	ends := make([]int64, t.NumPartitions())
	for i, id := range t.PartitionIDs {
		p, _ := view.Partition(id)
		ends[i] = view.MirroredEnd(p)
	}
	return ends
}
