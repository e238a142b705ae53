package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// maxConversionAttempts limits how often one request starts over because its group has changed in the meantime.
const maxConversionAttempts = 3

// checkMixedGroups returns an error that wraps rejection if some nodes may be too old for members of both protocols in
// one group.
func (c *Coordinator) checkMixedGroups(rejection error) error {
	if level := c.view().FeatureLevel(); level < fsm.FeatureLevelMixedGroups {
		return fmt.Errorf("%w; %w, but the cluster is at level %d", rejection, errMixedGroupsLevel, level)
	}
	return nil
}

// proposeHeartbeat appends a heartbeat to the log. If its member joins a classic group, the same entry converts the
// group.
func (c *Coordinator) proposeHeartbeat(ctx context.Context, name string, h Heartbeat) (result Result, err error) {
	if tooOld := c.checkMixedGroups(ErrClassic); tooOld != nil || h.Epoch != 0 || h.Spec.IsClassic() {
		result, err = c.propose(ctx, Command{Group: name, Heartbeat: &h})
		if errors.Is(err, ErrClassic) {
			c.logLimit(name, tooOld)
			return result, cmp.Or(tooOld, ErrUnknownMember) // the member was removed before the group became classic
		}
		return result, err
	}
	for range maxConversionAttempts {
		if result, err = c.proposeJoin(ctx, name, h); !errors.Is(err, errStaleConversion) {
			break
		}
	}
	return result, err
}

// proposeJoin makes one attempt to add a member of the consumer protocol.
func (c *Coordinator) proposeJoin(ctx context.Context, name string, h Heartbeat) (Result, error) {
	cmd := Command{Group: name, Heartbeat: &h}
	if c.classic.MayHaveMembers(name) {
		unlock, err := c.lockConversion(ctx, name)
		if err != nil {
			return Result{}, err
		}
		defer unlock()
		if cmd.Conversion, err = c.prepareConversion(ctx, name, &h); err != nil {
			return Result{}, err
		}
	}
	result, err := c.propose(ctx, cmd)
	if errors.Is(err, ErrClassic) {
		return result, errStaleConversion
	}
	return result, err
}

