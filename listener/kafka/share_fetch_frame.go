package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/inflight"
)

// shareFetchResponse is a ShareFetch response whose records are written without copying, like those of a fetchResponse.
type shareFetchResponse struct {
	*kmsg.ShareFetchResponse

	// records replaces the Records fields of the embedded response.
	records map[sharePartitionKey]fetchedRecords
	memory  *inflight.Response // reserved for the records
}

// frame encodes the response and returns it as a sequence of spans.
func (r *shareFetchResponse) frame(correlationID int32) []span {
	f := frameBuilder{version: flexibleFetchVersion, buf: make([]byte, 8, initialFrameBytes)}
	binary.BigEndian.PutUint32(f.buf[4:], uint32(correlationID))
	f.tags() // the header's tagged fields
	f.int32(r.ThrottleMillis)
	f.int16(r.ErrorCode)
	f.nullableString(r.ErrorMessage)
	f.int32(r.AcquisitionLockTimeoutMillis)
	f.length(len(r.Topics))
	for i := range r.Topics {
		t := &r.Topics[i]
		f.buf = append(f.buf, t.TopicID[:]...)
		f.length(len(t.Partitions))
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f.sharePartition(p, r.records[sharePartitionKey{t.TopicID, p.Partition}])
		}
		f.tags()
	}
	f.length(len(r.NodeEndpoints))
	for _, e := range r.NodeEndpoints {
		f.nodeEndpoint(kmsg.FetchResponseBroker(e))
	}
	f.tags()
	return f.end()
}

func (f *frameBuilder) sharePartition(p *kmsg.ShareFetchResponseTopicPartition, records fetchedRecords) {
	f.int32(p.Partition)
	f.int16(p.ErrorCode)
	f.nullableString(p.ErrorMessage)
	f.int16(p.AcknowledgeErrorCode)
	f.nullableString(p.AcknowledgeErrorMessage)
	f.int32(p.CurrentLeader.LeaderID)
	f.int32(p.CurrentLeader.LeaderEpoch)
	f.tags()
	f.records(records)
	f.length(len(p.AcquiredRecords))
	for _, a := range p.AcquiredRecords {
		f.int64(a.FirstOffset)
		f.int64(a.LastOffset)
		f.int16(a.DeliveryCount)
		f.tags()
	}
	f.tags()
}
