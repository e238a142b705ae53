package integration_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// This file adds sealed history and a deleted topic to the data sets of the releases that have them.

// setSealing makes the node seal its history within seconds from its next start, or restores the defaults.
func (c *dataCluster) setSealing(on bool) {
	for name, value := range map[string]string{
		"generation-interval": "1s", "page-entries": "4", "object-grace": "4s", "undelete-window": "1h",
	} {
		if !on {
			value = ""
		}
		c.node.SetFlag(name, value)
	}
}

// writeHistoryAndTrash fills a protected topic with enough segments for some to be sealed, but too few for a merge. It
// also deletes a topic that has a committed offset.
func (c *dataCluster) writeHistoryAndTrash(t *testing.T, admin *client.Admin, name string) {
	t.Helper()
	c.CreateTopic(name+"-history", 1, map[string]string{"retention.ms": "-1", "deletion.protection.enable": "true"})
	for _, value := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
		_, err := produce(callContext(t), c.node, name+"-history", 0, value, streamhousev1.Acks_ACKS_DURABLE)
		require.NoError(t, err)
	}
	trashed := name + "-trashed"
	c.CreateTopic(trashed, 1, map[string]string{"retention.ms": "-1"})
	_, err := produce(callContext(t), c.node, trashed, 0, "deleted", streamhousev1.Acks_ACKS_DURABLE)
	require.NoError(t, err)
	require.NoError(t, admin.CommitOffsets(callContext(t), name+"-grpc", trashed, map[int32]client.Committed{0: {Offset: 1}}))
	require.NoError(t, admin.DeleteTopic(callContext(t), trashed))
}

// waitSealed waits until the manifest refers to a page.
func (c *dataCluster) waitSealed(t *testing.T) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "some segments are sealed", func(ctx context.Context) error {
		storage, err := c.node.GetClusterStorage(ctx, &streamhousev1.GetClusterStorageRequest{})
		if err == nil && storage.GetHistory().GetSealedSegments() == 0 {
			err = errors.New("no segment is sealed")
		}
		return err
	})
}

// requireTrashRestores restores the deleted topic of a data set, and checks its record and its committed offset.
func (c *dataCluster) requireTrashRestores(t *testing.T, s dataSet) {
	t.Helper()
	admin, trashed := client.NewAdmin(c.Client(client.Config{})), s.Name+"-trashed"
	_, err := admin.UndeleteTopic(callContext(t), trashed, client.UndeleteOptions{})
	require.NoError(t, err)
	waitCommittedValues(t, c.node, trashed, []string{"deleted"})
	committed, err := admin.CommittedOffsets(callContext(t), s.Name+"-grpc", trashed)
	require.NoError(t, err)
	require.EqualValues(t, 1, committed[0].Offset)
}
