package grafana_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// truth derives the figures of all panels from what the load did, and from the state that the admin API describes.
type truth struct {
	*window

	load    *knownLoad
	started time.Time // when Prometheus first scraped every node
	status  *streamhousev1.GetClusterStatusResponse
	storage *streamhousev1.GetClusterStorageResponse
	shardOf map[string]uint32 // by topic
}

// panels returns the figures by title. A title that several dashboards use for different panels starts with the
// dashboard.
func (t *truth) panels() map[string]figures {
	all := make(map[string]figures)
	for _, part := range []func() map[string]figures{t.health, t.producers, t.consumers, t.objects, t.cache, t.raft, t.internals} {
		maps.Copy(all, part())
	}
	return all
}

// perShard combines a value of each shard by legend.
func (t *truth) perShard(format string, value func(shard uint32) span, combine func(a, b span) span) figures {
	out := figures{format: {}}
	for _, s := range t.status.GetShards() {
		legend := legendOf(format, harness.Labels{"node": s.GetLeader(), "shard": fmt.Sprint(s.GetShard())})
		out[legend] = combine(out[legend], value(s.GetShard()))
	}
	return out
}

func higher(a, b span) span { return span{max(a.low, b.low), max(a.high, b.high)} }

func (t *truth) backlogAge(shard uint32) (age span) {
	for topic, written := range t.load.pending {
		if t.shardOf[topic] == shard {
			age = higher(age, t.age(written))
		}
	}
	return age
}

func (t *truth) partitions(shard uint32) (n span) {
	for _, s := range t.shardOf {
		if s == shard {
			n = n.plus(exactly(1))
		}
	}
	return n
}

// diskTime returns the limits of a percentile of durations that the test cannot measure: none exceeds their sum.
func (t *truth) diskTime(format, histogram string) figures {
	return t.increases(format, histogram+"_sum", nil).each(func(s span) span { return span{1e-6, s.high}.within(percentileTolerance) })
}

func (t *truth) health() map[string]figures {
	quorum, fitness := exactly(2), exactly(1)
	if t.reported("", "node_unfit")[""].plus(t.reported("", "node_recovering")[""]).high > 0 { // The machine starves the nodes.
		quorum, fitness = span{1, 2}, span{1, 4}
	}
	return map[string]figures{
		"Nodes":                   {"{{node}}": exactly(2)},
		"Quorum":                  {"metadata group": quorum},
		"Shards without a leader": {"shards": {}},
		"Fitness":                 {"{{node}} {{cause}}": fitness},
		"Stalled Raft groups":     {"{{node}}": {}},
		"Log write time":          t.diskTime("{{node}}", "log_write_seconds"),
		"Free disk":               t.reported("{{node}}", "disk_free_bytes").within(0.05),
		"Upload backlog":          t.perShard("{{node}}", t.backlogAge, higher),
		"Firing alerts":           {"alerts": {}, "{{alertname}} {{node}}": exactly(1)},

		"Partition leaders per node": t.perShard("{{node}}", t.partitions, span.plus),
		"overview: Error rates": merged(
			t.rates("produce", "produce errors", nil), t.rates("consume", "consume errors", nil),
			t.rates("object store", "store errors", harness.Labels{"error_type": "failed"}), figures{"Kafka metadata": {}}),
		"Client findings":              t.highest("{{finding}}", "client_findings"),
		"Active clients":               t.reported("{{node}}", "clients"),
		"Top clients by bytes written": t.reportedRates("{{client}} ({{user}})", "client_written_bytes_total"),
		"Top clients by bytes read":    t.reportedRates("{{client}} ({{user}})", "client_read_bytes_total"),
		"Top clients by requests":      t.reportedRates("{{client}} ({{user}})", "client_requests_total"),
		"Top clients by errors":        t.reportedRates("{{client}} ({{user}})", "client_errors_total"),
	}
}

