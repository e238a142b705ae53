package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

func TestProduce(t *testing.T) {
	for _, compression := range []client.Compression{"", client.CompressionNone, client.CompressionSnappy, client.CompressionLZ4, client.CompressionZstd} {
		t.Run(string(compression), func(t *testing.T) {
			f := newFixture(t, 3)
			cfg := smallBatches
			cfg.Compression = compression
			f.writeAll(t, cfg, 3, 100)
		})
	}
}

func TestProduceThroughFaults(t *testing.T) {
	for name, failure := range map[string]error{
		"no leader":         clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader"),
		"outcome unknown":   clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN, "outcome unknown"),
		"deadline":          clienttest.StreamError(codes.DeadlineExceeded, streamhousev1.ErrorReason_ERROR_REASON_DEADLINE_EXCEEDED, "too late"),
		"log full":          clienttest.StreamError(codes.ResourceExhausted, streamhousev1.ErrorReason_ERROR_REASON_LOG_FULL, "full"),
		"broken connection": clienttest.Break(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, 2)
			for _, n := range f.nodes {
				n.Before = onWrite(failEveryNth(11, failure))
				n.Appended = failEveryNth(17, failure)
			}
			f.writeAll(t, smallBatches, 2, 150)
		})
	}
}

// A throttled producer splits its batches. Each record is still stored intact, in order and exactly once, despite
// faults.
func TestThrottledProducerSplitsBatches(t *testing.T) {
	const records, batchBytes, wholeBatches = 3000, 128 << 10, 25
	for name, failure := range map[string]error{"no fault": nil, "broken connection": clienttest.Break()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, 1)
			var writes atomic.Int32
			for _, n := range f.nodes {
				n.QuotaTime, n.Appended = time.Second, failEveryNth(23, failure)
				n.Before = onWrite(func() error { writes.Add(1); return nil })
			}
			p := f.producer(t, client.ProducerConfig{BatchBytes: batchBytes, Linger: time.Minute, Compression: client.CompressionLZ4})
			var want []client.Record
			var offsets []int64 // in the order in which the promises were called
			for i := range records {
				r := client.Record{
					Topic: "t", Offset: int64(i), Key: [][]byte{nil, {}, []byte("k")}[i%3], Value: fmt.Appendf(nil, "%0900d", i),
					Headers: []client.Header{{Key: "n", Value: []byte(strconv.Itoa(i))}}, Timestamp: time.UnixMilli(int64(1e12 - i)),
				}
				if i%1000 == 999 { // larger than a sub-batch
					r.Value = make([]byte, batchBytes/3)
				}
				want = append(want, r)
				r.Value = slices.Clone(r.Value)
				require.NoError(t, p.Produce(t.Context(), &r, func(r *client.Record, _ error) { offsets = append(offsets, r.Offset) }))
				clear(r.Value) // the application may reuse the value
			}
			require.NoError(t, p.Flush(t.Context()))
			require.Zero(t, p.BufferedRecords())
			require.Greater(t, int(writes.Load()), 4*wholeBatches)
			require.Len(t, offsets, records)
			require.IsIncreasing(t, offsets)

			c, err := client.NewConsumer(f.Client, client.ConsumerConfig{Topics: []string{"t"}})
			require.NoError(t, err)
			var got []client.Record
			for len(got) < records {
				polled, err := c.Poll(t.Context())
				require.NoError(t, err)
				for _, r := range polled {
					got = append(got, client.Record{Topic: r.Topic, Offset: r.Offset, Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: r.Timestamp})
				}
			}
			require.NoError(t, c.Close(t.Context()))
			for i := range want {
				require.Equal(t, want[i], got[i])
			}
			require.Len(t, f.cluster.Values("t", 0), records)
		})
	}
}

func TestProduceSurvivesNodeFailure(t *testing.T) {
	f := newFixture(t, 1)
	var writes atomic.Int32
	killed := make(chan struct{})
	f.nodes[0].Before = onWrite(func() error {
		if writes.Add(1) == 20 {
			go func() { // Kill waits for running requests, including this one
				defer close(killed)
				f.nodes[0].Kill()
			}()
		}
		return nil
	})
	f.writeAll(t, smallBatches, 1, 200)
	<-killed
}

