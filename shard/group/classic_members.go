package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// This file serves the requests of the classic protocol. Package classic handles them unless the group also has members
// of the consumer protocol. In such a mixed group, no member computes an assignment and no request waits:
//
//   - JoinGroup is the member's heartbeat in the consumer protocol. Its subscription lists the owned partitions, and
//     the generation in its response is the member's epoch.
//   - SyncGroup returns the partitions that the JoinGroup has assigned.
//   - Heartbeat extends the session, and tells the member to rejoin if its assignment should change.

// byProtocol calls one of two functions, depending on whether the coordinator assigns a group's partitions. If the
// group is converted in the meantime, the first call fails to find the member, and byProtocol starts over.
func (c *Coordinator) byProtocol(name string, inClassic, inConsumer func() error) (err error) {
	for range maxConversionAttempts {
		hasConsumers, before := c.protocolOf(name)
		if !hasConsumers {
			if err = inClassic(); !errors.Is(err, classic.ErrConverted) {
				return err
			}
			continue
		}
		if err = inConsumer(); !errors.Is(err, ErrUnknownMember) {
			return err
		}
		if hasConsumers, after := c.protocolOf(name); hasConsumers && after == before {
			return err
		}
	}
	return err
}

// protocolOf reports whether a group has members whose partitions the coordinator assigns. It also returns how often
// the group was converted, which reveals a conversion even if another one has reversed it.
func (c *Coordinator) protocolOf(name string) (hasConsumers bool, conversions uint64) {
	c.log.Read(func(r *Registry) {
		if g := r.groups[name]; g != nil {
			hasConsumers, conversions = !g.membership.Empty(), g.conversions
		}
	})
	return hasConsumers, conversions
}

func (c *Coordinator) hasConsumers(name string) bool {
	has, _ := c.protocolOf(name)
	return has
}

// JoinClassic adds a classic member to a group. In a classic group, it waits until all members have joined. If it
// returns classic.ErrMemberIDRequired, the result contains the new member id.
func (c *Coordinator) JoinClassic(ctx context.Context, j *classic.Join) (res classic.JoinResult, err error) {
	defer func() { c.logLimit(j.Group, err) }()
	if err := c.checkKafkaWrite(j.Group); err != nil {
		return res, err
	}
	if err := c.checkNameBudget(j.Group, nil); err != nil {
		return res, err
	}
	if err := c.admitJoin(ctx, j.Group, time.Duration(j.RebalanceTimeoutMs)*time.Millisecond); err != nil {
		return res, err
	}
	j.ClientID = truncate(j.ClientID, MaxKafkaNameBytes)
	err = c.byProtocol(j.Group,
		func() (err error) { res, err = c.classic.Join(ctx, j); return err },
		func() (err error) { res, err = c.joinMixed(ctx, j); return err })
	return res, err
}

func (c *Coordinator) joinMixed(ctx context.Context, j *classic.Join) (res classic.JoinResult, err error) {
	protocols, subscription, err := c.checkMixedJoin(j)
	if err != nil {
		return res, err
	}
	key := memberKey{j.Group, cmp.Or(j.MemberID, j.NewID())}
	if j.MemberID == "" && j.InstanceID == "" && j.RequireMemberID {
		c.sessions.invite(key, time.Now())
		return classic.JoinResult{MemberID: key.member, Generation: -1}, classic.ErrMemberIDRequired
	}
	stored, err := c.findRejoining(j, subscription)
	if err != nil {
		return res, err
	}
	view, err := c.viewWith(ctx, subscription.Owned)
	if err != nil {
		return res, err
	}
	h := Heartbeat{Epoch: stored.Epoch, Owned: ClassicPartitions(view, subscription.Owned), Spec: classicSpec(&classic.Member{
		ID: key.member, InstanceID: j.InstanceID, ClientID: j.ClientID, ClientHost: j.ClientHost,
		SessionTimeoutMs: j.SessionTimeoutMs, RebalanceTimeoutMs: j.RebalanceTimeoutMs, Protocols: protocols,
	})}
	if h.Sequence, err = c.touchClassic(key, stored.Sequence); err != nil {
		return res, err
	}
	result, err := c.heartbeat(ctx, j.Group, h)
	switch {
	case errors.Is(err, ErrFencedEpoch): // the member's session has ended, or another of its joins came first
		return res, classic.ErrRebalancing
	case errors.Is(err, ErrInstanceInUse):
		return res, classic.ErrFencedInstance
	case err != nil:
		return res, err
	}
	c.sessions.update(key, func(sess *session) {
		if sess.invited = false; len(stored.Revoking) == 0 || result.Epoch != stored.Epoch {
			sess.revokingSince = time.Time{} // the member has done what its rebalance timeout was running for
		}
	})
	res = classic.JoinResult{MemberID: key.member, Generation: result.Epoch, ProtocolType: classic.ConsumerType, Protocol: protocols[0].Name}
	return res, nil
}

