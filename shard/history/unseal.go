package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// MaxReleasesInFlight limits the objects that have left the release queue and are not deleted or purged yet. It keeps the
// deletion of a long history from taking the memory that sealing has saved.
const MaxReleasesInFlight = 100_000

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

// release takes entries from the release queues, which marks their objects for deletion.
//
// A reference first waits until its objects can be deleted or must be purged, because they would only take memory until
// then. The latest deletion goes first, so that a small one keeps its deadline while a large one takes days. The
// partitions of one deletion advance together, in the order of their uploads, because they share objects.
func (k *Keeper) release(ctx context.Context, view *fsm.View) error {
	for start := time.Now(); time.Since(start) < stepTime; view = k.Metadata.View() {
		heads := k.dueReleases(view)
		if len(heads) == 0 {
			return nil
		}
		capacity := MaxReleasesInFlight - view.ReleasesInFlight()
		share := max(capacity/len(heads), k.batchEntries())
		var tasks []task
		for _, ref := range heads {
			if capacity < k.batchEntries() {
				break
			}
			n := min(share, capacity, int(ref.Page.Segments))
			capacity -= n
			tasks = append(tasks, k.unsealTask(ref, forRelease, func(_ []fsm.PageEntry, i int) bool { return i < n }))
		}
		if err := k.run(ctx, tasks); err != nil || k.Metadata.View().Sealed().Segments >= view.Sealed().Segments {
			return err
		}
	}
	return nil
}

// dueReleases returns the first reference of each release queue that is due, most urgent first.
func (k *Keeper) dueReleases(view *fsm.View) (heads []fsm.Reference) {
	cutoffMs := time.Now().Add(-min(k.cfg.Policy.ObjectGrace, k.cfg.Policy.PurgeWithin)).UnixMilli()
	for queue := range view.ReleaseQueues() {
		i := slices.IndexFunc(queue, func(ref fsm.Reference) bool {
			return k.deletionTimes.Correct(ref.PartitionID, ref.DeletedMs) <= cutoffMs && !k.waits(ref.Object)
		})
		if i >= 0 {
			heads = append(heads, queue[i])
		}
	}
	slices.SortStableFunc(heads, func(a, b fsm.Reference) int {
		return cmp.Or(cmp.Compare(b.DeletedMs, a.DeletedMs), cmp.Compare(a.FirstUploadMs, b.FirstUploadMs))
	})
	return heads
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
