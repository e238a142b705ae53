package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerMember follows the Java client's membership manager for the consumer protocol (KIP-848).
type consumerMember struct {
	membership

	// reported holds the partitions that the last heartbeat has reported. It is nil if that heartbeat failed, and the
	// next one must then have all fields.
	reported []int32
}

// NewConsumerMember returns a member of the consumer protocol that has not joined yet.
func NewConsumerMember(c *Client, cfg MemberConfig, id string) GroupMember {
	return &consumerMember{membership: membership{Client: c, MemberConfig: cfg, id: id}}
}

// Heartbeat implements GroupMember.
func (m *consumerMember) Heartbeat(ctx context.Context) error {
	req, owned := m.request(m.epoch), append([]int32{}, m.owned...)
	if m.reported == nil {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames = int32(m.RebalanceTimeout.Milliseconds()), []string{m.Topic}
	}
	if m.reported == nil || !slices.Equal(m.reported, owned) {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if len(owned) > 0 {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: m.TopicID, Partitions: owned})
		}
	}
	m.reported = nil
	sent := time.Now()
	resp, err := attempt(ctx, &m.membership, req, heartbeatCode)
	if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.FencedMemberEpoch) {
		m.epoch = 0
		m.lose(err)
		return nil
	}
	if err != nil {
		return fatal(err)
	}
	m.epoch, m.reported = resp.MemberEpoch, owned
	if resp.Assignment != nil {
		var assigned []int32
		for _, t := range resp.Assignment.Topics {
			assigned = append(assigned, t.Partitions...)
		}
		m.accept(assigned)
	}
	if !m.revoking() {
		m.settled = sent
	}
	m.renew(sent)
	return nil
}

func (m *consumerMember) request(epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: m.Group, MemberID: m.id, MemberEpoch: epoch, InstanceID: m.instanceID(), RebalanceTimeoutMillis: -1,
	}
}

func heartbeatCode(r *kmsg.ConsumerGroupHeartbeatResponse) int16 { return r.ErrorCode }

// Rebalancing implements GroupMember.
func (m *consumerMember) Rebalancing() bool { return m.revoking() }

// Rebalance implements GroupMember.
func (m *consumerMember) Rebalance(ctx context.Context) error {
	m.own(m.assigned)
	return m.Heartbeat(ctx)
}

// Commit implements GroupMember. Only a heartbeat makes the member lose its partitions.
func (m *consumerMember) Commit(ctx context.Context, metadata map[int32]string) error {
	return m.commit(ctx, 9, metadata)
}

// Leave implements GroupMember.
func (m *consumerMember) Leave(ctx context.Context) {
	m.own(nil)
	epoch := int32(-1)
	if m.InstanceID != "" {
		epoch = -2
	}
	_, _ = attempt(ctx, &m.membership, m.request(epoch), heartbeatCode) // otherwise the session expires
}
