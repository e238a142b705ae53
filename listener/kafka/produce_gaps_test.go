package kafka

import (
	"net"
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

// gapFixture is a connection to a partition that responds to every batch as if it lacked the predecessors.
type gapFixture struct {
	t     *testing.T
	conn  net.Conn
	shard *brokertest.Shard
}

func newGapFixture(t *testing.T) gapFixture {
	t.Helper()
	f := newPipeFixture(t)
	_, _, err := f.broker.InitProducer(t.Context(), 0, 0) // allocates the id of sequencedBatch
	require.NoError(t, err)
	f.Shards[0].RejectReasons[f.Meta.CreateTopic(t, "t", 1, map[string]string{"max.message.bytes": "200"}).PartitionIDs[0]] = reason.UnknownProducer
	return gapFixture{t, f.connect(t, false), f.Shards[0]}
}

// send returns the error code of a batch, and the rules with which it reached the shard.
func (f gapFixture) send(sequence int32) (code int16, rules shard.Rules) {
	code = produceBatch(f.t, f.conn, 9, sequencedBatch(f.t, sequence)).ErrorCode
	f.shard.Set(func() { rules = f.shard.Appends[len(f.shard.Appends)-1][0].Rules })
	return code, rules
}

// The first batch went to the former leader, so this connection has never seen it.
func TestBatchThatOvertakesTheFirstIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newGapFixture(t)
		for _, want := range []int16{codeNotLeader, codeNotLeader, codeUnknownProducerID} {
			code, rules := f.send(6)
			require.Equal(t, want, code)
			require.Equal(t, shard.TrackedRules, rules)
			<-time.After(gapTimeout / 2)
		}
	})
}

func TestProducerContinuesAfterItsFirstBatchHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newGapFixture(t)
		rejectFirst := func() {
			large := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 21}, strings.Repeat("x", 300), "y", "z")
			require.Equal(t, codeMessageTooLarge, produceBatch(t, f.conn, 9, large).ErrorCode)
		}
		rulesOf := func(sequences ...int32) (rules shard.Rules) {
			for _, sequence := range sequences {
				_, rules = f.send(sequence)
			}
			return rules
		}
		rejectFirst()
		require.Equal(t, shard.TrackedRules, rulesOf(4, 4), "sequence 3 has not failed")
		require.Equal(t, shard.TrackedRules, rulesOf(3), "the client may still split the first batch and send it again")
		require.Equal(t, shard.KafkaRules, rulesOf(3))

		rejectFirst()
		f.shard.Set(func() { f.shard.AppendResults = []func() error{func() error { return shard.ErrUnknownOutcome }} })
		require.Equal(t, shard.TrackedRules, rulesOf(0, 3, 3), "the client is retrying a part of the first batch")
	})
}
