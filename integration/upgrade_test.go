package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// upgradeLoad is a set of clients that run during an upgrade. Its methods are called only while the cluster is in sync.
type upgradeLoad interface {
	// check waits for progress, and checks the invariants that hold at every stage of the upgrade.
	check(t *testing.T)
	// stop stops the clients, after the cluster has reached the new feature level.
	stop(t *testing.T)
	// verify checks that no acknowledged write was lost.
	verify(t *testing.T)
}

// upgrade is a cluster that is being upgraded from an earlier release under load.
type upgrade struct {
	*harness.Cluster
	// kafkaAddrs and held are set only if the release serves Kafka clients.
	kafkaAddrs []string
	held       *heldTopic
	loads      []upgradeLoad
}

// A cluster is upgraded from each release, node by node and under load. Nodes of both versions act as leaders in the
// mixed cluster, a node can be downgraded while the upgrade is held, and no acknowledged write is lost. The test also
// uses TLS, enforced ACLs and Kafka clients if the release supports them. If the release did not compact, a topic with
// the compact policy keeps every value until its compaction is enabled. Transactions, schemas and moves work throughout if
// the release has them. Otherwise, they are rejected during the upgrade, and work after it. A queue and a mirror run
// throughout if the release has them.
func TestUpgradeFromReleases(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			u := startUpgrade(t, r)
			first, second, last := u.Nodes[0], u.Nodes[1], u.Nodes[2]
			transactions := newTransactionalTopic(t, u.Cluster)
			u.check(t)

			first.Stop()
			u.restart(t, first, harness.Binary(t))
			holdResponse, err := first.HoldUpgrade(callContext(t), &streamhousev1.HoldUpgradeRequest{Hold: true}, grpc.WaitForReady(true))
			require.NoError(t, err)
			require.Equal(t, r.featureLevel, holdResponse.GetFeatureLevel())
			u.checkLedBy(t, first)

			second.Kill() // the new version must open a log that was not closed cleanly
			u.restart(t, second, harness.Binary(t))
			u.checkLedBy(t, last)

			last.Stop()
			newListener := harness.FreeAddr(t)
			if !r.servesKafka() {
				last.SetFlag("kafka-addr", newListener)
			}
			u.restart(t, last, harness.Binary(t))
			require.Equal(t, r.featureLevel, u.Status().GetFeatureLevel(), "the feature level must not rise while the upgrade is held")
			admin, order := client.NewAdmin(u.Client(client.Config{})), client.Schema{Text: numberedSchema(0)}
			if r.featureLevel < fsm.FeatureLevelCordons {
				require.ErrorIs(t, admin.CordonNode(callContext(t), last.ID), client.ErrFeatureLevelTooLow)
			}
			if !r.hasMoves() {
				transactions.requireRejected(t)
				_, err = admin.RegisterSchema(callContext(t), "orders-value", order, false)
				require.ErrorIs(t, err, client.ErrFeatureLevelTooLow)
			}

			// The release opens logs and snapshots that the new version wrote, and follows a metadata leader of the new version.
			second.Stop()
			u.restart(t, second, r.binary(t))
			u.checkLedBy(t, second)
			second.Stop()
			u.restart(t, second, harness.Binary(t))

			if r.servesKafka() {
				u.finish(t)
			} else {
				u.finishWithWaitingClient(t, newListener)
			}
			require.NoError(t, admin.UncordonNode(callContext(t), last.ID))
			transactions.runNative(t)
			registered, err := admin.RegisterSchema(callContext(t), "orders-value", order, false)
			require.NoError(t, err)
			u.check(t)
			for _, l := range u.loads {
				l.stop(t)
				l.verify(t)
			}
			u.KillAll()
			var plaintext []kgo.Opt
			if !r.servesKafka() {
				u.kafkaAddrs, plaintext = u.ListenKafka(), []kgo.Opt{kgo.DialTLSConfig(nil)}
			}
			u.Start()
			u.WaitInSync(syncTimeout)
			transactions.runKafka(t, u.kafkaAddrs, plaintext...)
			transactions.verify(t)
			stored, err := admin.GetSchema(callContext(t), client.SchemaQuery{ID: registered.ID})
			require.NoError(t, err)
			require.Equal(t, order.Text, stored.Schema.Text)
			for _, l := range u.loads {
				l.verify(t)
			}
			u.enableCompaction(t)

			second.Stop()
			second.Binary = r.binary(t)
			if !r.servesKafka() {
				second.SetFlag("kafka-addr", "")
			}
			second.Start()
			if r.featureLevel == fsm.FeatureLevel { // The level has not risen, so a rollback stays possible.
				u.WaitInSync(syncTimeout)
				for _, l := range u.loads {
					l.verify(t)
				}
				return
			}
			require.Error(t, second.Process().Wait(syncTimeout))
			require.Equal(t, 1, second.Process().ExitCode(), "the release must not start at the new feature level")
			// The release may replay a command of the new level, such as a merge, before it checks the level.
			require.Regexp(t, "feature level|a newer version of streamhouse wrote it", second.Process().Log())
		})
	}
}

func startUpgrade(t *testing.T, r release) *upgrade {
	t.Helper()
	// Frequent snapshots force each version to restore snapshots that the other version wrote.
	u := startRelease(t, r, map[string]string{"checkpoint-bytes": "256KiB"})
	u.startLoads(r)
	if r.servesKafka() {
		u.loads = append(u.loads, startKafkaLoad(t, u.Cluster, u.kafkaAddrs), newReplicaComparison(t, u.Cluster, u.kafkaAddrs))
	}
	if r.hasMoves() {
		u.loads = append(u.loads, startMovingUpgradeLoad(t, u.Cluster, u.kafkaAddrs))
	}
	if r.hasQueues() {
		u.loads = append(u.loads, newQueueUpgradeLoad(t, u.Cluster), startMirrorUpgradeLoad(u.Cluster, harness.StartMirrorSource(t)))
	}
	return u
}

