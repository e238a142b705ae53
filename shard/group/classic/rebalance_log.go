package classic

import (
	"fmt"
	"strings"
)

const (
	// RebalanceMessage is logged once for each rebalance, in groups of either protocol.
	RebalanceMessage = "consumer group is rebalancing"
	// removalMessage is logged when a member is removed during a rebalance. Such a removal does not start another
	// rebalance.
	removalMessage = "removed a member from a rebalancing consumer group"
	reasonPrefix   = " (client reason: "
)

// RebalanceStart describes the start of a rebalance.
type RebalanceStart struct {
	// Generation is the generation that the rebalance will produce.
	Generation int32
	Members    int
	// By is the member that caused the rebalance.
	By    Member
	Cause string
}

// rejoinCause returns the cause of a rebalance that a current member starts. A subscription also lists the partitions
// that the member owns, so it can change although the topics are the same. Only the group leader can start a rebalance
// with an unchanged subscription.
func rejoinCause(subscriptionChanged, sameTopics bool) string {
	switch {
	case !subscriptionChanged:
		return "the leader rejoined, usually because the partitions of a subscribed topic changed"
	case sameTopics:
		return "the member rejoined, usually to hand over partitions or because the partitions of a subscribed topic changed"
	default:
		return "the member rejoined with a different subscription"
	}
}

// WithReason appends the reason that a client has given (KIP-800) to the cause of a rebalance.
func WithReason(cause, reason string) string {
	if reason == "" {
		return cause
	}
	return fmt.Sprintf("%s%s%.255s)", cause, reasonPrefix, reason)
}

// WithoutReason reverses WithReason.
func WithoutReason(cause string) string {
	cause, _, _ = strings.Cut(cause, reasonPrefix)
	return cause
}

// LeaveCause returns the rebalance cause for a LeaveGroup request. A request without a member id comes from an
// administrator, who identifies a static member by its instance id.
func LeaveCause(by MemberRef) string {
	if by.MemberID == "" {
		return WithReason("an administrator removed the member", by.Reason)
	}
	return WithReason("the member left", by.Reason)
}

// logMember logs a rebalance event that concerns member m. The logged epoch is the generation that the rebalance will
// produce.
func (g *liveGroup) logMember(message string, m *member, cause string) {
	g.log.Info(message, "protocol", "classic", "epoch", g.Generation+1, "members", len(g.members),
		"member", m.ID, "instance", m.InstanceID, "client", m.ClientID, "host", m.ClientHost, "cause", cause)
}
