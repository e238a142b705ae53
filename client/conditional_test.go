package client_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

func writeAt(expected int64, values ...string) client.ConditionalWrite {
	w := client.ConditionalWrite{Topic: "t", ExpectedOffset: expected}
	for _, v := range values {
		w.Records = append(w.Records, &client.Record{Value: []byte(v)})
	}
	return w
}

// failInOrder returns a hook that returns the given errors in order, and then succeeds.
func failInOrder(failures ...error) func() error {
	var calls atomic.Int32
	return func() error {
		if i := int(calls.Add(1)) - 1; i < len(failures) {
			return failures[i]
		}
		return nil
	}
}

func TestIdenticalConditionalWritesHaveOneWinner(t *testing.T) {
	f := newFixture(t, 1)
	w := writeAt(0, "a", "b")
	next, err := f.ProduceConditional(t.Context(), w)
	require.NoError(t, err)
	require.EqualValues(t, 2, next)
	require.EqualValues(t, 1, w.Records[1].Offset)

	_, err = f.ProduceConditional(t.Context(), w)
	require.ErrorIs(t, err, client.ErrOffsetConflict)
	conflict, ok := errors.AsType[*client.OffsetConflictError](err)
	require.True(t, ok)
	_, err = f.ProduceConditional(t.Context(), writeAt(conflict.LogEndOffset, "c"))
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c"}, f.cluster.Values("t", 0))
	require.Len(t, slices.DeleteFunc(f.cluster.Calls(), func(m string) bool { return m != "InitProducer" }), 1, "the writes should share a producer ID")
}

func TestConditionalWriteSucceedsIfItsResponseIsLost(t *testing.T) {
	f := newFixture(t, 1)
	f.nodes[0].Appended = clienttest.Break
	_, err := f.ProduceConditional(t.Context(), writeAt(0, "a"))
	require.NoError(t, err)
	require.Equal(t, []string{"a"}, f.cluster.Values("t", 0))
}

func TestConditionalWriteClassifiesItsOutcome(t *testing.T) {
	tooOld := status.Error(codes.Unimplemented, "unknown method")
	forgotten := clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_UNKNOWN_PRODUCER, "unknown producer", nil)
	for name, tt := range map[string]struct {
		expected int64 // the partition ends at 1
		failures []error
		want     client.Reason
	}{
		"ahead of the end":               {2, nil, client.ErrOffsetConflict},
		"lost, and can never be stored":  {0, []error{clienttest.Break()}, client.ErrOffsetConflict},
		"lost, and can still be stored":  {2, []error{clienttest.Break()}, client.ErrOutcomeUnknown},
		"old node":                       {1, []error{tooOld}, client.ErrFeatureLevelTooLow},
		"lost, then an old node":         {1, []error{clienttest.Break(), tooOld}, client.ErrOutcomeUnknown},
		"lost, then a recovered cluster": {1, []error{clienttest.Break(), forgotten}, client.ErrOutcomeUnknown},
		"recovered cluster":              {1, []error{forgotten}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			fail := failInOrder(append([]error{nil}, tt.failures...)...)
			f.before(onMethods(fail, "ProduceConditional"))
			_, err := f.ProduceConditional(t.Context(), writeAt(0, "a"))
			require.NoError(t, err)
			_, err = f.ProduceConditional(t.Context(), writeAt(tt.expected, "b"))
			require.Equal(t, tt.want == "", err == nil, err)
			for _, r := range []client.Reason{client.ErrOffsetConflict, client.ErrOutcomeUnknown, client.ErrFeatureLevelTooLow} {
				require.Equal(t, r == tt.want, errors.Is(err, r), "%v should match only %s", err, tt.want)
			}
		})
	}
}

func TestIdempotencyKeyResolvesAnUnknownOutcome(t *testing.T) {
	f := newFixture(t, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.nodes[0].Appended = func() error { cancel(); return clienttest.Break() }
	w := writeAt(0, "a")
	w.IdempotencyKey = "first"
	_, err := f.ProduceConditional(ctx, w)
	require.ErrorIs(t, err, client.ErrOutcomeUnknown)
	require.ErrorIs(t, err, context.Canceled)

	_, err = f.ProduceConditional(t.Context(), w)
	require.NoError(t, err)
	w.IdempotencyKey = "second"
	_, err = f.ProduceConditional(t.Context(), w)
	require.ErrorIs(t, err, client.ErrOffsetConflict)
	require.Equal(t, []string{"a"}, f.cluster.Values("t", 0))
}

func TestReadToEndReturnsWhereToResume(t *testing.T) {
	f := newFixture(t, 1)
	_, err := f.ProduceConditional(t.Context(), writeAt(0, "a", "b", "c"))
	require.NoError(t, err)
	var seen []string
	visit := func(r client.Record) error {
		if seen = append(seen, string(r.Value)); len(seen) == 2 {
			return context.Canceled
		}
		return nil
	}
	end, err := f.ReadToEnd(t.Context(), client.TopicPartition{Topic: "t"}, 0, visit)
	require.ErrorIs(t, err, context.Canceled)
	end, err = f.ReadToEnd(t.Context(), client.TopicPartition{Topic: "t"}, end, visit)
	require.NoError(t, err)
	require.EqualValues(t, 3, end)
	require.Equal(t, []string{"a", "b", "b", "c"}, seen)
}
