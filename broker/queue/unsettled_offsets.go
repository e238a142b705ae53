package queue

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// maxListedOffsets exceeds the letters that a redrive can leave behind before it covers another one.
const maxListedOffsets = 10_000

// unsettledOffsets describes the offsets from start up to end that are not in settled.
type unsettledOffsets struct {
	start, end int64
	settled    offsetset.Set
}

func keysOfTopic(group string, t *fsm.Topic) []share.Key {
	keys := make([]share.Key, len(t.PartitionIDs))
	for i, id := range t.PartitionIDs {
		keys[i] = share.Key{Group: group, PartitionID: id}
	}
	return keys
}

// unsettledOf returns the number of unsettled offsets below the end offset of a share partition.
func unsettledOf(p *streamhousev1.QueuePartition) int64 {
	c := p.GetCounts()
	return c.GetReady() + c.GetLocked() + c.GetDelayed() + c.GetBlocked() + c.GetDead() - p.GetBehindTransaction()
}

// findUnsettled returns the unsettled offsets of the share partition that a report describes. All offsets behind the first
// maxListedOffsets unsettled ones may count as unsettled.
//
// The leader lists the unsettled records that it has read. The others are the last ones of the partition, except for those that
// were settled before a recovery.
func (s *Service) findUnsettled(
	ctx context.Context, view *fsm.View, g *fsm.ShareGroup, p *fsm.Partition, report *streamhousev1.QueuePartition,
) (unsettledOffsets, error) {
	u, left := unsettledOffsets{start: report.GetStartOffset(), end: report.GetEndOffset()}, unsettledOf(report)
	if report.GetUnavailable() {
		return u, reason.New(reason.NoLeader, "partition %d of topic %q is unavailable", report.GetPartition(), report.GetTopic())
	}
	if left >= u.end-u.start {
		return u, nil
	}
	listed, err := s.router.Unsettled(ctx, view, routing.UnsettledQuery{Group: g.Name, Partition: p, From: u.start, Limit: maxListedOffsets})
	if err != nil {
		return u, err
	}
	saved, _ := g.Start(p)
	inherited, unread := saved.Settled().Union(p.OffsetGaps), u.end
	var open offsetset.Set
	for _, r := range listed {
		if open.Add(r.GetOffset(), r.GetOffset()+1); r.GetOffset() < u.end {
			left--
		}
	}
	if len(listed) == maxListedOffsets {
		unread, left = listed[len(listed)-1].GetOffset(), 0
	}
	for left > 0 && unread > u.start {
		from := unread - left
		left, unread = left-inherited.CountMissing(from, unread), from
	}
	u.settled = offsetset.Below(unread).Union(inherited).Without(open)
	return u, nil
}
