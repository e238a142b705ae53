package kafka_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// devBootstrapServers are the addresses that the examples in the manual use. The tests replace them with the addresses
// of the test cluster.
const devBootstrapServers = "127.0.0.1:9092,127.0.0.1:9094,127.0.0.1:9096"

// manualBlocks returns the code blocks of one language in docs/clients/kafka.md.
func manualBlocks(t *testing.T, language string) []string {
	t.Helper()
	page, err := os.ReadFile("../../docs/clients/kafka.md")
	require.NoError(t, err)
	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, match[1])
	}
	require.NotEmpty(t, blocks, "the page has no %s block", language)
	return blocks
}

func writeTempFile(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// The Java and Python examples in the manual print the documented output.
func TestManualExamples(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	want := manualBlocks(t, "text")[0]
	program := func(t *testing.T, language, name string) string {
		t.Helper()
		source := manualBlocks(t, language)[0]
		require.Contains(t, source, devBootstrapServers)
		return writeTempFile(t, name, strings.ReplaceAll(source, devBootstrapServers, strings.Join(c.addrs, ",")))
	}
	t.Run("java", func(t *testing.T) {
		require.Contains(t, run(t, "", nil, "../harness/kafka/kafka.sh", "tool", program(t, "java", "Example.java")), want)
	})
	t.Run("python", func(t *testing.T) {
		require.Contains(t, runPython(t, program(t, "python", "example.py")), want)
	})
}

// Java and kcat can authenticate with the mTLS and SASL_SSL settings in the manual.
func TestManualSecuritySettings(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: harness.NewCluster(t, harness.Options{Enforce: true})}
	c.addrs = c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("orders", 1, nil)
	password, err := client.NewAdmin(c.Client(client.Config{})).SetPassword(t.Context(), "test", "")
	require.NoError(t, err)
	files := c.UserFiles()
	credentials := strings.NewReplacer(
		"tls/ca.crt", files.CA,
		"tls/user-billing.crt", files.Cert,
		"tls/user-billing.key", files.Key,
		"tls/user-billing.pem", writeTempFile(t, "user.pem", run(t, "", nil, "cat", files.Key, files.Cert)),
		"billing", "test",
		"PASSWORD", password,
	)

	tested := 0
	for _, settings := range manualBlocks(t, "properties") {
		if !strings.HasPrefix(settings, "security.protocol=") {
			continue
		}
		tested++
		path := writeTempFile(t, "client.properties", credentials.Replace(settings))
		command := []string{"kcat", "-F", path, "-b", c.addrs[0], "-L"}
		if strings.Contains(settings, "ssl.truststore") {
			command = []string{
				"../harness/kafka/kafka.sh", "tool", "org.apache.kafka.tools.TopicCommand",
				"--bootstrap-server", c.addrs[0], "--command-config", path, "--list",
			}
		}
		require.Contains(t, run(t, "", nil, command[0], command[1:]...), "orders", settings)
	}
	require.Equal(t, 4, tested, "the page should have mTLS and SASL_SSL settings for both clients")
}
