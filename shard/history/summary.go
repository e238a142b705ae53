package history

import (
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/inventory"
)

// Summary describes which part of a manifest is in memory, and which is sealed.
type Summary struct {
	// Entries counts the segments and the page references in memory.
	Entries int64
	// SealedSegments are retained, and QueuedSegments wait in the release queue.
	SealedSegments, QueuedSegments int64
	// References includes those in the release queue. PageBytes is the size of one copy of their pages.
	References, PageBytes int64
	// NewestGeneration and UnsweptGenerations are 0 below fsm.FeatureLevelHistory.
	NewestGeneration, UnsweptGenerations uint32
	// AuditRatio is the share of the swept generations that the audit's current pass has covered. It is 1 between two
	// passes, and 0 before the first. AuditedMs is when the last full pass ended, or 0.
	AuditRatio float64
	AuditedMs  int64
	// Compacted lists the compacted topics that have sealed segments, sorted by name.
	Compacted []CompactedTopic
	// SealedShards holds the shards whose partitions have sealed segments.
	SealedShards map[uint32]bool
}

// CompactedTopic is a topic that became compacted after it was sealed.
type CompactedTopic struct {
	Name string
	// State is merge.CompactionUnsealing or merge.CompactionTooLarge.
	State                    merge.CompactionState
	Segments, SealedSegments int64
}

// Summarize describes the manifest of a view. It takes time in proportion to the partitions and the entries in memory.
func Summarize(view *fsm.View) *Summary {
	g := view.Generations()
	s := &Summary{
		References: view.Sealed().References, NewestGeneration: g.Newest, AuditedMs: g.AuditedMs, SealedShards: make(map[uint32]bool),
	}
	if g.Newest > 0 {
		s.UnsweptGenerations = g.Newest - g.FirstUnswept + 1
	}
	if s.AuditRatio = inventory.AuditProgress(g); g.AuditNext == 0 && g.AuditEndedMs != 0 {
		s.AuditRatio = 1
	}
	for t := range view.StoredTopics() {
		s.addTopic(view, t)
	}
	pages := make(map[string]bool) // The parts of a split reference share a page.
	for ref := range view.References() {
		if ref.DeletedMs != 0 {
			s.Entries++
			s.QueuedSegments += ref.Page.Segments
		}
		if !pages[ref.Object] {
			pages[ref.Object] = true
			sizeBytes, _ := view.ObjectBytes(ref.Object)
			s.PageBytes += int64(sizeBytes) //nolint:gosec // No page has 2^63 bytes.
		}
	}
	return s
}

func (s *Summary) addTopic(view *fsm.View, t *fsm.Topic) {
	var segments, sealed int64
	for _, id := range t.PartitionIDs {
		p, _ := view.Partition(id)
		s.Entries += int64(len(p.Segments))
		if s.References == 0 {
			continue
		}
		for i := range p.Segments {
			segments += p.Segments[i].NumSegments()
			if p.Segments[i].Sealed() {
				sealed += p.Segments[i].Page.Segments
				s.SealedShards[p.Shard] = true
			}
		}
	}
	if sealed == 0 {
		return
	}
	s.SealedSegments += sealed
	if _, compacts := t.CompactionConfig(); compacts && !t.Trashed() {
		state := merge.CompactionUnsealing
		if merge.TooLargeToUnseal(view, t) {
			state = merge.CompactionTooLarge
		}
		s.Compacted = append(s.Compacted, CompactedTopic{Name: t.Name, State: state, Segments: segments, SealedSegments: sealed})
	}
}
