package admin

import (
	"cmp"
	"context"
	"math"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// Kafka's requests about the offsets of a share group have a result for each topic or partition. The methods of this file
// write those results into their arguments, and return only the errors that concern the whole group.

// noShareOffset means that a group has not started in a partition.
const noShareOffset = -1

// ShareTopic is a topic in such a request.
type ShareTopic struct {
	Name       string
	Partitions []ShareOffset
	// UUID and Err are results.
	UUID [16]byte
	Err  error
}

// ShareOffset is the start offset of a share group in a partition.
type ShareOffset struct {
	Partition   int32
	Offset, Lag int64
	// Settled encodes the settled offsets above Offset. Only ShareProgress sets it.
	Settled []byte
	Err     error
}

// resolveShareTopic returns a topic if the caller may perform op on it, and sets the errors of missing partitions.
func (a *Queues) resolveShareTopic(ctx context.Context, view *fsm.View, op access.Operation, st *ShareTopic) (*fsm.Topic, bool) {
	t, exists := view.Topic(st.Name)
	// A description does not show these errors, and one for each element would take 200 times the size of the request.
	missing := func(describe func() *reason.Error) error {
		if op == access.Describe {
			return locate.ErrUnknownPartition
		}
		return describe()
	}
	if st.Err = a.auth.Authorize(ctx, op, access.Topic(st.Name)); st.Err == nil && !exists {
		st.Err = missing(func() *reason.Error { return locate.TopicNotFound(st.Name) })
	}
	for i := range st.Partitions {
		p := &st.Partitions[i]
		if p.Err = st.Err; p.Err == nil && (p.Partition < 0 || int(p.Partition) >= t.NumPartitions()) {
			p.Err = missing(func() *reason.Error { return locate.PartitionNotFound(st.Name, p.Partition) })
		}
	}
	if st.Err != nil {
		return nil, false
	}
	st.UUID = t.UUID
	return t, true
}

// ShareOffsets returns the start offsets and lags of a share group, which need not exist. If topics is nil, it returns all
// that the caller may describe. Both figures are -1 if the group does not consume a partition.
func (a *Queues) ShareOffsets(ctx context.Context, name string, topics []ShareTopic) ([]ShareTopic, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return nil, err
	}
	view, current := a.locator.CurrentView(ctx)
	return a.shareOffsets(ctx, view, current, name, topics)
}

func (a *Queues) shareOffsets(ctx context.Context, view *fsm.View, current bool, name string, topics []ShareTopic) ([]ShareTopic, error) {
	g, exists := view.ShareGroup(name)
	switch {
	case !exists && !current:
		return nil, reason.New(reason.ReplicaNotReady, "this node cannot confirm that the share group has no offsets")
	case exists && topics == nil:
		topics = allPartitions(a.visibleTopics(ctx, view, g))
	}
	var keys []share.Key
	var results []*ShareOffset
	for i := range topics {
		t, _ := a.resolveShareTopic(ctx, view, access.Describe, &topics[i])
		for j := range topics[i].Partitions {
			p := &topics[i].Partitions[j]
			if p.Offset, p.Lag = noShareOffset, noShareOffset; p.Err == nil && exists && g.HasTopic(t.UUID) {
				keys, results = append(keys, share.Key{Group: name, PartitionID: t.PartitionIDs[p.Partition]}), append(results, p)
			}
		}
	}
	for i, p := range a.router.QueuePartitions(ctx, view, keys) {
		if p.GetUnavailable() {
			results[i].Err = reason.New(reason.NoLeader, "the leader of the partition did not respond")
		} else {
			results[i].Offset, results[i].Lag = p.GetStartOffset(), queueLag(p.GetCounts())
		}
	}
	return topics, nil
}

// ShareProgress is like ShareOffsets, and adds the settled offsets that were last saved. It fails without an up-to-date
// view, because a reset or a redrive may have revived records since.
func (a *Queues) ShareProgress(ctx context.Context, name string, topics []ShareTopic) ([]ShareTopic, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return nil, err
	}
	before, current := a.locator.CurrentView(ctx)
	topics, err := a.shareOffsets(ctx, before, current, name, topics)
	if err != nil {
		return nil, err
	}
	after, current := a.locator.CurrentView(ctx)
	if !current {
		return nil, reason.New(reason.ReplicaNotReady, "this node cannot confirm which records the share group has settled")
	}
	for _, t := range topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if id, ok := after.PartitionID(t.Name, p.Partition); ok && p.Err == nil && p.Offset != noShareOffset {
				was, _ := before.ShareStart(name, id)
				now, _ := after.ShareStart(name, id)
				p.Settled = settledAbove(p.Offset, &was, &now).Encode()
			}
		}
	}
	return topics, nil
}

