//go:build nightly && linux

package applications_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// MirrorMaker 2 copies topics and their configs from Apache Kafka into the cluster. The cluster must accept every
// config. If it rejects one, MirrorMaker only logs a warning and applies none of that topic's configs. The records of a
// topic with unlimited retention would then expire after seven days.
func TestMirrorMaker(t *testing.T) {
	classPath := kafka.ApplicationClassPath(t, "mirrormaker")
	t.Setenv("KAFKA_HEAP", "256m")
	t.Setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")
	sourceAddrs := kafka.Start(t)
	source := newClient(t, sourceAddrs)
	topics := map[string]map[string]string{
		"mirrored-ledger":    {"cleanup.policy": "compact", "retention.ms": "-1", "max.message.bytes": "104857600"},
		"mirrored-emptied":   {"retention.ms": "0", "retention.bytes": "0"},
		"mirrored-unlimited": {"retention.bytes": "-2", "max.message.bytes": "20971520"},
		"mirrored-both":      {"cleanup.policy": "compact, delete", "segment.ms": "3600000"},
	}
	for name, configs := range topics {
		createTopic(t, source, name, configs)
	}

	c := startCluster(t)
	target := newClient(t, c.addrs)
	// MirrorMaker opens no port unless dedicated.mode.enable.internal.rest is set.
	mirrorMaker := startJava(t, "mirrormaker", classPath, "org.apache.kafka.connect.mirror.MirrorMaker", propertiesFile(t, map[string]string{
		"clusters":                            "kafka, house",
		"kafka.bootstrap.servers":             strings.Join(sourceAddrs, ","),
		"house.bootstrap.servers":             c.bootstrapServers(),
		"kafka->house.enabled":                "true",
		"kafka->house.topics":                 "mirrored-.*",
		"replication.policy.class":            "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
		"sync.topic.configs.interval.seconds": "5",
		"house.offset.flush.interval.ms":      "1000",
		"house.plugin.discovery":              "service_load",
		// MirrorMaker syncs configs only for the copies that it has listed, and its first listing races with their creation.
		"refresh.topics.interval.seconds": "5",
	}), "--clusters", "house")
	c.runWithKilledNodes(t, pipeline{
		app: mirrorMaker, write: produceNumbers(t, sourceAddrs, "mirrored-ledger"), topic: "mirrored-ledger", parseNumber: parseDecimal,
	})
	for name, configs := range topics {
		require.Len(t, c.Topic(name).GetPartitions(), partitions, name)
		waitSameConfigs(t, source, target, name, len(configs))
	}

	altered, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "mirrored-ledger",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "delete.retention.ms", Value: new("0")}},
	}}}).RequestWith(t.Context(), source)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(altered.Resources[0].ErrorCode))
	waitSameConfigs(t, source, target, "mirrored-ledger", len(topics["mirrored-ledger"])+1)
}

func createTopic(t *testing.T, cl *kgo.Client, name string, configs map[string]string) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 3}
	for key, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	res, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).RequestWith(t.Context(), cl)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(res.Topics[0].ErrorCode), name)
}

// waitSameConfigs waits until a topic has the expected number of configs, with the same values in both clusters.
func waitSameConfigs(t *testing.T, source, target *kgo.Client, topic string, count int) {
	t.Helper()
	harness.Eventually(t, timeout, "the configs of "+topic+" are mirrored", func(ctx context.Context) error {
		want, sourceErr := topicConfigs(ctx, source, topic)
		got, targetErr := topicConfigs(ctx, target, topic)
		if err := errors.Join(sourceErr, targetErr); err != nil {
			return err
		}
		if len(want) != count || !maps.Equal(want, got) {
			return fmt.Errorf("the source has %v, and the copy has %v", want, got)
		}
		return nil
	})
}

// topicConfigs returns the configs that are set on the topic itself.
func topicConfigs(ctx context.Context, cl *kgo.Client, topic string) (map[string]string, error) {
	res, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
	}}).RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	configs := make(map[string]string)
	for _, c := range res.Resources[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig && c.Value != nil {
			configs[c.Name] = *c.Value
		}
	}
	return configs, kerr.ErrorForCode(res.Resources[0].ErrorCode)
}
