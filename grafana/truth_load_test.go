package grafana_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// The delays lie just above the bounds of classic buckets, where interpolation is furthest off.
	roundTrip = 66 * time.Millisecond
	putDelay  = 260 * time.Millisecond

	valueBytes   = 200
	jobsPerRound = 10
)

// batchSizes holds the number of records in every batch of some topics.
var batchSizes = map[string]int{"single": 1, "five": 5, "hundred": 100}

// knownLoad is a load that records what it does. It runs in rounds, one request at a time.
type knownLoad struct {
	t       *testing.T
	cluster *harness.Cluster
	source  *harness.MirrorSource
	txns    transactionLoad

	rounds  int
	events  []event
	reports []report
	// written holds the time at which each record was written, by topic and offset. Every topic has one partition.
	written map[string][]interval
	// pending holds the oldest write that is not uploaded, by topic.
	pending map[string]interval
	// committed holds the committed offset of each reader.
	committed       map[reader]int
	members         []*streamhousev1.GroupHeartbeatRequest
	openTransaction interval
}

type reader struct{ topic, group string }

func (r reader) labels() harness.Labels {
	return harness.Labels{"topic": r.topic, "consumer_group": r.group}
}

// The group billing names itself in its reads, as a gRPC client does. The group reports does not, like a Kafka client.
var billing, reports = reader{"five", "billing"}, reader{"hundred", "reports"}

