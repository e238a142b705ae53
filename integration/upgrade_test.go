package integration_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// releasedLevel is the feature level of the first release.
const releasedLevel = 4

// released is the binary of the first release.
func released(t *testing.T) string {
	t.Helper()
	return harness.ToolPath(t, filepath.Join("released", "streamhouse"))
}

// startReleased starts three nodes of the first release.
func startReleased(t *testing.T, hosts bool) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Hosts: hosts, Flags: quick(nil)})
	for _, n := range c.Nodes {
		n.Program = released(t)
	}
	c.Start()
	c.WaitInSync(syncWithin)
	return c
}

// A cluster of the first release becomes one of this version node by node, while it is written to. Records that were acknowledged
// at any time are there, in the mixed cluster, after the upgrade, and after a restart of all.
func TestUpgradeFromTheFirstRelease(t *testing.T) {
	t.Parallel()
	c := startReleased(t, false)
	c.CreateTopic("orders", 6, map[string]string{"retention.ms": "-1"})
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 6})
	ledger.WaitAcked(t, 2000, syncWithin)
	var kafkaClient net.Conn
	kafkaAddr := harness.FreeAddr(t)
	for i, n := range c.Nodes {
		n.Stop()
		n.Program = ""
		if i == 0 {
			n.SetFlag("kafka-addr", kafkaAddr)
		}
		n.Start()
		c.WaitInSync(syncWithin)
		ledger.WaitAcked(t, 2000, syncWithin)
		c.CreateTopic(fmt.Sprintf("of-the-mixed-cluster-%d", i), 2, map[string]string{"retention.ms": "-1"})
		if i == 0 {
			held, err := n.HoldUpgrade(call(t), &streamhousev1.HoldUpgradeRequest{Hold: true})
			require.NoError(t, err)
			require.EqualValues(t, releasedLevel, held.GetFeatureLevel())
			kafkaClient = askKafkaVersions(t, kafkaAddr)
		}
	}
	require.EqualValues(t, releasedLevel, c.Status().GetFeatureLevel(), "the upgrade is held, so that it can be taken back")
	require.NoError(t, kafkaClient.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	_, err := kafkaClient.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "Kafka clients wait: older nodes know no listener for them")
	require.ErrorIs(t, client.NewAdmin(c.Client(client.Config{})).CreateUser(call(t), "early", true), client.ErrFeatureLevelTooLow)
	back := c.Nodes[1]
	back.Stop()
	back.Program = released(t)
	back.Start()
	c.WaitInSync(syncWithin)
	back.Stop()
	back.Program = ""
	back.Start()
	c.WaitInSync(syncWithin)
	// The connection may still wait before its next try: the node was away twice within a second.
	_, err = back.HoldUpgrade(call(t), &streamhousev1.HoldUpgradeRequest{}, grpc.WaitForReady(true))
	require.NoError(t, err)
	harness.Eventually(t, syncWithin, "the cluster uses what is new", func(ctx context.Context) error {
		st, err := c.AskStatus(ctx)
		if err == nil && st.GetFeatureLevel() != fsm.FeatureLevel {
			err = fmt.Errorf("feature level %d, not %d", st.GetFeatureLevel(), fsm.FeatureLevel)
		}
		return err
	})
	require.NoError(t, kafkaClient.SetReadDeadline(time.Now().Add(syncWithin)))
	_, err = kafkaClient.Read(make([]byte, 1))
	require.NoError(t, err, "they are answered now")
	ledger.WaitAcked(t, 2000, syncWithin)
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
	c.KillAll()
	c.Start()
	c.WaitInSync(syncWithin)
	ledger.Verify(t, c.Nodes...)

	back.Stop()
	back.Program = released(t)
	back.Start()
	require.ErrorContains(t, back.Process().Wait(syncWithin), "ended with code 1", "there is no way back any more")
	require.Contains(t, back.Process().Log(), "feature level")
}

// askKafkaVersions sends the first request of a Kafka client, ApiVersions.
func askKafkaVersions(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, syncWithin)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff})
	require.NoError(t, err)
	return conn
}

// A data directory, and a bucket, that the first release has written open whole: records with their offsets, and the offsets of
// a group.
func TestDataOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Nodes: 1, Flags: quick(nil)})
	n := c.Nodes[0]
	n.Program = released(t)
	c.Start()
	c.WaitInSync(syncWithin)
	c.CreateTopic("orders", 2, map[string]string{"retention.ms": "-1"})
	lines := []byte("one\ntwo\nthree\nfour\n")
	run := func(program string, args ...string) string {
		t.Helper()
		return string(run(t, lines, program, append(args, "--addr", n.GRPCAddr)...))
	}
	run(n.Program, "produce", "orders", "--partition", "1", "--acks", "durable")
	require.Equal(t, "one\ntwo\n", run(n.Program, "consume", "orders", "--group", "billing", "--max", "2"))
	ledger := harness.NewLedger("load")
	c.CreateTopic("load", 2, map[string]string{"retention.ms": "-1"})
	c.ProduceN(ledger, harness.ProducerConfig{Name: "p", Partitions: 2}, 100)
	n.Kill()

	n.Program = ""
	n.Start()
	c.WaitInSync(syncWithin)
	ledger.Verify(t, n)
	require.Equal(t, "three\n", run(harness.Binary(t), "consume", "orders", "--group", "billing", "--max", "1"))
	_, text, err := runRecover(t, c, "--execute")
	require.Error(t, err)
	require.Contains(t, text, "a node of the cluster lives")
	n.Kill()

	n.Wipe()
	_, _, err = runRecover(t, c, "--execute")
	require.NoError(t, err)
	n.Start()
	c.WaitInSync(syncWithin)
	require.Equal(t, string(lines), run(harness.Binary(t), "consume", "orders"))
}
