package node

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/console"
	"github.com/streamhouse/streamhouse/fsm"
	clientgrpc "github.com/streamhouse/streamhouse/listener/grpc"
	"github.com/streamhouse/streamhouse/listener/httpapi"
	"github.com/streamhouse/streamhouse/observability"
)

// newAPI returns the HTTP API. Until startAPI runs, it reports what the node is waiting for.
func (n *Node) newAPI() *httpapi.Server {
	return httpapi.New(httpapi.Config{
		NodeID: n.cfg.NodeID, ClusterName: n.cfg.ClusterName, Version: observability.Build().Version, Revision: observability.Build().Revision,
		Auth: n.auth, Hosts: n.httpHosts(), PathPrefix: n.cfg.HTTPPathPrefix, MaxRequestBytes: n.cfg.MaxRequestBytes,
		CallerOf: func(r *http.Request) auth.Caller { return callerOf(r.Context().Value(connKey{}).(net.Conn)) },
		WaitingFor: func() string {
			if dependency := n.waitingFor.Load(); dependency != nil {
				return *dependency
			}
			return ""
		},
		Logger: n.log, Registerer: n.reg, TracerProvider: n.tracing.Provider(),
	})
}

func (n *Node) httpHosts() httpapi.Hosts {
	return httpapi.Hosts{Listed: n.cfg.HTTPHosts, Advertised: n.cfg.AdvertisedHosts()}
}

// startAPI connects the HTTP API to the broker. The API shares the memory limits of the gRPC server.
func (n *Node) startAPI(ctx context.Context, st *stack, clientServer *clientgrpc.Server) {
	if n.api == nil {
		return
	}
	backend := httpapi.Backend{Broker: n.broker, Admin: n.admin, GRPCAddr: n.listeners[fsm.ListenerGRPC], KafkaAddr: n.listeners[fsm.ListenerKafka]}
	backend.Requests, backend.Responses = clientServer.Limiters()
	n.api.Start(backend)
	st.push("http api", func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.gracePeriod(clientGracePeriod))
		defer cancel()
		n.api.Stop(ctx)
		return nil
	})
}

// withAPI serves the API, the schema registry and the console, and passes all other requests to next. The console's
// files are public, because they contain no data. The URLs in responses start with prefix.
func (s *httpServer) withAPI(prefix string, next http.Handler) http.Handler {
	api := s.cfg.API
	files := s.forOwnHosts(observability.WithWriteDeadline(console.Handler(prefix), writeTimeout))
	redirect := s.forOwnHosts(observability.WithWriteDeadline(http.RedirectHandler(prefix+console.Prefix, http.StatusFound), writeTimeout))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case strings.HasPrefix(path, httpapi.Root):
			api.ServeHTTP(w, r)
		case strings.HasPrefix(path, console.Prefix):
			files.ServeHTTP(w, r)
		case path+"/" == console.Prefix, path == "/" && r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html"):
			redirect.ServeHTTP(w, r)
		case httpapi.IsRegistryRequest(r):
			api.ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// withoutAPI tells the clients of the schema registry which flag is missing, and passes all other requests to next.
func withoutAPI(next http.Handler) http.Handler {
	disabled := observability.WithWriteDeadline(httpapi.RegistryNotFound("this node does not serve the schema registry; start it with --http-api"), writeTimeout)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" && httpapi.IsRegistryRequest(r) {
			disabled.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// withRegistryHint responds to an unknown path in the schema registry's format if the client expects that. Such a client
// usually has the URL of another registry, whose routes were below a prefix.
func withRegistryHint(mux *http.ServeMux) http.Handler {
	hint := observability.WithWriteDeadline(httpapi.RegistryNotFound("unknown path; with --http-api, the schema registry's routes are at the root, such as /subjects"), writeTimeout)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := mux.Handler(r); pattern == "" && httpapi.IsRegistryClient(r) {
			hint.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}
