package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// registryHandler returns the body of a response: a value to encode as JSON, a schemaText, or a listing.
type registryHandler func(*registryRequest, context.Context) (any, error)

// registryRoute is a route of the schema registry. These routes follow the conventions of Confluent's REST API, and are
// not part of the OpenAPI document.
type registryRoute struct {
	route

	segments []string
	handler  registryHandler
}

func newRegistryRoute(id, pattern string, handler registryHandler) registryRoute {
	method, path, _ := strings.Cut(pattern, " ")
	return registryRoute{
		route: route{
			ID: id, Method: method, Path: path, WhileStarting: path == "/",
			registry: true, hasBody: method == http.MethodPost || method == http.MethodPut,
		},
		segments: splitPath(path), handler: handler,
	}
}

var registryRoutes = []registryRoute{
	newRegistryRoute("GetRoot", "GET /", (*registryRequest).getRoot),
	newRegistryRoute("GetClusterID", "GET /v1/metadata/id", (*registryRequest).getClusterID),
	newRegistryRoute("GetServerVersion", "GET /v1/metadata/version", (*registryRequest).getServerVersion),
	newRegistryRoute("ListContexts", "GET /contexts", (*registryRequest).listContexts),

	newRegistryRoute("ListSchemas", "GET /schemas", (*registryRequest).listSchemas),
	newRegistryRoute("ListSchemaTypes", "GET /schemas/types", (*registryRequest).listSchemaTypes),
	newRegistryRoute("GetSchema", "GET /schemas/ids/{id}", (*registryRequest).getSchema),
	newRegistryRoute("GetSchemaText", "GET /schemas/ids/{id}/schema", (*registryRequest).getSchemaText),
	newRegistryRoute("ListSchemaSubjects", "GET /schemas/ids/{id}/subjects", (*registryRequest).listSchemaSubjects),
	newRegistryRoute("ListSchemaVersions", "GET /schemas/ids/{id}/versions", (*registryRequest).listSchemaVersions),
	newRegistryRoute("GetSchemaByGUID", "GET /schemas/guids/{guid}", (*registryRequest).getSchemaByGUID),
	newRegistryRoute("ListGUIDIDs", "GET /schemas/guids/{guid}/ids", (*registryRequest).listGUIDIDs),

	newRegistryRoute("ListSubjects", "GET /subjects", (*registryRequest).listSubjects),
	newRegistryRoute("LookUpSchema", "POST /subjects/{subject}", (*registryRequest).lookUpSchema),
	newRegistryRoute("DeleteSubject", "DELETE /subjects/{subject}", (*registryRequest).deleteSubject),
	newRegistryRoute("GetVersionByMetadata", "GET /subjects/{subject}/metadata", (*registryRequest).getVersionByMetadata),
	newRegistryRoute("ListVersions", "GET /subjects/{subject}/versions", (*registryRequest).listVersions),
	newRegistryRoute("RegisterSchema", "POST /subjects/{subject}/versions", (*registryRequest).registerSchema),
	newRegistryRoute("GetVersion", "GET /subjects/{subject}/versions/{version}", (*registryRequest).getVersion),
	newRegistryRoute("DeleteVersion", "DELETE /subjects/{subject}/versions/{version}", (*registryRequest).deleteVersion),
	newRegistryRoute("GetVersionText", "GET /subjects/{subject}/versions/{version}/schema", (*registryRequest).getVersionText),
	newRegistryRoute("ListReferrers", "GET /subjects/{subject}/versions/{version}/referencedby", (*registryRequest).listReferrers),

	newRegistryRoute("CheckCompatibility", "POST /compatibility/subjects/{subject}/versions", (*registryRequest).checkAllVersions),
	newRegistryRoute("CheckVersionCompatibility", "POST /compatibility/subjects/{subject}/versions/{version}", (*registryRequest).checkVersion),

	newRegistryRoute("GetGlobalConfig", "GET /config", (*registryRequest).getConfig),
	newRegistryRoute("SetGlobalConfig", "PUT /config", (*registryRequest).setConfig),
	newRegistryRoute("DeleteGlobalConfig", "DELETE /config", (*registryRequest).deleteConfig),
	newRegistryRoute("GetConfig", "GET /config/{subject}", (*registryRequest).getConfig),
	newRegistryRoute("SetConfig", "PUT /config/{subject}", (*registryRequest).setConfig),
	newRegistryRoute("DeleteConfig", "DELETE /config/{subject}", (*registryRequest).deleteConfig),

	newRegistryRoute("GetGlobalMode", "GET /mode", (*registryRequest).getMode),
	newRegistryRoute("SetGlobalMode", "PUT /mode", (*registryRequest).setMode),
	newRegistryRoute("DeleteGlobalMode", "DELETE /mode", (*registryRequest).deleteMode),
	newRegistryRoute("GetMode", "GET /mode/{subject}", (*registryRequest).getMode),
	newRegistryRoute("SetMode", "PUT /mode/{subject}", (*registryRequest).setMode),
	newRegistryRoute("DeleteMode", "DELETE /mode/{subject}", (*registryRequest).deleteMode),
}

