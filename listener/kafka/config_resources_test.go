package kafka

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
)

// resourceConfigs returns a resource's non-null configs, and the error code.
func (f *fixture) resourceConfigs(t *testing.T, kind kmsg.ConfigResourceType, name string) (map[string]string, int16) {
	t.Helper()
	r := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}}
	res := roundTrip(t, f.dial(t), r, &kmsg.DescribeConfigsResponse{}).Resources[0]
	values := make(map[string]string)
	for _, config := range res.Configs {
		if config.Value != nil {
			values[config.Name] = *config.Value
		}
	}
	return values, res.ErrorCode
}

// setResourceConfig sets one config, or deletes it if the value is empty, and returns the error code.
func (f *fixture) setResourceConfig(t *testing.T, kind kmsg.ConfigResourceType, name, key, value string) int16 {
	t.Helper()
	op := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value}
	if value == "" {
		op.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	r := &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kind, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{op},
	}}}
	return roundTrip(t, f.dial(t), r, &kmsg.IncrementalAlterConfigsResponse{}).Resources[0].ErrorCode
}

func TestBrokerConfigs(t *testing.T) {
	f := newAdminFixture(t)
	configs, _ := f.resourceConfigs(t, kmsg.ConfigResourceTypeBroker, "1")
	require.Subset(t, configs, map[string]string{
		"broker.id": "1", "node.id": "1", "broker.rack": "zone-n1", "listeners": "PLAINTEXT://" + f.addr, "advertised.listeners": "PLAINTEXT://n1:9092",
		"group.consumer.session.timeout.ms": "45000",
	})
	configs, _ = f.resourceConfigs(t, kmsg.ConfigResourceTypeBroker, "2")
	require.Subset(t, configs, map[string]string{"broker.id": "2", "broker.rack": "zone-n2", "num.partitions": "1"})
	require.NotContains(t, configs, "listeners")
	_, code := f.resourceConfigs(t, kmsg.ConfigResourceTypeBroker, "17")
	require.Equal(t, codeInvalidRequest, code)
	require.Equal(t, codeInvalidRequest, f.setResourceConfig(t, kmsg.ConfigResourceTypeBroker, "1", "log.retention.ms", "5"))
	require.Zero(t, f.setResourceConfig(t, kmsg.ConfigResourceTypeBroker, "1", "leader.replication.throttled.rate", ""))
}

func TestRootLoggerSetsLogLevel(t *testing.T) {
	f := newAdminFixture(t)
	f.cfg.LogLevel = new(slog.LevelVar)
	const logger = kmsg.ConfigResourceTypeBrokerLogger
	require.Zero(t, f.setResourceConfig(t, logger, "1", "root", "ERROR"))
	require.Equal(t, codeInvalidConfig, f.setResourceConfig(t, logger, "1", "root", "LOUD"))
	require.Equal(t, codeInvalidConfig, f.setResourceConfig(t, logger, "1", "kafka.server", "DEBUG"))
	require.Equal(t, codeInvalidRequest, f.setResourceConfig(t, logger, "3", "root", "DEBUG"))
	require.Equal(t, slog.LevelError, f.cfg.LogLevel.Level())
	configs, _ := f.resourceConfigs(t, logger, "1")
	require.Equal(t, map[string]string{"root": "ERROR"}, configs)

	f.grantAnonymous(t, map[access.Resource]access.Operation{access.Cluster: access.DescribeConfigs})
	require.Equal(t, codeClusterAuthorization, f.setResourceConfig(t, logger, "1", "root", "DEBUG"))
}

