package grafana

func cache() Dashboard {
	hits, misses := "streamhouse_cache_hits_total"+nodeSelector, "streamhouse_cache_misses_total"+nodeSelector
	increase := func(selector, window string) string { return "sum(increase(" + selector + "[" + window + "]))" }
	return dashboard("cache", "Cache",
		"Hit rate and size of the block cache, which serves reads from the object store.",
		[]Variable{nodeVariable()},
		gauge("Hit rate", "Fraction of reads that did not have to wait for the object store. It is 100% when there are no reads.",
			style{unit: ratio, steps: []Step{{Color: "red"}, threshold(0.5, "orange"), threshold(0.7, "green")}},
			query{"1 - " + rate("", misses) + " / clamp_min(" + rate("", hits) + " + " + rate("", misses) + ", 1e-9)", "hit rate"}),
		withWidth(18, graph("Size", "Memory used by blocks that are cached or in flight on each node. It grows to --cache-bytes, and blocks expire within an hour.",
			style{unit: bytesUnit, steps: activitySteps()},
			query{"sum by (node) (streamhouse_cache_size_bytes" + nodeSelector + ")", "{{node}}"})),
		graph("Hits and misses", "Reads of indexes and batches per second. A read is a hit if its blocks were cached or prefetched in time.",
			style{unit: opsPerSecond, steps: activitySteps()},
			query{rate("", hits), "hits"}, query{rate("", misses), "misses"}),
		graph("Operations per hour", "Reads in the preceding hour.",
			style{unit: count, steps: activitySteps()},
			query{increase(hits, "1h"), "hits"}, query{increase(misses, "1h"), "misses"}),
		gauge("Utilization", "Cached bytes as a fraction of --cache-bytes. A full cache is normal, but a full cache with a low hit rate is too small.",
			style{unit: ratio, steps: []Step{{Color: "blue"}, threshold(0.5, "green"), threshold(0.99, "yellow")}},
			query{"sum(streamhouse_cache_size_bytes" + nodeSelector + ") / clamp_min(sum(streamhouse_cache_capacity_bytes" + nodeSelector + "), 1)", "used"}),
		withWidth(18, stat("S3 GETs avoided", "GET requests that the cache saved in the selected time range, computed as reads minus GET requests. Requests for merging, scrubbing or restoring a replica reduce the result.",
			style{unit: count, steps: []Step{{Color: "text"}, threshold(1, "blue")}},
			query{"clamp_min(" + increase(hits, "$__range") + " + " + increase(misses, "$__range") + " - " +
				increase(`streamhouse_s3_requests_total{operation="GET", node=~"$node"}`, "$__range") + ", 0)", "avoided"},
			query{increase(`streamhouse_s3_requests_total{operation="GET", node=~"$node"}`, "$__range"), "made"})),
		graph("Prefetching", "Bytes per second that were fetched ahead of their readers, and those among them that were evicted unread. Waste comes from consumers that stop or seek, or from a cache that is too small.",
			style{unit: bytesPerSecond, steps: activitySteps()},
			query{rate("", "streamhouse_cache_prefetch_bytes_total"+nodeSelector), "prefetched"},
			query{rate("", "streamhouse_cache_prefetch_wasted_bytes_total"+nodeSelector), "wasted"}),
		graph("Hedged requests", "GET requests per second that were sent a second time because they were late, and those in which the second attempt finished first.",
			style{unit: opsPerSecond, steps: activitySteps()},
			query{rate("", "streamhouse_cache_hedges_total"+nodeSelector), "hedged"},
			query{rate("", "streamhouse_cache_hedges_won_total"+nodeSelector), "won"}),
	)
}
