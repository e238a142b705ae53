//go:build nightly && linux

package applications_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// With the configuration in docs/clients/mirrormaker.md, MirrorMaker 2 copies a topic and the offsets of its consumer
// group. A group that has no lag in Kafka ends up with no lag in StreamHouse.
func TestMigrationGuide(t *testing.T) {
	const batches = 30
	classPath := kafka.ApplicationClassPath(t, "mirrormaker")
	t.Setenv("KAFKA_HEAP", "256m")
	t.Setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")
	sourceAddrs := kafka.Start(t)
	createTopic(t, newClient(t, sourceAddrs), "orders", nil)
	write := produceNumbers(t, sourceAddrs, "orders")
	for i := range batches {
		require.NoError(t, write(t.Context(), i*batchSize))
	}
	consumeAndCommit(t, sourceAddrs, "orders", "billing", batches*batchSize)

	c := startCluster(t)
	config := migrationConfig(t, sourceAddrs, c.addrs)
	mirrorMaker := startJava(t, "mirrormaker", classPath, "org.apache.kafka.connect.mirror.MirrorMaker", config, "--clusters", "streamhouse")
	newReader(t, c, pipeline{app: mirrorMaker, topic: "orders", parseNumber: parseDecimal}).waitFor(t, batches*batchSize, "after the start")
	requireLoopbackListeners(t, mirrorMaker)

	admin := client.NewAdmin(c.Client(client.Config{}))
	harness.Eventually(t, timeout, "the group's offsets are mirrored", func(ctx context.Context) error {
		group, err := admin.DescribeGroup(ctx, "billing")
		if err != nil {
			return err
		}
		var committed int64
		for _, p := range group.Partitions {
			if p.Committed != nil {
				committed += p.Committed.Offset
			}
		}
		if committed != batches*batchSize {
			return fmt.Errorf("the group has committed %d of %d records", committed, batches*batchSize)
		}
		return nil
	})
}

// consumeAndCommit reads count records as a member of a consumer group, and commits their offsets.
func consumeAndCommit(t *testing.T, addrs []string, topic, group string, count int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	consumer := newClient(t, addrs, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group))
	for count > 0 {
		count -= consumer.PollFetches(ctx).NumRecords()
		require.NoError(t, ctx.Err())
	}
	require.NoError(t, consumer.CommitUncommittedOffsets(ctx))
}

// migrationConfig writes the guide's mm2.properties with the addresses of the test's clusters, and returns its path.
func migrationConfig(t *testing.T, source, target []string) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/clients/mirrormaker.md")
	require.NoError(t, err)
	_, config, _ := strings.Cut(string(page), "```properties\n")
	config, _, _ = strings.Cut(config, "```")
	for example, addrs := range map[string][]string{
		"kafka-1:9092,kafka-2:9092,kafka-3:9092": source,
		"n1:9092,n2:9092,n3:9092":                target,
	} {
		require.Contains(t, config, example)
		config = strings.Replace(config, example, strings.Join(addrs, ","), 1)
	}
	// This setting only speeds up startup, by loading the plugins from their manifests instead of scanning the class
	// path.
	config += "streamhouse.plugin.discovery=service_load\n"
	path := filepath.Join(t.TempDir(), "mm2.properties")
	require.NoError(t, os.WriteFile(path, []byte(config), 0o600))
	return path
}
