package grafana_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	promv1 "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/grafana"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/histogram"
)

// liveTest holds a Prometheus server that scrapes a cluster, and the dashboards to run against it.
type liveTest struct {
	*harness.Prometheus

	started    time.Time
	dashboards []grafana.Dashboard
	values     map[string]map[string][]string // Keyed by dashboard and variable.
}

// TestLive runs every expression against a real cluster while the cluster is under load, idle and down.
func TestLive(t *testing.T) {
	c := harness.NewCluster(t, harness.Options{Flags: map[string]string{
		"shards": "3", "upload-interval": "300ms", "checkpoint-bytes": "1KiB", "log-retain-bytes": "0", "tail-bytes": "0",
		"cache-bytes": "32MiB", "disk-min-free": "0",
		"http-api": "true", "metrics-clients": ".*", "client-finding-delay": "10s",
		// Long timeouts keep the leaders stable on a busy machine, so that every node leads a shard and its counters
		// keep increasing.
		"raft-heartbeat-timeout": "5s", "raft-election-timeout": "5s", "raft-lease-timeout": "2s",
	}})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(time.Minute)
	l := &liveTest{started: time.Now(), dashboards: flatDashboards(), values: make(map[string]map[string][]string)}
	l.Prometheus = harness.StartPrometheus(t, c, harness.PrometheusOptions{ScrapeInterval: 2 * time.Second, RuleFiles: ruleFiles(t)})
	w := startWorkload(t, c, kafkaAddrs, l.Prometheus)
	harness.Eventually(t, time.Minute, "a request has created the series of the HTTP API", func(ctx context.Context) error {
		_, err := getCharts(ctx, c.Nodes[1], "overview")
		return err
	})
	harness.Eventually(t, 5*time.Minute, "every required panel has been above 0", l.allPanelsNonZero)
	l.findValues(t)
	t.Run("names are exported", l.testNames)
	t.Run("names in documents are exported", l.testDocuments)
	t.Run("every value of every variable", l.testValues)
	t.Run("rules", l.testRules)

	lag := w.stop(t)
	t.Run("idle", func(t *testing.T) { l.testIdle(t, lag) })

	t.Run("console", func(t *testing.T) { l.testConsole(t, c.Nodes[1]) })

	c.KillAll()
	t.Run("dead", l.testDead)
}

// testDead checks that no stat or gauge panel shows a figure once all nodes are down, except for the alerts and the
// panels that aggregate over the whole time range.
func (l *liveTest) testDead(t *testing.T) {
	harness.Eventually(t, 2*time.Minute, "numbers and gauges have no data", func(ctx context.Context) error {
		return l.eachTarget(func(d *grafana.Dashboard, p *grafana.Panel, q *grafana.Target) error {
			if p.Type == "timeseries" || strings.Contains(q.Expr, "$__range") {
				return nil
			}
			v, err := l.Vector(ctx, expandVars(q.Expr, selectAll(d)))
			v = slices.DeleteFunc(v, func(s *model.Sample) bool {
				name := valueName(p, s.Value)
				return name == "Down" || name == "Unknown" || p.Title == "Firing alerts" && s.Value > 0
			})
			if err == nil && len(v) > 0 {
				err = fmt.Errorf("got %v, want no data", v)
			}
			return err
		})
	})
}

// valueName returns the text that a panel shows in place of a value, if any.
func valueName(p *grafana.Panel, v model.SampleValue) string {
	for _, m := range p.FieldConfig.Defaults.Mappings {
		if names, ok := m.Options.(grafana.ValueNames); ok {
			return names[v.String()].Text
		}
	}
	return ""
}

// selectAll returns variable values that select "All" for every variable of a dashboard.
func selectAll(d *grafana.Dashboard) map[string]string {
	values := withBuiltinVars(nil)
	for _, v := range d.Templating.List {
		values[v.Name] = v.AllValue
	}
	return values
}

// eachTarget calls f with each query of each panel.
func (l *liveTest) eachTarget(f func(d *grafana.Dashboard, p *grafana.Panel, q *grafana.Target) error) error {
	for i := range l.dashboards {
		d := &l.dashboards[i]
		for j := range d.Panels {
			p := &d.Panels[j]
			for k := range p.Targets {
				if err := f(d, p, &p.Targets[k]); err != nil {
					return fmt.Errorf("%s: %s: %s: %w", d.UID, p.Title, p.Targets[k].Expr, err)
				}
			}
		}
	}
	return nil
}

