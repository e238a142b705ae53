package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/acls"
	"github.com/streamhouse/streamhouse/mirror/groups"
	"github.com/streamhouse/streamhouse/mirror/schemaimport"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// connectTimeout is how long a request waits to log in at the source's brokers.
	connectTimeout = 8 * time.Second
	// previewTimeout limits the listing of offsets, consumer groups, ACLs and schemas for the response.
	previewTimeout = 10 * time.Second
)

// Create serves CreateMirror. The topics exist when it returns. If it is interrupted after its first command, the
// supervisor creates them.
func (c *Controller) Create(ctx context.Context, r *streamhousev1.CreateMirrorRequest) (*streamhousev1.CreateMirrorResponse, error) {
	m, err := c.newMirror(ctx, r)
	if err != nil {
		return nil, err
	}
	var n source.Notices
	if err := c.checkSecret(ctx, m, &n); err != nil {
		return nil, err
	}
	client, err := c.cfg.Sources.Dialer().Open(m.Spec)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	plan, err := c.planMirror(ctx, client, m, &n)
	if err != nil {
		return nil, err
	}
	res, err := c.previewMirror(ctx, client, m, plan)
	if err != nil {
		return nil, err
	}
	if !r.GetDryRun() {
		if err := c.propose(ctx, createChange(m)); err != nil {
			return nil, err
		}
		if err := c.executePlan(ctx, m, plan); err != nil {
			n.Addf(noticeTopic, "", "failed to create some topics; the mirror retries: %v", err)
		}
		c.claimGroups(ctx, m, &n)
	}
	res.Notices = sortedNotices(slices.Concat(n, res.GetNotices(), plan.report(m).notices))
	return res, nil
}

// claimGroups makes sure that the groups of a mirror's topics wait for their takeover as soon as a request returns.
func (c *Controller) claimGroups(ctx context.Context, m *fsm.Mirror, n *source.Notices) {
	ctx, cancel := context.WithTimeout(ctx, min(previewTimeout, comparisonTimeout(ctx)))
	defer cancel()
	if err := groups.Claim(ctx, c.groupsConfig(), m); err != nil {
		n.Addf(noticeGroup, "", "failed to copy some consumer groups; the mirror retries, so check its status before you move them: %v", err)
	}
}

func (c *Controller) groupsConfig() groups.Config {
	return groups.Config{Metadata: c.meta, Propose: c.cfg.Commands.Propose, Router: c.cfg.Router, Pool: c.cfg.Sources, Logger: c.cfg.Logger}
}

// newMirror makes all checks that need no source, and returns the mirror without the source's ID.
func (c *Controller) newMirror(ctx context.Context, r *streamhousev1.CreateMirrorRequest) (*fsm.Mirror, error) {
	spec, err := parseSpec(r.GetSpec(), nil)
	if err != nil {
		return nil, err
	}
	if err := c.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	m, err := fsm.NewMirror(r.GetName(), uuid.NewString(), spec)
	if err != nil {
		return nil, err
	}
	m.CreatedMs = clustertime.Now().UnixMilli()
	view, change := c.meta.View(), createChange(m)
	return m, cmp.Or(view.CheckCommandLevel(fsm.NewCommand(change)), view.CheckMirrorChange(change))
}

func createChange(m *fsm.Mirror) *metav1.ChangeMirror {
	return &metav1.ChangeMirror{
		Name: m.Name, Id: m.ID, TimeMs: m.CreatedMs,
		Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{Spec: m.Spec, SourceClusterId: m.SourceClusterID}},
	}
}

