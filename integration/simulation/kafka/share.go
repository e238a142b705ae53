package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/storage/record"
)

// ShareSession is a share session with one broker (KIP-932). It never retries, and must be replaced after an error. It
// sends no heartbeats, because a fetch needs no membership. It is not safe for concurrent use.
type ShareSession struct {
	*Client
	Addr, Group, Member string
	Partitions          []history.Partition
	TopicIDs            map[string][16]byte

	epoch int32
}

// Acknowledgement is the action for one offset.
type Acknowledgement struct {
	Partition history.Partition
	Offset    int64
	Action    history.Action
}

// ShareRequest is a ShareFetch, or a ShareAcknowledge if MaxRecords is 0.
type ShareRequest struct {
	// Acknowledgements must be sorted by offset within each partition. Only a ShareAcknowledge may renew.
	Acknowledgements []Acknowledgement
	MaxRecords       int32
	// Exact selects the acquire mode record_limit.
	Exact bool
	Wait  time.Duration
	// Close ends the session.
	Close bool
}

// ShareResponse is the response to a ShareRequest.
type ShareResponse struct {
	// Deliveries has an entry for each locked offset. Its value is empty if the batches lack the record.
	Deliveries []*history.Delivery
	// Acknowledged has the result of the acknowledgements for each partition in the response.
	Acknowledged map[history.Partition]error
	// FetchErr joins the errors of the partitions that could not be fetched.
	FetchErr error
}

// Send sends the session's next request.
func (s *ShareSession) Send(ctx context.Context, req ShareRequest) (ShareResponse, error) {
	if req.Close {
		s.epoch = -1
	}
	out, send := ShareResponse{Acknowledged: make(map[history.Partition]error)}, s.fetch
	if req.MaxRecords == 0 {
		send = s.acknowledge
	}
	err := send(ctx, req, &out)
	s.epoch++
	return out, err
}

func (s *ShareSession) fetch(ctx context.Context, in ShareRequest, out *ShareResponse) error {
	req := &kmsg.ShareFetchRequest{
		Version: 2, GroupID: &s.Group, MemberID: &s.Member, ShareSessionEpoch: s.epoch, MaxWaitMillis: int32(in.Wait.Milliseconds()),
		MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: in.MaxRecords, BatchSize: in.MaxRecords,
	}
	if in.Exact {
		req.ShareAcquireMode = 1
	}
	for _, p := range s.Partitions {
		part := kmsg.ShareFetchRequestTopicPartition{Partition: p.Number}
		for _, b := range in.batchesOf(p) {
			part.AcknowledgementBatches = append(part.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
		}
		if s.epoch == 0 || len(part.AcknowledgementBatches) > 0 {
			req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{TopicID: s.TopicIDs[p.Topic], Partitions: []kmsg.ShareFetchRequestTopicPartition{part}})
		}
	}
	raw, err := s.send(ctx, s.Addr, req)
	if err != nil {
		return err
	}
	resp := raw.(*kmsg.ShareFetchResponse)
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			p := s.partition(t.TopicID, part.Partition)
			deliveries, err := acquired(p, &part)
			if err != nil {
				return fmt.Errorf("%w: fetch %s from %s: %w", ErrProtocol, p, s.Addr, err)
			}
			out.Deliveries = append(out.Deliveries, deliveries...)
			out.Acknowledged[p] = s.errorOf(p, part.AcknowledgeErrorCode)
			out.FetchErr = errors.Join(out.FetchErr, s.errorOf(p, part.ErrorCode))
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (s *ShareSession) acknowledge(ctx context.Context, in ShareRequest, out *ShareResponse) error {
	req := &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: &s.Group, MemberID: &s.Member, ShareSessionEpoch: s.epoch,
		IsRenewAck: slices.ContainsFunc(in.Acknowledgements, func(a Acknowledgement) bool { return a.Action == history.Renew }),
	}
	for _, p := range s.Partitions {
		if batches := in.batchesOf(p); len(batches) > 0 {
			req.Topics = append(req.Topics, kmsg.ShareAcknowledgeRequestTopic{
				TopicID: s.TopicIDs[p.Topic], Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: p.Number, AcknowledgementBatches: batches}},
			})
		}
	}
	raw, err := s.send(ctx, s.Addr, req)
	if err != nil {
		return err
	}
	resp := raw.(*kmsg.ShareAcknowledgeResponse)
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			p := s.partition(t.TopicID, part.Partition)
			out.Acknowledged[p] = s.errorOf(p, part.ErrorCode)
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

type acknowledgementBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// batchesOf returns one batch for each run of consecutive offsets.
func (r ShareRequest) batchesOf(p history.Partition) (batches []acknowledgementBatch) {
	for _, a := range r.Acknowledgements {
		if a.Partition != p {
			continue
		}
		if len(batches) == 0 || batches[len(batches)-1].LastOffset != a.Offset-1 {
			batches = append(batches, acknowledgementBatch{FirstOffset: a.Offset})
		}
		last := &batches[len(batches)-1]
		last.LastOffset, last.AcknowledgeTypes = a.Offset, append(last.AcknowledgeTypes, int8(a.Action))
	}
	return batches
}

func (s *ShareSession) partition(topicID [16]byte, number int32) history.Partition {
	p := history.Partition{Number: number}
	for name, id := range s.TopicIDs {
		if id == topicID {
			p.Topic = name
		}
	}
	return p
}

func (s *ShareSession) errorOf(p history.Partition, code int16) error {
	err := kerr.ErrorForCode(code)
	if err != nil {
		s.cfg.OnError(p, err)
	}
	return err
}

// acquired returns the locked records. It filters neither markers nor aborted records, because the broker must not lock them.
func acquired(p history.Partition, part *kmsg.ShareFetchResponseTopicPartition) (deliveries []*history.Delivery, _ error) {
	batches, err := record.SplitStored(part.Records)
	if err != nil {
		return nil, err
	}
	values := make(map[int64]string)
	for _, b := range batches {
		for r, err := range b.All() {
			if err != nil {
				return nil, err
			}
			values[r.Offset] = string(r.Value)
		}
	}
	next := int64(0)
	for _, a := range part.AcquiredRecords {
		if a.FirstOffset < next {
			return nil, fmt.Errorf("the locked ranges are not ascending: %v", part.AcquiredRecords)
		}
		for next = a.FirstOffset; next <= a.LastOffset; next++ {
			deliveries = append(deliveries, &history.Delivery{Partition: p, Record: history.Record{Offset: next, Value: values[next]}, Count: int(a.DeliveryCount)})
		}
	}
	return deliveries, nil
}
