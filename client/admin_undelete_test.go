package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

func TestDeleteTopicByIDSparesItsSuccessor(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	admin := client.NewAdmin(newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}}))
	old, err := admin.DescribeTopic(t.Context(), "t")
	require.NoError(t, err)
	_, err = admin.DeleteTopicByID(t.Context(), old.ID)
	require.NoError(t, err)

	_, err = admin.CreateTopic(t.Context(), "t", 1, nil)
	require.NoError(t, err)
	_, err = admin.DeleteTopicByID(t.Context(), old.ID)
	require.ErrorIs(t, err, client.ErrTopicNotFound)
	_, err = admin.DescribeTopic(t.Context(), "t")
	require.NoError(t, err)
}
