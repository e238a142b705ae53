// Package deadletter encodes and parses the dead letters of queues.
//
// A letter starts with the six headers of Apache Kafka (KIP-1191), which say where its original was. An offset is no
// identity, because a recovery or a recreated topic gives it to another record. The headers __dlq.original.* therefore add
// a hash of the original, and what the letter's own key, value and timestamp cannot hold. The original's headers follow.
package deadletter

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// These messages are those of Apache Kafka, because applications match them.
const (
	MessageRejected  = "Offset rejected by client."
	MessageExhausted = "Offset delivery count exceeded the threshold."
)

// HeaderQueue names the queue that has written a letter.
const HeaderQueue = "__dlq.errors.group"

const (
	reservedPrefix = "__dlq."

	headerTopic      = "__dlq.errors.topic"
	headerPartition  = "__dlq.errors.partition"
	headerOffset     = "__dlq.errors.offset"
	headerDeliveries = "__dlq.errors.delivery.count"
	headerMessage    = "__dlq.errors.message"

	headerState      = "__dlq.original.state"
	headerID         = "__dlq.original.id"
	headerTopicID    = "__dlq.original.topic.id"
	headerTimestamp  = "__dlq.original.timestamp"
	headerPartitions = "__dlq.original.partition.count"
	// A letter has these two only in a compacted topic, which needs a unique key and a value that is not null.
	headerKey       = "__dlq.original.key"
	headerNullValue = "__dlq.original.value.null"
	// escapePrefix precedes the keys of the original's headers that start with reservedPrefix.
	escapePrefix = "__dlq.original.header."

	stateCopied  = "copied"
	stateOmitted = "omitted"
	stateGone    = "gone"
)

// Origin says where the original of a letter was.
type Origin struct {
	Queue, Topic string
	Partition    int32
	Offset       int64
}

// Failure describes a record that has failed permanently.
type Failure struct {
	Origin
	// TopicID is the UUID of the original's topic, or zero if the letter is not to have it.
	TopicID [16]byte
	// Partitions is how many partitions the original's topic has.
	Partitions, Deliveries int
	Message                string
	// Original is nil if it has been deleted or cannot be decoded.
	Original *streamhousev1.ConsumedRecord
}

// Format says what a letter holds.
type Format struct {
	// Copy adds the original's key, value, headers and timestamp.
	Copy bool
	// Compacted gives each letter a key of its own, or letters would replace each other.
	Compacted bool
}

