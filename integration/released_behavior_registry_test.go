package integration_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// request sends a request of the form "METHOD PATH BODY", and returns the status and the body of the response.
func (v *version) request(t *testing.T, line string) (int, []byte) {
	t.Helper()
	method, rest, _ := strings.Cut(line, " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(callContext(t), method, v.node.URL(path), strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := harness.HTTP().Do(req)
	require.NoError(t, err)
	text, err := io.ReadAll(res.Body)
	require.NoError(t, errors.Join(err, res.Body.Close()))
	require.Less(t, res.StatusCode, http.StatusInternalServerError, "%s: %s: %s", v.name, line, text)
	return res.StatusCode, text
}

var registryRoutePattern = regexp.MustCompile(`newRegistryRoute\("\w+", "([A-Z]+) ([^"]+)"`)

// observeRegistryRoutes sends a request to each route of the schema registry, which the OpenAPI document lacks. Its
// meaning is the status and the error code.
func observeRegistryRoutes(t *testing.T, v *version) behavior {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(v.root, "*", "httpapi", "registry_routes.go"))
	require.NoError(t, err)
	require.Len(t, files, 1)
	source, err := os.ReadFile(files[0])
	require.NoError(t, err)
	routes := registryRoutePattern.FindAllStringSubmatch(string(source), -1)
	require.Greater(t, len(routes), 30)
	values := strings.NewReplacer("{id}", "1", "{subject}", "orders", "{version}", "1", "{guid}", "00000000-0000-0000-0000-000000000000")
	b := make(behavior)
	for _, route := range routes {
		line := route[1] + " " + values.Replace(route[2])
		switch {
		case route[1] == http.MethodPost:
			line += ` {"schema": "\"int\""}`
		case strings.HasPrefix(line, "PUT /mode"):
			line += ` {"mode": "READWRITE"}`
		case route[1] == http.MethodPut:
			line += ` {"compatibility": "FULL"}`
		}
		status, body := v.request(t, line)
		b[line] = fmt.Sprintf("%d %s", status, regexp.MustCompile(`"error_code":\d+`).Find(body))
	}
	require.Equal(t, "200 ", b["GET /subjects/orders/versions/1"])
	return b
}

const (
	someMetadata = `{"properties":{"owner":"shop"},"tags":{"Order.n":["PII"]},"sensitive":["secret"]}`
	someTagEdits = `[{"schemaEntity":{"entityPath":"Order.n","entityType":"sr_field"},"tags":["PII"]}]`
	someRuleSet  = `{"domainRules":[{"name":"positive","kind":"CONDITION","mode":"WRITE","type":"CEL","expr":"true"}]}`
)

// registrySettings has a valid value for each field of a config, other than its default.
var registrySettings = map[string]string{
	"compatibility": `"FULL_TRANSITIVE"`, "compatibilityPolicy": `"LENIENT"`, "compatibilityGroup": `"major"`, "normalize": "true",
	"validateFields": "true", "validateNewSchemas": "false", "validateRules": "false", "alias": `"other"`, "aliasForDeks": `"other"`,
	"defaultMetadata": someMetadata, "overrideMetadata": someMetadata, "defaultRuleSet": someRuleSet, "overrideRuleSet": someRuleSet,
}

// registration returns a request that registers a record with the given fields. extra holds further fields of the body.
func registration(fields, extra string) string {
	return fmt.Sprintf(`POST /subjects/s/versions {"schema":%q%s}`, `{"type":"record","name":"Order","fields":[`+fields+`]}`, extra)
}

// withUnknownField returns a copy of a request for each object in its body, in which that object has one more field.
func withUnknownField(request string) (requests []string) {
	for i := range request {
		if strings.HasPrefix(request[i:], `{"`) { // The quotes of a schema's text are escaped.
			requests = append(requests, request[:i+1]+`"unknown":["x"],`+request[i+1:])
		}
	}
	return requests
}

