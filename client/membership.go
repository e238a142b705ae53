package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// membership is a consumer's state in its group. The protocol follows KIP-848: each heartbeat lists the partitions that
// the member still owns, and the response lists the partitions that it may own. Consumer.mu guards the fields.
//
// A heartbeat reports both the partitions that the consumer is reading and the partitions in the assigned field.
// Otherwise the coordinator would treat a newly assigned partition as released just before Poll starts reading it.
type membership struct {
	wakeup // triggers an immediate heartbeat

	id             string
	sequence       int64 // sequence number of the last heartbeat
	commitSequence int64 // sequence number of the last commit
	epoch          int32 // 0 until the member has joined
	interval       time.Duration
	// lastHeartbeat is when the last successful heartbeat was sent. The coordinator expires the session no earlier than
	// SessionTimeout after this time.
	lastHeartbeat  time.Time
	assigned       map[TopicPartition]uint64 // IDs of the assigned partitions; 0 if the node sent no ID
	rebalanceDue   bool                      // the next Poll must compare the partitions with assigned
	handover       *handover                 // the commit that precedes a revocation, or nil
	lost           []TopicPartition          // to be passed to OnLost by the next Poll
	pollExpired    bool                      // the member left because MaxPollInterval expired
	expiryReported bool                      // Poll has returned ErrMaxPollInterval
	lastRejection  string                    // reason why the group last rejected a heartbeat
	started        bool
}

func newMembership() *membership {
	return &membership{id: newMemberID(), wakeup: newWakeup(), assigned: make(map[TopicPartition]uint64)}
}

func newMemberID() string { return strings.ToLower(ulid.Make().String()) }

// resumeLocked lets a member rejoin after Poll has returned ErrMaxPollInterval.
func (m *membership) resumeLocked() {
	m.lastRejection = ""
	if m.pollExpired && m.expiryReported {
		m.pollExpired, m.expiryReported = false, false
		m.notify()
	}
}

// runHeartbeats sends heartbeats until the consumer is closed.
func (r *Consumer) runHeartbeats() {
	m := r.member
	timer := time.NewTimer(0)
	defer timer.Stop()
	// A heartbeat that hangs must not delay the loss of the partitions, because the coordinator reassigns them on time.
	expiry := time.AfterFunc(r.cfg.SessionTimeout, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.checkExpiredLocked()
	})
	defer expiry.Stop()
	for tries := 0; ; {
		select {
		case <-timer.C:
		case <-m.wakeup:
		case <-r.ctx.Done():
			return
		}
		wait := r.cfg.MaxPollInterval
		if !r.checkPollDeadline() {
			var err error
			if wait, err = r.heartbeat(); err == nil {
				tries = 0
				expiry.Reset(r.untilSessionExpires())
			} else {
				tries++
				wait = max(backoffAfter(tries), retryDelay(err))
			}
			wait = min(wait, r.untilPollDeadline())
		}
		timer.Reset(wait)
	}
}

// untilSessionExpires returns the time left until the coordinator may expire the session.
func (r *Consumer) untilSessionExpires() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Until(r.member.lastHeartbeat.Add(r.cfg.SessionTimeout))
}

// untilPollDeadline returns the time left until MaxPollInterval expires.
func (r *Consumer) untilPollDeadline() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.polling {
		return r.cfg.MaxPollInterval
	}
	return max(time.Until(r.lastPoll.Add(r.cfg.MaxPollInterval)), time.Millisecond)
}

