package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/record"
)

// createBacklog creates the topic "backlog" with two partitions of about 1.4 MB each, and returns their ids.
func (f *pipeFixture) createBacklog(t *testing.T) []uint64 {
	t.Helper()
	ids := f.Meta.CreateTopic(t, "backlog", 2, nil).PartitionIDs
	for i := range 40 {
		f.Store(t, ids[i%2], strings.Repeat(string(rune('A'+i)), 70_000+i))
	}
	return ids
}

func (f *pipeFixture) storedBytes(t *testing.T, id uint64) (all []byte) {
	t.Helper()
	p, _ := f.Meta.View().Partition(id)
	for _, b := range f.Shards[p.Shard].Batches(t, id) {
		all = append(all, b...)
	}
	return all
}

func advance(t *testing.T, d time.Duration) {
	t.Helper()
	require.NoError(t, pause.For(t.Context(), d))
	synctest.Wait()
}

func plainAndTLS(t *testing.T, test func(t *testing.T, encrypted bool)) {
	t.Helper()
	for _, encrypted := range []bool{false, true} {
		t.Run(fmt.Sprint("tls=", encrypted), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, encrypted) })
		})
	}
}

// Consumers that leave their responses unread for minutes hold no memory and delay no other consumer. They still
// receive every byte, even though the records have since moved to the object store and the leader has changed.
func TestUnreadResponses(t *testing.T) {
	plainAndTLS(t, func(t *testing.T, encrypted bool) { //nolint:thelper // this is the test body
		f := newPipeFixture(t)
		ids := f.createBacklog(t)
		stalled := make([]net.Conn, 30)
		for i := range stalled {
			stalled[i] = f.connect(t, encrypted)
			sendRequest(t, stalled[i], fetchRequest("backlog", 0, 0, 1))
			synctest.Wait()
			require.LessOrEqual(t, f.responses.Bytes(), int64(pipeMemoryBytes))
			advance(t, 2*evictCheckInterval)
		}
		started := time.Now()
		require.Equal(t, f.storedBytes(t, ids[0]), fetchOne(t, f.connect(t, encrypted), fetchRequest("backlog", 0, 0)).RecordBatches)
		require.Zero(t, time.Since(started))

		advance(t, 6*time.Minute)
		require.Zero(t, f.responses.Bytes())
		require.Zero(t, f.requests.Bytes())
		require.InDelta(t, len(stalled), testutil.ToFloat64(f.fetchMetrics.stalled), 0)
		require.Equal(t, len(stalled), strings.Count(f.log.String(), "reading its fetch response slowly"))
		f.Upload(t, ids[0], 11)
		f.Shards[0].Set(func() { f.Shards[0].LeaderID = "n2/r" })
		for _, c := range stalled {
			for i, p := range readResponse(t, c, 1, &kmsg.FetchResponse{Version: 12}).Topics[0].Partitions {
				require.True(t, bytes.Equal(f.storedBytes(t, ids[i]), p.RecordBatches), "partition %d has %d bytes", i, len(p.RecordBatches))
			}
			require.Zero(t, roundTrip(t, c, kmsg.NewPtrApiVersionsRequest(), &kmsg.ApiVersionsResponse{}).ErrorCode, "the connection still works")
		}
		require.Zero(t, testutil.ToFloat64(f.fetchMetrics.stalled))
		require.Positive(t, f.History.Reads)
	})
}

// A consumer at the end of the log is served immediately, even if other responses hold all the memory.
func TestNewRecordNeedsNoReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		require.NoError(t, f.responses.Acquire(t.Context(), pipeMemoryBytes))
		defer f.responses.Release(pipeMemoryBytes)
		f.Store(t, f.Meta.CreateTopic(t, "live", 1, nil).PartitionIDs[0], "new")
		started := time.Now()
		require.NotEmpty(t, fetchOne(t, f.connect(t, false), fetchRequest("live", 0, 0)).RecordBatches)
		require.Zero(t, time.Since(started))
	})
}

