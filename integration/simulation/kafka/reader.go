package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/storage/record"
)

const readUncommitted, readCommitted = 0, 1

// Page is the result of a committed read.
type Page struct {
	Records []history.Record
	// Next is the offset at which the reader continues.
	Next int64
}

// Fetch sends one committed read to a broker, or to the partition's leader if addr is empty. So that a follower
// serves it, the request names the broker's host as the client's rack (KIP-392).
func (c *Client) Fetch(ctx context.Context, addr string, p history.Partition, from int64, maxBytes int32) (_ Page, err error) {
	rack, _, _ := strings.Cut(addr, ":")
	if addr == "" {
		if addr, err = c.resolve(ctx, p); err != nil {
			return Page{}, err
		}
	}
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.Number, from, maxBytes
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.IsolationLevel, req.SessionEpoch, req.Rack = 12, -1, readCommitted, -1, rack
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.Topic, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	raw, err := c.send(ctx, addr, req)
	if err == nil {
		err = kerr.ErrorForCode(raw.(*kmsg.FetchResponse).ErrorCode)
	}
	var got *kmsg.FetchResponseTopicPartition
	if err == nil {
		got = &raw.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		err = kerr.ErrorForCode(got.ErrorCode)
	}
	if err != nil {
		c.dropRoute(p, err)
		return Page{}, err
	}
	page, err := filter(got, from)
	if err != nil {
		return Page{}, fmt.Errorf("%w: fetch %s from offset %d on %s: %w", ErrProtocol, p, from, addr, err)
	}
	return page, nil
}

// dropRoute reports an error code, and makes the client look up the partition's leader again.
func (c *Client) dropRoute(p history.Partition, err error) {
	if _, ok := errors.AsType[*kerr.Error](err); ok {
		c.cfg.OnError(p, err)
	}
	delete(c.routes, p)
}

// filter removes markers and aborted batches with the algorithm of the Java consumer. A producer counts as aborted from
// the first offset of a listed transaction until its next abort marker, so a missing or a surplus entry changes the
// result. Unlike Java, filter does not sort the list, because other clients do not.
func filter(got *kmsg.FetchResponseTopicPartition, from int64) (Page, error) {
	page := Page{Next: from}
	batches, err := record.SplitStored(got.RecordBatches)
	if err != nil {
		return page, err
	}
	listed, aborted := got.AbortedTransactions, make(map[int64]bool)
	for _, b := range batches {
		for ; len(listed) > 0 && listed[0].FirstOffset < b.NextOffset(); listed = listed[1:] {
			aborted[listed[0].ProducerID] = true
		}
		for r, err := range b.All() {
			switch {
			case err != nil:
				return page, err
			case b.Control() && len(r.Key) < 4:
				return page, errors.New("a control record has no type")
			case b.Control():
				if binary.BigEndian.Uint16(r.Key[2:]) == uint16(kmsg.ControlRecordKeyTypeAbort) {
					delete(aborted, b.ProducerID())
				}
			case r.Offset >= from && (!b.Transactional() || !aborted[b.ProducerID()]):
				page.Records = append(page.Records, history.Record{Offset: r.Offset, Value: string(r.Value)})
			}
		}
		page.Next = max(page.Next, b.NextOffset())
	}
	return page, nil
}

// Leader returns the address of a partition's leader.
func (c *Client) Leader(ctx context.Context, p history.Partition) (string, error) {
	return c.resolve(ctx, p)
}

// Ends asks a broker once for the last stable offset of a partition, and then for its high watermark.
func (c *Client) Ends(ctx context.Context, addr string, p history.Partition) (lastStable, highWatermark int64, _ error) {
	var ends []int64
	for _, isolation := range []int8{readCommitted, readUncommitted} {
		raw, err := c.send(ctx, addr, &kmsg.ListOffsetsRequest{
			Version: 6, ReplicaID: -1, IsolationLevel: isolation,
			Topics: []kmsg.ListOffsetsRequestTopic{{Topic: p.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: p.Number, CurrentLeaderEpoch: -1, Timestamp: -1}}}},
		})
		if err == nil {
			got := raw.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
			ends, err = append(ends, got.Offset), kerr.ErrorForCode(got.ErrorCode)
		}
		if err != nil {
			c.dropRoute(p, err)
			return 0, 0, err
		}
	}
	return ends[0], ends[1], nil
}

// StableOffsets returns a group's committed offsets for partitions of a topic, or -1 where there is none. It retries
// while a transaction has pending offsets for one of them (KIP-447).
func (c *Client) StableOffsets(ctx context.Context, group, topic string, partitions []int32) (map[int32]int64, error) {
	resp, err := call(ctx, c, coordinator{groupCoordinator, group}, &kmsg.OffsetFetchRequest{
		Version: 7, Group: group, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: slices.Clone(partitions)}},
	}, func(r *kmsg.OffsetFetchResponse) int16 {
		code := r.ErrorCode
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				code = max(code, p.ErrorCode)
			}
		}
		return code
	})
	if err != nil {
		return nil, err
	}
	offsets := make(map[int32]int64)
	for _, p := range resp.Topics[0].Partitions {
		offsets[p.Partition] = p.Offset
	}
	return offsets, nil
}
