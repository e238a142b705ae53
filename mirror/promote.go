package mirror

import (
	"context"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/groups"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// The default and the limits of a promotion's timeout.
const (
	defaultPromoteTimeout = time.Minute
	minPromoteTimeout     = 10 * time.Second
	maxPromoteTimeout     = time.Hour
)

// PromotionGap is the number of offsets that a forced promotion skips after the source's last known end. It also covers
// the offset gap of a recovery of the source that the mirror has not seen.
const PromotionGap = 2 * fsm.OffsetGap

// probeTimeout limits the wait for the source in a request that must also work without it.
const probeTimeout = 2 * time.Second

// Promote serves PromoteMirror. It succeeds for topics that are promoted already, so that a client can repeat it.
func (c *Controller) Promote(ctx context.Context, r *streamhousev1.PromoteMirrorRequest) (*streamhousev1.PromoteMirrorResponse, error) {
	timeoutMs, err := durationField("timeout_ms", r.GetTimeoutMs(), defaultPromoteTimeout, minPromoteTimeout, maxPromoteTimeout)
	if err != nil {
		return nil, err
	}
	var n source.Notices
	if !r.GetForce() && !r.GetDryRun() {
		c.discoverNow(ctx, r.GetName(), &n)
	}
	sel, err := c.selectLatest(ctx, r.GetName(), r.GetTopics())
	if err != nil {
		return nil, err
	}
	if len(sel.topics) == 0 {
		return nil, reason.New(reason.WrongMirrorState, "mirror %s has no topics to promote", sel.mirror.Name)
	}
	pending := sel.unpromoted()
	change := newChange(sel.mirror, pending.topics...)
	switch {
	case r.GetForce():
		status := c.leaderStatus(ctx, pending, &nodev1.GetMirrorStatusRequest{
			Request: &streamhousev1.GetMirrorRequest{Name: pending.mirror.Name, IncludePartitions: true},
		})
		noteKnownGaps(pending, status, &n)
		release := pending.coversAllUnpromoted() // It is final, and the groups of remaining topics still need their offsets copied.
		promote := &metav1.ChangeMirror_Promote{Force: true, ReleaseGroups: release}
		if sel.view.FeatureLevel() >= fsm.FeatureLevelSafeDefaults {
			promote.OffsetGap, promote.SourceEnds = PromotionGap, uncopiedEnds(sel.view, status)
			promote.Changelogs = findChangelogs(pending, status, &n)
		}
		change.Change = &metav1.ChangeMirror_Promote_{Promote: promote}
		switch {
		case !sel.view.CopiesGroups(sel.mirror):
		case !release:
			n.Addf(noticeGroup, "", "other topics remain, so the takeover of a consumer group still needs the source; force all topics if it is lost")
		default:
			n.Addf(noticeGroup, "", "all consumer groups are taken over with the offsets that were last copied, so they may repeat records")
		}
	case len(pending.topics) == 0: // This finishes a mirror whose last topics a recovery has promoted, or an alteration has removed.
		if !sel.mirror.Finished && !sel.mirror.Recovered && pending.coversAllUnpromoted() {
			if err := c.checkGaps(ctx, pending, r, &n); err != nil {
				return nil, err
			}
		}
		change.Change = &metav1.ChangeMirror_Promote_{Promote: &metav1.ChangeMirror_Promote{}}
	default:
		begin := &metav1.ChangeMirror_BeginPromotion{AcceptIncomplete: r.GetAcceptIncomplete() && storesAcceptance(sel.view)}
		change.Change = &metav1.ChangeMirror_BeginPromotion_{BeginPromotion: begin}
		if err := sel.view.CheckMirrorChange(change); err != nil {
			return nil, err
		}
		if err := c.checkGaps(ctx, pending, r, &n); err != nil {
			return nil, err
		}
		change.TimeMs = clustertime.Now().UnixMilli()
		begin.DeadlineMs = change.GetTimeMs() + timeoutMs
	}
	if err := c.apply(ctx, r.GetDryRun(), change); err != nil {
		return nil, err
	}
	if change.GetBeginPromotion() != nil {
		c.previewPromotion(ctx, pending, &n)
	}
	return &streamhousev1.PromoteMirrorResponse{Topics: c.describeAffected(ctx, sel, true), Notices: sortedNotices(withoutRepeats(n))}, nil
}

// storesAcceptance reports whether an attempt can know if the operator has accepted an incomplete copy. If not, only the
// request rejects gaps, and the attempt records those that it finds.
func storesAcceptance(view *fsm.View) bool {
	return view.FeatureLevel() >= fsm.FeatureLevelMirrorChanges
}

// checkGaps rejects a planned promotion before it pauses any writes, if it would lose something and waiting cannot
// help. It adds all gaps to the notices. What it cannot compare quickly is left to the attempt. Without pending topics,
// no attempt follows, so every loss counts.
func (c *Controller) checkGaps(ctx context.Context, pending selection, r *streamhousev1.PromoteMirrorRequest, n *source.Notices) error {
	timeout, final := probeTimeout, len(pending.topics) == 0
	if final {
		timeout = comparisonTimeout(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmp := comparer{c, selectAll(pending.view, pending.mirror), r.GetDryRun() || !isActive(pending.mirror)}
	found := gather(ctx, cmp.topics, cmp.acls, cmp.groups, cmp.unselectedGroups, cmp.schemas)
	if final {
		found = findings{notices: found.all()}
	} else if !found.reached { // Every part has failed, and waiting may help all of them.
		return nil
	}
	if lasting := losses(gapsOf(pending, found.notices)); len(lasting) > 0 && !r.GetAcceptIncomplete() {
		return reason.New(reason.WrongMirrorState, "%v", incompleteError(lasting))
	}
	*n = append(*n, gapsOf(pending, found.all())...)
	return nil
}

// uncopiedEnds returns the source's last known ends of the partitions whose copies are behind, by partition id.
func uncopiedEnds(view *fsm.View, status *streamhousev1.GetMirrorResponse) map[uint64]int64 {
	ends := make(map[uint64]int64)
	for _, t := range status.GetTopics() {
		for _, p := range t.GetPartitions() {
			if id, ok := view.PartitionID(t.GetName(), p.GetPartition()); ok && p.GetSourceEndOffset() > p.GetEndOffset() {
				ends[id] = p.GetSourceEndOffset()
			}
		}
	}
	return ends
}

// findChangelogs returns the names of the topics that get no offset gap, and adds a notice for each.
func findChangelogs(pending selection, status *streamhousev1.GetMirrorResponse, n *source.Notices) []string {
	var groupNames []string
	for _, g := range status.GetGroups() {
		groupNames = append(groupNames, g.GetName())
	}
	names := pending.where(func(t *fsm.Topic) bool { return t.IsStreamsChangelog(true, groupNames) }).names()
	for _, name := range names {
		n.Addf(noticeTopic, name, "gets no offset gap, as Kafka Streams needs for a changelog; move any other consumer back to its copied end")
	}
	return names
}

// noteKnownGaps adds what is missing according to the metadata leader's status. It does not use the source.
func noteKnownGaps(pending selection, res *streamhousev1.GetMirrorResponse, n *source.Notices) {
	known := gaps(res.GetNotices())
	for _, g := range res.GetGroups() { // The list of notices may be truncated.
		named := func(n *streamhousev1.MirrorNotice) bool {
			return n.GetKind() == noticeGroup && n.GetName() == g.GetName()
		}
		if g.GetState() == groups.StatePending && !slices.ContainsFunc(known, named) {
			n.Missingf(noticeGroup, g.GetName(), "some of its offsets were never copied; check them before you start its consumers")
		}
	}
	for _, t := range pending.topics {
		if t.Mirror.GetFault() != fsm.FaultNone {
			n.Missingf(noticeTopic, t.Name, "its copy had stopped as %s: %s", pending.view.MirrorState(t), t.Mirror.GetMessage())
		}
	}
	if *n = append(*n, known...); res.GetMirror().GetSourceSeenMs() == 0 && len(pending.topics) > 0 {
		n.Missingf(noticeTopic, "", "the metadata leader has not reached the source, so it is unknown which topics and groups were never copied")
	}
}

// discoverNow adds the source's newest topics, which would never be copied if the promotion finished the mirror.
func (c *Controller) discoverNow(ctx context.Context, name string, n *source.Notices) {
	m, ok := c.meta.View().Mirror(name)
	if !ok || !isActive(m) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := c.addNewTopics(ctx, m); err != nil {
		n.Addf(noticeTopic, "", "failed to look for new topics: %v", err)
	}
}

func (c *Controller) addNewTopics(ctx context.Context, m *fsm.Mirror) (*topicPlan, error) {
	client, listing, err := c.listSource(ctx, m)
	if err != nil {
		return nil, err
	}
	for t := range c.meta.View().MirrorTopics(m.Name) {
		delete(listing.Topics, t.Name)
	}
	return c.syncTopics(ctx, client, m, listing)
}

// coversAllUnpromoted reports whether a promotion of the selected topics, which must be unpromoted, finishes the mirror.
func (sel selection) coversAllUnpromoted() bool {
	return len(sel.topics) == len(selectAll(sel.view, sel.mirror).unpromoted().topics)
}

// previewPromotion adds a notice for everything that delays a promotion or remains at the source.
func (c *Controller) previewPromotion(ctx context.Context, pending selection, n *source.Notices) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	ends, err := c.sourceOffsets(ctx, pending, source.HighWatermark)
	if err != nil {
		n.Addf(noticeTopic, "", "a promotion that is not forced waits for the source: %v", err)
		return
	}
	for topic, differences := range c.differences(ctx, pending, ends) {
		n.Addf(noticeTopic, topic, "the promotion waits, because %s", listOf(differences, "; "))
	}
	client, err := c.cfg.Sources.Get(pending.mirror)
	if err != nil {
		return
	}
	for _, g := range c.listGroups(ctx, client, pending.mirror, n).Groups {
		if g.GetSourceMembers() > 0 {
			n.Addf(noticeGroup, g.GetName(), "still has members at the source (%d), which will not see the records that are written here", g.GetSourceMembers())
		}
	}
}

func (c *Controller) listGroups(ctx context.Context, client *source.Client, m *fsm.Mirror, n *source.Notices) groups.Status {
	status, err := groups.List(ctx, c.meta.View(), c.cfg.Router, client, m)
	if *n = append(*n, status.Notices...); err != nil {
		n.Addf(noticeGroup, "", "failed to list the consumer groups: %v", err)
	}
	return status
}
