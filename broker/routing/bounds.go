package routing

import (
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Isolation selects the offset at which a partition ends for a reader. It makes no difference in a partition without
// transactions.
type Isolation uint8

const (
	// ReadCommitted ends at the visible end. It is for readers that receive neither markers nor aborted records.
	ReadCommitted Isolation = iota
	// ReadUncommitted ends at the high watermark.
	ReadUncommitted
	// ReadStable ends at the last stable offset. It is for Kafka clients with read_committed, which remove markers and
	// aborted records themselves.
	ReadStable
)

// End returns the end of a partition for a reader with this isolation.
func (i Isolation) End(b shard.Bounds) int64 {
	switch i {
	case ReadCommitted:
		return b.VisibleEnd()
	case ReadStable:
		return b.LastStable
	default:
		return b.HighWatermark
	}
}

// BoundsAt returns the bounds of a partition without transactions.
func BoundsAt(end int64) shard.Bounds {
	return shard.Bounds{HighWatermark: end, LastStable: end, DataEnd: end}
}

// MaxBounds returns the higher value of each end. The ends never decrease, so the result is never ahead of the leader.
func MaxBounds(a, b shard.Bounds) shard.Bounds {
	return shard.Bounds{
		HighWatermark: max(a.HighWatermark, b.HighWatermark), LastStable: max(a.LastStable, b.LastStable), DataEnd: max(a.DataEnd, b.DataEnd),
	}
}

// ManifestBounds returns the ends of the uploaded part of a partition.
func ManifestBounds(p *fsm.Partition) shard.Bounds {
	return shard.Bounds{HighWatermark: p.NextBase(), LastStable: p.StableEnd(), DataEnd: p.DataEnd()}
}

// endsToProto returns nil if all ends equal the high watermark.
func endsToProto(b shard.Bounds) *nodev1.TransactionEnds {
	if b == BoundsAt(b.HighWatermark) {
		return nil
	}
	return &nodev1.TransactionEnds{LastStableOffset: b.LastStable, DataEndOffset: b.DataEnd}
}

// BoundsResponse is a response of another node that has the ends of a partition.
type BoundsResponse interface {
	GetHighWatermark() int64
	GetEnds() *nodev1.TransactionEnds
}

// BoundsFromProto returns the ends in a response. A node with an older release sends only the high watermark, and has
// no transactions.
func BoundsFromProto(res BoundsResponse) shard.Bounds {
	b := BoundsAt(res.GetHighWatermark())
	if ends := res.GetEnds(); ends != nil {
		b.LastStable, b.DataEnd = ends.GetLastStableOffset(), ends.GetDataEndOffset()
	}
	return b
}

func rangesToProto(ranges []record.AbortedRange) (out []*nodev1.AbortedOffsets) {
	for _, r := range ranges {
		out = append(out, &nodev1.AbortedOffsets{ProducerId: r.ProducerID, FirstOffset: r.First, LastOffset: r.Last})
	}
	return out
}

func rangesFromProto(ranges []*nodev1.AbortedOffsets) (out []record.AbortedRange) {
	for _, r := range ranges {
		out = append(out, record.AbortedRange{ProducerID: r.GetProducerId(), First: r.GetFirstOffset(), Last: r.GetLastOffset()})
	}
	return out
}
