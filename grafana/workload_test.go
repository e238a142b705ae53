package grafana_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/schema"
)

// workload generates activity for every panel. It produces records, consumes new ones in groups and queues, reads old
// ones from the object store, runs transactions, sends invalid requests, injects object store failures, and feeds a mirror.
type workload struct {
	cluster   *harness.Cluster
	consumers []*harness.Consumer
	cancel    context.CancelFunc
	running   sync.WaitGroup
	producer  *client.Producer
	txns      transactionLoad
	keySchema int32 // The ID of the schema of all keys.
	joins     int   // Number of calls to joinAndLeave.
}

// groupByTopic maps each topic to the consumer group that reads it.
var groupByTopic = map[string]string{"orders": "workers", "clicks": "billing"}

// mirroredTopic is the only topic at the source of the mirror.
const mirroredTopic = "legacy"

// registerKeySchema returns the ID of a new schema for the keys of the topic orders.
func registerKeySchema(t *testing.T, c *harness.Cluster) (id int32) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the schema of the keys is registered", func(ctx context.Context) error {
		version, err := c.Nodes[0].RegisterAvro(ctx, "orders-key", `"int"`)
		id = version.ID
		return err
	})
	return id
}

func startWorkload(t *testing.T, c *harness.Cluster, kafkaAddrs []string, p *harness.Prometheus) *workload {
	t.Helper()
	w := &workload{cluster: c, txns: transactionLoad{addrs: kafkaAddrs}, keySchema: registerKeySchema(t, c)}
	c.CreateTopic("orders", 3, map[string]string{"confluent.key.schema.validation": "true"})
	// The topic has a dirty ratio, but that cannot exceed 1. No record is removed, so the lag of its group keeps growing.
	c.CreateTopic("clicks", 3, map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1"})
	source := harness.StartMirrorSource(t)
	source.CreateTopic(mirroredTopic, 1, nil)
	source.MirrorTo(c.Nodes[0], "old", "legacy-readers")
	var err error
	w.producer, err = client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{})
	require.NoError(t, err)
	for i := range 2 {
		for topic, group := range groupByTopic {
			w.consumers = append(w.consumers, c.StartConsumer(fmt.Sprintf("%s-%d", group, i), harness.ConsumerSpec{
				Addrs: c.Addrs(), Group: group, Topic: topic, Session: 4 * time.Second, MaxPollRecords: 10, Work: 200 * time.Millisecond,
			}))
		}
		// Prometheus must scrape a counter before it increases, or its rate stays 0.
		p.WaitValue(time.Minute, "count(count by (consumer_group) (streamhouse_consumer_rebalances_total))", float64(len(groupByTopic)))
	}
	ctx, cancel := context.WithCancel(t.Context())
	w.cancel = cancel
	t.Cleanup(w.txns.close)
	t.Cleanup(w.running.Wait)
	t.Cleanup(cancel)
	w.repeat(ctx, 500*time.Millisecond, createQueues(t, c))
	w.repeat(ctx, 50*time.Millisecond, w.write)
	w.repeat(ctx, 100*time.Millisecond, w.txns.commitOrAbort)
	w.repeat(ctx, 3*time.Second, w.txns.abandon)
	w.repeat(ctx, 200*time.Millisecond, w.readOldRecords)
	w.repeat(ctx, 500*time.Millisecond, w.sendInvalidRequests)
	w.repeat(ctx, 200*time.Millisecond, w.keepFailing)
	w.repeat(ctx, 2*time.Second, w.failUploads)
	w.repeat(ctx, 5*time.Second, w.joinAndLeave)
	w.repeat(ctx, 100*time.Millisecond, func(ctx context.Context) {
		_, _ = source.Nodes[0].Produce(ctx, &streamhousev1.ProduceRequest{Topic: mirroredTopic, Record: &streamhousev1.Record{Value: make([]byte, 200)}})
	})
	return w
}

