package charts

import "strings"

// Unit is the unit of a panel's values.
type Unit string

// The units.
const (
	Count            Unit = "count"
	RecordsPerSecond Unit = "records_per_second"
	BytesPerSecond   Unit = "bytes_per_second"
	PerSecond        Unit = "per_second"
	PerMinute        Unit = "per_minute"
	Bytes            Unit = "bytes"
	Seconds          Unit = "seconds"
	Ratio            Unit = "ratio"
)

// Panel is a graph or a number.
type Panel struct {
	// ID is the title in lower case, with hyphens.
	ID, Title, Description string
	Unit                   Unit
	// Graph is false if only the last value of each series is of interest.
	Graph bool
	// EmptyText explains a panel without values.
	EmptyText string
	// Filtered means that the request's topic or group restricts at least one series.
	Filtered bool
	// Incomplete means that some points are unknown, because the nodes have not kept the samples of that topic or group.
	Incomplete bool
	Series     []Series
}

// Series is a line of a panel. A value is NaN if it is unknown.
type Series struct {
	Name   string
	Values []float32
}

// panel defines a Panel.
type panel struct {
	Panel

	queries []*query
}

func graph(title string, unit Unit, emptyText, description string, queries ...*query) panel {
	id := strings.ReplaceAll(strings.ToLower(title), " ", "-")
	return panel{Panel{ID: id, Title: title, Description: description, Unit: unit, Graph: true, EmptyText: emptyText}, queries}
}

func value(title string, unit Unit, emptyText, description string, queries ...*query) panel {
	p := graph(title, unit, emptyText, description, queries...)
	p.Graph = false
	return p
}

const (
	noSamples = "No samples yet"
	noLeaders = "No samples yet, or a leader is missing"
	noWrites  = "No records were written in this period"
	noUploads = "Nothing was uploaded in this period"
	noErrors  = "No errors in this period"
	noOffsets = "No group has committed offsets, or a leader is missing"
	noQueues  = "There is no queue, or a leader is missing"
	noLeader  = "No leader has reported its objects in this period"
)

// Dashboards returns the names of the dashboards.
func Dashboards() []string { return []string{"overview", "producer", "consumer", "storage", "cache"} }

// Definition returns a panel of a dashboard, without series.
func Definition(dashboard, id string) (Panel, bool) {
	for _, p := range dashboards[dashboard] {
		if p.ID == id {
			return p.Panel, true
		}
	}
	return Panel{}, false
}

