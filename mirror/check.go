package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// compareTimeout limits a comparison if no deadline of a client does.
const compareTimeout = 20 * time.Second

// comparisonTimeout leaves a request the time for a response that says what is unknown.
func comparisonTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(time.Until(deadline)*2/3, roundTimeout)
	}
	return compareTimeout
}

// check returns the status of a mirror after a new comparison with its source.
func (c *Controller) check(ctx context.Context, sel selection, r *streamhousev1.GetMirrorRequest, readOnly bool) (*streamhousev1.GetMirrorResponse, error) {
	comparing, cancel := context.WithTimeout(ctx, comparisonTimeout(ctx))
	defer cancel()
	var (
		cmp    = comparer{c, selectAll(sel.view, sel.mirror), readOnly || !isActive(sel.mirror)}
		ends   map[source.TopicPartition]source.Offset
		strays map[string]int64
	)
	parts := []func(context.Context) findings{
		func(ctx context.Context) (f findings) {
			ends, f = cmp.ends(ctx, sel.where(hasComparableOffsets))
			return f
		},
		func(ctx context.Context) (f findings) {
			strays, f = cmp.afterPromotion(ctx)
			return f
		},
	}
	if !sel.mirror.Finished {
		parts = append(parts, cmp.topics, cmp.acls, cmp.groups, cmp.unselectedGroups, cmp.schemas)
	}
	found := gather(comparing, parts...)

	sel, err := selectTopics(c.meta.View(), r.GetName(), r.GetTopics()) // The comparison may have added topics.
	if err != nil {
		return nil, err
	}
	res := c.status(ctx, sel, &nodev1.GetMirrorStatusRequest{Request: r}, true)
	if found.groups != nil {
		res.Groups = found.groups
	}
	res.Notices = sortedNotices(withoutRepeats(slices.Concat(found.all(), res.GetNotices())))
	for _, t := range res.GetTopics() {
		t.StrayRecords = max(t.GetStrayRecords(), strays[t.GetName()])
		for _, p := range t.GetPartitions() {
			if end, ok := ends[source.TopicPartition{Topic: t.GetName(), Partition: p.GetPartition()}]; ok && end.Err == nil {
				p.SourceEndOffset = new(max(end.Offset, p.GetEndOffset()))
			}
		}
	}
	return res, nil
}

func withoutRepeats(n source.Notices) source.Notices {
	seen := make(map[[2]string]source.Notices)
	return slices.DeleteFunc(n, func(notice *streamhousev1.MirrorNotice) bool {
		key := [2]string{notice.GetKind(), notice.GetName()}
		if slices.ContainsFunc(seen[key], func(o *streamhousev1.MirrorNotice) bool { return proto.Equal(o, notice) }) {
			return true
		}
		seen[key] = append(seen[key], notice)
		return false
	})
}

// ends reads the source's high watermarks, without which the lag is unknown.
func (c comparer) ends(ctx context.Context, sel selection) (ends map[source.TopicPartition]source.Offset, f findings) {
	if len(sel.topics) == 0 {
		return nil, f
	}
	ends, err := c.sourceOffsets(ctx, sel, source.HighWatermark)
	if err != nil {
		f.unknown(ctx, noticeTopic, "end offsets", err)
	}
	for _, t := range sel.topics {
		for _, tp := range partitionsOf(t.Name, t.NumPartitions()) {
			if err := ends[tp].Err; err != nil {
				f.transient.Missingf(noticeTopic, t.Name, "failed to compare the end offsets: %v", err)
				break
			}
		}
	}
	return ends, f
}

// afterPromotion counts the stray records of the promoted topics. For a finished mirror, it also looks for selected topics
// that only the source has. A source that does not respond is no gap, because it is expected to shut down.
func (c comparer) afterPromotion(ctx context.Context) (strays map[string]int64, f findings) {
	m, promoted := c.all.mirror, c.all.where(func(t *fsm.Topic) bool { return !t.Mirrored() })
	if len(promoted.topics) == 0 {
		return nil, f
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	strays, err := c.countStrays(ctx, promoted)
	if err == nil && m.Finished {
		err = c.noteLeftBehind(ctx, &f.notices)
	}
	if err != nil {
		f.notices.Addf(noticeTopic, "", straysUnknown)
	}
	return strays, f
}

// noteLeftBehind adds a notice for each selected topic of which a finished mirror has no copy. The deletion of the last
// unpromoted topic finishes a mirror without a comparison, so a name can also still be taken by another topic.
func (c comparer) noteLeftBehind(ctx context.Context, n *source.Notices) error {
	m := c.all.mirror
	client, listing, err := c.listSource(ctx, m)
	if err != nil {
		return err
	}
	note := n.Missingf
	if hasAcceptedGaps(c.all) {
		note = n.Addf
	}
	const advice = "a promoted mirror no longer copies it; save its records before you delete the mirror"
	var contested []string
	for _, name := range slices.Sorted(maps.Keys(listing.Topics)) {
		switch t, exists := c.all.view.Topic(name); {
		case !selects(m, listing.Topics[name]) || slices.Contains(m.DeletedTopics, name):
		case !exists:
			note(noticeTopic, name, "exists only at the source, and "+advice)
		case t.Mirror == nil:
			contested = append(contested, name)
		}
	}
	if slices.ContainsFunc(c.all.topics, hasReportedGaps) { // Such a promotion has named them.
		note = n.Addf
	}
	origins, err := client.Origins(ctx, contested...)
	for _, name := range contested {
		if t, _ := c.all.view.Topic(name); err == nil && origins[name] != t.UUID {
			note(noticeTopic, name, "the topic here is no copy of the source's, and "+advice)
		}
	}
	return err
}
