package grafana

import "slices"

// releasedPanels lists the titles of each dashboard's panels in the order of their ids, which start at 1. Saved links and
// embedded panels contain these ids. A title must therefore keep its position, even if its panel is removed.
var releasedPanels = map[string][]string{
	"overview": {
		"Producer throughput", "Consumer throughput", "Consumer lag", "Producer latency", "Partition leaders per node",
		"Error rates", "Average batch size",
	},
	"producer": {
		"Throughput by topic", "Bytes by topic", "Latency percentiles", "Batch sizes", "Error rates", "Transactions",
		"Commit latency", "Open transactions", "Delayed transactions", "Transaction limits",
	},
	"consumer": {
		"Throughput by topic and group", "Lag by partition", "Lag in seconds", "Max lag", "Rebalances", "Error rates",
		"Oldest open transaction", "Queue lag", "Queue records", "Queue wait", "Queue outcomes", "Dead letters",
	},
	"storage": {
		"Segment writes", "Uploads", "Upload success rate", "PUT latency", "Requests", "Errors", "Stored bytes",
		"Segments", "Rewritten bytes", "Rewrite errors", "Due work", "Age of deleted data", "Dirty ratio",
		"Held topics", "Mirror throughput", "Mirror lag",
	},
	"cache": {
		"Hit rate", "Size", "Hits and misses", "Operations per hour", "Utilization", "S3 GETs avoided", "Prefetching",
		"Hedged requests",
	},
	"internals": {
		"Metadata leader", "Shards without a leader", "Live nodes", "Topics and partitions", "Raft: commit",
		"Raft: log writes", "Raft: timeouts", "Raft: corrupt requests", "Raft: state changes",
		"Raft: last contact with followers", "Raft: metadata term", "Raft: metadata lag", "Raft: snapshots",
		"Shards: leaders per node", "Shards: replica lag", "Shards: upload backlog", "Shards: local log",
		"Shards: oldest local record", "Shards: state machine utilization", "Connections",
		"Denied and throttled requests", "Certificates: time left", "Certificates: missing hosts",
		"TLS: failed handshakes", "Schemas: validated records", "Schemas: registrations", "Schemas: limits",
		"Schemas: wait for the backup", "Mirrors: backlog", "Mirrors: copied records", "Mirrors: topics",
		"Mirrors: failures", "Mirrors: copy errors", "Mirrors: memory", "Mirrors: consumer groups",
		"Mirrors: stray records", "Metadata: backup delay", "Metadata: backups", "Controller: actions", "Moves",
		"Balancer: imbalance", "Controller: retention", "Process: CPU", "Process: memory", "Process: open files",
		"Process: uptime", "Go: goroutines", "Go: garbage collection",
	},
}

// numberPanels gives the released panels their ids, and the others the ids from next on. It returns the next unused id.
func numberPanels(panels []Panel, released []string, next int) int {
	for i := range panels {
		p := &panels[i]
		if p.ID = slices.Index(released, p.Title) + 1; p.ID == 0 {
			p.ID, next = next, next+1
		}
		next = numberPanels(p.Panels, released, next)
	}
	return next
}
