package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/schema"
)

// scrapeTimeout limits how long Prometheus may take to report an expected value.
const scrapeTimeout = 60 * time.Second

// expectation is a query about a metric, and the value that it must return after the workload.
type expectation struct {
	metric, query string
	want          float64
}

// expectSums returns an expectation for the cluster-wide sum of each label set. It adds an expectation for the metric's
// total, to detect unexpected series.
func expectSums(metric string, want map[string]float64) []expectation {
	var rows []expectation
	total := 0.0
	for labels, value := range want {
		rows = append(rows, expectation{metric, "sum(" + metric + "{" + labels + "})", value})
		total += value
	}
	return append(rows, expectation{metric, "sum(" + metric + ")", total})
}

// byTopic converts keys from topic names to label selectors.
func byTopic(m map[string]float64) map[string]float64 {
	out := make(map[string]float64, len(m))
	for topic, value := range m {
		out[fmt.Sprintf("topic=%q", topic)] = value
	}
	return out
}

// producerExpectations returns the expectations for the producer metrics.
func (w *workload) producerExpectations() []expectation {
	var latencyRows []expectation
	for topic := range w.acks {
		// The total latency is positive, and no request took longer than its timeout.
		const positiveSumQuery, slowCountQuery = "sum(streamhouse_producer_latency_seconds_sum{topic=%q}) > bool 0", "sum(streamhouse_producer_latency_seconds_count{topic=%[1]q}) - sum(streamhouse_producer_latency_seconds_bucket{topic=%[1]q,le=\"16.384\"})"
		latencyRows = append(latencyRows,
			expectation{"streamhouse_producer_latency_seconds", fmt.Sprintf(positiveSumQuery, topic), 1},
			expectation{"streamhouse_producer_latency_seconds", fmt.Sprintf(slowCountQuery, topic), 0})
	}
	return slices.Concat(
		expectSums("streamhouse_producer_records_total", byTopic(w.records)),
		expectSums("streamhouse_producer_bytes_total", byTopic(w.bytes)),
		forHistogram("streamhouse_producer_batch_size", expectSums("streamhouse_producer_batch_size_count", byTopic(w.batches))),
		forHistogram("streamhouse_producer_batch_size", expectSums("streamhouse_producer_batch_size_sum", byTopic(w.records))),
		forHistogram("streamhouse_producer_latency_seconds", expectSums("streamhouse_producer_latency_seconds_count", byTopic(w.acks))),
		latencyRows,
		expectSums("streamhouse_producer_errors_total", w.produceErrors),
	)
}

// shardLogExpectations returns the expectations for the writes and the cache misses of the shard's log on each node.
func (w *workload) shardLogExpectations() []expectation {
	var rows []expectation
	expect := func(n *harness.Node, metric, operator string, value float64) {
		query := fmt.Sprintf(`%s{group="shard",node=%q} %s bool %.0f`, metric, n.ID, operator, value)
		rows = append(rows, expectation{metric, query, 1})
	}
	for _, n := range w.c.Nodes {
		// The upload and the reads of the topic "archive" must find their entries in memory. Earlier misses depend on
		// timing: the initial replica never caches the bootstrap entry, and reads it in every call of AppliedIndex until
		// it has applied a command.
		expect(n, "streamhouse_log_cache_missed_bytes_total", "<", w.missedBeforeArchive[n.ID]+archiveRecordBytes)
	}
	for _, n := range w.c.Others(w.nonReplica) {
		// A compressed batch can be smaller than its records.
		expect(n, "streamhouse_log_written_bytes_total", ">=", sumValues(w.bytes)-w.compressedBytes)
	}
	return rows
}

// forHistogram attributes expectations about a histogram's _count or _sum series to the histogram itself.
func forHistogram(metric string, rows []expectation) []expectation {
	for i := range rows {
		rows[i].metric = metric
	}
	return rows
}

