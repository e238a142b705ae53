package integration_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	shopTopic      = "shop-events"
	shopPartitions = 6
	// recreatedTopic is created before the upgrade, and deleted and created again afterwards.
	recreatedTopic = "shop-recreated"
	// idleGroup commits once before the upgrade and never has a member.
	idleGroup  = "shop-idle"
	idleOffset = 3
)

// kafkaLoad runs two idempotent Kafka producers, plus one consumer group per group protocol. All clients authenticate
// with SCRAM, as a user with only the permissions that they need.
//
// Each partition has a single producer, and each record's value is its expected offset. A lost, duplicated or reordered
// record is therefore visible in the acknowledgements and in every read.
type kafkaLoad struct {
	cluster *harness.Cluster
	app     *kgo.Client
	groups  []*kafkaGroup
	// epochs are the leader epochs at the last check.
	epochs        map[int32]int32
	stopProducers []func()

	mu    sync.Mutex
	acked map[int32]int64 // the number of acknowledged records, by partition
}

// kafkaGroup is a consumer group of two members that commit after each poll.
type kafkaGroup struct {
	name string
	// protocol is the group's type in ListGroups.
	protocol string

	mu               sync.Mutex
	readOffsets      map[int32]int64 // all records below these offsets were read
	committedOffsets map[int32]int64 // the highest offsets whose commits were acknowledged
}

func startKafkaLoad(t *testing.T, c *harness.Cluster, addrs []string) *kafkaLoad {
	t.Helper()
	c.CreateTopic(shopTopic, shopPartitions, map[string]string{"retention.ms": "-1"})
	c.CreateTopic(recreatedTopic, shopPartitions+1, nil)
	admin := client.NewAdmin(c.Client(client.Config{}))
	require.NoError(t, admin.CreateUser(callContext(t), "shop", false))
	require.NoError(t, admin.AddACLs(callContext(t),
		allowACL("shop", "write", "topic", "shop-*"), allowACL("shop", "read", "topic", "shop-*"), allowACL("shop", "read", "group", "shop-*")))
	password, err := admin.SetPassword(callContext(t), "shop", "")
	require.NoError(t, err)
	connect := func(opts ...kgo.Opt) *kgo.Client {
		return newKafkaClient(t, addrs, asKafkaUser("shop", password, opts...)...)
	}

	l := &kafkaLoad{cluster: c, app: connect(topicsByName()), acked: make(map[int32]int64)}
	l.epochs = leaderEpochs(t, l.app, shopTopic) // this also waits until every node knows the user
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression()} {
		l.startProducer(t, connect(kgo.ProducerBatchCompression(codec), kgo.StopProducerOnDataLossDetected()), int32(i))
	}
	for protocol, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		g := &kafkaGroup{name: "shop-" + protocol, protocol: protocol, readOffsets: make(map[int32]int64), committedOffsets: make(map[int32]int64)}
		l.groups = append(l.groups, g)
		for range 2 {
			member := connect(append(opts, kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(shopTopic), kgo.DisableAutoCommit(),
				kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(500*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond))...)
			t.Cleanup(repeatInBackground(t, 250*time.Millisecond, func(ctx context.Context) { g.poll(ctx, t, member) }))
		}
	}
	l.waitAcked(t)
	require.NoError(t, kafkaMember{Group: idleGroup, Epoch: -1}.commit(callContext(t), l.app, shopTopic, 0, idleOffset))
	return l
}

// startProducer writes to every second partition, starting with partition first. It does not wait for responses, so
// several batches are in flight when a leader changes.
func (l *kafkaLoad) startProducer(t *testing.T, producer *kgo.Client, first int32) {
	t.Helper()
	var next int64
	stop := repeatInBackground(t, 50*time.Millisecond, func(context.Context) {
		want := next
		next++
		for partition := first; partition < shopPartitions; partition += 2 {
			record := &kgo.Record{Topic: shopTopic, Partition: partition, Value: fmt.Append(nil, want)}
			producer.Produce(t.Context(), record, func(r *kgo.Record, err error) { //nolint:contextcheck // a record in flight outlives the load
				switch {
				case t.Context().Err() != nil: // the test has already failed
				case err != nil || r.Offset != want:
					t.Errorf("record %d of partition %d got offset %d, error: %v", want, partition, r.Offset, err)
				default:
					l.mu.Lock()
					defer l.mu.Unlock()
					l.acked[partition]++
				}
			})
		}
	})
	t.Cleanup(stop)
	l.stopProducers = append(l.stopProducers, func() {
		stop()
		ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
		defer cancel()
		require.NoError(t, producer.Flush(ctx))
	})
}

// poll reads and commits once. Failed fetches and commits are expected while nodes restart. If the failures persist,
// waitCommitted fails the test.
func (g *kafkaGroup) poll(ctx context.Context, t *testing.T, member *kgo.Client) {
	t.Helper()
	defer member.AllowRebalance()
	pollCtx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	fetches := member.PollFetches(pollCtx)
	fetches.EachError(func(_ string, partition int32, err error) {
		if loss := new(kgo.ErrDataLoss); errors.As(err, &loss) || errors.Is(err, kerr.OffsetOutOfRange) {
			t.Errorf("group %s, partition %d: %v", g.name, partition, err)
		}
	})
	g.mu.Lock()
	fetches.EachRecord(func(r *kgo.Record) {
		if r.Offset > g.readOffsets[r.Partition] || string(r.Value) != strconv.FormatInt(r.Offset, 10) {
			t.Errorf("group %s read %q at offset %d of partition %d, after %d records", g.name, r.Value, r.Offset, r.Partition, g.readOffsets[r.Partition])
		}
		g.readOffsets[r.Partition] = max(g.readOffsets[r.Partition], r.Offset+1)
	})
	g.mu.Unlock()
	offsets := member.UncommittedOffsets()[shopTopic]
	if member.CommitUncommittedOffsets(ctx) != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for partition, o := range offsets {
		g.committedOffsets[partition] = max(g.committedOffsets[partition], o.Offset)
	}
}

