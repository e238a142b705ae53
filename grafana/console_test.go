package grafana_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	promv1 "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/grafana"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// consoleUnits maps Grafana's units to the console's.
var consoleUnits = map[string]charts.Unit{
	"recps": charts.RecordsPerSecond, "Bps": charts.BytesPerSecond, "ops": charts.PerSecond, "reqps": charts.PerSecond,
	"cpm": charts.PerMinute, "s": charts.Seconds, "bytes": charts.Bytes, "short": charts.Count, "percentunit": charts.Ratio,
}

// consoleDashboards returns the Grafana dashboards that the console shows too, by the console's name for them.
func consoleDashboards() map[string]grafana.Dashboard {
	all := make(map[string]grafana.Dashboard)
	for _, d := range grafana.All() {
		if name := strings.TrimPrefix(d.UID, "streamhouse-"); name != "internals" {
			all[name] = d
		}
	}
	return all
}

func TestConsoleHasThePanelsOfTheDashboards(t *testing.T) {
	type panel struct {
		title string
		unit  charts.Unit
		graph bool
	}
	cluster := charts.NewCluster(charts.ClusterConfig{Nodes: func() []string { return nil }})
	require.Len(t, charts.Dashboards(), len(consoleDashboards()))
	for name, d := range consoleDashboards() {
		var want, got []panel
		for _, p := range d.Panels {
			want = append(want, panel{p.Title, consoleUnits[p.FieldConfig.Defaults.Unit], p.Type == "timeseries"})
		}
		console, err := cluster.Dashboard(t.Context(), charts.Request{Dashboard: name, Range: time.Minute})
		require.NoError(t, err)
		for _, p := range console.Panels {
			got = append(got, panel{p.Title, p.Unit, p.Graph})
		}
		require.Equal(t, want, got, name)
	}
}

// consoleCharts is the part of the HTTP API's Dashboard that the comparison needs.
type consoleCharts struct {
	StartMs      int64    `json:"start_ms"`
	StepMs       int64    `json:"step_ms"`
	Points       int      `json:"points"`
	MissingNodes []string `json:"missing_nodes"`
	Panels       []struct {
		Title  string
		Series []struct {
			Name   string
			Values []float64 // null becomes 0
		}
	}
}

func (c *consoleCharts) timeOf(point int) time.Time {
	return time.UnixMilli(c.StartMs + int64(point)*c.StepMs)
}

func getCharts(ctx context.Context, n *harness.Node, path string) (*consoleCharts, error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL("/api/v1/charts/"+path), nil)
	if err != nil {
		return nil, err
	}
	res, err := harness.HTTP().Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	var c consoleCharts
	if err := json.NewDecoder(res.Body).Decode(&c); err != nil || res.StatusCode != http.StatusOK || len(c.MissingNodes) > 0 {
		return nil, errors.Join(fmt.Errorf("%s: %s, missing nodes %v", path, res.Status, c.MissingNodes), err)
	}
	return &c, nil
}

// testConsole compares every series of the console's charts with the result of the Grafana panel over the whole test.
func (l *liveTest) testConsole(t *testing.T, n *harness.Node) {
	t.Helper()
	var pending []func(context.Context) error
	for name, d := range consoleDashboards() {
		filters := []map[string]string{nil}
		if name == "overview" || name == "consumer" {
			filters = append(filters, map[string]string{"topic": "orders"}, map[string]string{"group": "billing"})
		}
		for _, filter := range filters {
			pending = append(pending, func(ctx context.Context) error { return l.compareCharts(ctx, n, name, &d, filter) })
		}
	}
	harness.Eventually(t, time.Minute, "the console agrees with Prometheus", func(ctx context.Context) (problems error) {
		pending = slices.DeleteFunc(pending, func(compare func(context.Context) error) bool {
			err := compare(ctx)
			problems = errors.Join(problems, err)
			return err == nil
		})
		return problems
	})
}

