//go:build nightly && linux

package applications_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// A Spring Boot application consumes with @KafkaListener and produces with KafkaTemplate.
func TestSpringKafka(t *testing.T) {
	classPath := compileRelay(t, "spring")
	testRelay(t, func(servers string) *harness.Process {
		return startJava(t, "spring", classPath, "Relay",
			"--spring.kafka.bootstrap-servers="+servers, "--spring.kafka.consumer.auto-offset-reset=earliest")
	})
}

// A Flink job reads with KafkaSource, writes with KafkaSink, and commits its offsets at each checkpoint.
func TestFlink(t *testing.T) {
	classPath := compileRelay(t, "flink")
	testRelay(t, func(servers string) *harness.Process {
		return startJava(t, "flink", classPath, "--add-opens=java.base/java.util=ALL-UNNAMED", "Relay", servers)
	})
}

// testRelay tests an application that copies the topic "input" to the topic "output", using the consumer group "relay".
func testRelay(t *testing.T, start func(bootstrapServers string) *harness.Process) {
	t.Helper()
	c := startCluster(t)
	c.CreateTopic("input", partitions, nil)
	c.CreateTopic("output", partitions, nil)
	total := c.runWithKilledNodes(t, pipeline{
		app: start(c.bootstrapServers()), write: produceNumbers(t, c.addrs, "input"), topic: "output", parseNumber: parseDecimal,
	})
	c.waitCommitted(t, "relay", "input", total)
}

// waitCommitted waits until the group has committed the given number of records of the topic.
func (c *cluster) waitCommitted(t *testing.T, group, topic string, total int) {
	t.Helper()
	admin := client.NewAdmin(c.Client(client.Config{}))
	harness.Eventually(t, timeout, "the application commits all records", func(ctx context.Context) error {
		offsets, err := admin.CommittedOffsets(ctx, group, topic)
		committed := 0
		for _, o := range offsets {
			committed += int(o.Offset)
		}
		if err == nil && committed != total {
			err = fmt.Errorf("the group has committed %d of %d records", committed, total)
		}
		return err
	})
}
