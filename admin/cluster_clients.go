package admin

import (
	"cmp"
	"context"
	"net/netip"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	defaultClientLimit = 100
	maxClientLimit     = 10_000
)

// ListClients sums the rows of all nodes by user and name. The result omits the topics and groups that the caller may
// not describe, and a filter by one of them matches no client. It does not need a metadata leader.
func (a *Cluster) ListClients(ctx context.Context, r *streamhousev1.ListClientsRequest) (*streamhousev1.ListClientsResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	filter, err := clientFilter(r)
	if err != nil {
		return nil, err
	}
	rows := a.clientRows(ctx, filter)
	scope := a.auth.Scope(ctx)
	return clients.Sum(rows, filter, clients.Scope{
		Topic: func(name string) bool { return scope.Allows(access.Describe, access.Topic(name)) },
		Group: func(name string) bool { return scope.Allows(access.Describe, access.Group(name)) },
	}), nil
}

// clientFilter validates a request, and returns it with its defaults and in the form in which the rows have their keys.
func clientFilter(r *streamhousev1.ListClientsRequest) (*streamhousev1.ListClientsRequest, error) {
	switch _, known := streamhousev1.ClientOrder_name[int32(r.GetOrder())]; {
	case r.GetLimit() < 0 || r.GetLimit() > maxClientLimit:
		return nil, reason.Invalid("limit", "got %d; must be between 1 and %d", r.GetLimit(), maxClientLimit)
	case r.GetSinceMs() < 0:
		return nil, reason.Invalid("since_ms", "got %d; must not be negative", r.GetSinceMs())
	case !known:
		return nil, reason.Invalid("order", "got %d; must be a value of ClientOrder", r.GetOrder())
	}
	// HTTP can pass what protobuf cannot carry to the other nodes, which would then appear to be missing.
	for _, f := range [][2]string{{"user", r.GetUser()}, {"topic", r.GetTopic()}, {"group", r.GetGroup()}} {
		if !utf8.ValidString(f[1]) {
			return nil, reason.Invalid(f[0], "%.64q is not valid UTF-8", f[1])
		}
	}
	filter := new(streamhousev1.ListClientsRequest)
	proto.Merge(filter, r)
	filter.Name, filter.Limit = clients.Fold(r.GetName()), cmp.Or(r.GetLimit(), defaultClientLimit)
	if r.GetHost() != "" {
		ip, err := netip.ParseAddr(r.GetHost())
		if err != nil {
			return nil, reason.Invalid("host", "%.64q is not an IP address", r.GetHost())
		}
		filter.Host = access.Host(ip)
	}
	return filter, nil
}

// clientRows returns the rows of each node, or nil for a node that is missing.
func (a *Cluster) clientRows(ctx context.Context, filter *streamhousev1.ListClientsRequest) map[string]*nodev1.ListClientRowsResponse {
	ctx, cancel := context.WithTimeout(ctx, routing.ClientRowsTimeout) // It also covers the queries that wait for their turn.
	defer cancel()
	ids := []string{a.cfg.NodeID}
	for _, n := range a.meta.View().Nodes() {
		if n.ID != a.cfg.NodeID {
			ids = append(ids, n.ID)
		}
	}
	responses := make([]*nodev1.ListClientRowsResponse, len(ids))
	forEachConcurrently(len(ids), func(i int) {
		switch table := a.auth.Clients(); {
		case i == 0 && table != nil:
			responses[i] = table.List(filter)
		case i > 0 && a.locator.Alive(ids[i]):
			responses[i] = a.router.ClientRows(ctx, ids[i], filter)
		}
	})
	byNode := make(map[string]*nodev1.ListClientRowsResponse, len(ids))
	for _, id := range a.auth.Clients().RecentNodes(filter) {
		byNode[id] = nil
	}
	for i, id := range ids {
		byNode[id] = responses[i]
	}
	return byNode
}
