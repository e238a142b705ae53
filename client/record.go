package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/storage/record"
)

// Header is a name and a value that travel with a record. Names may repeat; a nil value is null.
type Header = record.Header

// Record is one record. A nil key or value is null, which is not the same as empty.
type Record struct {
	// Topic to write to, or read from: [a-zA-Z0-9._-]{1,249}.
	Topic string
	// Partition that it was written to or read from. A producer looks at it only with the Manual partitioner.
	Partition int32
	// Offset in the partition, once it is known; -1 if a node has stored the record long ago and forgotten where.
	Offset int64
	// Timestamp in milliseconds. The zero time is the time at which a producer takes the record.
	Timestamp time.Time
	// Key chooses the partition, with the default Partitioner; nil for none.
	Key []byte
	// Value is the content of the record; nil is null.
	Value []byte
	// Headers travel with the record, in order.
	Headers []Header

	// ownership numbers the times for which a consumer owned the partition.
	ownership uint64
}

// TopicPartition names a partition.
type TopicPartition struct {
	// Topic is the topic's name.
	Topic string
	// Partition is its number, from 0.
	Partition int32
}

// String returns topic and number, such as "events/3".
func (tp TopicPartition) String() string { return tp.Topic + "/" + strconv.Itoa(int(tp.Partition)) }

// Compression is how a producer compresses batches.
type Compression string

// Compressions.
const (
	// CompressionNone leaves batches as they are; it is the default.
	CompressionNone Compression = "none"
	// CompressionSnappy costs least CPU.
	CompressionSnappy Compression = "snappy"
	// CompressionLZ4 compresses about as well as snappy.
	CompressionLZ4 Compression = "lz4"
	// CompressionZstd compresses best.
	CompressionZstd Compression = "zstd"
)

var compressions = map[Compression]record.Compression{
	"": record.None, CompressionNone: record.None, CompressionSnappy: record.Snappy, CompressionLZ4: record.LZ4, CompressionZstd: record.Zstd,
}

// Acks is when a record is acknowledged.
type Acks string

// Acks.
const (
	// AcksQuorum: on disk on a majority of the shard's replicas, in milliseconds. It is the default.
	AcksQuorum Acks = "quorum"
	// AcksDurable: in the object store, too, within about half a second.
	AcksDurable Acks = "durable"
)

// payloadBytes counts the bytes of a record's key, value and headers.
func (r *Record) payloadBytes() int {
	n := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		n += len(r.Headers[i].Key) + len(r.Headers[i].Value)
	}
	return n
}

// Partitioner chooses the partition of a record, from 0 to partitions-1. Unassigned leaves it to the producer, which
// fills one batch after the other, each in another partition, one with few batches to write. It is called by concurrent
// calls of Produce.
type Partitioner func(r *Record, partitions int32) int32

// Unassigned is the answer of a Partitioner that leaves the choice to the producer.
const Unassigned = int32(-1)

// ByKey puts records of one key into one partition, chosen by murmur2 as in Kafka's clients, and leaves records without
// a key to the producer. It is the default.
func ByKey(r *Record, partitions int32) int32 {
	if r.Key == nil {
		return Unassigned
	}
	return record.PartitionForKey(r.Key, partitions)
}

// Manual takes Record.Partition.
func Manual(r *Record, _ int32) int32 { return r.Partition }

func badPartition(tp TopicPartition, partitions int) error {
	return &PartitionError{tp, fmt.Errorf("%w: the topic has partitions 0 to %d", ErrPartitionNotFound, partitions-1)}
}

// maxInFlight is how many batches of a producer in a partition nodes remember, as in Kafka.
const maxInFlight = 5

// waiting is a record whose result is not known.
type waiting struct {
	record  *Record
	promise Promise
}

// buffers are used again, by one batch after the other.
type buffers struct {
	builder *record.Builder
	waiting []waiting
}

// maxPooledBytes is the largest batch whose buffers are kept for later use.
const maxPooledBytes = 1 << 20

