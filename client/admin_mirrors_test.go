package client_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

const (
	topicPromoting = streamhousev1.ErrorReason_ERROR_REASON_TOPIC_PROMOTING
	topicMirrored  = streamhousev1.ErrorReason_ERROR_REASON_TOPIC_MIRRORED
)

// failFirst returns a hook that returns failure for its first n calls, and then later.
func failFirst(n int32, failure, later error) func() error {
	var calls atomic.Int32
	return func() error {
		if calls.Add(1) <= n {
			return failure
		}
		return later
	}
}

// A promotion can finish between any two batches that are in flight together.
func TestProducerWaitsForAPromotion(t *testing.T) {
	t.Parallel()
	for rejected := range int32(7) {
		f := newFixture(t, 1)
		f.before(onWrite(failFirst(rejected+1, clienttest.StreamError(codes.Unavailable, topicPromoting, "promoting"), nil)))
		require.Equal(t, numbers(60), f.writeAll(t, smallBatches, 1, 60))
	}
}

func TestWriteDuringACanceledPromotionHasAKnownOutcome(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	f.before(onWrite(failFirst(2, clienttest.StreamError(codes.Unavailable, topicPromoting, "promoting"),
		clienttest.StreamError(codes.FailedPrecondition, topicMirrored, "read-only"))))
	err := f.producer(t, smallBatches).ProduceSync(t.Context(), &client.Record{Topic: "t"})
	require.ErrorIs(t, err, client.ErrTopicMirrored)
	require.NotErrorIs(t, err, client.ErrOutcomeUnknown)
}

func TestTransactionWaitsForAPromotion(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 0)
	abortOnce := func(cause streamhousev1.ErrorReason) {
		p.onRequest(onMethods(failOnce(clienttest.Error(codes.Aborted, streamhousev1.ErrorReason_ERROR_REASON_TRANSACTION_ABORTED, "aborted",
			map[string]string{"cause": cause.Name()})), "CommitTransaction"))
	}
	producer := p.atomicProducer(t)
	abortOnce(topicMirrored)
	require.ErrorIs(t, producer.Produce(t.Context(), outputs("early")...), client.ErrTopicMirrored)
	abortOnce(topicPromoting)
	require.NoError(t, producer.Produce(t.Context(), outputs("0")...))
	require.Equal(t, numbers(1), p.cluster.Values("out", 0))
}

func TestConsumerWaitsForTheTakeoverOfItsGroup(t *testing.T) {
	t.Parallel()
	waiting := clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_GROUP_MIRRORED, "not taken over", nil)
	for _, method := range []string{"GroupHeartbeat", "GetOffset", "CommitOffset"} {
		p := newPipeline(t, 1, 10)
		require.NoError(t, client.NewAdmin(p.Client).CommitOffsets(t.Context(), "g", "t", map[int32]client.Committed{0: {Offset: 4}}))
		p.onRequest(onMethods(failFirst(3, waiting, nil), method))
		r := p.consumer(t, client.ConsumerConfig{Group: "g", Topics: []string{"t"}})
		require.EqualValues(t, 4, poll(t, r, 6)[0].Offset, method)
		require.NoError(t, r.Commit(t.Context()), method)
		require.EqualValues(t, 10, p.cluster.Offset("g", "t", 0), method)
	}
}

func TestNodeWithoutMirrorsAsksForAnUpgrade(t *testing.T) {
	t.Parallel()
	admin := client.NewAdmin(newFixture(t, 1).Client)
	_, err := admin.ListMirrors(t.Context())
	require.ErrorIs(t, err, client.ErrFeatureLevelTooLow)
	_, err = admin.AwaitPromotion(t.Context(), "old", nil, nil)
	require.ErrorIs(t, err, client.ErrFeatureLevelTooLow)
}
