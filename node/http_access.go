package node

import (
	"context"
	"net"
	"net/http"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/observability"
)

// httpAuthorizer authorizes requests to all routes except the health checks. Its errors carry a reason code. Its
// methods may block, and are safe for concurrent use.
type httpAuthorizer interface {
	// Host returns nil if the request is for a host name under which the node may serve this client.
	Host(net.Conn, *http.Request) error
	// Metrics returns nil if the client may scrape.
	Metrics(net.Conn, *http.Request) error
	// Debug returns nil if the client may use the remaining routes, such as /debug/pprof/.
	Debug(net.Conn, *http.Request) error
	// Reasons reports whether the client may see why the node is not ready.
	Reasons(net.Conn, *http.Request) bool
}

type (
	connKey      struct{}
	noReasonsKey struct{}
)

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// canSeeReasons reports whether the client of a request may see why the node is not ready.
func canSeeReasons(r *http.Request) bool { return r.Context().Value(noReasonsKey{}) == nil }

// restrict authorizes each request before passing it to next. A route that is not listed here requires an
// administrator.
func (s *httpServer) restrict(next http.Handler) http.Handler {
	if s.cfg.Access == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		c, _ := ctx.Value(connKey{}).(net.Conn)
		var err error
		switch r.URL.Path {
		case "/health", "/live":
		case "/ready":
			if s.cfg.Access.Host(c, r) != nil || !s.cfg.Access.Reasons(c, r) {
				r = r.WithContext(context.WithValue(ctx, noReasonsKey{}, true))
			}
		case "/metrics":
			if err = s.cfg.Access.Host(c, r); err == nil && !s.cfg.MetricsPublic {
				err = s.cfg.Access.Metrics(c, r)
			}
		default:
			if err = s.cfg.Access.Host(c, r); err == nil {
				err = s.cfg.Access.Debug(c, r)
			}
		}
		if err != nil {
			observability.WithWriteDeadline(denialHandler(err), writeTimeout).ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// forOwnHosts checks only the host name of each request before passing it to next.
func (s *httpServer) forOwnHosts(next http.Handler) http.Handler {
	if s.cfg.Access == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, _ := r.Context().Value(connKey{}).(net.Conn)
		if err := s.cfg.Access.Host(c, r); err != nil {
			observability.WithWriteDeadline(denialHandler(err), writeTimeout).ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func denialHandler(err error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		switch reason.Of(err).Reason {
		case reason.Unauthenticated:
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, err.Error(), http.StatusUnauthorized)
		case reason.PermissionDenied:
			http.Error(w, err.Error(), http.StatusForbidden)
		default:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}
}