// expectations returns the expected values of contractMetrics after the whole script has run.
func (w *workload) expectations() []expectation {
	ends, err := w.leader.HighWatermarks(w.t.Context(), "orders")
	require.NoError(w.t, err)
	nodes := float64(len(w.c.Nodes))
	onAllNodes := func(metric, condition string) expectation {
		return expectation{metric, fmt.Sprintf("count(%s %s)", metric, condition), nodes}
	}
	trash, err := w.leader.ListDeletedTopics(callContext(w.t), &streamhousev1.ListDeletedTopicsRequest{Name: "short-lived"})
	require.NoError(w.t, err)
	require.Len(w.t, trash.GetTopics(), 1)
	segments := 1.0                   // The deleted topic keeps its segment while it is in the trash.
	sizes := make(map[string]float64) // The workload ends with everything uploaded.
	for _, topic := range []string{"orders", "archive"} {
		for _, p := range w.c.Topic(topic).GetPartitions() {
			segments += float64(p.GetSegments())
			sizes[fmt.Sprintf("topic=%q", topic)] += float64(p.GetSegmentBytes())
		}
	}
	return slices.Concat(w.producerExpectations(), w.shardLogExpectations(),
		// This workload rewrites nothing. TestOperatorSeesFailingRewrites checks the other metrics of rewrites.
		expectSums("streamhouse_metadata_segments", map[string]float64{`shard="0"`: segments}),
		// No generation is swept within an hour, so nothing is sealed. The tests in shard/history check the other values.
		expectSums("streamhouse_history_sealed_segments_total", map[string]float64{"": 0}),
		expectSums("streamhouse_history_unsealed_segments_total", map[string]float64{`reason="release"`: 0}),
		expectSums("streamhouse_history_errors_total", map[string]float64{"": 0}),
		[]expectation{
			onAllNodes("streamhouse_history_entries", fmt.Sprintf("== %v", segments)),
			onAllNodes("streamhouse_history_segments", `{state="sealed"} == 0`),
			onAllNodes("streamhouse_history_segments", `{state="queued"} == 0`),
			onAllNodes("streamhouse_history_page_references", "== 0"),
			onAllNodes("streamhouse_history_page_bytes", "== 0"),
			onAllNodes("streamhouse_history_newest_generation", "== 1"),
			onAllNodes("streamhouse_history_unswept_generations", "== 2"),
			onAllNodes("streamhouse_history_audit_progress_ratio", "== 0"),
			onAllNodes("streamhouse_history_audit_timestamp_seconds", "== 0"),
			{"streamhouse_compaction_blocked_segments", "count(streamhouse_compaction_blocked_segments) or vector(0)", 0},
			{"streamhouse_metadata_checkpoint_bytes", "count(streamhouse_metadata_checkpoint_bytes > 0)", 1}, // on the leader only
			onAllNodes("streamhouse_janitor_scan_requests_total", ">= 0"),
		},
		expectSums("streamhouse_consumer_records_total", w.consumed),
		expectSums("streamhouse_consumer_errors_total", w.consumeErrors),
		expectSums("streamhouse_consumer_lag", map[string]float64{
			`topic="orders",partition="0",consumer_group="billing"`:   float64(ends[0]) - 3,
			`topic="orders",partition="0",consumer_group="workers"`:   float64(ends[0]) - 5,
			`topic="archive",partition="0",consumer_group="auditors"`: w.records["archive"],
		}),
		[]expectation{{"streamhouse_producer_records_total", `count(streamhouse_producer_records_total{topic="orders"} > 0)`, 1}}, // on the leader only
		[]expectation{{"streamhouse_consumer_lag", "count(count by (node) (streamhouse_consumer_lag))", 1}},                       // on the coordinator only
		// The same three partitions have records that were written since the start. TestLagInSeconds checks the exact ages.
		[]expectation{{
			"streamhouse_consumer_lag_seconds",
			"count((streamhouse_consumer_lag_seconds > 0) < on (node) group_left () streamhouse_uptime_seconds)", 3,
		}},
		expectSums("streamhouse_consumer_rebalances_total", map[string]float64{
			`consumer_group="workers"`: 3, `consumer_group="billing"`: 0, `consumer_group="auditors"`: 0,
		}),
		expectSums("streamhouse_consumer_saved_offset_bytes", map[string]float64{`shard="0"`: 0}), // progress saves nothing
		expectSums("streamhouse_consumer_partitions_without_commit", map[string]float64{`topic="orders",consumer_group="workers"`: 1}),
		[]expectation{{"streamhouse_consumer_first_commit_wait_seconds", "count(streamhouse_consumer_first_commit_wait_seconds) or vector(0)", 0}},
		expectSums("streamhouse_consumer_lag_omitted_series", map[string]float64{"": 0}),
		expectSums("streamhouse_partitions_led", map[string]float64{"": 3}),
		expectSums("streamhouse_topic_size_bytes", sizes),
		expectSums("streamhouse_shard_serving", map[string]float64{`shard="0"`: 1}),
		expectSums("streamhouse_segment_writes_total", w.writes),
		expectSums("streamhouse_segment_flushes_total", w.flushes),
		// The delay expires a second after the last bulk write.
		expectSums("streamhouse_commit_delay_seconds", map[string]float64{"": 0}),
		// This workload fills no upload. The simulation counts parallel ones.
		expectSums("streamhouse_upload_parallel_objects_total", map[string]float64{"": 0}),
		expectSums("streamhouse_upload_memory_bytes", map[string]float64{"": 0}),
		[]expectation{onAllNodes("streamhouse_upload_connections_limit", ">= 1 <= 8")},
		expectSums("streamhouse_upload_limit_bytes_per_second", map[string]float64{"": 0}),
		// The exact values depend on how busy the machine is. The tests of shard/upload check them.
		[]expectation{
			{"streamhouse_upload_bytes_total", "sum(streamhouse_upload_bytes_total) > bool 0", 1},
			{"streamhouse_upload_wait_seconds_total", `sum(streamhouse_upload_wait_seconds_total{reason="rate_limit"})`, 0},
			onAllNodes("streamhouse_background_yielding", ">= 0 <= 1"),
		},
		expectSums("streamhouse_s3_errors_total", map[string]float64{
			`operation="PUT",error_type="retry"`: w.retries, `operation="PUT",error_type="failed"`: w.failures,
		}),
		expectSums("streamhouse_cache_hits_total", map[string]float64{"": w.hits}),
		expectSums("streamhouse_cache_misses_total", map[string]float64{"": w.misses}),
		expectSums("streamhouse_cache_prefetch_bytes_total", map[string]float64{"": 0}), // the reads were not sequential
		expectSums("streamhouse_cache_prefetch_wasted_bytes_total", map[string]float64{"": 0}),
		expectSums("streamhouse_cache_hedges_total", map[string]float64{"": 0}), // too few GETs to earn a hedge
		expectSums("streamhouse_cache_hedges_won_total", map[string]float64{"": 0}),
		expectSums("streamhouse_cache_size_bytes", map[string]float64{"": w.cachedBytes}),
		[]expectation{
			onAllNodes("streamhouse_consumer_records_total", `{consumer_group="auditors",topic="archive"}`), // exported by every node, although only one served the reads
			onAllNodes("streamhouse_compaction_held_topics", "== 0"),
			onAllNodes("streamhouse_raft_corrupt_requests_total", "== 0"),
			onAllNodes("streamhouse_scrub_sealed_progress_ratio", "== 0"), // no pass has started
			{"streamhouse_history_lost_segments", "count(streamhouse_history_lost_segments) or vector(0)", 0},
			onAllNodes("streamhouse_connection_limit_reached", `{limit="max_connections"} == 0`),
			onAllNodes("streamhouse_connection_limit_reached", `{limit="open_files"} == 0`),
			onAllNodes("streamhouse_topics_total", "== 2"),
			onAllNodes("streamhouse_trash_topics", "== 1"),
			onAllNodes("streamhouse_trash_partitions", "== 3"),
			onAllNodes("streamhouse_trash_bytes", fmt.Sprintf("== %d > 0", trash.GetTopics()[0].GetSizeBytes())),
			onAllNodes("streamhouse_trash_overdue_seconds", "== 0"),
			onAllNodes("streamhouse_partitions_total", `{topic="orders"} == 2`),
			onAllNodes("streamhouse_partitions_total", `{topic="archive"} == 1`),
			{"streamhouse_partitions_total", "count(streamhouse_partitions_total)", 2 * nodes},
			onAllNodes("streamhouse_agents_active", "== 4"),
			onAllNodes("streamhouse_log_written_bytes_total", `{group="metadata"} > 0`),
			{"streamhouse_log_segments_started_total", `count(streamhouse_log_segments_started_total{file="new"} > 0)`, nodes - 1},
			onAllNodes("streamhouse_chart_samples_bytes", "> 0 < 2 * 1024 * 1024"),
			{
				"streamhouse_uptime_seconds",
				"count(abs(timestamp(streamhouse_uptime_seconds) - streamhouse_uptime_seconds - process_start_time_seconds) < 15)", nodes,
			},
		},
	)
}

