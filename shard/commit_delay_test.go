package shard

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace/noop"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

func TestCommitDelayFollowsTheCPUUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		usage, reg := 0.0, prometheus.NewRegistry()
		d := NewCommitDelay(16*time.Millisecond, func() float64 { return usage }, reg)
		expect := func(newUsage float64, wantMs ...float64) {
			t.Helper()
			usage = newUsage
			for _, want := range wantMs {
				<-time.After(adjustInterval)
				d.untilNextCommit(time.Hour)
				wait := d.untilNextCommit(time.Hour) // This call is too early for another adjustment.
				require.InDelta(t, want/1e3, testutil.ToFloat64(reg), 1e-9)
				require.LessOrEqual(t, wait, d.Current())
				end := time.Now().Add(wait)
				require.True(t, end.Equal(end.Truncate(d.Current())), "waits end at multiples of the delay")
			}
		}
		expect(0.8, 0, 0)
		expect(0.9, 1, 2, 4, 8, 16, 16)
		expect(0.8, 16)
		expect(0.7, 8, 4, 2, 1, 0)
		expect(1, 1, 2)
		<-time.After(delayLifetime)
		require.Zero(t, d.Current(), "the bulk writes have ended")
		expect(1, 0, 1)
	})
}

// delayedProposer is a running proposer on a node with saturated CPUs. It must be used in a synctest bubble.
type delayedProposer struct {
	*proposer
	t       *testing.T
	entries chan []byte
	stop    context.CancelFunc
}

func startDelayedProposer(t *testing.T, limit time.Duration) *delayedProposer {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	p, future := &delayedProposer{t: t, entries: make(chan []byte, 1000), stop: cancel}, make(stalledFuture)
	close(future)
	p.proposer = newProposer(func(data []byte, _ time.Duration) raft.ApplyFuture {
		p.entries <- data
		return future
	}, func() int64 { return 1 }, NewMetrics(nil), tracing.Tracer{})
	p.delay = NewCommitDelay(limit, func() float64 { return 1 }, nil)
	for range 8 {
		<-time.After(adjustInterval)
		p.delay.untilNextCommit(time.Hour)
	}
	go p.run(ctx)
	return p
}

// write queues one batch, and returns when the proposer has reacted.
func (p *delayedProposer) write(records int) *request {
	r, err := p.begin([]AppendBatch{{PartitionID: 1, Data: plainBatch(p.t, records, "value")}}, noop.Span{})
	require.NoError(p.t, err)
	synctest.Wait()
	return r
}

// writeInTurn writes batches of the given sizes one at a time, and returns how long they were delayed.
func (p *delayedProposer) writeInTurn(sizes ...int) time.Duration {
	start := time.Now()
	for _, records := range sizes {
		p.write(records)
		<-p.entries
	}
	return time.Since(start)
}

// writeBulk earns the longest delay, with large entries of which the first is shared.
func (p *delayedProposer) writeBulk() time.Duration {
	p.mu.Lock()
	for range 2 {
		p.queue = append(p.queue, &request{span: noop.Span{}, done: make(chan struct{})})
	}
	p.mu.Unlock()
	return p.writeInTurn(slices.Repeat([]int{2000}, 12)...)
}

func TestCommitDelayIsLimitedByWhatItCollects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startDelayedProposer(t, 16*time.Millisecond)
		large := slices.Repeat([]int{2000}, maxUnsharedEntries)
		require.Zero(t, p.writeInTurn(large...), "one producer with one batch in flight")
		require.Positive(t, p.writeBulk())
		p.writeInTurn(large...)
		require.Zero(t, p.writeInTurn(large...), "the other producers have stopped")
		p.writeBulk()
		for _, c := range []struct{ producers, delayMs int }{{20, 16}, {10, 8}, {6, 4}} {
			var start time.Time
			for range 20 {
				start = time.Now()
				for range c.producers {
					p.write(1)
				}
				<-p.entries
			}
			require.EqualValues(t, c.delayMs, time.Since(start).Milliseconds(), "%d producers", c.producers)
		}
		p.writeInTurn(1)
		require.Zero(t, p.writeInTurn(1, 1, 1, 1, 1, 1, 10_000, 1, 100, 100, 100), "the entries are small again")

		require.Zero(t, startDelayedProposer(t, 0).writeBulk())
	})
}

func TestDelayedRequestsShareAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startDelayedProposer(t, 16*time.Millisecond)
		p.writeBulk()
		start := time.Now()
		first, withdrawn, last := p.write(1), p.write(2), p.write(3)
		require.True(t, p.withdraw(withdrawn))
		want, err := encodeEntry(1, nil, []AppendBatch{first.batches[0], last.batches[0]})
		require.NoError(t, err)
		require.Equal(t, want, <-p.entries)
		require.Equal(t, 16*time.Millisecond, time.Since(start))

		require.True(t, p.withdraw(p.write(1)))
		<-time.After(time.Minute)
		require.Zero(t, p.writeInTurn(1), "a delay that ended without a request leaves the proposer ready")
	})
}

func TestCommitDelayEndsEarly(t *testing.T) {
	enqueue := func(p *delayedProposer, r *request) {
		r.span, r.done = noop.Span{}, make(chan struct{})
		require.NoError(p.t, p.enqueue(r, nil))
	}
	for name, cause := range map[string]func(*delayedProposer){
		"full entry": func(p *delayedProposer) { p.write(MaxEntryBytes / 10) },
		"step":       func(p *delayedProposer) { enqueue(p, &request{step: new(metav1.ShardStep)}) },
		"move":       func(p *delayedProposer) { enqueue(p, &request{entry: []byte{1}}) },
		"shutdown":   func(p *delayedProposer) { p.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := startDelayedProposer(t, 16*time.Millisecond)
				p.writeBulk()
				p.write(1)
				require.Empty(t, p.entries)
				cause(p)
				synctest.Wait()
				require.NotEmpty(t, p.entries)
				require.Empty(t, p.queue)
			})
		})
	}
}