// lockConversion waits until a group is not being converted, and holds off its next conversion.
func (c *Coordinator) lockConversion(ctx context.Context, name string) (unlock func(), err error) {
	done := make(chan struct{})
	for {
		other, locked := c.converting.LoadOrStore(name, done)
		if !locked {
			return func() { c.converting.Delete(name); close(done) }, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// checkDisplaced keeps a static member that a classic member has replaced from taking its instance id back. The Go
// client rejoins whenever it has been removed, and a join would evict the newer member.
func (c *Coordinator) checkDisplaced(key memberKey, h Heartbeat) error {
	if h.Spec.IsClassic() || !c.heldByClassic(key.group, h.Spec.InstanceID) {
		return nil
	}
	if h.Epoch != 0 {
		c.sessions.update(key, func(sess *session) { sess.displaced = true })
	} else if c.sessions.get(key).displaced {
		return ErrInstanceInUse
	}
	return nil
}

// heldByClassic reports whether a member of the classic protocol has an instance id, in either kind of group.
func (c *Coordinator) heldByClassic(name, instanceID string) (held bool) {
	if instanceID == "" {
		return false
	}
	c.log.Read(func(r *Registry) {
		if g := r.groups[name]; g != nil && g.isClassic() {
			held = slices.ContainsFunc(g.classic.Members, func(m classic.Member) bool { return m.InstanceID == instanceID })
		} else if g != nil {
			m := g.membership.instance(instanceID)
			held = m != nil && m.spec.IsClassic()
		}
	})
	return held
}

// prepareConversion returns the conversion of a classic group, and adds the topics of its members to h. It returns nil
// if the group no longer has classic members.
//
// The classic coordinator continues to serve the group until the conversion is applied, because the outcome of the
// entry may remain unknown. That is safe: it can move a partition only by storing a generation, and of that entry and
// the conversion, the later one is rejected.
func (c *Coordinator) prepareConversion(ctx context.Context, name string, h *Heartbeat) (*Conversion, error) {
	handover, err := c.classic.HandOver(name)
	switch {
	case errors.Is(err, classic.ErrOpaque):
		return nil, fmt.Errorf("%w, and %w", ErrClassic, err)
	case errors.Is(err, classic.ErrNotCoordinator): // The shard's own error names the new leader.
		return nil, cmp.Or(c.ready(name), errStaleConversion)
	case err != nil || handover == nil:
		return nil, err
	}
	var claimed [][]classic.TopicPartitions
	for i := range handover.Members {
		claimed = append(claimed, handover.Members[i].Assigned, handover.Members[i].Retained)
	}
	view, err := c.viewWith(ctx, slices.Concat(claimed...))
	if err != nil {
		return nil, err
	}
	taken := make(map[uint64]bool)
	take := func(partitions []classic.TopicPartitions) []uint64 {
		return slices.DeleteFunc(ClassicPartitions(view, partitions), func(id uint64) bool {
			was := taken[id]
			taken[id] = true
			return was
		})
	}
	v := newConversion(handover.Stored)
	for i := range handover.Members {
		m := &handover.Members[i]
		v.Members = append(v.Members, Member{Spec: classicSpec(&m.Member), Epoch: m.Epoch, PreviousEpoch: m.Epoch, Target: take(m.Assigned)})
	}
	for i := range v.Members { // in a second pass, because an assignment overrides another member's outdated claim
		m := &v.Members[i]
		m.Assigned = slices.Sorted(slices.Values(append(take(handover.Members[i].Retained), m.Target...)))
		m.AssignmentEpochs = slices.Repeat([]int32{min(m.Epoch, v.Generation)}, len(m.Assigned))
		h.addTopics(view, m.Spec.Topics)
		c.sessions.forget(memberKey{name, m.Spec.MemberID}) // one from before an earlier conversion would have expired
	}
	return v, nil
}

// ClassicPartitions returns the sorted ids of those partitions of a classic member that exist.
func ClassicPartitions(view *fsm.View, partitions []classic.TopicPartitions) (ids []uint64) {
	for _, tp := range partitions {
		for _, number := range tp.Partitions {
			if id, ok := view.PartitionID(tp.Topic, number); ok {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// viewWith returns a view that has all of the partitions that exist. A partition that a stale view lacked would count
// as released.
func (c *Coordinator) viewWith(ctx context.Context, partitions []classic.TopicPartitions) (*fsm.View, error) {
	view := c.view()
	for _, tp := range partitions {
		if slices.ContainsFunc(tp.Partitions, func(number int32) bool { _, known := view.PartitionID(tp.Topic, number); return !known }) {
			err := c.barrier(ctx)
			return c.view(), err
		}
	}
	return view, nil
}

// classicSpec describes a classic member. Its first protocol has the subscription, as in Kafka.
func classicSpec(m *classic.Member) Spec {
	subscription, _ := classic.ParseSubscription(m.Protocols[0].Metadata)
	return Spec{
		Kafka: true, MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: strings.TrimPrefix(m.ClientHost, "/"),
		SessionTimeoutMs: m.SessionTimeoutMs, RebalanceTimeoutMs: m.RebalanceTimeoutMs, Protocols: m.Protocols,
		Topics: normalizeTopics(subscription.Topics), Rack: strings.ToValidUTF8(subscription.Rack, "\uFFFD"),
	}
}

// followConversions makes the classic coordinator drop the groups that have left its protocol, and start the sessions
// of those that have returned. The periodic check also calls it, because a conversion may be applied after its request
// has timed out.
func (c *Coordinator) followConversions() {
	var n uint64
	c.log.Read(func(r *Registry) { n = r.conversions })
	if c.conversionsSeen.Swap(n) != n {
		c.classic.Refresh()
	}
}

func (c *Coordinator) recordConversion(name string, to Protocol) {
	c.logger.Info("converted a consumer group to another protocol", "group", name, "protocol", string(to))
	cause := "the first member with that protocol joined"
	if to == ProtocolClassic {
		cause = "only members with that protocol remain"
	}
	c.events.Record(events.Event{
		Kind: events.KindRebalance, Group: name, Message: fmt.Sprintf("Group %s changed to the %s protocol, because %s.", name, to, cause),
	})
}
