package grafana_test

import (
	"fmt"
	"strings"
	"testing"
)

// samples maps the labels of a panel's series to their values.
type samples map[string]float64

// requirePanels checks the first query of some panels, with every variable set to All. Each line of series holds a
// series without the prefix streamhouse_, and its value: either a constant, or a start and an increase per second.
func requirePanels(t *testing.T, series string, want map[string]samples) {
	t.Helper()
	var input, checks []fields
	for line := range strings.Lines(strings.TrimSpace(series)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if !strings.HasPrefix(name, "up{") && !strings.HasPrefix(name, "ALERTS{") {
			name = "streamhouse_" + name
		}
		input = append(input, fields{"series": strings.Replace(name, "{", `{job="streamhouse",`, 1), "values": value + "x60"})
	}
	all := withBuiltinVars(map[string]string{"topic": ".*", "group": ".*", "node": ".*", "partition": ".*", "queue": ".*", "shard": ".*"})
	for title, values := range want {
		var expected []fields
		for labels, value := range values {
			expected = append(expected, fields{"labels": "{" + labels + "}", "value": value})
		}
		checks = append(checks, fields{"expr": "round(" + expandVars(exprOf(t, title), all) + ", 0.25)", "eval_time": "60s", "exp_samples": expected})
	}
	runPromtool(t, input, checks)
}

// Node a has a stalled disk, b is cordoned, c is down, and a fourth node has no target.
func TestHealthPanelsNameTheNodeAndTheCause(t *testing.T) {
	const a, b, c = `node="a"`, `node="b"`, `node="c"`
	requirePanels(t, `
		up{node="a"} 1
		up{node="b"} 1
		up{node="c"} 0
		ALERTS{alertname="NodeDown",alertstate="firing",node="c"} 1
		nodes_registered{node="b"} 4
		ready{node="a"} 0
		ready{node="b"} 1
		metadata_leader{node="b"} 1
		node_unfit{node="a",cause="disk_stalled"} 1
		node_unfit{node="a",cause="network"} 0
		node_recovering{node="a"} 0
		node_recovering{node="b"} 0
		node_cordoned{node="b"} 1
		log_write_oldest_seconds{node="a"} 40
		log_write_oldest_seconds{node="b"} 0
		disk_free_bytes{node="b"} 500
		disk_min_free_bytes{node="b"} 100
		shard_replica_behind_entries{node="b",shard="0",follower="c"} 1565`,
		map[string]samples{
			"Nodes":               {a: 1, b: 2, c: 0, `node="(no target)"`: 0},
			"Quorum":              {"": 1},
			"Fitness":             {a + `,cause="disk_stalled"`: 4, b: 3, c: 0},
			"Log write time":      {a: 40, b: 0, c: -1},
			"Free disk":           {a: -1, b: 400, c: -1},
			"Firing alerts":       {c + `,alertname="NodeDown"`: 1},
			"Shards: replica lag": {`shard="0",follower="c"`: 1565},
		})
}

func TestQuorumIsReducedByANodeThatCannotReplicate(t *testing.T) {
	const series = `
		nodes_registered 2
		metadata_leader{node="a"} 1
		ready{node="a"} 1
		ready{node="b"} 1
		node_unfit{node="a",cause="starved"} %d
		node_unfit{node="b",cause=%q} 1`
	for cause, want := range map[string]float64{"disk_stalled": 1, "starved": 1, "network": 1, "commits_stalled": 1, "store_unavailable": 2} {
		requirePanels(t, fmt.Sprintf(series, 0, cause), map[string]samples{"Quorum": {"": want}})
	}
	requirePanels(t, fmt.Sprintf(series, 1, "starved"), map[string]samples{"Quorum": {"": 1}})
}

func TestShardWithoutLeaderHidesNoOtherBacklog(t *testing.T) {
	requirePanels(t, `
		up{node="a"} 1
		shards 2
		shard_serving{node="a",shard="0"} 1
		shard_upload_backlog_seconds{node="a",shard="0"} 900`,
		map[string]samples{"Upload backlog": {`node="a"`: 900}})
}

