package httpapi

import (
	"context"
	"net/http"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ClientList holds the clients of the cluster, and says where the list is incomplete.
type ClientList struct {
	Clients         []Client `json:"clients" doc:"The matching clients, in the requested order."`
	Total           int32    `json:"total" doc:"The number of matching clients before the limit."`
	MissingNodes    []string `json:"missing_nodes" doc:"The nodes that did not respond, were removed within the requested period, or whose release does not count clients."`
	RestartedNodes  []string `json:"restarted_nodes" doc:"The nodes that started within the requested period, and know nothing of the time before."`
	OverflowedNodes []string `json:"overflowed_nodes" doc:"The nodes that evicted clients, or counted some as (other), within the requested period."`
}

// Client is the sum of all connections with one user and one name, on all nodes.
type Client struct {
	Name        string          `json:"name" example:"producer-*" doc:"The client id, in which numbers and UUIDs are replaced by *. It is the software for a client without an id, and (other) for the clients that did not fit into a node's table. It may contain control characters."`
	User        string          `json:"user" example:"shop" doc:"The user that the client has authenticated as."`
	Protocols   []string        `json:"protocols" enum:"kafka,grpc,http" doc:"The protocols that the client has used."`
	Software    []string        `json:"software" doc:"The names and versions of the client's libraries, as the client reports them."`
	Hosts       []string        `json:"hosts" doc:"At most 100 of the client's addresses."`
	HostCount   int32           `json:"host_count" doc:"The number of all its addresses."`
	Nodes       []string        `json:"nodes" doc:"The nodes that the client has used."`
	Connections int32           `json:"connections" doc:"The open Kafka and gRPC connections."`
	FirstSeenMs int64           `json:"first_seen_ms" doc:"The time of the first activity that the nodes know of."`
	LastSeenMs  int64           `json:"last_seen_ms" doc:"The time of the last activity."`
	Totals      ClientTotals    `json:"totals" doc:"What the client has done since first_seen_ms."`
	Rates       ClientRates     `json:"rates" doc:"The averages of the last minute, per second."`
	Topics      []ClientTopic   `json:"topics" doc:"The topics that the client has used, and that the caller may describe."`
	Groups      []string        `json:"groups" doc:"The consumer groups and queues that the client has used, and that the caller may describe."`
	LastError   *ClientError    `json:"last_error,omitzero" doc:"The last rejection. It is absent if no request of the client has failed."`
	Findings    []ClientFinding `json:"findings" doc:"The mistakes that the client keeps making."`
	Rejected    bool            `json:"rejected" doc:"Whether last_error has rejected a write, a read, a login or a permission, and the client has not written or read that topic since."`
}

// ClientTotals counts what a client has done.
type ClientTotals struct {
	Requests       int64 `json:"requests" doc:"All requests."`
	Errors         int64 `json:"errors" doc:"The requests that failed."`
	WrittenBytes   int64 `json:"written_bytes" doc:"The bytes of keys, values and headers in acknowledged writes."`
	WrittenRecords int64 `json:"written_records" doc:"The records written."`
	WrittenBatches int64 `json:"written_batches" doc:"The batches written."`
	ReadBytes      int64 `json:"read_bytes" doc:"The bytes read, including the deliveries of queues."`
	ReadRecords    int64 `json:"read_records" doc:"The records read."`
	NewConnections int64 `json:"new_connections" doc:"The Kafka and gRPC connections opened."`
	NewProducers   int64 `json:"new_producers" doc:"The producer ids obtained."`
	ThrottledMs    int64 `json:"throttled_ms" doc:"The time for which quotas delayed the client."`
}

// ClientRates holds a client's averages of the last minute.
type ClientRates struct {
	Requests       float64 `json:"requests" doc:"Requests per second."`
	Errors         float64 `json:"errors" doc:"Failed requests per second."`
	WrittenBytes   float64 `json:"written_bytes" doc:"Bytes written per second."`
	WrittenRecords float64 `json:"written_records" doc:"Records written per second."`
	WrittenBatches float64 `json:"written_batches" doc:"Batches written per second."`
	ReadBytes      float64 `json:"read_bytes" doc:"Bytes read per second."`
	ReadRecords    float64 `json:"read_records" doc:"Records read per second."`
	NewConnections float64 `json:"new_connections" doc:"New Kafka and gRPC connections per second."`
	NewProducers   float64 `json:"new_producers" doc:"New producer ids per second."`
	Throttled      float64 `json:"throttled" doc:"The seconds per second for which quotas delayed the client."`
}

// ClientTopic is a client's use of one topic.
type ClientTopic struct {
	Name                 string `json:"name" example:"orders" doc:"The topic's name."`
	WrittenBytes         int64  `json:"written_bytes" doc:"The bytes that the client has written to the topic."`
	LastWriteMs          int64  `json:"last_write_ms,omitzero" doc:"The time of the last write. It is absent if the nodes know of none."`
	ReadBytes            int64  `json:"read_bytes" doc:"The bytes that the client has read from the topic."`
	LastReadMs           int64  `json:"last_read_ms,omitzero" doc:"The time of the last read. It is absent if the nodes know of none."`
	LastRequestMs        int64  `json:"last_request_ms,omitzero" doc:"The time of the last request that named the topic without writing or reading it, such as a lookup or a rejected write."`
	LastPredecessorUseMs int64  `json:"last_predecessor_use_ms,omitzero" doc:"The time of the last write or read of another topic that had this name, before it was deleted or replaced."`
}

// ClientError is a rejection of a client's request. It has no message, because that could name hidden resources.
type ClientError struct {
	TimeMs int64  `json:"time_ms" doc:"The time of the rejection."`
	Reason string `json:"reason" example:"PERMISSION_DENIED" doc:"The reason, or the name of a Kafka error that has none."`
	Topic  string `json:"topic,omitzero" doc:"The topic that the request was about, if the caller may describe it."`
	Group  string `json:"group,omitzero" doc:"The consumer group or queue that the request was about, if the caller may describe it."`
	Remedy string `json:"remedy" doc:"What the reason means and what to do about it. The wording may change between versions."`
}

// ClientFinding is a mistake that a client keeps making.
type ClientFinding struct {
	Kind    string `json:"kind" enum:"producer_churn,connection_churn,failing,throttled" doc:"The mistake. Later versions may add kinds."`
	SinceMs int64  `json:"since_ms" doc:"When the finding started."`
	Detail  string `json:"detail" example:"it opens 480 connections a minute" doc:"The evidence, as a clause."`
	Remedy  string `json:"remedy" doc:"What to do about it. The wording may change between versions."`
}

type listClientsInput struct {
	Name    string `query:"name" doc:"Selects the clients with this name. It is folded as their own names are, so producer-7 finds producer-*."`
	User    string `query:"user" doc:"Selects the clients of this user."`
	Host    string `query:"host" doc:"Selects the clients at this IP address."`
	Group   string `query:"group" doc:"Selects the clients that have used this consumer group or queue."`
	Topic   string `query:"topic" doc:"Selects the clients that have named this topic in a request. They then list no other topic."`
	SinceMs int64  `query:"since_ms" minimum:"0" doc:"Adds the clients that have gone, if they were active within this time. By default, the list has those that are connected or were active in the last minute. The nodes remember seven days, so a longer time counts as that."`
	Sort    string `query:"sort" enum:"name,write,read,requests,errors,producers,connections,new_connections" doc:"The order: ascending by name, or descending by a rate or by the open connections. By default, clients with findings come first, then the rejected ones, and then those with the most bytes per second."`
	Limit   int32  `query:"limit" minimum:"1" maximum:"10000" default:"100" doc:"The maximum number of clients."`
}

func (s *Server) registerClients() {
	handle(s, route{
		ID: "ListClients", Method: http.MethodGet, Path: "/clients", Tag: "Clients", Summary: "List the clients of all protocols",
		Description: "The request needs no quorum. Nodes keep their clients in memory, so the response names those that cannot " +
			"account for the whole period.",
	}, s.listClients)
}

func (s *Server) listClients(ctx context.Context, in *listClientsInput) (*ClientList, error) {
	list, err := s.admin.ListClients(ctx, &streamhousev1.ListClientsRequest{
		Name: in.Name, User: in.User, Host: in.Host, Group: in.Group, Topic: in.Topic, SinceMs: in.SinceMs, Limit: in.Limit,
		Order: streamhousev1.ClientOrder(streamhousev1.ClientOrder_value["CLIENT_ORDER_"+strings.ToUpper(in.Sort)]),
	})
	if err != nil {
		return nil, err
	}
	out := &ClientList{
		Total: list.Total, MissingNodes: list.MissingNodes, RestartedNodes: list.RestartedNodes, OverflowedNodes: list.OverflowedNodes,
	}
	for _, c := range list.Clients {
		out.Clients = append(out.Clients, newClient(c))
	}
	return out, nil
}

func newClient(c *streamhousev1.Client) Client {
	t, r := c.GetTotals(), c.GetRates()
	out := Client{
		Name: c.Name, User: c.User, Protocols: c.Protocols, Software: c.Software, Hosts: c.Hosts, HostCount: c.HostCount,
		Nodes: c.Nodes, Connections: c.Connections, FirstSeenMs: c.FirstSeenMs, LastSeenMs: c.LastSeenMs, Groups: c.Groups,
		Rejected: c.Rejected,
		Totals: ClientTotals{
			Requests: t.GetRequests(), Errors: t.GetErrors(),
			WrittenBytes: t.GetWrittenBytes(), WrittenRecords: t.GetWrittenRecords(), WrittenBatches: t.GetWrittenBatches(),
			ReadBytes: t.GetReadBytes(), ReadRecords: t.GetReadRecords(),
			NewConnections: t.GetNewConnections(), NewProducers: t.GetNewProducers(), ThrottledMs: t.GetThrottledMs(),
		},
		Rates: ClientRates{
			Requests: r.GetRequests(), Errors: r.GetErrors(),
			WrittenBytes: r.GetWrittenBytes(), WrittenRecords: r.GetWrittenRecords(), WrittenBatches: r.GetWrittenBatches(),
			ReadBytes: r.GetReadBytes(), ReadRecords: r.GetReadRecords(),
			NewConnections: r.GetNewConnections(), NewProducers: r.GetNewProducers(), Throttled: r.GetThrottled(),
		},
	}
	for _, u := range c.Topics {
		out.Topics = append(out.Topics, ClientTopic{
			Name: u.Name, WrittenBytes: u.WrittenBytes, LastWriteMs: u.LastWriteMs, ReadBytes: u.ReadBytes, LastReadMs: u.LastReadMs,
			LastRequestMs: u.LastRequestMs, LastPredecessorUseMs: u.LastPredecessorUseMs,
		})
	}
	if e := c.LastError; e != nil {
		out.LastError = &ClientError{TimeMs: e.TimeMs, Reason: e.Reason, Topic: e.Topic, Group: e.Group, Remedy: e.Remedy}
	}
	for _, f := range c.Findings {
		out.Findings = append(out.Findings, ClientFinding{Kind: f.Kind, SinceMs: f.SinceMs, Detail: f.Detail, Remedy: f.Remedy})
	}
	return out
}
