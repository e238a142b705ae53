package grafana

import (
	"strconv"
)

// The panels in this file ignore the variables, so that no selection can hide a fault.

// targets has a series for each node that Prometheus tries to scrape.
const targets = `max by (node) (up{job="streamhouse"})`

// replicatingNodes counts the ready nodes that have no fault that keeps them from acknowledging entries.
const replicatingNodes = `sum(streamhouse_ready
unless on (node) streamhouse_node_unfit{cause=~"disk_stalled|starved|network|commits_stalled"} == 1
or 0 * streamhouse_ready)`

// healthPanels returns the first line of every dashboard. It also explains the gaps in the graphs below it.
func healthPanels() []Panel {
	return []Panel{
		withWidth(8, states("Nodes", "Whether Prometheus can scrape each node, and whether the node is ready. A node that is starting, is draining or knows no metadata leader is not ready. (no target) stands for members of the cluster that Prometheus does not know.",
			query{firstOf(
				"1 + max by (node) (streamhouse_ready)",
				targets,
				`label_replace(0 * (max(streamhouse_nodes_registered) > count(`+targets+`)), "node", "(no target)", "", "")`,
			), "{{node}}"},
			MappingResult{"Down", "red"}, MappingResult{"Not ready", "orange"}, MappingResult{"Ready", "green"})),
		withWidth(4, states("Quorum", "Whether the metadata group has a leader. Reduced means that it has one, but that a node is not ready, is starved, or has a stalled disk, stalled commits or a network fault.",
			query{"sgn(max(streamhouse_metadata_leader) + max(streamhouse_ready)) * (1 + (" + replicatingNodes + " >= bool max(streamhouse_nodes_registered)))", "metadata group"},
			MappingResult{"Lost", "red"}, MappingResult{"Reduced", "orange"}, MappingResult{"Full", "green"})),
		withWidth(4, tiles("Shards without a leader", "Shards that no node reports serving. Their partitions reject writes, and figures that only their leaders know, such as lag, are missing.",
			style{unit: count, steps: greenThen(threshold(1, "red"))},
			query{"clamp_min(max(streamhouse_shards) - (" + servedShards + " or 0 * max(streamhouse_shards)), 0)", "shards"})),
		withWidth(8, states("Fitness", "Whether each node is fit to lead, and the cause if it is not. The runbook NodeUnfit explains the causes. Unknown means that the node is not scraped, or runs a release that does not assess itself.",
			query{firstOf(
				"4 * max by (node, cause) (streamhouse_node_unfit == 1)",
				"on (node) 3 * max by (node) (streamhouse_node_cordoned == 1)",
				"on (node) 1 + max by (node) (streamhouse_node_recovering)",
				"on (node) 0 * "+targets,
			), "{{node}} {{cause}}"},
			unknown, MappingResult{"Fit", "green"}, MappingResult{"Recovering", "yellow"}, MappingResult{"Cordoned", "blue"}, MappingResult{"Unfit", "red"})),
	}
}

// diagnosisPanels returns the lines that follow healthPanels in the overview.
func diagnosisPanels() []Panel {
	return []Panel{
		nodeTiles("Stalled Raft groups", "Raft groups that each node leads without making progress. Their writes time out. The fault can also lie with the followers.",
			style{unit: count, steps: greenThen(threshold(1, "red"))},
			"max by (node) (streamhouse_raft_groups_stalled)"),
		markRough(nodeTiles("Log write time", "The p99 duration of a write to each node's disk, including the fsync, or the age of a write that has been pending for more than a second.",
			style{unit: seconds, steps: greenThen(threshold(0.1, "orange"), threshold(0.512, "red"))},
			"("+logWriteTime("")+") and on (node) "+targets+" == 1")),
		nodeTiles("Free disk", "Space that each node has left above --disk-min-free. At 0, the node rejects writes. It is unknown while the node is down or its disk is unresponsive.",
			style{unit: bytesUnit, steps: []Step{{Color: "red"}, threshold(1, "orange"), threshold(1<<30, "green")}},
			"clamp_min(min by (node) (streamhouse_disk_free_bytes - streamhouse_disk_min_free_bytes), 0)"),
		nodeTiles("Upload backlog", "Age of the oldest record that each node has yet to upload. It normally stays below --upload-interval, and the colors assume the default. While a shard has no leader, a node without a backlog shows Unknown.",
			style{unit: seconds, steps: greenThen(threshold(130, "orange"), threshold(610, "red"))},
			highestAge("max by (node) (streamhouse_shard_upload_backlog_seconds or 0 * streamhouse_ready)")),
		// The recording rule proves that Prometheus evaluates the alerts.
		withWidth(gridWidth, tiles("Firing alerts", "The alerts that are firing, with their node if they name one. Each alert has a runbook of the same name.",
			style{unit: count, steps: greenThen(threshold(1, "red")), noValue: "The rules are not loaded"},
			query{firstOf(
				`count by (alertname, node) (ALERTS{job="streamhouse", alertstate="firing"})`,
				`on () label_replace(0 * max(job:streamhouse_leaders_known:bool) * max(streamhouse_ready), "alertname", "alerts", "", "")`,
			), "{{alertname}} {{node}}"})),
	}
}

// logWriteTime returns an expression for the disk latency of each node. The histogram alone would show a stalled disk as
// idle, because it counts a write only when it completes.
func logWriteTime(labels string) string {
	pending := "max by (node) (streamhouse_log_write_oldest_seconds" + labels + ")"
	p99 := percentile(99, "node", "streamhouse_log_write_seconds", labels)
	return firstOf(pending+" > 1", "on (node) ("+p99+")", "on (node) "+pending)
}

// markRough extends the legend of a panel that shows logWriteTime.
func markRough(p Panel) Panel {
	p.Targets[0].LegendFormat += roughLegend
	return p
}

var unknown = MappingResult{Text: "Unknown", Color: "orange"}

// tiles returns a low stat panel with a colored tile for each series.
func tiles(title, help string, s style, q query) Panel {
	p := stat(title, help, s, q)
	p.GridPos.H = tileHeight
	p.Options["colorMode"], p.Options["textMode"] = "background_solid", "value_and_name"
	return p
}

// nodeTiles returns a panel with a tile for each node, including the nodes for which expr has no value.
func nodeTiles(title, help string, s style, expr string) Panel {
	p := tiles(title, help, s, query{firstOf(expr, "on (node) 0 * "+targets+" - 1"), "{{node}}"})
	return withNames(ValueNames{"-1": unknown}, p)
}

// states returns a panel whose values are indexes into names.
func states(title, help string, q query, names ...MappingResult) Panel {
	s, byValue := style{unit: count}, make(ValueNames)
	for i, name := range names {
		s.steps = append(s.steps, threshold(float64(i), name.Color))
		byValue[strconv.Itoa(i)] = name
	}
	s.steps[0].Value = nil
	return withNames(byValue, tiles(title, help, s, q))
}

func withNames(names ValueNames, p Panel) Panel {
	p.FieldConfig.Defaults.Mappings = append(p.FieldConfig.Defaults.Mappings, Mapping{Type: "value", Options: names})
	return p
}
