package routing

import (
	"context"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/events"
)

// Events queries another node for its recent events. It fails if the node does not respond within QueryTimeout, or runs
// a release that records no events.
func (r *Router) Events(ctx context.Context, nodeID string) ([]events.Event, error) {
	res, err := query(ctx, r, nodeID, QueryTimeout, &nodev1.GetEventsRequest{ChecksResources: true}, nodev1.NodeServiceClient.GetEvents)
	if err != nil {
		return nil, err
	}
	out := make([]events.Event, len(res.GetEvents()))
	for i, e := range res.GetEvents() {
		out[i] = eventFromProto(e)
	}
	return out, nil
}

// GetEvents implements nodev1.NodeServiceServer.
func (s *service) GetEvents(_ context.Context, r *nodev1.GetEventsRequest) (*nodev1.GetEventsResponse, error) {
	res := new(nodev1.GetEventsResponse)
	for _, e := range s.cfg.Events.Events() {
		if len(e.Resources) == 0 || r.GetChecksResources() {
			res.Events = append(res.Events, eventToProto(&e))
		}
	}
	return res, nil
}

func eventToProto(e *events.Event) *nodev1.Event {
	out := &nodev1.Event{
		TimeNs: e.Time.UnixNano(), Kind: string(e.Kind), Severity: string(e.Severity), Message: e.Message,
		NodeId: e.Node, Shards: e.Shards, Group: []byte(e.Group), Key: e.Key, TransactionalId: e.TransactionalID,
	}
	for _, r := range e.Resources {
		out.Resources = append(out.Resources, &nodev1.EventResource{Type: r.Type, Name: []byte(r.Name)})
	}
	if el := e.Election; el != nil {
		out.Election = &nodev1.Election{
			Term: el.Term, Leader: el.Leader, Previous: el.Previous, Planned: el.Planned, LeaderlessMs: el.Leaderless.Milliseconds(),
		}
	}
	return out
}

func eventFromProto(e *nodev1.Event) events.Event {
	out := events.Event{
		Time: time.Unix(0, e.GetTimeNs()), Kind: events.Kind(e.GetKind()), Severity: events.Severity(e.GetSeverity()), Message: e.GetMessage(),
		Node: e.GetNodeId(), Shards: e.GetShards(), Group: string(e.GetGroup()), Key: e.GetKey(), TransactionalID: e.GetTransactionalId(),
	}
	for _, r := range e.GetResources() {
		out.Resources = append(out.Resources, events.Resource{Type: r.GetType(), Name: string(r.GetName())})
	}
	if el := e.GetElection(); el != nil {
		out.Election = &events.Election{
			Term: el.GetTerm(), Leader: el.GetLeader(), Previous: el.GetPrevious(), Planned: el.GetPlanned(),
			Leaderless: time.Duration(el.GetLeaderlessMs()) * time.Millisecond,
		}
	}
	return out
}
