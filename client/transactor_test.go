package client_test

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// pipeline is a fixture whose topic t holds numbered input, and whose topic out receives the output.
type pipeline struct {
	*fixture

	// beforeHook and appendedHook run as the hooks of all nodes. A test may replace them at any time.
	beforeHook   atomic.Pointer[func(string) error]
	appendedHook atomic.Pointer[func() error]
}

func newPipeline(t *testing.T, partitions int32, records int) *pipeline {
	t.Helper()
	p := &pipeline{fixture: newFixture(t, partitions)}
	p.createTopic(t, "out", partitions)
	p.onRequest(func(string) error { return nil })
	p.onStored(func() error { return nil })
	for _, n := range p.nodes {
		n.Before = func(method string) error { return (*p.beforeHook.Load())(method) }
		n.Appended = func() error { return (*p.appendedHook.Load())() }
	}
	p.writeAll(t, smallBatches, int(partitions), records)
	return p
}

func (p *pipeline) onRequest(hook func(string) error) { p.beforeHook.Store(&hook) }
func (p *pipeline) onStored(hook func() error)        { p.appendedHook.Store(&hook) }

func (p *pipeline) transactor(t *testing.T, cfg client.ConsumerConfig) *client.Transactor {
	t.Helper()
	cfg.Group, cfg.Topics, cfg.Output.Partitioner = "g", []string{"t"}, client.Manual
	tr, err := client.NewTransactor(p.Client, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = tr.Close(context.Background()) })
	return tr
}

// copyToOut writes each input record to the same partition of the topic out.
func copyToOut(in []client.Record, out *client.Output) error {
	for _, r := range in {
		r.Topic = "out"
		out.Add(r)
	}
	return nil
}

// finish runs transactions until the n records of partition 0 are committed, and checks that each was copied once.
func (p *pipeline) finish(t *testing.T, tr *client.Transactor, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for p.cluster.Offset("g", "t", 0) < int64(n) {
		require.NoError(t, tr.Transact(ctx, copyToOut))
	}
	require.Equal(t, numbers(n), p.cluster.Values("out", 0))
}

func abortedBy(cause string) error {
	return clienttest.Error(codes.Aborted, streamhousev1.ErrorReason_ERROR_REASON_TRANSACTION_ABORTED, "aborted", map[string]string{"cause": cause})
}

// failOnce returns a hook that fails its first call.
func failOnce(failure error) func() error {
	var failed atomic.Bool
	return func() error {
		if failed.Swap(true) {
			return nil
		}
		return failure
	}
}

func TestTransactorCopiesOnceDespiteLostRequestsAndResponses(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 40)
	p.onRequest(onMethods(failEveryNth(5, clienttest.Break()), "CommitTransaction", "InitTransactions"))
	p.onStored(failEveryNth(2, clienttest.Break()))
	p.finish(t, p.transactor(t, client.ConsumerConfig{MaxPollRecords: 4}), 40)
}

func TestTransactorCommitsOffsetsOnlyInTransactions(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 10)
	tr := p.transactor(t, client.ConsumerConfig{MaxPollRecords: 2, AutoCommitInterval: time.Millisecond})
	require.NoError(t, tr.Transact(t.Context(), func([]client.Record, *client.Output) error { return nil }))
	require.EqualValues(t, 2, p.cluster.Offset("g", "t", 0), "a transaction without output commits its offsets")
	failure := errors.New("the function failed")
	require.Equal(t, failure, tr.Transact(t.Context(), func(in []client.Record, out *client.Output) error {
		require.NoError(t, copyToOut(in, out))
		return failure
	}))
	require.NoError(t, tr.Close(t.Context()))
	require.ErrorIs(t, tr.Transact(t.Context(), copyToOut), client.ErrClosed)
	require.EqualValues(t, 2, p.cluster.Offset("g", "t", 0))
	require.Empty(t, p.cluster.Values("out", 0))
	require.Empty(t, p.cluster.Members("g"))
	require.NotContains(t, p.cluster.Calls(), "CommitOffset")
}

