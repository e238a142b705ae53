package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/google/uuid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// topicPlan says how to make a mirror's topics, partition counts and configs equal to those of its source.
type topicPlan struct {
	// selected names the source's topics that the mirror selects, except for the copies of this cluster's topics.
	selected []string
	// The maps are keyed by the name of a topic.
	changes map[string]*metav1.ChangeMirror
	failed  map[string]error
	// configs holds the configs that the unpromoted copies have after the changes.
	configs map[string]map[string]string
	// deleteRetentionMs holds the source's value for each compacted topic.
	deleteRetentionMs map[string]int64
	notices           source.Notices
}

// selects reports whether a mirror's patterns select a topic of its source. Only its exact name selects a vendor's topic.
func selects(m *fsm.Mirror, theirs source.Topic) bool {
	named := func(pattern string) bool { return pattern == theirs.Name || pattern == regexp.QuoteMeta(theirs.Name) }
	return m.Topics.MatchTopic(theirs.Name) &&
		(!theirs.Internal || source.IsVendorTopic(theirs.Name) && slices.ContainsFunc(m.Spec.GetTopics(), named))
}

// planTopics compares a view with a listing of the source's topics. It ignores the topics that are not listed.
func planTopics(ctx context.Context, client *source.Client, view *fsm.View, m *fsm.Mirror, listing *source.Metadata) (*topicPlan, error) {
	plan := &topicPlan{
		changes: make(map[string]*metav1.ChangeMirror), failed: make(map[string]error),
		configs: make(map[string]map[string]string), deleteRetentionMs: make(map[string]int64),
	}
	var wanted, contested []string
	for _, name := range slices.Sorted(maps.Keys(listing.Topics)) {
		theirs := listing.Topics[name]
		t, exists := view.Topic(name)
		own := belongsTo(t, m)
		if !selects(m, theirs) && (!own || !t.Mirrored()) {
			if source.IsVendorTopic(name) && m.Topics.MatchTopic(name) && !own {
				plan.notices.Addf(noticeTopic, name, "not copied, because it is internal to the source; to copy it, select it by its exact name")
			}
			continue
		}
		if plan.selected = append(plan.selected, name); own && t.Mirrored() {
			plan.configs[name] = t.Config
		}
		switch {
		case !own && slices.Contains(m.DeletedTopics, name):
			plan.notices.Addf(noticeTopic, name, "not copied, because its copy was deleted here")
		case !exists && view.ForeignLetters(m, name): // The topic of its jobs has a notice.
		case exists && !own, own && (theirs.Replaces(t) || t.Mirrored() && orphanCause(t, theirs) == causeRecreated):
			contested = append(contested, name)
		case own && (!view.Copying(t) || orphanCause(t, theirs) != ""):
		case theirs.Err != nil:
			plan.failed[name] = theirs.Err
		default:
			wanted = append(wanted, name)
		}
	}
	origins, err := client.Origins(ctx, contested...)
	if err != nil {
		return nil, err
	}
	for _, name := range contested {
		plan.addContested(view, m, listing.Topics[name], origins[name])
	}
	configs, err := client.Configs(ctx, wanted...)
	if err != nil {
		return nil, err
	}
	for _, name := range wanted {
		if err := plan.addTopic(view, m, listing.Topics[name], configs[name]); err != nil {
			plan.failed[name] = err
		}
	}
	return plan, nil
}

// addContested handles a topic of the source whose name belongs here to something other than the mirror's copy of it. If the
// source's topic is a copy itself, origin is the ID of its original.
func (p *topicPlan) addContested(view *fsm.View, m *fsm.Mirror, theirs source.Topic, origin [16]byte) {
	t, _ := view.Topic(theirs.Name)
	switch other, copied := view.Mirror(t.Mirror.GetMirror()); {
	case origin == t.UUID: // The source mirrors this cluster too.
		p.selected = slices.DeleteFunc(p.selected, func(name string) bool { return name == t.Name })
	case belongsTo(t, m):
		p.notices.Missingf(noticeTopic, t.Name, "%s, and the records of the new topic are not copied", causeRecreated)
	case copied && other.SourceClusterID == m.SourceClusterID && orphanCause(t, theirs) == "":
		p.notices.Addf(noticeTopic, t.Name, "not copied, because mirror %s has a copy of it", other.Name)
	default:
		p.failed[t.Name] = reason.New(reason.TopicExists, "another topic with this name already exists here; exclude the name if the source's topic is not needed")
	}
}

// belongsTo reports whether a mirror has created a topic, which may be nil.
func belongsTo(t *fsm.Topic, m *fsm.Mirror) bool { return t != nil && t.Mirror.GetMirror() == m.Name }

