package httpapi

import (
	"flag"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
)

var update = flag.Bool("update", false, "rewrite api/openapi.json")

func TestOpenAPI(t *testing.T) {
	const file = "../../api/openapi.json"
	got := newFixture(t).do(http.MethodGet, "/openapi.json", "")
	require.Equal(t, http.StatusOK, got.status, got.body)
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(got.body), 0o644))
	}
	want, err := os.ReadFile(file)
	require.NoError(t, err)
	if string(want) != got.body {
		t.Fatal("api/openapi.json is outdated; run go test ./listener/httpapi -run TestOpenAPI -update")
	}
}

func TestEveryFieldIsDocumented(t *testing.T) {
	for name, schema := range newFixture(t).server.api.OpenAPI().Components.Schemas.Map() {
		for field, property := range schema.Properties {
			assert.NotEmpty(t, property.Description, "%s.%s has no doc tag", name, field)
		}
	}
}

func TestRoutesMatchAuthMethods(t *testing.T) {
	var routes, methods []string
	for _, r := range newFixture(t).server.routes {
		routes = append(routes, r.method())
	}
	for method := range auth.Methods {
		if strings.HasPrefix(method, auth.HTTPAPI) {
			methods = append(methods, method)
		}
	}
	require.ElementsMatch(t, methods, routes)
}
