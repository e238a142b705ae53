package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The limit on the cost of decoding must not reject the longest lists of real clients, even with the shortest content.
func TestLargestOrdinaryRequestsAreAccepted(t *testing.T) {
	t.Parallel()
	const partitions = 10_000
	flags := stableLeaderFlags(map[string]string{"shards": "1", "http-api": "true"})
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: flags})
	kafka, n := c.ListenKafka()[0], c.Nodes[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("t", partitions, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	var offsets []*streamhousev1.CommittedOffset
	var offsetsJSON []string
	commit, fetch := kmsg.OffsetCommitRequestTopic{Topic: "t"}, kmsg.FetchRequestTopic{Topic: "t"}
	query := kmsg.OffsetFetchRequestTopic{Topic: "t"}
	for p := range int32(partitions) {
		offsets = append(offsets, &streamhousev1.CommittedOffset{Partition: p})
		offsetsJSON = append(offsetsJSON, fmt.Sprintf(`{"partition":%d,"offset":"0"}`, p))
		commit.Partitions = append(commit.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, LeaderEpoch: -1})
		fetch.Partitions = append(fetch.Partitions, kmsg.FetchRequestTopicPartition{Partition: p, PartitionMaxBytes: 1})
		query.Partitions = append(query.Partitions, p)
	}
	harness.Eventually(t, syncTimeout, "the offsets are committed", func(ctx context.Context) error {
		_, err := n.CommitOffset(ctx, &streamhousev1.CommitOffsetRequest{Group: "g", Topic: "t", Offsets: offsets})
		return err
	})
	got, err := n.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: "g", Topic: "t", Partitions: query.Partitions})
	require.NoError(t, err)
	require.Len(t, got.GetOffsets(), partitions)
	body := `{"offsets":[` + strings.Join(offsetsJSON, ",") + "]}"
	require.Empty(t, string(sendBody(ctx, t, http.MethodPut, n.URL("/api/v1/groups/g/offsets/t"), body)))

	exchange := func(req kmsg.Request) kmsg.Response {
		res, body := req.ResponseKind(), sendPadded(ctx, kafka, req, 0)
		require.NotEmpty(t, body, "the node has rejected %s", kmsg.NameForKey(req.Key()))
		require.NoError(t, res.ReadFrom(body))
		return res
	}
	committed := exchange(&kmsg.OffsetCommitRequest{Version: 7, Group: "k", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{commit}})
	require.Zero(t, committed.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[partitions-1].ErrorCode)
	found := exchange(&kmsg.OffsetFetchRequest{Version: 5, Group: "k", Topics: []kmsg.OffsetFetchRequestTopic{query}})
	require.Zero(t, found.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[partitions-1].Offset)
	fetched := exchange(&kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxBytes: 1, Topics: []kmsg.FetchRequestTopic{fetch}})
	require.Zero(t, fetched.(*kmsg.FetchResponse).Topics[0].Partitions[partitions-1].ErrorCode)

	records := slices.Repeat([]*streamhousev1.Record{{Value: []byte("1")}}, 500_000)
	_, err = n.ProduceBatch(ctx, &streamhousev1.ProduceBatchRequest{Topic: "t", Records: records})
	require.NoError(t, err)
	body = `{"records":[` + strings.Repeat(`{"value":"1"},`, 99_999) + `{"value":"1"}]}`
	written := string(sendBody(ctx, t, http.MethodPost, n.URL("/api/v1/topics/t/records"), body))
	require.Equal(t, 100_000, strings.Count(written, `"offset"`), "%.200s", written)

	_, err = n.ProduceBatch(ctx, &streamhousev1.ProduceBatchRequest{Topic: "t", Records: []*streamhousev1.Record{{
		Value: make([]byte, 100_000), Headers: slices.Repeat([]*streamhousev1.Header{{}}, 40_000),
	}}})
	require.ErrorContains(t, err, "use fewer or longer headers", "a read would take 30 times the size of the record")
}
