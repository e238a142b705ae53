package httpapi

import (
	"context"
	"encoding/json/jsontext"
	"io"
	"net/http"
	"reflect"
	"slices"
	"sync"

	"github.com/danielgtaylor/huma/v2"
)

const (
	mediaJSON   = "application/json"
	mediaEvents = "text/event-stream"
	// mediaProblem is the type of huma's own errors. They are never sent, but huma prints to stderr if it cannot encode
	// one.
	mediaProblem = "application/problem+json"
)

// newAPI returns an empty OpenAPI document, and the decoder for the routes that are added to it.
func newAPI() huma.API {
	format := huma.Format{Unmarshal: decodeJSON, Marshal: func(io.Writer, any) error { return nil }}
	return huma.NewAPI(huma.Config{
		OpenAPI: &huma.OpenAPI{
			Info: &huma.Info{
				Title: "StreamHouse", Version: "1",
				Description: "The HTTP API of a StreamHouse node. Any node serves any request. Offsets are strings, because they can " +
					"exceed the precision of a JavaScript number. Times are milliseconds since the Unix epoch.",
			},
			Security: []map[string][]string{{}, {"token": {}}},
			Components: &huma.Components{SecuritySchemes: map[string]*huma.SecurityScheme{
				"token": {Type: "http", Scheme: "bearer", Description: "A StreamHouse token or an OIDC token."},
			}},
		},
		Formats:      map[string]huma.Format{mediaJSON: format, mediaProblem: format},
		Transformers: []huma.Transformer{captureProblems},
	}, &lastHandler{})
}

// schemaOf returns the schema of a type. A struct is added to the document's components under its Go name.
func (s *Server) schemaOf(t reflect.Type) *huma.Schema {
	return s.api.OpenAPI().Components.Schemas.Schema(t, true, "")
}

// documentRawBody describes a body that huma does not decode.
func (s *Server) documentRawBody(r *route) {
	body := &huma.RequestBody{Required: true, Content: make(map[string]*huma.MediaType)}
	for mediaType, v := range r.RawBody {
		body.Content[mediaType] = &huma.MediaType{Schema: s.schemaOf(reflect.TypeOf(v))}
	}
	item := s.api.OpenAPI().Paths[r.Path]
	for _, op := range []*huma.Operation{item.Post, item.Put, item.Patch} {
		if op != nil && op.OperationID == r.ID {
			op.RequestBody = body
		}
	}
}

// registerOpenAPI completes the document and serves it. It must be called after all other routes are registered.
func (s *Server) registerOpenAPI() {
	document := sync.OnceValues(func() ([]byte, error) {
		text, err := s.api.OpenAPI().MarshalJSON()
		if err != nil {
			return nil, err
		}
		return jsontext.AppendFormat(nil, text, jsontext.WithIndent("  "))
	})
	r := route{ID: "GetOpenAPI", Method: http.MethodGet, Path: "/openapi.json", Tag: "Session", Summary: "Get this document", WhileStarting: true}
	response := &huma.Response{Content: map[string]*huma.MediaType{mediaJSON: {Schema: &huma.Schema{Type: huma.TypeObject}}}}
	register(s, r, response, func(_ context.Context, x *exchange, _ *noInput) error {
		text, err := document()
		if err != nil {
			return err
		}
		x.writeJSON(http.StatusOK, append(slices.Clip(text), '\n'))
		return nil
	})

	schemas := s.api.OpenAPI().Components.Schemas.Map()
	delete(schemas, "ErrorModel") // huma's own error types are never sent
	delete(schemas, "ErrorDetail")
	for _, schema := range schemas {
		for name, property := range schema.Properties {
			removeNull(property, !slices.Contains(schema.Required, name))
		}
	}
}

// removeNull corrects huma's assumption that every slice and pointer can be null. A nil slice is encoded as an empty
// list, and an optional field is omitted.
func removeNull(s *huma.Schema, optional bool) {
	if optional || s.Type == huma.TypeArray {
		s.Nullable = false
	}
	if s.Items != nil {
		removeNull(s.Items, false)
	}
	if values, ok := s.AdditionalProperties.(*huma.Schema); ok {
		removeNull(values, false)
	}
}
