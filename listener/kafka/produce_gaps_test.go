package kafka

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// gapFixture is a node with a partition that responds to every batch as if it lacked the predecessors.
type gapFixture struct {
	*pipeFixture

	t    *testing.T
	conn net.Conn
	// reencodes makes every batch differ from the previous one, as the timestamps of KafkaJS do.
	reencodes bool
}

func withGap(t *testing.T, test func(*testing.T, *gapFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		_, _, err := f.broker.InitProducer(t.Context(), 0, 0) // allocates the id of sequencedBatch
		require.NoError(t, err)
		f.Shards[0].RejectReasons[f.Meta.CreateTopic(t, "t", 1, map[string]string{"max.message.bytes": "200"}).PartitionIDs[0]] = reason.UnknownProducer
		test(t, &gapFixture{pipeFixture: f, t: t, conn: f.connect(t, false)})
	})
}

// mayStart sends batches with a pause before each, and reports whether the last one may create the producer's state.
func (f *gapFixture) mayStart(pause time.Duration, sequences ...int32) (may bool) {
	for _, sequence := range sequences {
		<-time.After(pause)
		batch := sequencedBatch(f.t, sequence)
		if f.reencodes {
			batch = brokertest.RawBatch(f.t, record.BuilderConfig{ProducerID: 21, BaseSequence: sequence}, "a", time.Now().Format(time.TimeOnly))
		}
		code := produceBatch(f.t, f.conn, 9, batch).ErrorCode
		s := f.Shards[0]
		s.Set(func() { may = s.Appends[len(s.Appends)-1][0].Rules == shard.KafkaRules })
		require.True(f.t, may || code == codeNotLeader, "sequence %d got code %d, but should be retried", sequence, code)
	}
	return may
}

// timeOut sends a batch whose outcome remains unknown.
func (f *gapFixture) timeOut(sequence int32) {
	s := f.Shards[0]
	s.Set(func() { s.AppendResults = []func() error{func() error { return context.DeadlineExceeded }} })
	require.Equal(f.t, codeRequestTimedOut, produceBatch(f.t, f.conn, 9, sequencedBatch(f.t, sequence)).ErrorCode)
}

// sendLargeFirst sends the sequences 0 to 2 in a batch that is too large, and returns the error code.
func (f *gapFixture) sendLargeFirst() int16 {
	large := brokertest.RawBatch(f.t, record.BuilderConfig{ProducerID: 21}, strings.Repeat("x", 300), "y", "z")
	return produceBatch(f.t, f.conn, 9, large).ErrorCode
}

// setStalled sets whether the replica on n2 is out of sync.
func (f *gapFixture) setStalled(stalled bool) {
	s := f.Shards[0]
	s.Set(func() {
		if s.Applied = nil; stalled {
			s.Applied = map[string]int64{"n2": 0}
		}
	})
}

// retryFor retries one batch every second, and reports whether any attempt may create the producer's state.
func (f *gapFixture) retryFor(d time.Duration) bool {
	for range d / time.Second {
		if f.mayStart(time.Second, 6) {
			return true
		}
	}
	return false
}