// findRejoining returns the member whose id a join has. It returns the zero Member if the join is that of a new one.
func (c *Coordinator) findRejoining(j *classic.Join, s classic.Subscription) (Member, error) {
	if j.MemberID == "" {
		return Member{}, nil
	}
	m, err := c.findConsumer(j.Group, j.MemberID, &j.InstanceID)
	switch {
	case errors.Is(err, classic.ErrFencedInstance):
		if holder, _ := c.findConsumer(j.Group, "", &j.InstanceID); holder.Sequence == 0 {
			return m, ErrUnknownMember // the static member restarted while the conversion was in flight, and must start over
		}
	case errors.Is(err, ErrUnknownMember) && j.InstanceID == "":
		// A member that was removed may still consume its partitions. Unlike Kafka, the coordinator does not accept it
		// as a new member, which would let it commit for them. The error makes the client drop them.
		if len(s.Owned) == 0 || c.sessions.get(memberKey{j.Group, j.MemberID}).invited {
			return m, nil
		}
	}
	return m, err
}

// checkMixedJoin returns the protocols and the subscription of a classic member, if the coordinator can assign its
// partitions. The first protocol is the one that the member is told to use. It is the member's preference, unless only
// a later one lists owned partitions: franz-go can prefer an eager assignor while it rebalances cooperatively.
func (c *Coordinator) checkMixedJoin(j *classic.Join) (protocols []classic.Protocol, s classic.Subscription, err error) {
	mixed := fmt.Errorf("%w, whose members use the consumer protocol", classic.ErrInconsistentProtocol)
	if err := c.checkMixedGroups(mixed); err != nil {
		return nil, s, err
	}
	if j.ProtocolType != classic.ConsumerType || len(j.Protocols) == 0 {
		return nil, s, mixed
	}
	first := max(0, slices.IndexFunc(j.Protocols, func(p classic.Protocol) bool {
		s, _ := classic.ParseSubscription(p.Metadata)
		return len(s.Owned) > 0
	}))
	protocols = slices.Concat(j.Protocols[first:first+1], j.Protocols[:first], j.Protocols[first+1:])
	s, ok := classic.ParseSubscription(protocols[0].Metadata)
	if !ok {
		return nil, s, fmt.Errorf("%w: the subscription is malformed", mixed)
	}
	c.log.Read(func(r *Registry) { // as in Kafka, this check precedes ErrMemberIDRequired
		if g := r.groups[j.Group]; g != nil {
			err = g.membership.admitClassic(Spec{MemberID: j.MemberID, InstanceID: j.InstanceID, Protocols: protocols})
		}
	})
	return protocols, s, err
}

// touchClassic extends the session of a classic member of a mixed group, and returns the next sequence. A join does not
// prove that such a member has released its partitions, so it never counts as one.
func (c *Coordinator) touchClassic(key memberKey, storedSequence int64) (sequence int64, err error) {
	if sequence, err = c.sessions.touchNext(key, -1, storedSequence, time.Now()); err != nil {
		return 0, ErrUnknownMember
	}
	return sequence, nil
}