// requireExpectations waits until each expectation is met. It then checks them all again after another scrape, to
// detect values that kept changing.
func requireExpectations(t *testing.T, p *harness.Prometheus, rows []expectation) {
	t.Helper()
	for _, r := range rows {
		p.WaitValue(scrapeTimeout, r.query, r.want)
		t.Logf("%-40s %10.0f  %s", r.metric, r.want, r.query)
	}
	at := p.WaitScraped(scrapeTimeout)
	for _, r := range rows {
		got, err := p.ValueAt(t.Context(), r.query, at)
		require.NoError(t, err)
		require.InDelta(t, r.want, got, 0, r.query)
	}
}

// After a scripted workload, Prometheus reports exactly the workload's own counts for every metric in contractMetrics.
// Draining a node loses no counts. While nodes are killed and restarted, no sum exceeds the true count and no counter
// decreases within a process. Finally, every log line of every node must be JSON.
func TestMetricsAreExact(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 4, Env: jsonLogs, Flags: stableLeaderFlags(map[string]string{"shards": "1", "upload-interval": "1h", "http-api": "true"})})
	start := time.Now()
	p := harness.StartPrometheus(t, c, harness.PrometheusOptions{ScrapeInterval: 500 * time.Millisecond})
	for name, partitions := range map[string]int32{"orders": 2, "archive": 1, "short-lived": 3} {
		c.CreateTopic(name, partitions, nil)
	}
	w := newWorkload(t, c)
	for _, step := range []struct {
		name string
		run  func(*harness.Prometheus)
	}{
		{"scripted workload", w.runScript},
		{"connections", w.checkConnections},
		{"drained node", w.checkDrain},
		{"killed nodes", func(p *harness.Prometheus) { w.checkKills(p, start) }},
		{"schema registry", w.checkSchemaRegistry},
		{"queues", w.checkQueues},
		{"JSON logs", func(*harness.Prometheus) { requireJSONLogs(w.t, c) }},
	} {
		ok := t.Run(step.name, func(t *testing.T) {
			w.t = t
			step.run(p)
		})
		if !ok {
			return // later steps depend on this one
		}
	}
}

