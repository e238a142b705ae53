package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// jsonSchema is the part of a schema in the OpenAPI document that leads to its lists.
type jsonSchema struct {
	Ref                  string `json:"$ref"`
	Properties           map[string]jsonSchema
	Items                *jsonSchema
	AdditionalProperties any // an object if the schema is that of a map
}

// httpShapes returns the shapes of the routes in the OpenAPI document, and of the schema registry's routes.
func httpShapes(t *testing.T, n *harness.Node) (shapes []shape) {
	t.Helper()
	var document struct {
		Paths map[string]map[string]struct {
			RequestBody struct {
				Content map[string]struct{ Schema jsonSchema }
			}
		}
		Components struct{ Schemas map[string]jsonSchema }
	}
	require.NoError(t, json.Unmarshal(sendBody(callContext(t), t, http.MethodGet, n.URL("/api/v1/openapi.json"), ""), &document))
	add := func(method, route, template, element string, size int) {
		shapes = append(shapes, httpShape(method, route, template, element, size))
	}
	for _, route := range slices.Sorted(maps.Keys(document.Paths)) {
		for method, operation := range document.Paths[route] {
			body, ok := operation.RequestBody.Content["application/json"]
			if !ok {
				continue
			}
			method = strings.ToUpper(method)
			add(method, "/api/v1"+route, `{"unknown":[%s]}`, `{"":0}`, costRequestBytes)
			for _, template := range listTemplates(body.Schema, document.Components.Schemas) {
				elements := []string{`{}`, `0`, `""`, `"t"`, `"#"`, `#`}
				if strings.Contains(template, "{%s}") {
					elements = []string{`"#":""`, `"#":0`}
				}
				for _, element := range elements {
					add(method, "/api/v1"+route, template, element, costRequestBytes)
				}
			}
		}
	}
	const registryFieldBytes = 256 << 10
	for _, name := range slices.Sorted(maps.Keys(registryProbes)) {
		if request := strings.Fields(registryProbes[name][len(registryProbes[name])-1]); len(request) > 2 {
			for _, template := range []string{`{"references":[%s]}`, `{"ruleSet":{"domainRules":[%s]}}`, `{"defaultRuleSet":{"domainRules":[%s]}}`} {
				add(request[0], request[1], template, `{}`, registryFieldBytes)
			}
		}
	}
	return shapes
}

// httpShape returns the shape of a template, which is a body with %s in place of the elements. Each element has its
// index in place of a #.
func httpShape(method, route, template, element string, size int) shape {
	name := fmt.Sprint(method, " ", route, " ", template, " of ", element)
	route = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(route, costName)
	before, after, indexed := strings.Cut(element, "#")
	return shape{name: name, send: func(ctx context.Context, n *costNode, limit int) int {
		var list []byte
		elements := 0
		for ; elements < limit && len(list) < size-len(template)-100; elements++ {
			if list = append(list, before...); indexed {
				list = strconv.AppendInt(list, int64(elements), 10)
			}
			list = append(append(list, after...), ',')
		}
		body := fmt.Sprintf(template, string(list[:len(list)-1])+strings.Repeat(" ", size-len(template)-len(list)))
		return affordableElements(sendBody(ctx, n.t, method, n.URL(route), body), elements)
	}}
}

// listTemplates returns a template for each list and each map in a schema.
func listTemplates(s jsonSchema, components map[string]jsonSchema) (templates []string) {
	if s.Ref != "" {
		s = components[path.Base(s.Ref)]
	}
	if _, ok := s.AdditionalProperties.(map[string]any); ok {
		templates = append(templates, "{%s}")
	}
	if s.Items != nil {
		templates = append(templates, "[%s]")
		for _, inner := range listTemplates(*s.Items, components) {
			templates = append(templates, "["+inner+"]")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		for _, inner := range listTemplates(s.Properties[name], components) {
			templates = append(templates, fmt.Sprintf("{%q:%s}", name, inner))
		}
	}
	return templates
}

// sendBody returns the body of the response, or nil if the node has closed the connection early.
func sendBody(ctx context.Context, t *testing.T, method, url, body string) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		require.NoError(t, ctx.Err(), "no response to %s %s", method, url)
		return nil
	}
	defer func() { _ = res.Body.Close() }()
	text, _ := io.ReadAll(res.Body) // The connection may have been closed as well.
	return text
}