// slowConn reads in pieces of random size, with random pauses.
type slowConn struct {
	net.Conn

	t    *testing.T
	rand *rand.Rand
}

func (c slowConn) Read(b []byte) (int, error) {
	if c.rand.IntN(4) == 0 {
		advance(c.t, time.Duration(c.rand.Int64N(int64(2*maxHoldTime))))
	}
	return c.Conn.Read(b[:min(len(b), 1+c.rand.IntN(1<<c.rand.IntN(19)))])
}

// The bytes of a response are the same no matter where the consumer pauses.
func TestResponseSurvivesReadPauses(t *testing.T) {
	plainAndTLS(t, func(t *testing.T, encrypted bool) { //nolint:thelper // this is the test body
		f := newPipeFixture(t)
		ids := f.createBacklog(t)
		f.Upload(t, ids[1], 20)
		for seed := range uint64(5) {
			c := slowConn{f.connect(t, encrypted), t, rand.New(rand.NewPCG(seed, 1))}
			for i, p := range roundTrip(t, c, fetchRequest("backlog", 0, 0, 1), &kmsg.FetchResponse{}).Topics[0].Partitions {
				require.True(t, bytes.Equal(f.storedBytes(t, ids[i]), p.RecordBatches), "seed %d, partition %d", seed, i)
			}
		}
		require.Positive(t, testutil.ToFloat64(f.fetchMetrics.rereadBytes))
	})
}

// If a response cannot be completed, the server closes the connection instead of sending different bytes.
func TestUnfinishedResponseClosesConnection(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*testing.T, *pipeFixture, uint64)
		logged string
	}{
		"never read": {func(t *testing.T, _ *pipeFixture, _ uint64) { t.Helper(); advance(t, unreadTimeout) }, "did not read its fetch response"},
		"store is down": {func(t *testing.T, f *pipeFixture, id uint64) {
			t.Helper()
			f.Upload(t, id, 20)
			f.History.Errs["one"] = errors.New("connection refused")
		}, "connection refused"},
		"records are deleted": {func(t *testing.T, f *pipeFixture, id uint64) {
			t.Helper()
			f.Upload(t, id, 20)
			f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: id, LogStartOffset: 3}}})
		}, errRecordsChanged.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			plainAndTLS(t, func(t *testing.T, encrypted bool) { //nolint:thelper // this is the test body
				f := newPipeFixture(t)
				id := f.createBacklog(t)[0]
				conn := f.connect(t, encrypted)
				sendRequest(t, conn, fetchRequest("backlog", 0, 0))
				advance(t, time.Minute)
				c.change(t, f, id)
				n, err := io.Copy(io.Discard, conn)
				require.NoError(t, err)
				require.LessOrEqual(t, n, int64(chunkBytes))
				require.Contains(t, f.log.String(), c.logged)
			})
		})
	}
}

// A fetch that waits for MinBytes holds no memory while it waits, and still returns the available records.
func TestWaitForMinBytesHoldsNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		id := f.createBacklog(t)[0]
		f.Upload(t, id, 20)
		r, c := fetchRequest("backlog", 0, 0), f.connect(t, false)
		r.MinBytes, r.MaxWaitMillis = 3<<20, 40_000
		sendRequest(t, c, r)
		advance(t, 39*time.Second)
		require.Zero(t, f.responses.Bytes())
		require.Equal(t, f.storedBytes(t, id), readResponse(t, c, 1, &kmsg.FetchResponse{Version: 12}).Topics[0].Partitions[0].RecordBatches)
	})
}