func TestGroupConfigs(t *testing.T) {
	const group = kmsg.ConfigResourceTypeGroupConfig
	f := newFixture(t)
	require.Equal(t, codeUnsupportedVersion, f.setResourceConfig(t, group, "g", groupconfig.ConsumerSessionTimeoutMs, "9000"), "before the upgrade is finished")
	f.Meta.FinishUpgrade(t)
	require.Zero(t, f.setResourceConfig(t, group, "g", groupconfig.ConsumerSessionTimeoutMs, " 9000"))
	for key, value := range map[string]string{
		groupconfig.ConsumerHeartbeatIntervalMs: "9000", groupconfig.ConsumerSessionTimeoutMs: "4294967296", "share.isolation.level": "none", "retention.ms": "1",
	} {
		require.Equal(t, codeInvalidConfig, f.setResourceConfig(t, group, "g", key, value), key)
	}
	require.Equal(t, codeInvalidRequest, f.setResourceConfig(t, group, "\xff", groupconfig.ConsumerSessionTimeoutMs, "9000"))
	configs, _ := f.resourceConfigs(t, group, "g")
	require.Subset(t, configs, map[string]string{groupconfig.ConsumerSessionTimeoutMs: "9000", groupconfig.ConsumerHeartbeatIntervalMs: "1500"})

	require.Zero(t, f.setResourceConfig(t, group, "other", "share.auto.offset.reset", "earliest"))
	f.grantAnonymous(t, map[access.Resource]access.Operation{access.Cluster: access.DescribeConfigs, access.Group("g"): access.AlterConfigs})
	listed := roundTrip(t, f.dial(t), &kmsg.ListConfigResourcesRequest{Version: 1}, &kmsg.ListConfigResourcesResponse{}).ConfigResources
	require.Equal(t, []kmsg.ListConfigResourcesResponseConfigResource{{Name: "g", Type: int8(group)}}, listed)
	_, code := f.resourceConfigs(t, group, "other")
	require.Equal(t, codeGroupAuthorization, code)

	f.Meta.Down = metadata.ErrNoLeader
	require.Equal(t, codeRequestTimedOut, f.setResourceConfig(t, group, "g", groupconfig.ConsumerSessionTimeoutMs, ""))
}

func TestUnusableGroupConfigIsReportedAsStored(t *testing.T) {
	const group = kmsg.ConfigResourceTypeGroupConfig
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	require.Equal(t, codeInvalidConfig, f.setResourceConfig(t, group, "g", groupconfig.LockDurationMs, "7200000"))
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterGroupConfig{Group: "g", SetConfig: map[string]string{groupconfig.LockDurationMs: "7200000"}}))
	require.Zero(t, f.setResourceConfig(t, group, "g", groupconfig.DeliveryLimit, "9"))
	r := &kmsg.DescribeConfigsRequest{Version: 4, IncludeDocumentation: true, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: group, ResourceName: "g", ConfigNames: []string{groupconfig.LockDurationMs}},
	}}
	config := roundTrip(t, f.dial(t), r, &kmsg.DescribeConfigsResponse{}).Resources[0].Configs[0]
	require.Equal(t, "7200000", *config.Value)
	require.Contains(t, *config.Documentation, "so 3600000 applies")
}

// A repeated resource is described once, with every config that any of its entries selects.
func TestDescribeConfigsMergesRepeatedResources(t *testing.T) {
	f := newAdminFixture(t)
	topic := func(name string, configs ...string) kmsg.DescribeConfigsRequestResource {
		return kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: configs}
	}
	for _, name := range []string{"1", "widened", "selected"} {
		f.Meta.CreateTopic(t, name, 1, nil)
	}
	r := &kmsg.DescribeConfigsRequest{Version: 4, Resources: slices.Repeat([]kmsg.DescribeConfigsRequestResource{
		topic("1"),
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ConfigNames: []string{"broker.id"}},
		topic("widened", fsm.ConfigRetentionMs),
		topic("selected", fsm.ConfigRetentionMs),
		topic("missing"),
		topic("1", fsm.ConfigRetentionMs),
		topic("widened"),
		topic("selected", fsm.ConfigCleanupPolicy),
	}, 500)}

	type result struct {
		name    string
		code    int16
		configs []string
	}
	var got []result
	for _, res := range roundTrip(t, f.dial(t), r, &kmsg.DescribeConfigsResponse{}).Resources {
		out := result{name: res.ResourceName, code: res.ErrorCode}
		for _, config := range res.Configs {
			out.configs = append(out.configs, config.Name)
		}
		got = append(got, out)
	}
	kafkaKeys := slices.DeleteFunc(fsm.ConfigKeys(), fsm.IsExtensionConfig)
	require.Equal(t, []result{
		{"1", 0, kafkaKeys},
		{"1", 0, []string{"broker.id"}},
		{"widened", 0, kafkaKeys},
		{"selected", 0, []string{fsm.ConfigCleanupPolicy, fsm.ConfigRetentionMs}},
		{"missing", codeUnknownTopicOrPartition, nil},
	}, got)
}
