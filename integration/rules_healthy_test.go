package integration_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var updateRules = flag.Bool("update-rules", false, "write deploy/prometheus/rules/tests/healthy*_test.yml")

// quietTest describes a generated promtool test in which three nodes are scraped and no alert may fire.
type quietTest struct {
	file, name string
	// intervalSeconds is the time between two scrapes.
	intervalSeconds int
	scrapes         int
	// restarts holds the range of scrapes during which each node is down. The range is empty if the node stays up.
	restarts [4][2]int // indexed by node number, starting at 1
}

var quietTests = []quietTest{
	{file: "healthyday_test.yml", name: "nothing fires on a healthy day under load", intervalSeconds: 60, scrapes: 24 * 60},
	{
		file: "healthy_test.yml", name: "nothing fires in a rolling restart of one minute for each node", intervalSeconds: 15, scrapes: 400,
		restarts: [4][2]int{1: {40, 44}, 2: {60, 64}, 3: {80, 84}},
	},
}

// scrape is one scrape of a node.
type scrape struct {
	test *quietTest
	node int
	// sinceTestStart and sinceNodeStart count the scrapes since the start of the test and of the node's process,
	// respectively.
	sinceTestStart, sinceNodeStart int
}

func (s scrape) minutes(scrapes int) float64 { return float64(scrapes*s.test.intervalSeconds) / 60 }

// restartCount returns the number of restarts that have begun so far.
func (s scrape) restartCount() int {
	n := 0
	for _, down := range s.test.restarts {
		if down[0] < down[1] && down[0] <= s.sinceTestStart {
			n++
		}
	}
	return n
}

type valueAt func(s scrape) float64

func constant(v float64) valueAt { return func(scrape) float64 { return v } }

// perMinute models a counter that grows at a constant rate and is reset by a restart.
func perMinute(rate float64) valueAt {
	return func(s scrape) float64 { return rate * s.minutes(s.sinceNodeStart) }
}

// onceAfterRestart models a counter that increases by n shortly after a restart, and at no other time.
func onceAfterRestart(n float64) valueAt {
	return func(s scrape) float64 {
		if s.sinceNodeStart < s.sinceTestStart && s.sinceNodeStart >= 2 {
			return n
		}
		return 0
	}
}

// leaderGauge is 1 if the node is the leader. Each restart transfers leadership to the next node.
func leaderGauge(s scrape) float64 {
	if s.restartCount()%3+1 == s.node {
		return 1
	}
	return 0
}

// raftTerm increases by two with every restart, because of one leader transfer before the shutdown and another that
// rebalances the leaders afterwards.
func raftTerm(s scrape) float64 { return float64(5 + 2*s.restartCount()) }

// appliedIndex models a Raft group's applied index, which grows by rate per minute. On a node that has just restarted,
// it lags by two scrapes.
func appliedIndex(rate float64) valueAt {
	return func(s scrape) float64 {
		if s.sinceNodeStart < s.sinceTestStart && s.sinceNodeStart < 2 {
			return rate * s.minutes(s.sinceTestStart-2)
		}
		return rate * s.minutes(s.sinceTestStart)
	}
}

// activeAgents is the number of live gossip members. Gossip detects a change one scrape late.
func activeAgents(s scrape) float64 {
	alive := 3
	for node, down := range s.test.restarts {
		if node != s.node && down[0] < s.sinceTestStart && s.sinceTestStart <= down[1] {
			alive--
		}
	}
	return float64(alive)
}

// consumerLag models a lag that peaks briefly every hour.
func consumerLag(s scrape) float64 {
	if int(s.minutes(s.sinceTestStart))%60 < 4 {
		return 4000
	}
	return 80
}

// consumerLagSeconds models the age of that lag in a partition that receives ten records per second.
func consumerLagSeconds(s scrape) float64 { return consumerLag(s) / 10 }

// rebalances counts the rebalances of a ten-minute deployment of ten consumers, plus one for each restart.
func rebalances(s scrape) float64 {
	deployed := min(max(s.minutes(s.sinceTestStart)-60, 0), 10)
	return 2*deployed + float64(s.restartCount())
}