// The group has no offset yet and would start at the end, so the transactor must remember where its input began.
func TestTransactorRewindsAfterAnErrorOrPanic(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 6)
	tr := p.transactor(t, client.ConsumerConfig{Start: client.Last(6), Reset: client.ResetLatest})
	require.Error(t, tr.Transact(t.Context(), func(in []client.Record, _ *client.Output) error {
		clear(in)
		return errors.New("the function failed")
	}))
	require.NoError(t, p.producer(t, smallBatches).ProduceSync(t.Context(), &client.Record{Topic: "t", Value: []byte("6")}))
	require.Panics(t, func() {
		_ = tr.Transact(t.Context(), func([]client.Record, *client.Output) error { panic("the function panicked") })
	})
	p.finish(t, tr, 7)
}

func TestTransactorResendsItsOutputAfterATransientFailure(t *testing.T) {
	t.Parallel()
	fenced := clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_PRODUCER_FENCED, "fenced", nil)
	for name, inject := range map[string]func(*pipeline){
		"stale member epoch": func(p *pipeline) {
			p.onRequest(onMethods(failOnce(abortedBy("FENCED_MEMBER_EPOCH")), "CommitTransaction"))
		},
		"no leader":  func(p *pipeline) { p.onRequest(onMethods(failOnce(abortedBy("NO_LEADER")), "CommitTransaction")) },
		"expired id": func(p *pipeline) { p.cluster.ExpireTransactionalIDs() },
		"fenced id": func(p *pipeline) {
			commit, init := onMethods(failOnce(fenced), "CommitTransaction"), onMethods(failOnce(fenced), "InitTransactions")
			p.onRequest(func(method string) error { return cmp.Or(commit(method), init(method)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPipeline(t, 1, 4)
			tr, calls := p.transactor(t, client.ConsumerConfig{MaxPollRecords: 2}), 0
			require.NoError(t, tr.Transact(t.Context(), func(in []client.Record, out *client.Output) error {
				calls++
				inject(p)
				return copyToOut(in, out)
			}))
			require.Equal(t, 1, calls)
			require.Equal(t, numbers(2), p.cluster.Values("out", 0))
			p.finish(t, tr, 4)
		})
	}
}

// Another member processes the input while the function of the first one runs. The first member then gets the partition
// back, and must not commit its stale output.
func TestTransactorDiscardsTheOutputOfALostPartition(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 4)
	var inputs []string
	var cutOff atomic.Bool
	node := p.cluster.Start(t)
	node.Before = onMethods(failWhile(&cutOff, clienttest.Break()), "GroupHeartbeat")
	direct := newClient(t, client.Config{Addrs: []string{node.Addr()}, Dial: func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", node.Addr())
	}})
	tr, err := client.NewTransactor(direct, client.ConsumerConfig{Group: "g", Topics: []string{"t"}, MaxPollRecords: 2})
	require.NoError(t, err)
	defer func() { require.NoError(t, tr.Close(t.Context())) }()
	require.NoError(t, tr.Transact(t.Context(), func(in []client.Record, out *client.Output) error {
		if inputs = append(inputs, string(in[0].Value)); len(inputs) == 1 {
			// The first member stays away while its own node rejects heartbeats.
			cutOff.Store(true)
			p.cluster.Expire("g")
			other := p.transactor(t, client.ConsumerConfig{MaxPollRecords: 2})
			require.NoError(t, other.Transact(t.Context(), copyToOut))
			defer cutOff.Store(false)
			require.NoError(t, other.Close(t.Context()))
		}
		return copyToOut(in, out)
	}))
	require.Equal(t, []string{"0", "2"}, inputs)
	require.Equal(t, numbers(4), p.cluster.Values("out", 0))
}

