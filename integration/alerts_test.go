//go:build root

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	promv1 "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// alertSpeedup is the factor by which all durations in the rules are divided. A minute becomes 2 seconds.
	alertSpeedup = 30
	// alertScrapeInterval is both the scrape interval and the rule evaluation interval.
	alertScrapeInterval = time.Second
	// alertTimeout limits how long an alert may take to fire or resolve. It is generous because Prometheus misses
	// scrapes on an overloaded machine, and a missed scrape resets an alert's "for" timer.
	alertTimeout = 4 * time.Minute
)

// alertScenario is a fault and the alerts that it must trigger. The alerts must resolve when the fault ends.
type alertScenario struct {
	alerts []string
	// inject starts the fault and returns a function that ends it.
	inject func(t *testing.T, env *alertEnv) (end func())
}

// alertCluster is a cluster and the scenarios that run on it. The faults within a stage are active at the same time.
// Faults that would mask or trigger each other's alerts belong in separate stages.
type alertCluster struct {
	name     string
	start    func(t *testing.T) *alertEnv
	precheck func(t *testing.T, env *alertEnv) // optional check that runs before the first fault
	stages   [][]alertScenario
}

var alertClusters = []alertCluster{
	{"store", startStoreCluster, requireNoAlertsUnderLoad, [][]alertScenario{{
		{[]string{"MetadataCheckpointLate"}, droppedMetadataBackups}, // first, because it takes a minute to fire
		{[]string{"ConsumerLagHigh", "ConsumerLagSecondsHigh"}, deadConsumer},
		{[]string{"ConsumerRebalancesHigh"}, flappingMember},
		{[]string{"S3ErrorRatioHigh", "UploadBacklogHigh", "LogFilling"}, droppedShardUploads},
	}}},
	{"latency", startLatencyCluster, nil, [][]alertScenario{{{[]string{"S3LatencyHigh", "ProduceLatencyHigh"}, slowStore}}}},
	{"expiry", startExpiryCluster, nil, [][]alertScenario{{{[]string{"LogExpiryLate"}, recordNotUploaded}}}},
	{"transport", startTransportCluster, nil, [][]alertScenario{{{[]string{"RaftRequestsCorrupt"}, corruptRaftRequest}}}},
	{"disk", startDiskCluster, nil, [][]alertScenario{{
		{[]string{"CertificateExpiring", "CertificateAboutToExpire", "CertificateReloadFailing", "CertificateLacksHost"}, failedRenewal},
		{[]string{"TLSHandshakesFailing"}, plaintextClient},
		{[]string{"CacheHitRateLow"}, coldReads},
		{[]string{"DataCorrupt"}, missingObject},
		{[]string{"S3UploadFailed"}, oneRejectedUpload},
		{[]string{"DiskFilling"}, fullDisk},
		{[]string{"LogWriteSlow"}, stalledDisk},
	}}},
	{"partition", startPartitionCluster, nil, [][]alertScenario{
		{{[]string{"ReplicaBehind", "MetadataBehind", "NodeUnfit"}, isolatedNode}},
		{
			{[]string{"LeaderChangesHigh"}, flappingLeaders},
			{[]string{"GossipSplit"}, gossipPartition},
		},
	}},
	{"crash", startCrashCluster, requireNoAlertsWhenIdle, [][]alertScenario{{
		{[]string{"NodeRestarting"}, crashLoop},
		{[]string{
			"NodeDown", "ShardUnderReplicated", "NoQuorum", "ShardWithoutLeader", "ProduceErrorRatioHigh", "ConsumeErrorsHigh",
		}, twoNodesDown},
	}}},
}