// dashboards defines the panels of the console, and of the Grafana dashboards of the same names. The grafana module adds
// the PromQL, the thresholds and the layout, and its tests compare the values of both.
var dashboards = map[string][]panel{
	"overview": {
		graph("Producer throughput", RecordsPerSecond, noSamples,
			"Records committed per second. A drop to 0 while producers are running means that writes are not being committed.",
			total("records", producedRecords)),
		graph("Consumer throughput", RecordsPerSecond, noSamples,
			"Records served to consumers per second. It exceeds the producer throughput when several groups read a topic or a group is catching up. For a Kafka group, it is how fast the committed offsets advance, which includes resets.",
			totalThroughput("records")),
		graph("Consumer lag", Count, noOffsets,
			"Records that each group has not yet consumed, summed over the partitions of a topic. Growing lag means that the group is slower than the producers, or is down.",
			ifAllShardsLed(byName(groupLag))),
		graph("Producer latency", Seconds, noLeaders,
			"Time from the arrival of a request at the leader to its acknowledgement. It is 0 when there are no writes.",
			zeroIfAllShardsLed(quantiles(producerLatency))),
		graph("Partition leaders per node", Count, noSamples,
			"Number of partitions that each node leads, in all topics. A large difference between nodes means that the load is uneven. A drained, cordoned or unfit node normally leads none.",
			byNode(ledPartitions)),
		graph("Error rates", PerSecond, noSamples,
			"Failed produce, consume and object store requests per second. Retried object store requests and requests that a client canceled are excluded. Kafka metadata counts responses with a partition that has no leader, to which Kafka clients send nothing. The other dashboards show the error types.",
			failures("produce", producerErrors), failures("consume", consumerErrors), detail("object store", storeErrors, "failed"),
			total("Kafka metadata", leaderlessResponses)),
		graph("Average batch size", Count, noSamples,
			"Records per committed batch, or 0 when there are no writes. Small batches reduce throughput; increase the producers' linger time to make them larger.",
			ratio("records per batch", producedRecords, batchSizes)),
	},
	"producer": {
		graph("Throughput by topic", RecordsPerSecond, noWrites,
			"Records committed per second. If a topic drops to 0 while its producers are running, it has no leader or is rejecting their writes.",
			byName(producedRecords)),
		graph("Bytes by topic", BytesPerSecond, noWrites,
			"Bytes of keys, values and headers committed per second, before compression and replication.",
			byName(producedBytes)),
		graph("Latency percentiles", Seconds, noLeaders,
			"Time from the arrival of a request at the leader to its acknowledgement, or 0 when there are no writes. It includes the fsync on a majority of the replicas, and the upload for acks=durable.",
			zeroIfAllShardsLed(quantiles(producerLatency))),
		graph("Batch sizes", Count, noSamples,
			"Records per committed batch, or 0 when there are no writes. Small batches reduce throughput; increase the producers' linger time to make them larger.",
			quantiles(batchSizes), ratio("average", producedRecords, batchSizes)),
		graph("Error rates", PerSecond, noErrors,
			"Rejected and failed produce requests per second, by error type. throttled means that producers must slow down, unavailable that there is no leader, outcome_unknown that the write may have succeeded, and not_found that the topic does not exist.",
			byDetail(producerErrors)),
		graph("Transactions", PerSecond, "No transaction ended in this period",
			"Transactions that ended per second, by outcome. aborted means that the producer aborted the transaction, and fenced that a new instance of the producer did. A steady rate of timed_out means that producers crash or stall.",
			byDetail(transactionOutcomes)),
		graph("Commit latency", Seconds, noLeaders,
			"Time that the coordinator takes to replicate the decision to commit, or 0 when there are no commits. The producer does not wait for the markers.",
			zeroIfAllShardsLed(quantiles(commitLatency))),
		graph("Open transactions", Count, noLeaders,
			"Transactions of Kafka clients that are neither committed nor aborted. A number that only grows means that producers abandon their transactions.",
			ifAllShardsLed(total("transactions", openTransactions))),
		graph("Delayed transactions", Seconds, noLeaders,
			"Age of the oldest decision whose markers are undelivered, and the longest time that a transaction is open beyond its timeout or without a response from its coordinator. Both are normally close to 0.",
			zeroIfAllShardsLed(total("undelivered markers", undeliveredMarkers)), zeroIfAllShardsLed(total("overdue", overdueTransactions))),
		graph("Transaction limits", Ratio, noLeaders,
			"The highest usage of each limit on transactions in any shard. At 100%, the shard rejects new transactional ids or new transactional writes.",
			ifAllShardsLed(byDetail(transactionLimits))),
	},
	"consumer": {
		graph("Throughput by topic and group", RecordsPerSecond, "No records were read in this period",
			"Records read per second. Kafka fetch requests do not name a group, so a Kafka group shows how fast its committed offsets advance. A series without a group shows the remaining reads of a topic.",
			throughputByGroup()),
		graph("Lag by partition", Count, noOffsets,
			"Offsets that the group has yet to read, even while all consumers are down. Compaction and transactions leave offsets without records. Growing lag on one partition indicates a stuck consumer or a hot key, and on all partitions too few consumers. (other) is the highest of the remaining partitions.",
			byName(partitionLag)),
		graph("Lag in seconds", Seconds, noOffsets,
			"Age of the oldest record that each group has not yet consumed, even while all consumers are down. (other) is the highest of the remaining groups.",
			zeroIfAllShardsLed(byName(lagSeconds))),
		value("Max lag", Count, noOffsets,
			"The highest lag of any group on any partition, in records. It omits the partitions in which a group has no commit.",
			ifAllShardsLed(total("records", partitionLag))),
		graph("Rebalances", PerMinute, "No rebalances in this period",
			"Completed rebalances per minute. A few occur whenever a consumer starts or stops. A steady rate means that members are losing their sessions.",
			perMinute(byName(rebalances))),
		graph("Error rates", PerSecond, noErrors,
			"Failed consume and commit requests per second, by error type. out_of_range usually means that retention has deleted the requested records. membership means that a member has lost its partitions. data_loss always needs investigation.",
			byDetail(consumerErrors)),
		graph("Oldest open transaction", Seconds, "No transaction was open in this period",
			"Age of the oldest record that awaits the outcome of its transaction. Consumers that read committed records stop there. streamhouse topic describe names the transaction.",
			zeroIfAllShardsLed(byName(oldestOpenTransaction))),
		graph("Queue lag", Count, noQueues,
			"Records that each queue has not yet settled, in any state. It is reported even while all workers are down.",
			ifAllShardsLed(byName(queueLag))),
		graph("Queue records", Count, noQueues,
			"Unsettled records by state. ready records wait for a worker, locked ones for their outcome, delayed ones for their due time or a backoff, blocked ones for an earlier record with their key, an open transaction or capacity in a full partition, and dead ones for their dead letter to be stored.",
			ifAllShardsLed(byDetail(queueRecords))),
		graph("Queue wait", Seconds, noQueues,
			"How long the oldest ready record of each queue has been due. If it keeps growing, the workers are too few or are down.",
			zeroIfAllShardsLed(byName(queueWait))),
		graph("Queue outcomes", PerSecond, "No delivery ended in this period",
			"Deliveries that ended per second, by outcome. expired means that a worker crashed, or took longer than the lock duration without renewing the lock.",
			byDetail(queueOutcomes)),
		graph("Dead letters", PerMinute, noSamples,
			"Records per minute that left a queue without being accepted. Those with a stored dead letter can be redriven. Dropped records failed in a queue without a dead-letter topic, were deleted by retention or compaction, or were skipped by a reset.",
			perMinute(total("stored", deadLetters)), perMinute(total("dropped", queueDropped))),
	},
	"storage": {
		graph("Segment writes", PerSecond, noUploads,
			"Object segments per second whose upload has started.",
			byName(segmentWrites)),
		graph("Uploads", PerSecond, noUploads,
			"Object segments per second that were uploaded and added to the manifest. If this stays below the segment writes, uploads are failing.",
			byName(segmentFlushes)),
		value("Upload success rate", Ratio, noSamples,
			"Fraction of completed PUT operations that succeeded, with or without retries. It is 100% when there are no uploads. A failed upload is started again later.",
			formula("uploads", func(in []*result) []float32 {
				return apply(in[0].withDetail("failed"), apply(in[1].total(), in[0].withDetail("retry"), minus), successRatio)
			}, putErrors, putLatency)),
		graph("PUT latency", Seconds, noSamples,
			"Duration of each upload attempt, including failed attempts. It is 0 when there are no uploads.",
			quantiles(putLatency)),
		graph("Requests", PerSecond, noSamples,
			"Object store requests per second, including retries. PUT requests are uploads, and GET requests read records that are not cached. Providers charge for both.",
			detail("GET", storeRequests, "GET"), detail("PUT", storeRequests, "PUT")),
		graph("Errors", PerSecond, noErrors,
			"Failed object store requests per second. retry counts attempts that are retried, and failed counts operations that failed without a further retry.",
			byDetail(storeErrors)),
		graph("Stored bytes", Bytes, noLeader,
			"Size of the objects that hold live records. Dead bytes were deleted or copied, and await a purge. Objects that only await their deletion are not included.",
			ifAllShardsLed(byDetail(objectBytes))),
		graph("Segments", Count, noLeader,
			"Object segments in the manifest of each shard, including the sealed ones. (other) is the highest of the remaining shards.",
			byName(shardSegments)),
		graph("Rewritten bytes", BytesPerSecond, "Nothing was rewritten in this period",
			"Bytes per second that merges, purges and compaction read and write. --merge-bytes-per-second limits their sum on each node. Merges slow down while writes wait for a CPU.",
			byDetail(mergeBytes), total("slowed down for writes", mergeSlowed)),
		graph("Rewrite errors", PerMinute, noErrors,
			"Failed merges, purges and compaction passes per minute. The work is retried, and streamhouse cluster storage shows the last error.",
			perMinute(byDetail(mergeErrors))),
		graph("Due work", Seconds, noLeader,
			"How long the oldest pending merge, purge or compaction has been due. deadline is the time by which dead bytes have exceeded --purge-within.",
			zeroIfAllShardsLed(byDetail(mergeDue))),
		graph("Age of deleted data", Seconds, noSamples,
			"Age of the oldest dead bytes, which is normally below --purge-within, and how long the deletion of an unused object is overdue, which is normally 0.",
			zeroIfAllShardsLed(total("oldest dead bytes", deadOldest)), total("overdue deletion", deletionOverdue)),
		graph("Dirty ratio", Ratio, "No leader has reported a compacted topic",
			"The highest share of uncompacted bytes among the partitions of each compacted topic. A pass starts above min.cleanable.dirty.ratio. Held topics and those that --metrics-topics excludes are not shown.",
			ifAllShardsLed(byName(dirtyRatio))),
		value("Held topics", Count, noSamples,
			"Topics that are not compacted since an upgrade, until you run streamhouse topic alter with --enable-compaction.",
			total("topics", heldTopics)),
		graph("Entries in memory", Count, noSamples,
			"Entries of the manifest that every node holds in memory, at about 480 bytes each, and the page references among them. A year of history normally has fewer than 400,000.",
			total("entries", historyEntries), total("page references", pageReferences)),
		graph("Segments in pages", Count, noSamples,
			"Segments whose entries have moved from memory into pages. The sealed ones are retained. The queued ones were deleted, and wait in the release queue.",
			byDetail(pagedSegments)),
		graph("Size of the pages", Bytes, noSamples,
			"Size of the pages that the manifest refers to. The bucket holds two copies of each.",
			total("pages", pageBytes)),
		graph("Backup size", Bytes, "No metadata leader has reported a backup",
			"Size of the last metadata backup. It grows with the entries in memory.",
			total("last backup", backupBytes)),
		graph("Generations", Count, noSamples,
			"The generation of new objects, and the number of generations that are not swept, which is normally 2 or 3. Only the segments of swept generations are sealed. Both are 0 below feature level 19.",
			total("newest", newestGeneration), total("unswept", unsweptGenerations)),
		graph("Audit progress", Ratio, noSamples,
			"Share of the swept generations in which the audit's current pass has looked for missing objects. It is 100% between two passes, and 0% before the first.",
			total("audit", auditProgress)),
		graph("Scrubber progress", Ratio, noSamples,
			"Share of the sealed segments of each node's partitions that its scrubber has read in the current pass. It is 0% if the scrubber is disabled.",
			byNode(scrubProgress)),
		graph("Mirror throughput", BytesPerSecond, "No mirror copied records in this period",
			"Bytes per second that each mirror copies from its source to the bucket. They are not part of the producer throughput.",
			byDetail(mirrorBytes)),
		graph("Mirror lag", Seconds, "There is no mirror, or its source or a leader is missing",
			"How far the slowest topic of each mirror is behind its source. It is normally a few seconds at most, and keeps growing while a topic is paused or stopped, or the source is unreachable.",
			byDetail(mirrorLag)),
	},
	"cache": {
		value("Hit rate", Ratio, noSamples,
			"Fraction of reads that did not have to wait for the object store. It is 100% when there are no reads.",
			formula("hit rate", func(in []*result) []float32 {
				return apply(in[1].total(), apply(in[0].total(), in[1].total(), plus), successRatio)
			}, cacheHits, cacheMisses)),
		graph("Size", Bytes, noSamples,
			"Memory used by blocks that are cached or in flight on each node. It grows to --cache-bytes, and blocks expire within an hour.",
			byNode(cacheSize)),
		graph("Hits and misses", PerSecond, noSamples,
			"Reads of indexes and batches per second. A read is a hit if its blocks were cached or prefetched in time.",
			total("hits", cacheHits), total("misses", cacheMisses)),
		graph("Operations per hour", Count, noSamples,
			"Reads in the preceding hour.",
			total("hits", hourlyHits), total("misses", hourlyMisses)),
		value("Utilization", Ratio, noSamples,
			"Cached bytes as a fraction of --cache-bytes. A full cache is normal, but a full cache with a low hit rate is too small.",
			ratio("used", cacheSize, cacheCapacity)),
		value("S3 GETs avoided", Count, noSamples,
			"GET requests that the cache saved in the selected time range, computed as reads minus GET requests. Requests for merging, scrubbing, restoring a replica or following a mirrored topic reduce the result.",
			cumulative(formula("avoided", func(in []*result) []float32 {
				return apply(apply(in[0].total(), in[1].total(), plus), in[2].withDetail("GET"), minus)
			}, cacheHits, cacheMisses, storeRequests)),
			cumulative(detail("made", storeRequests, "GET"))),
		graph("Prefetching", BytesPerSecond, noSamples,
			"Bytes per second that were fetched ahead of their readers, and those among them that were evicted unread. Waste comes from consumers that stop or seek, or from a cache that is too small.",
			total("prefetched", prefetched), total("wasted", prefetchWasted)),
		graph("Hedged requests", PerSecond, noSamples,
			"GET requests per second that were sent a second time because they were late, and those in which the second attempt finished first.",
			total("hedged", hedges), total("won", hedgesWon)),
	},
}
