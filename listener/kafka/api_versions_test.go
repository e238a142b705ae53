package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Clients that send an ApiVersions version below 4 reject a supported feature whose minimum level is 0.
func TestZeroMinLevelFeatureRequiresV4(t *testing.T) {
	c := newFixture(t).dial(t)
	request := func(version int16) *kmsg.ApiVersionsResponse {
		return roundTrip(t, c, &kmsg.ApiVersionsRequest{Version: version, ClientSoftwareName: "x", ClientSoftwareVersion: "1"}, &kmsg.ApiVersionsResponse{})
	}
	for _, feature := range request(3).SupportedFeatures {
		require.Positive(t, feature.MinVersion, feature.Name)
	}
	require.Contains(t, request(4).SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{Name: groupFeature, MaxVersion: 1})
}

func TestDescribeGroupsV6ReportsAMissingGroup(t *testing.T) {
	f, _ := newGroupFixture(t)
	for version, code := range map[int16]int16{5: 0, 6: codeGroupNotFound} {
		res := roundTrip(t, f.dial(t), &kmsg.DescribeGroupsRequest{Version: version, Groups: []string{"g"}}, &kmsg.DescribeGroupsResponse{})
		require.Equal(t, code, res.Groups[0].ErrorCode)
		require.Equal(t, deadState, res.Groups[0].State)
	}
}