// healthySeries models a healthy node's values for every series that the rules use.
var healthySeries = []struct {
	name, labels string
	value        valueAt
}{
	{"streamhouse_uptime_seconds", "", perMinute(60)},
	{"streamhouse_ready", "", constant(1)},
	{"streamhouse_node_unfit", `cause="network"`, constant(0)},
	{"streamhouse_node_recovering", "", constant(0)},
	{"streamhouse_node_relapses", "", constant(0)},
	{"streamhouse_raft_groups_stalled", "", constant(0)},
	{"streamhouse_log_output_blocked", "", constant(0)},
	{"streamhouse_log_lines_dropped_total", "", constant(0)},
	{"streamhouse_connection_limit_reached", `limit="open_files"`, constant(0)},
	{"streamhouse_connections_refused_total", "", constant(0)},
	{"streamhouse_client_findings", `finding="failing"`, constant(0)},
	{"streamhouse_link_fault", `kind="connect",peer="n1"`, constant(0)},
	{"streamhouse_metadata_leader", "", leaderGauge},
	{"streamhouse_shards", "", constant(1)},
	{"streamhouse_shards_by_state", `state="starting"`, constant(0)},
	{"streamhouse_moves_total", `cause="balancer",result="canceled"`, onceAfterRestart(1)},
	{"streamhouse_shard_leader", `shard="0"`, leaderGauge},
	{"streamhouse_shard_serving", `shard="0"`, leaderGauge},
	{"streamhouse_metadata_term", "", raftTerm},
	{"streamhouse_shard_term", `shard="0"`, raftTerm},
	{"streamhouse_metadata_applied_index", "", appliedIndex(3)},
	{"streamhouse_shard_applied_index", `shard="0"`, appliedIndex(500)},
	{"streamhouse_agents_active", "", activeAgents},
	{"streamhouse_nodes_registered", "", constant(3)},
	{"streamhouse_controller_failures_total", `action="transfer"`, onceAfterRestart(2)},
	{"streamhouse_controller_failures_total", `action="propose"`, constant(0)},
	{"streamhouse_producer_records_total", `topic="orders"`, perMinute(6000)},
	{"streamhouse_producer_bytes_total", `topic="orders"`, perMinute(600000)},
	{"streamhouse_producer_errors_total", `error_type="unavailable",topic="orders"`, onceAfterRestart(3)},
	{"streamhouse_producer_errors_total", `error_type="invalid",topic="orders"`, perMinute(30)},
	{"streamhouse_producer_errors_total", `error_type="denied",topic="orders"`, perMinute(600)},
	{"streamhouse_producer_errors_total", `error_type="throttled",topic="orders"`, perMinute(600)},
	{"streamhouse_quota_errors_total", `client="producer"`, perMinute(600)},
	{"streamhouse_producer_latency_seconds_bucket", `le="0.032",topic="orders"`, perMinute(594)},
	{"streamhouse_producer_latency_seconds_bucket", `le="1.024",topic="orders"`, perMinute(600)},
	{"streamhouse_producer_latency_seconds_bucket", `le="+Inf",topic="orders"`, perMinute(600)},
	{"streamhouse_producer_latency_seconds_count", `topic="orders"`, perMinute(600)},
	{"streamhouse_consumer_records_total", `consumer_group="billing",topic="orders"`, perMinute(6000)},
	{"streamhouse_consumer_records_total", `consumer_group="",topic=""`, constant(0)},
	{"streamhouse_consumer_errors_total", `consumer_group="billing",error_type="unavailable",topic="orders"`, onceAfterRestart(6)},
	{"streamhouse_consumer_errors_total", `consumer_group="billing",error_type="data_loss",topic="orders"`, constant(0)},
	{"streamhouse_consumer_lag", `consumer_group="billing",partition="0",topic="orders"`, consumerLag},
	{"streamhouse_consumer_lag_seconds", `consumer_group="billing",partition="0",topic="orders"`, consumerLagSeconds},
	{"streamhouse_consumer_first_commit_wait_seconds", `consumer_group="billing",topic="orders"`, constant(5)},
	{"streamhouse_consumer_lag_omitted_series", `cause="unknown",unit="records"`, constant(0)},
	{"streamhouse_consumer_committed_records_total", `consumer_group="billing",topic="orders"`, constant(0)},
	{"streamhouse_consumer_rebalances_total", `consumer_group="billing"`, rebalances},
	{"streamhouse_cache_hits_total", "", perMinute(90)},
	{"streamhouse_cache_misses_total", "", perMinute(10)},
	{"streamhouse_s3_requests_total", `operation="PUT"`, perMinute(4)},
	{"streamhouse_s3_requests_total", `operation="GET"`, perMinute(10)},
	{"streamhouse_s3_errors_total", `error_type="failed",operation="PUT"`, constant(0)},
	{"streamhouse_s3_errors_total", `error_type="retry",operation="PUT"`, perMinute(0.125)},
	{"streamhouse_s3_latency_seconds_bucket", `le="1.024",operation="PUT"`, perMinute(4)},
	{"streamhouse_s3_latency_seconds_bucket", `le="8.192",operation="PUT"`, perMinute(4)},
	{"streamhouse_s3_latency_seconds_bucket", `le="+Inf",operation="PUT"`, perMinute(4)},
	{"streamhouse_s3_latency_seconds_count", `operation="PUT"`, perMinute(4)},
	{"streamhouse_shard_upload_backlog_seconds", `shard="0"`, constant(58)},
	{"streamhouse_upload_interval_seconds", "", constant(60)},
	{"streamhouse_metadata_checkpoint_pending_seconds", "", constant(1)},
	{"streamhouse_shard_log_bytes", `shard="0"`, constant(5e8)},
	{"streamhouse_shard_log_oldest_record_seconds", `shard="0"`, constant(85_200)},
	{"streamhouse_log_retain_age_seconds", "", constant(86_400)},
	{"streamhouse_merge_due_seconds", `reason="merge",shard="0"`, constant(90)},
	{"streamhouse_merge_due_seconds", `reason="deadline",shard="0"`, constant(30)},
	{"streamhouse_merge_errors_total", `reason="merge"`, onceAfterRestart(1)},
	{"streamhouse_janitor_deletion_overdue_seconds", "", constant(0)},
	{"streamhouse_transactions_total", `outcome="committed"`, perMinute(600)},
	{"streamhouse_transactions_total", `outcome="timed_out"`, onceAfterRestart(1)},
	{"streamhouse_transaction_undelivered_seconds", `shard="0"`, constant(0.5)},
	{"streamhouse_transaction_overdue_seconds", `shard="0"`, constant(0)},
	{"streamhouse_transaction_limit_usage_ratio", `limit="ids",shard="0"`, constant(0.1)},
	{"streamhouse_schema_unsaved_seconds", "", constant(0.5)},
	{"streamhouse_schema_versions", "", constant(20_000)},
	{"streamhouse_schema_stored_bytes", "", constant(27e6)},
	{"streamhouse_log_limit_bytes", "", constant(8 << 30)},
	{"streamhouse_certificate_expires_seconds", `file="tls-cert-file"`, constant(30 * 86400)},
	{"streamhouse_certificate_reload_errors_total", "", constant(0)},
	{"streamhouse_certificate_missing_hosts", "", constant(0)},
	{"streamhouse_tls_refused_total", `port="grpc",reason="handshake"`, onceAfterRestart(40)},
	{"streamhouse_disk_free_bytes", "", constant(90e9)},
	{"streamhouse_disk_min_free_bytes", "", constant(1 << 30)},
	{"streamhouse_history_entries", "", constant(400_000)},
	{"streamhouse_history_lost_segments", `topic="t",partition="0",offsets="0-9",page="p"`, constant(0)},
	{"streamhouse_compaction_blocked_segments", `topic="t"`, constant(0)},
	{"streamhouse_scrub_damaged_objects", "", constant(0)},
	{"streamhouse_scrub_diverged_replicas", "", constant(0)},
	{"streamhouse_raft_corrupt_requests_total", "", constant(0)},
	{"streamhouse_log_write_seconds_bucket", `group="shard",le="0.032"`, perMinute(594)},
	{"streamhouse_log_write_seconds_bucket", `group="shard",le="0.512"`, perMinute(600)},
	{"streamhouse_log_write_seconds_bucket", `group="shard",le="+Inf"`, perMinute(600)},
	{"streamhouse_log_write_seconds_count", `group="shard"`, perMinute(600)},
	{"streamhouse_log_write_oldest_seconds", `group="shard"`, constant(0.02)},
	{"streamhouse_log_write_oldest_seconds", `group="metadata"`, constant(0)},
	{"streamhouse_mirror_topics", `mirror="old",state="mirroring"`, constant(4)},
	{"streamhouse_mirror_stray_records", `mirror="old"`, constant(0)},
	{"streamhouse_mirror_source_up", `mirror="old"`, constant(1)},
	{"streamhouse_mirror_lag_seconds", `mirror="old"`, constant(2)},
	{"streamhouse_mirror_lag_records", `mirror="old"`, constant(500)},
	{"streamhouse_mirror_sync_failing", `mirror="old",part="groups"`, constant(0)},
	{"streamhouse_mirror_groups_waiting", `mirror="old"`, constant(0)},
	{"streamhouse_mirror_incomplete", `mirror="old"`, constant(0)},
	{"streamhouse_queue_dropped_records_total", `queue="mailer",reason="retention"`, constant(0)},
	{"streamhouse_queue_malformed_due_times_total", `queue="mailer"`, constant(0)},
	{"streamhouse_queue_oldest_due_age_seconds", `queue="mailer"`, constant(0)},
	{"streamhouse_queue_dead_letter_errors_total", `queue="mailer"`, constant(0)},
	{"streamhouse_queue_full_partitions", `queue="mailer"`, constant(0)},
	{"streamhouse_queue_waiting_letters", `queue="mailer"`, constant(0)},
	{"streamhouse_queue_dropped_records_total", `queue="mailer",reason="failed"`, constant(0)},
}