func TestUnknownLagInSecondsIsNotZero(t *testing.T) {
	requirePanels(t, `
		shards 1
		shard_serving{shard="0"} 1
		consumer_lag_seconds{consumer_group="late"} 400
		consumer_lag_seconds{consumer_group="incomplete"} 0
		consumer_lag_omitted_series{unit="seconds",cause="unknown"} 1`,
		map[string]samples{"Lag in seconds": {`consumer_group="late"`: 400}})
}

func TestUnknownLagHidesOnlyTheGroupsOfItsCoordinator(t *testing.T) {
	const series = `
		shards 1
		shard_serving{shard="0"} 1
		consumer_lag_omitted_series{node="a",unit="records",cause="unknown"} 1
		consumer_lag_omitted_series{node="a",unit="seconds",cause="unknown"} 1
		consumer_committed_records_total{node="b",consumer_group="complete"} 0
		consumer_lag{node="b",consumer_group="complete"} 5
		consumer_lag_seconds{node="b",consumer_group="complete"} 0`
	want := map[string]samples{
		"Consumer lag": {`consumer_group="complete"`: 5}, "Lag in seconds": {`consumer_group="complete"`: 0}, "Max lag": {"": 5},
	}
	requirePanels(t, series, want) // The variables select no group of node a.
	want["Max lag"] = nil
	requirePanels(t, series+`
		consumer_committed_records_total{node="a",consumer_group="incomplete"} 0
		consumer_lag{node="a",consumer_group="incomplete"} 1
		consumer_lag_omitted_records{node="a",consumer_group="incomplete"} 1
		consumer_lag_seconds{node="a",consumer_group="incomplete"} 0`, want)
}

func TestPartitionWithoutACommitHidesOnlyItsOwnTotal(t *testing.T) {
	known := samples{`consumer_group="complete"`: 5}
	requirePanels(t, `
		shards 1
		shard_serving{shard="0"} 1
		consumer_lag{consumer_group="complete"} 5
		consumer_lag_seconds{consumer_group="complete"} 5
		consumer_lag{consumer_group="tailer"} 0
		consumer_lag_seconds{consumer_group="tailer"} 0
		consumer_partitions_without_commit{consumer_group="tailer"} 1`,
		map[string]samples{"Consumer lag": known, "Lag in seconds": known})
}

func TestFiguresAreUnknownWithoutTheirLeaders(t *testing.T) {
	const series = `
		up{node="a"} 1
		ready{node="a"} %[1]d
		metadata_leader{node="a"} %[1]d
		shard_serving{shard="1"} %[1]d
		shard_leader{shard="1"} 1
		shard_leader{shard="0"} 1
		shards 2
		nodes_registered 1
		consumer_lag{topic="t",consumer_group="g",partition="0"} 5
		consumer_lag_omitted_records{topic="t",consumer_group="g"} 2
		queue_records{queue="q"} 3
		object_bytes{shard="0",state="live"} 9
		transactions_open 0
		transaction_undelivered_seconds{shard="0"} 0
		schema_unsaved_seconds 0
		producer_latency_seconds_count 7
		shard_upload_backlog_seconds{node="a",shard="1"} 0
		upload_interval_seconds 60
		s3_latency_seconds_count{operation="PUT"} 4
		s3_errors_total{operation="PUT",error_type="retry"} 0
		s3_errors_total{operation="PUT",error_type="failed"} 0`
	want := map[string]samples{
		"Quorum": {"": 2}, "Shards without a leader": {"": 0}, "Upload backlog": {`node="a"`: 0},
		"Max lag": {"": 5}, "Consumer lag": {`topic="t",consumer_group="g"`: 7}, "Queue lag": {`queue="q"`: 3},
		"Stored bytes": {`state="live"`: 9}, "Open transactions": {"": 0}, "Delayed transactions": {"": 0},
		"Schemas: wait for the backup": {"": 0}, "Producer latency": {"": 0}, "Upload success rate": {"": 1},
		"Firing alerts": nil, // The rules are not loaded.
	}
	requirePanels(t, fmt.Sprintf(series, 1), want)
	for title := range want {
		want[title] = nil
	}
	want["Quorum"], want["Shards without a leader"], want["Upload backlog"] = samples{"": 0}, samples{"": 1}, samples{`node="a"`: -1}
	requirePanels(t, fmt.Sprintf(series, 0), want)
}

