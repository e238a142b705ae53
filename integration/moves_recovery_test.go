package integration_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafkatxn"
	"github.com/streamhouse/streamhouse/internal/pause"
)

func TestSlotMovesAndRecovery(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Flags: stableLeaderFlags(nil)})
	addrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	if t.Run("groups and transactions survive the loss of their shard", func(t *testing.T) { testCoordinatorsMove(t, c, addrs) }) {
		t.Run("all nodes are lost during moves", func(t *testing.T) { testRecoveryDuringMoves(t, c) })
	}
}

// nameInShard returns a group name or transactional id that a new cluster of three shards places in the given one.
func nameInShard(prefix string, shard uint32) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(prefix, "-", i); fsm.SlotOf(name)%3 == shard {
			return name
		}
	}
}

// testCoordinatorsMove reduces the cluster to shard 0.
func testCoordinatorsMove(t *testing.T, c *harness.Cluster, addrs []string) {
	t.Helper()
	const topic = "coordinated"
	c.CreateTopic(topic, 3, nil)
	cl := c.Client(client.Config{})
	admin, producer := client.NewAdmin(cl), newKafkaClient(t, addrs)

	// Each member has a function that reads the next record and commits it.
	members := make(map[string]func() string)
	native := nameInShard("native", 1)
	consumer, err := client.NewConsumer(cl, client.ConsumerConfig{Group: native, Topics: []string{topic}, ManualCommit: true, MaxPollRecords: 1})
	require.NoError(t, err)
	defer func() { require.NoError(t, consumer.Close(t.Context())) }()
	members[native] = func() string {
		records, err := consumer.Poll(callContext(t))
		require.NoError(t, err)
		require.NoError(t, consumer.CommitRecords(callContext(t), records...))
		return string(records[0].Value)
	}
	for name, opts := range map[string][]kgo.Opt{nameInShard("classic", 2): nil, nameInShard("consumer", 1): {kgo.ServerSideBalancer()}} {
		member := newKafkaClient(t, addrs, append(opts,
			kgo.ConsumerGroup(name), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
		members[name] = func() string {
			fetches := member.PollRecords(callContext(t), 1)
			require.NoError(t, fetches.Err())
			require.NoError(t, member.CommitRecords(callContext(t), fetches.Records()...))
			return string(fetches.Records()[0].Value)
		}
	}
	require.NoError(t, producer.ProduceSync(callContext(t), &kgo.Record{Topic: topic, Value: []byte("first")}).FirstErr())
	before := make(map[string]client.Group)
	for name, next := range members {
		require.Equal(t, "first", next(), name)
		before[name], err = admin.DescribeGroup(callContext(t), name)
		require.NoError(t, err)
		require.NotZero(t, before[name].Shard)
	}
	id := nameInShard("transaction", 2)
	transactor := kafkatxn.Open(t, addrs, id, topic, []int32{0, 1, 2}, kgo.DialTLSConfig(harness.ClientTLS()))

	ctx, stop := context.WithCancel(t.Context())
	var lister sync.WaitGroup
	lister.Go(func() {
		for pause.For(ctx, 50*time.Millisecond) == nil {
			groups, err := admin.ListGroups(t.Context()) //nolint:contextcheck // stopping must not cancel a request in flight
			if assert.NoError(t, err) {
				assert.Len(t, groups, len(members))
			}
		}
	})
	defer lister.Wait()
	defer stop()
	setShardCount(t, c, 0)
	stop()

	open, err := admin.ListTransactions(callContext(t), client.TransactionFilter{})
	require.NoError(t, err)
	require.Empty(t, open.UnavailableShards)
	require.Len(t, open.Transactions, 1)
	require.Equal(t, client.TransactionOpen, open.Transactions[0].State)
	require.NoError(t, transactor.EndTransaction(callContext(t), kgo.TryCommit))
	for name, next := range members {
		require.Equal(t, map[int32]int64{0: 1}, committedKafkaOffsets(t, producer, name, topic), name)
		require.Equal(t, []string{id, id, id}, []string{next(), next(), next()}, name)
		after, err := admin.DescribeGroup(callContext(t), name)
		require.NoError(t, err)
		require.Zero(t, after.Shard)
		require.Equal(t, before[name].Epoch, after.Epoch, "%s must not rebalance", name)
		require.Equal(t, before[name].Members, after.Members, name)
	}
}

// testRecoveryDuringMoves recovers from a metadata backup that has only shard 0, although other shards have since
// uploaded records and saved offsets.
func testRecoveryDuringMoves(t *testing.T, c *harness.Cluster) {
	t.Helper()
	const topic, partitions = "recovered", 3
	c.CreateTopic(topic, partitions, nil)
	admin, ledger := client.NewAdmin(c.Client(client.Config{})), harness.NewLedger(topic)
	c.ProduceN(ledger, harness.ProducerConfig{Name: "early", Partitions: partitions}, 3)
	commitSaved(t, c, admin, topic, 1)
	waitMetadataBackup(t, c)
	heal := c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: "/metadata/", Status: http.StatusForbidden})

	setShardCount(t, c, 0, 3, 4)
	awaitMove := func(what string, accept func(client.Move) bool) {
		harness.Eventually(t, syncTimeout, what, func(ctx context.Context) error {
			moves, err := admin.ListMoves(ctx)
			if err == nil && !slices.ContainsFunc(moves, accept) {
				err = errors.New("there is no such move")
			}
			return err
		})
	}
	for _, shard := range []uint32{3, 4} {
		awaitMove("a new shard has slots", func(m client.Move) bool {
			return m.ToShard == shard && len(m.Slots) > 0 && m.State == client.MoveFinished
		})
	}
	ctx, stop := context.WithCancel(t.Context())
	var mover sync.WaitGroup
	defer mover.Wait()
	defer stop()
	mover.Go(func() {
		for i := 0; pause.For(ctx, 50*time.Millisecond) == nil; i++ {
			// A request fails if the partition is still moving, or the shard is draining.
			_, _ = admin.MovePartitions(ctx, topic, client.ToShard([]uint32{3, 0, 4, 3}[i%4]), int32(i%partitions))
		}
	})
	c.ProduceN(ledger, harness.ProducerConfig{Name: "late", Partitions: partitions, Interval: 50 * time.Millisecond}, 20)
	commitSaved(t, c, admin, topic, 200)
	waitUploaded(t, c, topic)
	require.NoError(t, admin.SetShardCount(callContext(t), 2))
	awaitMove("the slots start to leave a new shard", func(m client.Move) bool { return m.FromShard >= 3 && len(m.Slots) > 0 && m.Cause == "drain" })
	wipeAll(c)
	stop()
	heal()

	plan, _, err := runRecover(t, c, "--execute")
	require.NoError(t, err)
	require.Zero(t, plan.LostRecords)
	require.Empty(t, plan.Skipped)
	c.Start()
	c.WaitInSync(syncTimeout)
	require.Len(t, c.Status().GetShards(), 1)
	ledger.Verify(t, c.Nodes[0])
	for i := range int64(offsetGroups) {
		committed, err := admin.CommittedOffsets(callContext(t), fmt.Sprint("saved-", i), topic)
		require.NoError(t, err)
		require.Equal(t, 200+i, committed[0].Offset, "saved-%d", i)
	}
	c.ProduceN(ledger, harness.ProducerConfig{Name: "recovered", Partitions: partitions}, 1)
	ledger.Verify(t, c.Nodes[1])
}

