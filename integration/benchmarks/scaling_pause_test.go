package benchmarks

import (
	"context"
	"errors"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Each client of a pauseRun has a partition of its own.
const (
	goPartition = iota
	kafkaPartition
	pausePartitions
)

// pauses holds one pause in milliseconds for each event, by partition.
type pauses [pausePartitions][]float64

// pauseRun measures the pauses of two producers with default settings, each of which writes 1,000 records per second.
type pauseRun struct {
	b       *testing.B
	cluster *harness.Cluster
	gaps    ackGaps
}

// measureMovePauses compares a producer's pause during a move with its pause during a failover, and with its pause
// during a move while the object store is slow.
func measureMovePauses(b *testing.B) {
	b.Helper()
	c, addrs := startForMoves(b, memoryDir(b), nil)
	c.CreateTopic(topicName, pausePartitions, nil)
	moveTopic(b, c, topicName, 0)
	r := &pauseRun{b: b, cluster: c}
	stopAndVerify := r.startProducers(addrs)
	var undisturbed, moves, slowMoves, failovers pauses
	for b.Loop() {
		r.gaps.awaitFirst(b, pausePartitions)
		alternate(fullOrShort(2, 1), func() { r.measureMoves(&moves, &undisturbed) }, func() {
			defer c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Delay: 5 * time.Second})()
			r.measureMoves(&slowMoves, new(pauses))
		})
		for range fullOrShort(5, 1) {
			leader := c.ShardLeader(shardOf(c, topicName))
			r.measure(&failovers, leader.Kill)
			leader.Start()
			c.WaitInSync(time.Minute)
		}
	}
	stopAndVerify()
	for partition, name := range []string{goPartition: "Go client", kafkaPartition: "Kafka client"} {
		p99 := percentile(moves[partition], 99)
		b.Logf("%s: moves %.0f, with late PUTs %.0f, failovers %.0f ms", name, moves[partition], slowMoves[partition], failovers[partition])
		addResult(result{label: name + ": pause without a move, p50", value: median(undisturbed[partition]), unit: "ms"})
		addResult(result{label: name + ": pause without a move, p99", value: percentile(undisturbed[partition], 99), unit: "ms"})
		addResult(result{label: name + ": pause during a move, p50", value: median(moves[partition]), unit: "ms"})
		addResult(result{label: name + ": pause during a move, p99", value: p99, unit: "ms", target: atMost(200)})
		failover := median(failovers[partition])
		addResult(result{label: name + ": p99 of a move vs. p50 of a failover", value: p99 / failover, target: atMost(0.3)})
		addQuotient(name+": each PUT 5 s late vs. on time, p50", "ms", atMost(1.2), median(slowMoves[partition]), median(moves[partition]))
		addQuotient(name+": each PUT 5 s late vs. on time, p99", "ms", atMost(1.2), percentile(slowMoves[partition], 99), p99)
	}
}

// memoryDir returns a directory in memory for the S3 server, or "" if there is none. The server does not fsync. On the
// nodes' disk, the periodic writeback of its objects would stall their fsyncs for longer than the delays that are measured.
func memoryDir(b *testing.B) string {
	b.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "streamhouse-objects-") //nolint:usetesting // b.TempDir is not in memory
	if err != nil {
		b.Log("the S3 server shares the nodes' disk:", err)
		return ""
	}
	b.Cleanup(func() { require.NoError(b, os.RemoveAll(dir)) })
	return dir
}

// measureMoves measures half of a series of 100 moves. A measurement without a move precedes each, and shows how much of
// the pauses is due to stalls of the machine.
func (r *pauseRun) measureMoves(moves, undisturbed *pauses) {
	shard := shardOf(r.cluster, topicName)
	for range fullOrShort(50, 3) {
		shard = (shard + 1) % movableShards
		r.measure(undisturbed, func() {})
		r.measure(moves, func() { moveTopic(r.b, r.cluster, topicName, shard) })
	}
}

// measure appends the longest time between two acknowledgements around an event. The measurement continues after the
// producers have resumed, because a client may pause again when it switches to the new leader.
func (r *pauseRun) measure(into *pauses, event func()) {
	r.gaps.reset()
	sleep(r.b.Context(), 20*time.Millisecond)
	event()
	r.gaps.awaitFirst(r.b, pausePartitions)
	sleep(r.b.Context(), 100*time.Millisecond)
	r.gaps.awaitFirst(r.b, pausePartitions)
	for partition := range int32(pausePartitions) {
		into[partition] = append(into[partition], r.gaps.worst([]int32{partition}).Seconds()*1e3)
	}
}

// startProducers starts both producers. The returned function stops them, and checks that the topic has each record
// once and in order.
func (r *pauseRun) startProducers(kafkaAddrs []string) (stopAndVerify func()) {
	b, data := r.b, dataset{topic: topicName, partitions: pausePartitions}
	viaGo, err := client.NewProducer(r.cluster.Client(client.Config{}), client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(b, err)
	viaKafka := data.producer(b, kafkaAddrs)
	observeKafka := func(record *kgo.Record, err error) {
		r.gaps.observe(&client.Record{Partition: record.Partition, Timestamp: record.Timestamp}, err)
	}
	running, stop := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	b.Cleanup(wg.Wait)
	wg.Go(func() {
		content := incompressibleValue()
		for due := time.Now(); running.Err() == nil; due = due.Add(time.Millisecond) {
			sleep(running, time.Until(due))
			now := time.Now()
			record := &client.Record{Topic: topicName, Partition: goPartition, Value: numbered(content, data.records+goPartition), Timestamp: now}
			if err := viaGo.Produce(b.Context(), record, r.gaps.observe); err != nil { //nolint:contextcheck // stopping must not cancel buffered records
				r.gaps.observe(record, err)
				return
			}
			value := numbered(content, data.records+kafkaPartition)
			viaKafka.Produce(b.Context(), &kgo.Record{Partition: kafkaPartition, Value: value, Timestamp: now}, observeKafka) //nolint:contextcheck // as above
			data.records += pausePartitions
		}
	})
	return func() {
		stop()
		wg.Wait()
		require.NoError(b, errors.Join(viaKafka.Flush(b.Context()), viaGo.Flush(b.Context()), viaGo.Close(b.Context())))
		require.NoError(b, errors.Join(r.gaps.errs...))
		ends, err := r.cluster.Nodes[0].HighWatermarks(b.Context(), topicName)
		require.NoError(b, err)
		each := data.records / pausePartitions
		require.Equal(b, map[int32]int64{goPartition: each, kafkaPartition: each}, ends)
		data.readAll(b, goConsumers(r.cluster))
	}
}
