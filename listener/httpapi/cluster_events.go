package httpapi

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
)

// EventList is the recent history of the cluster.
type EventList struct {
	Events       []Event  `json:"events" doc:"The events, newest first, without those about resources that the caller may not describe. If there are more than the limit, trims and rebalances displace others only up to a quarter of it, and changes keep up to half of it."`
	Total        int      `json:"total" doc:"The number of events that match, including those beyond the limit."`
	MissingNodes []string `json:"missing_nodes" doc:"The nodes that did not respond. Events that only they have seen are missing."`
}

// Event is something that happened in the cluster.
type Event struct {
	TimeMs   int64    `json:"time_ms" doc:"The clock of the node that saw the event first."`
	Kind     string   `json:"kind" enum:"election,node,rebalance,repair,scaling,storage,transaction,mirror,queue,change,trim,client" doc:"The category of the event. Later versions may add kinds."`
	Severity string   `json:"severity" enum:"info,warning,error" doc:"Whether the event needs attention."`
	Message  string   `json:"message" example:"Node n3 announced a graceful shutdown." doc:"A description in full sentences. Its wording may change between versions."`
	Node     string   `json:"node,omitzero" example:"n3" doc:"The node that the event is about."`
	Shard    *uint32  `json:"shard,omitzero" doc:"The shard that the event is about, if there is exactly one."`
	Shards   []uint32 `json:"shards,omitempty" doc:"All shards that the event is about."`
	Group    string   `json:"group,omitzero" doc:"The consumer group that the event is about."`
	Topic    string   `json:"topic,omitzero" doc:"The topic that a change or a trim is about."`
}

type listClusterEventsInput struct {
	Limit    int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"The maximum number of events."`
	Kind     string `query:"kind" enum:"election,node,rebalance,repair,scaling,storage,transaction,mirror,queue,change,trim,client" doc:"Selects the events of one kind."`
	Severity string `query:"severity" enum:"info,warning,error" doc:"Selects the events with this severity or a higher one."`
	Search   string `query:"search" maxLength:"1000" doc:"Selects the events whose message has all of these words, ignoring case."`
}

func (s *Server) listClusterEvents(ctx context.Context, in *listClusterEventsInput) (*EventList, error) {
	filter := events.Filter{Kind: events.Kind(in.Kind), Severity: events.Severity(in.Severity), Search: in.Search}
	history, err := s.admin.FindEvents(ctx, filter, in.Limit)
	if err != nil {
		return nil, err
	}
	out := &EventList{Events: make([]Event, len(history.Events)), Total: history.Total, MissingNodes: history.MissingNodes}
	for i, e := range history.Events {
		out.Events[i] = Event{
			TimeMs: e.Time.UnixMilli(), Kind: string(e.Kind), Severity: string(e.Severity), Message: e.Message,
			Node: e.Node, Shards: e.Shards, Group: e.Group,
		}
		if len(e.Resources) > 0 && e.Resources[0].Type == string(access.Topics) {
			out.Events[i].Topic = e.Resources[0].Name
		}
		if len(e.Shards) == 1 {
			out.Events[i].Shard = &e.Shards[0]
		}
	}
	return out, nil
}