func (w *workload) runScript(p *harness.Prometheus) {
	w.t.Helper()
	for _, metric := range []string{"records_total", "bytes_total", "latency_seconds_count", "batch_size_count"} {
		p.WaitValue(scrapeTimeout, fmt.Sprintf(`count(streamhouse_producer_%s{topic="orders"} == 0)`, metric), float64(len(w.c.Nodes)))
	}
	w.produce()
	w.produceInvalid()
	w.rebalance()
	w.consume()
	w.upload()
	w.readHistory()

	requireExpectations(w.t, p, w.producerExpectations())
	_, err := w.follower.DeleteTopic(callContext(w.t), &streamhousev1.DeleteTopicRequest{Name: "short-lived"})
	require.NoError(w.t, err)
	p.WaitValue(scrapeTimeout, `count({__name__=~"streamhouse_.+",topic="short-lived"}) or vector(0)`, 0)
	for _, m := range []map[string]float64{w.records, w.bytes, w.batches, w.acks} {
		delete(m, "short-lived")
	}
	for _, m := range []map[string]float64{w.writes, w.flushes} {
		delete(m, `topic="short-lived",partition="2"`)
	}
	rows := append(w.expectations(), w.callHTTPAPI()...)
	requireExpectations(w.t, p, rows)
	w.requireS3(p)
	w.requireContractCovered(rows)
}

