package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// List serves ListMirrors.
func (c *Controller) List(ctx context.Context) *streamhousev1.ListMirrorsResponse {
	current := c.catchUp(ctx)
	view := c.meta.View()
	res := &streamhousev1.ListMirrorsResponse{Mirrors: make([]*streamhousev1.Mirror, len(view.Mirrors())), Outdated: !current}
	var wg sync.WaitGroup
	for i, m := range view.Mirrors() {
		wg.Go(func() {
			req := &nodev1.GetMirrorStatusRequest{Request: &streamhousev1.GetMirrorRequest{Name: m.Name}, Summary: true}
			res.Mirrors[i] = c.status(ctx, selection{view: view, mirror: m}, req, current).GetMirror()
		})
	}
	wg.Wait()
	return res
}

// Get serves GetMirror. It needs no metadata leader, and waits for the source only in a check.
func (c *Controller) Get(ctx context.Context, r *streamhousev1.GetMirrorRequest) (*streamhousev1.GetMirrorResponse, error) {
	return c.getStatus(ctx, r, false)
}

// GetReadOnly is like Get, but its check only reports the topics, configs and ACLs that the next round will copy.
func (c *Controller) GetReadOnly(ctx context.Context, r *streamhousev1.GetMirrorRequest) (*streamhousev1.GetMirrorResponse, error) {
	return c.getStatus(ctx, r, true)
}

func (c *Controller) getStatus(ctx context.Context, r *streamhousev1.GetMirrorRequest, readOnly bool) (*streamhousev1.GetMirrorResponse, error) {
	current := c.catchUp(ctx)
	sel, err := selectTopics(c.meta.View(), r.GetName(), r.GetTopics())
	if err != nil {
		if !current && reason.Of(err).Reason == reason.MirrorNotFound {
			return nil, reason.New(reason.NoLeader, "this node does not know mirror %.100q, and cannot reach the metadata leader", r.GetName())
		}
		return nil, err
	}
	if r.GetCheck() && current {
		return c.check(ctx, sel, r, readOnly)
	}
	return c.status(ctx, sel, &nodev1.GetMirrorStatusRequest{Request: r}, current), nil
}

// catchUp waits briefly until the view has everything that was committed, and reports whether it has.
func (c *Controller) catchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, routing.QueryTimeout)
	defer cancel()
	_, hasLeader := c.meta.Leader()
	return hasLeader && c.meta.Barrier(ctx) == nil
}

// status combines the measurements of the metadata leader with the errors of all copiers. current says whether the view
// of sel is up to date.
func (c *Controller) status(ctx context.Context, sel selection, req *nodev1.GetMirrorStatusRequest, current bool) *streamhousev1.GetMirrorResponse {
	var res *streamhousev1.GetMirrorResponse
	if current {
		res = c.leaderStatus(ctx, sel, req)
	} else {
		const outdated = "the metadata leader is unavailable, so the progress is unknown and the states may be out of date"
		res = new(observations).describe(sel, req)
		res.Mirror.Error, res.Notices = outdated, source.Notices{{Kind: noticeMetadata, Message: outdated, Incomplete: true}}
	}
	if !isActive(sel.mirror) {
		return res
	}
	byNode := c.askNodes(ctx, &nodev1.GetMirrorErrorsRequest{MirrorId: sel.mirror.ID})
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		byTopic := byNode[node].GetTopics()
		if len(byTopic) > 0 && res.GetMirror().GetError() == "" { // The summary names no topic, which the caller may not see.
			res.Mirror.Error = fmt.Sprintf("node %s is retrying the copy of some topics; their status has the errors", node)
		}
		for _, t := range res.GetTopics() {
			if text := byTopic[t.GetName()]; text != "" && t.GetState() == stateMirroring && !strings.Contains(t.GetMessage(), text) {
				t.Message = strings.TrimPrefix(fmt.Sprintf("%s; node %s: %s", t.GetMessage(), node, text), "; ")
			}
		}
	}
	return res
}

// leaderStatus asks the metadata leader, and falls back to what this node knows.
func (c *Controller) leaderStatus(ctx context.Context, sel selection, req *nodev1.GetMirrorStatusRequest) *streamhousev1.GetMirrorResponse {
	leader, _ := c.meta.Leader()
	if leader == c.cfg.NodeID {
		return c.localStatus(sel, req)
	}
	if c.cfg.Alive(leader) {
		if res, err := c.cfg.Router.MirrorStatus(ctx, leader, req); err == nil {
			return res.GetStatus()
		}
	}
	res := new(observations).describe(sel, req)
	res.Mirror.Error = cmp.Or(res.GetMirror().GetError(), "the metadata leader did not respond, so the progress is unknown")
	return res
}

