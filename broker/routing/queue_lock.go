package routing

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// These estimate the encoded size of a delivery and of a header, apart from their keys and values.
const (
	deliveryOverheadBytes = 64
	headerOverheadBytes   = 10
)

// LockRecords locks records of a queue for a native worker. It fails only if it has locked none.
func (t Target) LockRecords(ctx context.Context, req *nodev1.LockRecordsRequest) ([]*nodev1.LockedRecords, error) {
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.LockRecords, (*service).LockRecords)
	return res.GetLocks(), err
}

// LockRecords implements nodev1.NodeServiceServer.
func (s *service) LockRecords(ctx context.Context, req *nodev1.LockRecordsRequest) (*nodev1.LockRecordsResponse, error) {
	leader, keys, err := s.sharePartitions(req.GetFrom())
	if err != nil {
		return nil, err
	}
	claims := make([]*Claim, len(keys))
	for i, key := range keys {
		claims[i] = &Claim{Leader: leader, Key: key}
	}
	BeginClaims(ctx, claims, share.AcquireRequest{
		Holder: req.GetWorker(), MaxRecords: int(req.GetMaxRecords()), MaxBytes: int(req.GetMaxBytes()), Generation: req.GetFrom().GetGeneration(),
		SkipIsolated: req.GetFrom().GetSkipIsolated(), SkipSuspect: req.GetFrom().GetSkipSuspect(),
	}, time.Duration(req.GetReadTimeoutMs())*time.Millisecond)
	AwaitClaims(ctx, claims)
	d := lockDecoder{maxBytes: int(req.GetMaxBytes())}
	for _, c := range claims {
		if c.Records > 0 {
			c.Err = d.add(ctx, c)
		}
		err = cmp.Or(err, c.Err)
	}
	if ctx.Err() != nil {
		for _, c := range claims {
			c.Refund()
		}
		return nil, ctx.Err()
	}
	if len(d.locks) == 0 && err != nil {
		return nil, err
	}
	return &nodev1.LockRecordsResponse{Locks: d.locks}, nil
}

// sharePartitions returns those of the partitions that this node leads. It fails if there is none.
func (s *service) sharePartitions(from *nodev1.SharePartitions) (*share.Leader, []share.Key, error) {
	local, err := s.local(from.GetShard())
	if err != nil {
		return nil, nil, err
	}
	if err := s.checkPartitionIDs(from.GetPartitionIds()); err != nil {
		return nil, nil, err
	}
	keys := make([]share.Key, 0, len(from.GetPartitionIds()))
	for _, id := range from.GetPartitionIds() {
		if _, err = local.LeaderBounds(id); err == nil {
			keys = append(keys, share.Key{Group: from.GetQueue(), PartitionID: id})
		}
	}
	if len(keys) == 0 {
		return nil, nil, cmp.Or[error](err, reason.Invalid("partition_ids", "must not be empty"))
	}
	return local.Queues(), keys, nil
}

// lockDecoder extracts the locked records of one response from their batches.
type lockDecoder struct {
	locks           []*nodev1.LockedRecords
	bytes, maxBytes int
	full            bool
}

// add decodes the records of a claim. The leader has planned by the size of possibly compressed batches, so add refunds the
// records that do not fit. It releases those that it cannot decode, which makes them dead letters in the end.
func (d *lockDecoder) add(ctx context.Context, c *Claim) (err error) {
	out := &nodev1.LockedRecords{
		Lock: &nodev1.RecordLock{PartitionId: c.Key.PartitionID, Generation: c.Generation, Id: c.LockID}, LockDurationMs: c.LockDuration.Milliseconds(),
	}
	left := lockedOffsets{ranges: c.Ranges}
	var undecodable []share.Settlement
	for _, b := range c.Batches {
		if !d.full {
			err = cmp.Or(err, d.addBatch(out, b, &left))
		}
		for ; !d.full && !left.done() && left.offset() < b.NextOffset(); left.advance() {
			undecodable = append(undecodable, share.Settlement{Generation: c.Generation, LockID: c.LockID, Offset: left.offset(), Action: share.Release})
		}
	}
	for _, r := range out.GetRecords() {
		out.Risks = append(out.Risks, nodev1.DeliveryRisk(c.RiskOf(r.GetOffset())))
	}
	if len(out.GetRecords()) > 0 {
		d.locks = append(d.locks, out)
	}
	var excess []int64
	for ; !left.done(); left.advance() {
		excess = append(excess, left.offset())
	}
	if len(excess) > 0 {
		c.Leader.Refund(c.Key, c.LockID, excess...)
	}
	if len(undecodable) > 0 {
		err = errors.Join(err, c.Leader.BeginSettle(c.Key, undecodable).Wait(ctx))
	}
	return err
}

