package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/acls"
	"github.com/streamhouse/streamhouse/mirror/schemaimport"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// alteration is a change of a mirror's spec.
type alteration struct {
	// all is the mirror before the change, with all of its topics, and dropped has the copies that it no longer selects.
	all, dropped selection
	next         *fsm.Mirror
	// added holds the topics that only the new spec selects.
	added   *topicPlan
	notices source.Notices
}

// Alter serves AlterMirror. It needs the source only for a change that can reach or select something new there.
func (c *Controller) Alter(ctx context.Context, r *streamhousev1.AlterMirrorRequest) (*streamhousev1.AlterMirrorResponse, error) {
	if len(r.GetFields()) == 0 && !r.GetAcceptRemovals() {
		return nil, reason.Invalid("fields", "must name a field of the spec")
	}
	all, err := c.selectLatest(ctx, r.GetName(), nil)
	if err != nil {
		return nil, err
	}
	a, err := newAlteration(all, r)
	if err != nil {
		return nil, err
	}
	change := a.change()
	if err := cmp.Or(all.view.CheckMirrorChange(change), a.check(r)); err != nil {
		return nil, err
	}
	if err := c.checkAlteration(ctx, a, r.GetAcceptRemovals() && r.GetDryRun()); err != nil {
		return nil, err
	}
	a.noteEffects()
	if !r.GetDryRun() {
		if err := c.propose(ctx, change); err != nil {
			return nil, err
		}
		if err := c.executePlan(ctx, a.next, a.added); err != nil {
			a.notices.Addf(noticeTopic, "", "failed to create some topics; the mirror retries: %v", err)
		}
		if a.widensTopics() || a.widensGroups() {
			c.claimGroups(ctx, a.next, &a.notices)
		}
		if r.GetAcceptRemovals() {
			if err := c.acceptRemovals(ctx, a.next); err != nil {
				return nil, fmt.Errorf("make the removals, after any change of the spec was applied: %w", err)
			}
		}
	}
	for name, err := range a.added.failed {
		a.notices.Missingf(noticeTopic, name, "cannot copy the topic or its configs: %v", err)
		delete(a.added.changes, name)
	}
	return &streamhousev1.AlterMirrorResponse{
		Mirror: new(observations).summarize(c.meta.View(), a.next), AddedTopics: slices.Sorted(maps.Keys(a.added.changes)),
		DeletedTopics: a.dropped.names(), Notices: sortedNotices(slices.Concat(a.notices, a.added.notices)),
	}, nil
}

func newAlteration(all selection, r *streamhousev1.AlterMirrorRequest) (*alteration, error) {
	spec, err := mergeSpec(all.mirror.Spec, r)
	if err != nil {
		return nil, err
	}
	compiled, err := fsm.NewMirror(all.mirror.Name, all.mirror.ID, spec)
	if err != nil {
		return nil, err
	}
	next := *all.mirror
	next.AdoptSpec(compiled)
	dropped := all.unpromoted().where(func(t *fsm.Topic) bool { return !next.Topics.MatchTopic(t.Name) })
	return &alteration{all: all, dropped: dropped, next: &next, added: &topicPlan{}}, nil
}

func (a *alteration) change() *metav1.ChangeMirror {
	change := newChange(a.all.mirror, a.dropped.topics...)
	change.Change = &metav1.ChangeMirror_Alter_{Alter: &metav1.ChangeMirror_Alter{Spec: a.next.Spec, Previous: a.all.mirror.Spec}}
	return change
}

// check rejects a change that loses data without the caller's consent, or that cannot take effect.
func (a *alteration) check(r *streamhousev1.AlterMirrorRequest) error {
	switch m := a.all.mirror; {
	case m.Finished && (a.widensTopics() || a.changesACLs() || a.changesRegistry() || r.GetAcceptRemovals()):
		return reason.New(reason.WrongMirrorState, "mirror %s is promoted, so it copies no more topics, ACLs or schemas; create another mirror", m.Name)
	case m.Paused && r.GetAcceptRemovals():
		return reason.New(reason.WrongMirrorState, "mirror %s is paused; resume it first", m.Name)
	case r.GetDeleteTopics():
	case len(a.dropped.topics) > 0:
		return reason.New(reason.WrongMirrorState, "the mirror would no longer select %s; promote them first, or delete their copies with --delete-topics",
			listOf(a.dropped.names(), ", "))
	case a.stopsKeeping():
		return reason.New(reason.WrongMirrorState, "without --keep, the mirror deletes the records, ACLs and schemas that the source has deleted; "+
			"accept that with --delete-topics")
	}
	return nil
}

