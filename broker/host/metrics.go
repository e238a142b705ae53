package host

import (
	"context"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
)

// shardsCollector exports the metrics of this node's shards, which it reads at every scrape.
type shardsCollector struct {
	host        *Host
	watermarks  *routing.Watermarks // high watermarks of earlier scrapes
	lag         lag.Gauge
	omittedLag  *prometheus.Desc
	partitions  *prometheus.Desc
	topicSize   *prometheus.Desc
	serving     *prometheus.Desc
	leader      *prometheus.Desc
	backlog     *prometheus.Desc
	backlogAge  *prometheus.Desc
	connections *prometheus.Desc
	log         *prometheus.Desc
	oldest      *prometheus.Desc
	applied     *prometheus.Desc
	commit      *prometheus.Desc
	term        *prometheus.Desc
	followerLag *prometheus.Desc
	rebalances  *prometheus.Desc
	committed   *prometheus.Desc
	uncommitted *prometheus.Desc
}

var _ prometheus.Collector = (*shardsCollector)(nil)

func newShardsCollector(h *Host) *shardsCollector {
	byShard := []string{"shard"}
	return &shardsCollector{
		host:       h,
		watermarks: routing.NewWatermarks(),
		lag: lag.NewGauge("streamhouse_consumer_lag",
			"Number of records between the consumer group's committed offset and the high watermark. The log start offset is used if it is higher. Absent for a partition that has records but no committed offset. Reported by the group's coordinator.", "records", h.cfg.MetricsLagSeries),
		omittedLag: prometheus.NewDesc("streamhouse_consumer_lag_omitted_records",
			"Sum of the lag in the partitions that have no series because of --metrics-lag-series.", []string{"topic", "consumer_group"}, nil),
		uncommitted: prometheus.NewDesc("streamhouse_consumer_partitions_without_commit",
			"Number of partitions whose lag is unknown, because they have records but the consumer group has no committed offset. Absent if there is none.",
			[]string{"topic", "consumer_group"}, nil),
		partitions: prometheus.NewDesc("streamhouse_partitions_led",
			"Number of partitions that this node leads.", nil, nil),
		topicSize: prometheus.NewDesc("streamhouse_topic_size_bytes",
			"Size of one copy of the retained records in the topic's partitions that this node leads, uploaded or not, in bytes.",
			[]string{"topic"}, nil),
		serving: prometheus.NewDesc("streamhouse_shard_serving",
			"Whether this node leads the shard and serves its requests (1) or not (0). Only such a node reports the shard's lag, queues, transactions and objects.", byShard, nil),
		leader: prometheus.NewDesc("streamhouse_shard_leader",
			"Whether this node is the leader of the shard (1) or not (0).", byShard, nil),
		backlog: prometheus.NewDesc("streamhouse_shard_upload_backlog_bytes",
			"Size of the committed batches that are not uploaded to the object store yet, in bytes.", byShard, nil),
		backlogAge: prometheus.NewDesc("streamhouse_shard_upload_backlog_seconds",
			"Age of the oldest record that is not uploaded to the object store yet, in seconds. Always 0 on followers.", byShard, nil),
		connections: prometheus.NewDesc("streamhouse_upload_connections_limit",
			"Number of objects that each shard may currently have in flight. It falls when the object store throttles uploads.", nil, nil),
		log: prometheus.NewDesc("streamhouse_shard_log_bytes",
			"Size of the shard's local log, in bytes.", byShard, nil),
		oldest: prometheus.NewDesc("streamhouse_shard_log_oldest_record_seconds",
			"Age of the oldest record that this replica keeps on disk, in seconds, or 0 if it keeps none.", byShard, nil),
		applied: prometheus.NewDesc("streamhouse_shard_applied_index",
			"Last Raft index that this replica has applied.", byShard, nil),
		commit: prometheus.NewDesc("streamhouse_shard_commit_index",
			"Raft commit index of the shard, as known to this replica.", byShard, nil),
		term: prometheus.NewDesc("streamhouse_shard_term",
			"Raft term of the shard, as known to this replica.", byShard, nil),
		followerLag: prometheus.NewDesc("streamhouse_shard_replica_behind_entries",
			"Number of log entries by which a follower lags behind the leader. Reported by the leader.", []string{"shard", "follower"}, nil),
		rebalances: prometheus.NewDesc("streamhouse_consumer_rebalances_total",
			"Total number of rebalances of the consumer group that completed while this node was its coordinator.", []string{"consumer_group"}, nil),
		committed: prometheus.NewDesc("streamhouse_consumer_committed_records_total",
			"Total number of records by which commits advanced the consumer group's offsets while this node was its coordinator.", []string{"topic", "consumer_group"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (c *shardsCollector) Describe(ch chan<- *prometheus.Desc) {
	c.lag.Describe(ch)
	for _, d := range []*prometheus.Desc{
		c.omittedLag, c.uncommitted, c.partitions, c.topicSize, c.serving, c.connections,
		c.leader, c.backlog, c.backlogAge, c.log, c.oldest, c.applied, c.commit, c.term, c.followerLag, c.rebalances, c.committed,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *shardsCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), lagScrapeTimeout)
	defer cancel()
	c.watermarks.Sync(c.host.cfg.Metadata.View)
	lookup := newWatermarkLookup(c.host, c.watermarks)
	connections := 1
	if limit := c.host.cfg.UploadConnections; limit != nil {
		connections = limit()
	}
	ch <- prometheus.MustNewConstMetric(c.connections, prometheus.GaugeValue, float64(connections))
	var coordinated []group.Progress
	partitions := 0
	for _, sh := range c.host.All() {
		if lookup.view.ShardState(sh.Number()) == fsm.ShardStarting {
			continue // The shard serves nothing yet, so alerts must neither report it nor count its leader.
		}
		label := strconv.FormatUint(uint64(sh.Number()), 10)
		leads, serves := 0.0, 0.0
		if sh.Replica().IsLeader() {
			leads = 1
		}
		if sh.Serves() {
			serves = 1
			partitions += lookup.view.ShardPartitions(sh.Number())
		}
		gauge := func(d *prometheus.Desc, v float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, label)
		}
		gauge(c.leader, leads)
		gauge(c.serving, serves)
		gauge(c.backlog, float64(sh.PendingBytes()))
		gauge(c.backlogAge, sh.BacklogAge().Seconds())
		gauge(c.log, float64(sh.Replica().LogBytes()))
		gauge(c.oldest, sh.OldestRecordAge().Seconds())
		if index, ok := lookup.appliedIndex(sh.Number(), sh); ok {
			gauge(c.applied, float64(index))
		}
		gauge(c.commit, float64(sh.Replica().Raft().CommitIndex()))
		gauge(c.term, float64(sh.Replica().Raft().CurrentTerm()))
		for node, behind := range sh.Replica().FollowerLag() {
			ch <- prometheus.MustNewConstMetric(c.followerLag, prometheus.GaugeValue, float64(behind), label, node)
		}
		for group, completed := range sh.Rebalances() {
			ch <- prometheus.MustNewConstMetric(c.rebalances, prometheus.CounterValue, float64(completed), group)
		}
		coordinator := sh.GroupCoordinator()
		groups, _ := coordinator.Groups(ctx, nil) // fails on a follower, which reports no lag
		progress := addSubscribedPartitions(lookup.view, addUncommittedPartitions(lookup.view, coordinator.Progress(), coordinator.HadMembers), groups)
		coordinated = append(coordinated, progress...)
		c.collectCommitted(ch, lookup.view, progress, sh.CommittedRecords())
	}
	ch <- prometheus.MustNewConstMetric(c.partitions, prometheus.GaugeValue, float64(partitions))
	c.collectTopicSizes(ctx, ch)
	c.collectLag(ctx, ch, lookup, coordinated)
}

// addSubscribedPartitions adds the partitions that a group's members subscribe to but that are missing from progress,
// so that a group appears in the metrics before its first commit.
func addSubscribedPartitions(view *fsm.View, progress []group.Progress, groups []group.NamedState) []group.Progress {
	type groupPartition struct {
		group string
		id    uint64
	}
	listed := make(map[groupPartition]bool, len(progress))
	for _, entry := range progress {
		listed[groupPartition{entry.Group, entry.PartitionID}] = true
	}
	for i := range groups {
		for topic := range groups[i].Subscribed() {
			t, ok := view.Topic(topic)
			if !ok {
				continue
			}
			for _, id := range t.PartitionIDs {
				if !listed[groupPartition{groups[i].Name, id}] {
					progress = append(progress, group.Progress{Group: groups[i].Name, PartitionID: id, Committed: -1})
				}
			}
		}
	}
	return progress
}

// collectCommitted exports the committed records, summed by topic. Every topic that a group consumes has a series that
// starts at 0, so that a rate includes the first commits. A node keeps its counts after it stops coordinating the
// group.
func (c *shardsCollector) collectCommitted(ch chan<- prometheus.Metric, view *fsm.View, progress []group.Progress, counts map[string]map[uint64]uint64) {
	sums := make(map[[2]string]uint64)
	add := func(name string, id, records uint64) {
		if topic, _, ok := view.PartitionName(id); ok {
			sums[[2]string{topic, name}] += records
		}
	}
	for _, entry := range progress {
		add(entry.Group, entry.PartitionID, 0)
	}
	for name, byPartition := range counts {
		for id, records := range byPartition {
			add(name, id, records)
		}
	}
	for labels, records := range sums {
		ch <- prometheus.MustNewConstMetric(c.committed, prometheus.CounterValue, float64(records), labels[:]...)
	}
}

// addUncommittedPartitions adds the partitions without a committed offset in the topics that a group consumes, so that
// the metrics match the group's description. It skips groups that never had members.
func addUncommittedPartitions(view *fsm.View, progress []group.Progress, hadMembers func(group string) bool) []group.Progress {
	committed := make(map[string][]uint64)
	for _, entry := range progress {
		committed[entry.Group] = append(committed[entry.Group], entry.PartitionID)
	}
	for name, ids := range committed {
		if !hadMembers(name) {
			continue
		}
		for _, id := range group.UnstartedPartitions(view, ids) {
			progress = append(progress, group.Progress{Group: name, PartitionID: id, Committed: -1})
		}
	}
	return progress
}

// collectLag exports the lag of the groups that this node coordinates. It skips a partition if its high watermark is
// unknown, or if its topic is deleted but the shard has not dropped the offsets yet.
func (c *shardsCollector) collectLag(ctx context.Context, ch chan<- prometheus.Metric, lookup *watermarkLookup, progress []group.Progress) {
	all, unknown := make([]lag.Series, 0, len(progress)), 0
	uncommitted := make(map[lag.Subscription]float64)
	for _, entry := range progress {
		topic, _, ok := lookup.view.PartitionName(entry.PartitionID)
		if !ok {
			continue
		}
		p, _ := lookup.view.Partition(entry.PartitionID)
		hw, ok := lookup.get(ctx, p)
		if !ok {
			unknown++
			continue
		}
		of, records := lag.Subscription{Group: entry.Group, Topic: topic}, group.Lag(entry.Committed, p.LogStart, hw, p.EmptyOffsets())
		if entry.Committed < 0 && records > 0 {
			uncommitted[of]++
			continue
		}
		all = append(all, lag.Series{Subscription: of, Partition: p.Number, Value: float64(records)})
	}
	for s, partitions := range uncommitted {
		ch <- prometheus.MustNewConstMetric(c.uncommitted, prometheus.GaugeValue, partitions, s.Topic, s.Group)
	}
	for s, records := range c.lag.Export(ch, all, unknown) {
		ch <- prometheus.MustNewConstMetric(c.omittedLag, prometheus.GaugeValue, records, s.Topic, s.Group)
	}
}
