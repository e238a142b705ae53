package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// A queue orders the records of a key within one partition, and more partitions send most keys to another one. The order
// thus survives only if no earlier record is unsettled. Producers notice new partitions at different times, so none may be
// running either, even if the workers keep up with them. A redrive keeps the order only within a partition of the dead-letter
// topic, so no letter may be waiting when that topic or a topic of the jobs grows.

// quietTime is how long a topic must get no records to count as having no producers. The timestamps of its records cannot
// show that, because producers choose them.
const quietTime = time.Second

// orderedPartition is a partition that a queue with order by key consumes.
type orderedPartition struct {
	topic string
	key   share.Key
}

// checkKeyOrder returns an error for each topic, by name, in which the added partitions could break a queue's order by key.
// It examines all topics together, so that a request waits only once.
func (a *Topics) checkKeyOrder(ctx context.Context, finder *locate.TopicFinder, changes []TopicChange) map[string]error {
	growing := a.growingTopics(ctx, finder, changes)
	if len(growing) == 0 {
		return nil
	}
	view := a.meta.View() // The finder has waited for the queues that were created or changed through another node.
	var partitions []orderedPartition
	queues, errs := orderedQueues(view), make(map[string]error)
	for _, g := range queues {
		for _, t := range view.ShareTopics(g) {
			if growing[t.UUID] {
				for _, key := range sharePartitions(g.Name, t) {
					partitions = append(partitions, orderedPartition{t.Name, key})
				}
			}
		}
	}
	a.checkDrained(ctx, view, partitions, errs)
	for _, g := range queues {
		a.checkRedriven(ctx, view, g, growing, errs)
	}
	return errs
}

// checkDrained adds an error for each topic with unsettled records or running producers.
func (a *Topics) checkDrained(ctx context.Context, view *fsm.View, partitions []orderedPartition, errs map[string]error) {
	var earlier []*streamhousev1.QueuePartition
	keys, topics := make([]share.Key, len(partitions)), make(map[string]bool)
	for i, p := range partitions {
		keys[i], topics[p.topic] = p.key, true
	}
	for round := 0; round < 2 && len(errs) < len(topics); round++ {
		if earlier != nil {
			_ = pause.For(ctx, quietTime) // If ctx is done, the partitions are reported as unavailable.
		}
		reports := a.router.QueuePartitions(ctx, view, keys)
		for i, report := range reports {
			var problem string
			switch {
			case errs[partitions[i].topic] != nil:
			case report.GetUnavailable():
				problem = fmt.Sprintf("its state in partition %d is unknown, because the leader did not respond", report.GetPartition())
			case queueLag(report.GetCounts()) > 0:
				problem = fmt.Sprintf("has unsettled records in partition %d", report.GetPartition())
			case earlier != nil && report.GetEndOffset() != earlier[i].GetEndOffset():
				problem = fmt.Sprintf("producers are still writing to partition %d", report.GetPartition())
			}
			if problem != "" {
				errs[partitions[i].topic] = a.keyOrderError(ctx, partitions[i].topic, partitions[i].key.Group, problem)
			}
		}
		earlier = reports
	}
}

// checkRedriven adds an error for each growing topic of a queue, including its dead-letter topics, if letters are
// waiting.
func (a *Topics) checkRedriven(ctx context.Context, view *fsm.View, g *fsm.ShareGroup, growing map[[16]byte]bool, errs map[string]error) {
	letters := groupconfig.LetterTopics(view, g)
	topics := append(view.ShareTopics(g), letters...)
	topics = slices.DeleteFunc(topics, func(t *fsm.Topic) bool { return !growing[t.UUID] || errs[t.Name] != nil })
	if len(topics) == 0 {
		return
	}
	countCtx, cancel := context.WithTimeout(ctx, routing.QueueReportTimeout)
	defer cancel()
	problem := "has dead letters, which `streamhouse queue redrive` must deliver first, or give up on with --skip-undeliverable"
	if n, known := a.queues.CountLetters(countCtx, view, g.Name, letters...); !known {
		problem = "the number of its dead letters is not known yet, so retry"
	} else if n == 0 {
		return
	}
	for _, t := range topics {
		errs[t.Name] = a.keyOrderError(ctx, t.Name, g.Name, problem)
	}
}

// growingTopics returns the UUIDs of the topics that the caller wants to grow and may grow.
func (a *Topics) growingTopics(ctx context.Context, finder *locate.TopicFinder, changes []TopicChange) map[[16]byte]bool {
	growing := make(map[[16]byte]bool)
	for _, c := range changes {
		if c.Partitions <= 0 || !a.auth.Allows(ctx, access.Alter, access.Topic(c.Name)) {
			continue
		}
		if t, err := finder.Find(ctx, locate.TopicRef{Name: &c.Name}); err == nil && int(c.Partitions) > t.NumPartitions() {
			growing[t.UUID] = true
		}
	}
	return growing
}

func orderedQueues(view *fsm.View) (queues []*fsm.ShareGroup) {
	for g := range view.ShareGroups("") {
		if !share.IsRedriveGroup(g.Name) && groupconfig.ShareOf(view.GroupConfig(g.Name)).OrderByKey {
			queues = append(queues, g)
		}
	}
	return queues
}

func (a *Topics) keyOrderError(ctx context.Context, topic, queue, problem string) error {
	subject, argument := "a queue that the caller may not describe", "QUEUE"
	if !a.locator.IsHidden(ctx, access.Group(queue)) {
		subject, argument = fmt.Sprintf("queue %q", queue), fmt.Sprintf("%q", queue)
	}
	return reason.Invalid("partitions", "more partitions in topic %s would let records overtake earlier ones with their key: %s has order by key, and %s; "+
		"stop the producers, let the queue drain, add the partitions, and then restart the producers; "+
		"to proceed without the order, turn it off for the change with `streamhouse queue alter %s --order-by-key=false` (%s=none)",
		topic, subject, problem, argument, groupconfig.Ordering)
}