// values formats a series in promtool's notation.
func (q *quietTest) values(node int, value valueAt) string {
	down := q.restarts[node]
	var out []string
	var run []float64 // consecutive values with a constant step
	flush := func() {
		if len(run) == 0 {
			return
		}
		step := 0.0
		if len(run) > 1 {
			step = run[1] - run[0]
		}
		out = append(out, fmt.Sprintf("%s%s%sx%d", formatFloat(run[0]), sign(step), formatFloat(max(step, -step)), len(run)-1))
		run = nil
	}
	for i := range q.scrapes {
		if down[0] <= i && i < down[1] {
			flush()
			out = append(out, map[bool]string{true: "stale", false: "_"}[i == down[0]])
			continue
		}
		s := scrape{test: q, node: node, sinceTestStart: i, sinceNodeStart: i}
		if down[0] < down[1] && i >= down[1] {
			s.sinceNodeStart = i - down[1]
		}
		v := value(s)
		if n := len(run); n > 1 && v-run[n-1] != run[1]-run[0] {
			flush()
		}
		run = append(run, v)
	}
	flush()
	return strings.Join(out, " ")
}

func formatFloat(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

func sign(v float64) string {
	if v < 0 {
		return "-"
	}
	return "+"
}

// up returns the values of Prometheus's "up" series for a node.
func (q *quietTest) up(node int) string {
	down := q.restarts[node]
	if down[0] == down[1] {
		return fmt.Sprintf("1x%d", q.scrapes-1)
	}
	return fmt.Sprintf("1x%d 0x%d 1x%d", down[0]-1, down[1]-down[0]-1, q.scrapes-down[1]-1)
}

// text returns the contents of the promtool test file.
func (q *quietTest) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, `# No alert may fire in this test. Generated by: cd integration && go test -run TestHealthyRules -update-rules .
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: %ds

tests:
  - name: %s
    interval: %[1]ds
    input_series:
`, q.intervalSeconds, q.name)
	series := func(name, labels string, node int, values string) {
		if labels != "" {
			labels += ","
		}
		fmt.Fprintf(&b, "      - series: '%s{%sinstance=\"n%d:8080\",job=\"streamhouse\",node=\"n%[3]d\"}'\n        values: '%[4]s'\n", name, labels, node, values)
	}
	for node := 1; node <= 3; node++ {
		series("up", "", node, q.up(node))
		for _, s := range healthySeries {
			series(s.name, s.labels, node, q.values(node, s.value))
		}
	}
	fmt.Fprintf(&b, `    promql_expr_test:
      - eval_time: %ds
        expr: count_over_time(ALERTS{alertstate="firing"}[%[1]ds])
        exp_samples: []
`, q.scrapes*q.intervalSeconds)
	return b.String()
}

// The generated promtool tests are up to date, and contain every series that a rule uses. A rule whose series were
// missing could never fire, so the promtool tests would prove nothing about it.
func TestHealthyRulesAreGenerated(t *testing.T) {
	t.Parallel()
	for _, q := range quietTests {
		path := deployPath(t, "prometheus", "rules", "tests", q.file)
		if *updateRules {
			require.NoError(t, os.WriteFile(path, []byte(q.text()), 0o600))
		}
		have, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, q.text(), string(have), "regenerate the file with -update-rules")
	}
	exported := map[string]bool{"up": true}
	for _, s := range healthySeries {
		exported[s.name] = true
	}
	for _, file := range []string{"recording.yml", "alerts.yml"} {
		var f ruleFile
		decodeStrictly(t, deployPath(t, "prometheus", "rules", file), &f)
		for _, g := range f.Groups {
			for _, r := range g.Rules {
				for _, name := range regexp.MustCompile(`[\w:]+`).FindAllString(r.Expr, -1) {
					if regexp.MustCompile(`^(streamhouse|process)_\w+$|^up$`).MatchString(name) {
						require.True(t, exported[name], "%s%s uses %s, which is missing from healthySeries", r.Alert, r.Record, name)
					}
				}
			}
		}
	}
}
