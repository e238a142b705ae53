package integration_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// routeProbe is a request that a route serves. In its strings, {topic} and the other path parameters are replaced.
type routeProbe struct {
	query, body string
	// otherQuery is the query of a second request, for a route whose permissions depend on its parameters.
	otherQuery string
	// before lists the requests that an administrator sends first, as "METHOD PATH BODY". They may fail.
	before []string
	// failure is the error reason that even a permitted caller gets. If it is empty, the request must succeed.
	failure string
	// unaudited marks a request that is not a GET and yet writes no change to the audit log, because it changes nothing,
	// fails, or writes records or offsets.
	unaudited bool
}

const (
	createProbeUser   = `POST /users {"name":"{user}"}`
	compactProbeTopic = `PATCH /topics/{topic}/configs {"set":{"cleanup.policy":"compact"},"confirm":true}`
	writeProbeRecord  = `POST /topics/{topic}/records {"records":[{"value":"v","partition":0}]}`

	probeVersion         = `{"schema":"\"string\""}`
	registerProbeVersion = "POST /subjects/versions?subject={topic} " + probeVersion
)

// routeProbes has a probe for each route of the OpenAPI document.
var routeProbes = map[string]routeProbe{
	"GET /openapi.json": {},
	"GET /session":      {},
	"POST /session":     {body: `{"token":"{secret}"}`, unaudited: true},
	"DELETE /session":   {unaudited: true},

	// Only an administrator can set the mode to enforce. The last request of a probe is denied, so the mode stays enforce.
	"PUT /security-mode": {body: `{"mode":"observe"}`, before: []string{`PUT /security-mode {"mode":"enforce"}`}},

	"GET /users":                 {},
	"POST /users":                {body: `{"name":"{user}"}`, before: []string{"DELETE /users/{user}"}},
	"PATCH /users/{user}":        {body: `{"disabled":false}`, before: []string{createProbeUser}},
	"DELETE /users/{user}":       {before: []string{createProbeUser}},
	"PUT /users/{user}/password": {body: `{}`, before: []string{createProbeUser}},
	"POST /users/{user}/tokens":  {body: `{}`, before: []string{createProbeUser}},
	"DELETE /tokens/{id}":        {},
	"GET /acls":                  {},
	"PATCH /acls":                {body: `{"add":[{"user":"nobody","resource_type":"topic","name":"other","operation":"read"}]}`},
	"GET /quotas":                {},
	"PATCH /quotas":              {body: `{"quotas":[{"user":"nobody","kind":"requests","per_second":1}]}`},

	"GET /topics":                    {},
	"POST /topics":                   {body: `{"name":"{topic}"}`, before: []string{"DELETE /topics/{topic}"}},
	"GET /topics/{topic}":            {},
	"PATCH /topics/{topic}":          {body: `{"partitions":1,"enable_compaction":true,"confirm":true}`, before: []string{compactProbeTopic}},
	"DELETE /topics/{topic}":         {},
	"POST /topics/{topic}/trim":      {body: `{"partitions":[{"partition":0,"log_start_offset":0}]}`},
	"GET /topics/{topic}/partitions": {},
	"GET /topics/{topic}/configs":    {},
	"PATCH /topics/{topic}/configs":  {body: `{"set":{"cleanup.policy":"delete"},"confirm":true}`},

	// Earlier probes have deleted topics of the same name, so {uuid} selects the one that was live when the probe started.
	"GET /deleted-topics":                     {},
	"POST /topics/{topic}/undelete":           {body: `{"id":"{uuid}"}`, before: []string{"DELETE /topics/{topic}"}},
	"POST /topics/{topic}/delete-permanently": {body: `{"id":"{uuid}"}`},

	"POST /topics/{topic}/records": {body: `{"records":[{"key":"k"}]}`, unaudited: true},
	"GET /topics/{topic}/records":  {},
	"GET /topics/{topic}/tail":     {},
	"GET /topics/{topic}/search":   {query: "text=v"},

	"POST /topics/{topic}/records/next": {body: `{"cursor":"none"}`, failure: "INVALID_FIELD", unaudited: true},
	"POST /topics/{topic}/search/next":  {body: `{"cursor":"none"}`, failure: "INVALID_FIELD", unaudited: true},

	"GET /topics/{topic}/partitions/{partition}/records/{offset}": {before: []string{writeProbeRecord}},

	"GET /groups":                         {},
	"GET /groups/{group}":                 {},
	"DELETE /groups/{group}":              {},
	"POST /groups/{group}/reset-plan":     {body: `{"topic":"{topic}","to":"end"}`, unaudited: true},
	"GET /groups/{group}/undo-plan":       {before: []string{"DELETE /groups/{group}"}},
	"POST /groups/{group}/undo":           {body: `{}`, before: []string{"DELETE /groups/{group}"}},
	"GET /groups/{group}/offsets/{topic}": {},
	"PUT /groups/{group}/offsets/{topic}": {body: `{"offsets":[{"partition":0,"offset":"0"}]}`, unaudited: true},

	// The queue takes the place of the consumer group; see createRouteQueue.
	"GET /queues":                   {},
	"POST /queues":                  {body: `{"name":"{queue}","topics":["{topic}"],"configs":{"share.ordering":"key"}}`, before: []string{"DELETE /queues/{queue}"}},
	"GET /queues/{queue}":           {},
	"PATCH /queues/{queue}":         {body: `{"unset":["errors.deadletterqueue.topic.name"],"add_topics":["{topic}-dead"],"remove_topics":["{topic}"]}`},
	"DELETE /queues/{queue}":        {},
	"POST /queues/{queue}/receive":  {unaudited: true},
	"POST /queues/{queue}/settle":   {body: `{"settlements":[{"receipt":"{receipt}","action":"accept"}]}`, unaudited: true},
	"GET /queues/{queue}/unsettled": {otherQuery: "topic={topic}"},
	"GET /queues/{queue}/redriven":  {},
	"POST /queues/{queue}/reset":    {body: `{"topic":"{topic}","to":"end"}`},
	"POST /queues/{queue}/redrive":  {},

	// The transactional id has the same name as the topic.
	"GET /transactions":          {query: "all=true"},
	"GET /transactions/describe": {query: "id={topic}"},
	"POST /transactions/abort":   {body: `{"id":"{topic}"}`, failure: "INVALID_TRANSACTION_STATE"},

	// The subject has the same name as the topic, and so inherits nothing from it.
	"GET /subjects":           {before: []string{registerProbeVersion}},
	"PATCH /subjects":         {query: "subject={topic}", body: `{"compatibility":"NONE"}`, before: []string{`PATCH /subjects?subject={topic} {"compatibility":"FULL"}`}},
	"DELETE /subjects":        {query: "subject={topic}", before: []string{registerProbeVersion}},
	"GET /subjects/describe":  {query: "subject={topic}", before: []string{registerProbeVersion}},
	"GET /subjects/versions":  {query: "subject={topic}", before: []string{registerProbeVersion}},
	"POST /subjects/versions": {query: "subject={topic}", body: probeVersion, before: []string{"DELETE /subjects?subject={topic}"}},
	"POST /subjects/check":    {query: "subject={topic}", body: probeVersion, unaudited: true},

	"GET /clients": {},

	"GET /cluster":                            {},
	"GET /cluster/events":                     {},
	"GET /cluster/storage":                    {},
	"POST /cluster/nodes/{node}/drain":        {failure: "CANNOT_PLACE_REPLICAS", unaudited: true},
	"POST /cluster/nodes/{node}/cordon":       {},
	"POST /cluster/nodes/{node}/uncordon":     {},
	"POST /cluster/nodes/{node}/undrain":      {},
	"POST /cluster/nodes/{node}/decommission": {failure: "CANNOT_PLACE_REPLICAS", unaudited: true},
	"PUT /cluster/shards/{shard}/leader":      {body: `{"node":"{node}"}`},

	"GET /cluster/moves":                {},
	"POST /cluster/moves":               {body: `{"topic":"{topic}","node":"{node}"}`, unaudited: true}, // the only node leads every shard
	"POST /cluster/moves/{move}/cancel": {failure: "CANNOT_MOVE"},
	"PATCH /cluster/pins":               {body: `{"topic":"{topic}","pinned":true}`},
	"GET /cluster/balance":              {},
	"PUT /cluster/balance/mode":         {body: `{"mode":"plan"}`},
	"PUT /cluster/shard-count":          {body: `{"auto":true}`},

	"GET /mirrors":                   {},
	"GET /mirrors/{mirror}":          {},
	"DELETE /mirrors/{mirror}":       {query: "delete_topics=true"},
	"PATCH /mirrors/{mirror}":        {body: `{"max_bytes_per_second":1000000}`},
	"POST /mirrors/{mirror}/verify":  {body: `{"topic":"{topic}","partition":0}`, failure: "TOPIC_NOT_FOUND", unaudited: true},
	"POST /mirrors/{mirror}/pause":   {body: `{}`},
	"POST /mirrors/{mirror}/resume":  {body: `{}`, before: []string{"POST /mirrors/{mirror}/pause {}"}},
	"POST /mirrors/{mirror}/reset":   {body: `{"topics":[".*"]}`},
	"POST /mirrors/{mirror}/promote": {body: `{}`},

	"GET /charts/{dashboard}": {otherQuery: "topic={topic}&group={group}"},
}

