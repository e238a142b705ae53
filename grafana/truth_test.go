package grafana_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/grafana"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	cacheBytes   = 32 << 20
	leaseTimeout = 5 * time.Second
	// sampleDelay is how late a node normally takes a sample for the console at most.
	sampleDelay = time.Second
	// maxRounds limits the rounds of the load. A further round makes up for samples that a stalled machine has missed.
	maxRounds = 4
)

// check is a panel whose figures have yet to be found true.
type check struct {
	// prometheus is nil for a panel of the console.
	prometheus *harness.Prometheus
	dashboard  *grafana.Dashboard
	panel      grafana.Panel
	topic      string
	// rough means that the percentiles come from the classic buckets.
	rough bool
}

func (c *check) dashboardName() string { return strings.TrimPrefix(c.dashboard.UID, "streamhouse-") }

func (c *check) String() string {
	return fmt.Sprintf("%s: %s (console %t, rough %t, topic %q)", c.dashboardName(), c.panel.Title, c.prometheus == nil, c.rough, c.topic)
}

// allChecks returns every panel of Grafana and of the console, and the percentiles of each topic with one batch size.
func allChecks(native, classic *harness.Prometheus) (checks []check) {
	addPanels := func(p *harness.Prometheus, d *grafana.Dashboard) {
		for _, panel := range d.Panels {
			checks = append(checks, check{prometheus: p, dashboard: d, panel: panel})
			for topic := range batchSizes {
				if panel.Title == "Latency percentiles" || panel.Title == "Batch sizes" {
					checks = append(checks, check{prometheus: p, dashboard: d, panel: panel, topic: topic})
				}
				if panel.Title == "Batch sizes" && p != nil {
					checks = append(checks, check{prometheus: classic, dashboard: d, panel: panel, topic: topic, rough: true})
				}
			}
		}
	}
	for _, d := range flatDashboards() {
		addPanels(native, &d)
	}
	for _, d := range consoleDashboards() {
		addPanels(nil, &d)
	}
	return checks
}

// TestFiguresAreTrue compares every query of every dashboard, and every panel of the console, with what a known load
// did.
func TestFiguresAreTrue(t *testing.T) {
	c := harness.NewCluster(t, harness.Options{Nodes: 4, Network: true, Flags: map[string]string{
		// Only the load triggers uploads, and each shard has a node that must read them through its cache.
		"shards": "2", "upload-interval": "1h", "scrub-bytes-per-second": "0", "cache-bytes": fmt.Sprint(cacheBytes), "disk-min-free": "0",
		"http-api": "true", "metrics-clients": ".*",
		"raft-heartbeat-timeout": "5s", "raft-election-timeout": "5s", "raft-lease-timeout": leaseTimeout.String(),
	}})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(time.Minute)
	native := harness.StartPrometheus(t, c, harness.PrometheusOptions{
		ScrapeInterval: time.Second, NativeHistograms: true, RuleFiles: ruleFiles(t),
	})
	classic := harness.StartPrometheus(t, c, harness.PrometheusOptions{ScrapeInterval: 2 * time.Second})
	started := time.Now()
	registerKeySchema(t, c)
	load := newKnownLoad(t, c, kafkaAddrs)
	c.Network.SetRoundTrip(roundTrip)
	waitScraped := func() time.Time {
		native.WaitScraped(time.Minute)
		return time.Now()
	}
	waitScraped()
	load.round() // Prometheus misses the first increase of a series that this round creates.

	pending := allChecks(native, classic)
	var problems error
	for len(pending) > 0 {
		require.Less(t, load.rounds, maxRounds, "%v", problems)
		waitScraped()
		load.scrape()
		round := comparison{truth: truth{load: load, started: started}, scraped: window{outer: interval{from: time.Now()}}}
		round.scraped.inner.from = waitScraped()
		classic.WaitScraped(time.Minute)
		load.scrape()
		load.round()
		round.loadEnd = time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		//nolint:contextcheck // each request has its own timeout
		_ = harness.Poll(ctx, func(context.Context) error {
			load.scrape()
			round.scraped.inner.to = time.Now()
			round.scraped.outer.to = waitScraped()
			round.refresh(t)
			problems = nil
			pending = slices.DeleteFunc(pending, func(c check) bool {
				err := round.compare(t.Context(), &c)
				if err != nil {
					problems = errors.Join(problems, fmt.Errorf("%s: %w", &c, err))
				}
				return err == nil
			})
			return problems
		})
		cancel()
		t.Logf("round %d took %.1f s, and leaves these problems: %v", load.rounds, round.loadEnd.Sub(round.scraped.inner.from).Seconds(), problems)
	}
}

// comparison compares the panels with the truth after a round of the load.
type comparison struct {
	truth

	// scraped is the window of Prometheus's rates, which covers the round.
	scraped window
	loadEnd time.Time
	// The responses of the console by path, and the true figures by window and topic. refresh clears both.
	charts map[string]*consoleCharts
	known  map[string]map[string]figures
}

