package admin

import (
	"context"
	"fmt"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror"
)

// Mirrors copies topics from other clusters. It authorizes and audits the requests, which package mirror carries out.
// Totals cover all topics, but a status names only the resources that the caller may describe.
type Mirrors struct{ *core }

// mirrorChange is a request that changes a mirror unless it is a dry run.
type mirrorChange interface {
	GetName() string
	GetDryRun() bool
}

// changeMirror authorizes, serves and audits a request.
func changeMirror[Request mirrorChange, Response any](ctx context.Context, a *Mirrors, r Request,
	serve func(context.Context, Request) (*Response, error), action string, details ...string,
) (*Response, error) {
	if err := a.auth.Authorize(auth.WithDryRun(ctx, r.GetDryRun()), access.Alter, access.Cluster); err != nil {
		return nil, err
	}
	if r.GetDryRun() {
		return serve(ctx, r)
	}
	change := fmt.Sprintf("%s mirror %.100q%s", action, r.GetName(), events.Prefixed(" with ", details...))
	if !mayLoseData(r) {
		res, err := serve(ctx, r)
		return res, a.auth.AuditChange(ctx, err, "%s", change)
	}
	before, _ := a.locator.CurrentView(ctx)
	res, err := serve(ctx, r)
	var response any
	outcome := err
	if err == nil {
		response = res
	} else if lostCopies(before, a.meta.View(), r.GetName()) { // A request has several steps, and a later one has failed.
		outcome = routing.OutcomeUnknown(err)
	}
	d, lost := mirrorLoss(before, r, response)
	if !lost {
		return res, a.auth.AuditChange(ctx, err, "%s", change)
	}
	_ = a.auth.AuditDestructive(ctx, outcome, d, "%s", change)
	return res, err
}

// CreateMirror checks the source, creates a mirror with its topics, and lists what it cannot copy.
func (a *Mirrors) CreateMirror(ctx context.Context, r *streamhousev1.CreateMirrorRequest) (*streamhousev1.CreateMirrorResponse, error) {
	return changeMirror(ctx, a, r, a.cfg.Mirrors.Create, "create", mirror.DescribeSpec(r.GetSpec()))
}

// AlterMirror changes the spec of a mirror.
func (a *Mirrors) AlterMirror(ctx context.Context, r *streamhousev1.AlterMirrorRequest) (*streamhousev1.AlterMirrorResponse, error) {
	return changeMirror(ctx, a, r, a.cfg.Mirrors.Alter, "alter", mirror.DescribeAlteration(r))
}

// PauseMirror stops the copying of some topics, or of everything.
func (a *Mirrors) PauseMirror(ctx context.Context, r *streamhousev1.PauseMirrorRequest) (*streamhousev1.PauseMirrorResponse, error) {
	return changeMirror(ctx, a, r, a.cfg.Mirrors.Pause, "pause", events.List("topics", r.GetTopics()))
}

// ResumeMirror continues after a pause or a fault.
func (a *Mirrors) ResumeMirror(ctx context.Context, r *streamhousev1.ResumeMirrorRequest) (*streamhousev1.ResumeMirrorResponse, error) {
	return changeMirror(ctx, a, r, a.cfg.Mirrors.Resume, "resume", events.If(r.GetSkip(), "skip=true"), events.List("topics", r.GetTopics()))
}

// ResetMirror deletes the copies of topics, and copies them again.
func (a *Mirrors) ResetMirror(ctx context.Context, r *streamhousev1.ResetMirrorRequest) (*streamhousev1.ResetMirrorResponse, error) {
	return changeMirror(ctx, a, r, a.cfg.Mirrors.Reset, "reset", events.List("topics", r.GetTopics()))
}

// PromoteMirror starts a planned promotion, or carries out a forced one.
func (a *Mirrors) PromoteMirror(ctx context.Context, r *streamhousev1.PromoteMirrorRequest) (*streamhousev1.PromoteMirrorResponse, error) {
	return changeMirror(ctx, a, r, a.cfg.Mirrors.Promote, "promote", events.If(r.GetForce(), "force=true"),
		events.If(r.GetAcceptIncomplete(), "accept_incomplete=true"), events.List("topics", r.GetTopics()))
}

