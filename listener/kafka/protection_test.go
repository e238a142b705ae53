package kafka

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestProtectedTopicViolatesThePolicy(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "t", 1, map[string]string{fsm.ConfigDeletionProtection: "true", fsm.ConfigRetentionMs: "-1"})
	c := f.dial(t)
	deleteTopic := func() kmsg.DeleteTopicsResponseTopic {
		req := &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"t"}, TimeoutMillis: 60_000}
		return roundTrip(t, c, req, &kmsg.DeleteTopicsResponse{}).Topics[0]
	}
	replaceConfigs := func(validateOnly bool, pairs string) int16 {
		resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
		for pair := range strings.FieldsSeq(pairs) {
			key, value, _ := strings.Cut(pair, "=")
			resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: key, Value: &value})
		}
		req := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{resource}, ValidateOnly: validateOnly}
		return roundTrip(t, c, req, &kmsg.AlterConfigsResponse{}).Resources[0].ErrorCode
	}

	rejected := deleteTopic()
	require.Equal(t, codePolicyViolation, rejected.ErrorCode)
	require.Contains(t, *rejected.ErrorMessage, "--unset-config deletion.protection.enable")
	trim := &kmsg.DeleteRecordsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}},
	}}}
	require.Equal(t, codePolicyViolation, roundTrip(t, c, trim, &kmsg.DeleteRecordsResponse{}).Topics[0].Partitions[0].ErrorCode)
	for _, validateOnly := range []bool{true, false} {
		for _, configs := range []string{"", "deletion.protection.enable=TRUE", "retention.ms=-1 segment.ms=1"} {
			require.Equal(t, codePolicyViolation, replaceConfigs(validateOnly, configs), configs)
		}
		require.Zero(t, replaceConfigs(validateOnly, "deletion.protection.enable=TRUE retention.ms=-1 segment.ms=1"))
		require.Equal(t, codePolicyViolation, deleteTopic().ErrorCode)
	}
	require.Zero(t, replaceConfigs(false, "retention.ms=-1 segment.ms=1"))
	require.Zero(t, deleteTopic().ErrorCode)
}