func TestProduceFollowsLeader(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		var first, second atomic.Int32
		f.nodes[0].Before = onWrite(func() error { first.Add(1); return nil })
		f.nodes[1].Before = onWrite(func() error { second.Add(1); return nil })
		p := f.producer(t, smallBatches)
		require.NoError(t, p.ProduceSync(t.Context(), &client.Record{Topic: "t"}))
		require.Zero(t, second.Load(), "the write should go directly to the leader")
		f.cluster.Lead("t", 0, 1)
		c := newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: f.dial})
		other, err := client.NewProducer(c, smallBatches)
		require.NoError(t, err)
		require.NoError(t, other.ProduceSync(t.Context(), &client.Record{Topic: "t"}))
		require.NoError(t, other.Close(t.Context()))
		require.EqualValues(t, 1, second.Load(), "the write should go to the leader even though it is not in Addrs")

		require.Eventually(t, func() bool {
			return p.ProduceSync(t.Context(), &client.Record{Topic: "t"}) == nil && second.Load() > 1
		}, time.Minute, 10*time.Millisecond, "the producer should switch once the previous leader reports forwarding")
	})
}

// The former shard keeps its leader, so the producer reaches the new one only by giving the partition to another sender.
func TestProduceFollowsMove(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		var second atomic.Int32
		f.nodes[1].Before = onWrite(func() error { second.Add(1); return nil })
		var s resultRecorder
		p, n := f.producer(t, smallBatches), 0
		require.Eventually(t, func() bool {
			for range 20 {
				assert.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Value: []byte(strconv.Itoa(n))}, s.promise))
				if n++; n == 30 {
					f.cluster.Move("t", 0, 7, 1)
				}
			}
			return second.Load() > 10
		}, time.Minute, 10*time.Millisecond)
		require.NoError(t, p.Flush(t.Context()))
		require.Equal(t, numbers(n), f.cluster.Values("t", 0))
		require.Equal(t, numbers(n), s.acked)
	})
}

// Only the rejected batch fails. The node rejects later batches because of the gap in the sequence numbers, and the
// producer resends them under a new epoch.
func TestOnlyRejectedBatchFails(t *testing.T) {
	f := newFixture(t, 1)
	var writes atomic.Int32
	f.nodes[0].Before = onWrite(func() error {
		if writes.Add(1) == 4 {
			return clienttest.StreamError(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_RECORD_TOO_LARGE, "record is too large")
		}
		return nil
	})
	var s resultRecorder
	p := f.producer(t, smallBatches)
	produce(t, p, &s, 1, 60)
	err := p.Flush(t.Context())
	require.ErrorIs(t, err, client.ErrRecordTooLarge)
	require.ErrorContains(t, err, fmt.Sprintf("%d records were not delivered", len(s.failures)))
	require.Less(t, len(s.failures), 5, "only one batch should fail")
	require.Equal(t, 60, len(s.acked)+len(s.failures))
	require.Equal(t, s.acked, f.cluster.Values("t", 0), "acknowledged records should be stored once, in order")
	require.NoError(t, p.Flush(t.Context()), "the failure should be reported only once")
}

func TestDeliveryTimeout(t *testing.T) {
	noLeaderErr := clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader")
	unknownErr := clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN, "outcome unknown")
	for name, tc := range map[string]struct {
		before, appended error
		maybeWritten     bool
	}{
		"not written":       {before: noLeaderErr},
		"maybe written":     {appended: unknownErr, maybeWritten: true},
		"broken connection": {appended: clienttest.Break(), maybeWritten: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, 1)
			var failing atomic.Bool
			failing.Store(true)
			for _, n := range f.nodes {
				n.Before, n.Appended = onWrite(failWhile(&failing, tc.before)), failWhile(&failing, tc.appended)
			}
			cfg := smallBatches
			cfg.DeliveryTimeout = 2 * time.Second // long enough to send all records on a busy machine
			var s resultRecorder
			p := f.producer(t, cfg)
			produce(t, p, &s, 1, 12)
			require.Error(t, p.Flush(t.Context()))
			if !tc.maybeWritten { // otherwise a response to a retry may confirm that a batch was written
				require.Len(t, s.failures, 12)
			}
			for _, err := range s.failures {
				if !tc.maybeWritten && strings.Contains(err.Error(), "did not respond in time") {
					continue // the last attempt was still in flight
				}
				require.Equal(t, tc.maybeWritten, errors.Is(err, client.ErrOutcomeUnknown), "%v", err)
			}
			failing.Store(false)
			stored := len(f.cluster.Values("t", 0))
			require.Eventually(t, func() bool { // retry, because the backoff after the failures may exceed the delivery timeout
				return p.ProduceSync(t.Context(), &client.Record{Topic: "t", Value: []byte("after")}) == nil
			}, 10*time.Second, time.Millisecond)
			values := f.cluster.Values("t", 0)
			require.Len(t, values, stored+1, "no record should be written twice")
			require.Equal(t, "after", values[stored])
		})
	}
}

