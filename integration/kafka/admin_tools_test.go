//go:build nightly

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// Kafka's own command-line tools work against a healthy cluster and report it as healthy.
func TestKafkaAdminTools(t *testing.T) {
	c := startCluster(t)
	c.CreateTopic("orders", 6, nil)
	command := func(class string, args ...string) []string {
		return append([]string{"tool", "org.apache.kafka.tools." + class}, args...)
	}
	const script, bootstrap = "../harness/kafka/kafka.sh", "--bootstrap-server"
	tool := func(class string, args ...string) string {
		return run(t, "", nil, script, command(class, append([]string{bootstrap, c.addrs[0]}, args...)...)...)
	}

	description := tool("TopicCommand", "--describe", "--topic", "orders", "--partition-size-limit-per-response", "4")
	partitions := regexp.MustCompile(`Leader: (\d+)\s+Replicas: ((\d+),\d+,\d+)\s+Isr: \d+,\d+,\d+`).FindAllStringSubmatch(description, -1)
	require.Len(t, partitions, 6, description)
	for _, p := range partitions {
		assert.Equal(t, p[1], p[3], "the first replica must be the leader")
	}
	id := regexp.MustCompile(`TopicId: (\S+)`).FindStringSubmatch(description)[1]
	assert.Contains(t, tool("TopicCommand", "--describe", "--topic-id="+id), "Topic: orders")

	assert.Contains(t, tool("LeaderElectionCommand", "--election-type", "preferred", "--topic", "orders", "--partition", "1"), "Valid replica already elected")
	assert.Regexp(t, `(?s)LeaderId:\s+[123]\n.*CurrentVoters:\s+\[(\{"id": [123],[^}]*\},? ?){3}\]`, tool("MetadataQuorumCommand", "describe", "--status"))
	endpoints := run(t, "", nil, script, command("ClusterTool", "list-endpoints", "--include-fenced-brokers", bootstrap, c.addrs[0])...)
	assert.Len(t, regexp.MustCompile(`\bunfenced\b`).FindAllString(endpoints, -1), 3, endpoints)

	producer := c.kgo(t, kgo.TransactionalID("billing-1"), kgo.TransactionTimeout(15*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 2}).FirstErr())
	assert.Regexp(t, `billing-1\s+\d+\s+\d+\s+Ongoing`, tool("TransactionsCommand", "list"))
	assert.Regexp(t, `billing-1\s.*Ongoing\s+900000\s.*orders-2`, tool("TransactionsCommand", "describe", "--transactional-id", "billing-1"))
	assert.Regexp(t, `(?m)^\d+\s.*\s0\s*$`, tool("TransactionsCommand", "describe-producers", "--topic", "orders", "--partition", "2"), "the transaction starts at offset 0")
	assert.NotContains(t, tool("TransactionsCommand", "find-hanging", "--topic", "orders", "--max-transaction-timeout", "0"), "orders")
	tool("TransactionsCommand", "abort", "--topic", "orders", "--partition", "2", "--start-offset", "0")
	require.Error(t, producer.EndTransaction(t.Context(), kgo.TryCommit), "an aborted transaction must not commit")

	assert.Contains(t, tool("ConfigCommand", "--describe", "--all", "--entity-type", "brokers", "--entity-name", "2"), "node.id=2")
	tool("ConfigCommand", "--alter", "--entity-type", "broker-loggers", "--entity-name", "2", "--add-config", "root=WARN")
	assert.Contains(t, tool("ConfigCommand", "--describe", "--entity-type", "broker-loggers", "--entity-name", "2"), "root=WARN")
	tool("ConfigCommand", "--alter", "--entity-type", "groups", "--entity-name", "billing", "--add-config", "consumer.session.timeout.ms=20000")
	assert.Contains(t, tool("ConfigCommand", "--describe", "--entity-type", "groups"), "consumer.session.timeout.ms=20000")

	plan := func(replicas string) string {
		file := filepath.Join(t.TempDir(), "plan.json")
		require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[%s]}]}`, replicas), 0o600))
		return "--reassignment-json-file=" + file
	}
	const reassign = "reassign.ReassignPartitionsCommand"
	assert.Contains(t, tool(reassign, "--execute", plan(partitions[0][2])), "Successfully started")
	assert.Contains(t, tool(reassign, "--verify", plan(partitions[0][2])), "is completed")
	out, err := exec.CommandContext(t.Context(), script, command(reassign, bootstrap, c.addrs[0], "--execute", plan(partitions[0][1]))...).CombinedOutput()
	require.Error(t, err)
	assert.Contains(t, string(out), "no active shard has the replicas")

	// The replica list of a partition with another leader moves the partition to a shard of that leader.
	other := slices.IndexFunc(partitions, func(p []string) bool { return p[1] != partitions[0][1] })
	require.Positive(t, other, description)
	throttled := command(reassign, bootstrap, c.addrs[0], "--execute", "--throttle=1000000", plan(partitions[other][2]))
	out, err = exec.CommandContext(t.Context(), script, throttled...).CombinedOutput()
	require.Error(t, err)
	assert.Contains(t, string(out), "cannot be changed dynamically")
	assert.Contains(t, tool(reassign, "--execute", plan(partitions[other][2])), "Successfully started")
	harness.Eventually(t, time.Minute, "the reassignment is complete", func(context.Context) error {
		if out := tool(reassign, "--verify", plan(partitions[other][2])); !strings.Contains(out, "is completed") {
			return errors.New(out)
		}
		return nil
	})
}
