// Package openapi_test sends the requests that Schemathesis generates from the OpenAPI document to a real node.
package openapi_test

import (
	"encoding/json"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafkatxn"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	adminUser      = "schemathesis-admin"
	requestsMetric = "streamhouse_http_requests_total"
)

// alwaysRejected lists the operations that the node must reject with status 409. The first two would disable the cluster,
// which has no other node. A move finishes within milliseconds, so no generated request can cancel it in time.
var alwaysRejected = []string{"DrainNode", "DecommissionNode", "CancelMove"}

// withoutResource lists the operations that must get status 404. The cluster has no mirror, so that no generated request
// makes the node connect to another cluster.
var withoutResource = []string{
	"GetMirror", "VerifyMirror", "PauseMirror", "ResumeMirror", "ResetMirror", "PromoteMirror", "DeleteMirror", "AlterMirror",
}

func TestGeneratedRequestsGetValidResponses(t *testing.T) {
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{
		"http-api": "true", "metrics-public": "true", "shards": "2", "upload-interval": "200ms", "disk-min-free": "0",
	}})
	kafka, node := c.ListenKafka(), c.Nodes[0]
	c.Start()
	c.WaitInSync(time.Minute)
	api := &client{t: t, url: node.URL("/api/v1")}
	env := append(api.createResources(), "RECEIPT="+api.createQueues())
	// Repeating the abort of this transaction succeeds too.
	kafkatxn.Open(t, kafka, "billing-1", "disposable", []int32{0})
	operations := api.operations()
	before := node.MustScrape(t)

	output := runSchemathesis(t, api.url+"/openapi.json", env)
	// Schemathesis omits the operation from which it has loaded the document.
	assert.Contains(t, output, "Tested: "+strconv.Itoa(len(operations)-1)+"\n")
	for line := range strings.Lines(node.Logs()) {
		require.NotContains(t, line, "panic")
		require.True(t, strings.HasPrefix(line, "time="), "a library has bypassed the logger: %s", line)
	}

	after := node.MustScrape(t)
	assert.Zero(t, after.Sum(requestsMetric, harness.Labels{"code": "500"}))
	for _, operation := range operations {
		codes := []string{"200", "201", "204"}
		if slices.Contains(alwaysRejected, operation) {
			codes = []string{"409"}
		} else if slices.Contains(withoutResource, operation) {
			codes = []string{"404"}
		}
		var reached float64
		for _, code := range codes {
			labels := harness.Labels{"operation": operation, "code": code}
			reached += after.Sum(requestsMetric, labels) - before.Sum(requestsMetric, labels)
		}
		assert.Positive(t, reached, "no request for %s got one of the statuses %v; adapt hooks.py", operation, codes)
	}
}

// runSchemathesis tests the API with the settings in this directory, and returns the report.
func runSchemathesis(t *testing.T, documentURL string, env []string) string {
	t.Helper()
	seed, examples, phases := "1", "25", "examples,coverage,fuzzing"
	if harness.Nightly() {
		seed, examples, phases = strconv.FormatUint(rand.Uint64(), 10), "300", phases+",stateful"
	}
	if s := os.Getenv("STREAMHOUSE_SEED"); s != "" {
		seed = s
	}
	t.Logf("STREAMHOUSE_SEED=%s", seed)
	here, err := os.Getwd()
	require.NoError(t, err)
	dir := t.TempDir()
	p := harness.Start(t, harness.Command{
		Name: "schemathesis", Path: harness.ToolPath(t, "schemathesis"), Dir: dir, LogPath: filepath.Join(dir, "report"),
		Env: append(env, "PYTHONPATH="+here, "no_proxy=127.0.0.1"),
		Args: []string{
			"--config-file", filepath.Join(here, "schemathesis.toml"), "--no-color",
			"run", documentURL, "--seed", seed, "--max-examples", examples, "--phases", phases,
		},
	})
	err = p.Wait(time.Hour)
	t.Log(p.Log())
	require.NoError(t, err)
	return p.Log()
}

// client sends the test's own requests.
type client struct {
	t          *testing.T
	url, token string
}

// call sends a request that must succeed, and decodes the response into result unless that is nil.
// A string gets the text instead.
func (c *client) call(method, path, body string, result any) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.url+path, strings.NewReader(body))
	require.NoError(c.t, err)
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := harness.HTTP().Do(req)
	require.NoError(c.t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	require.Less(c.t, resp.StatusCode, http.StatusMultipleChoices, "%s %s: %s", method, path, text)
	if raw, ok := result.(*string); ok {
		*raw = string(text)
	} else if result != nil {
		require.NoError(c.t, json.Unmarshal(text, result))
	}
}

