package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"github.com/streamhouse/streamhouse/auth"
)

// route describes one operation of the API.
type route struct {
	// ID is the OpenAPI operation id, such as "ListTopics". The route's key in auth.Methods is auth.HTTPAPI + ID.
	ID string
	// Method and Path select the requests. Path is relative to /api/v1, and may contain parameters such as {topic}.
	Method, Path string
	// Tag, Summary and Description document the route. Description may be empty.
	Tag, Summary, Description string
	// Status is the status of a successful response. The default is 200, or 204 for noContent.
	Status int
	// RawBody lists the media types of a body that the handler decodes itself, each with a value whose type documents
	// it. The handler gets the body from rawBody. Such a body may be as large as Config.MaxRequestBytes.
	RawBody map[string]any
	// ReturnsRecords gives the handler's context an inflight.Response of the browser's memory, in which the browser
	// reserves before it reads records. Only one goroutine at a time may use that reservation.
	ReturnsRecords bool
	// WhileStarting also serves the route before Start.
	WhileStarting bool

	// streams is set for a route that sends server-sent events. It has no deadline.
	streams bool
	// hasBody is set for a route that takes a body.
	hasBody bool
	// registry is set for a Confluent-compatible route of the schema registry. Its Path is relative to the root.
	registry bool
}

// method returns the route's key in auth.Methods.
func (r *route) method() string {
	if r.registry {
		return auth.HTTPRegistry + r.ID
	}
	return auth.HTTPAPI + r.ID
}

// operation returns the route's name in the metrics.
func (r *route) operation() string {
	if r.registry {
		return "registry/" + r.ID
	}
	return r.ID
}

// fullPath returns the route's path from the root.
func (r *route) fullPath() string {
	if r.registry {
		return r.Path
	}
	return basePath + r.Path
}

// noContent is the response type of a route that responds with status 204. Its handler may return a nil pointer.
type noContent struct{}

// noInput is the input type of a route without parameters or a body.
type noInput struct{}

// handle registers a route that responds with JSON. The fields of I with a path or query tag are the parameters, and
// its field Body is the JSON body. O is the response body.
func handle[I, O any](s *Server, r route, handler func(context.Context, *I) (*O, error)) {
	response := &huma.Response{}
	if t := reflect.TypeFor[O](); t == reflect.TypeFor[noContent]() {
		r.Status = http.StatusNoContent
	} else {
		response.Content = map[string]*huma.MediaType{mediaJSON: {Schema: s.schemaOf(t)}}
	}
	register(s, r, response, func(ctx context.Context, x *exchange, in *I) error {
		out, err := handler(ctx, in)
		if err != nil {
			return err
		}
		return x.writeResult(out)
	})
}

// register adds a route to the OpenAPI document and to the server.
func register[I any](s *Server, r route, success *huma.Response, handler func(context.Context, *exchange, *I) error) {
	r.Status = cmp.Or(r.Status, http.StatusOK)
	success.Description = cmp.Or(success.Description, http.StatusText(r.Status))
	op := huma.Operation{
		OperationID: r.ID, Method: r.Method, Path: r.Path, Tags: []string{r.Tag}, Summary: r.Summary, Description: r.Description,
		DefaultStatus: r.Status, RejectUnknownQueryParameters: true, MaxBodyBytes: -1, Parameters: guardParams(r.ID),
		Responses: map[string]*huma.Response{
			strconv.Itoa(r.Status): success,
			"default": {
				Description: "The request failed.",
				Content:     map[string]*huma.MediaType{mediaJSON: {Schema: s.schemaOf(reflect.TypeFor[Error]())}},
			},
		},
	}
	decode := newDecoder[I](s.api, op)
	if r.RawBody != nil {
		s.documentRawBody(&r)
	}
	_, hasBody := reflect.TypeFor[I]().FieldByName("Body")
	r.hasBody = hasBody || r.RawBody != nil
	s.routes = append(s.routes, r)
	s.mux.HandleFunc(r.Method+" "+basePath+r.Path, func(w http.ResponseWriter, req *http.Request) {
		unmarkNames(req, r.fullPath())
		x := newExchange(s, &r, w, req)
		x.serve(req.Context(), func(ctx context.Context) error {
			in, err := decode(ctx, req, x.body)
			if err != nil {
				return err
			}
			return handler(withPreconditions(ctx, r.ID, req, in), x, in)
		})
	})
}

// withoutContent discards the empty response of an operation.
func withoutContent(_ any, err error) (*noContent, error) { return nil, err }
