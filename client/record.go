package client

import (
	"strconv"
	"time"

	"github.com/streamhouse/streamhouse/storage/record"
)

// Header is a key-value pair attached to a record. Keys may repeat, and a nil value is null.
type Header = record.Header

// Record is a record to produce, or one that was consumed. A nil key or value is null, which is distinct from empty.
type Record struct {
	// Topic is the name of the record's topic. It must match [a-zA-Z0-9._-]{1,249}.
	Topic string
	// Partition is the partition that the record was written to or read from. The producer uses it as input only with
	// the Manual partitioner.
	Partition int32
	// Offset is the record's offset in the partition, set when the record is acknowledged or consumed. It is -1 for an
	// acknowledged record if an earlier attempt stored the record and the node no longer remembers the offset.
	Offset int64
	// Timestamp is stored with millisecond precision. If it is the zero time, Produce sets it to the current time.
	Timestamp time.Time
	// Key is the optional record key. The default partitioner uses it to choose the partition.
	Key []byte
	// Value is the content of the record. A record with a key and a nil value is a tombstone, which deletes its key from a
	// compacted topic.
	Value []byte
	// Headers holds optional key-value pairs, whose order is preserved.
	Headers []Header

	// ownershipID identifies the partition assignment under which the record was read.
	ownershipID uint64
}

// TopicPartition identifies a partition.
type TopicPartition struct {
	// Topic is the topic's name.
	Topic string
	// Partition is the partition number, starting at 0.
	Partition int32
}

// String returns the topic and the partition number, such as "events/3".
func (tp TopicPartition) String() string { return tp.Topic + "/" + strconv.Itoa(int(tp.Partition)) }

// Compression is the codec that a producer uses for batches.
type Compression string

// Compression codecs.
const (
	// CompressionNone disables compression. It is the default.
	CompressionNone Compression = "none"
	// CompressionSnappy uses the least CPU.
	CompressionSnappy Compression = "snappy"
	// CompressionLZ4 compresses about as well as snappy.
	CompressionLZ4 Compression = "lz4"
	// CompressionZstd has the best compression ratio.
	CompressionZstd Compression = "zstd"
)

var compressions = map[Compression]record.Compression{
	"": record.None, CompressionNone: record.None, CompressionSnappy: record.Snappy, CompressionLZ4: record.LZ4, CompressionZstd: record.Zstd,
}

// Acks selects when the cluster acknowledges a record.
type Acks string

// Acknowledgement levels.
const (
	// AcksQuorum acknowledges a record once it is on disk on a majority of the shard's replicas, typically within
	// milliseconds. It is the default.
	AcksQuorum Acks = "quorum"
	// AcksDurable acknowledges a record once it is also in the object store.
	AcksDurable Acks = "durable"
)

// payloadBytes returns the total size of the record's key, value and headers.
func (r *Record) payloadBytes() int {
	n := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		n += len(r.Headers[i].Key) + len(r.Headers[i].Value)
	}
	return n
}