func (a *alteration) specs() (before, after *metav1.MirrorSpec) {
	return a.all.mirror.Spec, a.next.Spec
}

func (a *alteration) stopsKeeping() bool {
	before, after := a.specs()
	return before.GetKeep() && !after.GetKeep() && !a.next.Finished
}

func (a *alteration) widensTopics() bool {
	before, after := a.specs()
	return !isSubset(after.GetTopics(), before.GetTopics()) || !isSubset(before.GetExcludeTopics(), after.GetExcludeTopics())
}

func (a *alteration) widensGroups() bool { return selectsMoreGroups(a.all.view, a.next, a.all.mirror) }

// selectsMoreGroups reports whether m may select a group that another mirror does not. It disregards their topics.
func selectsMoreGroups(view *fsm.View, m, other *fsm.Mirror) bool {
	return view.CopiesGroups(m) && (!isSubset(m.Spec.GetGroups(), other.Spec.GetGroups()) ||
		!isSubset(other.Spec.GetExcludeGroups(), m.Spec.GetExcludeGroups()) || view.SelectsGroupsByTopic(m) && !view.SelectsGroupsByTopic(other))
}

func isSubset(part, whole []string) bool {
	return !slices.ContainsFunc(part, func(s string) bool { return !slices.Contains(whole, s) })
}

// changesACLs reports whether the mirror may get ACLs that it did not copy before.
func (a *alteration) changesACLs() bool {
	before, after := a.specs()
	return after.GetAcls() && (!before.GetAcls() || after.GetClusterAcls() && !before.GetClusterAcls() ||
		after.GetMapCommonNames() != before.GetMapCommonNames() || !maps.Equal(after.GetPrincipals(), before.GetPrincipals()))
}

func (a *alteration) changesRegistry() bool {
	before, after := a.specs()
	return after.GetRegistry() != "" && after.GetRegistry() != before.GetRegistry()
}

