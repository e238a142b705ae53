package admin

import (
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	defaultQueuePageSize = 100
	maxQueuePageSize     = 1000
)

var errQueuePageToken = reason.Invalid("page_token", "must be the next_page_token of an earlier response")

// parseQueuePage returns the size of a page and the text in its token.
func parseQueuePage(size int32, token string) (limit int, from string, err error) {
	text, err := base64.RawURLEncoding.DecodeString(token)
	switch {
	case err != nil:
		return 0, "", errQueuePageToken
	case size < 0:
		return 0, "", reason.Invalid("page_size", "got %d; must not be negative", size)
	case size == 0:
		size = defaultQueuePageSize
	}
	return min(int(size), maxQueuePageSize), string(text), nil
}

func queuePageToken(from string) string { return base64.RawURLEncoding.EncodeToString([]byte(from)) }

// ListQueues returns a page of the queues that the caller may describe. It omits the helper queues of redrives, whose
// records are not waiting for a worker.
func (a *Queues) ListQueues(ctx context.Context, r *streamhousev1.ListQueuesRequest) (*streamhousev1.ListQueuesResponse, error) {
	limit, from, err := parseQueuePage(r.GetPageSize(), r.GetPageToken())
	if err != nil {
		return nil, err
	}
	view, _ := a.locator.CurrentView(ctx)
	res, filter := &streamhousev1.ListQueuesResponse{Outdated: a.locator.Outdated()}, strings.ToLower(r.GetFilter())
	var keys []share.Key
	byName := make(map[string]*streamhousev1.QueueSummary)
	for g := range view.ShareGroups(from) {
		if share.IsRedriveGroup(g.Name) || !strings.Contains(strings.ToLower(g.Name), filter) || a.locator.IsHidden(ctx, access.Group(g.Name)) {
			continue
		}
		if len(res.Queues) == limit {
			res.NextPageToken = queuePageToken(g.Name)
			break
		}
		summary, partitions := a.newSummary(ctx, view, g)
		res.Queues, keys, byName[g.Name] = append(res.Queues, summary), append(keys, partitions...), summary
	}
	var wg sync.WaitGroup
	wg.Go(func() { a.countDeadLetters(ctx, view, listCountTimeout, res.GetQueues()...) })
	reports := a.router.QueuePartitions(ctx, view, keys)
	wg.Wait()
	for i, p := range reports {
		addToSummary(byName[keys[i].Group], p)
	}
	return res, nil
}

