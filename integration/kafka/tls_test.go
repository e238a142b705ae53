package kafka_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// Clients that use OpenSSL, Java and Go connect with the settings from docs/operating/tls.md.
func TestClientsWithTLS(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: harness.NewCluster(t, harness.Options{})}
	c.addrs = c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("events", 1, nil)
	f, dir := c.UserFiles(), t.TempDir()

	kcat := fmt.Sprintf("kcat -b %s -t events -X security.protocol=ssl -X ssl.ca.location=%s -X ssl.certificate.location=%s -X ssl.key.location=%s", c.addrs[0], f.CA, f.Cert, f.Key)
	run(t, "", nil, "bash", "-c", "echo from-kcat | "+kcat+" -P")
	large := &kgo.Record{Topic: "events", Value: []byte(strings.Repeat("x", 500_000))}
	franz := c.kgo(t, kgo.DialTLSConfig(harness.ClientTLS()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, franz.ProduceSync(t.Context(), large).FirstErr())
	require.Equal(t, "9 500000 ", run(t, "", nil, "bash", "-c", kcat+" -C -e -q -f '%S '"))

	keystore, settings := filepath.Join(dir, "user.pem"), filepath.Join(dir, "client.properties")
	require.NoError(t, os.WriteFile(keystore, []byte(run(t, "", nil, "cat", f.Key, f.Cert)), 0o600))
	require.NoError(t, os.WriteFile(settings, fmt.Appendf(nil,
		"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location=%s\nssl.keystore.type=PEM\nssl.keystore.location=%s\n", f.CA, keystore), 0o600))
	require.Contains(t, run(t, "", nil, "../harness/kafka/kafka.sh", "tool", "org.apache.kafka.tools.consumer.ConsoleConsumer",
		"--bootstrap-server", c.addrs[0], "--command-config", settings, "--topic", "events", "--from-beginning", "--max-messages", "1"), "from-kcat")

	require.Error(t, c.kgo(t).Ping(t.Context()), "a plaintext client must be rejected")
	require.Error(t, c.kgo(t, kgo.DialTLSConfig(harness.TLSOf(nil))).Ping(t.Context()), "a client without a certificate must be rejected")
}
