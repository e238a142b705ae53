package grafana_test

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/streamhouse/streamhouse/grafana"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Stat and gauge panels must not stay green when all nodes are down. A range query would keep its last value, and
// Grafana shows "no data" in the color of the lowest threshold by default.
func TestStatPanelsAreNotGreenWithoutData(t *testing.T) {
	for _, d := range flatDashboards() {
		for _, p := range d.Panels {
			if p.Type == "timeseries" {
				require.Equal(t, "No data", p.FieldConfig.Defaults.NoValue, "%s would give a cause for a gap in one series", p.Title)
				continue
			}
			defaults := p.FieldConfig.Defaults
			require.NotEmpty(t, defaults.Mappings, p.Title)
			missing := defaults.Mappings[0].Options.(grafana.MappingOptions)
			require.Equal(t, "null+nan", missing.Match, p.Title)
			require.NotContains(t, []string{"", "green"}, missing.Result.Color, p.Title)
			require.Contains(t, missing.Result.Text, "scraped", p.Title)
			for _, q := range p.Targets {
				require.True(t, q.Instant, p.Title)
				if slices.ContainsFunc(defaults.Thresholds.Steps, func(s grafana.Step) bool { return s.Color == "green" }) {
					require.NotContains(t, q.Expr, "$__range", "%s would stay green for the whole time range", p.Title)
				}
			}
		}
	}
}

// Topic t is read at 20 records per second by a gRPC group, at 50 by a Kafka group, and at 4 without a group. Node a
// serves all reads, and node b coordinates both groups.
func TestThroughputCountsEachRecordOnce(t *testing.T) {
	var input, checks []fields
	for series, values := range map[string]string{
		`records_total{topic="t",consumer_group="",node="a"}`:                "0+54x60",
		`records_total{topic="t",consumer_group="",node="b"}`:                "0x60",
		`records_total{topic="t",consumer_group="grpc",node="a"}`:            "0+20x60",
		`records_total{topic="t",consumer_group="grpc",node="b"}`:            "0x60",
		`records_total{topic="t",consumer_group="kafka",node="b"}`:           "0x60",
		`committed_records_total{topic="t",consumer_group="grpc",node="b"}`:  "0+20x60",
		`committed_records_total{topic="t",consumer_group="kafka",node="b"}`: "0+50x60",
	} {
		input = append(input, fields{"series": "streamhouse_consumer_" + series, "values": values})
	}
	expect := func(title, group, node string, want map[string]float64) {
		var samples []fields
		for labels, value := range want {
			samples = append(samples, fields{"labels": labels, "value": value})
		}
		expr := expandVars(exprOf(t, title), withBuiltinVars(map[string]string{"topic": ".*", "group": group, "node": node}))
		checks = append(checks, fields{"expr": "round(" + expr + ")", "eval_time": "60s", "exp_samples": samples})
	}
	const total, each = "Consumer throughput", "Throughput by topic and group"
	const kafka, grpc = `{topic="t",consumer_group="kafka"}`, `{topic="t",consumer_group="grpc"}`
	for group, want := range map[string]float64{".*": 74, "kafka": 50, "grpc": 20, "grpc|kafka": 70} {
		expect(total, group, ".*", map[string]float64{"{}": want})
	}
	expect(total, ".*", "a", map[string]float64{"{}": 74})
	expect(total, ".*", "b", map[string]float64{"{}": 0})
	expect(each, ".*", ".*", map[string]float64{kafka: 50, grpc: 20, `{topic="t"}`: 4})
	expect(each, "kafka", ".*", map[string]float64{kafka: 50})
	expect(each, "grpc", "b", map[string]float64{grpc: 0})
	runPromtool(t, input, checks)
}

// Without native histograms, the standard deviation corrects the estimate for a constant load. It must leave that of a
// spread load intact.
func TestPercentilesFromClassicBuckets(t *testing.T) {
	spread := make([]float64, 256)
	for i := range spread {
		spread[i] = float64(i + 1)
	}
	var input, checks []fields
	for i, values := range [][]float64{{1}, {2}, {5}, {17}, {64}, {100}, {257}, {260, 261, 262, 263, 264}, {100_000}, spread} {
		for title, h := range map[string]struct {
			name         string
			unit, factor float64
		}{
			"Batch sizes": {"producer_batch_size", 1, 4}, "PUT latency": {"s3_latency_seconds", 0.001, 2},
		} {
			observe := func(suffix, le string, f func(v float64) float64) {
				perSecond := 0.0
				for _, v := range values {
					perSecond += f(v * h.unit)
				}
				series := fmt.Sprintf(`streamhouse_%s_%s{node="%d",operation="PUT",le=%q}`, h.name, suffix, i, le)
				input = append(input, fields{"series": series, "values": fmt.Sprintf("0+%.9fx60", perSecond)})
			}
			observe("count", "", func(float64) float64 { return 1 })
			observe("sum", "", func(v float64) float64 { return v })
			observe("squares_total", "", func(v float64) float64 { return v * v })
			for _, bound := range append(prometheus.ExponentialBuckets(h.unit, h.factor, 9), math.Inf(1)) {
				observe("bucket", fmt.Sprint(bound), func(v float64) float64 { return min(math.Floor(bound/v), 1) })
			}
			vars := withBuiltinVars(map[string]string{"topic": ".*", "node": fmt.Sprint(i)})
			for j, q := range []float64{0.5, 0.95, 0.99} {
				want := values[int(q*float64(len(values)))] * h.unit
				checks = append(checks, fields{
					"expr":      fmt.Sprintf("abs((%s) / %g - 1) <= bool %g", expandVars(panelOf(t, title).Targets[j].Expr, vars), want, percentileTolerance),
					"eval_time": "60s", "exp_samples": []fields{{"labels": `{precision="(rough)"}`, "value": 1}},
				})
			}
		}
	}
	runPromtool(t, input, checks)
}

type fields = map[string]any

// runPromtool evaluates checks on series that have one sample per second.
func runPromtool(t *testing.T, input, checks []fields) {
	t.Helper()
	text, err := yaml.Marshal(fields{"tests": []fields{{"interval": "1s", "input_series": input, "promql_expr_test": checks}}})
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "test.yml")
	require.NoError(t, os.WriteFile(path, text, 0o600))
	out, err := exec.CommandContext(t.Context(), harness.ToolPath(t, "promtool"), "test", "rules", path).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func exprOf(t *testing.T, title string) string {
	t.Helper()
	return panelOf(t, title).Targets[0].Expr
}

func panelOf(t *testing.T, title string) grafana.Panel {
	t.Helper()
	for _, d := range flatDashboards() {
		if i := slices.IndexFunc(d.Panels, func(p grafana.Panel) bool { return p.Title == title }); i >= 0 {
			return d.Panels[i]
		}
	}
	t.Fatalf("no panel has the title %q", title)
	return grafana.Panel{}
}
