package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/acls"
	"github.com/streamhouse/streamhouse/mirror/groups"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// comparer compares what a mirror selects at the source with what exists and works here. A check, a verification and a
// planned promotion all use it. It works on any node.
//
// Each part first copies what the mirror would copy in its next round anyway, so that a correction at the source counts
// immediately. What remains missing, or cannot be compared, gets a notice that is marked as incomplete.
type comparer struct {
	*Controller
	all selection
	// dryRun copies no topics or ACLs.
	dryRun bool
}

// findings is the result of a comparison.
type findings struct {
	notices source.Notices
	// transient holds the incomplete notices that may disappear without an operator.
	transient source.Notices
	groups    []*streamhousev1.MirrorGroup
	// reached means that the source has listed its topics.
	reached bool
}

func (f findings) all() source.Notices { return slices.Concat(f.notices, f.transient) }

// unknown records that a part could not be compared.
func (f *findings) unknown(ctx context.Context, kind, noun string, err error) {
	to := &f.notices
	if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) {
		to = &f.transient
	}
	to.Missingf(kind, "", "failed to compare the %s: %v", noun, err)
}

// gather runs the parts of a comparison concurrently.
func gather(ctx context.Context, parts ...func(context.Context) findings) (sum findings) {
	results := make([]findings, len(parts))
	var wg sync.WaitGroup
	for i, part := range parts {
		wg.Go(func() { results[i] = part(ctx) })
	}
	wg.Wait()
	for _, f := range results {
		sum.notices, sum.transient = append(sum.notices, f.notices...), append(sum.transient, f.transient...)
		sum.groups, sum.reached = append(sum.groups, f.groups...), sum.reached || f.reached
	}
	return sum
}

func (c comparer) topics(ctx context.Context) (f findings) {
	m := c.all.mirror
	client, listing, err := c.listSource(ctx, m)
	var plan *topicPlan
	if err == nil {
		plan, err = planTopics(ctx, client, c.all.view, m, listing)
	}
	if err == nil && !c.dryRun {
		err = c.executePlan(ctx, m, plan)
	}
	if err != nil {
		f.transient.Missingf(noticeTopic, "", "failed to compare the topics: %v", err)
		return f
	}
	c.noteLimits(ctx, plan)
	f.notices, f.reached = plan.report(m).notices, true
	for name, change := range plan.changes {
		switch t, exists := c.all.view.Topic(name); {
		case plan.failed[name] != nil:
		case !exists:
			f.transient.Missingf(noticeTopic, name, "is new at the source, and has not been copied yet")
		case int(change.GetSyncTopic().GetPartitions()) > t.NumPartitions():
			f.transient.Missingf(noticeTopic, name, "has new partitions at the source, which have not been copied yet")
		case c.dryRun:
			f.transient.Degradedf(noticeConfig, name, "has changed at the source, and the change has not been copied yet")
		}
	}
	for _, t := range c.all.unpromoted().topics {
		if _, listed := listing.Topics[t.Name]; !listed {
			f.transient.Missingf(noticeTopic, t.Name, "cannot be compared, because the source has deleted it or hides it from the mirror's user")
		}
	}
	if err := c.noteHidden(ctx, client, listing, &f.notices); err != nil {
		f.transient.Missingf(noticeTopic, "", "failed to compare the topics: %v", err)
	}
	return f
}

// noteHidden adds a notice for each topic that a pattern names, and that the mirror's user may not describe. A listing omits
// such a topic without an error.
func (c comparer) noteHidden(ctx context.Context, client *source.Client, listing *source.Metadata, n *source.Notices) error {
	m := c.all.mirror
	names := slices.DeleteFunc(unusedPatterns(m.Spec.GetTopics(), slices.Collect(maps.Keys(listing.Topics))), func(name string) bool {
		return fsm.ValidateName(name) != nil || !m.Topics.MatchTopic(name) || c.all.has(name) || slices.Contains(m.DeletedTopics, name)
	})
	if len(names) == 0 {
		return nil
	}
	named, err := client.Metadata(ctx, names...)
	for _, name := range names {
		if err == nil && errors.Is(named.Topics[name].Err, kerr.TopicAuthorizationFailed) {
			n.Missingf(noticeTopic, name, "the source hides it from the mirror's user; grant that user access, or remove the name from the mirror's topics")
		}
	}
	return err
}

