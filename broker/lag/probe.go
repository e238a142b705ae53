package lag

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// probeBytes limits the batches that a leader decodes for one request. Each batch counts as at least minProbeBytes.
	probeBytes    = 4 << 20
	minProbeBytes = 4 << 10
	// maxSkippedBatches limits the markers and aborted batches that one probe skips. After that, it uses the time of the
	// batch that it has reached, which overstates the lag.
	maxSkippedBatches = 16
)

// Probe queries the leader of a partition for its high watermark and for the timestamp of the record at Offset.
type Probe struct {
	PartitionID uint64
	// Offset is -1 if only the high watermark is needed.
	Offset int64
}

// ProbeResult is the response to a Probe.
type ProbeResult struct {
	// HighWatermark is the data end, because markers and aborted records after it are not lag.
	HighWatermark int64
	// Found is set if the leader has read the record. TimestampMs is then the timestamp that is stored in the record.
	Found       bool
	TimestampMs int64
	// Skipped is set if the leader has the record, but has already read probeBytes for this request.
	Skipped bool
}

// Replica is the part of a shard's replica that serves probes.
type Replica interface {
	// LeaderDataEnd returns the offset after a partition's newest record that is committed or not transactional, or an
	// error if the replica is not the leader.
	LeaderDataEnd(partitionID uint64) (int64, error)
	// AbortedRanges returns the aborted ranges that overlap the offsets in [from, to).
	AbortedRanges(partitionID uint64, from, to int64) []record.AbortedRange
	// LocalStart returns the first offset that Read can return.
	LocalStart(partitionID uint64) int64
	// Read returns whole batches from memory or the local log, starting with the batch that contains offset.
	Read(ctx context.Context, partitionID uint64, offset int64, maxBytes int) ([]byte, error)
}

// ServeProbes returns one result for each probe. It reads records in the order of the probes until it has read
// probeBytes, and returns only the high watermarks of the remaining probes.
func ServeProbes(ctx context.Context, r Replica, probes []Probe) ([]ProbeResult, error) {
	results, budget := make([]ProbeResult, len(probes)), probeBytes
	for i, p := range probes {
		end, err := r.LeaderDataEnd(p.PartitionID)
		if err != nil {
			return nil, err
		}
		results[i].HighWatermark = end
		if p.Offset < 0 || p.Offset >= end {
			continue
		}
		if budget <= 0 {
			results[i].Skipped = p.Offset >= r.LocalStart(p.PartitionID)
			continue
		}
		// If the replica cannot read the record, usually because it has truncated it, the caller uses the bucket.
		for offset, skipped := p.Offset, 0; ; skipped++ {
			data, err := r.Read(ctx, p.PartitionID, offset, 1)
			if err != nil {
				break
			}
			budget -= max(len(data), minProbeBytes)
			if skipped == maxSkippedBatches || !startsHidden(r, p.PartitionID, data) {
				results[i].TimestampMs, results[i].Found = firstTimestamp(data, offset)
				break
			}
			offset = record.Batch(data).NextOffset()
		}
	}
	return results, nil
}

// startsHidden reports whether the first batch is a marker or aborted. A consumer that has read everything stands before
// the marker of the last transaction, whose age says nothing about the next record.
func startsHidden(r Replica, partitionID uint64, data []byte) bool {
	b, _, err := record.ParseVerified(data)
	if err != nil || !b.Transactional() {
		return false
	}
	return b.Control() || slices.ContainsFunc(r.AbortedRanges(partitionID, b.BaseOffset(), b.NextOffset()), func(a record.AbortedRange) bool { return a.Covers(b) })
}

// firstTimestamp returns the timestamp of the first record at or after offset in the given batches.
func firstTimestamp(data []byte, offset int64) (ms int64, found bool) {
	batches, err := record.SplitVerified(data)
	if err != nil {
		return 0, false
	}
	for _, b := range batches {
		for r, err := range b.All() {
			if err != nil {
				return 0, false
			}
			if r.Offset >= offset {
				return r.TimestampMs, true
			}
		}
	}
	return 0, false
}
