package broker

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

func conditional(partition int32, expected int64, values ...string) *Write {
	return &Write{Topic: "c", Partition: partition, Records: records(values...), Condition: &Condition{ExpectedOffset: expected}}
}

func newConditionalFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "c", 2, nil)
	return f
}

// One partition is led by this node, and the other's writes are forwarded.
func TestConditionalWriteReportsTheLogEnd(t *testing.T) {
	f := newConditionalFixture(t)
	for partition := range int32(2) {
		_, err := f.Write(t.Context(), conditional(partition, 0, "a", "b"))
		require.NoError(t, err)
		for _, expected := range []int64{0, 1, 3} {
			_, err = f.Write(t.Context(), conditional(partition, expected, "c"))
			require.Equal(t, map[string]string{
				"partition": strconv.Itoa(int(partition)), "expected_offset": strconv.FormatInt(expected, 10), "log_end_offset": "2",
			}, brokertest.RequireReason(t, reason.OffsetConflict, err))
		}
		stored, err := f.Write(t.Context(), conditional(partition, 2, "c"))
		require.NoError(t, err)
		require.EqualValues(t, 2, stored[0].BaseOffset)
	}
}

func TestConditionalWriteIsValidated(t *testing.T) {
	f := newConditionalFixture(t)
	longKey, keyAndProducer := conditional(0, 0, "v"), conditional(0, 0, "v")
	longKey.Condition.IdempotencyKey = strings.Repeat("k", maxIdempotencyKeyBytes+1)
	keyAndProducer.Condition.IdempotencyKey, keyAndProducer.Producer = "k", &Producer{ID: 1}
	for w, field := range map[*Write]string{
		conditional(AnyPartition, 0, "v"): "partition", conditional(0, -1, "v"): "expected_offset", longKey: "idempotency_key", keyAndProducer: "idempotency_key",
	} {
		_, err := f.Write(t.Context(), w)
		require.Equal(t, field, brokertest.RequireReason(t, reason.InvalidField, err)["field"])
	}
}

// A leader of an earlier release would ignore the condition, so the write must not be forwarded.
func TestConditionsNeedTheFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelTransactions-1)
	f.Meta.CreateTopic(t, "c", 2, nil)
	for partition := range int32(2) {
		_, err := f.Write(t.Context(), conditional(partition, 0, "v"))
		brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
		require.Empty(t, f.Shards[partition].Appends)
	}
}

func TestConflictAfterUnknownAttemptIsFinalOnlyPastTheExpectedOffset(t *testing.T) {
	f := newConditionalFixture(t)
	for partition := range int32(2) {
		_, err := f.Write(t.Context(), conditional(partition, 0, "a"))
		require.NoError(t, err)
		for expected, want := range map[int64]reason.Reason{0: reason.OffsetConflict, 2: reason.OutcomeUnknown} {
			for _, s := range f.Shards {
				s.Set(func() { s.AppendResults = []func() error{func() error { return routing.OutcomeUnknown(nil) }} })
			}
			w := conditional(partition, expected, "b")
			w.Condition.IdempotencyKey = "writer"
			_, err = f.Write(t.Context(), w)
			brokertest.RequireReason(t, want, err)
		}
		for _, s := range f.Shards {
			s.Set(func() { s.AppendResults = nil })
		}
	}
}

func TestKeyedProducerIDIdentifiesOneWrite(t *testing.T) {
	id := func(key string, expected int64, rs ...record.Record) int64 {
		return (&Condition{ExpectedOffset: expected, IdempotencyKey: key}).keyedProducerID(rs)
	}
	v := []byte("v")
	require.Equal(t, id("k", 1, record.Record{Value: v, TimestampMs: 1}), id("k", 1, record.Record{Value: v, TimestampMs: 2}))
	seen := make(map[int64]bool)
	for i, got := range []int64{
		id("k", 1, record.Record{Value: v}), id("other", 1, record.Record{Value: v}), id("k", 2, record.Record{Value: v}),
		id("k", 1, record.Record{Key: v}), id("k", 1, record.Record{Key: []byte{}, Value: v}), id("k", 1, record.Record{Value: v}, record.Record{}),
		id("k", 1, record.Record{Value: v, Headers: []record.Header{{Key: "h"}}}), id("k", 1, record.Record{Value: v, Headers: []record.Header{{Key: "h", Value: v}}}),
	} {
		require.False(t, seen[got], "write %d", i)
		require.GreaterOrEqual(t, got, int64(shard.FirstKeyedProducerID))
		seen[got] = true
	}
}

