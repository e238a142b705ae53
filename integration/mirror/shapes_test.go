package mirror_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// allCodecs is in the order of the codecs' numbers.
var allCodecs = []kgo.CompressionCodec{
	kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
}

// shapes names topics that together have every kind of batch that Apache Kafka stores. Each has a partition for each
// codec.
type shapes struct{ plain, appendTime, transactional, compacted, trimmed string }

func (s shapes) topics() []string {
	return []string{s.plain, s.appendTime, s.transactional, s.compacted, s.trimmed}
}

// writeShapes creates and fills the topics, and waits until Kafka's cleaner has run.
func (s *side) writeShapes(prefix string) shapes {
	s.t.Helper()
	names := shapes{prefix + "-plain", prefix + "-append-time", prefix + "-transactional", prefix + "-compacted", prefix + "-trimmed"}
	configs := map[string][]string{
		names.appendTime: {"message.timestamp.type=LogAppendTime"},
		names.compacted:  {"cleanup.policy=compact", "segment.ms=60000", "min.cleanable.dirty.ratio=0"},
	}
	for _, topic := range names.topics() {
		s.createTopic(topic, int32(len(allCodecs)), configs[topic]...)
	}
	for p := range int32(len(allCodecs)) {
		s.writeForCleaner(names.compacted, p)
		s.writeInterleavedTransactions(names.transactional, p)
		for _, topic := range []string{names.plain, names.appendTime, names.trimmed} {
			w := s.newBatchWriter(topic, p)
			w.write(variedRecords(100)...)
			w.write(variedRecords(100)...)
		}
		s.trim(names.trimmed, p, 137)
	}
	eventually(s.t, "Kafka's cleaner has run", func() error {
		for p, records := range s.read(names.compacted) {
			if len(records) != survivorsOfCleaning {
				return fmt.Errorf("partition %d has %d records; expected %d", p, len(records), survivorsOfCleaning)
			}
		}
		return nil
	})
	return names
}

// batchWriter is a producer for one partition, with that partition's codec.
type batchWriter struct {
	*side
	producer  *kgo.Client
	topic     string
	partition int32
}

func (s *side) newBatchWriter(topic string, partition int32, opts ...kgo.Opt) batchWriter {
	return batchWriter{s, s.newClient(append(opts, kgo.ManualFlushing(), kgo.ProducerBatchCompression(allCodecs[partition]))...), topic, partition}
}

// write stores the records in one batch. Only the first call may split them, while the producer looks up the topic.
func (w batchWriter) write(records ...*kgo.Record) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	defer cancel()
	result := kgo.AbortingFirstErrPromise(w.producer)
	for _, r := range records {
		r.Topic, r.Partition = w.topic, w.partition
		w.producer.Produce(ctx, r, result.Promise())
	}
	require.NoError(w.t, w.producer.Flush(ctx))
	require.NoError(w.t, result.Err())
}

func (w batchWriter) begin() { require.NoError(w.t, w.producer.BeginTransaction()) }

func (w batchWriter) end(commit kgo.TransactionEndTry) {
	require.NoError(w.t, w.producer.EndTransaction(w.t.Context(), commit))
}

// variedRecords returns compressible records with unordered timestamps, headers, and null or empty keys and values.
func variedRecords(n int) []*kgo.Record {
	records := numberedRecords("", 0, n)
	for i, r := range records {
		r.Value = bytes.Repeat(r.Value, 10)
		r.Timestamp = time.Now().Add(-time.Duration((i+3)*7%11) * time.Minute)
		switch i % 8 {
		case 1:
			r.Key = nil
		case 2:
			r.Value = nil
		case 3:
			r.Key, r.Value = []byte{}, []byte{}
		case 4:
			r.Headers = []kgo.RecordHeader{{Key: "trace", Value: r.Key}, {Key: "trace", Value: []byte("repeated")}}
		}
	}
	return records
}

// writeInterleavedTransactions lets two producers commit and abort in turn. The partition ends with an aborted
// transaction.
func (s *side) writeInterleavedTransactions(topic string, partition int32) {
	s.t.Helper()
	a := s.newBatchWriter(topic, partition, kgo.TransactionalID(fmt.Sprint(topic, "-a", partition)))
	b := s.newBatchWriter(topic, partition, kgo.TransactionalID(fmt.Sprint(topic, "-b", partition)))
	for range 2 {
		a.begin()
		b.begin()
		for _, w := range []batchWriter{b, a, b, a} {
			w.write(variedRecords(10)...)
		}
		s.write(topic, partition, 1)
		a.end(kgo.TryCommit)
		b.write(variedRecords(10)...)
		b.end(kgo.TryAbort)
		a, b = b, a
	}
	s.awaitStable(topic)
}

