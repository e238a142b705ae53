package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// The classes that Kafka's scripts run.
const (
	kafkaTopics         = "TopicCommand"
	kafkaConfigs        = "ConfigCommand"
	kafkaDeleteRecords  = "DeleteRecordsCommand"
	kafkaConsumerGroups = "consumer.group.ConsumerGroupCommand"
)

// Mistakes that are made with Kafka's tools and clients leave a trace, and can be prevented or undone.
func TestMistakesAreUndone(t *testing.T) {
	t.Parallel()
	// A running Java producer would otherwise create a deleted topic again, as it does with Apache Kafka.
	c := startClusterWith(t, map[string]string{"kafka-partitions": "0", "upload-interval": "1s"})
	t.Run("a deletion under load", func(t *testing.T) { testDeletionUnderLoad(t, c) })
	t.Run("a replaced topic", func(t *testing.T) { testReplacedTopic(t, c) })
	t.Run("offsets", func(t *testing.T) { testOffsetsAreUndone(t, c) })
	t.Run("a protected topic", func(t *testing.T) { testProtectedTopic(t, c) })
}

// tool runs one of Kafka's tools and returns its output. Some tools report a failure only there, so the caller checks
// the effect instead of the exit code.
func (c *cluster) tool(t *testing.T, class string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	args = slices.Concat([]string{"tool", "org.apache.kafka.tools." + class, "--bootstrap-server", c.addrs[0]}, args)
	out, err := exec.CommandContext(ctx, "../harness/kafka/kafka.sh", args...).CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		require.NoError(t, err)
	}
	t.Logf("%s %s: %s", class, strings.Join(args[4:], " "), out)
	return string(out)
}

// cli runs a command of StreamHouse that must succeed.
func (c *cluster) cli(t *testing.T, args ...string) string {
	t.Helper()
	out := run(t, "", nil, harness.Binary(t), append(args, "--addr", c.Nodes[1].GRPCAddr)...)
	t.Logf("streamhouse %s: %s", strings.Join(args, " "), out)
	return out
}

// waitEvent waits until `cluster events` prints a line that matches all patterns.
func (c *cluster) waitEvent(t *testing.T, patterns ...string) {
	t.Helper()
	args := []string{"cluster", "events", "--limit", "1000", "-o", "value", "--addr", c.Nodes[2].GRPCAddr}
	harness.Eventually(t, syncTimeout, fmt.Sprintf("an event matches %q", patterns), func(context.Context) error {
		out := run(t, "", nil, harness.Binary(t), args...) //nolint:contextcheck // run has its own timeout
		for line := range strings.Lines(out) {
			if !slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(line) }) {
				t.Logf("event: %s", line)
				return nil
			}
		}
		return fmt.Errorf("the events are:\n%s", out)
	})
}

// javaProgram compiles a program of one file against the Java client, and returns its command line.
func javaProgram(t *testing.T, source string) []string {
	t.Helper()
	path, err := filepath.Abs(source)
	require.NoError(t, err)
	return install.Java(t, kafka.Version(), path)
}

// librdkafkaProgram returns the command line of a Python program that uses librdkafka.
func librdkafkaProgram(t *testing.T, source string) []string {
	t.Helper()
	python, packages := install.Pip(t, "confluent-kafka-2.16.2", "confluent-kafka==2.16.2")
	return []string{"env", "PYTHONPATH=" + packages, python, source}
}

// fromKafkaTool matches the origin in the event of an action by one of Kafka's tools.
const fromKafkaTool = `at 127\.0\.0\.1 \(client "adminclient-\d+"\)`

