package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/danielgtaylor/huma/v2"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/connlimit"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/listener/httpapi/browse"
)

const (
	// Root is the prefix of all paths that the server handles.
	Root = "/api/"
	// basePath is the prefix of the routes of this version of the API.
	basePath = Root + "v1"
)

// Config configures a Server. Auth, CallerOf and WaitingFor are required.
type Config struct {
	NodeID, Version, Revision string
	ClusterName               string
	Auth                      *auth.Authorizer
	// CallerOf identifies the client of a request's connection.
	CallerOf func(*http.Request) auth.Caller
	// WaitingFor describes what the node is waiting for before it calls Start. It may return an empty string.
	WaitingFor func() string
	Hosts      Hosts
	// PathPrefix is the path below which clients reach the node, or empty. The caller removes it from requests.
	PathPrefix string
	// MaxRequestBytes limits the body of a produce request. The default is 16 MiB.
	MaxRequestBytes int
	// Logger, Registerer and TracerProvider may be nil.
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
	TracerProvider trace.TracerProvider
}

// Backend holds the components that exist only once the node has joined a cluster.
type Backend struct {
	Broker *broker.Broker
	Admin  *admin.Admin
	// Requests and Responses limit the bytes in flight. They are shared with the gRPC listener.
	Requests, Responses *inflight.Limiter
	// GRPCAddr and KafkaAddr are the node's advertised addresses. KafkaAddr may be empty.
	GRPCAddr, KafkaAddr string
}

// Server is the http.Handler of the API. It rejects most requests until Start is called.
type Server struct {
	cfg    Config
	auth   *auth.Authorizer
	log    *slog.Logger
	mux    *http.ServeMux
	api    huma.API
	routes []route

	// undecided and unauthenticated limit the requests of callers whose credentials have not been accepted.
	undecided, unauthenticated *connlimit.Limiter

	sessions sessionTable
	metrics  metrics
	tracer   tracing.Tracer

	// Start sets these fields, and then started. A route with WhileStarting must check started before using them.
	broker  *broker.Broker
	admin   *admin.Admin
	locator *locate.Locator
	browser *browse.Browser
	backend Backend
	started atomic.Bool

	mu       sync.Mutex      // orders serving.Add before Stop's serving.Wait
	stopping context.Context // done once Stop is called
	stop     context.CancelFunc
	serving  sync.WaitGroup
}

// New returns a server with all routes registered. It starts no goroutines.
func New(cfg Config) *Server {
	cfg.MaxRequestBytes = cmp.Or(cfg.MaxRequestBytes, routing.DefaultMaxRequestBytes)
	s := &Server{
		cfg: cfg, auth: cfg.Auth, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "api"),
		mux: http.NewServeMux(), api: newAPI(), metrics: newMetrics(cfg.Registerer), tracer: tracing.New(cfg.TracerProvider),
		undecided: newUnadmittedSlots(), unauthenticated: newUnadmittedSlots(),
		sessions: sessionTable{valid: cfg.Auth.StillValid, all: make(map[sessionKey]*session)},
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.api.OpenAPI().Servers = []*huma.Server{{URL: cfg.PathPrefix + basePath}}
	s.registerSession()
	s.registerUsers()
	s.registerAccess()
	s.registerTopics()
	s.registerUndelete()
	s.registerRecords()
	s.registerSubjects()
	s.registerGroups()
	s.registerQueues()
	s.registerTransactions()
	s.registerClients()
	s.registerCluster()
	s.registerMoves()
	s.registerBalance()
	s.registerMirrors()
	s.registerCharts()
	s.registerOpenAPI()
	s.mux.HandleFunc("/", s.serveUnknown)
	return s
}

// PathPrefix returns Config.PathPrefix.
func (s *Server) PathPrefix() string { return s.cfg.PathPrefix }

// Start makes the server accept all requests. It must be called at most once.
func (s *Server) Start(b Backend) {
	s.broker, s.locator, s.backend = b.Broker, b.Broker.Locator(), b
	s.admin, s.browser = b.Admin, browse.New(b.Broker, b.Responses)
	s.started.Store(true)
}

// Stop ends all streams and rejects new requests. It waits for the requests in flight until ctx is done.
func (s *Server) Stop(ctx context.Context) {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	done := make(chan struct{})
	go func() {
		s.serving.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

var errShuttingDown = reason.Sentinel(reason.ShuttingDown, "the node is shutting down; retry on another node")

// enter registers a request that Stop must wait for. Unless it fails, the caller must call serving.Done.
func (s *Server) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() != nil {
		return errShuttingDown
	}
	s.serving.Add(1)
	return nil
}

// ServeHTTP implements http.Handler for the paths below Root, and for the requests that IsRegistryRequest selects.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	if IsRegistryRequest(r) {
		s.serveRegistry(w, r)
		return
	}
	if p := r.URL.EscapedPath(); p != path.Clean(p) { // the mux would redirect to another resource
		s.reject(w, r, errUnknownPath(r))
		return
	}
	s.mux.ServeHTTP(w, r)
}

// serveUnknown responds to a request that matches no route.
func (s *Server) serveUnknown(w http.ResponseWriter, r *http.Request) {
	var allowed []string
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		if _, pattern := s.mux.Handler(&http.Request{Method: method, URL: r.URL}); pattern != "/" {
			allowed = append(allowed, method)
		}
	}
	s.rejectUnrouted(w, r, allowed, errUnknownPath(r))
}

// rejectUnrouted responds with 405 if the request's path allows other methods, and otherwise with err.
func (s *Server) rejectUnrouted(w http.ResponseWriter, r *http.Request, allowed []string, err error) {
	if list := strings.Join(allowed, ", "); list != "" {
		w.Header().Set("Allow", list)
		err = withStatus(http.StatusMethodNotAllowed, reason.Invalid("method", "got %.20s; this path supports %s", r.Method, list))
	}
	s.reject(w, r, err)
}

func errUnknownPath(r *http.Request) error {
	if strings.HasSuffix(r.URL.Path, "/") || strings.Contains(r.URL.Path, "//") {
		return withStatus(http.StatusNotFound, reason.Invalid("path", "%.200q has an extra slash or an empty name; %s/openapi.json lists the routes", r.URL.Path, basePath))
	}
	return withStatus(http.StatusNotFound, reason.Invalid("path", "%.200q does not exist; %s/openapi.json lists the routes", r.URL.Path, basePath))
}

// reject responds to a request that has no route.
func (s *Server) reject(w http.ResponseWriter, r *http.Request, err error) {
	x := newExchange(s, &route{registry: IsRegistryRequest(r)}, w, r)
	x.writeError(err)
	s.metrics.requests.WithLabelValues("unknown", strconv.Itoa(x.status)).Inc()
}
