package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// withConcurrentWrite returns a node whose partition 1 is empty. While the leader's response to method is in flight, a
// record with timestamp 1000 is written, and another request reads it through this node.
func withConcurrentWrite(t *testing.T, replicas bool, method string) *fixture {
	t.Helper()
	f, _ := newTopicFixture(t, replicas, 2)
	f.Peers["n2"].BeforeResponse = map[string]func(){method: func() {
		f.produce(t, 1, "0")
		res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1})
		require.NoError(t, err)
		require.EqualValues(t, 1, res.GetHighWatermark())
	}}
	return f
}

// A response without records must not report a high watermark above the requested offset.
func TestReadSeesConcurrentWrite(t *testing.T) {
	f := withConcurrentWrite(t, false, "Fetch")
	res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1})
	require.NoError(t, err)
	require.EqualValues(t, 1, res.GetHighWatermark())
	require.Equal(t, "0", values(res.GetRecords()))
}

// If the leader lacks a record that this node has seen, the read fails. It does not retry forever, because the
// partition may have been deleted.
func TestStaleLeaderFailsRead(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		f, _ := newTopicFixture(t, replicas, 2)
		f.produce(t, 1, "0")
		req := &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1}
		_, err := f.Consume(t.Context(), req)
		require.NoError(t, err)
		f.Restore(t, nil) // the record was not uploaded
		_, err = f.Consume(t.Context(), req)
		brokertest.RequireReason(t, reason.NoLeader, err)
	}
}

// A search by timestamp never returns an offset past a matching record.
func TestSearchDoesNotSkipConcurrentWrite(t *testing.T) {
	atLeader, _ := newTopicFixture(t, true, 2)
	atLeader.Shards[1].AfterSearch = func() { atLeader.produce(t, 1, "0") }
	for name, f := range map[string]*fixture{
		"at the leader": atLeader, "response in flight, with a replica": withConcurrentWrite(t, true, "FindOffset"), "response in flight, without a replica": withConcurrentWrite(t, false, "FindOffset"),
	} {
		res, err := f.ListOffsets(t.Context(), &streamhousev1.ListOffsetsRequest{
			Topic: "t", Partitions: []int32{1}, Position: &streamhousev1.ListOffsetsRequest_TimestampMs{TimestampMs: 1000},
		})
		require.NoError(t, err, name)
		require.Len(t, f.Shards[1].Appends, 1, name)
		require.Zero(t, res.GetOffsets()[0].GetOffset(), name)
	}
}