// startRelease starts a cluster of a release, without load.
func startRelease(t *testing.T, r release, flags map[string]string) *upgrade {
	t.Helper()
	u := &upgrade{Cluster: r.prepare(t, harness.Options{Plaintext: !r.servesKafka(), Enforce: r.servesKafka(), Flags: fastUploadFlags(flags)})}
	if r.servesKafka() {
		u.kafkaAddrs = u.ListenKafka()
	}
	u.Start()
	u.WaitInSync(syncTimeout)
	return u
}

// startLoads starts the loads that use the gRPC API.
func (u *upgrade) startLoads(r release) {
	u.loads = []upgradeLoad{startGRPCLoad(u.Cluster)}
	if r.servesKafka() && !r.hasMoves() { // Only this release accepted the compact policy without compacting.
		u.held = &heldTopic{newKeyedTopic(u.Cluster, "prices")}
		u.loads = append(u.loads, u.held)
	}
}

// enableCompaction enables the compaction of the held topic, if there is one. The loads cannot be verified afterwards.
func (u *upgrade) enableCompaction(t *testing.T) {
	t.Helper()
	if u.held != nil {
		u.held.enable(t)
	}
}

func (u *upgrade) check(t *testing.T) {
	t.Helper()
	for _, l := range u.loads {
		l.check(t)
	}
}

// restart starts a stopped node with another binary.
func (u *upgrade) restart(t *testing.T, n *harness.Node, binary string) {
	t.Helper()
	n.Binary = binary
	n.Start()
	u.WaitInSync(syncTimeout)
}

// checkLedBy makes a node the leader of all shards, and thus the coordinator of all groups. It then checks the load.
func (u *upgrade) checkLedBy(t *testing.T, n *harness.Node) {
	t.Helper()
	harness.Eventually(t, syncTimeout, n.ID+" leads all shards", func(ctx context.Context) error {
		st, err := n.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		var pendingErr error
		for _, s := range st.GetShards() {
			if s.GetLeader() != n.ID {
				_, err := n.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{Shard: s.GetShard(), NodeId: n.ID})
				pendingErr = errors.Join(fmt.Errorf("shard %d was led by %q", s.GetShard(), s.GetLeader()), err)
			}
		}
		return pendingErr
	})
	u.check(t)
}

// finish releases the hold and waits until the cluster has switched to the new feature level.
func (u *upgrade) finish(t *testing.T) {
	t.Helper()
	_, err := u.Nodes[0].HoldUpgrade(callContext(t), &streamhousev1.HoldUpgradeRequest{}, grpc.WaitForReady(true))
	require.NoError(t, err)
	waitFeatureLevel(t, u.Cluster)
}

// waitFeatureLevel waits until all nodes are at this version's feature level.
func waitFeatureLevel(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		harness.Eventually(t, syncTimeout, n.ID+" is at the new feature level", func(ctx context.Context) error {
			st, err := n.ClusterStatus(ctx)
			if err == nil && st.GetFeatureLevel() != fsm.FeatureLevel {
				err = fmt.Errorf("feature level %d, want %d", st.GetFeatureLevel(), fsm.FeatureLevel)
			}
			return err
		})
	}
}

// finishWithWaitingClient finishes the upgrade from a release that had neither users nor Kafka listeners. It checks
// that both features become available only afterwards.
func (u *upgrade) finishWithWaitingClient(t *testing.T, kafkaAddr string) {
	t.Helper()
	require.ErrorIs(t, client.NewAdmin(u.Client(client.Config{})).CreateUser(callContext(t), "early", true), client.ErrFeatureLevelTooLow)
	conn, err := net.DialTimeout("tcp", kafkaAddr, syncTimeout)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff}) // ApiVersions, version 0
	require.NoError(t, err)
	read := func(timeout time.Duration) error {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(timeout)))
		_, err := conn.Read(make([]byte, 1))
		return err
	}
	require.ErrorIs(t, read(100*time.Millisecond), os.ErrDeadlineExceeded, "Kafka clients must wait until the upgrade is finished")
	u.finish(t)
	require.NoError(t, read(syncTimeout), "the Kafka client must get its response after the upgrade")
}

// grpcLoad is an idempotent gRPC producer. It also creates a topic at each stage.
type grpcLoad struct {
	cluster  *harness.Cluster
	ledger   *harness.Ledger
	producer *harness.Producer
	topics   []string
}

func startGRPCLoad(c *harness.Cluster) *grpcLoad {
	c.CreateTopic("orders", 6, map[string]string{"retention.ms": "-1"})
	ledger := harness.NewLedger("orders")
	// The snapshots depend on the bytes, but the CPU time depends on the requests, so the batches are few and large.
	producer := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 6, BatchRecords: 40, Interval: 160 * time.Millisecond})
	return &grpcLoad{cluster: c, ledger: ledger, producer: producer}
}

func (l *grpcLoad) check(t *testing.T) {
	t.Helper()
	l.ledger.WaitAcked(t, 1000, syncTimeout)
	name := fmt.Sprintf("stage-%d", len(l.topics))
	l.cluster.CreateTopic(name, 2, map[string]string{"retention.ms": "-1"})
	l.topics = append(l.topics, name)
}

func (l *grpcLoad) stop(t *testing.T) {
	t.Helper()
	l.producer.Stop(t)
}

func (l *grpcLoad) verify(t *testing.T) {
	t.Helper()
	l.ledger.Verify(t, l.cluster.Nodes...)
	for _, name := range l.topics {
		require.Len(t, l.cluster.Topic(name).GetPartitions(), 2)
	}
}
