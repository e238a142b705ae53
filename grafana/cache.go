package grafana

func cache() Dashboard {
	const c console = "cache"
	hits, misses := "streamhouse_cache_hits_total"+nodeSelector, "streamhouse_cache_misses_total"+nodeSelector
	increase := func(selector, window string) string { return "sum(increase(" + selector + "[" + window + "]))" }
	return dashboard(string(c), "Cache",
		"Hit rate and size of the block cache, which serves reads from the object store.",
		[]Variable{nodeVariable()},
		c.panel(gauge, "hit-rate", style{steps: []Step{{Color: "red"}, threshold(0.5, "orange"), threshold(0.7, "green")}},
			query{"1 - " + rate("", misses) + " / clamp_min(" + rate("", hits) + " + " + rate("", misses) + ", 1e-9)", "hit rate"}),
		withWidth(18, c.panel(graph, "size", style{steps: activitySteps()},
			query{"sum by (node) (streamhouse_cache_size_bytes" + nodeSelector + ")", "{{node}}"})),
		c.panel(graph, "hits-and-misses", style{steps: activitySteps()},
			query{rate("", hits), "hits"}, query{rate("", misses), "misses"}),
		c.panel(graph, "operations-per-hour", style{steps: activitySteps()},
			query{increase(hits, "1h"), "hits"}, query{increase(misses, "1h"), "misses"}),
		c.panel(gauge, "utilization", style{steps: []Step{{Color: "blue"}, threshold(0.5, "green"), threshold(0.99, "yellow")}},
			query{"sum(streamhouse_cache_size_bytes" + nodeSelector + ") / clamp_min(sum(streamhouse_cache_capacity_bytes" + nodeSelector + "), 1)", "used"}),
		withWidth(18, c.panel(stat, "s3-gets-avoided", style{steps: []Step{{Color: "text"}, threshold(1, "blue")}},
			query{"clamp_min(" + increase(hits, "$__range") + " + " + increase(misses, "$__range") + " - " +
				increase(`streamhouse_s3_requests_total{operation="GET", node=~"$node"}`, "$__range") + ", 0)", "avoided"},
			query{increase(`streamhouse_s3_requests_total{operation="GET", node=~"$node"}`, "$__range"), "made"})),
		c.panel(graph, "prefetching", style{steps: activitySteps()},
			query{rate("", "streamhouse_cache_prefetch_bytes_total"+nodeSelector), "prefetched"},
			query{rate("", "streamhouse_cache_prefetch_wasted_bytes_total"+nodeSelector), "wasted"}),
		c.panel(graph, "hedged-requests", style{steps: activitySteps()},
			query{rate("", "streamhouse_cache_hedges_total"+nodeSelector), "hedged"},
			query{rate("", "streamhouse_cache_hedges_won_total"+nodeSelector), "won"}),
	)
}