// recycle gives buffers back. Nobody may use them any more.
func (p *Producer) recycle(buf *buffers) {
	if buf.builder.SizeBytes() > maxPooledBytes {
		return
	}
	buf.builder.Reset(record.BuilderConfig{ProducerID: -1})
	clear(buf.waiting)
	buf.waiting = buf.waiting[:0]
	p.pool.Put(buf)
}

// batch is a group of records that are written at once. The producer's mutex guards it until it is sent; then the sender owns it.
type batch struct {
	*buffers

	id      uint64
	queue   *queue
	records int
	bytes   int           // of the producer's buffer
	payload int           // bytes of keys, values and headers
	since   time.Time     // when its first record came
	done    chan struct{} // closed once its promises were called
	trace   batchTrace

	// sequence is of its first record. It is given when the batch is sent first; numbered is set then.
	sequence int32
	numbered bool
	// unclear is set once an attempt ended without a clear answer: the batch may have been written.
	unclear bool
	tries   int
	// last is the error of the last attempt.
	last error
}

func (p *Producer) newBatchLocked(ctx context.Context, q *queue, since time.Time) *batch {
	p.lastID++
	b := &batch{id: p.lastID, queue: q, buffers: p.pool.Get().(*buffers), since: since, done: make(chan struct{})}
	p.unfinished[b] = struct{}{}
	p.traceLocked(ctx, b)
	return b
}

// add appends a record that takes size bytes of the producer's buffer.
func (b *batch) add(w waiting, r record.Record, size int) {
	b.builder.Append(r)
	b.waiting = append(b.waiting, w)
	b.records++
	b.bytes += size
	b.payload += size - recordOverhead
}

// The batches of a user at its quota would all be full, and the writes of others in the shard would wait behind each. So they are split into
// pieces that take pieceTime of the quota.
const (
	pieceTime     = 5 * time.Millisecond
	minPieceBytes = 16 << 10
)

// pieceBytes returns the size of pieces after a batch took quotaTime, or 0 if batches stay whole. Durable ones do: each waits for an upload.
func (p *Producer) pieceBytes(b *batch, quotaTime time.Duration) int {
	if quotaTime <= 0 || p.cfg.Acks == AcksDurable {
		return 0
	}
	return int(min(max(int64(b.bytes)*int64(pieceTime)/int64(quotaTime), minPieceBytes), maxBatchBytes))
}

// splitLocked splits the next batch of a queue, unless it was sent before: nodes know a duplicate only as a whole. The batch itself
// becomes the last piece, since Flush may wait for it.
func (p *Producer) splitLocked(q *queue, pieceBytes int) {
	b := q.sealed[q.sent]
	if pieceBytes == 0 || b.bytes < 2*pieceBytes || b.records == 1 || b.numbered || b.tries > 0 {
		return
	}
	records, err := b.decode()
	if err != nil {
		return // request logs it
	}
	whole, left := b.buffers, b.bytes
	b.buffers, b.records, b.bytes, b.payload = p.pool.Get().(*buffers), 0, 0, 0
	var pieces []*batch
	var piece *batch
	for i, r := range records {
		size := (&Record{Key: r.Key, Value: r.Value, Headers: r.Headers}).payloadBytes() + recordOverhead
		if piece == nil || piece.bytes+size > pieceBytes {
			if piece = b; left > max(pieceBytes, size) {
				piece = p.newBatchLocked(trace.ContextWithSpan(p.ctx, b.trace.span), q, b.since)
				pieces = append(pieces, piece)
			}
		}
		piece.add(whole.waiting[i], r, size)
		left -= size
	}
	p.recycle(whole)
	for _, later := range append(slices.Clip(q.sealed[q.sent:]), q.open) { // promises are called in the order of the ids
		if later != nil {
			p.lastID++
			later.id = p.lastID
		}
	}
	q.sealed = slices.Insert(q.sealed, q.sent, pieces...)
}

