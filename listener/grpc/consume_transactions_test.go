package grpc

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const uncommitted = streamhousev1.Isolation_ISOLATION_READ_UNCOMMITTED

// newScriptFixture returns a node whose topic t has the batches of a script, and the id of the topic's partition.
func newScriptFixture(t *testing.T, replicas bool, script string) (*fixture, uint64) {
	t.Helper()
	f, topic := newTopicFixture(t, replicas, 1)
	f.Meta.FinishUpgrade(t)
	f.Script(t, topic.PartitionIDs[0], script)
	return f, topic.PartitionIDs[0]
}

// randomScript returns the words of a script with three producers, and the offsets that each isolation level returns.
func randomScript(rng *rand.Rand, n int) (words []string, committed, all []int64) {
	open := make(map[string][]int64)
	for offset := range int64(n) {
		switch word := []string{"p", "1", "2", "3"}[rng.IntN(4)]; {
		case word == "p":
			words, committed, all = append(words, word), append(committed, offset), append(all, offset)
		case len(open[word]) == 0 || rng.IntN(3) == 0:
			words, open[word], all = append(words, word), append(open[word], offset), append(all, offset)
		case rng.IntN(2) == 0:
			words, committed, open[word] = append(words, "c"+word), append(committed, open[word]...), nil
		default:
			words, open[word] = append(words, "a"+word), nil
		}
	}
	for _, part := range open {
		committed = slices.DeleteFunc(committed, func(offset int64) bool { return len(part) > 0 && offset > part[0] })
	}
	slices.Sort(committed)
	return words, committed, all
}

// A reader gets the same records from a leader, a follower, a lagging follower and a node without a replica, wherever
// the uploads have cut the transactions, and also if the node's manifest is stale.
func TestRandomTransactionsAreReadFromEverySource(t *testing.T) {
	const length = 30
	for seed := range uint64(120) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			words, committed, all := randomScript(rng, length)
			f, id := newScriptFixture(t, seed%4 != 0, strings.Join(words, " "))
			s := f.Shards[0]
			for end := 1 + rng.Int64N(10); end <= length && rng.IntN(6) > 0; end += 1 + rng.Int64N(10) {
				f.Meta.Lag = f.Meta.Lag || rng.IntN(4) == 0
				f.UploadAs(t, "o"+strconv.FormatInt(end, 10), id, end)
			}
			if s.LeaderID = "n2/r"; seed%4 == 1 {
				s.LeaderID = "n1/r"
			} else if seed%4 == 2 {
				s.Applied["n1"] = rng.Int64N(length)
			}
			for _, isolation := range []streamhousev1.Isolation{streamhousev1.Isolation_ISOLATION_UNSPECIFIED, uncommitted} {
				want := committed
				if isolation == uncommitted {
					want = all
				}
				req := &streamhousev1.ConsumeRecordBatchesRequest{Topic: "t", MaxBytes: 1 + rng.Int32N(600), Isolation: isolation}
				var got []int64
				for {
					res, err := f.ConsumeRecordBatches(t.Context(), req)
					require.NoError(t, err, "seed %d", seed)
					require.LessOrEqual(t, res.GetNextOffset(), res.GetHighWatermark(), "seed %d", seed)
					if res.GetNextOffset() == req.GetOffset() {
						require.Equal(t, res.GetHighWatermark(), res.GetNextOffset(), "seed %d", seed)
						require.EqualValues(t, length, res.GetLogEndOffset(), "seed %d", seed)
						break
					}
					if req.Offset = res.GetNextOffset(); len(res.GetRecordBatches()) > 0 {
						got = append(got, brokertest.Offsets(t, res.GetRecordBatches())...)
					}
				}
				require.True(t, slices.Equal(want, got), "seed %d, %s of %v: want %v, got %v", seed, isolation, words, want, got)
			}
		})
	}
}

func TestConsumeAfterVisibleEnd(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, id := newScriptFixture(t, replicas, "1 c1 1 a1 2")
			for offset := int64(1); offset <= 5; offset++ {
				res, err := f.Consume(t.Context(), consumeFrom(offset))
				require.NoError(t, err)
				require.Empty(t, res.GetRecords())
				require.Equal(t, []int64{offset, 1, 4, 5}, []int64{res.GetNextOffset(), res.GetHighWatermark(), res.GetLastStableOffset(), res.GetLogEndOffset()})
			}
			_, err := f.Consume(t.Context(), consumeFrom(6))
			require.Equal(t, "1", brokertest.RequireReason(t, reason.OffsetOutOfRange, err)["high_watermark"])

			time.AfterFunc(time.Second, func() { f.Script(t, id, "3 a3") })
			time.AfterFunc(3*time.Second, func() { f.Script(t, id, "c2") })
			started := time.Now()
			res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Offset: 1, MaxWait: durationpb.New(time.Minute)})
			require.NoError(t, err)
			require.Equal(t, "4", values(res.GetRecords()))
			require.InDelta(t, 3, time.Since(started).Seconds(), 0.5)
		})
	}
}

func TestStreamEndsAfterTrailingMarkers(t *testing.T) {
	f, _ := newScriptFixture(t, true, "1 c1 1 a1 2 p 3 c3")
	for isolation, want := range map[streamhousev1.Isolation]string{streamhousev1.Isolation_ISOLATION_READ_COMMITTED: "0", uncommitted: "0 2 4 5 6"} {
		var got []*streamhousev1.ConsumedRecord
		var last *streamhousev1.ConsumeStreamResponse
		require.NoError(t, f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t", Isolation: isolation, MaxBytes: 1}, func(res *streamhousev1.ConsumeStreamResponse) error {
			got, last = append(got, res.GetRecords()...), res
			return nil
		}))
		require.Equal(t, want, values(got))
		require.Equal(t, last.GetHighWatermark(), last.GetNextOffset())
	}
	_, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Isolation: 9})
	require.Equal(t, "isolation", brokertest.RequireReason(t, reason.InvalidField, err)["field"])
}

// The transaction was open at the upload, so only a replica knows that it is aborted.
func TestCommittedReadWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, id := newScriptFixture(t, false, "1 p a1 p")
		f.Upload(t, id, 2)
		f.Shards[0].LeaderID = ""
		for offset, want := range map[int64]string{0: "1", 2: "3"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			res, err := f.Consume(ctx, consumeFrom(offset))
			cancel()
			require.NoError(t, err)
			require.Equal(t, want, values(res.GetRecords()))
		}
	})
}

func TestLagIgnoresMarkersAndAbortedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, id := newScriptFixture(t, false, "1 c1 1 a1 1 c1 1 a1 2")
		results, err := f.Router.Probe(t.Context(), 0, []lag.Probe{{PartitionID: id, Offset: 1}, {PartitionID: id, Offset: 5}})
		require.NoError(t, err)
		require.Equal(t, []lag.ProbeResult{{HighWatermark: 5, Found: true, TimestampMs: 1004}, {HighWatermark: 5}}, results)
	})
}