// awaitStable waits until a topic has no open transaction. Kafka writes the markers after it has responded to EndTxn.
func (s *side) awaitStable(topic string) {
	s.t.Helper()
	eventually(s.t, topic+" has no open transaction", func() error {
		if stable, ends := s.awaitOffsets(s.admin.ListCommittedOffsets, topic), s.ends(topic); !slices.Equal(stable, ends) {
			return fmt.Errorf("the last stable offsets are %v, and the ends are %v", stable, ends)
		}
		return nil
	})
}

// survivorsOfCleaning is the number of distinct keys that writeForCleaner commits.
const survivorsOfCleaning = 9

// writeForCleaner writes batches that Kafka's cleaner will remove, empty, thin out, or give a delete horizon.
func (s *side) writeForCleaner(topic string, partition int32) {
	s.t.Helper()
	withKeys := func(keys string) []*kgo.Record {
		records := numberedRecords("", 0, len(keys))
		for i, r := range records {
			r.Key, r.Value = []byte{keys[i]}, bytes.Repeat(r.Value, 20)
		}
		return records
	}
	w := s.newBatchWriter(topic, partition)
	w.write(withKeys("aa")...)
	w.write(withKeys("abcdefg")...)
	s.newBatchWriter(topic, partition).write(withKeys("cg")...) // The cleaner keeps the header of a producer's last batch.
	txn := s.newBatchWriter(topic, partition, kgo.TransactionalID(fmt.Sprint(topic, partition)))
	txn.begin()
	txn.write(withKeys("ah")...)
	txn.end(kgo.TryCommit)
	txn.begin()
	txn.write(withKeys("bx")...)
	txn.end(kgo.TryAbort)
	s.awaitStable(topic)
	w.write(append(withKeys("cg"), &kgo.Record{Key: []byte("e")})...)
	// A timestamp beyond segment.ms rolls the segment, which the cleaner would otherwise skip.
	w.write(&kgo.Record{Key: []byte("z"), Value: []byte("last"), Timestamp: time.Now().Add(2 * time.Minute)})
}

// storedBatches returns the batches of a partition, on a side that has one broker.
func (s *side) storedBatches(topic string, partition int32) []kmsg.RecordBatch {
	s.t.Helper()
	details, err := s.admin.ListTopics(s.t.Context(), topic)
	require.NoError(s.t, err)
	var batches []kmsg.RecordBatch
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, s.starts(topic)[partition], 32<<20
	for end := s.ends(topic)[partition]; p.FetchOffset < end; {
		req := kmsg.NewPtrFetchRequest()
		req.MinBytes, req.MaxWaitMillis = 1, 1000
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: details[topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := req.RequestWith(s.t.Context(), s.client.SeedBrokers()[0])
		require.NoError(s.t, err)
		require.NoError(s.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
		for data := resp.Topics[0].Partitions[0].RecordBatches; len(data) > 0; {
			size := batchPrefixBytes + binary.BigEndian.Uint32(data[8:])
			var b kmsg.RecordBatch
			require.NoError(s.t, b.ReadFrom(data[:size]))
			batches, data, p.FetchOffset = append(batches, b), data[size:], b.FirstOffset+int64(b.LastOffsetDelta)+1
		}
	}
	return batches
}

// batchPrefixBytes is the size of a batch's base offset and length, which the length does not include.
const batchPrefixBytes = 12

// requireAllShapes checks that Apache Kafka really stores each kind of batch, and logs their numbers.
func (s *side) requireAllShapes(names shapes) {
	s.t.Helper()
	counts := make(map[string]int)
	for _, topic := range names.topics() {
		for p, start := range s.starts(topic) {
			for _, b := range s.storedBatches(topic, int32(p)) {
				codec := b.Attributes & 7
				for kind, matches := range map[string]bool{
					"uncompressed": codec == 0, "gzip": codec == 1, "snappy": codec == 2, "lz4": codec == 3, "zstd": codec == 4,
					"append-time": b.Attributes&0x08 != 0, "marker": b.Attributes&0x20 != 0, "delete-horizon": b.Attributes&0x40 != 0,
					"empty": b.NumRecords == 0, "sparse": b.NumRecords > 0 && b.NumRecords <= b.LastOffsetDelta, "trimmed": b.FirstOffset < start,
				} {
					n := counts[kind]
					if matches {
						n++
					}
					counts[kind] = n
				}
			}
		}
	}
	s.t.Logf("batches at the source: %v", counts)
	for kind, n := range counts {
		require.Positive(s.t, n, "%s batches", kind)
	}
}
