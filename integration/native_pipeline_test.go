package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	pipelineGroup, pipelineInput, pipelineOutput = "copiers", "numbers", "copies"
	pipelinePartitions                           = 6
)

// nativePipeline describes a run in which worker processes copy numbered records with client.Transactor.
type nativePipeline struct {
	records, workers int
	// The input is spread over the duration. After each interval, one node and one worker are killed and restarted.
	duration, killInterval time.Duration
}

// run checks that each input has exactly one output, both for a consumer that reads during the kills and for one that
// reads the whole output afterward.
func (p nativePipeline) run(t *testing.T, c *harness.Cluster) {
	t.Helper()
	cl := c.Client(client.Config{})
	spec := harness.TransactorSpec{Group: pipelineGroup, Input: pipelineInput, Output: pipelineOutput, Session: 3 * time.Second}
	workers := make([]*harness.Process, p.workers)
	for i := range workers {
		workers[i] = c.StartTransactor("worker-"+strconv.Itoa(i), spec)
	}
	requireWorkersRunning := func() {
		for _, w := range workers {
			require.True(t, w.Running(), "a worker has failed: %s", w.LogTail())
		}
	}
	live := newOutputTally(t, cl, p.records)
	reading, stopReading := context.WithCancel(t.Context())
	defer stopReading()
	var writer, reader errgroup.Group
	writer.Go(func() error { return p.writeInput(t.Context(), cl) })
	reader.Go(func() error {
		for reading.Err() == nil {
			if err := live.poll(reading); err != nil {
				return err
			}
			_ = pause.For(reading, 20*time.Millisecond) // larger polls save CPU time
		}
		return nil
	})
	kills := 0
	for start := time.Now(); time.Duration(kills+1)*p.killInterval < p.duration; kills++ {
		holdFault(time.Until(start.Add(time.Duration(kills+1) * p.killInterval)))
		requireWorkersRunning()
		node, worker := c.Nodes[kills%len(c.Nodes)], kills%len(workers)
		if kills%2 == 0 { // the group's coordinator also decides its transactions
			if g, err := client.NewAdmin(cl).DescribeGroup(callContext(t), pipelineGroup); err == nil && g.Coordinator != "" {
				node = c.Node(g.Coordinator)
			}
		}
		node.Kill()
		workers[worker].Kill()
		node.Start()
		workers[worker] = c.StartTransactor("worker-"+strconv.Itoa(worker), spec)
	}
	duringKills := live.total.Load()
	require.NoError(t, writer.Wait())
	harness.Eventually(t, syncTimeout, "the group has committed all input", func(ctx context.Context) error {
		requireWorkersRunning()
		offsets, err := client.NewAdmin(cl).CommittedOffsets(ctx, pipelineGroup, pipelineInput)
		total := 0
		for _, o := range offsets {
			total += int(o.Offset)
		}
		if err == nil && total != p.records {
			err = fmt.Errorf("committed %d of %d records", total, p.records)
		}
		return err
	})
	for _, w := range workers {
		w.Kill()
	}
	ends, logEnd := make(map[int32]int64), int64(0)
	harness.Eventually(t, syncTimeout, "no transaction is open", func(ctx context.Context) error {
		logEnd = 0
		for number := range int32(pipelinePartitions) {
			bounds, err := partitionBounds(ctx, c, pipelineOutput, number)
			if err != nil {
				return err
			}
			if bounds.GetLastStableOffset() != bounds.GetLogEndOffset() {
				return fmt.Errorf("partition %d is stable only up to offset %d", number, bounds.GetLastStableOffset())
			}
			ends[number], logEnd = bounds.GetHighWatermark(), logEnd+bounds.GetLogEndOffset()
		}
		return nil
	})
	stopReading()
	require.NoError(t, reader.Wait())
	live.requireComplete(t, ends)
	newOutputTally(t, cl, p.records).requireComplete(t, ends)
	t.Logf("copied %d records, %d of them before the last of %d kills; the output also has %d markers and aborted records",
		p.records, duringKills, kills, logEnd-int64(p.records))
}