func (t *truth) producers() map[string]figures {
	latency, average := t.percentiles("latency", nil, 0), t.sum("records", nil).over(t.sum("batches", nil)).within(0.1)
	return map[string]figures{
		"Producer throughput":   merged(t.rates("records", "records", nil), t.rates(mirroredLegend, "mirrored records", nil)),
		"Producer latency":      latency,
		"Average batch size":    {"records per batch": average},
		"Throughput by topic":   t.rates("{{topic}}", "records", nil),
		"Bytes by topic":        t.rates("{{topic}}", "bytes", nil),
		"Latency percentiles":   latency,
		"Batch sizes":           merged(t.percentiles("records", nil, 0), figures{"average": average}),
		"producer: Error rates": t.rates("{{error_type}}", "produce errors", nil),
		"Transactions":          t.rates("{{outcome}}", "transactions", nil),
		"Commit latency":        t.percentiles("decisions", harness.Labels{"outcome": "committed"}, 0),
		"Open transactions":     {"transactions": exactly(1)},
		"Delayed transactions":  {"undelivered markers": {}, "overdue": {}},
		// There is one transactional id, with one open partition. Each has a limit of 100,000.
		"Transaction limits": merged(t.highest("{{limit}}", "transaction_limit_usage_ratio"),
			figures{"ids": exactly(1e-5), "open_parts": exactly(1e-5)}),
	}
}

// mirroredLegend names the only series of a shared panel that the console lacks.
const mirroredLegend = "mirrored, all topics"

func (t *truth) consumers() map[string]figures {
	const byReader = "{{topic}} / {{consumer_group}}"
	lag, partitionLag, age, maxLag := make(figures), make(figures), make(figures), span{}
	for r, offset := range t.load.committed { // The group that has not committed must not appear.
		written, legend := t.load.written[r.topic], legendOf(byReader, r.labels())
		lag[legend], age[legend] = exactly(len(written)-offset), t.age(written[offset])
		partitionLag[r.topic+"-0 / "+r.group], maxLag = lag[legend], higher(maxLag, lag[legend])
	}
	reads := t.rates(byReader, "served", nil)
	commits := t.perSecond(t.sum("committed", reports.labels()))
	reads[legendOf(byReader, reports.labels())] = span{min(commits.low, reads[reports.topic].low), commits.high}
	reads[reports.topic] = reads[reports.topic].minus(commits)

	// In each round, a queue settles four jobs and locks one. It has delivered those, and the one that it last released.
	rounds, queues := t.load.rounds, len(queueConfigs)
	unsettled, wait := (jobsPerRound-4)*rounds, t.age(t.load.written["jobs"][5*rounds+1])
	return map[string]figures{
		"Consumer throughput":           t.rates("records", "served", nil),
		"Consumer lag":                  lag,
		"Throughput by topic and group": reads,
		"Lag by partition":              partitionLag,
		"Lag in seconds":                age,
		"Max lag":                       {"records": maxLag},
		"Rebalances":                    t.rates("{{consumer_group}}", "rebalances", nil).times(60),
		"consumer: Error rates":         t.rates("{{error_type}}", "consume errors", nil),
		"Oldest open transaction":       {"orders": t.age(t.load.openTransaction), "{{topic}}": {}},
		"Queue lag":                     {"mailer": exactly(unsettled), "resizer": exactly(unsettled)},
		"Queue records":                 {"ready": exactly(queues * (unsettled - rounds)), "locked": exactly(queues * rounds), "{{state}}": {}},
		"Queue wait":                    {"mailer": wait, "resizer": wait},
		"Queue outcomes":                t.rates("{{outcome}}", "outcomes", nil),
		"Dead letters":                  merged(figures{"stored": {}, "dropped": {}}, t.rates("{{fate}}", "letters", nil)).times(60),
	}
}

func (t *truth) objects() map[string]figures {
	put := harness.Labels{"operation": http.MethodPut}
	// A node measures a little more than the proxy, for example the time to connect.
	excess := t.increases("", "s3_latency_seconds_sum", put)[""].minus(t.sum("attempts", put)).high
	completed := t.sum("requests", put).minus(t.sum("store errors", harness.Labels{"error_type": "retry"}))
	failed := t.sum("store errors", harness.Labels{"error_type": "failed"}).over(completed).within(0.1)
	stored, segments, entries := make(figures), make(figures), 0
	for _, s := range t.storage.GetShards() {
		stored["live"], stored["dead"] = stored["live"].plus(exactly(s.GetLiveBytes())), stored["dead"].plus(exactly(s.GetDeadBytes()))
		segments[fmt.Sprint("shard ", s.GetShard())] = exactly(s.GetSegments())
		entries += int(s.GetSegments())
	}
	return map[string]figures{
		"Segment writes":      t.rates("{{topic}}", "segment writes", nil),
		"Uploads":             t.rates("{{topic}}", "uploads", nil),
		"Upload success rate": {"uploads": exactly(1).minus(failed)},
		"PUT latency":         t.percentiles("attempts", put, excess),
		"Requests":            merged(t.rates("PUT", "requests", put), t.rates("GET", "requests", harness.Labels{"operation": http.MethodGet})),
		"Errors":              t.rates("{{error_type}}", "store errors", nil),
		"Stored bytes":        stored,
		"Segments":            segments,
		"Rewritten bytes":     {"{{reason}}, {{direction}}": {}, "slowed down for writes": {}},
		"Rewrite errors":      {"{{reason}}": {}},
		"Due work":            {"{{reason}}": {}},
		"Age of deleted data": {"oldest dead bytes": {}, "overdue deletion": {}},
		"Dirty ratio":         {"archive": exactly(1)},
		"Held topics":         {"topics": {}},
		"Entries in memory":   {"entries": exactly(entries), "page references": {}},
		"Segments in pages":   {"{{state}}": {}},
		"Size of the pages":   {"pages": {}},
		"Backup size":         {"last backup": exactly(t.storage.GetHistory().GetBackupBytes())},
		"Generations":         {"newest": exactly(1), "unswept": exactly(2)},
		"Audit progress":      {"audit": exactly(t.storage.GetHistory().GetAuditRatio())},
		"Scrubber progress":   {"{{node}}": {}},
		"Mirror throughput":   t.rates("{{mirror}}", "mirrored bytes", nil),
		"Mirror lag":          {"old": {0, 2}}, // It has caught up, and checks its source several times a second.
	}
}

