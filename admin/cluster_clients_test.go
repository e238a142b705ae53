package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// countOnAllNodes makes the client app write to jobs, and fail on a secret topic and group, through each node.
func (f *queueFixture) countOnAllNodes() {
	local := clients.New(clients.Config{})
	f.auth = auth.New(auth.Config{Metadata: f.Meta, Clients: local})
	for _, table := range []*clients.Table{local, f.Peers["n2"].Clients, f.Peers["n3"].Clients} {
		r := table.Resolve(clients.Key{User: "shop", Name: "app-1", Host: "10.0.0.1", Protocol: clients.Kafka})
		r.CountWrite("jobs", 10, 1, 1)
		r.UseGroup("public")
		r.CountFailure(clients.Failure{Reason: "PERMISSION_DENIED", Topic: "secret", Group: "secret", Fault: true})
	}
}

func TestListClientsNamesTheNodesThatAreMissing(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) { //nolint:thelper // It is the test itself.
		f.countOnAllNodes()
		expect := func(writtenBytes int64, missing ...string) {
			t.Helper()
			start := time.Now()
			res, err := f.ListClients(t.Context(), &streamhousev1.ListClientsRequest{Name: "app-2", Host: "::ffff:10.0.0.1"})
			require.NoError(t, err)
			require.Less(t, time.Since(start), 3*time.Second)
			require.Equal(t, missing, res.GetMissingNodes())
			require.Len(t, res.GetClients(), 1)
			require.Equal(t, writtenBytes, res.GetClients()[0].GetTotals().GetWrittenBytes())
		}
		expect(30)
		f.Peers["n2"].Unimplemented = []string{"ListClientRows"}
		expect(20, "n2")
		f.Peers["n2"].Frozen.Store(true)
		f.Peers["n3"].Frozen.Store(true)
		expect(10, "n2", "n3")
	})
}

func TestListClientsHidesWhatTheCallerMayNotDescribe(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) { //nolint:thelper // It is the test itself.
		f.enforce("cluster kafka-cluster describe", "topic jobs describe", "group public describe")
		f.countOnAllNodes()
		_, err := f.ListClients(auth.WithCall(t.Context(), auth.ForwardedCaller("stranger", "127.0.0.1"), "test"), nil)
		require.Equal(t, reason.PermissionDenied, reason.Of(err).Reason)

		list := func(r *streamhousev1.ListClientsRequest) string {
			t.Helper()
			res, err := f.ListClients(auth.WithCall(t.Context(), auth.ForwardedCaller("u", "127.0.0.1"), "test"), r)
			require.NoError(t, err)
			return res.String()
		}
		all := list(nil)
		for _, visible := range []string{"jobs", "public", "PERMISSION_DENIED"} {
			require.Contains(t, all, visible)
		}
		require.NotContains(t, all, "secret")
		require.Equal(t, all, list(&streamhousev1.ListClientsRequest{Topic: "jobs", Group: "public"}))
		none := list(&streamhousev1.ListClientsRequest{Topic: "unused"})
		require.Equal(t, none, list(&streamhousev1.ListClientsRequest{Topic: "secret"}))
		require.Equal(t, none, list(&streamhousev1.ListClientsRequest{Group: "secret"}))
	})
}

func TestListClientsRejectsInvalidFields(t *testing.T) {
	f := newFixture(t)
	for field, r := range map[string]*streamhousev1.ListClientsRequest{
		"limit": {Limit: maxClientLimit + 1}, "since_ms": {SinceMs: -1}, "order": {Order: 99}, "host": {Host: "db.example"}, "group": {Group: "\xff"},
	} {
		_, err := f.ListClients(t.Context(), r)
		require.Error(t, err, field)
		require.Equal(t, field, reason.Of(err).Metadata["field"])
	}
}