func createTransactionalID(t *testing.T, n *harness.Node, id string) {
	t.Helper()
	_, err := n.InitTransactions(callContext(t), &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_TransactionalId{TransactionalId: id}})
	require.NoError(t, err)
}

// storeRouteLetter rejects a record of the probes' queue, and waits for its dead letter.
func storeRouteLetter(t *testing.T, n *harness.Node, receipt string) {
	t.Helper()
	sendRoute(t, n, harness.ClientTLS(), "POST /queues/"+probeResource+`/settle {"settlements":[{"receipt":"`+receipt+`","action":"reject"}]}`)
	require.Eventually(t, func() bool {
		return strings.Contains(sendRoute(t, n, harness.ClientTLS(), "GET /queues/"+probeResource), `"dead_letters":1`)
	}, syncTimeout, 20*time.Millisecond)
}

// createRouteQueue replaces any consumer group of that name with a queue, whose dead letters go to a topic that is named
// after its first topic. It locks the queue's records, and returns a receipt.
func createRouteQueue(t *testing.T, n *harness.Node, name string, topics ...string) string {
	t.Helper()
	fill := strings.NewReplacer("{queue}", name, "{topic}", topics[0], "{topics}", strings.Join(topics, `","`)).Replace
	send := func(request string) string { return sendRoute(t, n, harness.ClientTLS(), fill(request)) }
	send("DELETE /groups/{queue}")
	send(`POST /topics {"name":"{topic}-dead","configs":{"errors.deadletterqueue.group.enable":"true"}}`)
	send(writeProbeRecord)
	require.Equal(t, "204 ", send(`POST /queues {"name":"{queue}","topics":["{topics}"],"configs":{"errors.deadletterqueue.topic.name":"{topic}-dead"}}`))
	response := send(`POST /queues/{queue}/receive {"max_records":10,"wait_ms":20000}`)
	receipt := regexp.MustCompile(`"receipt":"([^"]+)"`).FindStringSubmatch(response)
	require.NotNil(t, receipt, response)
	return receipt[1]
}