// registryPrefixes holds the first segments of the registry's paths. The last three belong to features of Confluent's
// registry that do not exist here, and whose clients expect a 404 in the registry's format.
var registryPrefixes = []string{"schemas", "subjects", "compatibility", "config", "mode", "contexts", "v1", "associations", "exporters", "dek-registry"}

// IsRegistryRequest reports whether a request is for the schema registry. The root is shared with the node's index page,
// so it belongs to the registry only if the client asks for JSON.
func IsRegistryRequest(r *http.Request) bool {
	first, _, _ := strings.Cut(strings.TrimLeft(r.URL.Path, "/"), "/")
	if first == "" {
		return r.Method == http.MethodGet && acceptedRegistryType(r) != ""
	}
	return slices.Contains(registryPrefixes, first)
}

// splitPath returns the segments of a path. It ignores the extra slashes at either end, which clients produce when they
// append a path to a base URL.
func splitPath(path string) []string {
	if path = strings.Trim(path, "/"); path == "" {
		return nil
	}
	return strings.Split(path, "/")
}

// parseRegistryPath returns the unescaped segments of a path, and the context that a /contexts/{context} prefix names.
// Unlike http.ServeMux, it neither redirects nor interprets periods, because ".." is a valid subject.
func parseRegistryPath(u *url.URL) (schemaContext string, segments []string) {
	segments = splitPath(u.EscapedPath())
	for i, segment := range segments {
		segments[i], _ = url.PathUnescape(segment) // EscapedPath returns only valid escapes
	}
	if len(segments) < 3 || segments[0] != "contexts" || segments[1] == "" {
		return "", segments
	}
	schemaContext = schemas.DefaultContext + strings.TrimPrefix(strings.Trim(segments[1], ":"), ".")
	return schemaContext, segments[2+slices.IndexFunc(segments[2:], func(s string) bool { return s != "" }):]
}

func (rt *registryRoute) matches(segments []string) bool {
	return slices.EqualFunc(rt.segments, segments, func(want, got string) bool { return want == got || want[0] == '{' && got != "" })
}

// serveRegistry serves a request that IsRegistryRequest selects.
func (s *Server) serveRegistry(w http.ResponseWriter, r *http.Request) {
	schemaContext, segments := parseRegistryPath(r.URL)
	var allowed []string
	for i := range registryRoutes {
		switch rt := &registryRoutes[i]; {
		case !rt.matches(segments):
		case rt.Method == r.Method, rt.Method == http.MethodGet && r.Method == http.MethodHead:
			s.serveRegistryRoute(w, r, rt, schemaContext, segments)
			return
		default:
			allowed = append(allowed, rt.Method)
		}
	}
	err := withStatus(http.StatusNotFound, reason.Invalid("path", "the schema registry has no route %.200q", r.URL.Path))
	s.rejectUnrouted(w, r, allowed, err)
}

func (s *Server) serveRegistryRoute(w http.ResponseWriter, r *http.Request, rt *registryRoute, schemaContext string, segments []string) {
	r.Pattern = rt.Method + " " + rt.Path
	for i, segment := range rt.segments {
		if segment[0] == '{' {
			r.SetPathValue(strings.Trim(segment, "{}"), segments[i])
		}
	}
	x := newExchange(s, &rt.route, w, r)
	x.serve(r.Context(), func(ctx context.Context) error {
		q := &registryRequest{x: x, query: r.URL.Query(), pathContext: schemaContext}
		if !rt.WhileStarting {
			q.registry = s.broker.Registry()
		}
		result, err := rt.handler(q, ctx)
		if err != nil {
			return err
		}
		return x.writeRegistryResult(ctx, result)
	})
}