func (p *topicPlan) addTopic(view *fsm.View, m *fsm.Mirror, theirs source.Topic, theirConfig source.Config) error {
	if err := fsm.ValidateName(theirs.Name); err != nil {
		return err
	}
	t, exists := view.Topic(theirs.Name)
	config, err := translateConfigs(theirs.Name, theirConfig, &p.notices)
	if c, compacted := (&fsm.Topic{Config: config}).CompactionConfig(); compacted {
		if p.deleteRetentionMs[theirs.Name] = c.DeleteRetentionMs; c.DeleteRetentionMs < minStaleMs(m) {
			p.notices.Addf(noticeConfig, theirs.Name, "%s is only %d, so the source may remove a tombstone before it is copied; raise it to at least %d there",
				fsm.ConfigDeleteRetention, c.DeleteRetentionMs, minStaleMs(m))
		}
	}
	switch {
	case err != nil && !exists:
		return err
	case err != nil:
		config = t.Config // New partitions are still copied.
	case !exists:
		p.changes[theirs.Name] = addTopicChange(m, theirs, config)
	case m.Spec.GetKeep():
		keepRecords(t, config, &p.notices)
	}
	p.configs[theirs.Name] = config
	if exists && (len(theirs.Partitions) > t.NumPartitions() || !maps.Equal(config, t.Config)) {
		change := newChange(m, t)
		change.Change = &metav1.ChangeMirror_SyncTopic_{SyncTopic: &metav1.ChangeMirror_SyncTopic{Partitions: uint32(len(theirs.Partitions)), Config: config}}
		p.changes[t.Name] = change
	}
	return err
}

// addTopicChange creates the copy of a topic, in place of an earlier copy if one is given.
func addTopicChange(m *fsm.Mirror, theirs source.Topic, config map[string]string, replaced ...*fsm.Topic) *metav1.ChangeMirror {
	id := uuid.New()
	add := &metav1.ChangeMirror_AddTopic{Name: theirs.Name, Uuid: id[:], Partitions: uint32(len(theirs.Partitions)), Config: config}
	if theirs.ID != [16]byte{} {
		add.SourceTopicId = theirs.ID[:]
	}
	change := newChange(m, replaced...)
	change.Change = &metav1.ChangeMirror_AddTopic_{AddTopic: add}
	return change
}

// executePlan proposes the plan's changes, and adds the rejected ones to its failures.
func (c *Controller) executePlan(ctx context.Context, m *fsm.Mirror, plan *topicPlan) error {
	names := slices.Sorted(maps.Keys(plan.changes))
	changes := make([]*metav1.ChangeMirror, len(names))
	for i, name := range names {
		changes[i] = plan.changes[name]
	}
	errs := c.proposeEach(ctx, changes)
	if cmp.Or(errs...) == nil {
		return nil
	}
	if err := c.meta.Barrier(ctx); err != nil {
		return err
	}
	for i, err := range errs {
		t, _ := c.meta.View().Topic(names[i])
		switch rejection, rejected := errors.AsType[*fsm.Rejection](err); {
		case err == nil:
		case !rejected:
			return err
		case rejection.Reason == reason.WrongMirrorState: // The topic was paused or stopped in the meantime.
		case rejection.Reason == reason.TopicExists && belongsTo(t, m): // A request and the supervisor have both discovered it.
		default:
			plan.failed[names[i]] = err
		}
	}
	return nil
}

// listSource lists all topics of a mirror's source.
func (c *Controller) listSource(ctx context.Context, m *fsm.Mirror) (*source.Client, *source.Metadata, error) {
	client, err := c.cfg.Sources.Get(m)
	if err != nil {
		return nil, nil, err
	}
	listing, err := client.Metadata(ctx)
	return client, listing, err
}

// syncTopics copies the listed topics, with their partition counts and configs.
func (c *Controller) syncTopics(ctx context.Context, client *source.Client, m *fsm.Mirror, listing *source.Metadata) (*topicPlan, error) {
	plan, err := planTopics(ctx, client, c.meta.View(), m, listing)
	if err != nil {
		return nil, err
	}
	return plan, c.executePlan(ctx, m, plan)
}

// report describes everything that the plan does not copy.
func (p *topicPlan) report(m *fsm.Mirror) report {
	r := report{notices: slices.Clone(p.notices)}
	for _, pattern := range unusedPatterns(m.Spec.GetTopics(), p.selected) {
		r.notices.Addf(noticeTopic, "", "no topic that the mirror can see at the source matches %s", explainPattern(pattern))
	}
	for name, err := range p.failed {
		r.notices.Missingf(noticeTopic, name, "cannot copy the topic or its configs: %v", err)
	}
	if len(p.failed) > 0 {
		r.err = fmt.Errorf("%d of %d topics have errors", len(p.failed), len(p.selected))
	}
	return r
}

// discover copies new topics and changed configs, and stops orphaned topics.
func (s *supervisor) discover(ctx context.Context, all selection) time.Duration {
	if !isActive(all.mirror) {
		clear(s.suspects)
		return retryInterval
	}
	client, err := s.cfg.Sources.Get(all.mirror)
	var listing *source.Metadata
	if err == nil {
		listing, err = client.Metadata(ctx)
		s.stopOrphans(ctx, client, all, listing, err)
	}
	var plan *topicPlan
	if err == nil {
		plan, err = s.syncTopics(ctx, client, all.mirror, listing)
	}
	if err != nil {
		s.setReport(ctx, partTopics, report{err: err})
		return retryInterval
	}
	s.noteLimits(ctx, plan)
	s.mu.Lock()
	maps.Copy(s.deleteRetentionMs, plan.deleteRetentionMs) // A plan omits the topics that are paused.
	maps.DeleteFunc(s.deleteRetentionMs, func(name string, _ int64) bool { return plan.configs[name] == nil })
	s.mu.Unlock()
	s.setReport(ctx, partTopics, plan.report(all.mirror))
	if len(s.suspects) > 0 {
		return retryInterval
	}
	return syncInterval
}
