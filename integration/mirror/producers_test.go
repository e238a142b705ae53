//go:build nightly

package mirror_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// If the copy of a batch counted as its producer's state, another producer with the same id, epoch and sequence number
// would get an acknowledgment for a duplicate, and its record would be lost.
func TestProducerWithMirroredIDLosesNothing(t *testing.T) {
	const topic, batches = "same-id", 5 // A broker recognizes the last five batches of a producer.
	source, c := sharedSource(t), startTarget(t, harness.Options{Nodes: 1})
	source.createTopic(topic, 1)
	early, late := c.newClient(), c.newClient()
	var want []string
	// Kafka accepts any producer id, so the test can force a collision with ids from before and after the mirror's creation.
	collideWith := func(producer *kgo.Client) int64 {
		id, epoch, err := producer.ProducerID(t.Context())
		require.NoError(t, err)
		for sequence := range int32(batches) {
			want = append(want, fmt.Sprint("source ", id, sequence))
			source.produceAs(topic, id, epoch, sequence, want[len(want)-1])
		}
		return id
	}
	earlyID := collideWith(early)
	c.createMirror("old", source, "--topics", topic)
	lateID := collideWith(late)
	require.Greater(t, lateID, int64(1)<<40, "new ids are far above those that Kafka allocates")
	c.promote("old")

	for _, producer := range []*kgo.Client{early, late} {
		for range batches {
			r := numberedRecords(topic, 0, 1)[0]
			require.NoError(t, c.produceWith(producer, r))
			require.EqualValues(t, len(want), r.Offset)
			want = append(want, string(r.Value))
		}
	}
	c.KillAll()
	c.start()
	var got []string
	for _, r := range c.read(topic)[0] {
		got = append(got, string(r.Value))
	}
	require.Equal(t, want, got)
	stored := c.storedBatches(topic, 0)
	identity := func(b kmsg.RecordBatch) string { return fmt.Sprint(b.ProducerID, b.ProducerEpoch, b.FirstSequence) }
	for i := range 2 * batches {
		require.Equal(t, identity(stored[i]), identity(stored[i+2*batches]), "the batches must really collide")
	}
	t.Logf("producers %d and %d wrote %d batches with the id, epoch and sequence of a mirrored batch; all %d records are stored",
		earlyID, lateID, 2*batches, len(got))
}

// produceAs writes a batch with one short value and the given producer fields, on a side that has one broker.
func (s *side) produceAs(topic string, id int64, epoch int16, sequence int32, value string) {
	s.t.Helper()
	const crcStart, crcEnd = 17, 21
	record, now := kmsg.Record{Value: []byte(value)}, time.Now().UnixMilli()
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	batch := kmsg.RecordBatch{
		Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: id, ProducerEpoch: epoch, FirstSequence: sequence,
		NumRecords: 1, Records: record.AppendTo(nil),
	}
	batch.Length = int32(len(batch.AppendTo(nil)) - batchPrefixBytes)
	data := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(data[crcStart:], crc32.Checksum(data[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	details, err := s.admin.ListTopics(s.t.Context(), topic)
	require.NoError(s.t, err)
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, TopicID: details[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: data}}}}
	resp, err := req.RequestWith(s.t.Context(), s.client.SeedBrokers()[0])
	require.NoError(s.t, err)
	require.NoError(s.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

func TestExpectedOffsetsStayValidAcrossAPromotion(t *testing.T) {
	const topic = "ledger"
	source, c := startTarget(t, harness.Options{Nodes: 1}), startTarget(t, harness.Options{Nodes: 1})
	source.createTopic(topic, 1, "conditional.append.enable=true")
	appendAt := func(s *target, offset int64) error {
		text := []byte(strconv.FormatInt(offset, 10))
		return s.produceWith(s.newClient(), &kgo.Record{Topic: topic, Value: text, Headers: []kgo.RecordHeader{{Key: "streamhouse-expected-offset", Value: text}}})
	}
	require.NoError(t, appendAt(source, 0))
	source.writeInterleavedTransactions(topic, 0) // The expected offset also counts the records that the mirror drops.
	end := source.ends(topic)[0]
	c.createMirror("old", source.side, "--topics", topic)
	c.awaitCopied("old", source.side, topic)
	require.ErrorIs(t, appendAt(c, end), kerr.PolicyViolation)

	require.NoError(t, appendAt(source, end))
	c.startPromotion("old")
	require.ErrorIs(t, appendAt(c, end), kerr.OffsetOutOfRange, "a retry of the source's last write is a conflict")
	requireEqualRecords(t, source.side, c.side, topic)
	require.NoError(t, appendAt(c, end+1))
	require.ErrorIs(t, appendAt(c, end+1), kerr.OffsetOutOfRange)
	require.Equal(t, []int64{end + 2}, c.ends(topic))
	t.Logf("the write at offset %d was a conflict after the promotion, and the one at %d was stored once", end, end+1)
}