func (l *liveTest) compareCharts(ctx context.Context, n *harness.Node, name string, d *grafana.Dashboard, filter map[string]string) error {
	vars, path := selectAll(d), name+"?range_ms=1200000"
	vars["__rate_interval"], vars["__range"] = "20s", "20m"
	for variable, value := range filter {
		vars[variable], path = value, path+"&"+variable+"="+value
	}
	console, err := getCharts(ctx, n, path)
	if err != nil {
		return err
	}
	// A rate is comparable once both sides have samples for its whole window.
	complete, err := l.seriesAt(ctx, console, grafana.Target{Expr: "count(streamhouse_uptime_seconds offset 20s > 5) == 3"}, vars)
	if err != nil {
		return err
	}
	from := slices.Index(complete[""], 3)
	if from < 0 {
		return errors.New("no point has a complete window yet")
	}
	var problems []error
	for i, p := range d.Panels {
		if p.Title == "Partition leaders per node" && filter != nil {
			continue // the console counts the partitions of all topics
		}
		got := make(map[string][]float64)
		for _, s := range console.Panels[i].Series {
			got[s.Name] = s.Values
		}
		for _, q := range p.Targets {
			want, err := l.seriesAt(ctx, console, q, vars)
			if err != nil {
				return err
			}
			for legend, values := range want {
				// The console omits a series that is always 0.
				if err := compareSeries(&p, q.Expr, values[from:], append(got[legend], make([]float64, console.Points)...)[from:console.Points]); err != nil {
					problems = append(problems, fmt.Errorf("%s: %s: %s: %w", path, p.Title, legend, err))
				}
				delete(got, legend)
			}
		}
		for legend := range got {
			problems = append(problems, fmt.Errorf("%s: %s: Prometheus has no series %s", path, p.Title, legend))
		}
	}
	return errors.Join(problems...)
}

var legendLabel = regexp.MustCompile(`{{(\w+)}}`)

// seriesAt evaluates a query at the points of the console's charts, and returns the series by legend. Missing points
// are 0.
func (l *liveTest) seriesAt(ctx context.Context, c *consoleCharts, q grafana.Target, vars map[string]string) (map[string][]float64, error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	points := promv1.Range{Start: c.timeOf(0), End: c.timeOf(c.Points - 1), Step: time.Duration(c.StepMs) * time.Millisecond}
	v, _, _, err := l.QueryRange(ctx, expandVars(q.Expr, vars), points)
	if err != nil {
		return nil, err
	}
	all := make(map[string][]float64)
	for _, s := range v.(model.Matrix) {
		legend := strings.TrimSuffix(legendLabel.ReplaceAllStringFunc(q.LegendFormat, func(label string) string {
			return string(s.Metric[model.LabelName(strings.Trim(label, "{}"))])
		}), " / ")
		all[legend] = make([]float64, c.Points)
		for _, p := range s.Values {
			all[legend][(int64(p.Timestamp)-c.StartMs)/c.StepMs] = float64(p.Value)
		}
	}
	return all, nil
}

// compareSeries compares the values of an idle cluster's past. The two sides take their samples up to 2 seconds apart,
// and Prometheus extrapolates rates, so only the gauges that have stopped changing can be equal.
func compareSeries(p *grafana.Panel, expr string, want, got []float64) error {
	w, g := want[len(want)-1], got[len(got)-1]
	relative, absolute := 1e-6, 0.0
	switch {
	case strings.Contains(expr, "histogram_quantile") || strings.Contains(expr, "rate(") && strings.Contains(expr, " / "):
		// These do not depend on the number of events, so a window with only a few events can differ widely.
		w, g = typicalPoint(want, got)
		relative = 0.15
	case strings.Contains(expr, "rate("):
		w, g, relative = mean(want), mean(got), 0.15
		absolute = 3 / (5 * float64(len(want))) // three events
		if p.FieldConfig.Defaults.Unit == "cpm" {
			absolute *= 60
		}
	case strings.Contains(expr, "increase("):
		relative, absolute = 0.15, 3
	case p.FieldConfig.Defaults.Unit == "s":
		absolute = 5 // ages keep growing
	}
	if math.Abs(w-g) > relative*max(w, g)+absolute {
		return fmt.Errorf("the console has %g and Prometheus %g, from %.4g and %.4g", g, w, got, want)
	}
	return nil
}

func mean(values []float64) (m float64) {
	for _, v := range values {
		m += v / float64(len(values))
	}
	return m
}

// typicalPoint returns the values at the point with the median relative difference, among the points that are above 0
// on either side.
func typicalPoint(a, b []float64) (float64, float64) {
	var active []int
	for i := range a {
		if a[i] > 0 || b[i] > 0 {
			active = append(active, i)
		}
	}
	if len(active) == 0 {
		return 0, 0
	}
	difference := func(i int) float64 { return math.Abs(a[i]-b[i]) / max(a[i], b[i]) }
	slices.SortFunc(active, func(i, j int) int { return cmp.Compare(difference(i), difference(j)) })
	median := active[(len(active)-1)/2]
	return a[median], b[median]
}
