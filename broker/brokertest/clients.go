package brokertest

import (
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/clients"
)

// ListClients returns the clients in a node's table by "name@user".
func ListClients(table *clients.Table) map[string]*streamhousev1.Client {
	req, all := &streamhousev1.ListClientsRequest{Limit: 10_000}, func(string) bool { return true }
	res := clients.Sum(map[string]*nodev1.ListClientRowsResponse{"n1": table.List(req)}, req, clients.Scope{Topic: all, Group: all})
	byName := make(map[string]*streamhousev1.Client)
	for _, c := range res.GetClients() {
		byName[c.GetName()+"@"+c.GetUser()] = c
	}
	return byName
}