// ID returns the identity of a record, which is a hash of its timestamp, key, value and headers. Stored letters depend on
// it, so it must never change.
func ID(r *streamhousev1.ConsumedRecord) string {
	h := sha256.New()
	var number [8]byte
	writeNumber := func(n int64) { h.Write(binary.BigEndian.AppendUint64(number[:0], uint64(n))) }
	writeBytes := func(b []byte) {
		if b == nil {
			writeNumber(-1)
			return
		}
		writeNumber(int64(len(b)))
		h.Write(b)
	}
	writeNumber(r.GetTimestampMs())
	writeBytes(r.GetKey())
	writeBytes(r.GetValue())
	for _, header := range r.GetHeaders() {
		writeBytes(append([]byte{}, header.GetKey()...))
		writeBytes(header.GetValue())
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// Encode returns a letter without an offset and a timestamp. It aliases the original.
func Encode(f *Failure, format Format) *streamhousev1.ConsumedRecord {
	out := &streamhousev1.ConsumedRecord{}
	addBytes := func(key string, value []byte) {
		out.Headers = append(out.Headers, &streamhousev1.Header{Key: key, Value: value})
	}
	add := func(key string, value any) { addBytes(key, fmt.Append([]byte{}, value)) }
	add(headerTopic, f.Topic)
	add(headerPartition, f.Partition)
	add(headerOffset, f.Offset)
	add(HeaderQueue, f.Queue)
	add(headerDeliveries, f.Deliveries)
	add(headerMessage, f.Message)
	if format.Compacted {
		out.Key, out.Value = f.key(), []byte{}
	}
	if f.Original == nil {
		add(headerState, stateGone)
		return out
	}
	id := ID(f.Original)
	if add(headerID, id); format.Compacted {
		out.Key = append(append(out.Key, '/'), id...)
	}
	if f.TopicID != [16]byte{} {
		add(headerTopicID, hex.EncodeToString(f.TopicID[:]))
	}
	if !format.Copy {
		add(headerState, stateOmitted)
		return out
	}
	add(headerState, stateCopied)
	add(headerTimestamp, f.Original.GetTimestampMs())
	add(headerPartitions, f.Partitions)
	if format.Compacted {
		addBytes(headerKey, f.Original.GetKey())
	} else {
		out.Key = f.Original.GetKey()
	}
	if format.Compacted && f.Original.Value == nil {
		add(headerNullValue, true)
	} else {
		out.Value = f.Original.GetValue()
	}
	for _, h := range f.Original.GetHeaders() {
		if strings.HasPrefix(h.GetKey(), reservedPrefix) {
			addBytes(escapePrefix+h.GetKey(), h.GetValue())
		} else {
			addBytes(h.GetKey(), h.GetValue())
		}
	}
	return out
}

func (o Origin) key() []byte {
	return fmt.Appendf(nil, "%s/%d/%d/%s", o.Topic, o.Partition, o.Offset, o.Queue)
}

// Letter is what a dead letter says about its original. Anyone who may write to the dead-letter topic can forge it.
type Letter struct {
	Origin
	// TopicID is the UUID of the original's topic in the cluster that has written the letter, or zero if that is unknown.
	TopicID [16]byte
	// WrittenMs is the letter's own timestamp.
	WrittenMs int64
	// ID is empty if the original was already gone, or if the letter is Legacy.
	ID string
	// Legacy is set if the letter has only Kafka's headers. Apache Kafka and earlier releases write such letters.
	Legacy bool
	// Copy is the original without its offset, or nil. That of a Legacy letter has no headers, and the letter's timestamp.
	Copy *streamhousev1.ConsumedRecord
	// Partitions is how many partitions the original's topic had, or 0 if that is unknown.
	Partitions int

	// value is that of a Legacy letter whose key was replaced.
	value []byte
}

// Parse returns false if a record is not a dead letter. The result aliases the record. If a header repeats, the last one
// counts.
func Parse(r *streamhousev1.ConsumedRecord) (l Letter, ok bool) {
	own, original := splitHeaders(r.GetHeaders())
	partition, partitionErr := strconv.ParseUint(string(own[headerPartition]), 10, 31)
	offset, offsetErr := strconv.ParseUint(string(own[headerOffset]), 10, 62)
	l.Origin = Origin{Queue: string(own[HeaderQueue]), Topic: string(own[headerTopic]), Partition: int32(partition), Offset: int64(offset)}
	if partitionErr != nil || offsetErr != nil || l.Queue == "" || l.Topic == "" {
		return Letter{}, false
	}
	l.WrittenMs, l.ID, l.Legacy = r.GetTimestampMs(), string(own[headerID]), own[headerState] == nil
	if id, err := hex.DecodeString(string(own[headerTopicID])); err == nil && len(id) == len(l.TopicID) {
		l.TopicID = [16]byte(id)
	}
	job := &streamhousev1.ConsumedRecord{TimestampMs: r.GetTimestampMs(), Key: r.GetKey(), Value: r.GetValue()}
	switch {
	case l.Legacy && bytes.Equal(r.GetKey(), l.key()):
		l.value = r.GetValue()
	case l.Legacy && (r.Key != nil || r.Value != nil):
		l.Copy = job
	case string(own[headerState]) == stateCopied:
		l.Copy, job.Headers = job, original
		l.Partitions, _ = strconv.Atoi(string(own[headerPartitions]))
		if ms, err := strconv.ParseInt(string(own[headerTimestamp]), 10, 64); err == nil {
			job.TimestampMs = ms
		}
		if key, replaced := own[headerKey]; replaced {
			job.Key = key
		}
		if own[headerNullValue] != nil {
			job.Value = nil
		}
	}
	return l, true
}

func splitHeaders(all []*streamhousev1.Header) (own map[string][]byte, original []*streamhousev1.Header) {
	own = make(map[string][]byte)
	for _, h := range all {
		switch key, escaped := strings.CutPrefix(h.GetKey(), escapePrefix); {
		case escaped:
			original = append(original, &streamhousev1.Header{Key: key, Value: h.GetValue()})
		case strings.HasPrefix(key, reservedPrefix):
			own[key] = h.GetValue()
		default:
			original = append(original, h)
		}
	}
	return own, original
}

// Matches reports whether nothing in the letter contradicts that r is its original. For a Legacy letter, that is no proof.
func (l *Letter) Matches(r *streamhousev1.ConsumedRecord) bool {
	switch {
	case !l.Legacy:
		return l.ID == ID(r)
	case l.Copy != nil:
		return bytes.Equal(l.Copy.GetKey(), r.GetKey()) && bytes.Equal(l.Copy.GetValue(), r.GetValue())
	default:
		return len(l.value) == 0 || bytes.Equal(l.value, r.GetValue())
	}
}

// Job identifies the job of a letter. The duplicates of a letter have the same Job.
type Job [16]byte

// Job returns the identity of the letter's job.
func (l *Letter) Job() (j Job) {
	content := l.ID
	if l.Legacy {
		content = ID(&streamhousev1.ConsumedRecord{Key: l.Copy.GetKey(), Value: l.Copy.GetValue(), Headers: []*streamhousev1.Header{{Value: l.value}}})
	}
	sum := sha256.Sum256(fmt.Appendf(l.key(), "/%s/%t", content, l.Copy != nil))
	return Job(sum[:len(j)])
}
