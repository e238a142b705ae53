package group

import (
	"cmp"
	"slices"

	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// The causes of a rebalance that the registry can derive from a command.
const (
	causeJoined       = "the member joined"
	causeLeft         = "the member left"
	causeSubscription = "the member's subscription changed"
	causeAssignor     = "the member requested a different assignor"
	causeTopics       = "a subscribed topic was created, deleted or extended"
)

// rebalance describes the start of a new epoch, for logging.
type rebalance struct {
	epoch   int32
	members int
	by      Spec
	cause   string
}

// causeOf returns the cause to log if a heartbeat starts a new epoch. Call it before applying the heartbeat.
func (g *Group) causeOf(h Heartbeat) string {
	m := cmp.Or(g.members[h.Spec.MemberID], g.instance(h.Spec.InstanceID))
	switch {
	case m == nil:
		return causeJoined
	case m.spec.Pattern != h.Spec.Pattern || !slices.Equal(m.spec.SubscribedNames(), h.Spec.SubscribedNames()):
		return causeSubscription
	case m.spec.Assignor != h.Spec.Assignor:
		return causeAssignor
	default:
		return causeTopics
	}
}

// rebalanceSince describes the rebalance that started after the given epoch, or returns nil if the epoch is unchanged.
func (g *Group) rebalanceSince(epoch int32, by Spec, cause string) *rebalance {
	if g.epoch == epoch {
		return nil
	}
	return &rebalance{epoch: g.epoch, members: len(g.members), by: by, cause: cause}
}

func (c *Coordinator) logRebalance(name string, r *rebalance, cause string) {
	if r != nil {
		c.logger.Info(classic.RebalanceMessage, "group", name, "protocol", "consumer", "epoch", r.epoch, "members", r.members,
			"member", r.by.MemberID, "instance", r.by.InstanceID, "client", r.by.ClientID, "host", r.by.ClientHost, "cause", cmp.Or(cause, r.cause))
	}
}