// checkAlteration makes those checks of Create that the change calls for. With listHeld, the notices also say which removals
// are held back.
func (c *Controller) checkAlteration(ctx context.Context, a *alteration, listHeld bool) error {
	before, after := a.specs()
	newSecret := after.GetSecret() != before.GetSecret()
	if newSecret {
		if err := c.checkSecret(ctx, a.next, &a.notices); err != nil {
			return err
		}
	}
	reread := (newSecret || listHeld) && !a.next.Finished
	withACLs := a.changesACLs() || reread && after.GetAcls()
	if newSecret || !slices.Equal(after.GetSource(), before.GetSource()) || a.widensTopics() || a.widensGroups() || withACLs {
		if err := c.checkSource(ctx, a, withACLs); err != nil {
			return err
		}
	}
	if !a.changesRegistry() && (!reread || after.GetRegistry() == "") {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	res, err := c.previewSchemas(ctx, a.next)
	a.notices = append(a.notices, res.Notices...)
	return err
}

// checkSource fails unless the new spec leads to the same cluster, and can copy what it adds.
func (c *Controller) checkSource(ctx context.Context, a *alteration, withACLs bool) error {
	client, err := c.cfg.Sources.Dialer().Open(a.next.Spec)
	if err != nil {
		return err
	}
	defer client.Close()
	listing, err := connect(ctx, client)
	if err != nil {
		return err
	}
	switch id := a.next.SourceClusterID; {
	case listing.ClusterID != id:
		return source.Errorf("%w: its ID is %.100q; expected %q; another cluster needs a mirror of its own", source.ErrOtherCluster, listing.ClusterID, id)
	case id == "":
		a.notices.Addf(noticeTopic, "", "the source has no cluster ID, so nothing shows that it is the same cluster; compare the copies with streamhouse mirror verify")
	}
	noteTypos(&a.notices, a.next.Spec, a.all.mirror.Spec, listing)
	if a.widensTopics() {
		for _, pattern := range unusedPatterns(a.next.Spec.GetTopics(), slices.Collect(maps.Keys(listing.Topics))) {
			a.notices.Addf(noticeTopic, "", "no topic that the mirror can see at the source matches %s", explainPattern(pattern))
		}
		maps.DeleteFunc(listing.Topics, func(name string, _ source.Topic) bool { return a.all.mirror.Topics.MatchTopic(name) || a.all.has(name) })
		if a.added, err = c.planNewTopics(ctx, client, a.all.view, a.next, listing); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	if a.widensGroups() {
		var n source.Notices // They describe the groups under the old spec.
		if conflict := c.listGroups(ctx, client, a.next, &n).Conflict; conflict != nil {
			return groupConflict(conflict)
		}
	}
	if !withACLs {
		return nil
	}
	res, err := acls.Plan(ctx, client, a.all.view, a.next)
	a.notices = append(a.notices, res.Notices...)
	return err
}

// noteEffects describes what happens to the things that the mirror stops copying.
func (a *alteration) noteEffects() {
	before, after := a.specs()
	if a.stopsKeeping() {
		a.notices.Addf(noticeTopic, "", "the records that the source has already deleted are deleted here too")
	}
	if selectsMoreGroups(a.all.view, a.all.mirror, a.next) {
		a.notices.Addf(noticeGroup, "", "a group that is no longer selected keeps its last copied offsets, and can run here without waiting for the source")
	}
	if before.GetAcls() && !after.GetAcls() {
		a.notices.Addf("acl", "", "the copied ACLs remain, and no longer follow the source")
	}
	if before.GetRegistry() != "" && after.GetRegistry() == "" && !a.next.Finished {
		a.notices.Addf(noticeSchema, "", "the registry is writable again, so it may assign IDs that the source uses for other schemas")
	}
	if remaining := len(a.all.unpromoted().topics); remaining > 0 && remaining == len(a.dropped.topics) && remaining < len(a.all.topics) && len(a.added.changes) == 0 {
		a.notices.Addf(noticeTopic, "", "all remaining topics are promoted; to finish the mirror, run: streamhouse mirror promote %s", a.next.Name)
	}
}

// acceptRemovals copies the ACLs and the schemas once without holding anything back.
func (c *Controller) acceptRemovals(ctx context.Context, m *fsm.Mirror) error {
	if m.Spec.GetAcls() {
		client, err := c.cfg.Sources.Get(m)
		if err != nil {
			return err
		}
		meta := struct {
			locate.Metadata
			metadata.Proposer
		}{c.meta, c.cfg.Commands}
		if _, err := acls.AcceptRemovals(ctx, client, meta, m); err != nil {
			return err
		}
	}
	if m.Spec.GetRegistry() == "" {
		return nil
	}
	_, err := schemaimport.NewMirror(c.cfg.Sources.Dialer(), c.cfg.Registry, m).AcceptRemovals(ctx)
	return err
}

// mergeSpec returns a spec in which the fields that the request names have their new values. Turning the ACLs off
// also clears the fields that require them.
func mergeSpec(current *metav1.MirrorSpec, r *streamhousev1.AlterMirrorRequest) (*metav1.MirrorSpec, error) {
	merged := proto.CloneOf(publicSpec(current))
	if slices.Contains(r.GetFields(), "acls") && !r.GetSpec().GetAcls() {
		merged.ClusterAcls, merged.MapCommonNames, merged.Principals = false, false, nil
	}
	to, from := merged.ProtoReflect(), r.GetSpec().ProtoReflect()
	for _, name := range r.GetFields() {
		switch field := to.Descriptor().Fields().ByName(protoreflect.Name(name)); {
		case field == nil:
			return nil, reason.Invalid("fields", "the spec has no field %.64q", name)
		case from.Has(field):
			to.Set(field, from.Get(field))
		default:
			to.Clear(field)
		}
	}
	return parseSpec(merged, current)
}