// settledAbove returns the settled offsets above a start offset that a leader has reported between two views. It returns
// none if the partition was restarted in between, because the offset may belong to either generation.
func settledAbove(start int64, was, now *fsm.ShareStart) offsetset.Set {
	if was.Generation != now.Generation {
		return nil
	}
	return was.Settled().Intersect(now.Settled()).Within(start+1, math.MaxInt64)
}

func allPartitions(topics []*fsm.Topic) []ShareTopic {
	all := make([]ShareTopic, len(topics))
	for i, t := range topics {
		all[i].Name = t.Name
		for number := range int32(t.NumPartitions()) {
			all[i].Partitions = append(all[i].Partitions, ShareOffset{Partition: number})
		}
	}
	return all
}

// AlterShareOffsets restarts partitions of a share group that has no members. It creates the group and adds the topics if
// necessary. The offset -1, and the other partitions of a new topic, follow share.auto.offset.reset.
func (a *Queues) AlterShareOffsets(ctx context.Context, name string, topics []ShareTopic) error {
	if err := cmp.Or(a.auth.Authorize(ctx, access.Read, access.Group(name)), queue.CheckName(name)); err != nil {
		return err
	}
	return a.withLatestView(ctx, func(view *fsm.View) error {
		if _, exists := view.ShareGroup(name); exists {
			if err := a.requireNoMembers(ctx, name); err != nil {
				return err
			}
		}
		c := &metav1.ChangeShareGroup{Group: name}
		seen := make(map[string]bool)
		for i := range topics {
			st := &topics[i]
			if seen[st.Name] {
				return reason.Invalid("topics", "topic %.255q appears twice", st.Name)
			}
			seen[st.Name] = true
			if t, ok := a.resolveShareTopic(ctx, view, access.Read, st); ok {
				if err := a.addRestarts(ctx, view, c, t, st.Partitions); err != nil {
					return err
				}
			}
		}
		return a.commitReset(ctx, view, c)
	})
}

// addRestarts adds the valid offsets of a topic to a command, and sets the errors of the others.
func (a *Queues) addRestarts(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup, t *fsm.Topic, offsets []ShareOffset) error {
	config := view.GroupConfig(c.GetGroup())
	if err := groupconfig.Check(config, config, []*fsm.Topic{t}); err != nil {
		return err
	}
	starts, err := a.queues.StartOffsets(ctx, config, t)
	if err != nil {
		return err
	}
	ends, err := a.broker.Reader().ListOffsets(ctx, t.Name, nil, fetch.Latest.With(fetch.ReadUncommitted))
	if err != nil {
		return err
	}
	if ends[0].PartitionID != t.PartitionIDs[0] { // The topic was recreated, and may have fewer partitions.
		return locate.TopicNotFound(t.Name)
	}
	before := len(c.GetRestart())
	for i := range offsets {
		o := &offsets[i]
		if o.Err != nil {
			continue
		}
		if o.Offset == noShareOffset {
			o.Offset = starts[o.Partition].GetOffset()
		}
		if o.Offset, o.Err = a.offsetInLog(t.Name, ends[o.Partition], o.Offset); o.Err == nil {
			c.Restart = append(c.Restart, &metav1.ShareOffset{PartitionId: t.PartitionIDs[o.Partition], Offset: o.Offset})
		}
	}
	if len(c.GetRestart()) > before {
		c.Subscribe = append(c.Subscribe, starts...)
	}
	return nil
}

// DeleteShareOffsets removes topics from a share group that has no members.
func (a *Queues) DeleteShareOffsets(ctx context.Context, name string, topics []ShareTopic) error {
	if err := cmp.Or(a.auth.Authorize(ctx, access.Delete, access.Group(name)), queue.CheckName(name)); err != nil {
		return err
	}
	view, g, err := a.queues.FindCurrent(ctx, name)
	if err != nil {
		return err
	}
	if err := a.requireNoMembers(ctx, name); err != nil {
		return err
	}
	c := &metav1.ChangeShareGroup{Group: name}
	var removed []string
	for i := range topics {
		switch t, ok := a.resolveShareTopic(ctx, view, access.Read, &topics[i]); {
		case ok && g.HasTopic(t.UUID):
			c.Unsubscribe, removed = append(c.Unsubscribe, t.UUID[:]), append(removed, t.Name)
		case ok:
			topics[i] = ShareTopic{Name: t.Name, Err: reason.New(reason.TopicNotFound, "the share group has no offsets in topic %s", t.Name)}
		}
	}
	if len(removed) == 0 {
		return nil
	}
	return a.commitChange(ctx, view, c, "alter queue %q%s", name, events.Prefixed(": ", events.List("remove topics", removed)))
}