// decode returns the records of a batch, which alias its builder. The program may have overwritten its own keys and values by now.
func (b *batch) decode() ([]record.Record, error) {
	built, err := b.builder.Build()
	if err != nil {
		return nil, err
	}
	records := make([]record.Record, 0, b.records)
	for r, err := range built.All() {
		if err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	return records, nil
}

// queue holds the records for one partition, in order. The producer's mutex guards it.
type queue struct {
	topic     string
	partition int32
	sender    *sender
	active    bool // the sender has it in its list

	open   *batch // takes records
	sealed []*batch
	// sent are how many of sealed, from the first, were sent in this round; inFlight of them are not answered.
	sent, inFlight int
	// failed is the first error of an attempt. Nothing more is sent before all batches in flight have been answered; then their
	// outcome is decided.
	failed error
	// head is the batch that failed first.
	head *batch
	// notBefore ends the pause after a failure.
	notBefore time.Time
	// done are results whose promises wait for those of batches before them.
	done []result

	// Sequences of this partition are under an id and epoch of their own, so that a failure here leaves the others be.
	producerID int64 // below 0 for none yet
	epoch      int32
	next       int32 // sequence
	bump       bool  // a new epoch is needed before anything is sent
	// asking is set while an id or an epoch is asked for, askErr is why that failed last, asked how often in a row.
	asking bool
	askErr error
	asked  int
}

// sealLocked ends the open batch; nothing is added to it any more.
func (p *Producer) sealLocked(q *queue) {
	if q.open == nil {
		return
	}
	q.sealed = append(q.sealed, q.open)
	q.open = nil
}

// gatherFor is how long a small batch waits behind larger ones at most.
const gatherFor = 5 * time.Millisecond

// bytesAhead returns the size of the batches before the open one, as far as they can be in flight.
func (q *queue) bytesAhead() (n int) {
	for _, b := range q.sealed[:min(len(q.sealed), maxInFlight)] {
		n += b.bytes
	}
	return n
}

// due returns when the open batch is to be sent. While it is smaller than those in flight it gathers more records, also without a linger:
// each batch costs three nodes an fsync, however small it is.
func (q *queue) due(linger time.Duration) time.Time {
	if q.open.bytes < q.bytesAhead() {
		linger = max(linger, gatherFor)
	}
	return q.open.since.Add(linger)
}

// number gives a batch its place in the partition's sequence. Sequences wrap to 0 behind the largest int32.
func (q *queue) number(b *batch) {
	if b.numbered {
		return
	}
	b.numbered, b.sequence = true, q.next
	q.next = int32((int64(q.next) + int64(len(b.waiting))) & 0x7fffffff)
}

// startEpoch begins a new sequence; batches that were numbered under the old one get new numbers.
func (q *queue) startEpoch(id int64, epoch int32) {
	q.producerID, q.epoch, q.next, q.bump = id, epoch, 0, false
	for _, b := range q.sealed {
		b.numbered = false
	}
}

// remove takes a batch out of the queue.
func (q *queue) remove(b *batch) {
	i := slices.Index(q.sealed, b)
	q.sealed = slices.Delete(q.sealed, i, i+1)
	if i < q.sent {
		q.sent--
	}
}

// settled takes the results of batches that were removed, and returns those whose promises can be called now, in order.
func (q *queue) settled(results ...result) []result {
	q.done = append(q.done, results...)
	slices.SortFunc(q.done, func(a, b result) int { return cmp.Compare(a.batch.id, b.batch.id) })
	n := len(q.done)
	if len(q.sealed) > 0 {
		n, _ = slices.BinarySearchFunc(q.done, q.sealed[0].id, func(r result, id uint64) int { return cmp.Compare(r.batch.id, id) })
	}
	told := slices.Clone(q.done[:n])
	q.done = slices.Delete(q.done, 0, n)
	return told
}

// batches returns how many batches have no outcome yet.
func (q *queue) batches() int {
	n := len(q.sealed)
	if q.open != nil {
		n++
	}
	return n
}

// empty reports whether there is nothing to write.
func (q *queue) empty() bool { return q.batches() == 0 }

// oldest returns the batch that is to be written next, nil if there is none.
func (q *queue) oldest() *batch {
	if len(q.sealed) > 0 {
		return q.sealed[0]
	}
	return q.open
}