func TestEveryAlertHasScenario(t *testing.T) {
	t.Parallel()
	var covered []string
	for _, c := range alertClusters {
		for _, s := range slices.Concat(c.stages...) {
			covered = append(covered, s.alerts...)
		}
	}
	covered = append(covered, "ObjectDamaged", "ReplicasDiffer") // covered by TestCorruptObjectsAreRewritten and TestDivergedReplicaIsRebuilt
	// These wait for hours, which is too long even with alertSpeedup. TestOperatorSeesFailingRewrites covers their conditions.
	covered = append(covered, "MergesBehind", "MergesFailing", "PurgeLate", "ObjectDeletionLate")
	// Their thresholds are ages and counts, which alertSpeedup does not scale. TestOperatorFindsAndAbortsTransactions
	// covers their conditions.
	covered = append(covered, "TransactionMarkersUndelivered", "TransactionOverdue", "TransactionTimeoutsHigh", "TransactionLimitNear")
	// Their thresholds are not scaled either. TestMetricsAreExact covers their metrics, also during a failing backup.
	covered = append(covered, "SchemasUnsaved", "SchemaRegistryNearlyFull")
	// The timeouts of moves are not scaled. TestShardsAreAddedAndRetired covers their metrics.
	covered = append(covered, "MovesCanceled", "ShardChangeStuck")
	// These need a second cluster. The tests in integration/mirror cover their metrics.
	covered = append(covered, "MirrorTopicStopped", "MirrorStrayWrites", "MirrorSourceDown", "MirrorLagHigh", "MirrorSyncFailing", "MirrorGroupWaiting")
	// So do these. The tests in package mirror cover their metrics.
	covered = append(covered, "MirrorIncomplete", "MirrorPaused")
	// TestMetricsAreExact and the tests in shard/share cover their metrics.
	covered = append(covered, "QueueRecordsDeleted", "QueueBacklogOld", "QueueDeadLettersStuck", "QueueFull", "QueueRecordsFailing",
		"QueueRecordsSkipped", "QueueDueTimesUnusable", "QueueDeadLettersWaiting")
	// The timers of fitness are not scaled. fitness_test.yml covers these rules.
	covered = append(covered, "NodeRelapsing", "CommitsStalled", "LogOutputBlocked")
	// Neither are those of the link probes. connections_test.yml covers these rules, and the table of sick nodes their
	// faults.
	covered = append(covered, "ConnectionsRejected", "ConnectionsDropped", "GossipPacketsLost")
	// The controller avoids an unfit node, so no fault here makes it fail for long. cluster_test.yml covers the rule.
	covered = append(covered, "ControllerFailing")
	// These need a million segments, or a page that has lost both copies. history_test.yml covers the rules, and the tests
	// in shard/history and broker/scrub their metrics.
	covered = append(covered, "ManifestLarge", "CompactionBlocked", "PageLost")
	// The timers of findings are not scaled. clients_test.yml covers the rule, and internal/clients tests its metric.
	covered = append(covered, "ClientMisbehaving")
	require.ElementsMatch(t, slices.Collect(maps.Keys(readAlerts(t))), covered)
}

// Every alert fires during its fault and resolves afterwards. The clusters run concurrently with each other but not
// with other tests, because the accelerated rules would mistake a busy machine for a failure.
func TestAlerts(t *testing.T) {
	var wg sync.WaitGroup
	for _, c := range alertClusters {
		wg.Go(func() { // not t.Parallel, which -parallel would limit
			t.Run(c.name, func(t *testing.T) {
				env := c.start(t)
				env.startMonitoring(t)
				if c.precheck != nil {
					c.precheck(t, env)
				}
				env.runStages(t, c.stages)
			})
		})
	}
	wg.Wait()
}

// alertEnv is a cluster that is monitored by a real Prometheus and Alertmanager, configured with the files in deploy/.
type alertEnv struct {
	c    *harness.Cluster
	disk *harness.Disk // the first node's dedicated disk, or nil
	p    *harness.Prometheus
	am   *harness.Alertmanager
}

// startMonitoring starts Prometheus and Alertmanager. It first waits for the leaders to be balanced, because even a
// short leader transfer could trigger the accelerated rules.
func (env *alertEnv) startMonitoring(t *testing.T) {
	t.Helper()
	waitStatus(t, env.c, "every node leads the same number of shards", func(st *streamhousev1.GetClusterStatusResponse) error {
		for _, n := range st.GetNodes() {
			if int(n.GetLeaders()) != len(st.GetShards())/len(env.c.Nodes) {
				return fmt.Errorf("%s leads %d shards", n.GetNodeId(), n.GetLeaders())
			}
		}
		return nil
	})
	env.am = harness.StartAlertmanager(t, deployPath(t, "alertmanager", "alertmanager.yml"))
	opts := harness.PrometheusOptions{ScrapeInterval: alertScrapeInterval, Alertmanager: env.am.Addr}
	for _, name := range []string{"recording.yml", "alerts.yml"} {
		opts.RuleFiles = append(opts.RuleFiles, scaleRules(t, deployPath(t, "prometheus", "rules", name), alertSpeedup))
	}
	env.p = harness.StartPrometheus(t, env.c, opts)
	// Prometheus waits 5 seconds before its first scrape. To the accelerated rules, that looks like an outage of
	// several minutes.
	harness.Eventually(t, alertTimeout, "no alert fires after the start", env.checkNoAlerts)
}

// firing returns the currently firing alerts by name.
func (env *alertEnv) firing(ctx context.Context) (map[string][]promv1.Alert, error) {
	res, err := env.p.Alerts(ctx)
	if err != nil {
		return nil, err
	}
	firing := make(map[string][]promv1.Alert)
	for _, a := range res.Alerts {
		if a.State == promv1.AlertStateFiring {
			name := string(a.Labels["alertname"])
			firing[name] = append(firing[name], a)
		}
	}
	return firing, nil
}

// checkNoAlerts returns an error if any alert is firing.
func (env *alertEnv) checkNoAlerts(ctx context.Context) error {
	firing, err := env.firing(ctx)
	if err == nil && len(firing) > 0 {
		err = fmt.Errorf("firing alerts: %v", firing)
	}
	return err
}