// batchExpecting returns a compressed batch with one record for each header value. The value "-" omits the header.
func batchExpecting(t require.TestingT, headers ...string) record.Batch {
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1, Compression: record.Snappy})
	for _, value := range headers {
		r := record.Record{TimestampMs: 1, Headers: []record.Header{{Key: "other", Value: []byte("x")}}}
		if value != "-" {
			r.Headers = append(r.Headers, record.Header{Key: ExpectedOffsetHeader, Value: []byte(value)})
		}
		b.Append(r)
	}
	batch, err := b.Build()
	require.NoError(t, err)
	return batch
}

func TestExpectedOffsetHeaderIsRejectedWithItsCause(t *testing.T) {
	for headers, want := range map[string]string{
		"":                    `record 0: got ""; must be an offset`,
		"-,-1":                `record 1: got "-1"; must be an offset`,
		"+1":                  "as decimal text",
		"\x00\x00\x00\x07":    `got "\x00\x00\x00\a"`,
		"9223372036854775808": "from 0 to 2^63-1",
		"-,0":                 "record 1: offset 0 is too low",
		"5,5":                 "record 1: offset 5 contradicts an earlier header, which makes the batch start at offset 5",
	} {
		_, err := expectedBaseOffset(batchExpecting(t, strings.Split(headers, ",")...))
		brokertest.RequireReason(t, reason.CorruptBatch, err)
		require.ErrorContains(t, err, want)
	}
}

func TestAnyRecordsOfABatchMayNameTheirOffsets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		base := rapid.Int64Range(0, 1<<62).Draw(t, "base")
		var headers []string
		var want *int64
		for i, named := range rapid.SliceOfN(rapid.Bool(), 1, 6).Draw(t, "named") {
			if headers = append(headers, "-"); named {
				headers[i], want = strconv.FormatInt(base+int64(i), 10), &base
			}
		}
		got, err := expectedBaseOffset(batchExpecting(t, headers...))
		require.NoError(t, err)
		require.Equal(t, want, got)
	})
}

func FuzzExpectedOffsetHeader(f *testing.F) {
	f.Add("7", "8")
	f.Add("-", "9223372036854775807")
	f.Fuzz(func(t *testing.T, first, second string) {
		base, err := expectedBaseOffset(batchExpecting(t, first, second))
		for i, header := range []string{first, second} {
			if err == nil && header != "-" {
				offset, err := strconv.ParseInt(header, 10, 64)
				require.NoError(t, err)
				require.Equal(t, offset, *base+int64(i))
				require.GreaterOrEqual(t, *base, int64(0))
			}
		}
	})
}

func TestExpectedOffsetHeaderNeedsTheTopicConfig(t *testing.T) {
	f := newConditionalFixture(t)
	f.Meta.CreateTopic(t, "enabled", 1, map[string]string{fsm.ConfigConditionalAppend: "true"})
	write := func(topic string, headers ...string) error {
		_, err := f.Write(t.Context(), &Write{Topic: topic, Batches: batchExpecting(t, headers...), Rules: shard.KafkaRules})
		return err
	}
	require.NoError(t, write("c", "7", "malformed"))
	require.NoError(t, write("enabled", "-"))
	brokertest.RequireReason(t, reason.OffsetConflict, write("enabled", "0"))
	require.NoError(t, write("enabled", "1", "2"))
}
