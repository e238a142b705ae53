package client

import (
	"time"

	"github.com/streamhouse/streamhouse/storage/record"
)

// unknownOffset marks an offset that has not been determined yet.
const unknownOffset = int64(-1)

// partition is the consumer's state for one partition. Consumer.mu guards it.
type partition struct {
	TopicPartition

	ownershipID uint64
	id          uint64 // cluster-wide partition ID; 0 until known
	started     bool   // the partition may be fetched; false before startAddedLocked and after removeLocked

	// position is the next offset that Poll returns. processed is the position when Poll was last called. committed is
	// the last offset that this consumer committed.
	position, processed, committed int64
	fetchOffset                    int64   // the offset that follows the prefetched batches
	cursor                         *cursor // nil unless the partition is being fetched, or waits for a round
	batches                        []record.Batch
	batchBytes                     int
	decoded                        []Record // decoded records that did not fit in the last Poll
	highWatermark                  int64

	paused       bool
	revoked      bool   // about to be released; Poll returns no more of its records
	failure      error  // stops the partition until the next Seek
	lastReported Reason // reason of the last error reported to Poll
	retries      int    // cursors that have failed since the last response, up to maxCountedRetries
	// aboveEndSince is when nodes started to report that fetchOffset is out of range, or zero if they do not report it.
	aboveEndSince time.Time
}

// addLocked adds a partition. Fetching starts with startAddedLocked.
func (r *Consumer) addLocked(tp TopicPartition) *partition {
	r.lastOwnershipID++
	p := &partition{
		TopicPartition: tp, ownershipID: r.lastOwnershipID,
		position: unknownOffset, processed: unknownOffset, committed: unknownOffset, fetchOffset: unknownOffset, highWatermark: unknownOffset,
	}
	r.partitions[tp] = p
	r.added.add(p)
	return p
}

func (r *Consumer) startAddedLocked() {
	for p := range r.added.drain() {
		p.started = true
		r.fetchLocked(p)
	}
}

// removeLocked stops reading a partition and drops its prefetched records.
func (r *Consumer) removeLocked(p *partition) {
	p.started = false
	r.clearLocked(p)
	delete(r.partitions, p.TopicPartition)
	for _, set := range []*orderedSet[*partition]{&r.added, &r.ready, &r.advanced, &r.uncommitted, &r.stopped} {
		set.remove(p)
	}
}

// clearLocked drops the prefetched records and those in flight. Fetching continues at p.position, if it may.
func (r *Consumer) clearLocked(p *partition) {
	r.addBufferedLocked(p, -p.batchBytes)
	p.batches, p.decoded, p.fetchOffset = nil, nil, p.position
	p.closeCursor()
	r.fetchLocked(p)
}

// isRecreated reports whether id differs from the partition's known ID, which means that its topic was deleted and
// recreated.
func (p *partition) isRecreated(id uint64) bool { return id != 0 && p.id != 0 && id != p.id }

// restartLocked replaces a partition whose topic was deleted and recreated, and returns true. Records that Poll
// returned from the old partition can no longer be committed. For a group member, restartLocked only triggers a
// heartbeat and returns false, because the group may assign the new partition to another member.
func (r *Consumer) restartLocked(p *partition) bool {
	if r.member != nil {
		r.member.notify()
		return false
	}
	r.removeLocked(p)
	r.addLocked(p.TopicPartition).paused = p.paused
	r.startAddedLocked()
	r.c.cfg.Logger.Warn("topic was recreated; resetting the position", "partition", p.String())
	return true
}

// seekLocked moves the position to offset and clears the partition's error state.
func (r *Consumer) seekLocked(p *partition, offset int64) {
	p.position, p.failure, p.lastReported, p.retries, p.aboveEndSince = offset, nil, "", 0, time.Time{}
	r.stopped.remove(p)
	r.markProcessedLocked(p)
	r.clearLocked(p)
}

// advanceLocked moves the position forward to offset.
func (r *Consumer) advanceLocked(p *partition, offset int64) {
	if offset > p.position {
		p.position = offset
		r.advanced.add(p)
	}
}

// markAllProcessedLocked marks all records that Poll has returned as processed.
func (r *Consumer) markAllProcessedLocked() {
	for p := range r.advanced.drain() {
		r.markProcessedLocked(p)
	}
}

func (r *Consumer) markProcessedLocked(p *partition) {
	p.processed = p.position
	r.trackUncommittedLocked(p)
}

// trackUncommittedLocked must follow each change of p.processed or p.committed.
func (r *Consumer) trackUncommittedLocked(p *partition) {
	if r.cfg.Group != "" && p.processed != unknownOffset && p.processed != p.committed && r.partitions[p.TopicPartition] == p {
		r.uncommitted.add(p)
	} else {
		r.uncommitted.remove(p)
	}
}

// failLocked reports err to Poll and stops reading the partition until the next seek.
func (r *Consumer) failLocked(p *partition, err error) {
	p.failure = err
	p.closeCursor()
	r.stopped.add(p)
	r.pushErrorLocked(&PartitionError{p.TopicPartition, err})
}

// reportLocked reports err to Poll, unless it has the same reason as the partition's previous error. The consumer keeps
// reading the partition.
func (r *Consumer) reportLocked(p *partition, err error) {
	if reason := reasonOf(err); reason != p.lastReported {
		p.lastReported = reason
		r.pushErrorLocked(&PartitionError{p.TopicPartition, err})
	}
}