// writeInput writes the numbers in bursts, because each burst costs a transaction for every worker.
func (p nativePipeline) writeInput(ctx context.Context, cl *client.Client) error {
	producer, err := client.NewProducer(cl, client.ProducerConfig{Partitioner: client.Manual, DeliveryTimeout: 5 * time.Minute})
	if err != nil {
		return err
	}
	for start, next := time.Now(), 0; next < p.records && err == nil; {
		due := min(int(float64(p.records)*float64(time.Since(start))/float64(p.duration)), p.records)
		for ; next < due && err == nil; next++ {
			err = producer.Produce(ctx, &client.Record{Topic: pipelineInput, Partition: int32(next % pipelinePartitions), Value: []byte(strconv.Itoa(next))}, nil)
		}
		err = errors.Join(err, pause.For(ctx, 100*time.Millisecond))
	}
	return errors.Join(err, producer.Close(ctx))
}

// partitionBounds returns the ends of a partition according to its leader.
func partitionBounds(ctx context.Context, c *harness.Cluster, topic string, number int32) (*streamhousev1.ConsumeResponse, error) {
	described, err := c.TryTopic(ctx, topic)
	if err != nil {
		return nil, err
	}
	leader := c.Node(described.GetPartitions()[number].GetLeader())
	listed, err := leader.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
		Topic: topic, Partitions: []int32{number}, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true},
	})
	if err != nil {
		return nil, err
	}
	return leader.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topic, Partition: number, Offset: listed.GetOffsets()[0].GetOffset(), MaxRecords: 1})
}

// outputTally reads the output and records which numbers it has seen.
type outputTally struct {
	consumer *client.Consumer
	seen     []bool
	total    atomic.Int64
}

func newOutputTally(t *testing.T, cl *client.Client, records int) *outputTally {
	t.Helper()
	cfg := client.ConsumerConfig{MaxPollRecords: 10_000}
	for number := range int32(pipelinePartitions) {
		cfg.Partitions = append(cfg.Partitions, client.TopicPartition{Topic: pipelineOutput, Partition: number})
	}
	consumer, err := client.NewConsumer(cl, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = consumer.Close(context.Background()) })
	return &outputTally{consumer: consumer, seen: make([]bool, records)}
}

// poll reads the next records, and fails if one of them is a duplicate. It returns nil when ctx is done.
func (o *outputTally) poll(ctx context.Context) error {
	records, err := o.consumer.Poll(ctx)
	if err != nil && ctx.Err() == nil {
		return err
	}
	for _, r := range records {
		n, err := strconv.Atoi(string(r.Value))
		if err != nil || n < 0 || n >= len(o.seen) || o.seen[n] {
			return fmt.Errorf("the output %q at offset %d of partition %d is a duplicate or has no input", r.Value, r.Offset, r.Partition)
		}
		o.seen[n] = true
	}
	o.total.Add(int64(len(records)))
	return nil
}

// requireComplete reads up to the given end of each partition, and requires an output for every input.
func (o *outputTally) requireComplete(t *testing.T, ends map[int32]int64) {
	t.Helper()
	deadline := time.Now().Add(syncTimeout)
	for number, end := range ends {
		for {
			position, err := o.consumer.Position(client.TopicPartition{Topic: pipelineOutput, Partition: number})
			require.NoError(t, err)
			if position >= end {
				break
			}
			require.True(t, time.Now().Before(deadline), "partition %d was read up to offset %d of %d", number, position, end)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err = o.poll(ctx)
			cancel()
			require.NoError(t, err)
		}
	}
	require.Equal(t, -1, slices.Index(o.seen, false), "an input has no output; %d of %d have one", o.total.Load(), len(o.seen))
}

func startPipelineCluster(t *testing.T, flags map[string]string) *harness.Cluster {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(flags)})
	c.CreateTopic(pipelineInput, pipelinePartitions, nil)
	c.CreateTopic(pipelineOutput, pipelinePartitions, nil)
	return c
}
