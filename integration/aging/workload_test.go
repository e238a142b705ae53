package aging

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The topics, the consumer group, the queue and the mirror that last for a whole run.
const (
	eventsTopic, tableTopic, lettersTopic, mirroredTopic = "events", "table", "letters", "mirrored"
	lastingGroup, lastingQueue, lastingMirror            = "readers", "workers", "standby"
)

const (
	partitions = 2
	// writesPerRound is the number of durable writes to the lasting topics. Each creates an object in each shard.
	writesPerRound = 8
	// settleTime lets the nodes expire, merge and delete what a round has left behind. The metric series of an
	// abandoned group take longest.
	settleTime = 18 * time.Second
	// bucketSettleTime is enough if no group is about to expire.
	bucketSettleTime = 12 * time.Second
	// timeout ends a round or a restart that hangs.
	timeout = 3 * time.Minute
)

// nodeFlags returns settings under which the leftovers of a round expire within settleTime.
func nodeFlags() map[string]string {
	return map[string]string{
		"shards": "2", "upload-interval": "1s", "object-grace": "2s", "purge-within": "2s", "log-retain-age": "8s",
		"group-offsets-retention": "2s", "transactional-id-retention": "5s",
		"cache-bytes": "1MiB", "tail-bytes": "16KiB", "disk-min-free": "0", "initial-security": "observe",
		"generation-interval": "1s", "page-entries": "4", // Otherwise a short run would have one generation and no pages.
	}
}

// endpoints tells clients how to reach a cluster.
type endpoints struct {
	grpc, kafka []string
	dial        func(ctx context.Context, addr string) (net.Conn, error)
}

func (e endpoints) connect(t *testing.T, id, token string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Addrs: e.grpc, Dial: e.dial, ClientID: id, Token: token, AllowPlaintext: true})
	require.NoError(t, err)
	return c
}

// workload uses a cluster, which mirrors a source, without changing the amount of its live data.
type workload struct {
	t               *testing.T
	cluster, source endpoints
	rounds          int

	// The clients last from connect to disconnect.
	client, sourceClient     *client.Client
	admin, sourceAdmin       *client.Admin
	producer, sourceProducer *client.Producer
	consumer                 *client.Consumer
}

func (w *workload) connect() {
	w.client, w.sourceClient = w.cluster.connect(w.t, "lasting", ""), w.source.connect(w.t, "lasting", "")
	w.admin, w.sourceAdmin = client.NewAdmin(w.client), client.NewAdmin(w.sourceClient)
	w.producer, w.sourceProducer = w.newProducer(w.client), w.newProducer(w.sourceClient)
	w.consumer = w.newConsumer(w.client, lastingGroup, eventsTopic)
}

func (w *workload) disconnect(ctx context.Context) {
	w.must(errors.Join(w.consumer.Close(ctx), w.producer.Close(ctx), w.sourceProducer.Close(ctx), w.client.Close(), w.sourceClient.Close()))
}

// setUp creates what lasts for the whole run, and fills the topics up to their retention.
func (w *workload) setUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// A limit on the size, unlike one on the age, keeps the same data however much time passes between two rounds.
	limited := map[string]string{"retention.ms": "-1", "retention.bytes": "4096"}
	w.createTopic(ctx, w.admin, eventsTopic, limited)
	w.createTopic(ctx, w.admin, lettersTopic, map[string]string{
		"retention.ms": "2000", "queue.retention.ms": "2000", "errors.deadletterqueue.group.enable": "true",
	})
	w.createTopic(ctx, w.admin, tableTopic, map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "2000"})
	w.createTopic(ctx, w.sourceAdmin, mirroredTopic, limited)
	w.createQueue(ctx, lastingQueue, eventsTopic)
	w.createMirror(ctx, lastingMirror, mirroredTopic)
	for range 3 {
		w.useLasting(ctx)
	}
}

// round uses the lasting topics, and lets one tenant come and go.
func (w *workload) round(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	w.rounds++
	w.useLasting(ctx)
	w.hostTenant(ctx, fmt.Sprintf("tenant-%06d", w.rounds))
}