func TestUnreachableCluster(t *testing.T) {
	f := newFixture(t, 1)
	for _, n := range f.nodes {
		n.Kill()
	}
	p := f.producer(t, client.ProducerConfig{})
	err := p.Produce(t.Context(), &client.Record{Topic: "t"}, nil)
	require.ErrorContains(t, err, "cannot reach 127.0.0.1:")
	require.ErrorContains(t, err, "connection refused")
}

func TestExpiredProducerStartsNewEpoch(t *testing.T) {
	f := newFixture(t, 1)
	p := f.producer(t, client.ProducerConfig{})
	for i := range 3 {
		require.NoError(t, p.ProduceSync(t.Context(), &client.Record{Topic: "t", Value: []byte(strconv.Itoa(i))}))
		f.cluster.ForgetProducers()
	}
	require.Equal(t, numbers(3), f.cluster.Values("t", 0))
}

func TestDuplicateSequenceCountsAsWritten(t *testing.T) {
	f := newFixture(t, 1)
	f.nodes[0].Appended = failEveryNth(5, clienttest.StreamError(codes.AlreadyExists, streamhousev1.ErrorReason_ERROR_REASON_DUPLICATE_SEQUENCE, "duplicate sequence"))
	f.writeAll(t, smallBatches, 1, 50)
}

func TestProduceSync(t *testing.T) {
	f := newFixture(t, 2)
	p := f.producer(t, client.ProducerConfig{Linger: time.Minute})
	a, b := &client.Record{Topic: "t", Key: []byte("k"), Headers: []client.Header{{Key: "h", Value: []byte("v")}}}, &client.Record{Topic: "t", Key: []byte("k")}
	require.NoError(t, p.ProduceSync(t.Context(), a, b), "ProduceSync should not linger")
	require.Equal(t, a.Partition, b.Partition)
	require.EqualValues(t, 0, a.Offset)
	require.EqualValues(t, 1, b.Offset)
	require.NoError(t, p.ProduceSync(t.Context()))
}

func TestProduceRejectsInvalidRecords(t *testing.T) {
	f := newFixture(t, 2)
	_, err := client.NewAdmin(f.Client).CreateTopic(t.Context(), "narrow", 1, map[string]string{"max.message.bytes": "10"})
	require.NoError(t, err)
	p := f.producer(t, client.ProducerConfig{BufferBytes: 1000, Partitioner: client.Manual})
	for name, tc := range map[string]struct {
		record client.Record
		want   error
		text   string
	}{
		"partition": {client.Record{Topic: "t", Partition: 2}, client.ErrPartitionNotFound, "t/2: PARTITION_NOT_FOUND: the topic has partitions 0 to 1"},
		"topic":     {client.Record{Topic: "nope"}, client.ErrTopicNotFound, `topic "nope" does not exist (TOPIC_NOT_FOUND)`},
		"size":      {client.Record{Topic: "t", Value: make([]byte, 1000)}, client.ErrRecordTooLarge, "record of 1064 bytes exceeds the producer's buffer of 1000 bytes (RECORD_TOO_LARGE)"},
		"config":    {client.Record{Topic: "narrow", Value: make([]byte, 11)}, client.ErrRecordTooLarge, "record of 11 bytes is too large for topic narrow; the limits are 10 bytes per record and 16777216 per request (RECORD_TOO_LARGE)"},
		"header":    {client.Record{Topic: "t", Headers: []client.Header{{Key: "\xff"}}}, client.ErrInvalidField, "headers: the key of header 0 is not valid UTF-8 (INVALID_FIELD)"},
		"time":      {client.Record{Topic: "t", Timestamp: time.UnixMilli(-1)}, client.ErrInvalidField, ""},
	} {
		t.Run(name, func(t *testing.T) {
			err := p.Produce(t.Context(), &tc.record, func(*client.Record, error) { t.Error("promise called for a rejected record") })
			require.ErrorIs(t, err, tc.want)
			if tc.text != "" {
				require.EqualError(t, err, tc.text)
			}
		})
	}
}

