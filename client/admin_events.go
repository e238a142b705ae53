package client

import (
	"context"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Events is the recent history of a cluster.
type Events struct {
	// Events is sorted by time, newest first.
	Events []Event
	// MissingNodes lists the nodes that did not respond. Events that only they have seen are missing.
	MissingNodes []string
}

// Event is something that happened in a cluster.
type Event struct {
	// Time is the clock of the node that saw the event first.
	Time time.Time
	// Kind is "change", "client", "election", "mirror", "node", "queue", "rebalance", "repair", "scaling", "storage",
	// "transaction" or "trim", and later versions may add kinds. Severity is "info", "warning" or "error".
	Kind, Severity string
	// Message describes the event. Its wording may change between versions.
	Message string
	// Node and Group are the node and the consumer group that the event is about. Either may be empty.
	Node, Group string
	// Shards lists the shards that the event is about, in order.
	Shards []uint32
}

// ClusterEvents returns the newest events of the cluster, at most 1,000. A limit of 0 means 100. Nodes keep their
// events in memory, so a restart of all nodes clears the history. It returns [ErrFeatureLevelTooLow] if the node runs a
// version that records no events.
func (a *Admin) ClusterEvents(ctx context.Context, limit int32) (Events, error) {
	res, err := request(ctx, a.c, idempotent, api.ListClusterEvents, &streamhousev1.ListClusterEventsRequest{Limit: limit})
	if err != nil {
		return Events{}, explainUnimplemented(err, "the node runs a version that records no events; connect to an upgraded node")
	}
	out := Events{MissingNodes: res.GetMissingNodes()}
	for _, e := range res.GetEvents() {
		out.Events = append(out.Events, Event{
			Time: time.UnixMilli(e.GetTimeMs()), Kind: e.GetKind(), Severity: e.GetSeverity(), Message: e.GetMessage(),
			Node: e.GetNodeId(), Group: e.GetGroup(), Shards: e.GetShards(),
		})
	}
	return out, nil
}
