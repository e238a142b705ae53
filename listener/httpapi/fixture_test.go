package httpapi

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// fixture serves the API of node n1 in a cluster with three nodes and two shards.
type fixture struct {
	*brokertest.Cluster

	t       *testing.T
	auth    *auth.Authorizer
	broker  *broker.Broker
	admin   *admin.Admin
	backend Backend
	server  *Server
	http    *httptest.Server
	// header is added to every request.
	header http.Header
}

// backendConfig configures the broker and the admin of a fixture.
type backendConfig struct {
	broker.Config
	admin admin.Config
}

// newFixture returns a started server on loopback. The options may change the configuration of its backend.
func newFixture(t *testing.T, options ...func(*backendConfig)) *fixture {
	t.Helper()
	f := newUnstartedFixture(t, Config{}, options...)
	f.start()
	return f
}

// newUnstartedFixture returns a fixture whose server neither listens nor has a backend.
func newUnstartedFixture(t *testing.T, cfg Config, options ...func(*backendConfig)) *fixture {
	t.Helper()
	f := &fixture{Cluster: brokertest.NewCluster(t, true), t: t, header: http.Header{}}
	var c backendConfig
	c.admin = admin.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, Status: f.Status,
	}
	c.Config = broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, History: f.History,
		Auth: auth.New(auth.Config{Metadata: f.Meta}),
	}
	for _, option := range options {
		option(&c)
	}
	var err error
	f.broker, err = broker.New(c.Config)
	require.NoError(t, err)
	f.auth, c.admin.Broker = c.Auth, f.broker
	f.admin, err = admin.New(c.admin)
	require.NoError(t, err)
	f.ServeQueues(f.admin.QueueService())
	f.backend = Backend{Admin: f.admin, Broker: f.broker, Requests: inflight.NewLimiter(64 << 20), Responses: inflight.NewLimiter(64 << 20), GRPCAddr: "n1:9090"}
	cfg.NodeID, cfg.Version, cfg.Auth = "n1", "test", f.auth
	cfg.WaitingFor = func() string { return "the other nodes" }
	cfg.CallerOf = func(r *http.Request) auth.Caller {
		return auth.NewCaller(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(r.RemoteAddr)), r.TLS != nil, nil)
	}
	f.server = New(cfg)
	f.http = httptest.NewUnstartedServer(f.server)
	t.Cleanup(func() {
		f.server.Stop(t.Context())
		f.http.Close()
	})
	return f
}

func (f *fixture) start() {
	f.server.Start(f.backend)
	f.http.Start()
}

// open sends a request for a path below /api/v1. The response is closed at the end of the test.
func (f *fixture) open(method, path, body string) *http.Response {
	f.t.Helper()
	req, err := http.NewRequestWithContext(f.t.Context(), method, f.http.URL+basePath+path, strings.NewReader(body))
	require.NoError(f.t, err)
	req.Header = f.header.Clone()
	req.Host = req.Header.Get("Host")
	res, err := f.http.Client().Do(req)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = res.Body.Close() })
	return res
}

// reply is a complete response.
type reply struct {
	t      *testing.T
	status int
	header http.Header
	body   string
}

// do sends a request and reads its response.
func (f *fixture) do(method, path, body string) reply {
	f.t.Helper()
	res := f.open(method, path, body) //nolint:bodyclose // open closes it
	text, err := io.ReadAll(res.Body)
	require.NoError(f.t, err)
	return reply{f.t, res.StatusCode, res.Header, string(text)}
}

// call sends a request that must succeed, and decodes its response.
func call[T any](f *fixture, method, path, body string) (v T) {
	f.t.Helper()
	r := f.do(method, path, body)
	require.Less(f.t, r.status, http.StatusMultipleChoices, r.body)
	if r.status != http.StatusNoContent {
		require.NoError(f.t, decodeJSON([]byte(r.body), &v))
	}
	return v
}

// requireError checks the status and the reason of a failed request, and returns its error.
func (r reply) requireError(status int, reason string) ErrorInfo {
	r.t.Helper()
	require.Equal(r.t, status, r.status, r.body)
	var e Error
	require.NoError(r.t, decodeJSON([]byte(r.body), &e), r.body)
	require.Equal(r.t, reason, e.Error.Reason, r.body)
	return e.Error
}

// enforce makes the cluster enforce ACLs, and sends later requests as a new user with the given ACLs. It returns the
// user's token.
func (f *fixture) enforce(user string, acls ...access.ACL) string {
	f.t.Helper()
	f.Meta.FinishUpgrade(f.t)
	ctx, admin := f.asSocket(), f.auth.Admin()
	if f.auth.Mode() != access.Enforce {
		require.NoError(f.t, admin.CreateUser(ctx, "root", true))
		require.NoError(f.t, admin.SetMode(ctx, access.Enforce))
	}
	if user != "root" {
		require.NoError(f.t, admin.CreateUser(ctx, user, false))
	}
	if len(acls) > 0 {
		_, err := admin.ChangeACLs(ctx, nil, acls)
		require.NoError(f.t, err)
	}
	token, _, err := admin.CreateToken(ctx, user, "", 0)
	require.NoError(f.t, err)
	f.header.Set("Authorization", "Bearer "+token)
	return token
}