// The producer refreshes a topic's size limit before it rejects a record, in case the limit was raised.
func TestRaisedLimit(t *testing.T) {
	testVirtual(t, 1, func(t *testing.T, f *fixture) {
		a := client.NewAdmin(f.Client)
		_, err := a.CreateTopic(t.Context(), "narrow", 1, map[string]string{"max.message.bytes": "10"})
		require.NoError(t, err)
		p := f.producer(t, client.ProducerConfig{})
		r := &client.Record{Topic: "narrow", Value: make([]byte, 20)}
		require.ErrorIs(t, p.ProduceSync(t.Context(), r), client.ErrRecordTooLarge)
		_, err = a.AlterTopic(t.Context(), "narrow", client.TopicChange{Set: map[string]string{"max.message.bytes": "100"}})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return p.ProduceSync(t.Context(), r) == nil }, 10*time.Second, 10*time.Millisecond)
	})
}

func TestProduceBlocksOnFullBuffer(t *testing.T) {
	f := newFixture(t, 1)
	var failing atomic.Bool
	failing.Store(true)
	f.before(onWrite(failWhile(&failing, clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader"))))
	p := f.producer(t, client.ProducerConfig{BufferBytes: 1000})
	var s resultRecorder
	value := make([]byte, 300)
	for range 2 {
		require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Value: value}, s.promise))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, p.Produce(ctx, &client.Record{Topic: "t", Value: value}, s.promise), context.DeadlineExceeded)
	require.ErrorIs(t, p.Flush(ctx), context.DeadlineExceeded)
	require.Equal(t, 2, p.BufferedRecords())
	failing.Store(false)
	require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Value: value}, s.promise), "the buffer should have capacity again")
	require.NoError(t, p.Flush(t.Context()))
	require.Len(t, s.acked, 3)
}

func TestCloseProducer(t *testing.T) {
	f := newFixture(t, 1)
	p := f.producer(t, client.ProducerConfig{Linger: time.Minute})
	var s resultRecorder
	require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Value: []byte("a")}, s.promise))
	require.NoError(t, p.Close(t.Context()), "Close should flush")
	require.Equal(t, []string{"a"}, s.acked)
	require.NoError(t, p.Close(t.Context()))
	require.ErrorIs(t, p.Produce(t.Context(), &client.Record{Topic: "t"}, s.promise), client.ErrClosed)

	appended := make(chan struct{}, 1)
	for _, n := range f.nodes {
		n.Appended = func() error {
			select {
			case appended <- struct{}{}:
			default:
			}
			return clienttest.Break()
		}
	}
	p = f.producer(t, client.ProducerConfig{})
	require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Value: []byte("b")}, s.promise))
	<-appended
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, p.Close(ctx), context.DeadlineExceeded)
	require.ErrorIs(t, s.failures["b"], client.ErrClosed)
	require.ErrorIs(t, s.failures["b"], client.ErrOutcomeUnknown)
}

func TestProduceAfterClientClose(t *testing.T) {
	f := newFixture(t, 1)
	p := f.producer(t, client.ProducerConfig{})
	require.NoError(t, p.ProduceSync(t.Context(), &client.Record{Topic: "t"}))
	require.NoError(t, f.Close())
	require.NoError(t, f.Close())
	require.ErrorIs(t, p.Produce(t.Context(), &client.Record{Topic: "t"}, nil), client.ErrClosed)
}

func TestRecordsWithoutKeyShareBatches(t *testing.T) {
	f := newFixture(t, 8)
	p := f.producer(t, client.ProducerConfig{Linger: time.Minute})
	for range 50 {
		require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t"}, nil))
	}
	require.NoError(t, p.Flush(t.Context()))
	for range 50 {
		require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t"}, nil))
	}
	require.NoError(t, p.Flush(t.Context()))
	used := 0
	for i := range 8 {
		if n := len(f.cluster.Values("t", i)); n > 0 {
			require.Equal(t, 50, n)
			used++
		}
	}
	require.Equal(t, 2, used, "a batch fills before another partition is chosen")
}