// checkSecret fails if a node cannot use the mirror's secret, because any node may come to lead a mirrored partition.
func (c *Controller) checkSecret(ctx context.Context, m *fsm.Mirror, n *source.Notices) error {
	if m.Spec.GetSecret() == "" {
		return nil
	}
	byNode := c.askNodes(ctx, &nodev1.GetMirrorErrorsRequest{Spec: publicSpec(m.Spec)})
	var lacking []string
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		if res := byNode[node]; res == nil {
			n.Addf(noticeNode, node, "did not respond; make sure that it has secret %s", m.Spec.GetSecret())
		} else if res.GetSecret() != "" {
			lacking = append(lacking, node)
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	return source.Errorf("every node needs secret %s, but %s cannot use it; on %s: %s",
		m.Spec.GetSecret(), listOf(lacking, ", "), lacking[0], byNode[lacking[0]].GetSecret())
}

// planMirror connects to the source, sets the mirror's SourceClusterID, and returns the topics to create.
func (c *Controller) planMirror(ctx context.Context, client *source.Client, m *fsm.Mirror, n *source.Notices) (*topicPlan, error) {
	listing, err := connect(ctx, client)
	if err != nil {
		return nil, err
	}
	view := c.meta.View()
	if m.SourceClusterID = listing.ClusterID; m.SourceClusterID == view.ClusterID() {
		return nil, reason.Invalid("source", "has the ID of this cluster, which cannot mirror itself")
	}
	if err := view.CheckMirrorChange(createChange(m)); err != nil {
		return nil, err
	}
	noteTypos(n, m.Spec, nil, listing)
	return c.planNewTopics(ctx, client, view, m, listing)
}

// connect logs in at every broker of a source, and lists its topics.
func connect(ctx context.Context, client *source.Client) (*source.Metadata, error) {
	connecting, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if err := client.Check(connecting); err != nil {
		return nil, err
	}
	return client.Metadata(ctx)
}

// planNewTopics is like planTopics, for a listing of topics that the mirror has not selected before. It fails if one of them
// exists here, or if they have too many partitions.
func (c *Controller) planNewTopics(ctx context.Context, client *source.Client, view *fsm.View, m *fsm.Mirror, listing *source.Metadata) (*topicPlan, error) {
	plan, err := planTopics(ctx, client, view, m, listing)
	if err != nil {
		return nil, err
	}
	c.noteLimits(ctx, plan)
	var existing []string
	partitions := view.NumPartitions()
	for _, name := range plan.selected {
		if _, exists := view.Topic(name); exists {
			existing = append(existing, name)
		}
		partitions += int(plan.changes[name].GetAddTopic().GetPartitions())
	}
	switch {
	case len(existing) > 0:
		return nil, reason.New(reason.TopicExists, "a selected topic already exists here: %s; leave it out with --exclude-topics, or delete it here if it is not the original", listOf(existing, ", "))
	case partitions > fsm.MaxTotalPartitions:
		return nil, reason.Invalid("topics", "the cluster would have %d partitions; the limit is %d", partitions, fsm.MaxTotalPartitions)
	}
	return plan, nil
}

// previewMirror describes what a new mirror will copy. It fails if the source rejects the request for its ACLs or
// schemas, or if another mirror has one of its groups.
func (c *Controller) previewMirror(ctx context.Context, client *source.Client, m *fsm.Mirror, plan *topicPlan) (*streamhousev1.CreateMirrorResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	view := c.meta.View()
	res := &streamhousev1.CreateMirrorResponse{Mirror: (&observations{seenMs: clustertime.Now().UnixMilli()}).summarize(view, m)}
	var (
		wg                sync.WaitGroup
		n, unselected     source.Notices
		consumers         groups.Status
		rules             acls.Result
		schemas           schemaimport.Result
		aclErr, schemaErr error
	)
	wg.Go(func() { consumers = c.listGroups(ctx, client, m, &n) })
	wg.Go(func() { unselected, _ = groups.Unselected(ctx, view, client, m) }) // The checks and the promotion report a failure.
	if m.Spec.GetAcls() {
		wg.Go(func() { rules, aclErr = acls.Plan(ctx, client, view, m) })
	}
	if m.Spec.GetRegistry() != "" {
		wg.Go(func() { schemas, schemaErr = c.previewSchemas(ctx, m) })
	}
	res.Topics, res.Mirror.Progress = previewTopics(ctx, client, plan)
	wg.Wait()
	if res.Groups = consumers.Groups; consumers.Conflict != nil {
		return nil, groupConflict(consumers.Conflict)
	}
	res.Mirror.Topics, res.Acls, res.Schemas = int32(len(res.GetTopics())), int32(rules.ACLs), int32(schemas.Versions)
	res.Notices = slices.Concat(n, unselected, rules.Notices, schemas.Notices)
	return res, cmp.Or(aclErr, schemaErr)
}

func groupConflict(err error) error {
	return reason.Invalid("groups", "%v; leave it out with --exclude-groups, or promote and delete that mirror first", err)
}

// previewSchemas plans the import within the previewTimeout of ctx. A large registry is no reason to reject a spec.
func (c *Controller) previewSchemas(ctx context.Context, m *fsm.Mirror) (schemaimport.Result, error) {
	res, err := schemaimport.NewMirror(c.cfg.Sources.Dialer(), c.cfg.Registry, m).Plan(ctx)
	if err != nil && ctx.Err() != nil {
		res.Notices, err = nil, nil
		res.Notices.Missingf(noticeSchema, "", "the registry could not be read within %s; the mirror's status will show any conflicts", previewTimeout)
	}
	return res, err
}

// previewTopics describes the topics of a plan, with the number of offsets that the source retains as their lag.
func previewTopics(ctx context.Context, client *source.Client, plan *topicPlan) (topics []*streamhousev1.MirrorTopic, sum *streamhousev1.MirrorProgress) {
	var partitions []source.TopicPartition
	for _, name := range slices.Sorted(maps.Keys(plan.changes)) {
		count := plan.changes[name].GetAddTopic().GetPartitions()
		topics = append(topics, &streamhousev1.MirrorTopic{Name: name, State: stateMirroring, PartitionCount: int32(count)})
		partitions = append(partitions, partitionsOf(name, int(count))...)
	}
	starts, startsErr := client.Offsets(ctx, source.LogStart, partitions)
	ends, endsErr := client.Offsets(ctx, source.HighWatermark, partitions)
	var total progress
	for _, t := range topics {
		p := progress{secondsUnknown: true}
		for _, tp := range partitionsOf(t.GetName(), int(t.GetPartitionCount())) {
			p.lagRecords += max(0, ends[tp].Offset-starts[tp].Offset)
			if err := cmp.Or(startsErr, endsErr, starts[tp].Err, ends[tp].Err); err != nil {
				p.recordsUnknown, t.Message = true, errorText(err)
			}
		}
		t.Progress = p.proto()
		total.add(p)
	}
	return topics, total.proto()
}
