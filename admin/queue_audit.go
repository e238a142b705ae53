package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/shard/share"
)

// queueStart is the start offset of a queue in a partition.
type queueStart struct {
	partitionID uint64
	offset      int64
}

// discardedStarts returns the start offsets in the topics that a command removes from its queue. If the leader of a
// partition does not respond, the offset is the last saved one.
func (a *Queues) discardedStarts(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup) (starts []queueStart) {
	g, exists := view.ShareGroup(c.GetGroup())
	if !exists {
		return nil
	}
	var keys []share.Key
	for _, t := range view.ShareTopics(g) {
		if removesTopic(c, t) {
			for _, id := range t.PartitionIDs {
				keys = append(keys, share.Key{Group: g.Name, PartitionID: id})
			}
		}
	}
	for i, p := range a.router.QueuePartitions(ctx, view, keys) {
		starts = append(starts, queueStart{keys[i].PartitionID, p.GetStartOffset()})
	}
	return starts
}

// describeDiscardedLetters returns a clause about the waiting letters that retention no longer keeps after a command,
// or "" if there are none.
func (a *Queues) describeDiscardedLetters(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup) string {
	g, exists := view.ShareGroup(c.GetGroup())
	if !exists {
		return ""
	}
	topics := slices.DeleteFunc(groupconfig.LetterTopics(view, g), func(letters *fsm.Topic) bool {
		jobs, automatic := view.JobTopic(letters)
		return !c.GetDelete() && (!automatic || !removesTopic(c, jobs))
	})
	ctx, cancel := context.WithTimeout(ctx, listCountTimeout)
	defer cancel()
	switch n, known := a.queues.CountLetters(ctx, view, g.Name, topics...); {
	case !known:
		return ", and let an unknown number of waiting dead letters expire"
	case n > 0:
		return fmt.Sprintf(", and let %d waiting dead letters expire", n)
	default:
		return ""
	}
}

func removesTopic(c *metav1.ChangeShareGroup, t *fsm.Topic) bool {
	return c.GetDelete() || slices.ContainsFunc(c.GetUnsubscribe(), func(id []byte) bool { return slices.Equal(id, t.UUID[:]) })
}

// auditQueueChange audits a command, which is destructive if it deletes the queue or discards start offsets.
func (a *Queues) auditQueueChange(ctx context.Context, err error, view *fsm.View, c *metav1.ChangeShareGroup, discarded []queueStart,
	change string,
) error {
	if len(discarded) == 0 && !c.GetDelete() {
		return a.auth.AuditChange(ctx, err, "%s", change)
	}
	offsets, topics := describeStarts(view, discarded)
	_, added := describeStarts(view, startsOf(slices.Concat(c.GetSubscribe(), c.GetRestart())))
	d := auth.Destructive{
		Resource: access.Group(c.GetGroup()), Queue: true, Topics: slices.Concat(topics, added, c.GetForgetTopics()),
		Previous: "no topics", ShowsConfigs: len(c.GetSetConfig()) > 0,
	}
	if offsets != "" {
		d.Previous = "start offsets " + offsets
	}
	for _, id := range c.GetUnsubscribe() { // The change also names the topics that the queue did not consume.
		if t, ok := view.TopicByUUID([16]byte(id)); ok {
			d.Topics = append(d.Topics, t.Name)
		}
	}
	if c.GetDelete() {
		d.Detail = describeConfigs(view.GroupConfig(c.GetGroup()))
	}
	return a.auth.AuditDestructive(ctx, err, d, "%s", change)
}

func startsOf(offsets []*metav1.ShareOffset) []queueStart {
	starts := make([]queueStart, len(offsets))
	for i, o := range offsets {
		starts[i] = queueStart{o.GetPartitionId(), o.GetOffset()}
	}
	return starts
}

// describeStarts returns text such as "jobs/0=17 jobs/1=40", and the topics that it names.
func describeStarts(view *fsm.View, starts []queueStart) (text string, topics []string) {
	var words []string
	for _, s := range starts {
		if topic, number, ok := view.PartitionName(s.partitionID); ok {
			words, topics = append(words, fmt.Sprintf("%s/%d=%d", topic, number, s.offset)), append(topics, topic)
		}
	}
	return strings.Join(words, " "), slices.Compact(topics)
}