func (c comparer) acls(ctx context.Context) (f findings) {
	m := c.all.mirror
	if !m.Spec.GetAcls() {
		return f
	}
	var res acls.Result
	client, err := c.cfg.Sources.Get(m)
	switch {
	case err != nil:
	case c.dryRun:
		res, err = acls.Plan(ctx, client, c.all.view, m)
	default:
		res, err = c.syncACLs(ctx, client, m)
	}
	if f.notices = res.Notices; errors.Is(err, acls.ErrNoAuthorizer) {
		f.notices.Degradedf(noticeACL, "", "%v", err)
	} else if err != nil {
		f.unknown(ctx, noticeACL, partACLs.noun, err)
	}
	return f
}

func (c comparer) groups(ctx context.Context) (f findings) {
	var status groups.Status
	client, err := c.cfg.Sources.Get(c.all.mirror)
	if err == nil {
		status, err = groups.List(ctx, c.all.view, c.cfg.Router, client, c.all.mirror)
	}
	if err != nil { // An election on either side is the usual cause.
		f.transient.Missingf(noticeGroup, "", "failed to compare the consumer groups: %v", err)
	}
	f.groups = status.Groups
	following := map[string]bool{"": true} // A later round may copy the offsets of these groups.
	for _, g := range status.Groups {
		following[g.GetName()] = g.GetState() != groups.StateTakenOver
	}
	for _, n := range status.Notices {
		if n.GetIncomplete() && following[n.GetName()] {
			f.transient = append(f.transient, n)
		} else {
			f.notices = append(f.notices, n)
		}
	}
	return f
}

// unselectedGroups finds the groups that would lose their offsets because the mirror does not select them.
func (c comparer) unselectedGroups(ctx context.Context) (f findings) {
	client, err := c.cfg.Sources.Get(c.all.mirror)
	if err == nil {
		f.notices, err = groups.Unselected(ctx, c.all.view, client, c.all.mirror)
	}
	if err != nil {
		f.transient.Missingf(noticeTopic, "", "failed to find the consumer groups of the topics: %v", err)
	}
	return f
}

// schemas has the metadata leader import the registry, because only the leader has a cache of it.
func (c comparer) schemas(ctx context.Context) (f findings) {
	m := c.all.mirror
	if m.Spec.GetRegistry() == "" {
		return f
	}
	if err := c.requestSchemas(ctx); err != nil {
		f.transient.Missingf(noticeSchema, "", "failed to compare the schemas: %v", err)
	}
	if ctx.Err() != nil {
		return f
	}
	res := c.leaderStatus(ctx, c.all, &nodev1.GetMirrorStatusRequest{Request: &streamhousev1.GetMirrorRequest{Name: m.Name}})
	f.notices = slices.DeleteFunc(res.GetNotices(), func(n *streamhousev1.MirrorNotice) bool { return n.GetKind() != noticeSchema })
	return f
}

// gaps returns the notices that are marked as incomplete.
func gaps(n source.Notices) source.Notices {
	return slices.DeleteFunc(slices.Clone(n), func(n *streamhousev1.MirrorNotice) bool { return !n.GetIncomplete() })
}

// losses returns the gaps that stop a promotion, because it would lose something.
func losses(n source.Notices) source.Notices {
	return slices.DeleteFunc(gaps(n), (*streamhousev1.MirrorNotice).GetLossless)
}

// gapsOf returns the gaps that concern a promotion of some topics. Until the last promotion, those are the gaps in
// what stops following the source: the configs of these topics, and the ACLs.
func gapsOf(members selection, n source.Notices) source.Notices {
	if members.coversAllUnpromoted() {
		return gaps(n)
	}
	return slices.DeleteFunc(gaps(n), func(n *streamhousev1.MirrorNotice) bool {
		aboutTopics := n.GetKind() == noticeTopic || n.GetKind() == noticeConfig
		return n.GetKind() != noticeACL && (!aboutTopics || n.GetName() != "" && !members.has(n.GetName()))
	})
}

// gapsText describes gaps in one line, which may be truncated.
func gapsText(n source.Notices) string {
	items := make([]string, len(n))
	for i, notice := range n {
		items[i] = strings.TrimSpace(notice.GetKind()+" "+notice.GetName()) + ": " + notice.GetMessage()
	}
	slices.Sort(items)
	return listOf(items, "; ")
}

// errIncomplete comes first in a message, because the list of gaps may be truncated.
var errIncomplete = errors.New("the copy is incomplete; close the gaps that mirror status --check lists, or promote with --accept-incomplete")

func incompleteError(n source.Notices) error { return fmt.Errorf("%w: %s", errIncomplete, gapsText(n)) }
