package client_test

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
)

// releasedNode ignores enable_compaction, as a release without that field does.
type releasedNode struct {
	streamhousev1.UnimplementedStreamHouseServiceServer
}

func (releasedNode) AlterTopic(_ context.Context, r *streamhousev1.AlterTopicRequest) (*streamhousev1.AlterTopicResponse, error) {
	return &streamhousev1.AlterTopicResponse{Topic: &streamhousev1.Topic{Name: r.GetName()}}, nil
}

func (releasedNode) DeleteTopic(context.Context, *streamhousev1.DeleteTopicRequest) (*streamhousev1.DeleteTopicResponse, error) {
	return &streamhousev1.DeleteTopicResponse{}, nil
}

func newAdminOfReleasedNode(t *testing.T) *client.Admin {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	streamhousev1.RegisterStreamHouseServiceServer(server, releasedNode{})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	c, err := client.New(client.Config{Addrs: []string{l.Addr().String()}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return client.NewAdmin(c)
}

func TestEnableCompactionFailsIfNodeIgnoresIt(t *testing.T) {
	admin := newAdminOfReleasedNode(t)
	_, err := admin.AlterTopic(t.Context(), "t", client.TopicChange{Partitions: 2})
	require.NoError(t, err)
	_, err = admin.AlterTopic(t.Context(), "t", client.TopicChange{EnableCompaction: true})
	require.ErrorIs(t, err, client.ErrFeatureLevelTooLow)
}

func TestReleasedNodeHasNoTrash(t *testing.T) {
	admin := newAdminOfReleasedNode(t)
	deletion, err := admin.DeleteTopicWithExpiry(t.Context(), "t")
	require.NoError(t, err)
	require.Zero(t, deletion)
	_, err = admin.ListDeletedTopics(t.Context(), "")
	require.ErrorIs(t, err, client.ErrFeatureLevelTooLow)
	_, err = admin.UndeleteTopic(t.Context(), "t", client.UndeleteOptions{})
	require.ErrorIs(t, err, client.ErrFeatureLevelTooLow)
	_, err = admin.DeleteTopicPermanently(t.Context(), "t", client.PermanentDeletionOptions{})
	require.ErrorIs(t, err, client.ErrFeatureLevelTooLow)
}
