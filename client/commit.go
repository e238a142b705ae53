package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Committed is a consumer group's committed offset for one partition.
type Committed struct {
	// Offset is the next offset that the group will read. It must be between 0 and the high watermark.
	Offset int64
	// Metadata is free-form text stored with the offset, at most 4096 bytes.
	Metadata string
}

// Commit commits the current position of every partition, which marks all records returned by Poll as processed. It
// does nothing if the consumer has no group.
//
// Commit returns [ErrNotOwned] if a partition was lost since the last Poll. If the loss was caused by exceeding
// MaxPollInterval, the error also matches [ErrMaxPollInterval]. The offset of a lost partition is not committed. If the
// partition is lost during the commit, neither are the other offsets of its topic, unless an earlier attempt succeeded
// and its response was lost.
//
// A commit costs one replicated write for each topic. After a stale epoch, the consumer waits for the next heartbeat
// and retries, so ErrFencedMember and ErrUnknownMember are returned only if the commit times out.
func (r *Consumer) Commit(ctx context.Context) error {
	r.mu.Lock()
	r.markAllProcessedLocked()
	r.mu.Unlock()
	if err := r.commitProcessed(ctx); err != nil {
		return err
	}
	return r.unreportedLoss()
}

// unreportedLoss returns an error if partitions were lost or MaxPollInterval expired since the last Poll.
func (r *Consumer) unreportedLoss() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.member
	switch {
	case m == nil:
		return nil
	case len(m.lost) > 0:
		return r.notOwnedLocked(m.lost[0])
	case m.pollExpired && !m.expiryReported:
		return ErrMaxPollInterval
	default:
		return nil
	}
}

// notOwnedLocked returns the error for an operation on a partition that the consumer does not own.
func (r *Consumer) notOwnedLocked(tp TopicPartition) error {
	if m := r.member; m != nil && m.pollExpired && !m.expiryReported {
		return &PartitionError{tp, fmt.Errorf("%w: %w", ErrMaxPollInterval, ErrNotOwned)}
	}
	return &PartitionError{tp, ErrNotOwned}
}

// CommitRecords commits the offset after the last of the given records in each partition. If the consumer has lost the
// partition of any record since Poll returned that record, CommitRecords commits nothing and returns [ErrNotOwned],
// even if the partition was assigned to the consumer again.
//
// Records of a topic that has since been deleted and recreated cannot be committed.
func (r *Consumer) CommitRecords(ctx context.Context, records ...Record) error {
	owned := make(map[*partition]Committed)
	r.mu.Lock()
	for i := range records {
		rec := &records[i]
		tp := TopicPartition{rec.Topic, rec.Partition}
		p := r.partitions[tp]
		if p == nil || p.ownershipID != rec.ownershipID {
			err := r.notOwnedLocked(tp)
			r.mu.Unlock()
			return err
		}
		owned[p] = Committed{Offset: max(owned[p].Offset, rec.Offset+1)}
	}
	r.mu.Unlock()
	return r.commitOffsets(ctx, func() map[*partition]Committed { return owned })
}

// CommitOffsets commits the given offsets. It returns [ErrNotOwned] if the consumer does not read one of the
// partitions, and [ErrOffsetOutOfRange] if an offset is above the high watermark.
//
// The offsets are committed in chunks of one topic and up to 10,000 partitions, and each chunk is atomic. As with
// [Consumer.Commit], offsets may have been committed despite an error, if the response to an earlier attempt was lost.
func (r *Consumer) CommitOffsets(ctx context.Context, offsets map[TopicPartition]Committed) error {
	owned := make(map[*partition]Committed, len(offsets))
	r.mu.Lock()
	for tp, c := range offsets {
		p := r.partitions[tp]
		if p == nil {
			err := r.notOwnedLocked(tp)
			r.mu.Unlock()
			return err
		}
		owned[p] = c
	}
	r.mu.Unlock()
	return r.commitOffsets(ctx, func() map[*partition]Committed { return owned })
}

// Committed returns the group's committed offsets for the given partitions, which may belong to different topics.
// Partitions without a committed offset are omitted.
func (r *Consumer) Committed(ctx context.Context, tps ...TopicPartition) (map[TopicPartition]Committed, error) {
	byTopic := numbersByTopic(tps)
	out := make(map[TopicPartition]Committed, len(tps))
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		committed, err := NewAdmin(r.c).CommittedOffsets(ctx, r.cfg.Group, topic, byTopic[topic]...)
		if err != nil {
			return nil, err
		}
		for number, c := range committed {
			out[TopicPartition{topic, number}] = c
		}
	}
	return out, nil
}

// getOffsets fetches a group's committed offsets for the given partitions, or for all partitions if none are given.
func (c *Client) getOffsets(ctx context.Context, group, topic string, partitions ...int32) ([]*streamhousev1.CommittedOffset, error) {
	res, err := request(ctx, c, idempotent, api.GetOffset, &streamhousev1.GetOffsetRequest{Group: group, Topic: topic, Partitions: partitions})
	return res.GetOffsets(), err
}

