package harness

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/api"
	promv1 "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/model"
)

// PrometheusOptions configures a Prometheus server.
type PrometheusOptions struct {
	// ScrapeInterval is the interval of both scrapes and rule evaluations. The default is 200 ms.
	ScrapeInterval time.Duration
	// RuleFiles are the paths of the rule files to load.
	RuleFiles []string
	// Alertmanager is the address to send alerts to. It is optional.
	Alertmanager string
	// NativeHistograms makes the server scrape the protobuf format, which has the native histograms.
	NativeHistograms bool
}

// Prometheus is a real Prometheus server that scrapes a cluster's nodes.
type Prometheus struct {
	promv1.API
	// Addr is the listen address.
	Addr string

	tb testing.TB
}

// oldPrometheus matches the output of --version before release 3.8.
var oldPrometheus = regexp.MustCompile(`version (2|3\.[0-7])\.`)

// StartPrometheus starts a server that scrapes all nodes of the cluster as the job "streamhouse", with the node id in
// the label "node". It waits until every node has been scraped. The server stops when the test ends.
func StartPrometheus(tb testing.TB, c *Cluster, opts PrometheusOptions) *Prometheus {
	tb.Helper()
	path := ToolPath(tb, "prometheus")
	if opts.ScrapeInterval == 0 {
		opts.ScrapeInterval = 200 * time.Millisecond
	}
	dir := tb.TempDir()
	config := filepath.Join(dir, "prometheus.yml")
	features, text := "exemplar-storage", prometheusConfig(c, opts)
	if opts.NativeHistograms {
		// Prometheus 3.9 replaced the feature flag with a setting, which the releases before 3.8 reject.
		features += ",native-histograms"
		if out, _ := exec.CommandContext(tb.Context(), path, "--version").Output(); !oldPrometheus.Match(out) {
			text += "    scrape_native_histograms: true\n"
		}
	}
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	p := &Prometheus{Addr: FreeAddr(tb), tb: tb}
	Start(tb, Command{
		Name: "prometheus", Path: path,
		Args: []string{
			"--config.file=" + config, "--storage.tsdb.path=" + filepath.Join(dir, "tsdb"), "--web.listen-address=" + p.Addr,
			"--query.lookback-delta=" + model.Duration(10*opts.ScrapeInterval).String(), "--enable-feature=" + features, "--log.level=warn",
		},
		LogPath: filepath.Join(logDir(tb), "prometheus.log"),
	})
	p.API = ConnectPrometheus(tb, p.Addr).API
	Eventually(tb, time.Minute, "Prometheus has scraped every node", func(ctx context.Context) error {
		up, err := p.Value(ctx, `sum(up{job="streamhouse"})`)
		if err == nil && up != float64(len(c.Nodes)) {
			err = fmt.Errorf("%v of %d targets are up", up, len(c.Nodes))
		}
		return err
	})
	return p
}

// ConnectPrometheus returns a client for a Prometheus server that is already running at addr.
func ConnectPrometheus(tb testing.TB, addr string) *Prometheus {
	tb.Helper()
	client, err := api.NewClient(api.Config{Address: "http://" + addr})
	if err != nil {
		tb.Fatal(err)
	}
	return &Prometheus{API: promv1.NewAPI(client), Addr: addr, tb: tb}
}

func prometheusConfig(c *Cluster, opts PrometheusOptions) string {
	var b strings.Builder
	fmt.Fprintf(&b, "global:\n  scrape_interval: %[1]s\n  scrape_timeout: %[1]s\n  evaluation_interval: %[1]s\n", opts.ScrapeInterval)
	if len(opts.RuleFiles) > 0 {
		b.WriteString("rule_files:\n")
		for _, f := range opts.RuleFiles {
			fmt.Fprintf(&b, "  - %q\n", f)
		}
	}
	if opts.Alertmanager != "" {
		fmt.Fprintf(&b, "alerting:\n  alertmanagers:\n    - static_configs:\n        - targets: [%q]\n", opts.Alertmanager)
	}
	b.WriteString("scrape_configs:\n  - job_name: streamhouse\n")
	if f := c.UserFiles(); f.CA != "" {
		fmt.Fprintf(&b, "    scheme: https\n    tls_config: {ca_file: %q, cert_file: %q, key_file: %q}\n", f.CA, f.Cert, f.Key)
	}
	b.WriteString("    static_configs:\n")
	for _, n := range c.Nodes {
		fmt.Fprintf(&b, "      - targets: [%q]\n        labels: {node: %q}\n", n.HTTPAddr, n.ID)
	}
	return b.String()
}

// Vector runs an instant query at the current time.
func (p *Prometheus) Vector(ctx context.Context, query string) (model.Vector, error) {
	return p.vectorAt(ctx, query, time.Now())
}

func (p *Prometheus) vectorAt(ctx context.Context, query string, at time.Time) (model.Vector, error) {
	v, _, _, err := p.Query(ctx, query, at)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", query, err)
	}
	switch v := v.(type) {
	case model.Vector:
		return v, nil
	case *model.Scalar:
		return model.Vector{{Value: v.Value, Timestamp: v.Timestamp}}, nil
	default:
		return nil, fmt.Errorf("%s: unexpected result type %s", query, v.Type())
	}
}

// Value runs an instant query that must return exactly one sample.
func (p *Prometheus) Value(ctx context.Context, query string) (float64, error) {
	return p.ValueAt(ctx, query, time.Now())
}

// ValueAt is like Value, but evaluates the query at the given time.
func (p *Prometheus) ValueAt(ctx context.Context, query string, at time.Time) (float64, error) {
	v, err := p.vectorAt(ctx, query, at)
	if err != nil {
		return math.NaN(), err
	}
	if len(v) != 1 {
		return math.NaN(), fmt.Errorf("%s: got %d samples, want 1", query, len(v))
	}
	return float64(v[0].Value), nil
}

// WaitScraped waits until the latest scrape of every node is a successful one that started after this call. It returns
// a time at which this condition held. Evaluate queries at that time, because the next scrape may fail on a busy
// machine.
func (p *Prometheus) WaitScraped(timeout time.Duration) time.Time {
	p.tb.Helper()
	query := fmt.Sprintf(`min(up{job="streamhouse"} * (timestamp(up{job="streamhouse"}) > bool %.3f))`, float64(time.Now().UnixMilli())/1000)
	var at time.Time
	Eventually(p.tb, timeout, "every node was scraped", func(ctx context.Context) error {
		at = time.Now()
		got, err := p.ValueAt(ctx, query, at)
		if err == nil && got != 1 {
			err = errors.New("a node has no successful new scrape yet")
		}
		return err
	})
	return at
}

// WaitValue waits until a query returns want. On timeout, it fails the test with the last value.
func (p *Prometheus) WaitValue(timeout time.Duration, query string, want float64) {
	p.tb.Helper()
	Eventually(p.tb, timeout, fmt.Sprintf("%s is %v", query, want), func(ctx context.Context) error {
		got, err := p.Value(ctx, query)
		if err == nil && got != want {
			err = fmt.Errorf("%s is %v", query, got)
		}
		return err
	})
}