func TestProducerMetrics(t *testing.T) {
	f := newFixture(t, 1)
	reg := prometheus.NewRegistry()
	c := newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Registerer: reg})
	p, err := client.NewProducer(c, client.ProducerConfig{})
	require.NoError(t, err)
	require.NoError(t, p.ProduceSync(t.Context(), &client.Record{Topic: "t", Key: []byte("k"), Value: []byte("va")}))
	require.NoError(t, p.Close(t.Context()))
	require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(`
		# HELP streamhouse_client_produced_bytes_total Total size of the keys, values and headers of acknowledged records, in bytes.
		# TYPE streamhouse_client_produced_bytes_total counter
		streamhouse_client_produced_bytes_total{topic="t"} 3
		# HELP streamhouse_client_produce_buffered_bytes Size of the records waiting for acknowledgement, in bytes.
		# TYPE streamhouse_client_produce_buffered_bytes gauge
		streamhouse_client_produce_buffered_bytes 0
	`), "streamhouse_client_produced_bytes_total", "streamhouse_client_produce_buffered_bytes"))
}

func TestBadConfigs(t *testing.T) {
	for text, cfg := range map[string]client.Config{
		`client config: Addrs: "a" must be HOST:PORT`:                 {Addrs: []string{"a"}},
		"client config: DialTimeout: got -1ns; must not be negative":  {DialTimeout: -1, MetadataMaxAge: -1},
		"client config: ClientID: got 250 bytes; must be at most 249": {ClientID: string(make([]byte, 250))},
	} {
		_, err := client.New(cfg)
		require.EqualError(t, err, text)
	}
	f := newFixture(t, 1)
	for text, cfg := range map[string]client.ProducerConfig{
		`producer config: Acks: "all" must be quorum or durable`:                  {Acks: "all"},
		`producer config: Compression: "gzip" must be none, snappy, lz4 or zstd`:  {Compression: "gzip"},
		"producer config: BatchBytes: got 8388609; must be between 1 and 8388608": {BatchBytes: 8<<20 + 1},
		"producer config: Linger: got 2m0s; must be at most 1m0s":                 {Linger: 2 * time.Minute},
		"producer config: BufferBytes: got -1; must not be negative":              {BufferBytes: -1},
		"producer config: DeliveryTimeout: got -1ns; must not be negative":        {DeliveryTimeout: -1},
	} {
		_, err := client.NewProducer(f.Client, cfg)
		require.EqualError(t, err, text)
	}
}

// When one of several records fails, the error identifies it.
func TestProduceSyncIdentifiesFailedRecord(t *testing.T) {
	f := newFixture(t, 1)
	p := f.producer(t, client.ProducerConfig{})
	records := []*client.Record{{Topic: "t"}, {Topic: "nowhere"}, {Topic: "t"}}
	err := p.ProduceSync(t.Context(), records...)
	require.ErrorIs(t, err, client.ErrTopicNotFound)
	recordErr, ok := errors.AsType[*client.RecordError](err)
	require.True(t, ok)
	require.Equal(t, 1, recordErr.Index)
	require.Same(t, records[1], recordErr.Record)
	require.EqualValues(t, -1, records[1].Offset)
	require.EqualValues(t, 1, records[2].Offset)
}

// The producer switches partitions after each batch of records without a key, even if no batch reaches exactly
// BatchBytes.
func TestProduceSpreadsFullBatches(t *testing.T) {
	f := newFixture(t, 3)
	p, err := client.NewProducer(f.Client, client.ProducerConfig{BatchBytes: 10_000, Linger: time.Minute})
	require.NoError(t, err)
	for range 10_000 {
		require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Value: []byte("a value that never fills a batch to the byte")}, nil))
	}
	require.NoError(t, p.Close(t.Context()))
	for i := range 3 {
		require.Greater(t, len(f.cluster.Values("t", i)), 1_000, "partition %d", i)
	}
}

// The producer sends records without a key to other partitions while one partition is stalled, so the buffer does not
// fill up.
func TestProduceAvoidsSlowPartition(t *testing.T) {
	f := newFixture(t, 3)
	f.cluster.Lead("t", 0, 1)
	release := make(chan struct{})
	f.nodes[1].Before = onWrite(func() error { <-release; return nil })
	p, err := client.NewProducer(f.Client, client.ProducerConfig{BatchBytes: 10_000, BufferBytes: 200_000, Linger: time.Minute})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const n = 20_000
	var acked atomic.Int32
	for range n {
		require.NoError(t, p.Produce(ctx, &client.Record{Topic: "t", Value: []byte("of a megabyte in all")}, func(_ *client.Record, err error) {
			if err == nil {
				acked.Add(1)
			}
		}))
	}
	close(release)
	require.NoError(t, p.Close(t.Context()))
	require.EqualValues(t, n, acked.Load())
}
