package kafka_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
)

// Like aiokafka, this producer does not renumber its batches after a rejection. Each request uses a new connection.
func TestProducerWritesAfterItsFirstBatchWasRejected(t *testing.T) {
	t.Parallel()
	const topic = "first"
	c := startCluster(t)
	c.CreateTopic(topic, 1, map[string]string{"cleanup.policy": "compact"})
	p, admin := peer{addr: c.addrs[0], versions: versionsOf(t, c.addrs[0])}, client.NewAdmin(c.Client(client.Config{}))
	write := func(want error, batch []byte) (offset int64) {
		harness.Eventually(t, time.Minute, "the batch has its outcome", func(context.Context) error {
			res := p.request(t, leaderOf(t, p.addr, topic), produce(0, batch)(topic)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
			err := kerr.ErrorForCode(res.ErrorCode)
			if offset = res.BaseOffset; kerr.IsRetriable(err) {
				return err
			}
			require.Equal(t, want, err)
			return nil
		})
		return offset
	}
	var next int64
	for name, event := range map[string]func(){
		"a reconnection": func() {},
		"a restart": func() {
			c.Nodes[slices.Index(c.addrs, leaderOf(t, p.addr, topic))].Stop()
			c.Start()
			c.WaitInSync(syncTimeout)
		},
		"a leader transfer": func() { c.transferPartition(t, p, topic) },
		"a move": func() {
			harness.Eventually(t, time.Minute, "the partition moves", func(ctx context.Context) error {
				described, err := admin.DescribeTopic(ctx, topic)
				if err != nil {
					return err
				}
				moves, err := admin.MovePartitions(ctx, topic, client.ToShard(described.Partitions[0].Shard^1))
				if err == nil {
					_, err = admin.AwaitMoves(ctx, moves)
				}
				return err
			})
		},
	} {
		var id int64
		harness.Eventually(t, time.Minute, "a producer id", func(context.Context) error {
			res := p.request(t, p.addr, kmsg.NewPtrInitProducerIDRequest()).(*kmsg.InitProducerIDResponse)
			id = res.ProducerID
			return kerr.ErrorForCode(res.ErrorCode)
		})
		write(kerr.InvalidRecord, encodeBatch(1, fromProducer(id, 0, 0), func(d *batchDraft) { d.records[0].Key = nil }))
		event()
		for _, sequence := range []int32{1, 2} {
			require.Equal(t, next, write(nil, encodeBatch(1, fromProducer(id, 0, sequence))), "after %s", name)
			next++
		}
	}
}

// All nodes stay healthy, so only the retries themselves show that the first batch may still be in flight.
func TestKafkaJSKeepsAFirstBatchWhoseConnectionStalls(t *testing.T) {
	t.Parallel()
	const topic = "stalled"
	modules := install.Npm(t, "kafkajs", "kafkajs@2.2.4")
	c := startCluster(t)
	c.CreateTopic(topic, 1, nil)
	p := peer{addr: c.addrs[0], versions: versionsOf(t, c.addrs[0])}

	// Two timeouts outlast the node's shortest wait. With the default of KafkaJS, they outlast the next longer one too.
	timeoutMs := "12000"
	if harness.Nightly() {
		timeoutMs = "30000"
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	producer := exec.CommandContext(ctx, "node", "clients/stalled_first.js", p.addr, topic, timeoutMs)
	producer.Env, producer.Stderr = append(os.Environ(), "NODE_PATH="+modules), t.Output()
	stdin, err := producer.StdinPipe()
	require.NoError(t, err)
	stdout, err := producer.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, producer.Start())
	_, err = fmt.Fscanf(stdout, "stalled\n")
	require.NoError(t, err)

	former := leaderOf(t, p.addr, topic)
	c.transferPartition(t, p, topic)
	harness.Eventually(t, time.Minute, "all nodes name the new leader", func(context.Context) error {
		for _, addr := range c.addrs {
			if leaderOf(t, addr, topic) == former {
				return fmt.Errorf("%s names the former leader", addr)
			}
		}
		return nil
	})
	require.NoError(t, stdin.Close())
	require.NoError(t, producer.Wait(), "all records must be acknowledged")
	require.ElementsMatch(t, []string{"first", "second", "third"}, strings.Fields(run(t, "", nil, "kcat", "-b", p.addr, "-C", "-t", topic, "-e", "-q")))
}
