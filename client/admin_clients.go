package client

import (
	"context"
	"maps"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ClientOrder is the order of a list of clients. The zero value puts the clients with findings first, then the
// rejected ones, and then those with the most bytes per second.
type ClientOrder string

// The orders of a list of clients. All but ClientsByName put the highest figure first.
const (
	ClientsByName           ClientOrder = "name"
	ClientsByWrite          ClientOrder = "write"           // written bytes per second
	ClientsByRead           ClientOrder = "read"            // read bytes per second
	ClientsByRequests       ClientOrder = "requests"        // requests per second
	ClientsByErrors         ClientOrder = "errors"          // failed requests per second
	ClientsByProducers      ClientOrder = "producers"       // new producer IDs per second
	ClientsByConnections    ClientOrder = "connections"     // open connections
	ClientsByNewConnections ClientOrder = "new_connections" // new connections per second
)

var clientOrders = map[ClientOrder]streamhousev1.ClientOrder{
	"":                      streamhousev1.ClientOrder_CLIENT_ORDER_UNSPECIFIED,
	ClientsByName:           streamhousev1.ClientOrder_CLIENT_ORDER_NAME,
	ClientsByWrite:          streamhousev1.ClientOrder_CLIENT_ORDER_WRITE,
	ClientsByRead:           streamhousev1.ClientOrder_CLIENT_ORDER_READ,
	ClientsByRequests:       streamhousev1.ClientOrder_CLIENT_ORDER_REQUESTS,
	ClientsByErrors:         streamhousev1.ClientOrder_CLIENT_ORDER_ERRORS,
	ClientsByProducers:      streamhousev1.ClientOrder_CLIENT_ORDER_PRODUCERS,
	ClientsByConnections:    streamhousev1.ClientOrder_CLIENT_ORDER_CONNECTIONS,
	ClientsByNewConnections: streamhousev1.ClientOrder_CLIENT_ORDER_NEW_CONNECTIONS,
}

// ClientFilter selects the clients that [Admin.ListClients] returns. A client must match every field that is set.
type ClientFilter struct {
	// Name is folded as the clients' own names are, so producer-7 finds producer-*. Host is an IP address.
	Name, User, Host string
	// Group is a consumer group or a queue that the client has used.
	Group string
	// Topic is a topic that the client has named in a request. [ClientInfo.Topics] then has no other.
	Topic string
	// Since adds the clients that have gone, if they were active within this time. By default, the list has the
	// clients that are connected or were active in the last minute. A time above seven days counts as seven days.
	Since time.Duration
	// Order applies before the limit.
	Order ClientOrder
	// Limit is the maximum number of clients, at most 10,000. The default is 100.
	Limit int32
}

// ClientList holds the clients of a cluster, and says where the list is incomplete.
type ClientList struct {
	// Clients is sorted as the filter has requested.
	Clients []ClientInfo
	// Total is the number of matching clients before the limit.
	Total int
	// MissingNodes lists the nodes that did not respond, were removed within the period, or do not count clients.
	MissingNodes []string
	// RestartedNodes lists the nodes that started within the requested period, and know nothing of the time before.
	RestartedNodes []string
	// OverflowedNodes lists the nodes that evicted clients, or counted some as "(other)", within that period.
	OverflowedNodes []string
}

// ClientInfo is the sum of all connections with one user and one name, on all nodes. Clients choose their name and
// their software, which may contain control characters.
type ClientInfo struct {
	// Name is the client ID, in which numbers and UUIDs are replaced by "*". It is the software for a client without
	// an ID, and "(other)" for the clients that did not fit into a node's table.
	Name, User string
	// Protocols lists "kafka", "grpc" or "http". Software has the names and versions of the client's libraries.
	Protocols, Software []string
	// Hosts lists at most 100 of the client's addresses.
	Hosts []string
	// HostCount is the number of all its addresses, and Connections that of its open Kafka and gRPC connections.
	HostCount, Connections int
	// Nodes lists the nodes that the client has used.
	Nodes []string
	// FirstSeen and LastSeen are the times of the first and the last activity that the nodes know of.
	FirstSeen, LastSeen time.Time
	// Totals counts from FirstSeen.
	Totals ClientTotals
	// Rates covers the last minute.
	Rates ClientRates
	// Topics omits the topics that the caller may not describe.
	Topics []ClientTopic
	// Groups lists the consumer groups and queues that the client has used, and that the caller may describe.
	Groups []string
	// LastError is nil if no request of the client has failed.
	LastError *ClientError
	// Findings lists the mistakes that the client keeps making.
	Findings []ClientFinding
	// Rejected means that LastError has rejected a write, a read, a login or a permission, and that the client has not
	// written or read that topic since.
	Rejected bool
}

// ClientTotals counts what a client has done.
type ClientTotals struct {
	// Errors counts the Requests that failed.
	Requests, Errors int64
	// WrittenBytes, WrittenRecords and WrittenBatches count acknowledged writes. The bytes are those of keys,
	// values and headers.
	WrittenBytes, WrittenRecords, WrittenBatches int64
	// ReadBytes and ReadRecords include the deliveries of queues.
	ReadBytes, ReadRecords int64
	// NewConnections counts Kafka and gRPC connections, and NewProducers counts producer IDs.
	NewConnections, NewProducers int64
	// Throttled is the time for which quotas delayed the client.
	Throttled time.Duration
}

// ClientRates holds the figures of [ClientTotals] as averages per second.
type ClientRates struct {
	// Errors is the part of Requests that fails.
	Requests, Errors float64
	// WrittenBytes, WrittenRecords and WrittenBatches count acknowledged writes. The bytes are those of keys,
	// values and headers.
	WrittenBytes, WrittenRecords, WrittenBatches float64
	// ReadBytes and ReadRecords include the deliveries of queues.
	ReadBytes, ReadRecords float64
	// NewConnections is about Kafka and gRPC connections, and NewProducers about producer IDs.
	NewConnections, NewProducers float64
	// Throttled is in seconds per second. It can exceed 1 if quotas delay several connections.
	Throttled float64
}

// ClientTopic is a client's use of one topic.
type ClientTopic struct {
	// Name is the name of the topic.
	Name string
	// WrittenBytes and ReadBytes are totals.
	WrittenBytes, ReadBytes int64
	// LastWrite and LastRead are zero if the nodes know of none.
	LastWrite, LastRead time.Time
	// LastRequest is the last request that named the topic without writing or reading it, or zero.
	LastRequest time.Time
	// LastPredecessorUse is the last write or read of another topic that had this name, or zero.
	LastPredecessorUse time.Time
}

// ClientError is a rejection of a client's request. It has no message, because that could name hidden resources.
type ClientError struct {
	// Time is when the node rejected the request.
	Time time.Time
	// Reason is a [Reason] such as PERMISSION_DENIED, or the name of a Kafka error that has none.
	Reason string
	// Topic and Group are what the request was about. Each is empty if it does not apply, or if the caller may not
	// describe it.
	Topic, Group string
	// Remedy says what the reason means and what to do about it. Its wording may change between versions.
	Remedy string
}

// ClientFinding is a mistake that a client keeps making.
type ClientFinding struct {
	// Kind is "producer_churn", "connection_churn", "failing" or "throttled". Later versions may add kinds.
	Kind string
	// Since is when the finding started.
	Since time.Time
	// Detail is the evidence, and Remedy says what to do. Their wording may change between versions.
	Detail, Remedy string
}

// ListClients returns the Kafka, gRPC and HTTP clients of the cluster. It needs the describe permission on the cluster,
// but no quorum. Nodes keep their clients in memory, so check the three lists of nodes before you conclude that a
// client does not exist. It returns [ErrFeatureLevelTooLow] if the node runs a version that does not count clients.
func (a *Admin) ListClients(ctx context.Context, f ClientFilter) (ClientList, error) {
	order, ok := clientOrders[f.Order]
	if !ok {
		return ClientList{}, configError("Order", "%q must be one of %q", f.Order, slices.Sorted(maps.Keys(clientOrders)))
	}
	res, err := request(ctx, a.c, idempotent, api.ListClients, &streamhousev1.ListClientsRequest{
		Name: f.Name, User: f.User, Host: f.Host, Group: f.Group, Topic: f.Topic, SinceMs: f.Since.Milliseconds(), Order: order, Limit: f.Limit,
	})
	if err != nil {
		return ClientList{}, explainUnimplemented(err, "the node runs a version that does not count clients; connect to an upgraded node")
	}
	out := ClientList{
		Total:        int(res.GetTotal()),
		MissingNodes: res.GetMissingNodes(), RestartedNodes: res.GetRestartedNodes(), OverflowedNodes: res.GetOverflowedNodes(),
	}
	for _, c := range res.GetClients() {
		out.Clients = append(out.Clients, newClientInfo(c))
	}
	return out, nil
}

func newClientInfo(c *streamhousev1.Client) ClientInfo {
	t, r := c.GetTotals(), c.GetRates()
	out := ClientInfo{
		Name: c.GetName(), User: c.GetUser(), Protocols: c.GetProtocols(), Software: c.GetSoftware(),
		Hosts: c.GetHosts(), HostCount: int(c.GetHostCount()), Connections: int(c.GetConnections()), Nodes: c.GetNodes(),
		FirstSeen: optionalTime(c.GetFirstSeenMs()), LastSeen: optionalTime(c.GetLastSeenMs()), Groups: c.GetGroups(),
		Rejected: c.GetRejected(),
		Totals: ClientTotals{
			Requests: t.GetRequests(), Errors: t.GetErrors(),
			WrittenBytes: t.GetWrittenBytes(), WrittenRecords: t.GetWrittenRecords(), WrittenBatches: t.GetWrittenBatches(),
			ReadBytes: t.GetReadBytes(), ReadRecords: t.GetReadRecords(),
			NewConnections: t.GetNewConnections(), NewProducers: t.GetNewProducers(),
			Throttled: time.Duration(t.GetThrottledMs()) * time.Millisecond,
		},
		Rates: ClientRates{
			Requests: r.GetRequests(), Errors: r.GetErrors(),
			WrittenBytes: r.GetWrittenBytes(), WrittenRecords: r.GetWrittenRecords(), WrittenBatches: r.GetWrittenBatches(),
			ReadBytes: r.GetReadBytes(), ReadRecords: r.GetReadRecords(),
			NewConnections: r.GetNewConnections(), NewProducers: r.GetNewProducers(), Throttled: r.GetThrottled(),
		},
	}
	for _, u := range c.GetTopics() {
		out.Topics = append(out.Topics, ClientTopic{
			Name: u.GetName(), WrittenBytes: u.GetWrittenBytes(), ReadBytes: u.GetReadBytes(),
			LastWrite: optionalTime(u.GetLastWriteMs()), LastRead: optionalTime(u.GetLastReadMs()),
			LastRequest: optionalTime(u.GetLastRequestMs()), LastPredecessorUse: optionalTime(u.GetLastPredecessorUseMs()),
		})
	}
	if e := c.GetLastError(); e != nil {
		out.LastError = &ClientError{
			Time: time.UnixMilli(e.GetTimeMs()), Reason: e.GetReason(), Topic: e.GetTopic(), Group: e.GetGroup(), Remedy: e.GetRemedy(),
		}
	}
	for _, f := range c.GetFindings() {
		out.Findings = append(out.Findings, ClientFinding{
			Kind: f.GetKind(), Since: time.UnixMilli(f.GetSinceMs()), Detail: f.GetDetail(), Remedy: f.GetRemedy(),
		})
	}
	return out
}
