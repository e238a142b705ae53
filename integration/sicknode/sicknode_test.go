//go:build root

package sicknode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// scrapeInterval is also the timeout of a scrape. Like the usual timeout, it outlasts a pause of the starved node.
	scrapeInterval = 4 * time.Second
	// defaultHold lets a change pass through a scrape, a recording rule and an alert, and gives the controller time to
	// return a leadership by mistake.
	defaultHold = 3 * scrapeInterval
)

// While a fault lasts, every client resumes its writes to every partition, and the status and the alerts name the node and
// the cause. No acknowledged record is lost. Each row logs a line that starts with "RESULT".
func TestSickNode(t *testing.T) {
	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			r.dataDir = dataInMemory(t)
			c := startCluster(t, r)
			c.startWriters(time.Second)
			prometheus := harness.StartPrometheus(t, c.Cluster, harness.PrometheusOptions{
				ScrapeInterval: scrapeInterval, RuleFiles: []string{repositoryPath(t, "deploy/prometheus/rules/*.yml")},
			})
			c.waitBalanced()
			c.waitAlerts(prometheus, nil, func(a alert) bool { return r.expects(a) || !slices.Contains(r.tolerated, a.name) })
			elections := c.electionsWon()

			c.inject()
			s := c.waitRecovered()
			c.hold()
			c.waitWrites(1)
			c.waitAlerts(prometheus, r.alerts, func(a alert) bool { return len(r.alerts) == 0 || slices.Contains(outageAlerts, a.name) })
			seen := c.checkPastAlerts(prometheus)
			recovery, clients := c.recovery()
			t.Logf("RESULT %s | %.1f s (%s) | %s | %v", r.name, recovery.Seconds(), clients, s, seen)

			c.heal()
			c.Start()
			c.waitStatus("the cluster is healthy again", status.checkOK)
			if r.keepsLeaders {
				assert.Zero(t, c.electionsWon()-elections, "leader changes")
			}
			for _, w := range c.writers {
				w.stop()
			}
			c.waitWrites(0)
			for _, w := range c.writers {
				for _, n := range c.Nodes {
					w.verify(t, n)
				}
			}
		})
	}
}

// dataInMemory gives the nodes disks that are really healthy. On the machine's disk, which all rows share, one stall
// raises LogWriteSlow for five minutes. The rows with a sick disk replace that of n1.
func dataInMemory(t *testing.T) func(node string) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, unix.Mount("healthy", dir, "tmpfs", 0, "size=4g"))
	t.Cleanup(func() { assert.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return func(node string) string { return filepath.Join(dir, node) }
}

// hold keeps the situation in place, and checks that no leadership returns to a node that has yielded.
func (c *cluster) hold() {
	harness.Always(c.tb, cmp.Or(c.row.hold, defaultHold), "the cluster is stable", func(ctx context.Context) error {
		s, err := c.status(ctx)
		if err != nil {
			return err
		}
		for _, node := range c.row.yields {
			if len(s.shardsOf(node)) > 0 || s.MetadataLeader == node {
				return fmt.Errorf("%s leads again; the status is %q", node, s)
			}
		}
		if c.row.keepsLeaders && s.has(problem{text: "is unfit"}) {
			return fmt.Errorf("the status %q blames a node", s)
		}
		if c.row.busy != "" {
			return errors.Join(s.checkOK(), c.n1.CheckReady(ctx))
		}
		return nil
	})
	c.waitRecovered()
}

func (a alert) String() string {
	return strings.TrimRight(a.name+":"+a.node+":"+a.cause, ":")
}

func (a alert) matches(got alert) bool {
	return got == alert{a.name, cmp.Or(a.node, got.node), cmp.Or(a.cause, got.cause)}
}

func (r row) expects(a alert) bool {
	return slices.ContainsFunc(r.alerts, func(want alert) bool { return want.matches(a) })
}

func queryAlerts(ctx context.Context, p *harness.Prometheus, query string) (alerts []alert, err error) {
	samples, err := p.Vector(ctx, "count by (alertname, node, cause) ("+query+")")
	for _, s := range samples {
		alerts = append(alerts, alert{string(s.Metric["alertname"]), string(s.Metric["node"]), string(s.Metric["cause"])})
	}
	slices.SortFunc(alerts, func(a, b alert) int { return cmp.Compare(a.String(), b.String()) })
	return alerts, err
}

// waitAlerts waits until all required alerts are active, and no forbidden one is.
func (c *cluster) waitAlerts(p *harness.Prometheus, required []alert, forbidden func(alert) bool) {
	harness.Eventually(c.tb, timeout, fmt.Sprint("the active alerts are ", required), func(ctx context.Context) error {
		active, err := queryAlerts(ctx, p, "ALERTS")
		if err != nil {
			return err
		}
		missing := slices.ContainsFunc(required, func(want alert) bool { return !slices.ContainsFunc(active, want.matches) })
		if missing || slices.ContainsFunc(active, forbidden) {
			return fmt.Errorf("the active alerts are %v", active)
		}
		return nil
	})
}

// checkPastAlerts returns the alerts that were pending or firing at any time since the fault, and checks that the row
// allows them.
func (c *cluster) checkPastAlerts(p *harness.Prometheus) []alert {
	seen, err := queryAlerts(c.tb.Context(), p, fmt.Sprintf("count_over_time(ALERTS[%dms])", time.Since(c.faultTime).Milliseconds()))
	require.NoError(c.tb, err)
	for _, a := range seen {
		blamesHealthy := a.name == "NodeUnfit" && a.node != c.n1.ID && !slices.Contains(c.row.yields, a.node)
		assert.True(c.tb, c.row.expects(a) || slices.Contains(c.row.tolerated, a.name) && !blamesHealthy, "unexpected alert %s", a)
	}
	return seen
}