func (t *truth) cache() map[string]figures {
	hits, misses := t.sum("hits", nil), t.sum("misses", nil)
	whole := *t.window
	whole.inner.from, whole.outer.from = t.started, time.Time{}
	reads := merged(whole.sums("hits", "hits", nil), whole.sums("misses", "misses", nil))
	gets := whole.sum("requests", harness.Labels{"operation": http.MethodGet})
	return map[string]figures{
		"Hit rate":            {"hit rate": exactly(1).minus(misses.over(hits.plus(misses)).within(0.05))},
		"Size":                t.reported("{{node}}", "cache_size_bytes"),
		"Hits and misses":     {"hits": t.perSecond(hits), "misses": t.perSecond(misses)},
		"Operations per hour": reads.within(0.1),
		"Utilization":         t.reported("used", "cache_size_bytes").times(1 / float64(len(t.load.cluster.Nodes)*cacheBytes)),
		"S3 GETs avoided":     figures{"avoided": reads["hits"].plus(reads["misses"]).minus(gets), "made": gets}.within(0.15),
		"Prefetching":         {"prefetched": {}, "wasted": {}},
		"Hedged requests":     {"hedged": {}, "won": {}},
	}
}

func (t *truth) raft() map[string]figures {
	// Every commit takes a round trip, and nearly all belong to a request of the load.
	slowest := 0.0
	for _, e := range t.events {
		if e.kind == "latency" || e.kind == "decisions" {
			slowest = max(slowest, e.value.high)
		}
	}
	commit := span{roundTrip.Seconds(), slowest}.within(percentileTolerance)
	return map[string]figures{
		"Disk latency": t.diskTime("{{node}}", "log_write_seconds"),
		"Raft: commit": {"p50": commit, "p95": commit, "p99": commit},
		"Raft: log writes": merged(
			t.diskTime("leader", "raft_leader_store_seconds"), t.diskTime("follower", "raft_follower_store_seconds")),
		"Raft: timeouts":                    t.reportedPerMinute("{{kind}}", "raft_timeouts_total"),
		"Raft: corrupt requests":            {"{{node}}": {}},
		"Raft: state changes":               t.reportedPerMinute("{{state}}", "raft_transitions_total"),
		"Raft: last contact with followers": {"p99": span{0.001, leaseTimeout.Seconds()}.within(percentileTolerance)},
		"Raft: metadata term":               t.reported("{{node}}", "metadata_term"),
		"Raft: metadata lag":                {"{{node}}": {}},
		"Raft: snapshots":                   {"p99": {0, t.diskTime("", "raft_snapshot_seconds")[""].high}},

		"Shards: leaders per node": t.perShard("{{node}}", func(uint32) span { return exactly(1) }, span.plus),
		"Shards: replica lag":      {"{{follower}} shard {{shard}}": {}},
		"Shards: upload backlog": t.perShard("shard {{shard}}", func(shard uint32) span {
			i := slices.IndexFunc(t.status.GetShards(), func(s *streamhousev1.ShardStatus) bool { return s.GetShard() == shard })
			return exactly(t.status.GetShards()[i].GetUploadBacklogBytes())
		}, span.plus),
		"Shards: local log": merged(t.reported("{{node}} shards", "shard_log_bytes"), t.reported("{{node}} metadata", "metadata_log_bytes")),
		"Shards: oldest local record": merged(
			t.highest("{{node}}", "shard_log_oldest_record_seconds").within(0.1), t.highest("limit", "log_retain_age_seconds")),
		"Shards: state machine utilization": {"{{node}}": {0, 0.5}},
	}
}

