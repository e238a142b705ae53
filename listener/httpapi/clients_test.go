package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/clients"
)

func TestListClients(t *testing.T) {
	table := clients.New(clients.Config{})
	f := newFixture(t, func(c *backendConfig) {
		c.Auth = auth.New(auth.Config{Metadata: c.Metadata.(auth.Metadata), Clients: table})
	})
	f.Peers["n3"].Down = true
	writer := table.Resolve(clients.Key{User: "shop", Name: "writer-1", Host: "10.0.0.1", Protocol: clients.Kafka, Software: "java 4"})
	writer.CountWrite("t", 900, 3, 2)
	reader := table.Resolve(clients.Key{User: "shop", Name: "reader", Host: "10.0.0.2", Protocol: clients.GRPC})
	reader.CountRead("u", 50, 5)
	reader.UseGroup("g")
	reader.CountFailure(clients.Failure{Reason: "PERMISSION_DENIED", Topic: "u"})

	for query, want := range map[string][]string{
		"user=shop": {"writer-*", "reader"}, "user=shop&sort=name": {"reader", "writer-*"}, "sort=errors&limit=1": {"reader"},
		"name=writer-7": {"writer-*"}, "host=10.0.0.2": {"reader"}, "group=g": {"reader"}, "topic=t&since_ms=1": {"writer-*"}, "user=x": nil,
	} {
		list := call[ClientList](f, http.MethodGet, "/clients?"+query, "")
		var names []string
		for _, c := range list.Clients {
			names = append(names, c.Name)
		}
		require.Equal(t, want, names, query)
		require.Equal(t, [][]string{{"n3"}, {"n1", "n2"}, {}}, [][]string{list.MissingNodes, list.RestartedNodes, list.OverflowedNodes})
	}

	list := call[ClientList](f, http.MethodGet, "/clients?user=shop", "").Clients
	w, r := list[0], list[1]
	require.Equal(t, ClientTotals{WrittenBytes: 900, WrittenRecords: 3, WrittenBatches: 2}, w.Totals)
	require.Equal(t, []ClientTopic{{Name: "t", WrittenBytes: 900, LastWriteMs: w.LastSeenMs}}, w.Topics)
	require.Equal(t, [][]string{{"kafka"}, {"java 4"}, {"10.0.0.1"}, {"n1"}}, [][]string{w.Protocols, w.Software, w.Hosts, w.Nodes})
	require.Nil(t, w.LastError)
	require.Equal(t, ClientTotals{Errors: 1, ReadBytes: 50, ReadRecords: 5}, r.Totals)
	require.Equal(t, []string{"PERMISSION_DENIED", "u"}, []string{r.LastError.Reason, r.LastError.Topic})
	require.NotEmpty(t, r.LastError.Remedy)

	for _, query := range []string{"sort=size", "limit=10001", "since_ms=-1", "host=nowhere", "topic=%ff"} {
		f.do(http.MethodGet, "/clients?"+query, "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
}
