package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// overtaken returns a node whose partition 1 is empty. While its leader's answer to a method is on its way, a record is written
// at time 1000, and another call reads it through this node.
func overtaken(t *testing.T, replicas bool, method string) *fixture {
	t.Helper()
	f, _ := newTopicFixture(t, replicas, 2)
	f.Peers["n2"].Meanwhile = map[string]func(){method: func() {
		f.produce(t, 1, "0")
		res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1})
		require.NoError(t, err)
		require.EqualValues(t, 1, res.GetHighWatermark())
	}}
	return f
}

// An answer without records never has a high watermark that says that there are some.
func TestOvertakenReadGetsTheRecord(t *testing.T) {
	f := overtaken(t, false, "Fetch")
	res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Partition: 1})
	require.NoError(t, err)
	require.EqualValues(t, 1, res.GetHighWatermark())
	require.Equal(t, "0", values(res.GetRecords()))
}

// The offset of a time is never behind a record of that time.
func TestOvertakenSearchSkipsNoRecord(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		f := overtaken(t, replicas, "FindOffset")
		res, err := f.ListOffsets(t.Context(), &streamhousev1.ListOffsetsRequest{
			Topic: "t", Partitions: []int32{1}, Position: &streamhousev1.ListOffsetsRequest_TimestampMs{TimestampMs: 1000},
		})
		require.NoError(t, err)
		require.Empty(t, f.Peers["n2"].Meanwhile, "the record was written")
		require.Zero(t, res.GetOffsets()[0].GetOffset())
	}
}