func (t *truth) internals() map[string]figures {
	nodes, topics := exactly(len(t.load.cluster.Nodes)), exactly(len(t.shardOf))
	maxFiles := t.highest("", "process_max_fds")[""]
	return map[string]figures{
		"Metadata leader":       {"leaders": exactly(1)},
		"Live nodes":            {"live": nodes, "registered": nodes},
		"Topics and partitions": {"topics": topics, "partitions": topics, "in the trash": {}},
		"Faults":                merged(t.reported("{{cause}}", "node_unfit"), t.reported("{{node}} recovering", "node_recovering")),
		"Busy nodes":            t.reported("{{node}} {{resource}}", "node_busy"),
		"CPU throttling":        t.reportedRates("{{node}}", "cpu_throttled_seconds_total"),
		"Uploads: rate":         merged(t.reportedRates("{{node}}", "upload_bytes_total"), figures{"limit": {}}),
		"Uploads: waiting": merged(
			t.reportedRates("{{reason}}", "upload_wait_seconds_total"), t.reported("yielding nodes", "background_yielding")),

		"Connections":                   t.reported("{{node}}", "connections_active"),
		"Denied and throttled requests": {"{{mode}} {{reason}}": {}, "{{quota}} quota": {}},
		"Certificates: time left":       t.highest("{{node}}", "certificate_expires_seconds").each(func(s span) span { return span{1, s.high + 5} }),
		"Certificates: missing hosts":   {"{{node}}": {}},
		"TLS: failed handshakes":        t.reportedPerMinute("{{node}} {{port}}", "tls_refused_total"),

		"Schemas: validated records":   merged(figures{"{{result}}": {}}, t.rates("valid", "records", harness.Labels{"topic": "orders"})),
		"Schemas: registrations":       {"{{result}}": {}},
		"Schemas: limits":              merged(figures{"versions": exactly(1e-5)}, t.highest("bytes", "schema_stored_bytes").times(1.0/(64<<20))),
		"Schemas: wait for the backup": {"oldest unsaved change": {}},

		"Mirrors: backlog":         {"old": {}},
		"Mirrors: copied records":  t.rates("{{mirror}}", "mirrored records", nil),
		"Mirrors: topics":          {"mirroring": exactly(1), "{{state}}": {}},
		"Mirrors: failures":        {"old: source": {}, "{{mirror}}: {{part}}": {}, "old: incomplete": {}},
		"Mirrors: copy errors":     t.reportedPerMinute("{{mirror}}", "mirror_copy_errors_total"),
		"Mirrors: memory":          t.reported("{{node}}", "mirror_memory_bytes"),
		"Mirrors: consumer groups": {"old: waiting": {}, "old: taken over": {}},
		"Mirrors: stray records":   {"old": {}},

		"Metadata: backup delay": {"{{node}}": {}},
		"Metadata: backups":      merged(t.reportedPerMinute("written", "metadata_checkpoints_total"), figures{"failed": {}}),
		"Controller: actions": merged(
			t.reportedPerMinute("{{action}}", "controller_actions_total"), t.reportedPerMinute("{{action}} failed", "controller_failures_total")),
		"Moves":                 {"{{cause}} {{result}}": {}},
		"Balancer: imbalance":   t.highest("imbalance", "balancer_imbalance_ratio"),
		"Controller: retention": {"trims": {}, "objects marked for deletion": {}, "objects deleted": {}},

		"Process: CPU": t.reportedRates("{{node}}", "process_cpu_seconds_total"),
		"Process: memory": merged(t.reported("{{node}} resident", "process_resident_memory_bytes").within(0.2),
			t.reported("{{node}} heap", "go_memstats_heap_alloc_bytes").each(func(s span) span { return span{s.low / 3, s.high * 3} })),
		"Process: open files":        t.reported("{{node}}", "process_open_fds").within(0.2).times(1 / maxFiles.high),
		"Process: uptime":            t.reported("{{node}}", "uptime_seconds").within(0.05),
		"Process: dropped log lines": {"{{node}}": {}},
		"Go: goroutines":             t.reported("{{node}}", "go_goroutines").within(0.2),
		"Go: garbage collection":     t.reportedRates("{{node}}", "go_gc_duration_seconds_sum"),
	}
}