func isHTTPRoute(method string) bool { return strings.HasPrefix(method, auth.HTTPAPI) }

// Every route in the OpenAPI document that a node serves requires exactly the permissions of its entry in auth.Methods.
// The audit log records every denial and every change.
func TestEveryHTTPRouteRequiresItsPermissions(t *testing.T) {
	t.Parallel()
	auditFile := filepath.Join(t.TempDir(), "audit.json")
	c, admin := startEnforcingCluster(t, 1, fastUploadFlags(map[string]string{"http-api": "true", "audit-file": auditFile}))
	createTransactionalID(t, c.Nodes[0], probeResource)
	source := harness.StartMirrorSource(t)
	source.CreateTopic(probeResource+"-copy", 1, nil)
	routes := servedRoutes(t, c.Nodes[0])
	probes := make(map[string][]probe)
	for route, method := range routes {
		require.Contains(t, routeProbes, route, "add a probe for the new route")
		probes[method] = []probe{newRouteProbe(c.Nodes[0], admin, source, route)}
	}
	require.Len(t, routeProbes, len(routes), "remove the probes of the routes that no longer exist")
	checkProbes(t, c, probes, isHTTPRoute)

	audit, err := os.ReadFile(auditFile)
	require.NoError(t, err)
	logged := make(map[string]bool)
	for text := range bytes.Lines(audit) {
		var l struct{ Msg, Method, User string }
		require.NoError(t, json.Unmarshal(text, &l))
		logged[l.Msg+" "+l.Method+" "+l.User] = true
	}
	for route, method := range routes {
		rule := auth.Methods[method]
		assert.Equal(t, !rule.AllowAnonymous, logged["access "+method+" "+access.Anonymous], "%s: denial of an unauthenticated client", route)
		if len(rule.Permissions) > 0 && !rule.AnyUser {
			assert.True(t, logged["access "+method+" alice"], "%s: denial of a user", route)
		}
		changes := !strings.HasPrefix(route, http.MethodGet) && !routeProbes[route].unaudited
		assert.Equal(t, changes, logged["change "+method+" alice"], "%s: change", route)
	}
}