func (w *workload) useLasting(ctx context.Context) {
	for range writesPerRound {
		w.must(w.producer.ProduceSync(ctx, append(records(eventsTopic), records(tableTopic)...)...))
	}
	w.poll(ctx, w.consumer)
	w.work(ctx, w.client, lastingQueue, writesPerRound*partitions)
	w.copyRecords(ctx, mirroredTopic)
}

// records returns one record for each partition.
func records(topic string) (all []*client.Record) {
	for p := range int32(partitions) {
		value := make([]byte, 200)
		rand.Read(value)
		all = append(all, &client.Record{Topic: topic, Partition: p, Key: []byte(strconv.Itoa(int(p))), Value: value})
	}
	return all
}

func (w *workload) newProducer(c *client.Client) *client.Producer {
	p, err := client.NewProducer(c, client.ProducerConfig{Acks: client.AcksDurable, Partitioner: client.Manual})
	w.must(err)
	return p
}

func (w *workload) createTopic(ctx context.Context, admin *client.Admin, name string, config map[string]string) {
	_, err := admin.CreateTopic(ctx, name, partitions, config)
	w.must(err)
}

func (w *workload) createQueue(ctx context.Context, name, topic string) {
	w.must(w.admin.CreateQueue(ctx, name, []string{topic}, map[string]string{
		"errors.deadletterqueue.topic.name": lettersTopic, "share.retry.backoff.ms": "0",
	}))
}

func (w *workload) createMirror(ctx context.Context, name, topic string) {
	_, err := w.admin.CreateMirror(ctx, name, client.MirrorSpec{Source: w.source.kafka, Topics: []string{topic}, Interval: 200 * time.Millisecond})
	w.must(err)
}

func (w *workload) newConsumer(c *client.Client, group, topic string) *client.Consumer {
	consumer, err := client.NewConsumer(c, client.ConsumerConfig{Group: group, Topics: []string{topic}, ManualCommit: true})
	w.must(err)
	return consumer
}

// poll waits for records, and commits their offsets.
func (w *workload) poll(ctx context.Context, consumer *client.Consumer) {
	polled, err := consumer.Poll(ctx)
	w.must(errors.Join(err, consumer.CommitRecords(ctx, polled...)))
}

// work settles a number of a queue's records. The last one becomes a dead letter.
func (w *workload) work(ctx context.Context, c *client.Client, queue string, count int) {
	for count > 0 {
		deliveries, err := c.Receive(ctx, queue, client.ReceiveOptions{MaxRecords: count, MaxWait: time.Second, Worker: fmt.Sprint("worker-", w.rounds)})
		w.must(err)
		for _, d := range deliveries {
			action := client.SettleAccept
			if count--; count == 0 {
				action = client.SettleReject
			}
			results, err := c.Settle(ctx, queue, client.Settlement{Receipt: d.Receipt, Action: action})
			w.must(err)
			w.must(results[0].Err)
		}
	}
}

// copyRecords writes to a topic of the source, and waits until a mirror has copied the records.
func (w *workload) copyRecords(ctx context.Context, topic string) {
	var written []*client.Record
	for range writesPerRound {
		written = append(written, records(topic)...)
	}
	w.must(w.sourceProducer.ProduceSync(ctx, written...))
	w.must(retry(ctx, func(ctx context.Context) error {
		ends, err := w.admin.ListOffsets(ctx, topic, client.LogEnd)
		for _, r := range written {
			if err == nil && ends[r.Partition] <= r.Offset {
				return fmt.Errorf("the copy of %s/%d ends at %d; expected more than %d", topic, r.Partition, ends[r.Partition], r.Offset)
			}
		}
		return err
	}))
}

func (w *workload) must(err error) {
	w.t.Helper()
	require.NoError(w.t, err, "round %d", w.rounds)
}

// retry calls f until it succeeds, and returns its last error if it does not succeed in time.
func retry(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if err := f(ctx); err == nil || pause.For(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}