// requireNoAlerts checks that no alert fires for the given duration. A node that is starved of CPU appears to be down
// to the accelerated rules. The check therefore uses a period in which no scrape was missed, and also requires the ten
// preceding scrapes to have succeeded.
func (env *alertEnv) requireNoAlerts(t *testing.T, duration time.Duration, when string) {
	t.Helper()
	start, window := time.Now(), duration+10*alertScrapeInterval
	scrapeCountQuery := fmt.Sprintf(`min(count_over_time(up[%[1]s]) * min_over_time(up[%[1]s]))`, model.Duration(window))
	harness.Eventually(t, alertTimeout, "all nodes are scraped "+when, func(ctx context.Context) error {
		if since := time.Since(start); since < duration {
			return fmt.Errorf("only %v have passed", since)
		}
		scrapes, err := env.p.Value(ctx, scrapeCountQuery)
		if want := float64(window/alertScrapeInterval - 1); err == nil && scrapes < want {
			err = fmt.Errorf("a node was scraped %v times in %v", scrapes, window)
		}
		return err
	})
	v, err := env.p.Vector(t.Context(), `count_over_time(ALERTS{alertstate="firing"}[`+model.Duration(duration).String()+`])`)
	require.NoError(t, err)
	require.Empty(t, v, "alerts fired "+when)
}

// runStages runs each stage in turn. It injects the stage's faults in order, waits for their alerts to fire, ends the
// faults in reverse order, and waits for the alerts to resolve.
func (env *alertEnv) runStages(t *testing.T, stages [][]alertScenario) {
	t.Helper()
	for i, stage := range stages {
		t.Run(fmt.Sprintf("stage %d", i+1), func(t *testing.T) {
			var ends []func()
			var fireChecks sync.WaitGroup
			for _, s := range stage {
				ends = append(ends, s.inject(t, env))
				for _, name := range s.alerts { // start polling immediately, because some alerts fire only briefly
					fireChecks.Go(func() { t.Run(name+" fires", func(t *testing.T) { env.waitFires(t, name) }) })
				}
			}
			fireChecks.Wait()
			for _, end := range slices.Backward(ends) {
				end()
			}
			if t.Failed() {
				t.FailNow()
			}
			var resolveChecks sync.WaitGroup
			for _, s := range stage {
				for _, name := range s.alerts {
					resolveChecks.Go(func() { t.Run(name+" resolves", func(t *testing.T) { env.waitResolves(t, name) }) })
				}
			}
			resolveChecks.Wait()
		})
		if t.Failed() {
			t.FailNow()
		}
	}
}

// waitFires waits until an alert fires and Alertmanager has routed it to the receiver for its severity.
func (env *alertEnv) waitFires(t *testing.T, name string) {
	t.Helper()
	took := harness.Eventually(t, alertTimeout, name+" fires", func(ctx context.Context) error {
		firing, err := env.firing(ctx)
		if err != nil {
			return err
		}
		if len(firing[name]) == 0 {
			return fmt.Errorf("only these alerts are firing: %v", slices.Sorted(maps.Keys(firing)))
		}
		for _, a := range firing[name] {
			for _, key := range []string{"summary", "description"} {
				text := string(a.Annotations[model.LabelName(key)])
				if text == "" || strings.Contains(text, "<") || strings.Contains(text, "{{") {
					return fmt.Errorf("invalid %s annotation %q", key, text)
				}
			}
		}
		return nil
	})
	harness.Eventually(t, alertTimeout, "Alertmanager receives "+name, func(ctx context.Context) error {
		got, err := env.am.Alerts(ctx, name)
		if err != nil {
			return err
		}
		if len(got) == 0 {
			return errors.New("not received yet")
		}
		for _, a := range got {
			if len(a.Receivers) != 1 || a.Receivers[0].Name != receivers[a.Labels["severity"]] {
				return fmt.Errorf("severity %s was routed to %v", a.Labels["severity"], a.Receivers)
			}
		}
		return nil
	})
	t.Logf("%s fired after %v", name, took.Round(time.Millisecond))
}

// waitResolves waits until an alert has resolved in both Prometheus and Alertmanager.
func (env *alertEnv) waitResolves(t *testing.T, name string) {
	t.Helper()
	took := harness.Eventually(t, alertTimeout, name+" resolves", func(ctx context.Context) error {
		firing, err := env.firing(ctx)
		if err != nil {
			return err
		}
		if len(firing[name]) > 0 {
			return fmt.Errorf("still firing: %v", firing[name])
		}
		got, err := env.am.Alerts(ctx, name)
		if err == nil && len(got) > 0 {
			err = fmt.Errorf("still active in Alertmanager: %v", got)
		}
		return err
	})
	t.Logf("%s resolved after %v", name, took.Round(time.Millisecond))
}