// servedRoutes returns the key in auth.Methods for each "METHOD PATH" of a node's OpenAPI document.
func servedRoutes(t *testing.T, n *harness.Node) map[string]string {
	t.Helper()
	var document struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	text, _ := strings.CutPrefix(sendRoute(t, n, harness.ClientTLS(), "GET /openapi.json"), "200 ")
	require.NoError(t, json.Unmarshal([]byte(text), &document))
	routes := make(map[string]string)
	for path, operations := range document.Paths {
		for method, op := range operations {
			routes[strings.ToUpper(method)+" "+path] = auth.HTTPAPI + op.OperationID
		}
	}
	return routes
}

// newRouteProbe returns the probe of a route. Besides the checks of checkRule, it requires that a denial has the right
// status, and that a permitted request is carried out.
func newRouteProbe(n *harness.Node, admin *client.Admin, source *harness.MirrorSource, route string) probe {
	p := routeProbes[route]
	return func(t *testing.T, tlsConfig *tls.Config, id [16]byte) string {
		t.Helper()
		parameters := []string{
			"{topic}", probeResource, "{uuid}", fmt.Sprintf("%x", id), "{group}", probeResource, "{user}", "probe", "{node}", n.ID,
			"{partition}", "0", "{offset}", "0", "{shard}", "0", "{move}", "999", "{dashboard}", "overview", "{mirror}", "old",
		}
		if strings.Contains(route, "{id}") || strings.Contains(p.body, "{secret}") {
			secret := createAppToken(t, admin)
			parameters = append(parameters, "{secret}", secret, "{id}", strings.Split(secret, "_")[1])
		}
		if strings.Contains(route, "/queues") {
			receipt := createRouteQueue(t, n, probeResource, probeResource)
			if strings.HasSuffix(route, "/redrive") { // A redrive checks the topics that its letters name.
				storeRouteLetter(t, n, receipt)
			}
			parameters = append(parameters, "{queue}", probeResource, "{receipt}", receipt)
			defer sendRoute(t, n, harness.ClientTLS(), "DELETE /topics/"+probeResource+"-dead")
			defer sendRoute(t, n, harness.ClientTLS(), "DELETE /queues/"+probeResource)
		}
		fill := strings.NewReplacer(parameters...).Replace
		if strings.Contains(route, "{mirror}") { // Each request gets a new mirror, because a promotion cannot be undone.
			source.MirrorTo(n, "old")
			defer sendRoute(t, n, harness.ClientTLS(), fill("DELETE /topics/{topic}-copy"))
			defer sendRoute(t, n, harness.ClientTLS(), "DELETE /mirrors/old?delete_topics=true")
		}
		for _, request := range p.before {
			sendRoute(t, n, harness.ClientTLS(), fill(request))
		}
		response := sendRoute(t, n, tlsConfig, fill(route+"?"+p.query+" "+p.body))
		if p.otherQuery != "" && strings.HasPrefix(response, "200 ") {
			response = sendRoute(t, n, tlsConfig, fill(route+"?"+p.otherQuery))
		}
		want := `^20\d `
		switch {
		case strings.HasSuffix(route, "/settle") && strings.Contains(response, "permission on topic"): // Each receipt has its own result.
			want = `^200 .*"PERMISSION_DENIED"`
		case deniedText.MatchString(response):
			want = `^403 .*"PERMISSION_DENIED"`
		case unauthenticatedText.MatchString(response):
			want = `^401 .*"UNAUTHENTICATED"`
		case p.failure != "":
			want = `^4\d\d .*"` + p.failure + `"`
		}
		assert.Regexp(t, want, response, route)
		return response
	}
}

// sendRoute sends "METHOD PATH BODY" to the HTTP API. It returns the status code and the body, separated by a space. Of
// a stream, it reads only the first line.
func sendRoute(t *testing.T, n *harness.Node, tlsConfig *tls.Config, request string) string {
	t.Helper()
	return sendHTTP(t, n, tlsConfig, "/api/v1", request)
}

