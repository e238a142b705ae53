package fetch

import (
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
)

// readSource says where the record at an offset can be read, or why there is no such record.
type readSource uint8

const (
	// beforeStart means that the offset is below the log start offset.
	beforeStart readSource = iota
	// fromReplica means that this node's replica has applied the record. The read falls back to the object store if
	// the replica has already truncated that part of its log.
	fromReplica
	// fromHistory means that the record is in the object store, but this node's replica has not applied it yet.
	fromHistory
	// atEnd means that the offset is the high watermark, so a read must wait for the next record.
	atEnd
	// pastEnd means that the offset is above the high watermark. On a follower, the record may still exist at the
	// leader.
	pastEnd
)

// readableRange is the part of a partition that this node can serve without contacting another node. All reads from a
// local replica, on leaders and followers and for both protocols, check their offset against it. For a committed
// read, the visible end takes the place of the high watermark.
type readableRange struct {
	start   int64 // log start offset
	applied int64 // high watermark of this node's replica
	end     int64 // high watermark to report to the client; at least applied
}

// replicaRange returns the readable range of any local replica. The manifest can be ahead of a lagging replica.
func replicaRange(local shard.Bounds, p *fsm.Partition, isolation Isolation) readableRange {
	applied := isolation.End(local)
	return readableRange{start: p.LogStart, applied: applied, end: max(applied, isolation.End(routing.ManifestBounds(p)))}
}

// leaderRange returns the readable range of the leader, whose end is authoritative.
func leaderRange(leader shard.Bounds, p *fsm.Partition) readableRange {
	return readableRange{start: p.LogStart, applied: leader.HighWatermark, end: leader.HighWatermark}
}

// source checks an offset against the range and chooses where to read it.
func (r readableRange) source(offset int64) readSource {
	switch {
	case offset > r.end:
		return pastEnd
	case offset < r.start:
		return beforeStart
	case offset == r.end:
		return atEnd
	case offset >= r.applied:
		return fromHistory
	default:
		return fromReplica
	}
}