// A first batch that exceeds the request's limits waits for memory like any other response.
func TestLargeFirstBatchWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
		f.Store(t, id, strings.Repeat("x", 3<<20))
		require.NoError(t, f.responses.Acquire(t.Context(), pipeMemoryBytes-2<<20))
		time.AfterFunc(100*time.Millisecond, func() { f.responses.Release(pipeMemoryBytes - 2<<20) })
		started := time.Now()
		require.Len(t, fetchOne(t, f.connect(t, false), fetchRequest("t", 0, 0)).RecordBatches, len(f.storedBytes(t, id)))
		require.Equal(t, 100*time.Millisecond, time.Since(started))
	})
}

// A producer that reads no responses does not hold the memory of its requests.
func TestUnreadProduceResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		c := f.connect(t, false)
		const writes = 12
		for range writes {
			sendRequest(t, c, produceRequest(strings.Repeat("x", 400_000)))
		}
		advance(t, 2*resolveAfter)
		require.Zero(t, f.requests.Bytes())
		for i := range int64(writes) {
			require.Equal(t, i, readResponse(t, c, 1, &kmsg.ProduceResponse{Version: 9}).Topics[0].Partitions[0].BaseOffset)
		}
	})
}

func TestUnreadResponseDoesNotHoldTheMemoryOfItsDecodedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		r := produceRequest()
		r.Topics[0].Partitions = make([]kmsg.ProduceRequestTopicPartition, 3000)
		sendRequest(t, f.connect(t, false), r)
		advance(t, 2*resolveAfter)
		require.Positive(t, f.requests.Bytes())
		require.Zero(t, f.decoded.Bytes())
	})
}

// Large unread produce responses count against the request memory limit until the write times out.
func TestLargeUnreadProduceResponsesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		r, c := produceRequest(), f.connect(t, false)
		r.Topics[0].Partitions = make([]kmsg.ProduceRequestTopicPartition, 3000)
		const writes = 3
		for range writes {
			sendRequest(t, c, r)
		}
		advance(t, writeTimeout/2)
		require.GreaterOrEqual(t, f.requests.Bytes(), int64(writes*len(encodeRequest(r, 1))))
		advance(t, writeTimeout)
		require.Zero(t, f.requests.Bytes())
	})
}

// Reading the response slowly does not extend the write timeout of a large request.
func TestLargeFetchRequestTimesOutDespiteProgress(t *testing.T) {
	plainAndTLS(t, func(t *testing.T, encrypted bool) { //nolint:thelper // this is the test body
		f := newPipeFixture(t)
		f.createBacklog(t)
		r, c := fetchRequest("backlog", 0, 0), f.connect(t, encrypted)
		r.UnknownTags.Set(99, make([]byte, largeRequestBytes))
		sendRequest(t, c, r)
		advance(t, writeTimeout*3/4)
		_, err := io.ReadFull(c, make([]byte, 2*chunkBytes))
		require.NoError(t, err)
		require.Positive(t, f.requests.Bytes())
		advance(t, writeTimeout/2)
		require.Zero(t, f.requests.Bytes())
		require.InDelta(t, 1, testutil.ToFloat64(f.fetchMetrics.timedOut), 0)
	})
}

// Evicted spans cover the batches exactly, no matter how the batches are split into buffers.
func FuzzEvictedSpans(f *testing.F) {
	for seed := range uint64(30) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 2))
		var all []byte
		for i := range 1 + random.Int64N(20) {
			b := record.Batch(brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, strings.Repeat("v", random.IntN(900))))
			b.SetBaseOffset(i)
			all = append(all, b...)
		}
		whole := span{size: len(all), parts: slices.Collect(slices.Chunk(all, 1+random.IntN(200))), source: new(fetch.ReadSource)}
		const limit = 700
		for _, s := range whole.evictedSpans(limit) {
			require.Equal(t, record.Batch(all).BaseOffset(), s.offset)
			require.True(t, s.size <= limit || s.size == record.Batch(all).SizeBytes())
			require.True(t, s.matches([][]byte{all[:s.size]}))
			all[s.size-1]++
			require.False(t, s.matches([][]byte{all[:s.size]}))
			all = all[s.size:]
		}
		require.Empty(t, all)
	})
}
