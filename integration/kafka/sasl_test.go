package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Kafka's own tools manage passwords, ACLs and quotas, and the Java, librdkafka and Go clients authenticate with those
// passwords.
func TestSASLWithKafkaTools(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: harness.NewCluster(t, harness.Options{Enforce: true})}
	c.addrs = c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("logs-app", 1, nil)
	c.CreateTopic("logs-secret", 1, nil)
	admin := client.NewAdmin(c.Client(client.Config{}))
	password, err := admin.SetPassword(t.Context(), "test", "")
	require.NoError(t, err)

	const secret = "pässword-of-alice"
	tool := func(user, password, class, args string) string {
		settings := filepath.Join(t.TempDir(), "client.properties")
		require.NoError(t, os.WriteFile(settings, fmt.Appendf(nil, "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=%s\n"+
			"sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%+q;\n",
			c.UserFiles().CA, user, password), 0o600))
		return run(t, "", []string{"LC_ALL=C.UTF-8"}, "../harness/kafka/kafka.sh",
			append([]string{"tool", class, "--bootstrap-server", c.addrs[0], "--command-config", settings}, strings.Fields(args)...)...)
	}
	configs := func(args string) string {
		return tool("test", password, "org.apache.kafka.tools.ConfigCommand", "--entity-type users "+args)
	}
	acls := func(args string) string { return tool("test", password, "org.apache.kafka.tools.AclCommand", args) }
	configs("--entity-name alice --alter --add-config SCRAM-SHA-256=[iterations=8192,password=" + secret + "],SCRAM-SHA-512=[password=" + secret + "]")
	configs("--entity-name alice --alter --add-config producer_byte_rate=200000")
	described := configs("--describe")
	require.Contains(t, described, "'alice' are producer_byte_rate=200000")
	require.Contains(t, described, "'alice' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096")
	acls("--add --allow-principal User:alice --producer --consumer --topic logs- --group readers --resource-pattern-type prefixed")
	acls("--add --deny-principal User:alice --operation Write --topic logs-secret")
	listed := acls("--list --topic logs-secret --resource-pattern-type match")
	require.Contains(t, listed, "name=logs-, patternType=PREFIXED")
	require.Contains(t, listed, "operation=WRITE, permissionType=DENY")
	require.NotContains(t, listed, "readers")

	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		run(t, "", nil, "bash", "-c", fmt.Sprintf("echo %[1]s | kcat -P -b %s -t logs-app -X security.protocol=sasl_ssl -X ssl.ca.location=%s "+
			"-X sasl.mechanism=%[1]s -X sasl.username=alice -X sasl.password=%[4]s", mechanism, c.addrs[0], c.UserFiles().CA, secret))
	}
	require.Contains(t, tool("alice", secret, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--topic logs-app --group readers --from-beginning --max-messages 3"),
		"PLAIN\nSCRAM-SHA-256\nSCRAM-SHA-512\n")

	clientWith := func(m sasl.Mechanism, opts ...kgo.Opt) *kgo.Client {
		return c.kgo(t, append(opts, kgo.DialTLSConfig(harness.TLSOf(nil)), kgo.SASL(m), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	}
	write := func(cl *kgo.Client, topic string, bytes int) error {
		ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
		defer cancel()
		return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, bytes)}).FirstErr()
	}
	login := scram.Auth{User: "alice", Pass: secret}.AsSha256Mechanism()
	require.ErrorIs(t, write(clientWith(login), "logs-secret", 1), kerr.TopicAuthorizationFailed)
	acls("--remove --force --topic logs-secret")
	require.NoError(t, write(clientWith(login), "logs-secret", 1))
	for _, user := range []string{"alice", "nobody"} {
		require.ErrorIs(t, clientWith(scram.Auth{User: user, Pass: "wrong"}.AsSha512Mechanism()).Ping(t.Context()), kerr.SaslAuthenticationFailed)
	}
	token, _, err := admin.CreateToken(t.Context(), "alice", "", 0)
	require.NoError(t, err)
	require.NoError(t, write(clientWith(plain.Auth{User: "alice", Pass: token}.AsMechanism()), "logs-app", 1))
	old := kversion.Stable()
	old.SetMaxKeyVersion(int16(kmsg.SASLHandshake), 0)
	require.NoError(t, write(clientWith(login, kgo.MaxVersions(old)), "logs-app", 1))

	alice, started := clientWith(login), time.Now()
	for range 8 {
		require.NoError(t, write(alice, "logs-app", 100_000))
	}
	require.Greater(t, time.Since(started), 2*time.Second, "the writes must be throttled: they use four seconds of quota, and the burst allowance is one second")

	configs("--entity-name alice --alter --delete-config SCRAM-SHA-256,SCRAM-SHA-512")
	harness.Eventually(t, syncTimeout, "open connections are closed", func(ctx context.Context) error {
		if err := alice.Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			return errors.Join(errors.New("authentication has not failed yet"), err)
		}
		return nil
	})
	for _, n := range c.Nodes {
		require.NotRegexp(t, secret+"|"+password, n.Logs())
	}
}