// createResources creates what hooks.py refers to, and returns the environment for that file. Schemathesis acts as an
// administrator, so it keeps its access whatever security mode, ACLs and default quotas it sets.
func (c *client) createResources() (env []string) {
	c.t.Helper()
	for _, topic := range []string{"orders", "altered", "disposable"} {
		c.call(http.MethodPost, "/topics", `{"name":"`+topic+`","partitions":2}`, nil)
		c.call(http.MethodPost, "/subjects/versions?subject="+topic+"-value", `{"schema":"\"string\""}`, nil)
	}
	c.call(http.MethodPost, "/topics/orders/records", `{"records":[
		{"partition":0,"key":"a","value":"text","headers":[{"key":"h","value":"v"},{"key":"null"}]},
		{"partition":0,"key_base64":"/w==","value_base64":"/wA="},
		{"partition":0,"key_base64":"AAAAAGM=","value_base64":"AAAAAAECYQ=="},
		{"partition":1}]}`, nil)
	for _, name := range []string{"billing", "disposable"} {
		c.call(http.MethodPut, "/groups/"+name+"/offsets/orders", `{"offsets":[{"partition":0,"offset":"1"}]}`, nil)
		c.call(http.MethodPost, "/users", `{"name":"`+name+`"}`, nil)
	}
	for _, offset := range []string{"1", "0"} {
		c.call(http.MethodPut, "/groups/reset/offsets/orders?reset=true", `{"offsets":[{"partition":0,"offset":"`+offset+`"}]}`, nil)
	}
	c.call(http.MethodPost, "/topics", `{"name":"doomed"}`, nil)
	c.call(http.MethodPost, "/topics", `{"name":"trashed"}`, nil)
	c.call(http.MethodDelete, "/topics/trashed", "", nil)
	c.call(http.MethodPost, "/cluster/moves", `{"topic":"altered","shard":0}`, nil)
	var page struct {
		Cursor string `json:"next_cursor"`
	}
	c.call(http.MethodGet, "/topics/orders/records?limit=1", "", &page)
	require.NotEmpty(c.t, page.Cursor)
	var events string
	c.call(http.MethodGet, "/topics/orders/search?limit=1", "", &events)
	_, events, _ = strings.Cut(events, "\nid: ")
	searchCursor, _, _ := strings.Cut(events, "\n")
	var admin, disposable struct {
		Secret string
		Token  struct{ ID string }
	}
	c.call(http.MethodPost, "/users", `{"name":"`+adminUser+`"}`, nil)
	c.call(http.MethodPost, "/users/billing/tokens", "", &disposable)
	c.call(http.MethodPost, "/users/"+adminUser+"/tokens", "", &admin)
	c.call(http.MethodPatch, "/users/"+adminUser, `{"admin":true}`, nil)
	c.token = admin.Secret
	return []string{
		"ADMIN_USER=" + adminUser, "ADMIN_TOKEN=" + admin.Secret, "DISPOSABLE_TOKEN_ID=" + disposable.Token.ID, "CURSOR=" + page.Cursor,
		"SEARCH_CURSOR=" + searchCursor,
	}
}

// createQueues creates the queues that hooks.py refers to, and returns the receipt of a delivery.
func (c *client) createQueues() string {
	c.t.Helper()
	c.call(http.MethodPost, "/topics", `{"name":"letters","configs":{"errors.deadletterqueue.group.enable":"true"}}`, nil)
	for _, name := range []string{"mailer", "altered-queue", "disposable-queue"} {
		c.call(http.MethodPost, "/queues", `{"name":"`+name+`","topics":["orders"],"configs":{"errors.deadletterqueue.topic.name":"letters"}}`, nil)
	}
	var received struct{ Deliveries []struct{ Receipt string } }
	c.call(http.MethodPost, "/queues/mailer/receive", `{"wait_ms":20000}`, &received)
	require.NotEmpty(c.t, received.Deliveries)
	return received.Deliveries[0].Receipt
}

// operations returns the ids of all operations in the node's OpenAPI document.
func (c *client) operations() (ids []string) {
	c.t.Helper()
	var document struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	c.call(http.MethodGet, "/openapi.json", "", &document)
	for _, methods := range document.Paths {
		for _, operation := range methods {
			ids = append(ids, operation.OperationID)
		}
	}
	require.NotEmpty(c.t, ids)
	return ids
}
