package charts

import (
	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

// labelSet is a set of the labels that form the name of a series.
type labelSet uint8

const (
	byTopic labelSet = 1 << iota
	byGroup
	byPartition
	byShard
)

// kind determines how a table samples and combines values.
type kind uint8

const (
	counter  kind = iota // increases are stored, and added up
	sumGauge             // values are added up
	maxGauge             // the highest value represents several series
)

// schema describes a table. The fields of a table share their keys, and are kept or folded together.
type schema struct {
	kind   kind
	labels labelSet
	// maxSeries limits the series that are told apart, and maxColumns the histories of those series. Together they
	// determine the memory limit, which TestMemoryLimit checks. A table without labels has few series and keeps them all.
	maxSeries, maxColumns int
	// detailed means that a name can have several series, which differ in Key.Detail.
	detailed bool
	// selected means that only the topics selected by --metrics-topics have their own series.
	selected bool
	// queues means that the groups are queues. Unlike a consumer group, a queue is reported in parts by several nodes.
	queues bool

	width int // number of values in a series; set by addField
}

// Field is a metric that is sampled.
type Field struct {
	// id identifies the field in requests between nodes, and must not change.
	id     string
	schema *schema
	// metric is the name of the Prometheus metric that the field is read from. It is empty if a sampling.Source reports the field.
	metric string
	// details lists the labels that form Key.Detail.
	details []string
	// operation restricts the field to the series with this value of the operation label.
	operation string
	// scale holds the buckets of a histogram.
	scale *histogram.Scale
	// remainder names a metric that holds the sum of the series that metric omits.
	remainder string
	// incomplete names a metric that has a series while metric lacks a part of the value with that key. The value is then
	// unknown.
	incomplete string
	// voids is set only on the stand-in for such a metric, whose series discard the values of their keys.
	voids bool

	offset, width int // position among the values of a series; set by addField
}

// The catalog of fields. It is read-only after package initialization.
var (
	fieldsByID     = make(map[string]*Field)
	fieldsByMetric = make(map[string][]*Field)
)

func addField(s *schema, f Field) *Field {
	f.schema, f.offset, f.width = s, s.width, 1
	if f.scale != nil {
		f.width = f.scale.Len()
	}
	s.width += f.width
	fieldsByID[f.id] = &f
	for _, metric := range []string{f.metric, f.remainder} {
		if metric != "" {
			fieldsByMetric[metric] = append(fieldsByMetric[metric], &f)
		}
	}
	if f.incomplete != "" {
		fieldsByMetric[f.incomplete] = append(fieldsByMetric[f.incomplete], &Field{schema: s, voids: true})
	}
	return &f
}

const withoutCommit = "streamhouse_consumer_partitions_without_commit"

// metricField declares a field that is read from a Prometheus metric.
func metricField(s *schema, metric string, details ...string) *Field {
	return addField(s, Field{id: metric, metric: "streamhouse_" + metric, details: details})
}

var (
	produced = &schema{labels: byTopic, maxSeries: 6000, maxColumns: 400, selected: true}
	batches  = &schema{labels: byTopic, maxSeries: 5000, maxColumns: 600, selected: true}
	segments = &schema{labels: byTopic, maxSeries: 5000, maxColumns: 100, selected: true}
)

// The fields that a sampling.Source reports.
var (
	producedRecords = addField(produced, Field{id: string(sampling.ProducedRecords)})
	producedBytes   = addField(produced, Field{id: string(sampling.ProducedBytes)})
	producerLatency = addField(batches, Field{id: string(sampling.ProducerLatency), scale: histogram.Seconds})
	batchSizes      = addField(batches, Field{id: string(sampling.BatchSizes), scale: histogram.Counts})
	segmentWrites   = addField(segments, Field{id: string(sampling.SegmentWrites)})
	segmentFlushes  = addField(segments, Field{id: string(sampling.SegmentFlushes)})
	producerErrors  = addField(&schema{labels: byTopic, maxSeries: 500, maxColumns: 30, detailed: true, selected: true}, Field{id: string(sampling.ProducerErrors)})
	consumerErrors  = addField(&schema{labels: byTopic | byGroup, maxSeries: 500, maxColumns: 30, detailed: true, selected: true}, Field{id: string(sampling.ConsumerErrors)})
)

// The fields that are read from Prometheus collectors.
var (
	servedRecords    = metricField(&schema{labels: byTopic | byGroup, maxSeries: 7500, maxColumns: 200, selected: true}, "consumer_records_total")
	committedRecords = metricField(&schema{labels: byTopic | byGroup, maxSeries: 3000, maxColumns: 100}, "consumer_committed_records_total")
	rebalances       = metricField(&schema{labels: byGroup, maxSeries: 1500, maxColumns: 30}, "consumer_rebalances_total")
	partitionLag     = metricField(&schema{kind: maxGauge, labels: byTopic | byGroup | byPartition, maxSeries: 3000, maxColumns: 100}, "consumer_lag")
	groupLag         = addField(&schema{kind: sumGauge, labels: byTopic | byGroup, maxSeries: 3000, maxColumns: 100},
		Field{
			id: "consumer_group_lag", metric: "streamhouse_consumer_lag", remainder: "streamhouse_consumer_lag_omitted_records",
			incomplete: withoutCommit,
		})
	lagSeconds = addField(&schema{kind: maxGauge, labels: byTopic | byGroup, maxSeries: 3000, maxColumns: 100},
		Field{id: "consumer_lag_seconds", metric: "streamhouse_consumer_lag_seconds", incomplete: withoutCommit})

	leaderlessResponses = metricField(&schema{}, "kafka_leaderless_responses_total")

	storeRequests = metricField(&schema{}, "s3_requests_total", "operation")
	storeErrors   = metricField(&schema{}, "s3_errors_total", "error_type")
	putErrors     = addField(&schema{}, Field{id: "s3_put_errors", metric: "streamhouse_s3_errors_total", details: []string{"error_type"}, operation: "PUT"})
	putLatency    = addField(&schema{}, Field{
		id: "s3_put_latency_buckets", metric: "streamhouse_s3_latency_seconds" + histogram.NativeSuffix, operation: "PUT", scale: histogram.Seconds,
	})
	objectBytes     = metricField(&schema{kind: sumGauge}, "object_bytes", "state")
	shardSegments   = metricField(&schema{kind: maxGauge, labels: byShard, maxSeries: 200, maxColumns: 16}, "metadata_segments")
	mergeBytes      = metricField(&schema{}, "merge_bytes_total", "reason", "direction")
	mergeSlowed     = metricField(&schema{}, "merge_slowed_bytes_total")
	mergeErrors     = metricField(&schema{}, "merge_errors_total", "reason")
	mergeDue        = metricField(&schema{kind: maxGauge}, "merge_due_seconds", "reason")
	deadOldest      = metricField(&schema{kind: maxGauge}, "dead_oldest_seconds")
	deletionOverdue = metricField(&schema{kind: maxGauge}, "janitor_deletion_overdue_seconds")
	dirtyRatio      = metricField(&schema{kind: maxGauge, labels: byTopic, maxSeries: 500, maxColumns: 20, selected: true}, "compaction_dirty_ratio")
	heldTopics      = metricField(&schema{kind: maxGauge}, "compaction_held_topics")

	cacheHits      = metricField(&schema{}, "cache_hits_total")
	cacheMisses    = metricField(&schema{}, "cache_misses_total")
	cacheSize      = metricField(&schema{kind: sumGauge}, "cache_size_bytes")
	cacheCapacity  = metricField(&schema{kind: sumGauge}, "cache_capacity_bytes")
	prefetched     = metricField(&schema{}, "cache_prefetch_bytes_total")
	prefetchWasted = metricField(&schema{}, "cache_prefetch_wasted_bytes_total")
	hedges         = metricField(&schema{}, "cache_hedges_total")
	hedgesWon      = metricField(&schema{}, "cache_hedges_won_total")
)

// The fields of a long history. Every node derives most of them from its metadata.
var (
	historyEntries     = metricField(&schema{kind: maxGauge}, "history_entries")
	pageReferences     = metricField(&schema{kind: maxGauge}, "history_page_references")
	pagedSegments      = metricField(&schema{kind: maxGauge}, "history_segments", "state")
	pageBytes          = metricField(&schema{kind: maxGauge}, "history_page_bytes")
	backupBytes        = metricField(&schema{kind: maxGauge}, "metadata_checkpoint_bytes")
	newestGeneration   = metricField(&schema{kind: maxGauge}, "history_newest_generation")
	unsweptGenerations = metricField(&schema{kind: maxGauge}, "history_unswept_generations")
	auditProgress      = metricField(&schema{kind: maxGauge}, "history_audit_progress_ratio")
	scrubProgress      = metricField(&schema{kind: maxGauge}, "scrub_sealed_progress_ratio")
)

// oldestOpenTransaction is reported by a sampling.Source, which may omit the topics without an open transaction.
var oldestOpenTransaction = addField(&schema{kind: maxGauge, labels: byTopic, maxSeries: 200, maxColumns: 20, selected: true},
	Field{id: string(sampling.OldestOpenTransaction)})

// The other fields of transactions are read from Prometheus collectors.
var (
	transactionOutcomes = metricField(&schema{}, "transactions_total", "outcome")
	commitLatency       = addField(&schema{}, Field{
		id: "transaction_commit_buckets", metric: "streamhouse_transaction_commit_seconds" + histogram.NativeSuffix, scale: histogram.Seconds,
	})
	openTransactions    = metricField(&schema{kind: sumGauge}, "transactions_open")
	undeliveredMarkers  = metricField(&schema{kind: maxGauge}, "transaction_undelivered_seconds")
	overdueTransactions = metricField(&schema{kind: maxGauge}, "transaction_overdue_seconds")
	transactionLimits   = metricField(&schema{kind: maxGauge}, "transaction_limit_usage_ratio", "limit")
)

// The fields of queues.
var (
	queueLag = addField(&schema{kind: sumGauge, labels: byGroup, queues: true, maxSeries: 200, maxColumns: 20},
		Field{id: "queue_lag", metric: "streamhouse_queue_records"})
	queueRecords  = metricField(&schema{kind: sumGauge, labels: byGroup, queues: true, maxSeries: 1000, maxColumns: 50, detailed: true}, "queue_records", "state")
	queueWait     = metricField(&schema{kind: maxGauge, labels: byGroup, queues: true, maxSeries: 200, maxColumns: 20}, "queue_oldest_due_age_seconds")
	queueOutcomes = metricField(&schema{labels: byGroup, queues: true, maxSeries: 800, maxColumns: 50, detailed: true}, "queue_outcomes_total", "outcome")
	deadLetters   = metricField(&schema{labels: byGroup, queues: true, maxSeries: 200, maxColumns: 20}, "queue_dead_letters_total")
	queueDropped  = metricField(deadLetters.schema, "queue_dropped_records_total")
)

// A cluster has few mirrors, so their names can be details.
var (
	mirrorBytes = metricField(&schema{}, "mirror_copied_bytes_total", "mirror")
	mirrorLag   = metricField(&schema{kind: maxGauge}, "mirror_lag_seconds", "mirror")
)

var (
	ledPartitions = addField(&schema{kind: sumGauge}, Field{id: "led_partitions"})
	ledShards     = addField(&schema{kind: sumGauge}, Field{id: "led_shards"})
	allShards     = addField(&schema{kind: maxGauge}, Field{id: "shards"})
)

// The increase of a counter in the preceding hour is sampled as a gauge. Computing it for the oldest point of a chart
// would otherwise take two hours of samples.
var (
	hourlyHits   = addField(&schema{kind: sumGauge}, Field{id: "cache_hits_hourly"})
	hourlyMisses = addField(hourlyHits.schema, Field{id: "cache_misses_hourly"})
)
