package node

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/observability"
)

// Limits of the HTTP server.
const (
	writeTimeout       = 30 * time.Second
	maxHTTPHeaderBytes = 16 << 10
	shutdownTimeout    = 2 * time.Second
)

// httpConfig configures the HTTP server. Gatherer, Ready and Logger are required.
type httpConfig struct {
	// Gatherer provides the metrics for /metrics.
	Gatherer prometheus.Gatherer
	// Ready is the check that /ready runs.
	Ready observability.ReadyFunc
	// Access authorizes requests; nil allows all of them. MetricsPublic bypasses it for /metrics.
	Access        httpAuthorizer
	MetricsPublic bool
	// API serves the paths below /api/ and authorizes them itself. If it is nil, there is no console either.
	API    apiHandler
	Logger *slog.Logger
}

// httpServer serves /metrics, /health, /live, /ready and /debug/pprof/, and optionally the API and the console.
type httpServer struct {
	cfg       httpConfig
	listener  net.Listener
	http      *http.Server
	readiness *observability.Readiness
}

// newHTTPServer returns a server that takes ownership of l. The caller must call Run.
func newHTTPServer(l net.Listener, cfg httpConfig) *httpServer {
	cfg.Logger = cfg.Logger.With("logger", "http")
	s := &httpServer{cfg: cfg, listener: l, readiness: observability.NewReadiness(cfg.Ready)}
	s.http = &http.Server{
		Handler:           s.withPathPrefix(s.restrict(s.routes())),
		ConnContext:       withConn,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second, // limits the wait for a request body
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    maxHTTPHeaderBytes,
		ErrorLog:          log.New(&httpLog{cfg.Logger}, "", 0),
	}
	return s
}

// Prefixes of the net/http log lines that are not caused by a client.
const (
	panicPrefix       = "http: panic serving "
	acceptErrorPrefix = "http: Accept error: "
)

// httpLog adapts the net/http error log to slog. It logs handler panics as errors, accept failures as warnings, and
// client errors at debug level.
type httpLog struct{ log *slog.Logger }

// Write implements io.Writer. Each call is one complete message, which may include a stack trace.
func (h *httpLog) Write(text []byte) (int, error) {
	ctx, line := context.Background(), strings.TrimSpace(string(text))
	if detail, ok := strings.CutPrefix(line, panicPrefix); ok {
		h.log.ErrorContext(ctx, "HTTP handler panicked", "panic", detail)
	} else if detail, ok := strings.CutPrefix(line, acceptErrorPrefix); ok {
		h.log.WarnContext(ctx, "failed to accept HTTP connection", "error", detail)
	} else {
		h.log.DebugContext(ctx, line)
	}
	return len(text), nil
}

// Run serves until ctx is done, and then waits briefly for requests in flight. It returns nil after a clean shutdown.
func (s *httpServer) Run(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- s.http.Serve(s.listener) }()
	defer s.readiness.Wait()
	select {
	case err := <-done:
		return fmt.Errorf("serve HTTP: %w", err)
	case <-ctx.Done():
	}
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if err := s.http.Shutdown(shutdownCtx); err != nil {
		_ = s.http.Close() // abort long-running requests such as profiles
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP: %w", err)
	}
	return nil
}

func (s *httpServer) routes() http.Handler {
	mux := http.NewServeMux()
	handleWithDeadline := func(pattern string, h http.Handler) {
		mux.Handle("GET "+pattern, observability.WithWriteDeadline(h, writeTimeout))
	}
	mux.Handle("GET /metrics", observability.MetricsHandler(s.cfg.Gatherer, s.cfg.Logger))
	handleWithDeadline("/health", http.HandlerFunc(observability.ServeAlive))
	handleWithDeadline("/live", http.HandlerFunc(observability.ServeAlive))
	handleWithDeadline("/ready", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.readiness.Serve(w, r, canSeeReasons(r)) }))
	handleWithDeadline("/{$}", http.HandlerFunc(serveIndex))

	// Profiles have no write deadline, because the client chooses their duration.
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("POST /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return withRegistryHint(mux)
}

func serveIndex(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = fmt.Fprint(w, "StreamHouse\n\n/metrics\n/health\n/live\n/ready\n/debug/pprof/\n")
}