// checkPollDeadline reports whether MaxPollInterval has expired. The first call after the expiry also leaves the group.
func (r *Consumer) checkPollDeadline() bool {
	r.mu.Lock()
	m := r.member
	if m.pollExpired {
		r.mu.Unlock()
		return true
	}
	if r.polling || time.Since(r.lastPoll) < r.cfg.MaxPollInterval {
		r.mu.Unlock()
		return false
	}
	m.pollExpired = true
	epoch := m.epoch
	r.loseMembershipLocked("Poll was not called for " + r.cfg.MaxPollInterval.String())
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(r.ctx, r.cfg.SessionTimeout)
	defer cancel()
	if err := r.leaveGroup(ctx, epoch, false); err != nil {
		r.c.cfg.Logger.Warn("failed to leave the consumer group; the session will expire instead", "group", r.cfg.Group, "err", err)
		return true // The old session may still hold the partitions and the instance ID, so the member keeps its ID.
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	m.id = newMemberID() // A delayed attempt to leave must not remove the member after it has rejoined.
	return true
}

// heartbeat sends one heartbeat, applies the response, and returns the time until the next heartbeat.
func (r *Consumer) heartbeat() (time.Duration, error) {
	req, sentAt := r.heartbeatRequest()
	ctx, cancel := context.WithTimeout(r.ctx, max(r.cfg.SessionTimeout/2, time.Second))
	defer cancel()
	res, err := request(ctx, r.c, idempotent, api.GroupHeartbeat, req)
	if r.ctx.Err() != nil {
		return 0, ErrClosed
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.heartbeatFailedLocked(err)
		return 0, err
	}
	m := r.member
	if m.pollExpired || r.checkExpiredLocked() || r.sessionExpired(sentAt) {
		return 0, nil // the membership ended before the response arrived
	}
	m.lastHeartbeat, m.epoch, m.lastRejection = sentAt, res.GetMemberEpoch(), ""
	m.interval = time.Duration(res.GetHeartbeatIntervalMs()) * time.Millisecond
	assigned := make(map[TopicPartition]uint64)
	for _, tp := range res.GetAssigned() {
		for i, number := range tp.GetPartitions() {
			id := uint64(0)
			if ids := tp.GetPartitionIds(); i < len(ids) {
				id = ids[i]
			}
			assigned[TopicPartition{tp.GetTopic(), number}] = id
		}
	}
	if !maps.Equal(m.assigned, assigned) {
		m.assigned, m.rebalanceDue = assigned, true
		r.c.metrics.rebalances.Inc()
		r.c.cfg.Logger.Info("received a new partition assignment", "group", r.cfg.Group, "member", m.id, "epoch", m.epoch, "partitions", len(assigned))
	}
	if m.rebalanceDue = m.rebalanceDue || r.rebalancePendingLocked(); m.rebalanceDue {
		r.notify()
	}
	return m.interval, nil
}

func (r *Consumer) heartbeatRequest() (req *streamhousev1.GroupHeartbeatRequest, sentAt time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.member
	r.checkExpiredLocked()
	m.sequence++
	req = &streamhousev1.GroupHeartbeatRequest{
		Group: r.cfg.Group, MemberId: m.id, InstanceId: r.cfg.InstanceID, ClientId: r.c.cfg.ClientID,
		MemberEpoch: m.epoch, Sequence: m.sequence, Topics: r.cfg.Topics,
		SessionTimeoutMs: int32(r.cfg.SessionTimeout.Milliseconds()), RebalanceTimeoutMs: int32(r.cfg.MaxPollInterval.Milliseconds()),
	}
	req.Owned = r.ownedProtoLocked()
	return req, time.Now()
}

// ownedProtoLocked returns the partitions to report in a heartbeat: those that the consumer is reading and those that
// were newly assigned. A partition of a recreated topic is temporarily listed twice, with its old and its new ID.
func (r *Consumer) ownedProtoLocked() []*streamhousev1.TopicPartitions {
	owned := make(map[string]*streamhousev1.TopicPartitions)
	add := func(tp TopicPartition, id uint64) {
		o := owned[tp.Topic]
		if o == nil {
			o = &streamhousev1.TopicPartitions{Topic: tp.Topic}
			owned[tp.Topic] = o
		}
		o.Partitions, o.PartitionIds = append(o.Partitions, tp.Partition), append(o.PartitionIds, id)
	}
	for tp, p := range r.partitions {
		add(tp, p.id)
	}
	for tp, id := range r.member.assigned {
		if p := r.partitions[tp]; p == nil || p.isRecreated(id) {
			add(tp, id)
		}
	}
	var list []*streamhousev1.TopicPartitions
	for _, topic := range slices.Sorted(maps.Keys(owned)) {
		o := owned[topic]
		if slices.Contains(o.PartitionIds, 0) {
			o.PartitionIds = nil // some IDs are unknown, so identify all partitions by number
		}
		list = append(list, o)
	}
	return list
}

// heartbeatFailedLocked drops the membership if the coordinator no longer accepts it, and reports permanent errors to
// Poll.
func (r *Consumer) heartbeatFailedLocked(err error) {
	m := r.member
	switch {
	case errors.Is(err, ErrUnknownMember), errors.Is(err, ErrFencedMember):
		r.loseMembershipLocked(err.Error())
		m.notify() // rejoin immediately
	case retryable(err, idempotent):
		// Keep the partitions until the session expires.
	case m.lastRejection != string(reasonOf(err)):
		m.lastRejection = string(reasonOf(err))
		r.pushErrorLocked(err)
	}
}

// sessionExpired reports whether a session whose last heartbeat was sent at the given time may have expired. It checks
// both the monotonic clock and the wall clock, because the former stops while the machine is suspended and the latter
// can be set back.
func (r *Consumer) sessionExpired(lastHeartbeat time.Time) bool {
	now := time.Now()
	return max(now.Sub(lastHeartbeat), now.Round(0).Sub(lastHeartbeat.Round(0))) >= r.cfg.SessionTimeout
}

// checkExpiredLocked reports whether the session may have expired. If so, it drops all partitions, because the
// coordinator may have reassigned them.
func (r *Consumer) checkExpiredLocked() bool {
	m := r.member
	if m.epoch == 0 || !r.sessionExpired(m.lastHeartbeat) {
		return false
	}
	r.loseMembershipLocked("no heartbeat succeeded for " + r.cfg.SessionTimeout.String())
	return true
}

// loseMembershipLocked drops all partitions and resets the membership, so that the next heartbeat rejoins the group.
func (r *Consumer) loseMembershipLocked(reason string) {
	m := r.member
	lost := r.dropAllLocked()
	m.epoch, m.assigned, m.handover = 0, make(map[TopicPartition]uint64), nil
	m.lost = sortPartitions(append(m.lost, lost...))
	r.c.metrics.lost.Add(float64(len(lost)))
	r.c.cfg.Logger.Warn("lost consumer group membership", "group", r.cfg.Group, "member", m.id, "partitions", len(lost), "reason", reason)
	r.notify()
}

func (r *Consumer) dropAllLocked() []TopicPartition {
	var dropped []TopicPartition
	for tp, p := range r.partitions {
		dropped = append(dropped, tp)
		r.removeLocked(p)
	}
	return dropped
}

func (r *Consumer) dropAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropAllLocked()
}

