package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
)

// maxOffsetsPerQuery limits the partitions of one request for start offsets, so that the node can respond in time even
// if it has to search each log.
const maxOffsetsPerQuery = 500

// findStartOffsets finds the offsets at which the partitions of the cursors start, and passes the cursors to their
// feeds. A request fails as a whole, so each has the partitions of only one shard, which have the same leader.
func (r *Consumer) findStartOffsets(ctx context.Context, t *topicMeta, cursors []*cursor, retries int) {
	size := maxOffsetsPerQuery
	if r.cfg.Start.kind == positionTime { // The search reads the logs, so it can be slow or fail for single partitions.
		size = max(size>>(2*retries), 1)
	}
	byShard := make(map[uint32][]*cursor)
	for _, c := range cursors {
		shard := t.shards[c.p.Partition]
		byShard[shard] = append(byShard[shard], c)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, cursors := range byShard {
		for chunk := range slices.Chunk(cursors, size) {
			wg.Go(func() { r.startAtPosition(ctx, t, r.startAtCommitted(ctx, t, chunk)) })
		}
	}
}

// startAtCommitted starts cursors at the group's committed offsets, and returns those whose partitions have none.
func (r *Consumer) startAtCommitted(ctx context.Context, t *topicMeta, cursors []*cursor) []*cursor {
	if r.cfg.Group == "" {
		return cursors
	}
	offsets, err := r.c.getOffsets(ctx, r.cfg.Group, t.name, partitionNumbers(cursors)...)
	if err != nil {
		r.handleErrors(cursors, err)
		return nil
	}
	return startAt(r, t, cursors, offsets)
}

// startAtPosition starts cursors at the Start or Reset position.
func (r *Consumer) startAtPosition(ctx context.Context, t *topicMeta, cursors []*cursor) {
	at := r.cfg.Start
	switch {
	case len(cursors) == 0:
		return
	case at != Position{}:
	case r.cfg.Reset == ResetNone:
		r.handleErrors(cursors, ErrNoOffset)
		return
	case r.cfg.Reset == ResetLatest:
		at = LogEnd
	}
	offsets, err := r.c.findOffsets(ctx, t.name, at.With(r.cfg.Isolation), partitionNumbers(cursors)...)
	switch half := len(cursors) / 2; {
	case err == nil:
		r.handleErrors(startAt(r, t, cursors, offsets), &Error{Reason: ErrPartitionNotFound, Message: "the node returned no offset"})
	case errors.Is(err, ErrCorruptData) && half > 0: // Poll must report only the partitions that are corrupt.
		r.startAtPosition(ctx, t, cursors[:half])
		r.startAtPosition(ctx, t, cursors[half:])
	default:
		r.handleErrors(cursors, err)
	}
}

func partitionNumbers(cursors []*cursor) []int32 {
	numbers := make([]int32, len(cursors))
	for i, c := range cursors {
		numbers[i] = c.p.Partition
	}
	return numbers
}

// partitionOffset is a committed or a listed offset.
type partitionOffset interface {
	GetPartition() int32
	GetPartitionId() uint64
	GetOffset() int64
}

// startAt starts cursors at the given offsets, and returns those whose partitions have none.
func startAt[O partitionOffset](r *Consumer, t *topicMeta, cursors []*cursor, offsets []O) (rest []*cursor) {
	byPartition := make(map[int32]O, len(offsets))
	for _, o := range offsets {
		byPartition[o.GetPartition()] = o
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range cursors {
		switch o, ok := byPartition[c.p.Partition]; {
		case c.isClosed():
		case !ok:
			rest = append(rest, c)
		case c.p.isRecreated(o.GetPartitionId()): // A lagging node may return the offsets of a deleted topic.
			r.handleErrorLocked(c, &Error{Code: codes.Unavailable, Message: "the response refers to a different topic with the same name"})
		default:
			c.p.position, c.p.fetchOffset = o.GetOffset(), o.GetOffset()
			r.markProcessedLocked(c.p)
			r.routeLocked(c, t)
		}
	}
	return rest
}
