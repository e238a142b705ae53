package node

import (
	"cmp"
	"net/http"
	"strings"
)

// apiHandler serves the HTTP API and the schema registry.
type apiHandler interface {
	http.Handler
	// PathPrefix returns the path below which a proxy publishes them, or an empty string.
	PathPrefix() string
}

// withPathPrefix also serves the API, the schema registry and the console below the API's prefix.
//
// All paths remain available at the root, so probes and scrapers need no change, and a proxy may remove the prefix or
// keep it. The metrics and the profiles are only at the root, so that a proxy that keeps the prefix does not publish them.
func (s *httpServer) withPathPrefix(next http.Handler) http.Handler {
	if s.cfg.API == nil {
		return withoutAPI(next)
	}
	prefix := s.cfg.API.PathPrefix()
	root := s.withAPI(prefix, next)
	if prefix == "" {
		return root
	}
	prefixed := s.withAPI(prefix, http.NotFoundHandler())
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.EscapedPath()+"/", prefix+"/") {
			root.ServeHTTP(w, r)
			return
		}
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = cmp.Or(strings.TrimPrefix(r.URL.Path, prefix), "/"), strings.TrimPrefix(r.URL.RawPath, prefix)
		prefixed.ServeHTTP(w, r)
	})
}
