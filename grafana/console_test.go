package grafana_test

import (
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

// consoleWindow is the time over which the console averages a rate.
const consoleWindow = 4 * charts.Interval

// consoleUnits maps Grafana's units to the console's.
var consoleUnits = map[string]charts.Unit{
	"recps": charts.RecordsPerSecond, "Bps": charts.BytesPerSecond, "ops": charts.PerSecond, "reqps": charts.PerSecond,
	"cpm": charts.PerMinute, "s": charts.Seconds, "bytes": charts.Bytes, "short": charts.Count, "percentunit": charts.Ratio,
}

// consoleDashboards returns the Grafana dashboards that the console shows too, by the console's name for them.
func consoleDashboards() map[string]grafana.Dashboard {
	all := make(map[string]grafana.Dashboard)
	for _, d := range flatDashboards() {
		if name := strings.TrimPrefix(d.UID, "streamhouse-"); name != "internals" {
			// The console shows the health, the mirrors and the clients on its pages instead of in charts.
			d.Panels = slices.DeleteFunc(d.Panels, func(p grafana.Panel) bool {
				return isHealthPanel(p) || strings.Contains(p.Targets[0].Expr, "streamhouse_client")
			})
			if name == "overview" {
				d.Panels[0].Targets = d.Panels[0].Targets[:1]
			}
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
			Values []*float64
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

// consoleView is a dashboard with a filter, as the console and Grafana request it.
type consoleView struct {
	dashboard grafana.Dashboard
	filtered  bool
	path      string
	vars      map[string]string
}

func consoleViews() (views []consoleView) {
	for name, d := range consoleDashboards() {
		filters := []map[string]string{nil}
		if name == "overview" || name == "consumer" {
			filters = append(filters, map[string]string{"topic": "orders"}, map[string]string{"group": "billing"}, map[string]string{"group": "mailer"})
		}
		for _, filter := range filters {
			v := consoleView{dashboard: d, filtered: filter != nil, path: name + "?range_ms=1200000", vars: selectAll(&d)}
			v.vars["__rate_interval"], v.vars["__range"] = consoleWindow.String(), "20m"
			for variable, value := range filter {
				v.vars[variable], v.path = value, v.path+"&"+variable+"="+value
			}
			v.vars["queue"] = v.vars["group"] // the console has one filter for both
			views = append(views, v)
		}
	}
	return views
}

// testConsole compares every series of the console's charts with the result of the Grafana panel over the whole test.
// The values of quantiles and ratios are left to TestFiguresAreTrue.
func (l *liveTest) testConsole(t *testing.T, n *harness.Node) {
	t.Helper()
	pending := consoleViews()
	harness.Eventually(t, time.Minute, "the console agrees with Prometheus", func(ctx context.Context) (problems error) {
		pending = slices.DeleteFunc(pending, func(v consoleView) bool {
			err := l.compareCharts(ctx, n, &v)
			problems = errors.Join(problems, err)
			return err == nil
		})
		return problems
	})
}

func (l *liveTest) compareCharts(ctx context.Context, n *harness.Node, v *consoleView) error {
	path, vars := v.path, v.vars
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
	if from < 1 {
		return errors.New("no point has a complete window yet")
	}
	var problems []error
	for i, p := range v.dashboard.Panels {
		got := make(map[string][]float64)
		for _, s := range console.Panels[i].Series {
			got[s.Name] = make([]float64, console.Points)
			for point, v := range s.Values {
				if v != nil {
					got[s.Name][point] = *v
				}
			}
		}
		for _, q := range p.Targets {
			exact := q
			exact.Expr, exact.LegendFormat = exactRates(q.Expr), strings.TrimSuffix(q.LegendFormat, roughLegend)
			want, err := l.seriesAt(ctx, console, exact, vars)
			if err != nil {
				return err
			}
			for legend, values := range want {
				// The console omits a series that is always 0.
				if err := compareSeries(&p, q.Expr, values, append(got[legend], make([]float64, console.Points)...)[:console.Points], from); err != nil {
					problems = append(problems, fmt.Errorf("%s: %s: %s: %w", path, p.Title, legend, err))
				}
				delete(got, legend)
			}
		}
		for legend, values := range got {
			if v.filtered && sum(values) == 0 {
				continue // the console has a total even if the filter selects nothing
			}
			problems = append(problems, fmt.Errorf("%s: %s: Prometheus has no series %s", path, p.Title, legend))
		}
	}
	return errors.Join(problems...)
}

var rateCall = regexp.MustCompile(`rate\(([^\[]+)\[\$__rate_interval\]\)`)

// exactRates replaces each rate with the counter's increase in the window, divided by the window. Prometheus's own rate
// misses what happens between the start of the window and the first scrape in it, and extrapolates instead. Depending on
// the times of the scrapes, a burst then appears a sixth smaller or a ninth larger than it was.
func exactRates(expr string) string {
	const now, before = "last_over_time(${1}[1m])", "last_over_time(${1}[1m] offset $$__rate_interval)"
	return rateCall.ReplaceAllString(expr, fmt.Sprintf("((%[1]s - (%[2]s or 0 * %[1]s)) / %[3]g)", now, before, consoleWindow.Seconds()))
}

var legendLabel = regexp.MustCompile(`{{(\w+)}}`)

// The label and the legend that mark a percentile from the classic buckets.
const (
	roughLabel  = "precision"
	roughLegend = " {{" + roughLabel + "}}"
)

// legendOf fills in a legend format. Like the console, it drops the separator before an empty last label.
func legendOf[M ~map[K]V, K, V ~string](format string, labels M) string {
	return strings.TrimRight(legendLabel.ReplaceAllStringFunc(format, func(label string) string {
		return string(labels[K(strings.Trim(label, "{}"))])
	}), " /")
}

// isRatio reports whether an expression is a quantile or a quotient of rates.
func isRatio(expr string) bool {
	return strings.Contains(expr, "histogram_quantile") || strings.Contains(expr, "rate(") && strings.Contains(expr, " / ")
}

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
		legend := legendOf(q.LegendFormat, s.Metric)
		all[legend] = make([]float64, c.Points)
		for _, p := range s.Values {
			all[legend][(int64(p.Timestamp)-c.StartMs)/c.StepMs] = float64(p.Value)
		}
	}
	return all, nil
}

// compareSeries compares the values of an idle cluster's past, starting at the point from. The two sides take their
// samples up to 2 seconds apart, so only the gauges that have stopped changing can be equal. Rates are compared by their
// sums.
func compareSeries(p *grafana.Panel, expr string, want, got []float64, from int) error {
	w, g := want[len(want)-1], got[len(got)-1]
	relative, absolute := 1e-6, 0.0
	switch {
	case isRatio(expr):
		return nil // see TestFiguresAreTrue
	case strings.Contains(expr, "rate("):
		// An event can enter the window of one side a point earlier than that of the other. That changes the sum only
		// at the start, so the console's sum must lie between Prometheus's sums from the two neighboring points.
		g = sum(got[from:])
		w = min(max(g, sum(want[from+1:])), sum(want[from-1:]))
		relative, absolute = 0.1, 3/charts.Interval.Seconds() // three events
		if p.FieldConfig.Defaults.Unit == "cpm" {
			absolute *= 60
		}
	case strings.Contains(expr, "increase("):
		relative, absolute = 0.15, 3
	case p.FieldConfig.Defaults.Unit == "s":
		absolute = 5 // ages keep growing
	}
	if math.Abs(w-g) > relative*max(w, g)+absolute {
		return fmt.Errorf("the console has %g and Prometheus %g, from %.4g and %.4g", g, w, got[from:], want[from:])
	}
	return nil
}

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}
