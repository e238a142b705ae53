package history

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// finishTrims splits the references that contain their partition's log start offset. The deleted part joins the release
// queue, and the first retained entries return to memory, so that retention can trim them without the page.
func (k *Keeper) finishTrims(ctx context.Context, view *fsm.View) error {
	var tasks []task
	for ref := range view.References() {
		p, ok := view.Partition(ref.PartitionID)
		if !ok || ref.DeletedMs != 0 || ref.BaseOffset >= p.LogStart {
			continue
		}
		ahead := k.batchEntries()
		tasks = append(tasks, k.unsealTask(ref, forTrim, func(entries []fsm.PageEntry, i int) bool {
			return entries[i].EndOffset > p.LogStart && (i < ahead || entries[i-ahead].EndOffset <= p.LogStart)
		}))
	}
	return k.run(ctx, tasks)
}

// unsealExpired unseals the entries that have expired records, so that the merger can rewrite them. A partition gets a
// further page only once the merger has nearly caught up, which limits the entries in memory.
func (k *Keeper) unsealExpired(ctx context.Context, view *fsm.View) error {
	var tasks []task
	unsealed := make(map[uint64]int64)
	for ref := range view.References() {
		p, ok := view.Partition(ref.PartitionID)
		if !ok || ref.DeletedMs != 0 || !p.PendingExpiry().Overlaps(ref.BaseOffset, ref.EndOffset) || k.waits(ref.Object) {
			continue
		}
		if _, counted := unsealed[p.ID]; !counted {
			unsealed[p.ID] = countExpiring(p)
		}
		if unsealed[p.ID] < int64(k.cfg.PageEntries) {
			unsealed[p.ID] += ref.NumSegments()
			tasks = append(tasks, k.unsealTask(ref, forTrim, func(entries []fsm.PageEntry, i int) bool {
				return p.PendingExpiry().Overlaps(entries[i].BaseOffset, entries[i].EndOffset)
			}))
		}
	}
	return k.run(ctx, tasks)
}

// countExpiring returns the number of a partition's segments in memory that have expired records.
func countExpiring(p *fsm.Partition) (n int64) {
	for i := range p.Segments {
		if s := &p.Segments[i]; !s.Sealed() && p.PendingExpiry().Overlaps(s.BaseOffset, s.EndOffset) {
			n++
		}
	}
	return n
}

// unsealCompacted unseals the topics that have become compacted, because a pass works only on entries in memory.
func (k *Keeper) unsealCompacted(ctx context.Context, view *fsm.View) error {
	var tasks []task
	for t := range view.Topics() {
		if _, compacts := t.CompactionConfig(); !compacts || view.Sealed().References == 0 || merge.TooLargeToUnseal(view, t) {
			continue
		}
		for _, id := range t.PartitionIDs {
			p, _ := view.Partition(id)
			for _, ref := range view.ReferencesIn(id, p.LogStart, p.UploadedEnd) {
				tasks = append(tasks, k.unsealTask(ref, forCompaction, func([]fsm.PageEntry, int) bool { return true }))
			}
		}
	}
	return k.run(ctx, tasks)
}