// repeat calls f periodically in the background until ctx is done.
func (w *workload) repeat(ctx context.Context, every time.Duration, f func(context.Context)) {
	w.running.Go(func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
}

func (w *workload) write(ctx context.Context) {
	for topic := range groupByTopic {
		for i := range 10 {
			key := schema.Frame(w.keySchema, []byte{byte(2 * i)})
			_ = w.producer.Produce(ctx, &client.Record{Topic: topic, Key: key, Value: make([]byte, 200)}, nil)
		}
	}
}

// readOldRecords reads the start of each topic from each node, with and without a group.
func (w *workload) readOldRecords(ctx context.Context) {
	for _, n := range w.cluster.Nodes {
		for topic, group := range groupByTopic {
			for _, g := range []string{group, ""} {
				_, _ = n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topic, Group: g, MaxRecords: 20, MaxWait: durationpb.New(0)})
			}
		}
	}
}

// sendInvalidRequests requests topics, partitions and offsets that do not exist. It also sends an incompatible schema,
// and a key without a schema.
func (w *workload) sendInvalidRequests(ctx context.Context) {
	n := w.cluster.Nodes[0]
	_, _ = n.RegisterAvro(ctx, "orders-key", `"string"`)
	_, _ = n.Produce(ctx, &streamhousev1.ProduceRequest{Topic: "orders", Record: &streamhousev1.Record{Key: []byte("text")}})
	for topic, group := range groupByTopic {
		_, _ = n.Produce(ctx, &streamhousev1.ProduceRequest{Topic: "no-" + topic, Record: &streamhousev1.Record{}})
		_, _ = n.Produce(ctx, &streamhousev1.ProduceRequest{Topic: topic, Partition: new(int32(99)), Record: &streamhousev1.Record{}})
		_, _ = n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topic, Group: group, Offset: 1 << 40})
	}
}

// keepFailing is a client whose only request always fails, which earns it a finding.
func (w *workload) keepFailing(ctx context.Context) {
	ctx = metadata.AppendToOutgoingContext(ctx, streamhousev1.ClientIDHeader, "broken")
	_, _ = w.cluster.Nodes[0].Produce(ctx, &streamhousev1.ProduceRequest{Topic: "no-orders", Record: &streamhousev1.Record{}})
}

// failUploads makes one upload attempt fail with a retriable error, and one with a permanent error.
func (w *workload) failUploads(context.Context) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusForbidden} {
		w.cluster.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Status: status, Times: 1})
	}
}

// joinAndLeave triggers rebalances by adding a member to each group and removing it again.
func (w *workload) joinAndLeave(ctx context.Context) {
	n := w.cluster.Nodes[0]
	w.joins++
	id := fmt.Sprintf("restless-%d", w.joins)
	for topic, group := range groupByTopic {
		res, err := n.GroupHeartbeat(ctx, &streamhousev1.GroupHeartbeatRequest{
			Group: group, MemberId: id, Sequence: 1, Topics: []string{topic}, SessionTimeoutMs: 1000,
		})
		if err == nil {
			_, _ = n.LeaveGroup(ctx, &streamhousev1.LeaveGroupRequest{Group: group, MemberId: id, MemberEpoch: res.GetMemberEpoch()})
		}
	}
}

// stop stops the workload, starting with the consumers, and returns the total lag of the groups.
func (w *workload) stop(t *testing.T) (lag float64) {
	t.Helper()
	for _, c := range w.consumers {
		require.NoError(t, c.Terminate(30*time.Second))
	}
	w.cancel()
	w.running.Wait()
	require.NoError(t, w.producer.Close(t.Context()))
	w.cluster.Proxy.Heal()
	w.txns.abortOpen(t)

	admin := client.NewAdmin(w.cluster.Client(client.Config{}))
	total := int64(0)
	for topic, group := range groupByTopic {
		committed, err := admin.CommittedOffsets(t.Context(), group, topic)
		require.NoError(t, err)
		ends, err := admin.ListOffsets(t.Context(), topic, client.LogEnd)
		require.NoError(t, err)
		for p, end := range ends {
			if _, ok := committed[p]; !ok { // The lag is unknown until the partition has a commit.
				require.NoError(t, admin.CommitOffsets(t.Context(), group, topic, map[int32]client.Committed{p: {}}))
			}
			total += end - committed[p].Offset
		}
	}
	require.Positive(t, total, "the groups must have lag")
	return float64(total)
}