func (c *Controller) localStatus(sel selection, req *nodev1.GetMirrorStatusRequest) *streamhousev1.GetMirrorResponse {
	s := c.supervisorOf(sel.mirror)
	if s == nil {
		return new(observations).describe(sel, req)
	}
	status := s.offsets.Status()
	s.mu.Lock()
	defer s.mu.Unlock()
	res := s.describe(sel, req)
	if !req.GetSummary() {
		switch {
		case sel.mirror.Finished && hasAcceptedGaps(selectAll(sel.view, sel.mirror)):
			status.Notices = asRemarks(status.Notices)
		case !sel.mirror.Finished && req.GetRequest().GetCheck(): // The caller has compared each group itself.
			status.Notices = slices.DeleteFunc(slices.Clone(status.Notices), func(n *streamhousev1.MirrorNotice) bool { return n.GetName() != "" })
		}
		res.Groups, res.Notices = status.Groups, sortedNotices(slices.Concat(res.GetNotices(), status.Notices))
	}
	return proto.CloneOf(res) // The groups and notices are shared, and callers edit the response.
}

// describeAffected returns the present status of the topics that a request has selected.
func (c *Controller) describeAffected(ctx context.Context, sel selection, withPartitions bool) []*streamhousev1.MirrorTopic {
	req := &nodev1.GetMirrorStatusRequest{Request: &streamhousev1.GetMirrorRequest{Name: sel.mirror.Name, IncludePartitions: withPartitions}}
	res := c.leaderStatus(ctx, selectAll(c.meta.View(), sel.mirror), req)
	return slices.DeleteFunc(res.GetTopics(), func(t *streamhousev1.MirrorTopic) bool { return !sel.has(t.GetName()) })
}

// askNodes returns the errors of every node, or nil for a node that does not respond.
func (c *Controller) askNodes(ctx context.Context, req *nodev1.GetMirrorErrorsRequest) map[string]*nodev1.GetMirrorErrorsResponse {
	nodes := c.meta.View().Nodes()
	responses := make([]*nodev1.GetMirrorErrorsResponse, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		if node.ID == c.cfg.NodeID {
			responses[i] = c.GetMirrorErrors(req)
		} else if c.cfg.Alive(node.ID) {
			wg.Go(func() { responses[i], _ = c.cfg.Router.MirrorErrors(ctx, node.ID, req) })
		}
	}
	wg.Wait()
	byNode := make(map[string]*nodev1.GetMirrorErrorsResponse, len(nodes))
	for i, node := range nodes {
		byNode[node.ID] = responses[i]
	}
	return byNode
}

// GetMirrorStatus implements routing.Mirrors. Its barrier keeps a deposed leader from reporting an old state.
func (c *Controller) GetMirrorStatus(ctx context.Context, req *nodev1.GetMirrorStatusRequest) (*nodev1.GetMirrorStatusResponse, error) {
	sel, err := c.selectLatest(ctx, req.GetRequest().GetName(), req.GetRequest().GetTopics())
	if err != nil {
		return nil, err
	}
	return &nodev1.GetMirrorStatusResponse{Status: c.localStatus(sel, req)}, nil
}

// GetMirrorErrors implements routing.Mirrors.
func (c *Controller) GetMirrorErrors(req *nodev1.GetMirrorErrorsRequest) *nodev1.GetMirrorErrorsResponse {
	res := &nodev1.GetMirrorErrorsResponse{
		Topics: make(map[string]string), AwaitsConfirmation: make(map[string]bool), MaxRecordBytes: int64(c.cfg.MaxRecordBytes),
	}
	for _, p := range c.cfg.Problems() {
		if m, ok := c.meta.View().Mirror(p.Mirror); ok && m.ID == req.GetMirrorId() {
			res.Topics[p.Topic], res.AwaitsConfirmation[p.Topic] = source.Printable(p.Message), p.AwaitsConfirmation
		}
	}
	if spec := req.GetSpec(); spec != nil {
		client, err := c.cfg.Sources.Dialer().Open(spec)
		if res.Secret = errorText(err); err == nil {
			client.Close()
		}
	}
	return res
}
