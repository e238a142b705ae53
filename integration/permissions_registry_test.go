package integration_test

import (
	"crypto/tls"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	registryProbeSchema = ` {"schema":"\"int\""}`
	registryProbeLevel  = ` {"compatibility":"NONE"}`
	registryProbeMode   = ` {"mode":"READWRITE"}`
)

// registryProbes has a request for each Confluent-compatible route of the schema registry. An administrator first sends
// the requests that precede the last one.
var registryProbes = map[string][]string{
	"GetRoot":          {"GET /"},
	"GetClusterID":     {"GET /v1/metadata/id"},
	"GetServerVersion": {"GET /v1/metadata/version"},
	"ListContexts":     {"GET /contexts"},

	"ListSchemas":        {"GET /schemas"},
	"ListSchemaTypes":    {"GET /schemas/types"},
	"GetSchema":          {"GET /schemas/ids/1"},
	"GetSchemaText":      {"GET /schemas/ids/1/schema"},
	"ListSchemaSubjects": {"GET /schemas/ids/1/subjects"},
	"ListSchemaVersions": {"GET /schemas/ids/1/versions"},
	"GetSchemaByGUID":    {"GET /schemas/guids/{guid}"},
	"ListGUIDIDs":        {"GET /schemas/guids/{guid}/ids"},

	"ListSubjects":         {"GET /subjects"},
	"LookUpSchema":         {"POST /subjects/{subject}" + registryProbeSchema},
	"DeleteSubject":        {"DELETE /subjects/{subject}"},
	"GetVersionByMetadata": {"GET /subjects/{subject}/metadata"},
	"ListVersions":         {"GET /subjects/{subject}/versions"},
	"RegisterSchema":       {"DELETE /subjects/{subject}", "POST /subjects/{subject}/versions" + registryProbeSchema},
	"GetVersion":           {"GET /subjects/{subject}/versions/latest"},
	"DeleteVersion":        {"DELETE /subjects/{subject}/versions/latest"},
	"GetVersionText":       {"GET /subjects/{subject}/versions/latest/schema"},
	"ListReferrers":        {"GET /subjects/{subject}/versions/latest/referencedby"},

	"CheckCompatibility":        {"POST /compatibility/subjects/{subject}/versions" + registryProbeSchema},
	"CheckVersionCompatibility": {"POST /compatibility/subjects/{subject}/versions/latest" + registryProbeSchema},

	"GetGlobalConfig":    {"GET /config"},
	"SetGlobalConfig":    {"PUT /config" + registryProbeLevel},
	"DeleteGlobalConfig": {"DELETE /config"},
	"GetConfig":          {"GET /config/{subject}?defaultToGlobal=true"},
	"SetConfig":          {"PUT /config/{subject}" + registryProbeLevel},
	"DeleteConfig":       {"PUT /config/{subject}" + registryProbeLevel, "DELETE /config/{subject}"},

	"GetGlobalMode":    {"GET /mode"},
	"SetGlobalMode":    {"PUT /mode" + registryProbeMode},
	"DeleteGlobalMode": {"DELETE /mode"},
	"GetMode":          {"GET /mode/{subject}?defaultToGlobal=true"},
	"SetMode":          {"PUT /mode/{subject}" + registryProbeMode},
	"DeleteMode":       {"PUT /mode/{subject}" + registryProbeMode, "DELETE /mode/{subject}"},
}

func isRegistryRoute(method string) bool { return strings.HasPrefix(method, auth.HTTPRegistry) }

// Every Confluent-compatible route of the schema registry requires exactly the permissions of its entry in auth.Methods.
func TestEveryRegistryRouteRequiresItsPermissions(t *testing.T) {
	t.Parallel()
	c, _ := startEnforcingCluster(t, 1, fastUploadFlags(map[string]string{"http-api": "true"}))
	probes := make(map[string][]probe)
	for name, requests := range registryProbes {
		probes[auth.HTTPRegistry+name] = []probe{newRegistryProbe(c.Nodes[0], requests)}
	}
	checkProbes(t, c, probes, isRegistryRoute)
}

func newRegistryProbe(n *harness.Node, requests []string) probe {
	return func(t *testing.T, tlsConfig *tls.Config, _ [16]byte) string {
		t.Helper()
		var registered struct{ GUID string } // An earlier probe may have deleted the version.
		require.NoError(t, n.CallRegistry(callContext(t), http.MethodPost, "/subjects/"+probeResource+"/versions", map[string]string{"schema": `"int"`}, &registered))
		fill := strings.NewReplacer("{subject}", probeResource, "{guid}", registered.GUID).Replace
		last := len(requests) - 1
		for _, request := range requests[:last] {
			require.Regexp(t, `^200 `, sendHTTP(t, n, harness.ClientTLS(), "", fill(request)))
		}
		response, want := sendHTTP(t, n, tlsConfig, "", fill(requests[last])), `^200 `
		switch {
		case deniedText.MatchString(response):
			want = `^403 {"error_code":40301,`
		case unauthenticatedText.MatchString(response):
			want = `^401 {"error_code":40101,`
		}
		assert.Regexp(t, want, response, requests[last])
		return response
	}
}