func TestThroughputOfTopicsWithoutOwnSeries(t *testing.T) {
	requirePanels(t, `
		consumer_records_total{topic="(other)"} 0+54
		consumer_records_total{topic="(other)",consumer_group="grpc"} 0+20
		consumer_committed_records_total{topic="t",consumer_group="grpc"} 0+20
		consumer_committed_records_total{topic="t",consumer_group="kafka"} 0+50`,
		map[string]samples{
			"Consumer throughput": {"": 74},
			"Throughput by topic and group": {
				`topic="t",consumer_group="kafka"`: 50, `topic="(other)",consumer_group="grpc"`: 20, `topic="(other)"`: 4,
			},
		})
}

func TestSkippedOffsetsAreNoThroughput(t *testing.T) {
	requirePanels(t, `
		consumer_records_total{topic="reset"} 0
		consumer_committed_records_total{topic="reset",consumer_group="g"} 0+9000
		consumer_records_total{topic="compacted"} 0+10
		consumer_committed_records_total{topic="compacted",consumer_group="g"} 0+500`,
		map[string]samples{"Throughput by topic and group": {
			`topic="reset",consumer_group="g"`: 0, `topic="reset"`: 0, `topic="compacted",consumer_group="g"`: 10, `topic="compacted"`: 0,
		}})
}

func TestPausedMirrorHasNotCaughtUp(t *testing.T) {
	requirePanels(t, `
		mirror_lag_seconds{mirror="paused"} 0
		mirror_topics{mirror="paused",state="paused"} 1
		mirror_lag_seconds{mirror="current"} 0
		mirror_topics{mirror="current",state="paused"} 0`,
		map[string]samples{"Mirror lag": {`mirror="current"`: 0}})
}

func TestLagPanelShowsTheHighestSeries(t *testing.T) {
	var series strings.Builder
	want := make(samples)
	for p := range 30 {
		fmt.Fprintf(&series, "consumer_lag{partition=\"%d\"} %[1]d\n", p)
		if p >= 10 {
			want[fmt.Sprintf(`partition="%d"`, p)] = float64(p)
		}
	}
	requirePanels(t, series.String(), map[string]samples{"Lag by partition": want})
}

func TestTopClientsNameTheirSetting(t *testing.T) {
	const off = `
		ready{node="a"} 1
		ready{node="b"} 1`
	hint := samples{`client="Unknown",user="needs --metrics-clients"`: -1}
	requirePanels(t, off, map[string]samples{
		"Top clients by bytes written": hint, "Top clients by bytes read": hint, "Top clients by requests": hint, "Top clients by errors": hint,
	})
	requirePanels(t, off+`
		client_requests_total{node="a",user="shop",client="checkout"} 0+3
		client_requests_total{node="b",user="shop",client="checkout"} 0+4
		client_errors_total{node="a",user="shop",client="checkout"} 0`,
		map[string]samples{
			"Top clients by requests": {`client="checkout",user="shop"`: 7}, "Top clients by errors": {`client="checkout",user="shop"`: 0},
		})
	requirePanels(t, `up{node="a"} 0`, map[string]samples{"Top clients by errors": nil}) // An outage is not blamed on the setting.
}

func TestFindingOnSeveralNodesCountsOnce(t *testing.T) {
	requirePanels(t, `
		client_findings{node="a",finding="failing"} 1
		client_findings{node="b",finding="failing"} 1
		client_findings{node="a",finding="throttled"} 0`,
		map[string]samples{"Client findings": {`finding="failing"`: 1, `finding="throttled"`: 0}})
}
