package kafka

import (
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// The limits of a member's session timeout. They are the same as for gRPC clients.
const (
	minSessionTimeout = time.Second
	maxSessionTimeout = 30 * time.Minute
)

// localGroup is like Broker.LocalGroup, but rejects an empty group id, as Kafka does for some requests.
func (c *requestContext) localGroup(ctx context.Context, op access.Operation, name string) (*broker.LocalGroup, error) {
	g, err := c.broker.LocalGroup(ctx, op, name)
	if name == "" && codeOf(err) != codeGroupAuthorization {
		return nil, errEmptyGroupID
	}
	return g, err
}

// joinGroup handles JoinGroup v0-v9 (KIP-62, KIP-345, KIP-394, KIP-559, KIP-800, KIP-814). It responds once all members
// have joined, or immediately if the group also has members of the consumer protocol (KIP-848).
func (c *requestContext) joinGroup(ctx context.Context, r *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrJoinGroupResponse()
	res.MemberID, res.Generation = r.MemberID, -1
	if r.Version < 7 { // the field is not nullable in these versions
		res.Protocol = new(string)
	}
	if session := time.Duration(r.SessionTimeoutMillis) * time.Millisecond; session < minSessionTimeout || session > maxSessionTimeout {
		res.ErrorCode = codeInvalidSessionTimeout
		return res, nil
	}
	g, err := c.localGroup(ctx, access.Read, r.Group)
	if err != nil {
		res.ErrorCode = groupCode(err)
		return res, nil
	}
	join := &classic.Join{
		MemberID: r.MemberID, InstanceID: stringOrEmpty(r.InstanceID), ClientID: c.clientID, ClientHost: "/" + c.host,
		SessionTimeoutMs: r.SessionTimeoutMillis, RebalanceTimeoutMs: r.RebalanceTimeoutMillis, ProtocolType: r.ProtocolType,
		RequireMemberID: r.Version >= 4, SupportsSkipAssignment: r.Version >= 9, Reason: stringOrEmpty(r.Reason),
	}
	if r.Version == 0 || r.RebalanceTimeoutMillis <= 0 {
		join.RebalanceTimeoutMs = r.SessionTimeoutMillis
	}
	names := []string{join.MemberID, join.InstanceID, join.ProtocolType} // stored strings must be valid UTF-8
	for _, p := range r.Protocols {
		names = append(names, p.Name)
		join.Protocols = append(join.Protocols, classic.Protocol{Name: p.Name, Metadata: p.Metadata})
	}
	if slices.ContainsFunc(names, func(s string) bool { return !utf8.ValidString(s) || len(s) > group.MaxKafkaNameBytes }) {
		res.ErrorCode = codeInvalidRequest
		return res, nil
	}
	joined, err := g.Join(ctx, join)
	if res.ErrorCode = joinGroupCode(err, join.Protocols); err != nil {
		c.explain(ctx, res.ErrorCode, err, "", -1)
		if joined.MemberID != "" {
			res.MemberID = joined.MemberID
		}
		return res, nil
	}
	res.Generation, res.MemberID, res.LeaderID = joined.Generation, joined.MemberID, joined.Leader
	res.ProtocolType, res.Protocol, res.SkipAssignment = &joined.ProtocolType, &joined.Protocol, joined.SkipAssignment
	for i := range joined.Members {
		m := kmsg.NewJoinGroupResponseMember()
		m.MemberID, m.InstanceID = joined.Members[i].ID, stringOrNull(joined.Members[i].InstanceID)
		m.ProtocolMetadata = joined.Members[i].Subscription(joined.Protocol)
		res.Members = append(res.Members, m)
	}
	return res, nil
}

// syncGroup handles SyncGroup v0-v5 (KIP-345, KIP-559). It returns a member's assignment once the group leader has sent
// the assignments.
func (c *requestContext) syncGroup(ctx context.Context, r *kmsg.SyncGroupRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrSyncGroupResponse()
	if r.Version >= 5 && (r.ProtocolType == nil || r.Protocol == nil) {
		res.ErrorCode = codeInconsistentProtocol
		return res, nil
	}
	g, err := c.localGroup(ctx, access.Read, r.Group)
	if err != nil {
		res.ErrorCode = syncGroupCode(err)
		return res, nil
	}
	assignments := make(map[string][]byte, len(r.GroupAssignment))
	for _, a := range r.GroupAssignment {
		assignments[a.MemberID] = a.MemberAssignment
	}
	synced, err := g.Sync(ctx, classic.MemberRef{
		MemberID: r.MemberID, InstanceID: stringOrEmpty(r.InstanceID), Generation: r.Generation, ProtocolType: r.ProtocolType, Protocol: r.Protocol,
	}, assignments)
	if res.ErrorCode = syncGroupCode(err); res.ErrorCode != 0 {
		return res, nil
	}
	res.ProtocolType, res.Protocol, res.MemberAssignment = &synced.ProtocolType, &synced.Protocol, synced.Assignment
	return res, nil
}

// heartbeat handles Heartbeat v0-v4 (KIP-345).
func (c *requestContext) heartbeat(ctx context.Context, r *kmsg.HeartbeatRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrHeartbeatResponse()
	g, err := c.localGroup(ctx, access.Read, r.Group)
	if err == nil {
		err = g.Heartbeat(classic.MemberRef{MemberID: r.MemberID, InstanceID: stringOrEmpty(r.InstanceID), Generation: r.Generation})
	}
	res.ErrorCode = heartbeatCode(err)
	return res, nil
}

// leaveGroup handles LeaveGroup v0-v5 (KIP-345, KIP-800) for members of both group protocols.
func (c *requestContext) leaveGroup(ctx context.Context, r *kmsg.LeaveGroupRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrLeaveGroupResponse()
	g, err := c.localGroup(ctx, access.Read, r.Group)
	if err != nil {
		res.ErrorCode = groupCode(err)
		return res, nil
	}
	if r.Version < 3 {
		res.ErrorCode = groupCode(g.Leave(ctx, classic.MemberRef{MemberID: r.MemberID}))
		return res, nil
	}
	for _, m := range r.Members {
		out := kmsg.NewLeaveGroupResponseMember()
		out.MemberID, out.InstanceID = m.MemberID, m.InstanceID
		out.ErrorCode = groupCode(g.Leave(ctx, classic.MemberRef{MemberID: m.MemberID, InstanceID: stringOrEmpty(m.InstanceID), Reason: stringOrEmpty(m.Reason)}))
		if out.ErrorCode == codeNotCoordinator || out.ErrorCode == codeCoordinatorLoading { // clients retry only after a top-level error
			res.ErrorCode, res.Members = out.ErrorCode, nil
			break
		}
		res.Members = append(res.Members, out)
	}
	return res, nil
}
