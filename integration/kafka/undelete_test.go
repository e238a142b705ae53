package kafka_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// position locates a record in its topic.
type position struct {
	partition int32
	offset    int64
}

// keyedLoad writes records with distinct keys through franz-go, and notes where they were acknowledged.
type keyedLoad struct {
	client *kgo.Client

	mu    sync.Mutex
	sent  int                 // guarded by mu
	acked map[position]string // guarded by mu
}

// write writes n records, and returns the first error.
func (l *keyedLoad) write(ctx context.Context, n int) error {
	records := make([]*kgo.Record, n)
	l.mu.Lock()
	for i := range records {
		l.sent++
		records[i] = kgo.KeyStringRecord(strconv.Itoa(l.sent), "value")
	}
	l.mu.Unlock()
	results := l.client.ProduceSync(ctx, records...)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range results {
		if r.Err == nil {
			l.acked[position{r.Record.Partition, r.Record.Offset}] = string(r.Record.Key)
		}
	}
	return results.FirstErr()
}

// repeat calls f every 20 ms in the background, until stop is called or the test ends.
func repeat(t *testing.T, f func(i int)) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; pause.For(ctx, 20*time.Millisecond) == nil; i++ {
			f(i)
		}
	})
	t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

// groupReader reads at least count records as a member of a group, commits them, and returns their keys.
type groupReader func(group string, count int) map[position]string

// groupReaders returns a reader of a topic for each client.
func (c *cluster) groupReaders(t *testing.T, topic string) map[string]groupReader {
	t.Helper()
	driver := func(command []string) groupReader {
		return func(group string, count int) map[position]string {
			keys := make(map[position]string)
			args := slices.Concat(command[1:], []string{"consume", c.addrs[0], topic, strconv.Itoa(count), group})
			for line := range strings.Lines(run(t, "", nil, command[0], args...)) {
				var at position
				var key string
				if _, err := fmt.Sscanf(line, "record %d %d %s", &at.partition, &at.offset, &key); err == nil {
					keys[at] = key
				}
			}
			return keys
		}
	}
	return map[string]groupReader{
		"java":       driver(javaProgram(t, "matrix/drivers/java/Driver.java")),
		"librdkafka": driver(librdkafkaProgram(t, "matrix/drivers/python/librdkafka_driver.py")),
		"franz-go": func(group string, count int) map[position]string {
			ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
			defer cancel()
			cl := c.kgo(t, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
			defer cl.Close()
			keys := make(map[position]string)
			for len(keys) < count {
				fetches := cl.PollRecords(ctx, count-len(keys))
				require.NoError(t, fetches.Err())
				fetches.EachRecord(func(r *kgo.Record) { keys[position{r.Partition, r.Offset}] = string(r.Key) })
			}
			require.NoError(t, cl.CommitUncommittedOffsets(ctx))
			return keys
		},
	}
}

// countRecords returns the number of a topic's records, and how many of them await their upload.
func (c *cluster) countRecords(t *testing.T, topic string) (total, pending int) {
	t.Helper()
	described := c.Topic(topic)
	ends, err := c.Nodes[0].HighWatermarks(t.Context(), topic)
	require.NoError(t, err)
	for _, p := range described.GetPartitions() {
		total += int(ends[p.GetPartition()])
		pending += int(ends[p.GetPartition()] - p.GetUploadedEndOffset())
	}
	return total, pending
}

// testDeletionUnderLoad deletes a topic whose newest records exist only in the nodes' logs.
func testDeletionUnderLoad(t *testing.T, c *cluster) {
	t.Helper()
	const topic, uploaded, pending = "orders", 3000, 10_000
	c.CreateTopic(topic, partitions, nil)
	load := &keyedLoad{client: c.kgo(t, kgo.DefaultProduceTopic(topic)), acked: make(map[position]string)}
	require.NoError(t, load.write(t.Context(), uploaded))
	c.WaitUploaded(topic, syncTimeout)
	readers, readBefore := c.groupReaders(t, topic), make(map[string]map[position]string)
	for name, read := range readers {
		readBefore[name] = read(name, uploaded/4)
	}

	heal := c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: harness.SegmentSuffix, Hang: true})
	defer heal()
	require.NoError(t, load.write(t.Context(), pending))
	stop := repeat(t, func(int) { _ = load.write(t.Context(), 10) }) // Writes fail while the topic is deleted.
	c.tool(t, kafkaTopics, "--delete", "--topic", topic)
	c.waitEvent(t, fromKafkaTool, "delete topic "+topic)
	_, err := client.NewAdmin(c.Client(client.Config{})).DescribeTopic(t.Context(), topic)
	require.ErrorIs(t, err, client.ErrTopicNotFound)
	require.Contains(t, c.cli(t, "topic", "list", "--deleted"), topic)

	c.cli(t, "topic", "undelete", topic)
	c.waitEvent(t, "undelete topic "+topic)
	_, stillPending := c.countRecords(t, topic)
	require.Greater(t, stillPending, pending)
	heal()
	harness.Eventually(t, syncTimeout, "the same producer writes again", func(ctx context.Context) error { return load.write(ctx, 100) })
	stop()
	c.WaitUploaded(topic, syncTimeout)

	total, _ := c.countRecords(t, topic)
	for name, read := range readers {
		all := read(name+"-new", total)
		for at, key := range load.acked {
			require.Equal(t, key, all[at], "%s at %+v", name, at)
		}
		resumed := read(name, total-len(readBefore[name]))
		require.Len(t, resumed, total-len(readBefore[name]), name)
		maps.Copy(resumed, readBefore[name])
		require.True(t, maps.Equal(all, resumed), "the group of %s has read %d distinct records of %d", name, len(resumed), total)
	}
}
