package broker

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// heldReplica lets the test decide the outcome of each append.
type heldReplica struct {
	*brokertest.Replica
	started chan heldAppend
}

// heldAppend is an append that is waiting for its outcome.
type heldAppend struct {
	batches []shard.AppendBatch
	outcome chan heldOutcome
}

type heldOutcome struct {
	results []shard.AppendResult
	err     error
}

func (r *heldReplica) BeginAppend(_ context.Context, batches []shard.AppendBatch, _ bool) (func(context.Context) ([]shard.AppendResult, error), error) {
	a := heldAppend{batches, make(chan heldOutcome, 1)}
	r.started <- a
	return func(ctx context.Context) ([]shard.AppendResult, error) {
		select {
		case result := <-a.outcome:
			if result.err == nil && result.results[0].Reason == reason.None {
				// The shard checks the sequence of a later retry or forwarded batch against this one.
				_, result.err = r.Shard.Append(ctx, batches, false)
			}
			return result.results, result.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}, nil
}

// heldStream writes requests of one batch each to shard 0, which the node leads.
type heldStream struct {
	*fixture
	*testStream
	replica *heldReplica
	ended   chan error
}

func newHeldStream(t *testing.T) *heldStream {
	t.Helper()
	s := &heldStream{fixture: newFixture(t), testStream: newTestStream(100), ended: make(chan error, 1)}
	s.Meta.CreateTopic(t, "t", 1, nil)
	s.replica = &heldReplica{s.Shards[0].ReplicaOn("n1"), make(chan heldAppend, 100)}
	s.Local.Add(0, s.replica)
	go func() { s.ended <- s.WriteStream(t.Context(), s.testStream) }()
	return s
}

// send sends a batch with one large record and the given sequence number.
func (s *heldStream) send(t *testing.T, sequence int32) {
	t.Helper()
	c := record.BuilderConfig{ProducerID: 7, BaseSequence: sequence}
	s.requests <- &StreamRequest{ID: uint64(sequence), Write: Write{
		Topic: "t", Batches: brokertest.RawBatch(t, c, strings.Repeat("x", maxMergedBytes*3/4)),
	}}
}

// end closes the stream and returns its results.
func (s *heldStream) end(t *testing.T) (results []StreamResult) {
	t.Helper()
	close(s.requests)
	require.NoError(t, <-s.ended)
	close(s.results)
	for r := range s.results {
		require.Equal(t, uint64(len(results)), r.ID)
		results = append(results, r)
	}
	return results
}

// The requests of an idempotent producer are pipelined.
func TestQueuePipelinesAppends(t *testing.T) {
	s := newHeldStream(t)
	const n = maxInFlight + 3
	for i := range int32(n) {
		s.send(t, i)
	}
	var inFlight []heldAppend
	for range maxInFlight {
		inFlight = append(inFlight, <-s.replica.started)
	}
	require.Empty(t, s.replica.started, "no more than maxInFlight appends may start")
	for i := range n {
		inFlight[i].outcome <- heldOutcome{results: []shard.AppendResult{{BaseOffset: int64(i)}}}
		if len(inFlight) < n {
			inFlight = append(inFlight, <-s.replica.started)
		}
	}
	for i, r := range s.end(t) {
		require.NoError(t, r.Err)
		require.EqualValues(t, i, r.Batches[0].BaseOffset)
	}
	require.Empty(t, s.Shards[0].Appends, "nothing was retried")
}

// Only failed appends are retried, and they are retried in order.
func TestQueueRetriesInOrder(t *testing.T) {
	stored := func(offset int64) heldOutcome {
		return heldOutcome{results: []shard.AppendResult{{BaseOffset: offset}}}
	}
	rejected := func(why reason.Reason) heldOutcome { return heldOutcome{results: []shard.AppendResult{{Reason: why}}} }
	failed := func(err error) heldOutcome { return heldOutcome{err: err} }
	for name, tt := range map[string]struct {
		outcomes    []heldOutcome
		retryResult reason.Reason   // the result of the second attempt
		want        []int32         // the sequences that are retried
		reasons     []reason.Reason // the reasons in the results, in order
	}{
		"everything after a failed first append": {
			outcomes: []heldOutcome{failed(&shard.NotLeaderError{}), rejected(reason.UnknownProducer), rejected(reason.OutOfOrderSequence)},
			want:     []int32{0, 1, 2}, reasons: []reason.Reason{reason.None, reason.None, reason.None},
		},
		"stored batches are not retried": {
			outcomes: []heldOutcome{stored(0), failed(shard.ErrUnknownOutcome), stored(2)},
			want:     []int32{1}, reasons: []reason.Reason{reason.None, reason.None, reason.None},
		},
		"the retry is rejected": {
			outcomes:    []heldOutcome{failed(&shard.NotLeaderError{}), stored(1), stored(2)},
			retryResult: reason.ProducerFenced,
			want:        []int32{0}, reasons: []reason.Reason{reason.ProducerFenced, reason.None, reason.None},
		},
		"the retry of an unknown outcome is rejected": {
			outcomes:    []heldOutcome{failed(shard.ErrUnknownOutcome), stored(1), stored(2)},
			retryResult: reason.ProducerFenced,
			want:        []int32{0}, reasons: []reason.Reason{reason.OutcomeUnknown, reason.None, reason.None},
		},
		"rejected without an earlier failure": {
			outcomes: []heldOutcome{rejected(reason.OutOfOrderSequence), rejected(reason.OutOfOrderSequence), stored(2)},
			reasons:  []reason.Reason{reason.OutOfOrderSequence, reason.OutOfOrderSequence, reason.None},
		},
		"the error is not retriable": {
			outcomes: []heldOutcome{failed(shard.ErrLogFull), rejected(reason.OutOfOrderSequence), failed(shard.ErrLogFull)},
			reasons:  []reason.Reason{reason.LogFull, reason.OutOfOrderSequence, reason.LogFull},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newHeldStream(t)
			topic, _ := s.Meta.View().Topic("t")
			s.Shards[0].RejectReasons[topic.PartitionIDs[0]] = tt.retryResult
			var inFlight []heldAppend
			for i := range int32(3) {
				s.send(t, i)
				inFlight = append(inFlight, <-s.replica.started)
			}
			for i := range inFlight {
				inFlight[i].outcome <- tt.outcomes[i]
			}
			for i, r := range s.end(t) {
				if tt.reasons[i] == reason.None {
					require.NoError(t, r.Err, "batch %d", i)
					continue
				}
				brokertest.RequireReason(t, tt.reasons[i], r.Err)
			}
			var retried []int32
			for _, batches := range s.Shards[0].Appends {
				retried = append(retried, batches[0].Data.BaseSequence())
			}
			require.Equal(t, tt.want, retried)
		})
	}
}