func testOffsetsAreUndone(t *testing.T, c *cluster) {
	t.Helper()
	const topic, group, previous = "invoices", "payroll", "invoices/0=173 invoices/1=29"
	c.CreateTopic(topic, 2, nil)
	c.ProduceN(harness.NewLedger(topic), harness.ProducerConfig{Name: "p", Partitions: 2}, 20)
	admin := client.NewAdmin(c.Client(client.Config{}))
	original := map[int32]client.Committed{0: {Offset: 173, Metadata: "checkpoint"}, 1: {Offset: 29}}
	require.NoError(t, admin.CommitOffsets(t.Context(), group, topic, original))
	committed := func() map[int32]client.Committed {
		offsets, err := admin.CommittedOffsets(t.Context(), group, topic)
		require.NoError(t, err)
		return offsets
	}
	undo := func() {
		t.Helper()
		mistaken := committed()
		require.Regexp(t, `(?s)\b173\b.*\b29\b`, c.cli(t, "group", "undo", group))
		require.Equal(t, mistaken, committed(), "a preview must change nothing")
		c.cli(t, "group", "undo", group, "--execute")
		require.Equal(t, original, committed())
	}
	// It moves one partition backward and the other forward.
	reset := []string{"--group", group, "--topic", topic, "--reset-offsets", "--to-offset", "100", "--execute"}

	c.tool(t, kafkaConsumerGroups, reset...)
	require.Equal(t, map[int32]client.Committed{0: {Offset: 100}, 1: {Offset: 100}}, committed())
	c.waitEvent(t, fromKafkaTool, "reset offsets of group "+group, previous)
	undo()

	c.tool(t, kafkaConsumerGroups, "--group", group, "--topic", topic, "--delete-offsets")
	require.Empty(t, committed())
	c.waitEvent(t, fromKafkaTool, "delete .*offsets of group "+group, previous)
	undo()

	c.tool(t, kafkaConsumerGroups, "--group", group, "--delete")
	_, err := admin.DescribeGroup(t.Context(), group)
	require.ErrorIs(t, err, client.ErrGroupNotFound)
	c.waitEvent(t, fromKafkaTool, "delete group "+group, previous)
	undo()

	// Like the tool, this consumer commits without a membership. Its progress must not replace the saved offsets.
	c.tool(t, kafkaConsumerGroups, reset...)
	consumer := append(javaProgram(t, "clients/SelfAssigned.java"), c.addrs[0], topic, group)
	require.Contains(t, run(t, "", nil, consumer[0], consumer[1:]...), "read 200 records")
	require.Equal(t, map[int32]client.Committed{0: {Offset: 200}, 1: {Offset: 200}}, committed())
	undo()
}

func testProtectedTopic(t *testing.T, c *cluster) {
	t.Helper()
	const topic, protection = "ledger", "deletion.protection.enable"
	config := map[string]string{protection: "true", "retention.ms": "987654321"}
	c.CreateTopic(topic, 1, config)
	ledger := harness.NewLedger(topic)
	c.ProduceN(ledger, harness.ProducerConfig{Name: "p", Partitions: 1}, 5)
	offsets := writeTempFile(t, "offsets.json", `{"version": 1, "partitions": [{"topic": "ledger", "partition": 0, "offset": 37}]}`)
	alter := []string{"--entity-type", "topics", "--entity-name", topic, "--alter"}
	accidents := []struct {
		class string
		args  []string
		event string
	}{
		{kafkaDeleteRecords, []string{"--offset-json-file", offsets}, `delete the records of topic ledger.* 37\b.*log start offset 0`},
		{kafkaConfigs, slices.Concat(alter, []string{"--add-config", "retention.ms=3600000"}), `alter topic ledger.*retention.ms=987654321`},
		{kafkaTopics, []string{"--delete", "--topic", topic}, `delete topic ledger`},
	}

	for _, a := range accidents {
		require.Contains(t, c.tool(t, a.class, a.args...), "PolicyViolationException")
	}
	require.Equal(t, config, c.Topic(topic).GetConfig())
	ledger.Verify(t, c.Nodes[0])

	c.tool(t, kafkaConfigs, append(alter, "--delete-config", protection)...)
	c.waitEvent(t, fromKafkaTool, "alter topic ledger.*Previously: "+protection+"=true")
	for _, a := range accidents {
		require.NotContains(t, c.tool(t, a.class, a.args...), "Exception")
		c.waitEvent(t, fromKafkaTool, a.event)
	}
}