// callHTTPAPI sends requests that affect no other metric, and returns the expectations for them.
func (w *workload) callHTTPAPI() []expectation {
	for _, n := range w.c.Nodes {
		for _, path := range []string{"/session", "/session", "/session?unknown=1", "/unknown"} {
			httpGet(w.t, n.URL("/api/v1"+path), harness.ClientTLS(), "")
		}
	}
	nodes := float64(len(w.c.Nodes))
	return slices.Concat(
		expectSums("streamhouse_http_requests_total", map[string]float64{
			`operation="GetSession",code="200"`: 2 * nodes, `operation="GetSession",code="400"`: nodes, `operation="unknown",code="404"`: nodes,
		}),
		expectSums("streamhouse_http_request_duration_seconds_count", map[string]float64{`operation="GetSession"`: 3 * nodes}),
	)
}

// requireS3 compares the S3 metrics with the requests that the proxy in front of the S3 server recorded.
func (w *workload) requireS3(p *harness.Prometheus) {
	w.t.Helper()
	for _, op := range s3Operations {
		harness.Eventually(w.t, scrapeTimeout, op+" requests match the proxy's count", func(ctx context.Context) error {
			seen := float64(w.c.Proxy.Count(op, ""))
			for _, metric := range []string{"streamhouse_s3_requests_total", "streamhouse_s3_latency_seconds_count"} {
				counted, err := p.Value(ctx, fmt.Sprintf("sum(%s{operation=%q})", metric, op))
				if err != nil {
					return err
				}
				if counted != seen {
					return fmt.Errorf("%s: the proxy counted %v, the nodes counted %v", metric, seen, counted)
				}
			}
			return nil
		})
		w.t.Logf("%s: %d", op, w.c.Proxy.Count(op, ""))
	}
}

// requireContractCovered checks that every metric in contractMetrics has an expectation.
func (w *workload) requireContractCovered(rows []expectation) {
	w.t.Helper()
	checkedElsewhere := []string{"streamhouse_s3_requests_total", "streamhouse_s3_latency_seconds", "streamhouse_connections_active"}
	for _, m := range contractMetrics {
		checked := slices.ContainsFunc(rows, func(r expectation) bool { return r.metric == m.name })
		require.True(w.t, checked || slices.Contains(checkedElsewhere, m.name), "%s is not checked", m.name)
	}
}

// checkConnections opens and closes connections, and checks the connection gauge.
func (w *workload) checkConnections(p *harness.Prometheus) {
	w.t.Helper()
	query := fmt.Sprintf("streamhouse_connections_active{node=%q}", w.nonReplica.ID)
	p.WaitValue(scrapeTimeout, query, 1)
	var opened []*harness.Client
	for range 3 {
		cl := w.nonReplica.Dial()
		_, err := cl.ListTopics(callContext(w.t), &streamhousev1.ListTopicsRequest{})
		require.NoError(w.t, err)
		opened = append(opened, cl)
	}
	p.WaitValue(scrapeTimeout, query, 4)
	for i, cl := range opened {
		require.NoError(w.t, cl.Conn.Close())
		p.WaitValue(scrapeTimeout, query, float64(3-i))
	}
}

// checkDrain drains the node that leads the shard. The node keeps forwarding requests, and its counts must not be lost.
func (w *workload) checkDrain(p *harness.Prometheus) {
	w.t.Helper()
	drained := w.leader
	drain(w.t, w.c, drained)
	waitNodeEmpty(w.t, w.c, drained)
	w.leader = w.c.ShardLeader(0)
	require.NotEqual(w.t, drained, w.leader)
	w.nonReplica = drained // it no longer has a replica
	for _, n := range w.c.Nodes {
		w.write(n, batchOf("orders", 0, 3))
	}
	w.writeDurable(1, 2, `topic="orders",partition="0"`, `topic="orders",partition="1"`)
	rows := w.producerExpectations()
	for metric, want := range map[string]map[string]float64{
		"streamhouse_segment_writes_total": w.writes, "streamhouse_segment_flushes_total": w.flushes,
	} {
		// Only a partition's leader exports the partition's series, so the previous leader's counts come from its last
		// samples.
		for labels, n := range want {
			rows = append(rows, expectation{metric, fmt.Sprintf("sum(max_over_time(%s{%s}[1h]))", metric, labels), n})
		}
		rows = append(rows, expectation{metric, fmt.Sprintf("count(count by (node) (%s))", metric), 1})
	}
	rows = append(rows,
		expectation{"streamhouse_consumer_lag", "count(count by (node) (streamhouse_consumer_lag))", 1},
		expectation{"streamhouse_agents_active", "count(streamhouse_agents_active == 4)", 4})
	requireExpectations(w.t, p, rows)
}

