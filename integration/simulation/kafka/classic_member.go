package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The names of the assignors. A member is cooperative if it supports only CooperativeSticky, and otherwise eager.
const (
	CooperativeSticky = "cooperative-sticky"
	Range             = "range"
)

const protocolType = "consumer"

var errPollTimeout = errors.New("the member has not completed a rebalance within its rebalance timeout")

// classicMember follows the Java client's ConsumerCoordinator.
type classicMember struct {
	membership

	assignors []string
	// recent selects the newest versions of the requests instead of those of Kafka 2.4.
	recent bool
	// stable is set from a successful SyncGroup until the next JoinGroup. Only then does the member send heartbeats and
	// commits.
	stable bool
	// rejoin is set if the coordinator has announced a rebalance.
	rejoin bool
	// assignedIn is the generation of the last assignment, or -1.
	assignedIn int32
}

// NewClassicMember returns a member of the classic protocol that has not joined yet.
func NewClassicMember(c *Client, cfg MemberConfig, assignors ...string) GroupMember {
	return &classicMember{
		membership: membership{Client: c, MemberConfig: cfg, epoch: -1}, assignors: assignors, recent: c.cfg.Rand.IntN(3) > 0, assignedIn: -1,
	}
}

func (m *classicMember) cooperative() bool {
	return len(m.assignors) == 1 && m.assignors[0] == CooperativeSticky
}

func (m *classicMember) version(old, recent int16) int16 {
	if m.recent {
		return recent
	}
	return old
}

// Heartbeat implements GroupMember.
func (m *classicMember) Heartbeat(ctx context.Context) error {
	if !m.stable {
		return nil
	}
	sent := time.Now()
	_, err := attempt(ctx, &m.membership,
		&kmsg.HeartbeatRequest{Version: m.version(3, 4), Group: m.Group, Generation: m.epoch, MemberID: m.id, InstanceID: m.instanceID()},
		func(r *kmsg.HeartbeatResponse) int16 { return r.ErrorCode })
	if err == nil && !m.Rebalancing() {
		m.settled = sent
	}
	if err == nil || errors.Is(err, kerr.RebalanceInProgress) {
		m.renew(sent)
	}
	return m.handle(err)
}

// handle reacts to the errors that all requests have in common, and returns those that are fatal.
func (m *classicMember) handle(err error) error {
	switch {
	case errors.Is(err, kerr.RebalanceInProgress):
		m.rejoin = true
	case errors.Is(err, kerr.UnknownMemberID):
		m.id = ""
		m.reset(err)
	case errors.Is(err, kerr.IllegalGeneration):
		m.reset(err)
	default:
		return fatal(err)
	}
	return nil
}

func (m *classicMember) reset(cause error) {
	m.epoch, m.assignedIn, m.stable = -1, -1, false
	m.lose(cause)
}

// Rebalancing implements GroupMember.
func (m *classicMember) Rebalancing() bool { return !m.stable || m.rejoin || m.revoking() }

// Rebalance implements GroupMember.
func (m *classicMember) Rebalance(ctx context.Context) error {
	// The group may have continued without a static member that is this late. A third of a session covers a slow request.
	if len(m.owned) > 0 && time.Since(m.settled) > m.RebalanceTimeout-m.SessionTimeout/3 {
		m.reset(errPollTimeout)
	}
	if !m.cooperative() {
		m.assigned = nil
	}
	m.own(m.assigned)
	m.stable, m.rejoin = false, false
	sent := time.Now()
	joined, err := m.join(ctx)
	if errors.Is(err, kerr.MemberIDRequired) {
		m.id = joined.MemberID
		joined, err = m.join(ctx)
	}
	if err != nil {
		return m.handle(err)
	}
	m.id, m.epoch = joined.MemberID, joined.Generation
	m.renew(sent)
	return m.handle(m.sync(ctx, joined, sent))
}

func (m *classicMember) join(ctx context.Context) (*kmsg.JoinGroupResponse, error) {
	subscription := kmsg.ConsumerMemberMetadata{Version: m.version(1, 3), Topics: []string{m.Topic}, Generation: m.assignedIn}
	if len(m.owned) > 0 {
		subscription.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: m.Topic, Partitions: m.owned}}
	}
	req := &kmsg.JoinGroupRequest{
		Version: m.version(5, 9), Group: m.Group, MemberID: m.id, InstanceID: m.instanceID(), ProtocolType: protocolType,
		SessionTimeoutMillis: int32(m.SessionTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(m.RebalanceTimeout.Milliseconds()),
	}
	for _, name := range m.assignors {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: subscription.AppendTo(nil)})
	}
	return attempt(ctx, &m.membership, req, func(r *kmsg.JoinGroupResponse) int16 { return r.ErrorCode })
}

// sync obtains the assignment of the generation that the member has joined with a request from the given time.
func (m *classicMember) sync(ctx context.Context, joined *kmsg.JoinGroupResponse, joinSent time.Time) (err error) {
	req := &kmsg.SyncGroupRequest{
		Version: m.version(3, 5), Group: m.Group, Generation: m.epoch, MemberID: m.id, InstanceID: m.instanceID(),
		ProtocolType: new(protocolType), Protocol: joined.Protocol,
	}
	if joined.LeaderID == m.id && !joined.SkipAssignment {
		if req.GroupAssignment, err = m.assign(joined.Members); err != nil {
			return err
		}
	}
	sent := time.Now()
	synced, err := attempt(ctx, &m.membership, req, func(r *kmsg.SyncGroupResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	var assignment kmsg.ConsumerMemberAssignment
	if err := assignment.ReadFrom(synced.MemberAssignment); err != nil {
		return errors.Join(ErrProtocol, errors.New("the assignment cannot be decoded"), err)
	}
	var assigned []int32
	for _, t := range assignment.Topics {
		assigned = append(assigned, t.Partitions...)
	}
	m.stable, m.assignedIn = true, m.epoch
	m.accept(assigned)
	if !m.revoking() {
		m.settled = joinSent
	}
	m.renew(sent)
	return nil
}

// Commit implements GroupMember.
func (m *classicMember) Commit(ctx context.Context, metadata map[int32]string) error {
	if !m.stable {
		return kerr.RebalanceInProgress
	}
	err := m.commit(ctx, m.version(7, 9), metadata)
	_ = m.handle(err) // the caller gets the error in any case
	return err
}

// Leave implements GroupMember. A static member sends no request.
func (m *classicMember) Leave(ctx context.Context) {
	m.own(nil)
	if m.InstanceID == "" && m.id != "" {
		req := &kmsg.LeaveGroupRequest{Version: m.version(3, 5), Group: m.Group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}}
		_, _ = attempt(ctx, &m.membership, req, func(r *kmsg.LeaveGroupResponse) int16 { return r.ErrorCode }) // or the session expires
	}
}
