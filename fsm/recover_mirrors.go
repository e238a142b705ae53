package fsm

import (
	"math"
	"slices"
)

// promotedAt returns the offset at which clients began to write to a partition that may have been mirrored. If the backup
// has missed the promotion, the first ordinary upload reveals it. A merged segment proves nothing, because it may have
// records from either side.
func (rb *rebuild) promotedAt(p *Partition, found []*candidate) (offset int64, ok bool) {
	if t, known := rb.base.TopicByUUID(p.TopicUUID); known && !t.Mirrored() {
		return p.promotedEnd, true
	}
	offset = math.MaxInt64
	for _, s := range found {
		if !s.mirrored && !s.Merged() {
			offset, ok = min(offset, s.BaseOffset), true
		}
	}
	return offset, ok
}

// dropMirroredOrphans removes the mirrored segments that the manifest rejected because of a promotion. Their offsets may
// have been given to other records.
func (rb *rebuild) dropMirroredOrphans(p *Partition, found []*candidate) []*candidate {
	end, promoted := rb.promotedAt(p, found)
	if !promoted {
		return found
	}
	rb.promotedEnds[p.ID] = end
	return slices.DeleteFunc(slices.Clone(found), func(s *candidate) bool {
		orphan := s.mirrored && s.EndOffset > end
		if orphan {
			rb.reject(s, "a mirror wrote it after its topic was promoted")
		}
		return orphan
	})
}

// recoverMirroredTopics promotes the topics to which clients have written since the backup, and cancels the other
// promotions. Copying must never resume behind a client's records.
func (rb *rebuild) recoverMirroredTopics() {
	for uuid, known := range rb.topics {
		if !known.Mirrored() {
			continue
		}
		t := known.withOwnMirror()
		rb.topics[uuid] = t
		if !slices.ContainsFunc(t.PartitionIDs, func(id uint64) bool { _, ok := rb.promotedEnds[id]; return ok }) {
			t.abandonPromotion(rb.in.TimeMs, "the promotion was canceled by a recovery of the cluster")
			continue
		}
		t.markPromoted(rb.in.TimeMs, true)
		for _, id := range t.PartitionIDs {
			p := rb.partitions[id]
			p.promotedEnd = p.NextBase()
			if end, ok := rb.promotedEnds[id]; ok {
				p.promotedEnd = min(p.promotedEnd, end)
			}
		}
	}
}

// pauseMirrors adds the mirrors of the backup to the recovered view. They are paused, because the backup may have missed
// a promotion that no upload reveals.
func (rb *rebuild) pauseMirrors(v *View) {
	for _, known := range rb.base.mirrors {
		mr := *known
		if !mr.Finished {
			mr.Paused, mr.Recovered = true, true
			rb.result.PausedMirrors = append(rb.result.PausedMirrors, mr.Name)
		}
		v.setMirror(&mr)
	}
}
