package console

import (
	"encoding/json"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafkatxn"
)

const timeout = 2 * time.Minute

func TestMain(m *testing.M) { harness.Main(m) }

// TestBrowser passes its arguments on to Playwright.
func TestBrowser(t *testing.T) {
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{
		"http-api": "true", "shards": "3", "upload-interval": "1s", "disk-min-free": "0", "client-finding-delay": "10s",
		// Chromium competes for the CPU, which must not cause elections.
		"raft-heartbeat-timeout": "3s", "raft-election-timeout": "3s", "raft-lease-timeout": "3s",
	}})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(timeout)
	prometheus := harness.StartPrometheus(t, c, harness.PrometheusOptions{ScrapeInterval: 2 * time.Second})

	ctl := newControl(t)
	workload := sync.OnceValue(func() ledger { return runWorkload(t, c, kafkaAddrs) })
	ctl.handle("/workload", func() any { return workload() })
	ctl.handle("/transaction", func() any {
		const id, topic = "../pay/<b>zürich</b>?a=1&b#2", "payments"
		c.CreateTopic(topic, 2, nil)
		kafkatxn.Open(t, kafkaAddrs, id, topic, []int32{1})
		return map[string]string{"id": id, "topic": topic}
	})
	handleMirrorSource(t, ctl)
	nodes := make(map[string]any)
	for i, n := range c.Nodes {
		nodes[n.ID] = map[string]string{"url": n.URL(""), "grpc": n.GRPCAddr, "kafka": kafkaAddrs[i]}
		ctl.handle("/kill/"+n.ID, func() any { n.Kill(); return nil })
		ctl.handle("/start/"+n.ID, func() any { n.Start(); return nil })
	}
	env, err := json.Marshal(map[string]any{
		"nodes": nodes, "binary": harness.Binary(t), "prometheus": "http://" + prometheus.Addr, "control": ctl.url,
	})
	require.NoError(t, err)

	root, err := harness.Root()
	require.NoError(t, err)
	proxied := sync.OnceValue(func() any { return startProxied(t, root) })
	ctl.handle("/proxy", proxied)
	cmd := exec.CommandContext(t.Context(), "node_modules/.bin/playwright", append([]string{"test"}, flag.Args()...)...)
	cmd.Dir = filepath.Join(root, "console", "web")
	cmd.Env = append(harness.ChildEnv(), "TEST_CLUSTER="+string(env))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // Playwright then closes the browser.
	cmd.WaitDelay = 10 * time.Second
	require.NoError(t, ctl.run(cmd), "the browser tests failed; see console/web/test-results for screenshots")
}

// control is an HTTP server through which the browser tests request steps. The steps run on the test's goroutine,
// because the harness reports errors with t.Fatal.
type control struct {
	t     *testing.T
	url   string
	mux   *http.ServeMux
	steps chan func()
}

func newControl(t *testing.T) *control {
	t.Helper()
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return &control{t: t, url: server.URL, mux: mux, steps: make(chan func())}
}

// handle registers a step, whose result is returned as JSON.
func (c *control) handle(path string, step func() any) {
	c.mux.HandleFunc("POST "+path, func(w http.ResponseWriter, _ *http.Request) {
		result := make(chan any, 1)
		for steps := c.steps; ; steps = nil {
			select {
			case steps <- func() { result <- step() }:
			case v := <-result:
				_ = json.NewEncoder(w).Encode(v)
				return
			case <-c.t.Context().Done():
				http.Error(w, "the test has ended", http.StatusServiceUnavailable)
				return
			}
		}
	})
}

// run runs cmd, and performs the requested steps until it exits.
func (c *control) run(cmd *exec.Cmd) error {
	exited := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() { exited <- cmd.Run() })
	c.t.Cleanup(wg.Wait)
	for {
		select {
		case step := <-c.steps:
			step()
		case err := <-exited:
			return err
		}
	}
}
