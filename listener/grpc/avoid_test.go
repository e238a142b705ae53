package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestSickNodeMarksResponses(t *testing.T) {
	c := newCluster(t, Config{})
	mark := func() []string {
		var trailer metadata.MD
		_, err := c.client.ListTopics(t.Context(), &streamhousev1.ListTopicsRequest{}, grpc.Trailer(&trailer))
		require.NoError(t, err)
		return trailer[streamhousev1.UnfitTrailer]
	}
	require.Empty(t, mark())
	c.setFaults("n1", fitness.Network)
	require.Equal(t, []string{"true"}, mark())
}