func TestTransactorsCopyOnceWhileMembersComeAndGo(t *testing.T) {
	t.Parallel()
	const partitions, records = 4, 60
	p := newPipeline(t, partitions, records)
	p.onStored(failEveryNth(7, clienttest.Break()))
	done := func() bool {
		return !slices.ContainsFunc([]int{0, 1, 2, 3}, func(i int) bool { return p.cluster.Offset("g", "t", i) < records })
	}
	var wg sync.WaitGroup
	var calls atomic.Int32
	errs := make([]error, 3)
	for i := range errs {
		wg.Go(func() {
			for errs[i] == nil && !done() {
				tr, err := client.NewTransactor(p.Client, client.ConsumerConfig{
					Group: "g", Topics: []string{"t"}, MaxPollRecords: 3, Output: client.OutputConfig{Partitioner: client.Manual},
				})
				if errs[i] = err; err != nil {
					return
				}
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				for n := 0; n < 10 && err == nil; n++ {
					err = tr.Transact(ctx, func(in []client.Record, out *client.Output) error {
						if calls.Add(1)%20 == 0 {
							p.cluster.Expire("g")
						}
						return copyToOut(in, out)
					})
				}
				if ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
					errs[i] = err
				} else {
					// A canceled join can arrive after its member has left. A real node would expire that session.
					p.cluster.Expire("g")
				}
				cancel()
				errs[i] = errors.Join(errs[i], tr.Close(t.Context()))
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
	for i := range partitions {
		require.Equal(t, numbers(records), p.cluster.Values("out", i))
	}
}

func TestTransactorContinuesAfterACanceledCommit(t *testing.T) {
	t.Parallel()
	for name, committed := range map[string]bool{"committed": true, "not committed": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPipeline(t, 1, 6)
			tr := p.transactor(t, client.ConsumerConfig{MaxPollRecords: 2})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			cancelAndBreak := func() error {
				cancel()
				return clienttest.Break()
			}
			if committed {
				p.onStored(cancelAndBreak)
			} else {
				p.onRequest(onMethods(cancelAndBreak, "CommitTransaction"))
			}
			err := tr.Transact(ctx, copyToOut)
			require.ErrorIs(t, err, client.ErrOutcomeUnknown)
			require.ErrorIs(t, err, context.Canceled)
			require.Equal(t, committed, len(p.cluster.Values("out", 0)) > 0)
			p.onRequest(func(string) error { return nil })
			p.onStored(func() error { return nil })
			p.finish(t, tr, 6)
		})
	}
}

func TestTransactorCloseWaitsForARunningTransaction(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 2)
	tr := p.transactor(t, client.ConsumerConfig{})
	closed := make(chan error, 1)
	require.NoError(t, tr.Transact(t.Context(), func(in []client.Record, out *client.Output) error {
		go func() { closed <- tr.Close(t.Context()) }()
		require.Never(t, func() bool { return len(closed) > 0 }, 50*time.Millisecond, 5*time.Millisecond)
		return copyToOut(in, out)
	}))
	require.NoError(t, <-closed)
	require.Equal(t, numbers(2), p.cluster.Values("out", 0))
}

func TestTransactorCloseInterruptsTheWaitForInput(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 0)
	tr := p.transactor(t, client.ConsumerConfig{})
	result := make(chan error, 1)
	go func() { result <- tr.Transact(t.Context(), copyToOut) }()
	require.Eventually(t, func() bool { return len(tr.Assignment()) == 1 }, time.Minute, time.Millisecond)
	require.NoError(t, tr.Close(t.Context()))
	require.ErrorIs(t, <-result, client.ErrClosed)
}

func TestTransactorReturnsPermanentErrorsAndKeepsItsInput(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 3)
	tr := p.transactor(t, client.ConsumerConfig{})
	write := func(records ...client.Record) error {
		return tr.Transact(t.Context(), func(_ []client.Record, out *client.Output) error {
			out.Add(records...)
			return nil
		})
	}
	var recordErr *client.RecordError
	err := write(client.Record{Topic: "out"}, client.Record{Topic: "missing"})
	require.ErrorIs(t, err, client.ErrTopicNotFound)
	require.ErrorAs(t, err, &recordErr)
	require.Equal(t, 1, recordErr.Index)
	require.ErrorIs(t, write(client.Record{Topic: "out", Partition: 1}), client.ErrPartitionNotFound)
	require.ErrorIs(t, write(client.Record{Topic: "out", Value: make([]byte, 8<<20+1)}), client.ErrRecordTooLarge)
	large := client.Record{Topic: "out", Value: make([]byte, 6<<20)}
	err = write(large, large, large)
	require.ErrorIs(t, err, client.ErrRequestTooLarge)
	require.ErrorContains(t, err, "MaxPollBytes")
	p.onRequest(onMethods(failOnce(abortedBy("PARTITION_NOT_FOUND")), "CommitTransaction"))
	err = write(client.Record{Topic: "out"})
	require.ErrorIs(t, err, client.ErrTransactionAborted)
	require.ErrorIs(t, err, client.ErrPartitionNotFound)
	p.finish(t, tr, 3)
}

