package fsm

import (
	"cmp"
	"math"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// mirrorOfNewTopic returns the state of a topic that a mirror has discovered or reset since the backup, or nil.
func (rb *rebuild) mirrorOfNewTopic(name string, f *freshTopic) *metav1.TopicMirror {
	mr, ok := rb.base.firstMirror(func(mr *Mirror) bool { return f.mirrored && !mr.Finished && rb.base.selects(mr, name) })
	if !ok {
		return nil
	}
	return &metav1.TopicMirror{Mirror: mr.Name, Phase: PhaseCopying, PhaseMs: f.createdMs, CaughtUpMs: f.createdMs}
}

// promotedAt returns the offset at which clients began to write to a partition that may have been mirrored. If the backup
// has missed the promotion, the first ordinary upload reveals it. A merged segment proves nothing, because it may have
// records from either side.
func (rb *rebuild) promotedAt(p *Partition, found []*candidate) (offset int64, ok bool) {
	if t, known := rb.base.topicsByUUID.Get(string(p.topic)); known && !t.Mirrored() {
		return p.promotedEnd, true
	}
	offset = math.MaxInt64
	for _, s := range found {
		if !s.mirrored && !s.Merged() {
			offset, ok = min(offset, s.committedEnd()), true
		}
	}
	return offset, ok
}

// dropMirroredOrphans removes the mirrored segments that must not be in the manifest. After a promotion, their offsets
// may have been given to other records. Before it, they follow an upload that had not finished.
func (rb *rebuild) dropMirroredOrphans(p *Partition, found []*candidate) []*candidate {
	end, promoted := rb.promotedAt(p, found)
	why := "a mirror wrote it after its topic was promoted"
	if promoted {
		rb.promotedEnds[p.ID] = end
	} else {
		end, why = copiedWithoutGap(p, found), "a mirror wrote it, but the records before it are missing and must be copied first"
	}
	return slices.DeleteFunc(slices.Clone(found), func(s *candidate) bool {
		orphan := s.mirrored && s.EndOffset > end
		if orphan {
			rb.reject(s, why)
		}
		return orphan
	})
}

// copiedWithoutGap returns how far adjacent segments lead from the offsets that are known to be committed. A mirror's
// uploads overlap, so the bucket can have a segment without its predecessor. The mirror would never fill that gap, whereas
// it copies a truncated end again.
func copiedWithoutGap(p *Partition, found []*candidate) int64 {
	committed := p.NextBase()
	var logStart int64
	for _, s := range found {
		logStart = max(logStart, s.logStart)
		if s.Merged() {
			committed = max(committed, s.EndOffset)
		}
	}
	end := max(committed, logStart)
	reached := map[int64]bool{end: true}
	for _, s := range slices.SortedFunc(slices.Values(found), func(a, b *candidate) int { return cmp.Compare(a.BaseOffset, b.BaseOffset) }) {
		if s.BaseOffset >= committed && (s.BaseOffset <= logStart || reached[s.BaseOffset]) {
			reached[s.EndOffset], end = true, max(end, s.EndOffset)
		}
	}
	return end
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

// pauseMirrors adds the mirrors of the backup to the recovered view. Those that still copy are paused, because the backup
// may have missed a promotion that no upload reveals.
func (rb *rebuild) pauseMirrors(v *View) {
	for _, known := range rb.base.mirrors {
		mr := *known
		if mr.Finished = mr.Finished || v.allPromoted(mr.Name); !mr.Finished {
			mr.Paused, mr.Recovered = true, true
			rb.result.PausedMirrors = append(rb.result.PausedMirrors, mr.Name)
		}
		// A group that is not released would take its final offsets from the source, and skip the input of lost output.
		if mr.Finished && !known.Finished && rb.foundForcedPromotion(v, mr.Name) {
			mr.GroupsReleased = true
		}
		v.setMirror(&mr)
	}
}
