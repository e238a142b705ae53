package kafka

import (
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// leaderHints collects the current partition leaders to report to a client that contacted the wrong node. Reporting
// them saves the client a Metadata request (KIP-951).
type leaderHints struct {
	nodes    map[string]endpoint
	reported map[string]endpoint // the leaders reported so far; the response also lists their addresses
}

// leader returns the broker id and epoch of a partition's leader, or -1 and -1 if the leader is unknown.
func (h *leaderHints) leader(c *requestContext, next locate.LeaderHint) (id, epoch int32) {
	if next.LeaderID == "" {
		return -1, -1
	}
	if h.nodes == nil {
		h.nodes, h.reported = c.endpoints(c.broker.View()), make(map[string]endpoint)
	}
	e, ok := h.nodes[next.LeaderID]
	if !ok {
		return -1, -1
	}
	h.reported[next.LeaderID] = e
	return e.number, next.LeaderEpoch
}

// redirects reports whether an error only sends the client to another node that is confirmed as the leader. That follows
// every planned transfer, and is no failure of the cluster.
func (c *requestContext) redirects(hint locate.LeaderHint) bool {
	return hint.LeaderID != "" && hint.LeaderID != c.cfg.NodeID
}

var errRedirected = reason.Sentinel(reason.NotLeader, "another node leads the partition")

// unlessRedirect returns err, or an error with the reason NOT_LEADER if err only redirects the client.
func (c *requestContext) unlessRedirect(err error, hint locate.LeaderHint) error {
	if err != nil && c.redirects(hint) {
		return errRedirected
	}
	return err
}