// DeleteMirror deletes a mirror, and optionally its topics that are not promoted.
func (a *Mirrors) DeleteMirror(ctx context.Context, r *streamhousev1.DeleteMirrorRequest) (*streamhousev1.DeleteMirrorResponse, error) {
	return changeMirror(ctx, a, r, a.cfg.Mirrors.Delete, "delete", events.If(r.GetDeleteTopics(), "delete_topics=true"))
}

// ListMirrors summarizes all mirrors.
func (a *Mirrors) ListMirrors(ctx context.Context, _ *streamhousev1.ListMirrorsRequest) (*streamhousev1.ListMirrorsResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	return a.cfg.Mirrors.List(ctx), nil
}

// noticeResources maps the kinds of notice to the resources that they name.
var noticeResources = map[string]func(string) access.Resource{
	"topic": access.Topic, "config": access.Topic, "group": access.Group, "schema": access.Subject,
}

// GetMirror returns the progress of a mirror, and what it has not copied.
func (a *Mirrors) GetMirror(ctx context.Context, r *streamhousev1.GetMirrorRequest) (*streamhousev1.GetMirrorResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	if a.auth.Allows(ctx, access.Alter, access.Cluster) { // Whoever may promote a topic must see the outcome.
		return a.cfg.Mirrors.Get(ctx, r)
	}
	res, err := a.cfg.Mirrors.GetReadOnly(ctx, r)
	if err != nil {
		return nil, err
	}
	res.Topics = slices.DeleteFunc(res.Topics, func(t *streamhousev1.MirrorTopic) bool { return a.locator.IsHidden(ctx, access.Topic(t.GetName())) })
	res.Groups = slices.DeleteFunc(res.Groups, func(g *streamhousev1.MirrorGroup) bool { return a.locator.IsHidden(ctx, access.Group(g.GetName())) })
	res.Notices = slices.DeleteFunc(res.Notices, func(n *streamhousev1.MirrorNotice) bool {
		resource, named := noticeResources[n.GetKind()]
		hidden := named && n.GetName() != "" && a.locator.IsHidden(ctx, resource(n.GetName()))
		if hidden && n.GetIncomplete() { // The caller's check must still fail.
			n.Name = ""
			withhold(&n.Message)
			return false
		}
		return hidden
	})
	scope, copiesSchemas := a.auth.Scope(ctx), res.GetMirror().GetSpec().GetRegistry() != ""
	seesAll := func(t access.ResourceType) bool { return scope.AllowsAll(access.Describe, t) }
	if !seesAll(access.Topics) || !seesAll(access.Groups) || copiesSchemas && !seesAll(access.Subjects) {
		withholdMessages(res)
	}
	return res, nil
}

func withhold(message *string) {
	if *message != "" {
		*message = "the details require the permission to describe all topics, groups and subjects"
	}
}

// withholdMessages replaces the messages of a status, because one about a topic or a group can name any other resource.
func withholdMessages(res *streamhousev1.GetMirrorResponse) {
	for _, t := range res.GetTopics() {
		withhold(&t.Message)
	}
	for _, g := range res.GetGroups() {
		withhold(&g.Message)
	}
	for _, n := range res.GetNotices() {
		withhold(&n.Message)
	}
}

// VerifyMirror compares a part of one partition with its source.
func (a *Mirrors) VerifyMirror(ctx context.Context, r *streamhousev1.VerifyMirrorRequest) (*streamhousev1.VerifyMirrorResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	if a.locator.IsHidden(ctx, access.Topic(r.GetTopic())) && !a.auth.Allows(ctx, access.Alter, access.Cluster) {
		return nil, reason.New(reason.TopicNotFound, "mirror %.100q has no topic %.300q that the caller may describe", r.GetName(), r.GetTopic())
	}
	return a.cfg.Mirrors.Verify(ctx, a.broker.Reader(), r)
}

// ReserveMirroredNames returns the names that the caller must not create automatically, because a mirror copies them.
// It ignores those that the caller may not create, so that such a caller causes no request to a source.
func (a *Mirrors) ReserveMirroredNames(ctx context.Context, names []string) map[string]bool {
	return a.cfg.Mirrors.Reserve(ctx, slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !a.auth.Allows(ctx, access.Create, access.Topic(name))
	}))
}