// DescribeQueue returns the configs, partitions and members of a queue. It marks the parts whose leaders do not respond.
func (a *Queues) DescribeQueue(ctx context.Context, r *streamhousev1.DescribeQueueRequest) (*streamhousev1.DescribeQueueResponse, error) {
	view, g, err := a.findQueue(ctx, access.Describe, r.GetName())
	if err != nil {
		return nil, err
	}
	summary, keys := a.newSummary(ctx, view, g)
	res := &streamhousev1.DescribeQueueResponse{Summary: summary, Revision: view.QueueRevision(g)}
	if a.auth.Allows(ctx, access.DescribeConfigs, access.Group(g.Name)) {
		for _, e := range groupconfig.Describe(view.GroupConfig(g.Name)) {
			if groupconfig.AffectsQueues(e.Name) {
				res.Configs = append(res.Configs, &streamhousev1.QueueConfig{Name: e.Name, Value: e.Usable, IsSet: e.IsSet, Note: e.Note})
			}
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { a.countDeadLetters(ctx, view, routing.QueueReportTimeout, summary) })
	reportCtx, cancel := context.WithTimeout(ctx, routing.QueueReportTimeout)
	defer cancel()
	wg.Go(func() { res.Members, res.MembersUnavailable = a.visibleMembers(reportCtx, g.Name) })
	res.Partitions = a.router.QueuePartitions(reportCtx, view, keys)
	wg.Wait()
	res.DeadLetters = summary.DeadLetters
	for _, p := range res.Partitions {
		addToSummary(summary, p)
		if p.GetDeadLetterError() != "" && summary.GetDeadLetterTopic() == hiddenTopic {
			p.DeadLetterError = "the dead-letter topic is unusable"
		}
	}
	return res, nil
}

// hiddenTopic stands for a dead-letter topic that the caller may not see. An empty name would claim that the queue drops
// failed records. No topic can have this name.
const hiddenTopic = "(hidden)"

// newSummary returns the summary of a queue without its counts, and the partitions that it covers.
func (a *Queues) newSummary(ctx context.Context, view *fsm.View, g *fsm.ShareGroup) (*streamhousev1.QueueSummary, []share.Key) {
	config, topics := groupconfig.ShareOf(view.GroupConfig(g.Name)), a.visibleTopics(ctx, view, g)
	letters := config.DeadLetterTopic
	if letters != "" && a.locator.IsHidden(ctx, access.Topic(letters)) && !a.auth.Allows(ctx, access.DescribeConfigs, access.Group(g.Name)) {
		letters = hiddenTopic
	}
	if config.AutomaticLetters(view) {
		letters = automaticLetterTopic(view, g, topics)
	}
	s := &streamhousev1.QueueSummary{Name: g.Name, Counts: &streamhousev1.QueueCounts{}, DeadLetterTopic: letters, DeletedTopics: a.visibleDeletedTopics(ctx, g)}
	s.HiddenTopics = len(topics) < len(view.ShareTopics(g))
	for _, t := range topics {
		s.Topics = append(s.Topics, t.Name)
	}
	for _, key := range sharePartitions(share.RedriveGroup(g.Name), a.visibleLetterTopics(ctx, view, g)...) {
		start, _ := view.ShareStart(key.Group, key.PartitionID)
		if d := start.Drops.OfLetters(); d.Deleted > 0 {
			addToSummary(s, &streamhousev1.QueuePartition{Dropped: &streamhousev1.QueueDrops{Deleted: d.Deleted, LastMs: d.LastMs}})
		}
	}
	return s, sharePartitions(g.Name, topics...)
}

// automaticLetterTopic returns the name of one of a queue's automatic dead-letter topics, and prefers one that exists.
func automaticLetterTopic(view *fsm.View, g *fsm.ShareGroup, visible []*fsm.Topic) string {
	for _, t := range visible {
		if letters, ok := view.LetterTopic(t); ok {
			return letters.Name
		}
	}
	switch {
	case len(visible) > 0:
		return fsm.LetterTopicName(visible[0].Name)
	case len(view.ShareTopics(g)) > 0:
		return hiddenTopic
	default:
		return ""
	}
}

func (a *Queues) visibleLetterTopics(ctx context.Context, view *fsm.View, g *fsm.ShareGroup) []*fsm.Topic {
	hidden := func(t *fsm.Topic) bool { return a.locator.IsHidden(ctx, access.Topic(t.Name)) }
	return slices.DeleteFunc(groupconfig.LetterTopics(view, g), hidden)
}

func sharePartitions(group string, topics ...*fsm.Topic) (keys []share.Key) {
	for _, t := range topics {
		for _, id := range t.PartitionIDs {
			keys = append(keys, share.Key{Group: group, PartitionID: id})
		}
	}
	return keys
}

func addToSummary(s *streamhousev1.QueueSummary, p *streamhousev1.QueuePartition) {
	if p.GetUnavailable() {
		s.UnavailablePartitions++
	}
	s.OldestDueAgeMs = max(s.GetOldestDueAgeMs(), p.GetOldestDueAgeMs())
	sum, c := s.GetCounts(), p.GetCounts()
	sum.Ready += c.GetReady()
	sum.Locked += c.GetLocked()
	sum.Delayed += c.GetDelayed()
	sum.Blocked += c.GetBlocked()
	sum.Dead += c.GetDead()
	s.UnusableDueTimes += p.GetUnusableDueTimes()
	if d, total := p.GetDropped(), s.GetDropped(); d != nil {
		s.Dropped = &streamhousev1.QueueDrops{
			Failed: total.GetFailed() + d.GetFailed(), Deleted: total.GetDeleted() + d.GetDeleted(), Compacted: total.GetCompacted() + d.GetCompacted(),
			Skipped: total.GetSkipped() + d.GetSkipped(), LastMs: max(total.GetLastMs(), d.GetLastMs()),
		}
	}
}

func queueLag(c *streamhousev1.QueueCounts) int64 {
	return c.GetReady() + c.GetLocked() + c.GetDelayed() + c.GetBlocked() + c.GetDead()
}

func (a *Queues) visibleMembers(ctx context.Context, name string) (members []*streamhousev1.QueueMember, unavailable bool) {
	members, _, err := a.router.QueueMembers(ctx, name)
	hidden := func(topic string) bool { return a.locator.IsHidden(ctx, access.Topic(topic)) }
	for _, m := range members {
		m.Topics = slices.DeleteFunc(slices.Clone(m.GetTopics()), hidden)
		m.Assignment = slices.DeleteFunc(m.GetAssignment(), func(a *streamhousev1.QueueAssignment) bool { return hidden(a.GetTopic()) })
	}
	return members, err != nil
}

const (
	// listCountTimeout limits the counting of dead letters for a page of queues. The next request continues the work.
	listCountTimeout = time.Second
	// concurrentCounts limits the queues whose letters one request reads at a time.
	concurrentCounts = 4
)

// countDeadLetters sets DeadLetters in the summaries for which it finds the number in time.
func (a *Queues) countDeadLetters(ctx context.Context, view *fsm.View, timeout time.Duration, queues ...*streamhousev1.QueueSummary) {
	if deadline, ok := ctx.Deadline(); ok { // A slow count must not cost the caller the rest of the response.
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var counts errgroup.Group
	counts.SetLimit(concurrentCounts)
	for _, q := range queues {
		g, _ := view.ShareGroup(q.GetName())
		topics := a.visibleLetterTopics(ctx, view, g)
		if len(topics) == 0 && !fsm.IsLetterTopic(q.GetDeadLetterTopic()) {
			continue
		}
		counts.Go(func() error {
			if n, known := a.queues.CountLetters(ctx, view, q.GetName(), topics...); known {
				q.DeadLetters = &n
			}
			return nil
		})
	}
	_ = counts.Wait() // No count returns an error.
}
