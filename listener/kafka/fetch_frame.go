package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/shard/share"
)

// fetchResponse is a Fetch response whose records are written without copying. It has its own encoder, because kmsg
// would copy the records into the frame.
type fetchResponse struct {
	*kmsg.FetchResponse

	// records holds the complete records of each partition. RecordBatches in the embedded response holds only the first
	// buffer of those records.
	records map[partitionKey]fetchedRecords
	memory  *inflight.Response // reserved for the records
}

// fetchedRecords holds whole record batches of one partition. The buffers in parts may be shared with other readers.
type fetchedRecords struct {
	source fetch.ReadSource
	parts  [][]byte
	// acquired is set in a share fetch, whose batches are trimmed to these ranges.
	acquired []share.Range
}

// setRecords attaches records to a partition of the response.
func (r *fetchResponse) setRecords(t *kmsg.FetchResponseTopic, p *kmsg.FetchResponseTopicPartition, records fetchedRecords) {
	p.RecordBatches = records.parts[0]
	r.records[partitionKey{t.Topic, t.TopicID, p.Partition}] = records
}

// frame encodes the response and returns it as a sequence of spans.
func (r *fetchResponse) frame(correlationID int32) []span {
	f := frameBuilder{version: r.Version, buf: make([]byte, 8, initialFrameBytes)}
	binary.BigEndian.PutUint32(f.buf[4:], uint32(correlationID))
	f.tags() // the header's tagged fields
	f.int32(r.ThrottleMillis)
	if r.Version >= 7 {
		f.int16(r.ErrorCode)
		f.int32(r.SessionID)
	}
	f.length(len(r.Topics))
	for i := range r.Topics {
		t := &r.Topics[i]
		if r.Version >= 13 {
			f.buf = append(f.buf, t.TopicID[:]...)
		} else {
			f.string(t.Topic)
		}
		f.length(len(t.Partitions))
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f.partition(p, r.records[partitionKey{t.Topic, t.TopicID, p.Partition}])
		}
		f.tags()
	}
	f.nodeEndpoints(r.Brokers)
	return f.end()
}

// initialFrameBytes is the approximate size of a frame without records.
const initialFrameBytes = 1 << 10

// frameBuilder encodes a fetch response. Starting with v12, lengths are varints and structures end with tagged fields.
type frameBuilder struct {
	version   int16
	buf       []byte
	spanStart int // index of the first byte of buf that is not in a span yet
	spans     []span
}

const flexibleFetchVersion = 12

func (f *frameBuilder) flexible() bool { return f.version >= flexibleFetchVersion }

func (f *frameBuilder) int16(v int16) { f.buf = binary.BigEndian.AppendUint16(f.buf, uint16(v)) }
func (f *frameBuilder) int32(v int32) { f.buf = binary.BigEndian.AppendUint32(f.buf, uint32(v)) }
func (f *frameBuilder) int64(v int64) { f.buf = binary.BigEndian.AppendUint64(f.buf, uint64(v)) }

// length appends the length of an array or a byte string.
func (f *frameBuilder) length(n int) {
	if f.flexible() {
		f.buf = binary.AppendUvarint(f.buf, uint64(n)+1)
	} else {
		f.int32(int32(n)) //nolint:gosec // the frame size is limited
	}
}

func (f *frameBuilder) string(s string) {
	if f.flexible() {
		f.length(len(s))
	} else {
		f.int16(int16(len(s))) //nolint:gosec // the length of names is limited
	}
	f.buf = append(f.buf, s...)
}

// nullableString supports only the flexible versions.
func (f *frameBuilder) nullableString(s *string) {
	if s == nil {
		f.length(-1)
	} else {
		f.string(*s)
	}
}

// tags appends an empty set of tagged fields.
func (f *frameBuilder) tags() {
	if f.flexible() {
		f.buf = append(f.buf, 0)
	}
}

func (f *frameBuilder) partition(p *kmsg.FetchResponseTopicPartition, records fetchedRecords) {
	f.int32(p.Partition)
	f.int16(p.ErrorCode)
	f.int64(p.HighWatermark)
	f.int64(p.LastStableOffset)
	if f.version >= 5 {
		f.int64(p.LogStartOffset)
	}
	if p.AbortedTransactions == nil {
		f.length(-1)
	} else {
		f.length(len(p.AbortedTransactions))
	}
	for _, a := range p.AbortedTransactions {
		f.int64(a.ProducerID)
		f.int64(a.FirstOffset)
		f.tags()
	}
	if f.version >= 11 {
		f.int32(p.PreferredReadReplica)
	}
	f.records(records)
	if f.flexible() {
		f.partitionTags(p)
	}
}

func (f *frameBuilder) records(records fetchedRecords) {
	bytes := sizeOf(records.parts)
	f.length(bytes)
	if bytes > 0 {
		f.endFields()
		f.spans = append(f.spans, span{size: bytes, parts: records.parts, source: new(records.source), acquired: records.acquired})
	}
}

// partitionTags appends the tagged fields of a partition. Each field consists of its tag, its size, its values and an
// empty set of nested tagged fields.
func (f *frameBuilder) partitionTags(p *kmsg.FetchResponseTopicPartition) {
	countIndex := len(f.buf)
	f.buf = append(f.buf, 0)
	if e := p.DivergingEpoch; e.Epoch >= 0 {
		f.buf[countIndex]++
		f.buf = append(f.buf, 0, 13)
		f.int32(e.Epoch)
		f.int64(e.EndOffset)
		f.tags()
	}
	if l := p.CurrentLeader; l.LeaderID >= 0 {
		f.buf[countIndex]++
		f.buf = append(f.buf, 1, 9)
		f.int32(l.LeaderID)
		f.int32(l.LeaderEpoch)
		f.tags()
	}
}

// endFields adds the bytes encoded since the previous span as a new span.
func (f *frameBuilder) endFields() {
	f.spans = append(f.spans, span{size: len(f.buf) - f.spanStart, parts: [][]byte{f.buf[f.spanStart:]}})
	f.spanStart = len(f.buf)
}

// nodeEndpoints appends the response's tagged fields. From v16, they include NodeEndpoints (KIP-951), which lists the
// addresses of the given brokers.
func (f *frameBuilder) nodeEndpoints(brokers []kmsg.FetchResponseBroker) {
	if len(brokers) == 0 || f.version < 16 {
		f.tags()
		return
	}
	field := frameBuilder{version: f.version}
	field.length(len(brokers))
	for _, b := range brokers {
		field.nodeEndpoint(b)
	}
	f.buf = append(f.buf, 1, 0) // one tagged field, with tag 0
	f.buf = binary.AppendUvarint(f.buf, uint64(len(field.buf)))
	f.buf = append(f.buf, field.buf...)
}

func (f *frameBuilder) nodeEndpoint(b kmsg.FetchResponseBroker) {
	f.int32(b.NodeID)
	f.string(b.Host)
	f.int32(b.Port)
	f.nullableString(b.Rack)
	f.tags()
}

// end returns the frame, with its length filled in.
func (f *frameBuilder) end() []span {
	f.endFields()
	bytes := -4
	for i := range f.spans {
		bytes += f.spans[i].size
	}
	binary.BigEndian.PutUint32(f.spans[0].parts[0], uint32(bytes)) //nolint:gosec // the frame size is limited
	return f.spans
}
