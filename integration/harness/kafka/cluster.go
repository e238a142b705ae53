package kafka

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
)

// Cluster is an Apache Kafka cluster whose processes, files and replication traffic a benchmark can reach.
type Cluster struct {
	Addrs []string
	PIDs  []int
	// Dir contains one log directory for each node.
	Dir string
}

// The nodes advertise peerName, and resolve it with their own hosts file. Their traffic can therefore move to relayHost
// without a restart, which would discard the work of the JIT compiler. Clients always resolve the name to directHost.
const (
	peerName   = "localhost"
	directHost = "127.0.0.1"
	relayHost  = "127.0.0.9"
)

// StartCluster is like Start, but never reuses a running cluster.
func StartCluster(tb testing.TB, settings ...string) *Cluster {
	tb.Helper()
	c := &Cluster{Dir: tb.TempDir()}
	c.resolvePeers(tb, directHost)
	c.Addrs = run(tb, c.Dir, settings, "KAFKA_HOST="+peerName, "JDK_JAVA_OPTIONS=-Dsun.net.inetaddr.ttl=0 -Djdk.net.hosts.file="+c.hostsFile())
	for i := range c.Addrs {
		text, err := os.ReadFile(filepath.Join(c.Dir, fmt.Sprintf("%d.pid", i+1)))
		require.NoError(tb, err)
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		require.NoError(tb, err)
		c.PIDs = append(c.PIDs, pid)
	}
	return c
}

func (c *Cluster) hostsFile() string { return filepath.Join(c.Dir, "hosts") }

func (c *Cluster) resolvePeers(tb testing.TB, host string) {
	tb.Helper()
	machine, err := os.Hostname()
	require.NoError(tb, err)
	require.NoError(tb, os.WriteFile(c.hostsFile(), fmt.Appendf(nil, "%s %s\n%s %s\n", host, peerName, directHost, machine), 0o600))
}

// ReplicateThrough routes the replication of new topics through the relays of w, until the test ends. The cluster must
// have no topics, because a follower keeps its connection while it has a partition.
func (c *Cluster) ReplicateThrough(tb testing.TB, w *harness.Network) {
	tb.Helper()
	for i, addr := range c.Addrs {
		w.AddServer(tb, c.PIDs[i], relayHost, addr)
	}
	c.resolvePeers(tb, relayHost)
	tb.Cleanup(func() { c.resolvePeers(tb, directHost) })
	c.closeIdleFetchers(tb)
}

// closeIdleFetchers makes each broker lead a partition without followers for a moment. A broker closes its unused
// replication connections only when it gains a partition.
func (c *Cluster) closeIdleFetchers(tb testing.TB) {
	tb.Helper()
	const topic = "unreplicated"
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	require.NoError(tb, err)
	defer cl.Close()
	admin, partitions := kadm.NewClient(cl), int32(len(c.Addrs))
	_, err = admin.CreateTopic(tb.Context(), partitions, 1, map[string]*string{"min.insync.replicas": new("1")}, topic)
	require.NoError(tb, err)
	for partition := range partitions {
		require.NoError(tb, cl.ProduceSync(tb.Context(), &kgo.Record{Topic: topic, Partition: partition}).FirstErr())
	}
	_, err = admin.DeleteTopic(tb.Context(), topic)
	require.NoError(tb, err)
}

// TLSSettings returns the settings that require mutual TLS from clients and between the nodes. Clients connect with
// [harness.ClientTLS].
func TLSSettings(tb testing.TB) []string {
	tb.Helper()
	return append(certificateSettings(tb),
		"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL,SASL:SASL_SSL", "security.protocol=SSL", "ssl.client.auth=required")
}

// certificateSettings returns the settings for a certificate of [harness.CA], and for trusting that CA.
func certificateSettings(tb testing.TB) []string {
	tb.Helper()
	dir := tb.TempDir()
	pair, err := harness.CA.Node(peerName, []string{directHost}, issue.Year)
	require.NoError(tb, err)
	require.NoError(tb, pair.Write(filepath.Join(dir, "node")))
	require.NoError(tb, harness.CA.Write(filepath.Join(dir, "ca")))
	inline := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(tb, err)
		return strings.ReplaceAll(string(text), "\n", `\n`)
	}
	return []string{
		"ssl.keystore.type=PEM", "ssl.keystore.key=" + inline("node.key"), "ssl.keystore.certificate.chain=" + inline("node.crt"),
		"ssl.truststore.type=PEM", "ssl.truststore.certificates=" + inline("ca.crt"),
	}
}
