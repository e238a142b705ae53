package routing

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestLongListsOfOtherNodesAreRejected(t *testing.T) {
	s := service{cfg: ServerConfig{Replicas: &deposedReplica{}, View: fsm.New().View}}
	ids := make([]uint64, maxSurplusPartitions+1)
	require.NoError(t, s.checkPartitionIDs(ids[1:]))
	_, err := s.AwaitRecords(t.Context(), &nodev1.AwaitRecordsRequest{From: &nodev1.SharePartitions{PartitionIds: ids}})
	require.ErrorContains(t, err, "repeated or unknown")
	_, err = s.GetUsage(t.Context(), &nodev1.GetUsageRequest{PartitionIds: ids})
	require.ErrorContains(t, err, "repeated or unknown")
	_, err = s.GetQueuePartitions(t.Context(), &nodev1.GetQueuePartitionsRequest{Keys: make([]*nodev1.QueuePartitionKey, maxReportKeys+1)})
	require.ErrorContains(t, err, "the limit is")
	_, err = s.SettleRecords(t.Context(), &nodev1.SettleRecordsRequest{Settlements: make([]*nodev1.RecordSettlement, maxListElements+1)})
	require.ErrorContains(t, err, "the limit is")
	_, err = s.RefundRecords(t.Context(), &nodev1.RefundRecordsRequest{Locks: make([]*nodev1.RecordLock, maxListElements+1)})
	require.ErrorContains(t, err, "the limit is")
	_, err = s.CommitOffsets(t.Context(), &nodev1.CommitOffsetsRequest{Offsets: make([]*nodev1.GroupOffset, maxListElements+1)})
	require.ErrorContains(t, err, "the limit is")
}