func newKnownLoad(t *testing.T, c *harness.Cluster, kafkaAddrs []string) *knownLoad {
	t.Helper()
	l := &knownLoad{
		t: t, cluster: c, source: harness.StartMirrorSource(t), txns: transactionLoad{addrs: kafkaAddrs},
		written: make(map[string][]interval), pending: make(map[string]interval), committed: make(map[reader]int),
	}
	for topic := range batchSizes {
		c.CreateTopic(topic, 1, nil)
	}
	c.CreateTopic("jobs", 1, nil)
	c.CreateTopic("orders", 1, map[string]string{"confluent.key.schema.validation": "true"})
	c.CreateTopic("archive", 1, map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1"})
	c.CreateTopic(deadLetterTopic, 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	for name, config := range queueConfigs {
		config = maps.Clone(config)
		config["share.record.lock.duration.ms"], config["share.retry.backoff.ms"] = "600000", "0"
		_, err := l.queues().CreateQueue(t.Context(), &streamhousev1.CreateQueueRequest{Name: name, Topics: []string{"jobs"}, Config: config})
		require.NoError(t, err)
	}
	l.source.CreateTopic(mirroredTopic, 1, nil)
	l.source.MirrorTo(c.Nodes[0], "old")
	l.commit(billing, 0)
	l.commit(reports, 0)
	return l
}

func (l *knownLoad) queues() streamhousev1.QueueServiceClient {
	return streamhousev1.NewQueueServiceClient(l.cluster.Nodes[0].Conn)
}

func (l *knownLoad) partition(topic string) *streamhousev1.Partition {
	return l.cluster.Topic(topic).GetPartitions()[0]
}

func (l *knownLoad) leader(topic string) *harness.Node {
	return l.cluster.ShardLeader(l.partition(topic).GetShard())
}

func (l *knownLoad) record(during interval, kind string, labels harness.Labels, value span) {
	l.events = append(l.events, event{during, kind, labels, value})
}

// scrape adds a report.
func (l *knownLoad) scrape() {
	start, nodes := time.Now(), make(map[string]harness.Metrics)
	for _, n := range l.cluster.Nodes {
		nodes[n.ID] = n.MustScrape(l.t)
	}
	l.reports = append(l.reports, report{since(start), nodes})
}

// round runs every part of the load once. It leaves records that are not uploaded, lag, jobs and an open transaction.
func (l *knownLoad) round() {
	l.rounds++
	leaders := make(map[string]*harness.Node)
	for topic := range batchSizes {
		leaders[topic] = l.leader(topic)
	}
	l.upload()
	l.readThroughCache()
	for topic, records := range batchSizes {
		for range 6 {
			l.write(leaders[topic], topic, records, streamhousev1.Acks_ACKS_QUORUM)
		}
	}
	l.read(leaders[billing.topic], billing, 0, 25)
	l.commit(billing, 12)
	l.read(leaders[reports.topic], reader{topic: reports.topic}, 0, 70)
	l.commit(reports, 30)
	l.join()
	l.fail()
	l.work()
	l.transact()
	l.mirror()
}

func recordsOf(n int) []*streamhousev1.Record {
	return slices.Repeat([]*streamhousev1.Record{{Key: []byte("k"), Value: make([]byte, valueBytes-1)}}, n)
}

func (l *knownLoad) write(n *harness.Node, topic string, records int, acks streamhousev1.Acks) interval {
	start := time.Now()
	_, err := n.ProduceBatch(l.t.Context(), &streamhousev1.ProduceBatchRequest{
		Topic: topic, Partition: new(int32), Records: recordsOf(records), Acks: acks,
	})
	require.NoError(l.t, err)
	during, atLeast := since(start), roundTrip
	if acks == streamhousev1.Acks_ACKS_DURABLE {
		atLeast += putDelay
	}
	l.stored(during, topic, records, exactly(records*valueBytes), atLeast)
	return during
}

// stored records a batch. Its latency lies between the delays that were injected and the time that its client waited.
func (l *knownLoad) stored(during interval, topic string, records int, bytes span, atLeast time.Duration) {
	labels := harness.Labels{"topic": topic}
	l.record(during, "batches", labels, exactly(1))
	l.record(during, "records", labels, exactly(records))
	l.record(during, "bytes", labels, bytes)
	l.record(during, "latency", labels, span{atLeast.Seconds(), during.seconds()})
	l.written[topic] = append(l.written[topic], slices.Repeat([]interval{during}, records)...)
	if _, ok := l.pending[topic]; !ok {
		l.pending[topic] = during
	}
}

// upload makes the shard of the topic archive upload twice. The store first throttles the second upload, and then
// rejects it, so the node starts it again.
func (l *knownLoad) upload() {
	leader, shard := l.leader("archive"), l.partition("archive").GetShard()
	for _, statuses := range [][]int{{0}, {http.StatusServiceUnavailable, http.StatusForbidden, 0}} {
		for _, status := range statuses {
			l.cluster.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Delay: putDelay, Status: status, Times: 1})
		}
		during := l.write(leader, "archive", 3, streamhousev1.Acks_ACKS_DURABLE)
		for topic := range l.pending {
			if l.partition(topic).GetShard() == shard {
				l.record(during, "segment writes", harness.Labels{"topic": topic}, exactly(min(len(statuses), 2)))
				l.record(during, "uploads", harness.Labels{"topic": topic}, exactly(1))
				delete(l.pending, topic)
			}
		}
	}
}

// readThroughCache reads the newest segment three times on the node without a replica. The first read misses the index,
// whose block also holds the batch. Each read then finds the batch.
func (l *knownLoad) readThroughCache() {
	replicas, end := l.partition("archive").GetReplicas(), len(l.written["archive"])
	n := l.cluster.Nodes[slices.IndexFunc(l.cluster.Nodes, func(n *harness.Node) bool { return !slices.Contains(replicas, n.ID) })]
	harness.Eventually(l.t, time.Minute, "the node's metadata lists the segment", func(ctx context.Context) error {
		res, err := n.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "archive"})
		if err == nil && res.GetTopic().GetPartitions()[0].GetUploadedEndOffset() != int64(end) {
			err = errors.New("not listed yet")
		}
		return err
	})
	start := time.Now()
	for range 3 {
		l.read(n, reader{topic: "archive"}, end-3, 3)
	}
	l.record(since(start), "misses", nil, exactly(1))
	l.record(since(start), "hits", nil, exactly(3))
}