// The first batch went to the former leader, so this node has never seen it.
func TestBatchThatOvertakesTheFirstIsRetried(t *testing.T) {
	const beyondRequestTimeout = 44 * time.Second
	for name, mayStart := range map[string]func(*gapFixture) bool{
		"a stalled replica holds the first batch": func(f *gapFixture) bool {
			f.setStalled(true)
			return f.retryFor(beyondRequestTimeout)
		},
		"a node that gossip has lost holds the first batch": func(f *gapFixture) bool {
			f.n3Down.Store(true)
			return f.retryFor(beyondRequestTimeout)
		},
		"the connection of a client that renumbers its retries holds the first batch": func(f *gapFixture) bool {
			f.reencodes = true
			return f.retryFor(66*time.Second+beyondRequestTimeout) || f.mayStart(0, 8, 8)
		},
		"the node that held the first batch has just resumed": func(f *gapFixture) bool {
			f.retryFor(gapTime - time.Second)
			f.setStalled(true)
			require.False(f.t, f.retryFor(20*time.Second))
			f.setStalled(false)
			return f.retryFor(gapTime)
		},
		"quick retries":                    func(f *gapFixture) bool { return f.mayStart(gapTime/10, slices.Repeat([]int32{6}, 11)...) },
		"a paused leader delays the retry": func(f *gapFixture) bool { return f.mayStart(time.Minute, 6, 6, 6) },
		"a batch that is not a retry":      func(f *gapFixture) bool { return f.mayStart(gapTime, 6, 6, 6, 20) },
		"an earlier batch is retried":      func(f *gapFixture) bool { return f.mayStart(gapTime, 6, 6, 6, 2, 2, 2) },
		"the first batch times out": func(f *gapFixture) bool {
			f.mayStart(gapTime, 6, 6, 6)
			f.timeOut(0)
			return f.mayStart(0, 6, 6)
		},
		"the leader is unstable": func(f *gapFixture) bool {
			f.mayStart(gapTime, 6, 6)
			f.timeOut(6)
			return f.mayStart(gapTime, 6, 6)
		},
	} {
		withGap(t, func(t *testing.T, f *gapFixture) { require.False(t, mayStart(f), name) })
	}
}

// The node knows nothing about the first batch, as after a restart, a change of leader or a move.
func TestProducerContinuesAfterItsFirstBatchHasFailedElsewhere(t *testing.T) {
	for name, mayStart := range map[string]func(*gapFixture) bool{
		"retries":                    func(f *gapFixture) bool { return f.mayStart(gapTime/10, slices.Repeat([]int32{6}, 12)...) },
		"retries of a pipeline":      func(f *gapFixture) bool { return f.mayStart(time.Second, 6, 8, 10, 6, 8, 10, 6, 8, 10, 6) },
		"few retries for each batch": func(f *gapFixture) bool { return f.mayStart(time.Second, 6, 6, 6, 8, 8, 8, 10, 10, 10) },
		"a node stays down": func(f *gapFixture) bool {
			f.n3Down.Store(true)
			return f.retryFor(heldGapTime + 2*time.Second)
		},
		"the client encodes each retry again": func(f *gapFixture) bool {
			f.reencodes = true
			return f.retryFor(reencodedGapTime + 2*time.Second)
		},
		"a node has resumed": func(f *gapFixture) bool {
			f.setStalled(true)
			f.retryFor(gapTime)
			f.setStalled(false)
			return f.retryFor(gapTime + 2*time.Second)
		},
		"a connection for each retry": func(f *gapFixture) bool {
			for range gapRejections {
				f.mayStart(gapTime/2, 6)
				f.conn = f.connect(f.t, false)
			}
			return f.mayStart(0, 6)
		},
	} {
		withGap(t, func(t *testing.T, f *gapFixture) { require.True(t, mayStart(f), name) })
	}
}

func TestProducerContinuesAfterItsFirstBatchHasFailed(t *testing.T) {
	withGap(t, func(t *testing.T, f *gapFixture) {
		require.Equal(t, codeMessageTooLarge, f.sendLargeFirst())
		f.conn = f.connect(t, false)
		require.False(t, f.mayStart(0, 4, 4), "sequence 3 has not failed")
		require.False(t, f.mayStart(0, 3), "the client may still split the first batch and send it again")
		require.True(t, f.mayStart(0, 3))

		require.Equal(t, codeMessageTooLarge, f.sendLargeFirst())
		f.timeOut(0)
		require.False(t, f.mayStart(0, 3, 3), "the client is retrying a part of the first batch")
	})
}

func TestDeniedBatchesDoNotAffectGaps(t *testing.T) {
	var g sequenceGaps
	for _, code := range []int16{codeTopicAuthorization, codeTransactionalIDAuthorization} {
		g.noteOutcome(trackedBatch{next: 3, tracked: true}, code)
	}
	require.Empty(t, g.byKey)
}

func TestGapsAreLimited(t *testing.T) {
	var g sequenceGaps
	for id := range int64(maxGaps + 5) {
		g.noteWaiting(trackedBatch{key: sequenceKey{producerID: id}, base: 1}, false)
	}
	require.Len(t, g.byKey, maxGaps)
}