// refresh reads the current state of the cluster.
func (c *comparison) refresh(t *testing.T) {
	t.Helper()
	cluster := c.load.cluster
	c.load.scrape()
	c.charts, c.known, c.shardOf = make(map[string]*consoleCharts), make(map[string]map[string]figures), make(map[string]uint32)
	c.status = cluster.Status()
	var err error
	c.storage, err = cluster.MetadataLeader().GetClusterStorage(t.Context(), &streamhousev1.GetClusterStorageRequest{})
	require.NoError(t, err)
	for _, topic := range append(slices.Collect(maps.Keys(c.load.written)), mirroredTopic) {
		c.shardOf[topic] = c.load.partition(topic).GetShard()
	}
}

func (c *comparison) compare(ctx context.Context, ch *check) error {
	read := c.queryPrometheus
	if ch.prometheus == nil {
		read = c.queryConsole
	}
	w, shown, err := read(ctx, ch)
	if err != nil {
		return err
	}
	key := fmt.Sprint(w.outer, ch.topic)
	if c.known[key] == nil {
		w.topic, w.events, w.reports = ch.topic, slices.Concat(c.load.events, c.load.storeEvents()), c.load.reports
		c.window = &w
		c.known[key] = c.panels()
	}
	want := merged(c.known[key][ch.panel.Title], c.known[key][ch.dashboardName()+": "+ch.panel.Title])
	if ch.prometheus == nil {
		delete(want, mirroredLegend)
	}
	return compareFigures(want, shown)
}

// shownValue is the value of a series, with the legend format of its query.
type shownValue struct {
	legend, format string
	value          float64
}

// compareFigures requires a true value for every series, and a series for every true value that cannot be 0.
func compareFigures(want figures, shown []shownValue) error {
	var problems []error
	for _, s := range shown {
		expected, ok := want[s.legend]
		if !ok && legendLabel.MatchString(s.format) {
			expected, ok = want[s.format]
		}
		if !ok {
			problems = append(problems, fmt.Errorf("the series %q is %g, and has no expectation", s.legend, s.value))
		} else if !expected.has(s.value) {
			problems = append(problems, fmt.Errorf("%q is %.5g; expected %.5g to %.5g", s.legend, s.value, expected.low, expected.high))
		}
	}
	for legend, s := range want {
		if s.low > 0 && !legendLabel.MatchString(legend) && !slices.ContainsFunc(shown, func(s shownValue) bool { return s.legend == legend }) {
			problems = append(problems, fmt.Errorf("%q is missing; expected %.5g to %.5g", legend, s.low, s.high))
		}
	}
	if len(want) == 0 {
		problems = append(problems, errors.New("the panel has no expectation"))
	}
	return errors.Join(problems...)
}

func (c *comparison) queryPrometheus(ctx context.Context, ch *check) (_ window, shown []shownValue, _ error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	vars := selectAll(ch.dashboard)
	vars["__rate_interval"], vars["__range"] = fmt.Sprintf("%.0fms", 1000*c.scraped.outer.seconds()), "1h"
	if ch.topic != "" {
		vars["topic"] = ch.topic
	}
	for _, q := range ch.panel.Targets {
		result, _, _, err := ch.prometheus.Query(ctx, expandVars(q.Expr, vars), c.scraped.outer.to)
		if err != nil {
			return window{}, nil, err
		}
		series := result.(model.Vector)
		if len(series) == 0 {
			return window{}, nil, fmt.Errorf("the query %q has no data", q.LegendFormat)
		}
		for _, s := range series {
			if rough := s.Metric[roughLabel] != ""; strings.Contains(q.LegendFormat, roughLegend) && rough != ch.rough {
				return window{}, nil, fmt.Errorf("%s comes from the wrong buckets", s)
			}
			format := strings.TrimSuffix(q.LegendFormat, roughLegend)
			shown = append(shown, shownValue{legendOf(format, s.Metric), format, float64(s.Value)})
		}
	}
	return c.scraped, shown, nil
}

// queryConsole returns the newest point of a gauge. For a rate, it returns the first point after the load.
func (c *comparison) queryConsole(ctx context.Context, ch *check) (w window, shown []shownValue, err error) {
	path := ch.dashboardName() + "?range_ms=1200000"
	if ch.topic != "" {
		path += "&topic=" + ch.topic
	}
	if c.charts[path] == nil {
		if c.charts[path], err = getCharts(ctx, c.load.cluster.Nodes[1], path); err != nil {
			return w, nil, err
		}
	}
	console := c.charts[path]
	first := int((c.loadEnd.Add(sampleDelay).UnixMilli()-console.StartMs)/console.StepMs) + 1
	point := console.Points - 1
	if first > point {
		return w, nil, errors.New("the console has no point after the load yet")
	}
	if strings.Contains(ch.panel.Targets[0].Expr, "rate(") {
		point = first
	}
	end := console.timeOf(point)
	start := end.Add(-consoleWindow)
	w = window{inner: interval{start.Add(sampleDelay), end}, outer: interval{start.Add(-sampleDelay), end.Add(sampleDelay)}}
	for _, s := range console.Panels[slices.IndexFunc(ch.dashboard.Panels, func(p grafana.Panel) bool { return p.ID == ch.panel.ID })].Series {
		value := math.NaN()
		if s.Values[point] != nil {
			value = *s.Values[point]
		}
		shown = append(shown, shownValue{s.Name, ch.panel.Targets[0].LegendFormat, value})
	}
	return w, shown, nil
}