// registryScenarios returns sequences of requests, by name. The last request of each is the input.
func registryScenarios() map[string][]string {
	const first, widened = `{"name":"n","type":"int"}`, `{"name":"n","type":"long"}`
	const extended = first + `,{"name":"tax","type":"int","default":0}`
	all := make(map[string][]string)
	configure := func(field, value string) string { return fmt.Sprintf(`PUT /config/s {%q:%s}`, field, value) }
	for field, valid := range registrySettings {
		// A second field shows whether a request with an ignored field still takes effect.
		other := `,"normalize":false`
		if field == "normalize" {
			other = `,"validateFields":false`
		}
		for _, value := range []string{valid, strings.ToLower(valid), "null", `""`, `"LOGICAL"`, "1"} {
			all[fmt.Sprintf("config %s=%.30s", field, value)] = []string{configure(field, valid), configure(field, value+other)}
		}
		for i, request := range withUnknownField(configure(field, valid+other)) {
			all[fmt.Sprintf("config %s with an unknown field in object %d", field, i)] = []string{request}
		}
		// A producer registers its schema at every start, also after the subject has evolved and was configured.
		for evolution, latest := range map[string]string{"widened": widened, "extended": extended} {
			for which, again := range map[string]string{"first": first, "latest": latest} {
				all[fmt.Sprintf("the %s schema of a subject that was %s and got %s", which, evolution, field)] = []string{
					registration(first, ""), registration(latest, ""), configure(field, valid), registration(again, ""),
				}
			}
		}
		all["a new schema of a subject that got "+field] = []string{registration(first, ""), configure(field, valid), registration(extended, "")}
	}
	all["a version without the property of its compatibility group"] = []string{
		configure("compatibilityGroup", `"major"`), registration(`{"name":"n","type":"string"}`, ""),
		registration(first, `,"metadata":{"properties":{"major":"1"}}`), registration(widened, `,"metadata":`+someMetadata),
	}
	all["a schema that two versions have"] = []string{registration(first, ""), registration(first, `,"metadata":`+someMetadata), registration(first, "")}
	all["another spelling of a schema"] = []string{registration(first, ""), registration(`{"type":{"type":"int"},"name":"n"}`, "")}
	for field, value := range map[string]string{
		"schemaTagsToAdd": someTagEdits, "schemaTagsToRemove": someTagEdits, "propagateSchemaTags": "true",
	} {
		all["registration after a version with tags, with "+field] = []string{
			registration(`{"name":"n","type":"int","confluent:tags":["PII"]}`, ""), registration(extended, fmt.Sprintf(",%q:%s", field, value)),
		}
	}
	all["lookup with enableAt of a version without it"] = []string{
		registration(first, `,"ruleSet":`+someRuleSet),
		strings.Replace(registration(first, `,"ruleSet":{"enableAt":"CLIENT",`+someRuleSet[1:]), "/versions", "", 1),
	}
	all["config enableAt=HOME"] = []string{configure("defaultRuleSet", `{"enableAt":"HOME",`+someRuleSet[1:])}
	for i, request := range withUnknownField(registration(first, `,"metadata":`+someMetadata+`,"ruleSet":`+someRuleSet)) {
		all[fmt.Sprintf("registration with an unknown field in object %d", i)] = []string{request}
	}
	for _, field := range []string{"version", "id", "guid", "subject", "schemaType", "references", "metadata", "ruleSet", "schemaTagsToAdd", "propagateSchemaTags"} {
		for _, value := range []string{"null", "-1", "0", "2", `""`, "true", "[]", "{}"} {
			for which, fields := range map[string]string{"known": first, "new": extended} {
				all[fmt.Sprintf("registration of a %s schema with %s=%s", which, field, value)] = []string{
					registration(first, ""), registration(fields, fmt.Sprintf(",%q:%s", field, value)),
				}
			}
		}
	}
	for _, mode := range []string{`"READONLY"`, `"readonly"`, `"IMPORT"`, `"READONLY_OVERRIDE"`, `"READWRITE","unknown":1`, "null", `""`} {
		all["mode "+mode] = []string{`PUT /mode/s {"mode":` + mode + `}`}
	}
	return all
}

// observeRegistry runs each scenario in its own context, so that it has its own IDs. The meaning of the last request is its
// response, and the resulting state of the subject.
func observeRegistry(t *testing.T, v *version) behavior {
	t.Helper()
	b, scenarios := make(behavior), registryScenarios()
	for i, name := range slices.Sorted(maps.Keys(scenarios)) {
		send := func(line string) (int, []byte) {
			return v.request(t, strings.Replace(line, " /", fmt.Sprintf(" /contexts/.c%d/", i), 1))
		}
		var status int
		var body []byte
		for _, line := range scenarios[name] {
			status, body = send(line)
		}
		if status != http.StatusOK {
			continue
		}
		meaning := map[string]any{"response": jsonValues(body)}
		for _, query := range []string{"/config/s?defaultToGlobal=true", "/subjects/s/versions/latest"} {
			_, body = send("GET " + query)
			meaning[query] = jsonValues(body)
		}
		b[name] = meaning
	}
	return b
}
