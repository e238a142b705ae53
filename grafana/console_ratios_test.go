package grafana_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/grafana"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// ratioTolerance allows for the console's windows, whose lengths differ slightly between the nodes.
const ratioTolerance = 0.01

// isRatio reports whether an expression is a quantile or a quotient of rates.
func isRatio(expr string) bool {
	return strings.Contains(expr, "histogram_quantile") || strings.Contains(expr, "rate(") && strings.Contains(expr, " / ")
}

// ratioPanel is a panel of a view whose queries all satisfy isRatio.
type ratioPanel struct {
	view  consoleView
	index int
}

// testConsoleRatios compares the console's quantiles and ratios with those of the Grafana panels.
//
// The two sides sample at different moments, so under load their windows hold different events, and a single event can
// move a quantile by any amount. This test therefore sends a burst to the idle cluster. A window that starts before the
// burst and ends after it holds the same events on both sides, and must give the same values. On a busy machine, a burst
// may not fit into a window, so the test sends another once the previous one has left the window.
func (l *liveTest) testConsoleRatios(t *testing.T, n *harness.Node, w *workload) {
	t.Helper()
	var pending []ratioPanel
	for _, v := range consoleViews() {
		for i, p := range v.dashboard.Panels {
			if slices.ContainsFunc(p.Targets, func(q grafana.Target) bool { return isRatio(q.Expr) }) {
				pending = append(pending, ratioPanel{v, i})
			}
		}
	}
	require.NotEmpty(t, pending)
	var burstEnd, compared time.Time
	var problems error
	harness.Eventually(t, 3*time.Minute, "the console agrees with Prometheus about a burst", func(ctx context.Context) error {
		if time.Since(burstEnd) > consoleWindow+charts.Interval {
			require.NoError(t, w.burst(ctx))
			burstEnd = time.Now()
		}
		if time.Since(compared) < time.Second { // New points are rare, and the queries are expensive.
			return problems
		}
		problems = nil
		pending = slices.DeleteFunc(pending, func(p ratioPanel) bool {
			err := l.compareRatios(ctx, n, &p, burstEnd)
			problems = errors.Join(problems, err)
			return err == nil
		})
		compared = time.Now()
		return problems
	})
}

// compareRatios returns nil if there is a point after the given time at which all series of a panel have events, and
// are equal on both sides.
func (l *liveTest) compareRatios(ctx context.Context, n *harness.Node, p *ratioPanel, after time.Time) error {
	console, err := getCharts(ctx, n, p.view.path)
	if err != nil {
		return err
	}
	panel := &p.view.dashboard.Panels[p.index]
	var want, got [][]float64
	for _, q := range panel.Targets {
		q.Expr = exactRates(q.Expr)
		series, err := l.seriesAt(ctx, console, q, p.view.vars)
		if err != nil {
			return err
		}
		want = append(want, series[q.LegendFormat])
		for _, s := range console.Panels[p.index].Series {
			if s.Name == q.LegendFormat {
				got = append(got, s.Values)
			}
		}
		if series[q.LegendFormat] == nil || len(got) != len(want) {
			return fmt.Errorf("%s: %s: one side has no series %s", p.view.path, panel.Title, q.LegendFormat)
		}
	}
	var differences []string
	for point := range console.Points {
		if console.timeOf(point).Before(after) {
			continue
		}
		w, g := valuesAt(want, point), valuesAt(got, point)
		// Without events, a share is 1 and everything else is 0, whatever the console computes it from.
		idle := slices.Contains(w, 0) || panel.FieldConfig.Defaults.Unit == "percentunit" && slices.Contains(w, 1)
		if !idle && slices.EqualFunc(w, g, func(w, g float64) bool { return math.Abs(w-g) <= ratioTolerance*w }) {
			return nil
		}
		differences = append(differences, fmt.Sprintf("the console has %.4g and Prometheus %.4g", g, w))
	}
	return fmt.Errorf("%s: %s: no point with events is equal: %s", p.view.path, panel.Title, strings.Join(differences, "; "))
}

func valuesAt(series [][]float64, point int) (values []float64) {
	for _, s := range series {
		values = append(values, s[point])
	}
	return values
}