func (l *knownLoad) read(n *harness.Node, r reader, offset, records int) {
	start := time.Now()
	res, err := n.Consume(l.t.Context(), &streamhousev1.ConsumeRequest{
		Topic: r.topic, Group: r.group, Offset: int64(offset), MaxRecords: int32(records),
	})
	require.NoError(l.t, err)
	l.record(since(start), "served", r.labels(), exactly(len(res.GetRecords())))
}

func (l *knownLoad) commit(r reader, advance int) {
	start := time.Now()
	l.committed[r] += advance
	_, err := l.cluster.Nodes[0].CommitOffset(l.t.Context(), &streamhousev1.CommitOffsetRequest{
		Group: r.group, Topic: r.topic, Offsets: []*streamhousev1.CommittedOffset{{Offset: int64(l.committed[r])}},
	})
	require.NoError(l.t, err)
	l.record(since(start), "committed", r.labels(), exactly(advance))
}

// join adds a member to a group that never commits, and whose lag is therefore unknown.
func (l *knownLoad) join() {
	start := time.Now()
	l.members = append(l.members, &streamhousev1.GroupHeartbeatRequest{
		Group: "tailer", MemberId: fmt.Sprint("member-", l.rounds), Topics: []string{"single"}, SessionTimeoutMs: 600_000,
	})
	for _, m := range slices.Backward(l.members) { // The rebalance is complete once the older members know of it.
		m.Sequence++
		res, err := l.cluster.Nodes[0].GroupHeartbeat(l.t.Context(), m)
		require.NoError(l.t, err)
		m.MemberEpoch, m.Owned = res.GetMemberEpoch(), res.GetAssigned()
	}
	l.record(since(start), "rebalances", harness.Labels{"consumer_group": "tailer"}, exactly(1))
}

// fail sends requests that the node rejects.
func (l *knownLoad) fail() {
	ctx, n, start := l.t.Context(), l.cluster.Nodes[1], time.Now()
	for range 3 {
		_, err := n.ProduceBatch(ctx, &streamhousev1.ProduceBatchRequest{Topic: "jobs", Partition: new(int32(9)), Records: recordsOf(1)})
		require.Equal(l.t, "PARTITION_NOT_FOUND", harness.Reason(err))
	}
	for range 2 {
		_, err := n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: billing.topic, Group: billing.group, Offset: 1 << 40})
		require.Error(l.t, err)
	}
	l.record(since(start), "produce errors", harness.Labels{"error_type": "not_found"}, exactly(3))
	l.record(since(start), "consume errors", harness.Labels{"error_type": "out_of_range"}, exactly(2))
}

// work receives six jobs from each queue. It accepts three, releases one, rejects one, and keeps one locked.
func (l *knownLoad) work() {
	l.write(l.leader("jobs"), "jobs", jobsPerRound, streamhousev1.Acks_ACKS_QUORUM)
	const accept = streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT
	actions := []streamhousev1.SettleAction{
		accept, accept, accept, streamhousev1.SettleAction_SETTLE_ACTION_RELEASE, streamhousev1.SettleAction_SETTLE_ACTION_REJECT,
	}
	for name := range queueConfigs {
		start, settle := time.Now(), &streamhousev1.SettleRequest{Queue: name}
		var jobs []*streamhousev1.Delivery
		for len(jobs) <= len(actions) {
			res, err := l.queues().Receive(l.t.Context(), &streamhousev1.ReceiveRequest{
				Queue: name, MaxRecords: int32(len(actions) + 1 - len(jobs)), MaxWaitMs: 1000,
			})
			require.NoError(l.t, err)
			jobs = append(jobs, res.GetDeliveries()...)
		}
		l.record(since(start), "served", reader{"jobs", name}.labels(), exactly(len(jobs)))
		for i, action := range actions {
			settle.Settlements = append(settle.Settlements, &streamhousev1.Settlement{Receipt: jobs[i].GetReceipt(), Action: action})
		}
		start = time.Now()
		_, err := l.queues().Settle(l.t.Context(), settle)
		require.NoError(l.t, err)
		for outcome, n := range map[string]int{"accepted": 3, "released": 1, "rejected": 1} {
			l.record(since(start), "outcomes", harness.Labels{"outcome": outcome}, exactly(n))
		}
		if name == "resizer" {
			l.record(since(start), "letters", harness.Labels{"fate": "dropped"}, exactly(1))
			continue
		}
		l.waitForEnd(deadLetterTopic, l.rounds)
		l.record(since(start), "letters", harness.Labels{"fate": "stored"}, exactly(1))
		l.stored(since(start), deadLetterTopic, 1, span{1, 4 * valueBytes}, roundTrip) // Its headers describe the failure.
	}
}