// autoCommit periodically commits the processed offsets until the consumer is closed.
func (r *Consumer) autoCommit() {
	tick := time.NewTicker(r.cfg.AutoCommitInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-r.ctx.Done():
			return
		}
		if err := r.commitProcessed(r.ctx); err != nil && r.ctx.Err() == nil && !errors.Is(err, ErrNotOwned) {
			r.c.cfg.Logger.Warn("failed to commit offsets; retrying at the next interval", "group", r.cfg.Group, "err", err)
		}
	}
}

// commitProcessed commits the processed offsets that are not committed yet.
func (r *Consumer) commitProcessed(ctx context.Context) error {
	if r.cfg.Group == "" {
		return nil
	}
	return r.commitOffsets(ctx, func() map[*partition]Committed {
		r.mu.Lock()
		defer r.mu.Unlock()
		owned := make(map[*partition]Committed)
		for p := range r.uncommitted.all() {
			owned[p] = Committed{Offset: p.processed}
		}
		return owned
	})
}

// commitOffsets commits the offsets that snapshot returns, one topic at a time. It calls snapshot only after it has
// acquired commitLock, so that an older offset can never overwrite a newer one.
func (r *Consumer) commitOffsets(ctx context.Context, snapshot func() map[*partition]Committed) error {
	if r.cfg.Group == "" {
		return errors.New("commit: the consumer has no group")
	}
	select {
	case r.commitLock <- struct{}{}:
		defer func() { <-r.commitLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	owned := snapshot()
	byTopic := make(map[string][]*partition)
	for p := range owned {
		byTopic[p.Topic] = append(byTopic[p.Topic], p)
	}
	var errs []error
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		for parts := range slices.Chunk(byTopic[topic], maxOffsetsPerCommit) {
			result := "ok"
			if err := r.commitTopic(ctx, topic, parts, owned); err != nil {
				result = "failed"
				errs = append(errs, fmt.Errorf("commit offsets of %s for group %s: %w", topic, r.cfg.Group, err))
			}
			r.c.metrics.commits.WithLabelValues(result).Inc()
		}
	}
	return errors.Join(errs...)
}

// maxOffsetsPerCommit is the maximum number of offsets that nodes accept in one request.
const maxOffsetsPerCommit = 10_000

// commitTopic commits offsets of one topic. The coordinator also fences a commit if the member has not learned its new
// epoch yet, so commitTopic retries while the consumer still owns the partitions. All attempts use the same commit
// sequence number, so a delayed attempt cannot overwrite a later commit.
func (r *Consumer) commitTopic(ctx context.Context, topic string, parts []*partition, owned map[*partition]Committed) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.c.cfg.RequestTimeout)
		defer cancel()
	}
	sequence := r.nextCommitSequence()
	for {
		req, err := r.commitRequest(topic, parts, owned, sequence)
		if err != nil {
			return err
		}
		_, err = request(ctx, r.c, idempotent, api.CommitOffset, req)
		switch {
		case err == nil:
			r.mu.Lock()
			defer r.mu.Unlock()
			for _, p := range parts {
				p.committed = owned[p].Offset
				r.trackUncommittedLocked(p)
			}
			return nil
		case !errors.Is(err, ErrFencedMember) && !errors.Is(err, ErrUnknownMember):
			return err
		}
		r.member.notify()
		if pauseErr := pause.For(ctx, firstBackoff); pauseErr != nil {
			return err
		}
	}
}

// nextCommitSequence returns the sequence number for the member's next commit, or 0 if the consumer is not a group
// member. The caller must hold commitLock, so that a commit is sent only after the previous one has finished.
func (r *Consumer) nextCommitSequence() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.member == nil {
		return 0
	}
	r.member.commitSequence++
	return r.member.commitSequence
}

// commitRequest builds a commit request. It fails if the consumer no longer owns one of the partitions.
func (r *Consumer) commitRequest(
	topic string, parts []*partition, owned map[*partition]Committed, sequence int64,
) (*streamhousev1.CommitOffsetRequest, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	req := &streamhousev1.CommitOffsetRequest{Group: r.cfg.Group, Topic: topic, CommitSequence: sequence}
	if m := r.member; m != nil {
		r.checkExpiredLocked()
		req.MemberId, req.MemberEpoch = m.id, m.epoch
	}
	for _, p := range parts {
		if r.partitions[p.TopicPartition] != p {
			return nil, r.notOwnedLocked(p.TopicPartition)
		}
		req.Offsets = append(req.Offsets, &streamhousev1.CommittedOffset{
			Partition: p.Partition, PartitionId: p.id, Offset: owned[p].Offset, Metadata: owned[p].Metadata,
		})
	}
	return req, nil
}
