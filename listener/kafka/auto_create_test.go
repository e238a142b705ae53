package kafka

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/mirror/source"
)

func TestMirrorWithoutItsSourceDoesNotBlockAutoCreation(t *testing.T) {
	f := newFixture(t)
	f.CreateMirroredTopic(t, "t")
	req := &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("refunds")}}}
	require.Zero(t, roundTrip(t, f.dial(t), req, &kmsg.MetadataResponse{}).Topics[0].ErrorCode)
}

func TestCopyNamesItsOriginOnRequest(t *testing.T) {
	f := newFixture(t)
	f.CreateMirroredTopic(t, "other")
	origin, add := uuid.New(), mirrortest.AddTopic("t", nil)
	add.GetChangeMirror().GetAddTopic().SourceTopicId = origin[:]
	f.Meta.MustApply(t, add)
	c := f.dial(t)
	reported := func(names ...string) string {
		req := &kmsg.DescribeConfigsRequest{Version: 3, Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: names},
		}}
		for _, config := range roundTrip(t, c, req, &kmsg.DescribeConfigsResponse{}).Resources[0].Configs {
			if config.Name == source.OriginConfig {
				return *config.Value
			}
		}
		return ""
	}
	require.Equal(t, origin.String(), reported(source.OriginConfig))
	require.Empty(t, reported(), "tools copy the listed configs to Kafka")
	f.Meta.MustApply(t, mirrortest.Promote("t"))
	require.Empty(t, reported(source.OriginConfig))
}
