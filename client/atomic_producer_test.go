package client_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

func (p *pipeline) atomicProducer(t *testing.T) *client.AtomicProducer {
	t.Helper()
	producer, err := client.NewAtomicProducer(p.Client, client.AtomicProducerConfig{TransactionalID: "writer"})
	require.NoError(t, err)
	return producer
}

func outputs(values ...string) (records []*client.Record) {
	for _, v := range values {
		records = append(records, &client.Record{Topic: "out", Value: []byte(v)})
	}
	return records
}

func TestAtomicProducerWritesOnceDespiteLostResponses(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 0)
	p.onStored(failEveryNth(2, clienttest.Break()))
	producer := p.atomicProducer(t)
	for _, v := range numbers(6) {
		require.NoError(t, producer.Produce(t.Context(), append(outputs(v), &client.Record{Topic: "t", Value: []byte(v)})...))
	}
	require.ErrorIs(t, producer.Produce(t.Context(), append(outputs("x"), &client.Record{Topic: "missing"})...), client.ErrTopicNotFound)
	require.Equal(t, numbers(6), p.cluster.Values("t", 0))
	require.Equal(t, numbers(6), p.cluster.Values("out", 0))
}

func TestAtomicProducerIsFencedForGood(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 0)
	older, newer := p.atomicProducer(t), p.atomicProducer(t)
	require.NoError(t, older.Produce(t.Context(), outputs("0")...))
	require.NoError(t, newer.Produce(t.Context()))
	for range 2 {
		err := older.Produce(t.Context(), outputs("zombie")...)
		require.ErrorIs(t, err, client.ErrProducerFenced)
		require.NotErrorIs(t, err, client.ErrOutcomeUnknown)
	}
	require.NoError(t, newer.Produce(t.Context(), outputs("1")...))
	p.cluster.ExpireTransactionalIDs()
	require.NoError(t, newer.Produce(t.Context(), outputs("2")...))
	require.Equal(t, numbers(3), p.cluster.Values("out", 0))
}

// The first attempt commits, but its response is lost, and the retry is rejected.
func TestAtomicProducerDoesNotTrustARejectionAfterALostResponse(t *testing.T) {
	t.Parallel()
	rejections := map[string]error{
		"deleted topic": clienttest.Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_NOT_FOUND, "no such topic", nil),
		"fenced":        clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_PRODUCER_FENCED, "fenced", nil),
		"expired id":    clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_UNKNOWN_PRODUCER, "unknown", nil),
	}
	for name, rejection := range rejections {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPipeline(t, 1, 0)
			settles := name == "deleted topic" // the coordinator still knows the outcome
			reject := func() error { return rejection }
			if settles {
				reject = failOnce(rejection)
			}
			lose := failOnce(clienttest.Break())
			p.onStored(func() error {
				p.onRequest(onMethods(reject, "CommitTransaction"))
				return lose()
			})
			err := p.atomicProducer(t).Produce(t.Context(), outputs("0")...)
			if settles {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, client.ErrOutcomeUnknown)
				require.NotErrorIs(t, err, client.ErrProducerFenced)
			}
			require.Equal(t, numbers(1), p.cluster.Values("out", 0))
		})
	}
}

func TestAtomicProducerSettlesAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for name, stored := range map[string]bool{"committed": true, "not committed": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPipeline(t, 1, 0)
			producer := p.atomicProducer(t)
			_, err := producer.Settle(t.Context(), nil)
			require.ErrorContains(t, err, "does not report a transaction with an unknown outcome")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			lose := failOnce(clienttest.Break())
			cancelAndLose := func() error {
				defer cancel()
				return lose()
			}
			if stored {
				p.onStored(cancelAndLose)
			} else {
				p.onRequest(onMethods(cancelAndLose, "CommitTransaction"))
			}
			unknown := producer.Produce(ctx, outputs("0")...)
			require.ErrorIs(t, unknown, client.ErrOutcomeUnknown)
			_, err = producer.Settle(ctx, unknown)
			require.ErrorIs(t, err, client.ErrOutcomeUnknown, "a canceled context says nothing about the outcome")
			committed, err := producer.Settle(t.Context(), unknown)
			require.NoError(t, err)
			require.Equal(t, stored, committed)
			if !committed {
				require.NoError(t, producer.Produce(t.Context(), outputs("0")...))
			}
			require.NoError(t, producer.Produce(t.Context(), outputs("1")...))
			require.Equal(t, numbers(2), p.cluster.Values("out", 0))
			_, err = producer.Settle(t.Context(), unknown)
			require.ErrorIs(t, err, client.ErrOutcomeUnknown, "the outcome of a later transaction must not be reported")
		})
	}
}
