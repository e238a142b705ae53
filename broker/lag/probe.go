package lag

import (
	"context"

	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// probeBytes limits the batches that a leader decodes for one request. Each batch counts as at least minProbeBytes.
	probeBytes    = 4 << 20
	minProbeBytes = 4 << 10
)

// Probe queries the leader of a partition for its high watermark and for the timestamp of the record at Offset.
type Probe struct {
	PartitionID uint64
	// Offset is -1 if only the high watermark is needed.
	Offset int64
}

// ProbeResult is the response to a Probe.
type ProbeResult struct {
	HighWatermark int64
	// Found is set if the leader has read the record. TimestampMs is then the timestamp that is stored in the record.
	Found       bool
	TimestampMs int64
	// Skipped is set if the leader has the record, but has already read probeBytes for this request.
	Skipped bool
}

// Replica is the part of a shard's replica that serves probes. *shard.Shard implements it.
type Replica interface {
	// LeaderHighWatermark returns a partition's high watermark, or an error if the replica is not the leader.
	LeaderHighWatermark(partitionID uint64) (int64, error)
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
		end, err := r.LeaderHighWatermark(p.PartitionID)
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
		if data, err := r.Read(ctx, p.PartitionID, p.Offset, 1); err == nil {
			budget -= max(len(data), minProbeBytes)
			results[i].TimestampMs, results[i].Found = firstTimestamp(data, p.Offset)
		}
	}
	return results, nil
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