// checkSchemaRegistry registers schemas while their backup fails, and then writes valid and invalid records.
func (w *workload) checkSchemaRegistry(p *harness.Prometheus) {
	w.t.Helper()
	n := w.c.ShardLeader(0)
	onAllNodes := func(metric, condition string) expectation {
		return expectation{metric, fmt.Sprintf("count(%s %s)", metric, condition), float64(len(w.c.Nodes))}
	}
	w.c.CreateTopic("typed", 1, map[string]string{"schema.validation": "payload"})
	w.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: "schemas/", Status: http.StatusForbidden})
	for _, r := range []struct {
		subject, text string
		accepted      bool
	}{
		{"typed-value", `"int"`, true},
		{"typed-value", `"int"`, true},
		{"other", `"string"`, true},
		{"typed-key", `"string"`, true},
		{"typed-value", `"string"`, false},
		{"typed-value", `{`, false},
	} {
		_, err := n.RegisterAvro(callContext(w.t), r.subject, r.text)
		require.Equal(w.t, r.accepted, err == nil, "%v: %v", r, err)
	}
	requireExpectations(w.t, p, []expectation{
		onAllNodes("streamhouse_schema_unsaved_changes", "== 3"),
		{"streamhouse_schema_unsaved_seconds", "count(streamhouse_schema_unsaved_seconds > 0)", 1},
		{"streamhouse_schema_backup_errors_total", "sum(streamhouse_schema_backup_errors_total) > bool 0", 1},
		{"streamhouse_schema_backups_total", "sum(streamhouse_schema_backups_total)", 0},
	})
	w.c.Proxy.Heal()

	for value, want := range map[string]string{
		string(schema.Frame(1, []byte{2})): "", string(schema.Frame(1, nil)): "INVALID_RECORD", "text": "INVALID_RECORD",
		string(schema.Frame(2, nil)): "INVALID_RECORD", string(schema.Frame(3, nil)): "INVALID_RECORD",
	} {
		_, err := produce(callContext(w.t), n, "typed", 0, value, streamhousev1.Acks_ACKS_QUORUM)
		require.Equal(w.t, want, harness.Reason(err), "%q: %v", value, err)
	}
	requireExpectations(w.t, p, slices.Concat(
		expectSums("streamhouse_schema_registrations_total", map[string]float64{
			`result="created"`: 3, `result="existing"`: 1, `result="incompatible"`: 1, `result="invalid"`: 1,
		}),
		expectSums("streamhouse_schema_validations_total", map[string]float64{
			`topic="typed",result="valid"`: 1, `topic="typed",result="invalid_payload"`: 1, `topic="typed",result="no_schema_id"`: 1,
			`topic="typed",result="wrong_subject"`: 1, `topic="typed",result="unknown_id"`: 1,
		}),
		[]expectation{
			{"streamhouse_producer_errors_total", `sum(streamhouse_producer_errors_total{topic="typed",error_type="invalid"})`, 4},
			{"streamhouse_schema_backups_total", "sum(streamhouse_schema_backups_total) > bool 0", 1},
			{"streamhouse_schema_cache_bytes", fmt.Sprintf("streamhouse_schema_cache_bytes{node=%q} > bool 0", n.ID), 1},
			onAllNodes("streamhouse_schemas", "== 2"),
			onAllNodes("streamhouse_schema_versions", "== 3"),
			onAllNodes("streamhouse_schema_stored_bytes", "> 0 < 4096"),
			onAllNodes("streamhouse_schema_unsaved_changes", "== 0"),
			onAllNodes("streamhouse_schema_unsaved_seconds", "== 0"),
		},
	))
}