// withMixedMember validates a request from a classic member of a mixed group, and extends its session. It returns the
// result of f, which reads the replicated state.
func (c *Coordinator) withMixedMember(name string, by classic.MemberRef, f func(*Group, *member) error) error {
	if err := c.ready(name); err != nil {
		return err
	}
	var err, result error
	moved := c.readGroup(name, func(r *Registry) {
		var g Group
		if entry := r.groups[name]; entry != nil {
			g = entry.membership
		}
		m, holder := g.classicMember(by.MemberID), g.instance(by.InstanceID)
		switch {
		case holder != nil && holder.spec.MemberID != by.MemberID && holder.sequence == 0 && by.Generation > holder.epoch:
			err = ErrUnknownMember // the static member restarted while the conversion was in flight, and must join again
		case holder != nil && holder.spec.MemberID != by.MemberID:
			err = classic.ErrFencedInstance
		case m == nil || by.InstanceID != "" && holder == nil:
			err = ErrUnknownMember
		case m.sequence == 0 && by.Generation > m.epoch:
			result = classic.ErrRebalancing // the classic group started this generation while its conversion was in flight
		case by.Generation != m.epoch:
			err = classic.ErrIllegalGeneration
		default:
			result = f(&g, m)
		}
	})
	if err := cmp.Or(moved, err); err != nil {
		return err
	}
	_, err = c.touchClassic(memberKey{name, by.MemberID}, 0)
	return cmp.Or(err, result)
}

// SyncClassic returns a classic member's assignment. In a classic group, it waits until the group leader has sent the
// assignments.
func (c *Coordinator) SyncClassic(
	ctx context.Context, name string, by classic.MemberRef, assignments map[string][]byte,
) (res classic.SyncResult, err error) {
	inClassic := func() (err error) { res, err = c.classic.Sync(ctx, name, by, assignments); return err }
	err = c.byProtocol(name, inClassic, func() error {
		return c.withMixedMember(name, by, func(g *Group, m *member) error {
			res.ProtocolType, res.Protocol = classic.ConsumerType, m.spec.Protocols[0].Name
			switch {
			case m.epoch != g.epoch && len(m.revoking) == 0: // a revoking member needs its assignment to learn what to revoke
				return classic.ErrRebalancing
			case by.ProtocolType != nil && *by.ProtocolType != res.ProtocolType, by.Protocol != nil && *by.Protocol != res.Protocol:
				return classic.ErrInconsistentProtocol
			}
			res.Assignment = g.classicAssignment(m)
			return nil
		})
	})
	return res, err
}

// HeartbeatClassic extends a classic member's session. classic.ErrRebalancing tells the member to rejoin.
func (c *Coordinator) HeartbeatClassic(name string, by classic.MemberRef) error {
	return c.byProtocol(name, func() error { return c.classic.Heartbeat(name, by) }, func() error {
		return c.withMixedMember(name, by, func(g *Group, m *member) error {
			if g.mustRejoin(m) {
				return classic.ErrRebalancing
			}
			return nil
		})
	})
}

// RemoveMember serves LeaveGroup for both protocols, because administrators also use that request to remove members of
// the consumer protocol.
func (c *Coordinator) RemoveMember(ctx context.Context, name string, by classic.MemberRef) error {
	inConsumer := func() error { return c.LeaveConsumer(ctx, name, by, false) }
	return c.byProtocol(name, func() error {
		err := c.classic.Leave(ctx, name, by)
		if errors.Is(err, classic.ErrUnknownMember) {
			return cmp.Or(c.checkKafkaWrite(name), err)
		} else if err != nil {
			return err
		}
		// A conversion that is in flight still has the member, whose partitions would wait until its session has expired.
		unlock, err := c.lockConversion(ctx, name)
		if err != nil {
			return err
		}
		unlock()
		if c.hasConsumers(name) {
			_ = inConsumer() // the member has left, and otherwise its session expires
		}
		return nil
	}, inConsumer)
}