// sendHTTP is like sendRoute for a path below any prefix.
func sendHTTP(t *testing.T, n *harness.Node, tlsConfig *tls.Config, prefix, request string) string {
	t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(callContext(t), method, n.URL(prefix+path), strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json, text/event-stream")
	res, err := (&http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	var text []byte
	if strings.HasPrefix(res.Header.Get("Content-Type"), "text/event-stream") {
		text, err = bufio.NewReader(res.Body).ReadBytes('\n')
	} else {
		text, err = io.ReadAll(res.Body)
	}
	require.NoError(t, err)
	return fmt.Sprintf("%d %s", res.StatusCode, text)
}

// No route reveals the name of a topic, a group, a queue, a transactional id or a subject to a user that may not see it.
func TestHTTPRoutesHideTopicsAndGroups(t *testing.T) {
	t.Parallel()
	c, admin := startEnforcingCluster(t, 1, fastUploadFlags(map[string]string{"http-api": "true"}))
	n := c.Nodes[0]
	c.CreateTopic("hidden-topic", 1, nil)
	for _, topic := range []string{"logs", "hidden-topic"} {
		_, err := produce(callContext(t), n, topic, 0, "v", streamhousev1.Acks_ACKS_DURABLE)
		require.NoError(t, err)
		for _, group := range []string{"readers", "hidden-group"} {
			_, err = n.CommitOffset(callContext(t), &streamhousev1.CommitOffsetRequest{Group: group, Topic: topic, Offsets: []*streamhousev1.CommittedOffset{{}}})
			require.NoError(t, err)
		}
	}
	// The group's saved offsets and its events then name both topics.
	require.Regexp(t, `^204 `, sendRoute(t, n, harness.ClientTLS(), "DELETE /groups/readers"))
	require.Regexp(t, `^200 .*hidden-topic`, sendRoute(t, n, harness.ClientTLS(), "POST /groups/readers/undo {}"))
	for _, group := range []string{"readers", "hidden-group"} {
		_, err := n.GroupHeartbeat(callContext(t), &streamhousev1.GroupHeartbeatRequest{
			Group: group, MemberId: "m", Topics: []string{"logs", "hidden-topic"}, Sequence: 1,
		})
		require.NoError(t, err)
	}
	require.NoError(t, admin.AddACLs(callContext(t),
		allowACL("alice", "describe", "cluster", ""), allowACL("alice", "all", "topic", "logs"), allowACL("alice", "all", "group", "readers*"),
		allowACL("alice", "all", "transactional-id", "logs"), allowACL("alice", "all", "subject", "logs")))
	for _, subject := range []string{"logs", "hidden-topic-value"} {
		require.Regexp(t, `^200 `, sendRoute(t, n, harness.ClientTLS(), "POST /subjects/versions?subject="+subject+" "+probeVersion))
	}
	createRouteQueue(t, n, "readers-queue", "logs", "hidden-topic")
	createRouteQueue(t, n, "hidden-group-queue", "logs")
	createTransactionalID(t, n, "logs")
	createTransactionalID(t, n, "hidden-transaction")
	source := harness.StartMirrorSource(t)
	source.CreateTopic("hidden-topic-copy", 1, nil)
	source.MirrorTo(n, "old")

	fill := strings.NewReplacer("{topic}", "logs", "{group}", "readers", "{queue}", "readers-queue",
		"{partition}", "0", "{offset}", "0", "{dashboard}", "consumer", "{mirror}", "old").Replace
	hidden := regexp.MustCompile(`hidden-(topic|group|transaction)`)
	harness.Eventually(t, syncTimeout, "an administrator sees the hidden names", func(context.Context) error {
		for _, path := range []string{"/topics", "/groups", "/groups/readers", "/queues", "/queues/readers-queue", "/transactions?all=true", "/subjects", "/cluster/events", "/charts/consumer", "/mirrors/old"} {
			if !hidden.MatchString(sendRoute(t, n, harness.ClientTLS(), "GET "+path)) { //nolint:contextcheck // the request has its own timeout
				return fmt.Errorf("%s does not show them", path)
			}
		}
		return nil
	})
	for route := range servedRoutes(t, n) {
		if strings.HasPrefix(route, http.MethodGet) {
			response := sendRoute(t, n, harness.TLSOfUser("alice"), fill(route+"?"+routeProbes[route].query))
			assert.Regexp(t, `^200 `, response, route)
			assert.NotRegexp(t, hidden, response, route)
		}
	}
}