func (g *kafkaGroup) commits() map[int32]int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.committedOffsets)
}

func (l *kafkaLoad) acks() map[int32]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.acked)
}

// waitAcked waits for more acknowledged records in every partition.
func (l *kafkaLoad) waitAcked(t *testing.T) {
	t.Helper()
	want := l.acks()
	for partition := range int32(shopPartitions) {
		want[partition] += 10
	}
	waitOffsets(t, "the producers get acknowledgements", want, l.acks)
}

// waitOffsets waits until the offset of each partition has reached the wanted one.
func waitOffsets(t *testing.T, what string, want map[int32]int64, offsets func() map[int32]int64) {
	t.Helper()
	harness.Eventually(t, syncTimeout, what, func(context.Context) error {
		now := offsets()
		for partition, offset := range want {
			if now[partition] < offset {
				return fmt.Errorf("partition %d is at %d, want %d", partition, now[partition], offset)
			}
		}
		return nil
	})
}

func (l *kafkaLoad) check(t *testing.T) {
	t.Helper()
	l.checkState(t)
	l.waitAcked(t)
	l.waitCommitted(t)
}

// waitCommitted waits until both groups have read and committed all records that were acknowledged before the call.
func (l *kafkaLoad) waitCommitted(t *testing.T) {
	t.Helper()
	acked := l.acks()
	for _, g := range l.groups {
		waitOffsets(t, g.name+" reads and commits", acked, g.commits)
	}
}

// checkState checks that no leader epoch or committed offset has decreased, and that ACLs are enforced.
func (l *kafkaLoad) checkState(t *testing.T) {
	t.Helper()
	epochs := leaderEpochs(t, l.app, shopTopic)
	requireNoneDecreased(t, "the leader epoch", l.epochs, epochs)
	l.epochs = epochs
	for _, g := range l.groups {
		acknowledged := g.commits()
		requireNoneDecreased(t, "the offset of "+g.name, acknowledged, committedKafkaOffsets(t, l.app, g.name, shopTopic))
	}
	require.Equal(t, map[int32]int64{0: idleOffset}, committedKafkaOffsets(t, l.app, idleGroup, shopTopic))
	for _, broker := range l.app.SeedBrokers() {
		_, err := kafkaLeaders(callContext(t), broker, "orders")
		require.ErrorIs(t, err, kerr.TopicAuthorizationFailed)
	}
}

func (l *kafkaLoad) stop(t *testing.T) {
	t.Helper()
	for _, stop := range l.stopProducers {
		stop()
	}
	l.waitCommitted(t)
	// Check the group protocols, because the client can silently fall back to the classic protocol, which would leave
	// KIP-848 untested.
	listed, err := kmsg.NewPtrListGroupsRequest().RequestWith(callContext(t), l.app)
	require.NoError(t, err)
	protocols := make(map[string]string)
	for _, g := range listed.Groups {
		protocols[g.Group] = g.GroupType
	}
	for _, g := range l.groups {
		require.Equal(t, g.protocol, strings.ToLower(protocols[g.name]), g.name)
	}
	l.checkRecreatedTopic(t)
	t.Logf("acknowledged Kafka records by partition: %v; leader epochs: %v", l.acks(), l.epochs)
}

// checkRecreatedTopic recreates a topic that the release created, and checks that its leader epochs do not decrease.
func (l *kafkaLoad) checkRecreatedTopic(t *testing.T) {
	t.Helper()
	before := leaderEpochs(t, l.app, recreatedTopic)
	require.NoError(t, client.NewAdmin(l.cluster.Client(client.Config{})).DeleteTopic(callContext(t), recreatedTopic))
	l.cluster.CreateTopic(recreatedTopic, shopPartitions+1, nil)
	requireNoneDecreased(t, "the leader epoch of the recreated topic", before, leaderEpochs(t, l.app, recreatedTopic))
}

func (l *kafkaLoad) verify(t *testing.T) {
	t.Helper()
	l.checkState(t)
	acked := l.acks()
	for _, n := range l.cluster.Nodes {
		for partition, values := range readValues(t, n, shopTopic) {
			require.Len(t, values, int(acked[partition]), "partition %d on %s", partition, n.ID)
			for offset, value := range values {
				require.Equal(t, strconv.FormatInt(offset, 10), value, "partition %d on %s", partition, n.ID)
			}
		}
	}
}

// readValues returns the values of a topic by partition and offset. The node reads them from its own replicas.
func readValues(t *testing.T, n *harness.Node, topic string) map[int32]map[int64]string {
	t.Helper()
	values := make(map[int32]map[int64]string)
	harness.Eventually(t, syncTimeout, n.ID+" serves "+topic, func(ctx context.Context) error {
		ends, err := n.HighWatermarks(ctx, topic)
		if err != nil {
			return err
		}
		for partition, end := range ends {
			values[partition] = make(map[int64]string)
			if err := n.Read(ctx, topic, partition, 0, end, func(r *streamhousev1.ConsumedRecord) error {
				values[partition][r.GetOffset()] = string(r.GetValue())
				return nil
			}); err != nil {
				return err
			}
		}
		return nil
	})
	return values
}