func (l *knownLoad) waitForEnd(topic string, end int) {
	harness.Eventually(l.t, time.Minute, "the records have arrived in "+topic, func(ctx context.Context) error {
		ends, err := l.cluster.Nodes[0].HighWatermarks(ctx, topic)
		if err == nil && ends[0] != int64(end) {
			err = fmt.Errorf("the end is %d; expected %d", ends[0], end)
		}
		return err
	})
}

// transact commits two transactions, aborts one, and leaves one open. Its producer fences that of the previous round.
func (l *knownLoad) transact() {
	ctx, start := l.t.Context(), time.Now()
	producer, err := l.txns.newProducer(steadyID, kgo.TransactionTimeout(10*time.Minute), kgo.ProducerLinger(0))
	require.NoError(l.t, err)
	defer producer.Close()
	_, _, err = producer.ProducerID(ctx)
	require.NoError(l.t, err)
	if l.rounds > 1 {
		l.record(since(start), "transactions", harness.Labels{"outcome": "fenced"}, exactly(1))
	}
	for _, outcome := range []string{"committed", "aborted", "committed", "open"} {
		start = time.Now()
		require.NoError(l.t, begin(ctx, producer))
		l.stored(since(start), "orders", 1, exactly(valueBytes), roundTrip)
		if outcome == "open" {
			l.openTransaction = since(start)
			break
		}
		start = time.Now()
		require.NoError(l.t, producer.EndTransaction(ctx, outcome == "committed"))
		l.record(since(start), "transactions", harness.Labels{"outcome": outcome}, exactly(1))
		l.record(since(start), "decisions", harness.Labels{"outcome": outcome}, span{roundTrip.Seconds(), since(start).seconds()})
	}
}

func (l *knownLoad) mirror() {
	const records = 20
	start := time.Now()
	_, err := l.source.Nodes[0].ProduceBatch(l.t.Context(), &streamhousev1.ProduceBatchRequest{
		Topic: mirroredTopic, Records: recordsOf(records),
	})
	require.NoError(l.t, err)
	l.waitForEnd(mirroredTopic, records*l.rounds)
	labels := harness.Labels{"mirror": "old"}
	l.record(since(start), "mirrored records", labels, exactly(records))
	l.record(since(start), "mirrored bytes", labels, span{records * valueBytes, 1.1 * records * valueBytes}) // with the batch's framing
}

// storeEvents returns the requests that the proxy in front of the object store has seen.
func (l *knownLoad) storeEvents() (events []event) {
	for _, r := range l.cluster.Proxy.Requests() {
		during, labels := interval{r.Received, r.Answered}, harness.Labels{"operation": r.Method}
		if r.Status == 0 {
			during.to = time.Now()
		}
		events = append(events, event{during, "requests", labels, exactly(1)}, event{during, "attempts", labels, exactly(during.seconds())})
		if errorType := map[int]string{http.StatusServiceUnavailable: "retry", http.StatusForbidden: "failed"}[r.Status]; errorType != "" {
			events = append(events, event{during, "store errors", harness.Labels{"error_type": errorType}, exactly(1)})
		}
	}
	return events
}
