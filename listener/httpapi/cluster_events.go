package httpapi

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// EventList is the recent history of the cluster.
type EventList struct {
	Events       []Event  `json:"events" doc:"The events, newest first, without those about resources that the caller may not describe."`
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
}

type listClusterEventsInput struct {
	Limit int `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"The maximum number of events."`
}

func (s *Server) listClusterEvents(ctx context.Context, in *listClusterEventsInput) (*EventList, error) {
	history, err := s.admin.ListClusterEvents(ctx, &streamhousev1.ListClusterEventsRequest{Limit: int32(in.Limit)})
	if err != nil {
		return nil, err
	}
	out := &EventList{Events: make([]Event, len(history.Events)), MissingNodes: history.MissingNodes}
	for i, e := range history.Events {
		out.Events[i] = Event{
			TimeMs: e.TimeMs, Kind: e.Kind, Severity: e.Severity, Message: e.Message,
			Node: e.NodeId, Shards: e.Shards, Group: e.Group,
		}
		if len(e.Shards) == 1 {
			out.Events[i].Shard = &e.Shards[0]
		}
	}
	return out, nil
}