// A request is forwarded to another node only after the local appends in flight have finished.
func TestQueueDrainsBeforeForwarding(t *testing.T) {
	s := newHeldStream(t)
	s.send(t, 0)
	first := <-s.replica.started
	s.Shards[0].Set(func() { s.Shards[0].LeaderID = "n2/r" })
	s.send(t, 1)
	require.Never(t, func() bool { return s.Peers["n2"].Count("Append") > 0 }, 50*time.Millisecond, 10*time.Millisecond)
	first.outcome <- heldOutcome{results: make([]shard.AppendResult, 1)}
	results := s.end(t)
	require.NoError(t, results[0].Err)
	require.NoError(t, results[1].Err)
	require.False(t, results[0].Batches[0].Forwarded)
	require.True(t, results[1].Batches[0].Forwarded)
	require.Equal(t, 1, s.Peers["n2"].Count("Append"))
}

// sequencedReplica accepts batches only in sequence, and fails at random before or after storing them.
type sequencedReplica struct {
	*brokertest.Replica
	mu     sync.Mutex
	rnd    *rand.Rand         // guarded by mu
	stored map[uint64][]int32 // guarded by mu
}

func (r *sequencedReplica) BeginAppend(ctx context.Context, batches []shard.AppendBatch, _ bool) (func(context.Context) ([]shard.AppendResult, error), error) {
	results, err := r.Append(context.WithoutCancel(ctx), batches, false)
	return func(context.Context) ([]shard.AppendResult, error) { return results, err }, nil
}

func (r *sequencedReplica) Append(_ context.Context, batches []shard.AppendBatch, _ bool) ([]shard.AppendResult, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fault := r.rnd.IntN(10)
	if fault == 0 {
		return nil, &shard.NotLeaderError{}
	}
	results := make([]shard.AppendResult, len(batches))
	for i, b := range batches {
		log := r.stored[b.PartitionID]
		switch sequence := b.Data.BaseSequence(); {
		case int(sequence) > len(log):
			results[i].Reason = reason.OutOfOrderSequence
		case int(sequence) < len(log):
			results[i] = shard.AppendResult{BaseOffset: int64(sequence), Duplicate: true}
		default:
			results[i].BaseOffset = int64(sequence)
			r.stored[b.PartitionID] = append(log, sequence)
		}
	}
	if fault == 1 {
		return nil, shard.ErrUnknownOutcome
	}
	return results, nil
}

// Each batch is stored exactly once and in order, despite failures.
func TestQueueStoresOnceInOrder(t *testing.T) {
	for seed := range uint64(5) {
		f := newFixture(t)
		topic := f.Meta.CreateTopic(t, "t", 3, nil) // partitions 0 and 2 are in shard 0
		r := &sequencedReplica{Replica: f.Shards[0].ReplicaOn("n1"), rnd: rand.New(rand.NewPCG(seed, 0)), stored: make(map[uint64][]int32)}
		f.Local.Add(0, r)
		const n = 300
		s := newTestStream(n)
		pick := rand.New(rand.NewPCG(seed, 1))
		var next [3]int32
		for i := range n {
			p := int32(2 * pick.IntN(2))
			c := record.BuilderConfig{ProducerID: 7, BaseSequence: next[p]}
			next[p]++
			s.requests <- &StreamRequest{ID: uint64(i), Write: Write{
				Topic: "t", Partition: p, Batches: brokertest.RawBatch(t, c, strings.Repeat("x", pick.IntN(maxMergedBytes/2))),
			}}
		}
		close(s.requests)
		require.NoError(t, f.WriteStream(t.Context(), s))
		for i := range n {
			require.NoError(t, (<-s.results).Err, "seed %d, batch %d", seed, i)
		}
		for _, p := range []int32{0, 2} {
			require.Len(t, r.stored[topic.PartitionIDs[p]], int(next[p]), "seed %d", seed)
		}
	}
}