// commitSaved commits the offset first+i for each group "saved-i", and waits until the bucket has all of them.
func commitSaved(t *testing.T, c *harness.Cluster, admin *client.Admin, topic string, first int64) {
	t.Helper()
	var unsaved [][]byte
	for i := range int64(offsetGroups) {
		commit := client.Committed{Offset: first + i, Metadata: fmt.Sprintf("<offset %d>", first+i)}
		harness.Eventually(t, syncTimeout, "the offset is committed", func(ctx context.Context) error {
			return admin.CommitOffsets(ctx, fmt.Sprint("saved-", i), topic, map[int32]client.Committed{0: commit})
		})
		unsaved = append(unsaved, []byte(commit.Metadata))
	}
	harness.Eventually(t, syncTimeout, "the offsets are in the object store", func(ctx context.Context) error {
		objects, err := c.Gateway.Objects(ctx, harness.Bucket, "")
		if err != nil {
			return err
		}
		for name := range objects {
			if !strings.Contains(name, "/groups/") {
				continue
			}
			data, err := c.Gateway.Get(ctx, harness.Bucket, name)
			if err != nil {
				return err
			}
			unsaved = slices.DeleteFunc(unsaved, func(metadata []byte) bool { return bytes.Contains(data, metadata) })
		}
		if len(unsaved) > 0 {
			return fmt.Errorf("no backup has %q", unsaved)
		}
		return nil
	})
}
