package matrix_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	shclient "github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/gaps"
)

func TestMain(m *testing.M) { harness.Main(m) }

// cluster is shared by all cells. Each node has two Kafka listeners: a direct one, and a lossy one that advertises the
// address of a lossyProxy.
type cluster struct {
	// direct and lossy are the bootstrap addresses of the two listeners.
	direct, lossy string
	proxy         *lossyProxy
	admin         *kgo.Client
	nodes         *harness.Cluster
	grpcAdmin     *shclient.Admin
	compacted     map[string]*gaps.Topic
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{proxy: newLossyProxy(), compacted: make(map[string]*gaps.Topic)}
	nodes := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: gaps.Flags()})
	for _, n := range nodes.Nodes {
		proxied := harness.FreeAddr(t)
		c.direct, c.lossy = harness.FreeAddr(t), listen(t, proxied, c.proxy.forward)
		n.SetFlag("kafka-addr", "direct="+c.direct+",lossy="+proxied)
		n.SetFlag("kafka-advertise", "lossy="+c.lossy)
	}
	nodes.Start()
	nodes.WaitInSync(timeout)
	c.nodes, c.grpcAdmin = nodes, shclient.NewAdmin(nodes.Client(shclient.Config{}))
	var err error
	c.admin, err = kgo.NewClient(kgo.SeedBrokers(c.direct))
	require.NoError(t, err)
	t.Cleanup(c.admin.Close)
	return c
}

// compactedTopic returns the compacted topic that the cells with these codecs share. It creates the topic on first use,
// and is not safe for concurrent use.
func (c *cluster) compactedTopic(t *testing.T, codecs []string) *gaps.Topic {
	t.Helper()
	name := "compacted-" + strings.Join(codecs, "-")
	if c.compacted[name] == nil {
		c.compacted[name] = gaps.Create(t, c.nodes, c.direct, name, codecs)
	}
	return c.compacted[name]
}

// topic is the topic of one cell. The cell's consumer group has the same name.
type topic struct {
	*cluster
	name       string
	partitions int32
}

// createTopic creates a topic, and waits until every partition has a responsive leader.
func (c *cluster) createTopic(t *testing.T, name string, partitions int32) topic {
	t.Helper()
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}}
	created := topic{cluster: c, name: name, partitions: partitions}
	harness.Eventually(t, timeout, "create topic "+name, func(ctx context.Context) error {
		response, err := request.RequestWith(ctx, c.admin)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		_, _, err = created.endOffsets(ctx)
		return err
	})
	return created
}

// endOffsets returns the end offset of each non-empty partition, and the sum of those offsets.
func (tp topic) endOffsets(ctx context.Context) (ends map[int32]int64, total int, err error) {
	return tp.listEnds(ctx, readUncommitted)
}

// The isolation levels of Kafka's protocol.
const (
	readUncommitted int8 = iota
	readCommitted
)

// listEnds is like endOffsets, but returns the ends that a reader with the given isolation level sees.
func (tp topic) listEnds(ctx context.Context, isolation int8) (ends map[int32]int64, total int, err error) {
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = isolation
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: tp.name}}
	for i := range tp.partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, -1
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, p)
	}
	response, err := request.RequestWith(ctx, tp.admin)
	if err != nil {
		return nil, 0, err
	}
	ends = make(map[int32]int64)
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, 0, fmt.Errorf("partition %d: %w", p.Partition, err)
			}
			if p.Offset > 0 {
				ends[p.Partition] = p.Offset
				total += int(p.Offset)
			}
		}
	}
	return ends, total, nil
}

// read waits until the topic has at least minRecords records, and then returns all records and the end offsets. The
// wait is needed because writes with acks=0 may still be in flight.
func (tp topic) read(t *testing.T, minRecords int) (records []*kgo.Record, ends map[int32]int64) {
	t.Helper()
	var total int
	harness.Eventually(t, timeout, "list the end offsets of "+tp.name, func(ctx context.Context) (err error) {
		if ends, total, err = tp.endOffsets(ctx); err == nil && total < minRecords {
			return fmt.Errorf("the topic has %d records; expected at least %d", total, minRecords)
		}
		return err
	})
	consumer, err := kgo.NewClient(kgo.SeedBrokers(tp.direct), kgo.ConsumeTopics(tp.name), kgo.FetchMaxWait(100*time.Millisecond))
	require.NoError(t, err)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for len(records) < total {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err(), "read %d of %d records", len(records), total)
		records = append(records, fetches.Records()...)
	}
	return records, ends
}

// committed returns the positive committed offsets of a group that reads the topic.
func (tp topic) committed(t *testing.T, group string) map[int32]int64 {
	t.Helper()
	offsets := make(map[int32]int64)
	// The request fails while a transaction's offsets are pending.
	harness.Eventually(t, timeout, "fetch the offsets of "+group, func(ctx context.Context) error {
		request := kmsg.NewPtrOffsetFetchRequest()
		request.Group, request.RequireStable = group, true
		response, err := request.RequestWith(ctx, tp.admin)
		if err != nil {
			return err
		}
		errs := []error{kerr.ErrorForCode(response.ErrorCode)}
		for _, topic := range response.Topics {
			require.Equal(t, tp.name, topic.Topic)
			for _, p := range topic.Partitions {
				if errs = append(errs, kerr.ErrorForCode(p.ErrorCode)); p.Offset > 0 {
					offsets[p.Partition] = p.Offset
				}
			}
		}
		return errors.Join(errs...)
	})
	return offsets
}