// queryContext returns the context for one query. It is not canceled with ctx, so that a poll that times out reports
// the query's own error instead of a cancellation.
func queryContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
}

// querySinceStart returns the values of an expression since the start of the test. It returns an error if there are
// none, or if one is not finite.
func (l *liveTest) querySinceStart(ctx context.Context, expr string) (model.Matrix, error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	v, _, _, err := l.QueryRange(ctx, expr, promv1.Range{Start: l.started, End: time.Now(), Step: 2 * time.Second})
	if err != nil {
		return nil, err
	}
	m, ok := v.(model.Matrix)
	if !ok || len(m) == 0 {
		return nil, errors.New("no data")
	}
	for _, s := range m {
		for _, p := range s.Values {
			if err := checkFinite(p.Value); err != nil {
				return nil, fmt.Errorf("%s at %s: %w", s.Metric, p.Timestamp.Time(), err)
			}
		}
	}
	return m, nil
}

func checkFinite(v model.SampleValue) error {
	if f := float64(v); math.IsNaN(f) || math.IsInf(f, 0) {
		return fmt.Errorf("got %v, want a finite number", f)
	}
	return nil
}

// queryNow returns the current values of an expression. It returns an error if there are none, or if one is not finite.
func (l *liveTest) queryNow(ctx context.Context, expr string) (model.Vector, error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	var v model.Vector
	err := harness.Poll(ctx, func(ctx context.Context) (err error) { // A busy node can miss a scrape.
		if v, err = l.Vector(ctx, expr); err == nil && len(v) == 0 {
			err = errors.New("no data")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, s := range v {
		if err := checkFinite(s.Value); err != nil {
			return nil, fmt.Errorf("%s: %w", s.Metric, err)
		}
	}
	return v, nil
}

// quietPanels lists the required panels that only need to have data. The workload has no long replay, no late responses,
// no lasting fault, no upgrade and no sealed history. Without a fault, a transaction is delayed too briefly for a
// scrape to see it.
var quietPanels = []string{
	"Prefetching", "Hedged requests", "Rewrite errors", "Due work", "Age of deleted data", "Held topics", "Delayed transactions",
	"Schemas: wait for the backup", "Entries in memory", "Segments in pages", "Size of the pages", "Audit progress", "Scrubber progress",
}

// allPanelsNonZero checks that each query of the required panels has been above 0 at some point.
func (l *liveTest) allPanelsNonZero(ctx context.Context) error {
	return l.eachTarget(func(d *grafana.Dashboard, p *grafana.Panel, q *grafana.Target) error {
		if requiredPanels[d.UID] == nil && !strings.HasPrefix(p.Title, "Schemas: ") {
			return nil
		}
		m, err := l.querySinceStart(ctx, expandVars(q.Expr, selectAll(d)))
		if err != nil || slices.Contains(quietPanels, p.Title) || isHealthPanel(*p) || q.LegendFormat == "Kafka metadata" {
			return err
		}
		for _, s := range m {
			if slices.ContainsFunc(s.Values, func(p model.SamplePair) bool { return p.Value > 0 }) {
				return nil
			}
		}
		return errors.New("the value was never above 0")
	})
}

// findValues runs the query of each variable and stores the result in l.values. Each variable must have at least one
// value.
func (l *liveTest) findValues(t *testing.T) {
	t.Helper()
	for i := range l.dashboards {
		d := &l.dashboards[i]
		l.values[d.UID] = make(map[string][]string)
		for _, v := range d.Templating.List {
			if v.Type != "query" {
				continue
			}
			m := labelValues.FindStringSubmatch(v.Query)
			got, _, _, err := l.LabelValues(t.Context(), m[2], []string{expandVars(m[1], selectAll(d))}, time.Now().Add(-10*time.Second), time.Now())
			require.NoError(t, err, v.Query)
			require.NotEmpty(t, got, "%s: $%s", d.UID, v.Name)
			for _, value := range got {
				// These topics have no consumers, and a queue has no committed offsets, so some panels have no data for them.
				if value != mirroredTopic && value != deadLetterTopic && (v.Name != "group" || queueConfigs[string(value)] == nil) {
					l.values[d.UID][v.Name] = append(l.values[d.UID][v.Name], string(value))
				}
			}
		}
	}
	overview := l.values["streamhouse-overview"]
	require.Equal(t, []string{"n1", "n2", "n3"}, overview["node"])
	require.Equal(t, []string{"clicks", "orders"}, overview["topic"])
	require.Equal(t, []string{"billing", "workers"}, overview["group"])
	require.Equal(t, []string{"mailer", "resizer"}, l.values["streamhouse-consumer"]["queue"])
	require.Equal(t, []string{"0", "1", "2"}, l.values["streamhouse-consumer"]["partition"])
	require.Equal(t, []string{"0", "1", "2"}, l.values["streamhouse-storage"]["partition"])
	require.Equal(t, []string{"0", "1", "2"}, l.values["streamhouse-internals"]["shard"])
}

// choices returns the variable selections to test. The first selects "All" for every variable. Each of the others
// narrows one variable to a single value, or to its first two values.
func (l *liveTest) choices(d *grafana.Dashboard) []map[string]string {
	out := []map[string]string{selectAll(d)}
	for name, values := range l.values[d.UID] {
		chosen := make([]string, 0, len(values)+1)
		for _, v := range values {
			chosen = append(chosen, anyOf(v))
		}
		if len(values) > 1 {
			chosen = append(chosen, anyOf(values[:2]...))
		}
		for _, v := range chosen {
			c := selectAll(d)
			c[name] = v
			out = append(out, c)
		}
	}
	return out
}

// testValues runs every query with every selection, and checks that the result has the labels that the legend uses.
func (l *liveTest) testValues(t *testing.T) {
	queries := 0
	legend := regexp.MustCompile(`{{(\w+)}}`)
	require.NoError(t, l.eachTarget(func(d *grafana.Dashboard, p *grafana.Panel, q *grafana.Target) error {
		for i, choice := range l.choices(d) {
			v, err := l.queryNow(t.Context(), expandVars(q.Expr, choice))
			if err != nil {
				return fmt.Errorf("with %v: %w", choice, err)
			}
			queries++
			if isHealthPanel(*p) {
				break // It has no variables, and some of its labels appear only with a fault.
			}
			if i > 0 {
				continue
			}
			for _, m := range legend.FindAllStringSubmatch(q.LegendFormat, -1) {
				if m[1] != roughLabel && !slices.ContainsFunc(v, func(s *model.Sample) bool { return s.Metric[model.LabelName(m[1])] != "" }) {
					return fmt.Errorf("no series has the label %s, which the legend uses", m[1])
				}
			}
		}
		return nil
	}))
	require.Greater(t, queries, 500)
	t.Logf("%d queries have data", queries)
}

// exportedLabels returns the label names of each metric in Prometheus.
func (l *liveTest) exportedLabels(t *testing.T) map[string]map[string]bool {
	t.Helper()
	series, _, _, err := l.Series(t.Context(), []string{`{__name__=~".+"}`}, l.started, time.Now())
	require.NoError(t, err)
	out := map[string]map[string]bool{ // A small, healthy cluster lacks these series.
		"ALERTS": {"alertname": true, "alertstate": true, "severity": true, "job": true, "limit": true},
		"streamhouse_consumer_lag_omitted_records":       {"topic": true, "consumer_group": true},
		"streamhouse_consumer_partitions_without_commit": {"job": true, "topic": true, "consumer_group": true},
		"streamhouse_consumer_first_commit_wait_seconds": {"job": true, "topic": true, "consumer_group": true},
		"streamhouse_compaction_blocked_segments":        {"job": true, "topic": true},
		"streamhouse_history_lost_segments":              {"job": true, "topic": true, "partition": true, "offsets": true, "page": true},
	}
	for _, s := range series {
		name := string(s[model.MetricNameLabel])
		if out[name] == nil {
			out[name] = make(map[string]bool)
		}
		for label := range s {
			out[name][string(label)] = true
		}
		// This Prometheus scrapes a text format. TestFiguresAreTrue queries the native histograms.
		if base, ok := strings.CutSuffix(name, histogram.SquaresSuffix); ok {
			out[base+histogram.NativeSuffix] = out[name]
		}
	}
	return out
}

func checkNames(exported map[string]map[string]bool, expr string) error {
	e, err := promql.ParseExpr(expr)
	if err != nil {
		return err
	}
	used, err := namesIn(e)
	if err != nil {
		return err
	}
	labels := make(map[string]bool)
	for metric, labelSet := range used.matched {
		if exported[metric] == nil {
			return fmt.Errorf("no node exports %s", metric)
		}
		for label := range labelSet {
			if !exported[metric][label] {
				return fmt.Errorf("%s has no label %s", metric, label)
			}
		}
		maps.Copy(labels, exported[metric])
	}
	for label := range used.grouped {
		if !labels[label] {
			return fmt.Errorf("no metric in the expression has the label %s", label)
		}
	}
	return nil
}

// testNames checks that every metric and label in the dashboards and rules is exported.
func (l *liveTest) testNames(t *testing.T) {
	exported := l.exportedLabels(t)
	require.NoError(t, checkNames(exported, `sum by (node) (streamhouse_uptime_seconds{job="streamhouse"})`))
	for _, wrong := range []string{`streamhouse_uptime`, `streamhouse_uptime_seconds{topic="x"}`, `sum by (topic) (streamhouse_uptime_seconds)`} {
		require.Error(t, checkNames(exported, wrong), wrong)
	}
	require.NoError(t, l.eachTarget(func(d *grafana.Dashboard, _ *grafana.Panel, q *grafana.Target) error {
		return checkNames(exported, expandVars(q.Expr, selectAll(d)))
	}))
	for i := range l.dashboards {
		d := &l.dashboards[i]
		for _, v := range d.Templating.List {
			if m := labelValues.FindStringSubmatch(v.Query); m != nil {
				require.NoError(t, checkNames(exported, expandVars(fmt.Sprintf("count by (%s) (%s)", m[2], m[1]), selectAll(d))), v.Query)
			}
		}
	}
	for _, r := range rules(t) {
		require.NoError(t, checkNames(exported, r.Expr), r.name())
	}
}

// testRules checks that the recording rules and the operands of the alerts return data, and that no rule fails to
// evaluate.
func (l *liveTest) testRules(t *testing.T) {
	l.runRules(t)
	state, err := l.Rules(t.Context(), nil)
	require.NoError(t, err)
	for _, g := range state.Groups {
		for _, r := range g.Rules {
			if rec, ok := r.(promv1.RecordingRule); ok {
				require.Empty(t, rec.LastError, rec.Name)
			}
			if alert, ok := r.(promv1.AlertingRule); ok {
				require.Empty(t, alert.LastError, alert.Name)
			}
		}
	}
}

func (l *liveTest) runRules(t *testing.T) {
	t.Helper()
	all := rules(t)
	for _, r := range all {
		if r.Alert == "CompactionBlocked" || r.Alert == "PageLost" {
			continue // Their metrics have series only during the fault.
		}
		for _, e := range ruleExprs(t, r) {
			if strings.Contains(e, "first_commit_wait") && !strings.Contains(e, "lag_seconds") {
				continue // The groups of the workload have committed.
			}
			_, err := l.queryNow(t.Context(), e)
			require.NoError(t, err, "%s: %s", r.name(), e)
		}
	}
	t.Logf("%d rules have data", len(all))
}

func ruleExprs(t *testing.T, r rule) []string {
	t.Helper()
	e, err := promql.ParseExpr(r.Expr)
	require.NoError(t, err, r.name())
	shorten(e, 10*time.Second)
	if r.Record != "" {
		return []string{e.String()}
	}
	var out []string
	for _, s := range alertOperands(e) {
		out = append(out, s.String())
	}
	return out
}

// idleValues lists the expected values of the required panels in an idle cluster. It omits the panels whose values are
// not predictable.
var idleValues = map[string]map[string]float64{
	"streamhouse-overview": {
		"Producer throughput": 0, "Consumer throughput": 0, "Producer latency": 0, "Error rates": 0, "Average batch size": 0,
		"Top clients by bytes written": 0, "Top clients by bytes read": 0, "Top clients by errors": 0,
	},
	"streamhouse-producer": {
		"Throughput by topic": 0, "Bytes by topic": 0, "Latency percentiles": 0, "Batch sizes": 0, "Error rates": 0,
		"Transactions": 0, "Commit latency": 0, "Open transactions": 0, "Delayed transactions": 0,
	},
	"streamhouse-consumer": {"Throughput by topic and group": 0, "Rebalances": 0, "Error rates": 0, "Oldest open transaction": 0, "Queue outcomes": 0, "Dead letters": 0},
	"streamhouse-storage":  {"Segment writes": 0, "Uploads": 0, "Upload success rate": 1, "PUT latency": 0, "Requests": 0, "Errors": 0, "Mirror throughput": 0},
	"streamhouse-cache":    {"Hit rate": 1, "Hits and misses": 0},
}

// testIdle checks that every query returns a correct number once the cluster has been idle for longer than the rate
// window.
func (l *liveTest) testIdle(t *testing.T, lag float64) {
	t.Helper()
	harness.Eventually(t, 2*time.Minute, "the panels show their idle values", func(ctx context.Context) error {
		return l.eachTarget(func(d *grafana.Dashboard, p *grafana.Panel, q *grafana.Target) error {
			want, known := idleValues[d.UID][p.Title]
			if !known {
				return nil
			}
			v, err := l.queryNow(ctx, expandVars(q.Expr, selectAll(d)))
			for _, s := range v {
				if float64(s.Value) != want {
					return fmt.Errorf("%s is %v, not %v", s.Metric, s.Value, want)
				}
			}
			return err
		})
	})
	require.NoError(t, l.eachTarget(func(d *grafana.Dashboard, _ *grafana.Panel, q *grafana.Target) error {
		for _, choice := range l.choices(d) {
			if _, err := l.queryNow(t.Context(), expandVars(q.Expr, choice)); err != nil {
				return fmt.Errorf("with %v: %w", choice, err)
			}
		}
		_, err := l.querySinceStart(t.Context(), expandVars(q.Expr, selectAll(d))) // The value must also have been finite earlier in the test.
		return err
	}))
	l.runRules(t)
	harness.Eventually(t, time.Minute, "the panel totals are correct", func(context.Context) error {
		for _, s := range []struct {
			uid, title string
			want       float64
		}{
			{"streamhouse-overview", "Nodes", 3 * 2},
			{"streamhouse-overview", "Quorum", 2},
			{"streamhouse-overview", "Stalled Raft groups", 0},
			{"streamhouse-overview", "Upload backlog", 0},
			{"streamhouse-overview", "Consumer lag", lag},
			{"streamhouse-overview", "Partition leaders per node", 8},
			{"streamhouse-consumer", "Lag by partition", lag},
			{"streamhouse-internals", "Metadata leader", 1},
			{"streamhouse-internals", "Shards without a leader", 0},
			{"streamhouse-internals", "Live nodes", 3 + 3},
			{"streamhouse-internals", "Shards: replica lag", 0},
			{"streamhouse-internals", "Mirrors: topics", 1},
			{"streamhouse-internals", "Mirrors: backlog", 0},
			{"streamhouse-internals", "Mirrors: failures", 0},
		} {
			if got := l.sum(t, s.uid, s.title); got != s.want { //nolint:contextcheck // each query has its own timeout
				return fmt.Errorf("%s is %v, not %v", s.title, got, s.want)
			}
		}
		return nil
	})
}

// sum adds up the values of a panel.
func (l *liveTest) sum(t *testing.T, uid, title string) float64 {
	t.Helper()
	sum, found := 0.0, false
	require.NoError(t, l.eachTarget(func(d *grafana.Dashboard, p *grafana.Panel, q *grafana.Target) error {
		if d.UID != uid || p.Title != title {
			return nil
		}
		v, err := l.queryNow(t.Context(), expandVars(q.Expr, selectAll(d)))
		for _, s := range v {
			sum += float64(s.Value)
		}
		found = true
		return err
	}))
	require.True(t, found, strings.Join([]string{uid, title}, ": "))
	return sum
}