func (d *lockDecoder) addBatch(out *nodev1.LockedRecords, b record.Batch, left *lockedOffsets) error {
	for r, err := range b.All() {
		if left.done() || left.offset() >= b.NextOffset() {
			break
		}
		if err != nil {
			return reason.New(reason.CorruptData, "failed to decode offset %d of partition id %d: %s", left.offset(), out.GetLock().GetPartitionId(), err)
		}
		if r.Offset != left.offset() {
			continue
		}
		consumed := copyRecord(&r)
		size := DeliveryBytes(consumed)
		if d.full = d.bytes > 0 && d.bytes+size > d.maxBytes; d.full {
			break
		}
		d.bytes += size
		out.Records, out.DeliveryCounts = append(out.Records, consumed), append(out.DeliveryCounts, int32(left.ranges[0].Deliveries))
		left.advance()
	}
	return nil
}

// copyRecord does not alias r, because a small record would keep its whole decompressed batch in memory.
func copyRecord(r *record.Record) *streamhousev1.ConsumedRecord {
	out := &streamhousev1.ConsumedRecord{Offset: r.Offset, TimestampMs: r.TimestampMs, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, &streamhousev1.Header{Key: strings.ToValidUTF8(h.Key, "\uFFFD"), Value: bytes.Clone(h.Value)})
	}
	return out
}

// DeliveryBytes returns the size with which a delivered record counts toward limits and quotas.
func DeliveryBytes(r *streamhousev1.ConsumedRecord) int {
	n := len(r.GetKey()) + len(r.GetValue()) + deliveryOverheadBytes
	for _, h := range r.GetHeaders() {
		n += len(h.GetKey()) + len(h.GetValue()) + headerOverheadBytes
	}
	return n
}

// PayloadBytes returns the size of the keys, values and headers of records.
func PayloadBytes(records []*streamhousev1.ConsumedRecord) (n int) {
	for _, r := range records {
		n += DeliveryBytes(r) - deliveryOverheadBytes - len(r.GetHeaders())*headerOverheadBytes
	}
	return n
}

// lockedOffsets is a cursor over the offsets of ranges.
type lockedOffsets struct {
	ranges []share.Range
	index  int64 // within the first range
}

func (o *lockedOffsets) done() bool { return len(o.ranges) == 0 }

func (o *lockedOffsets) offset() int64 { return o.ranges[0].First + o.index }

func (o *lockedOffsets) advance() {
	if o.index++; o.offset() > o.ranges[0].Last {
		o.ranges, o.index = o.ranges[1:], 0
	}
}

// AwaitRecords waits until a record of the partitions can probably be locked. It returns false if wait elapses first, or
// if the leader is shutting down.
func (t Target) AwaitRecords(ctx context.Context, from *nodev1.SharePartitions, wait time.Duration) (ready bool, err error) {
	req := &nodev1.AwaitRecordsRequest{From: from, MaxWaitMs: wait.Milliseconds()}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.AwaitRecords, (*service).AwaitRecords)
	return res.GetReady(), err
}

// AwaitRecords implements nodev1.NodeServiceServer.
func (s *service) AwaitRecords(ctx context.Context, req *nodev1.AwaitRecordsRequest) (*nodev1.AwaitRecordsResponse, error) {
	leader, keys, err := s.sharePartitions(req.GetFrom())
	if err != nil {
		return nil, err
	}
	wait, moving := time.Duration(req.GetMaxWaitMs())*time.Millisecond, len(keys) < len(req.GetFrom().GetPartitionIds())
	if moving { // Nothing would signal the end of the move, so the caller must look again soon.
		wait = min(wait, unknownMoveWait)
	}
	ready := make(chan struct{}, 1)
	watch := leader.Watch
	if req.GetFrom().GetSkipSuspect() {
		watch = leader.WatchSkippingSuspect
	} else if req.GetFrom().GetSkipIsolated() {
		watch = leader.WatchSkippingIsolated
	}
	defer watch(keys, ready)()
	ctx, cancel := s.polls.WithTimeout(ctx, wait)
	defer cancel()
	select {
	case <-ready:
		return &nodev1.AwaitRecordsResponse{Ready: true}, nil
	case <-ctx.Done():
		return &nodev1.AwaitRecordsResponse{Ready: moving}, nil
	}
}
