package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const topic = "orders"

// ledger is what the clients did, as the clients counted it. console/web/tests/cluster.ts has the same type.
type ledger struct {
	// Partitions holds the records of each partition, in the order of their offsets.
	Partitions [][]entry `json:"partitions"`
	Groups     []group   `json:"groups"`
}

type entry struct {
	Key         string `json:"key"`
	Value       string `json:"value"`
	TimestampMs int64  `json:"timestamp_ms"`
}

type group struct {
	Name string `json:"name"`
	// ClientID is empty for a group without members.
	ClientID string `json:"client_id"`
	// Committed holds the committed offset of each partition.
	Committed []int64 `json:"committed"`
}

// runWorkload writes records and commits offsets with every kind of client. The members of the groups stay connected
// until the test ends, but read no further.
func runWorkload(t *testing.T, c *harness.Cluster, kafkaAddrs []string) ledger {
	t.Helper()
	l := ledger{Partitions: make([][]entry, 3)}
	c.CreateTopic(topic, int32(len(l.Partitions)), nil)

	// The records are one second apart and lie in the past, so that each partition has a distinct lag in time at once.
	// The partitions get 100, 200 and 300 records, so that a page cannot mix them up unnoticed.
	start, written := time.Now().Add(-20*time.Minute).Truncate(time.Second), 0
	next := func(n int) []*client.Record {
		records := make([]*client.Record, n)
		for i := range records {
			at, partition := start.Add(time.Duration(written)*time.Second), []int32{0, 1, 1, 2, 2, 2}[written%6]
			e := entry{fmt.Sprintf("order-%d", written), fmt.Sprintf(`{"cents":%d}`, 7*written), at.UnixMilli()}
			records[i] = &client.Record{Topic: topic, Partition: partition, Timestamp: at, Key: []byte(e.Key), Value: []byte(e.Value)}
			l.Partitions[partition] = append(l.Partitions[partition], e)
			written++
		}
		return records
	}
	produceGRPC(t, c, next(300))
	produceKafka(t, kafkaAddrs, next(200))
	produceHTTP(t, c.Nodes[1], next(100))

	const markup = `<img src=x onerror=alert(1)>` + "\u202e\x1b"
	l.Groups = []group{
		consumeGRPC(t, c, group{"billing", "billing-1", []int64{100, 150, 30}}),
		consumeKafka(t, kafkaAddrs, group{"shipping", "shipping-1", []int64{90, 20, 299}}, kgo.ServerSideBalancer()),
		consumeKafka(t, kafkaAddrs, group{"a/b?c#%2F" + markup + strings.Repeat("g", 150), markup + strings.Repeat("c", 150), []int64{5, 200, 300}}),
		commitHTTP(t, c.Nodes[2], group{"reports", "", []int64{60, 70, 80}}),
	}
	c.WaitUploaded(topic, timeout)
	return l
}

func produceGRPC(t *testing.T, c *harness.Cluster, records []*client.Record) {
	t.Helper()
	p, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	require.NoError(t, p.ProduceSync(t.Context(), records...))
	require.NoError(t, p.Close(t.Context()))
}

func produceKafka(t *testing.T, addrs []string, records []*client.Record) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer cl.Close()
	var batch []*kgo.Record
	for _, r := range records {
		batch = append(batch, &kgo.Record{Topic: topic, Partition: r.Partition, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value})
	}
	require.NoError(t, cl.ProduceSync(t.Context(), batch...).FirstErr())
}

func produceHTTP(t *testing.T, n *harness.Node, records []*client.Record) {
	t.Helper()
	var batch []any
	for _, r := range records {
		batch = append(batch, map[string]any{
			"partition": r.Partition, "timestamp_ms": r.Timestamp.UnixMilli(), "key": string(r.Key), "value": string(r.Value),
		})
	}
	send(t, http.MethodPost, n.URL("/api/v1/topics/"+topic+"/records"), map[string]any{"records": batch})
}

func consumeGRPC(t *testing.T, c *harness.Cluster, g group) group {
	t.Helper()
	consumer, err := client.NewConsumer(c.Client(client.Config{ClientID: g.ClientID}), client.ConsumerConfig{
		Group: g.Name, Topics: []string{topic}, ManualCommit: true, MaxPollInterval: time.Hour,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Second)
		defer cancel()
		_ = consumer.Close(ctx) // The tests may have left the cluster without a quorum.
	})
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	_, err = consumer.Poll(ctx)
	require.NoError(t, err)
	offsets := make(map[client.TopicPartition]client.Committed)
	for p, offset := range g.Committed {
		offsets[client.TopicPartition{Topic: topic, Partition: int32(p)}] = client.Committed{Offset: offset}
	}
	require.NoError(t, consumer.CommitOffsets(ctx, offsets))
	return g
}

func consumeKafka(t *testing.T, addrs []string, g group, opts ...kgo.Opt) group {
	t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addrs...), kgo.WithContext(t.Context()), kgo.ClientID(g.ClientID),
		kgo.ConsumerGroup(g.Name), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	var last []*kgo.Record
	harness.Eventually(t, timeout, "the Kafka consumer has read its records", func(ctx context.Context) error {
		fetches := cl.PollFetches(ctx)
		for r := range fetches.RecordsAll() {
			if r.Offset+1 == g.Committed[r.Partition] {
				last = append(last, r)
			}
		}
		if len(last) < len(g.Committed) {
			return errors.Join(fmt.Errorf("it has read far enough in %d partitions", len(last)), fetches.Err())
		}
		return nil
	})
	require.NoError(t, cl.CommitRecords(t.Context(), last...))
	return g
}

func commitHTTP(t *testing.T, n *harness.Node, g group) group {
	t.Helper()
	var offsets []any
	for p, offset := range g.Committed {
		offsets = append(offsets, map[string]any{"partition": p, "offset": strconv.FormatInt(offset, 10)})
	}
	send(t, http.MethodPut, n.URL("/api/v1/groups/"+g.Name+"/offsets/"+topic), map[string]any{"offsets": offsets})
	return g
}

func send(t *testing.T, method, url string, body any) {
	t.Helper()
	data, err := json.Marshal(body)
	require.NoError(t, err)
	req, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(data))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Less(t, resp.StatusCode, 300, "%s %s: %s", method, url, text)
}
