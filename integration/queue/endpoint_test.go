package queue_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// longLock outlasts every wait, so that no expiry hides a record that is stuck, or repeats one on a slow machine.
const longLock = "600000"

// endpoint is StreamHouse or Apache Kafka, as Kafka clients see it.
type endpoint struct {
	t     *testing.T
	addrs []string
	kafka *kgo.Client

	mu sync.Mutex
	// jobs holds the values of each topic. The key of a record is its index.
	jobs map[string][]string
}

func connect(t *testing.T, addrs []string) *endpoint {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return &endpoint{t: t, addrs: addrs, kafka: cl, jobs: make(map[string][]string)}
}

// prepareGroup creates a topic, and configures a share group of the same name, which its first consumer will create.
func (e *endpoint) prepareGroup(name string, partitions int32, config map[string]string) {
	e.t.Helper()
	all := map[string]string{groupconfig.AutoOffsetReset: "earliest", groupconfig.LockDurationMs: longLock}
	maps.Copy(all, config)
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name}
	for key, value := range all {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, resource)
	resp, err := req.RequestWith(callContext(e.t), e.kafka)
	require.NoError(e.t, err)
	require.NoError(e.t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
	_, err = kadm.NewClient(e.kafka).CreateTopic(callContext(e.t), partitions, -1, nil, name)
	require.NoError(e.t, err)
}

// produce writes n jobs to the partitions in turn. They repeat the given actions, or else are to be accepted.
func (e *endpoint) produce(topic string, n int, actions ...string) {
	e.t.Helper()
	require.NoError(e.t, e.tryProduce(callContext(e.t), topic, n, actions))
}

func (e *endpoint) tryProduce(ctx context.Context, topic string, n int, actions []string) error {
	if len(actions) == 0 {
		actions = []string{"accept"}
	}
	records := make([]*kgo.Record, n)
	e.mu.Lock()
	for i := range records {
		key := len(e.jobs[topic])
		action := actions[key%len(actions)]
		e.jobs[topic] = append(e.jobs[topic], action)
		records[i] = &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(key)), Value: []byte(action)}
	}
	e.mu.Unlock()
	return e.kafka.ProduceSync(ctx, records...).FirstErr()
}

func (e *endpoint) produced(topic string) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.jobs[topic]
}

// keepProducing writes up to 120 jobs a second until the returned function is called.
func (e *endpoint) keepProducing(topic string, actions ...string) (stop func()) {
	ctx, cancel := context.WithCancel(e.t.Context())
	done := make(chan error, 1)
	go func() {
		var err error
		for err == nil && pause.For(ctx, 100*time.Millisecond) == nil {
			err = e.tryProduce(e.t.Context(), topic, 12, actions) //nolint:contextcheck // a canceled write would have an unknown outcome
		}
		done <- err
	}()
	return func() {
		cancel()
		require.NoError(e.t, <-done)
	}
}

// awaitDrained waits until a queue has the lag 0 in all of its partitions.
func (e *endpoint) awaitDrained(name string) time.Duration {
	e.t.Helper()
	return await(e.t, name+" is drained", func(ctx context.Context) error {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: name}}
		resp, err := req.RequestWith(ctx, e.kafka)
		if err != nil {
			return err
		}
		if len(resp.Groups) == 0 || len(resp.Groups[0].Topics) == 0 {
			return fmt.Errorf("no topics in %+v", resp.Groups)
		}
		for _, topic := range resp.Groups[0].Topics {
			for _, p := range topic.Partitions {
				if p.Lag != 0 || p.ErrorCode != 0 {
					err = errors.Join(err, fmt.Errorf("partition %d has the lag %d from offset %d", p.Partition, p.Lag, p.StartOffset), kerr.ErrorForCode(p.ErrorCode))
				}
			}
		}
		return err
	})
}