// leave commits the processed records, unless ManualCommit is set, and leaves the group.
func (r *Consumer) leave(ctx context.Context) error {
	r.mu.Lock()
	owned := slices.Collect(maps.Values(r.partitions))
	r.mu.Unlock()
	var errs []error
	if r.cfg.Group != "" && !r.cfg.ManualCommit {
		errs = append(errs, r.commitProcessed(ctx), r.unreportedLoss())
	}
	if r.member == nil {
		return errors.Join(errs...)
	}
	r.mu.Lock()
	r.checkExpiredLocked()
	lost := r.member.lost
	r.member.lost = nil
	owned = slices.DeleteFunc(owned, func(p *partition) bool { return r.partitions[p.TopicPartition] != p }) // skip partitions that were lost during the commit
	r.mu.Unlock()
	r.runCallback(ctx, r.cfg.OnLost, lost)
	r.runCallback(ctx, r.cfg.OnRevoked, topicPartitionsOf(owned))
	r.cancel() // stop the heartbeats, which would rejoin the group
	r.wg.Wait()
	r.mu.Lock()
	epoch, sentHeartbeat := r.member.epoch, r.member.sequence > 0
	r.mu.Unlock()
	if sentHeartbeat { // a join may have succeeded even if its response never arrived
		errs = append(errs, r.leaveGroup(ctx, epoch, r.cfg.InstanceID != ""))
	}
	return errors.Join(errs...)
}

func (r *Consumer) leaveGroup(ctx context.Context, epoch int32, temporary bool) error {
	_, err := request(ctx, r.c, idempotent, api.LeaveGroup, &streamhousev1.LeaveGroupRequest{Group: r.cfg.Group, MemberId: r.member.id, MemberEpoch: epoch, Away: temporary})
	return err
}