func TestTransactorKeepsReportingAStoppedPartition(t *testing.T) {
	t.Parallel()
	tr := newPipeline(t, 1, 1).transactor(t, client.ConsumerConfig{Reset: client.ResetNone})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range 2 {
		require.ErrorIs(t, tr.Transact(ctx, copyToOut), client.ErrNoOffset)
	}
}

func TestTransactorLimitsItsInputByBytes(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 2, 0)
	producer := p.producer(t, client.ProducerConfig{Partitioner: client.Manual})
	for partition := range int32(2) {
		var records []*client.Record
		for _, size := range []int{4, 4, 4, 25, 4} {
			records = append(records, &client.Record{Topic: "t", Partition: partition, Value: []byte(strings.Repeat("x", size))})
		}
		require.NoError(t, producer.ProduceSync(t.Context(), records...))
	}
	tr := p.transactor(t, client.ConsumerConfig{MaxPollBytes: 10})
	for p.cluster.Offset("g", "t", 0)+p.cluster.Offset("g", "t", 1) < 10 {
		require.NoError(t, tr.Transact(t.Context(), func(in []client.Record, out *client.Output) error {
			bytes := 0
			for _, r := range in {
				bytes += len(r.Value)
			}
			require.True(t, bytes <= 10 || len(in) == 1, "got %d records with %d bytes", len(in), bytes)
			return copyToOut(in, out)
		}))
	}
	for partition := range 2 {
		require.Equal(t, p.cluster.Values("t", partition), p.cluster.Values("out", partition))
	}
}

func TestOutputCopiesItsRecords(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 1)
	require.NoError(t, p.transactor(t, client.ConsumerConfig{}).Transact(t.Context(), func(_ []client.Record, out *client.Output) error {
		value := []byte("a")
		out.Add(client.Record{Topic: "out", Value: value})
		value[0] = 'b'
		out.Add(client.Record{Topic: "out", Value: value})
		return nil
	}))
	require.Equal(t, []string{"a", "b"}, p.cluster.Values("out", 0))
}

func TestTransactionsNameAnOlderCluster(t *testing.T) {
	t.Parallel()
	p := newPipeline(t, 1, 1)
	p.onRequest(onMethods(func() error { return status.Error(codes.Unimplemented, "unknown method") }, "InitTransactions"))
	require.ErrorIs(t, p.transactor(t, client.ConsumerConfig{}).Transact(t.Context(), copyToOut), client.ErrFeatureLevelTooLow)
	require.Empty(t, p.cluster.Members("g"), "the transactor must not take partitions that it cannot process")
	require.ErrorIs(t, p.atomicProducer(t).Produce(t.Context(), outputs("a")...), client.ErrFeatureLevelTooLow)
}

func TestTransactionConfigsAreValidated(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Config{Addrs: []string{clienttest.New().Start(t).Addr()}})
	var invalid *client.ConfigError
	topics := []string{"t"}
	for field, cfg := range map[string]client.ConsumerConfig{
		"Group":        {Topics: topics},
		"Topics":       {Group: "g", Partitions: []client.TopicPartition{{Topic: "t"}}},
		"Isolation":    {Group: "g", Topics: topics, Isolation: client.ReadUncommitted},
		"MaxPollBytes": {Group: "g", Topics: topics, MaxPollBytes: -1},
		"Output.Acks":  {Group: "g", Topics: topics, Output: client.OutputConfig{Acks: "all"}},
	} {
		_, err := client.NewTransactor(c, cfg)
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, field, invalid.Field)
	}
	for _, id := range []string{"", "\xff", strings.Repeat("x", 32768)} {
		_, err := client.NewAtomicProducer(c, client.AtomicProducerConfig{TransactionalID: id})
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, "TransactionalID", invalid.Field)
	}
}
