package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// oneShard configures a single shard, so that a leader transfer moves every group coordinator and every partition
// leader.
var oneShard = map[string]string{"shards": "1"}

// oneStableShard adds long Raft timeouts, for tests in which a busy machine must not cause an election.
var oneStableShard = map[string]string{"shards": "1", "raft-heartbeat-timeout": "3s", "raft-election-timeout": "3s", "raft-lease-timeout": "3s"}

// transferShard moves the leadership of shard 0 to the next node, and returns the previous leader.
func (c *cluster) transferShard(t *testing.T) (previous *harness.Node) {
	t.Helper()
	previous = c.ShardLeader(0)
	next := c.Nodes[(slices.Index(c.Nodes, previous)+1)%len(c.Nodes)]
	harness.Eventually(t, syncTimeout, "leader transfer", func(ctx context.Context) error {
		if _, err := next.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{NodeId: next.ID}); err != nil {
			return err
		}
		status, err := c.TryStatus(ctx)
		if err == nil && status.GetShards()[0].GetLeader() != next.ID {
			err = fmt.Errorf("node %s does not lead yet", next.ID)
		}
		return err
	})
	return previous
}

// kafka-go, with its default settings, must read and commit every record without an error, through twelve leader
// transfers and a shutdown of its coordinator. The client would return a commit's NOT_COORDINATOR error to the
// application, so no commit may fail with that error.
func TestKafkaGoReadsThroughLeaderTransfers(t *testing.T) {
	t.Parallel()
	c := startClusterWith(t, oneStableShard)
	newTopic(t, c.addrs[0], "payments", 1)
	producer := c.kgo(t)
	write := func(records int) {
		t.Helper()
		batch := make([]*kgo.Record, records)
		for i := range batch {
			batch[i] = &kgo.Record{Topic: "payments", Value: []byte(strconv.Itoa(i))}
		}
		require.NoError(t, producer.ProduceSync(t.Context(), batch...).FirstErr())
	}

	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: c.addrs, GroupID: "ledger", Topic: "payments"})
	ctx, stop := context.WithCancel(t.Context())
	var committed atomic.Int64
	var failure atomic.Pointer[error]
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			m, err := reader.ReadMessage(ctx)
			if err == nil && m.Offset > committed.Load() {
				err = fmt.Errorf("got offset %d after %d records", m.Offset, committed.Load())
			}
			if err != nil {
				failure.Store(&err)
				return
			}
			committed.Store(max(committed.Load(), m.Offset+1))
		}
	}()
	t.Cleanup(func() {
		stop()
		<-done
		require.NoError(t, reader.Close())
	})
	await := func(records int64, when string) {
		t.Helper()
		harness.Eventually(t, syncTimeout, "commits "+when, func(context.Context) error {
			if n := committed.Load(); n < records && failure.Load() == nil {
				return fmt.Errorf("%d records are committed, want %d", n, records)
			}
			return nil
		})
		if err := failure.Load(); err != nil {
			require.NoError(t, *err, when)
		}
	}

	// Each round leaves a backlog, so that commits are in flight during the next transfer. A round ends when the reader
	// has committed a record that the new leader stored.
	write(300)
	await(1, "at the start")
	for i := range int64(12) {
		c.transferShard(t)
		write(300)
		await(300*(i+1)+1, fmt.Sprint("after transfer ", i+1))
	}
	// After twelve transfers, the leader is again the node that the reader first connected to.
	write(3000)
	c.ShardLeader(0).Stop()
	write(1)
	await(13*300+3001, "after the shutdown of the coordinator")
}

// After a leader transfer, the previous coordinator forwards commits to the new one, which checks them against the ACLs
// of the client's user. A node that never coordinated the group responds with NOT_COORDINATOR, as in Kafka.
func TestForwardedCommitIsAuthorizedAsClientUser(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: harness.NewCluster(t, harness.Options{Enforce: true, Flags: oneStableShard})}
	c.addrs = c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("open", 1, nil)
	c.CreateTopic("closed", 1, nil)
	admin := client.NewAdmin(c.Client(client.Config{}))
	require.NoError(t, admin.CreateUser(t.Context(), "carol", false))
	password, err := admin.SetPassword(t.Context(), "carol", "")
	require.NoError(t, err)
	require.NoError(t, admin.AddACLs(t.Context(),
		client.ACL{User: "carol", ResourceType: "group", Name: "audit", Operation: "read"},
		client.ACL{User: "carol", ResourceType: "topic", Name: "open", Operation: "read"}))
	cl := c.kgo(t, kgo.DialTLSConfig(harness.TLSOf(nil)), kgo.SASL(scram.Auth{User: "carol", Pass: password}.AsSha256Mechanism()))
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), cl)
	require.NoError(t, err)
	commitAt := func(n *harness.Node, topic string, offset int64) error {
		t.Helper()
		for _, b := range metadata.Brokers {
			if hostPort(b.Host, b.Port) != c.addrs[slices.Index(c.Nodes, n)] {
				continue
			}
			p := kmsg.NewOffsetCommitRequestTopicPartition()
			p.Offset = offset
			r := kmsg.NewPtrOffsetCommitRequest()
			r.Group, r.Topics = "audit", []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
			res, err := r.RequestWith(t.Context(), cl.Broker(int(b.NodeID)))
			require.NoError(t, err)
			return kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
		}
		return fmt.Errorf("node %s is not in the metadata", n.ID)
	}

	first := c.ShardLeader(0)
	require.NoError(t, commitAt(first, "open", 3))
	for _, n := range c.Others(first) {
		require.ErrorIs(t, commitAt(n, "open", 4), kerr.NotCoordinator)
	}
	require.Same(t, first, c.transferShard(t))
	require.NoError(t, commitAt(first, "open", 5))
	require.ErrorIs(t, commitAt(first, "closed", 5), kerr.TopicAuthorizationFailed)

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = "audit"
	stored, err := fetch.RequestWith(t.Context(), cl)
	require.NoError(t, err)
	require.Len(t, stored.Topics, 1)
	require.EqualValues(t, 5, stored.Topics[0].Partitions[0].Offset)
}
