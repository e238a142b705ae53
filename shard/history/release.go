package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// MaxReleasesInFlight limits the objects that have left the release queue and are not deleted or purged yet. It keeps
	// the deletion of a long history from taking the memory that sealing has saved. It separately limits the segments
	// that are unsealed for those purges.
	MaxReleasesInFlight = 100_000
	// smallPercent is the share of that limit up to which a deletion may use the limit a second time. The objects of a
	// large deletion can fill the first for a day, while they wait for their purges. It is also each deletion's share
	// of the second allowance of a purgeBudget.
	smallPercent = 10
	// lostPageGraces is the number of grace periods for which a released reference waits for its lost page.
	lostPageGraces = 7 * 24
)

// deletion describes the references in the release queues that have one time of deletion.
type deletion struct {
	// timeMs is that time, corrected by what the Keeper has seen.
	timeMs   int64
	segments int64
}

// release takes entries from the release queues, which marks their objects for deletion.
//
// A reference first waits until its objects can be deleted or must be purged, because they would only take memory until
// then. The latest deletion goes first, because a large one takes days. The partitions of one deletion advance
// together, in the order of their uploads, because they share objects.
func (k *Keeper) release(ctx context.Context, view *fsm.View) error {
	for start := time.Now(); time.Since(start) < stepTime; view = k.Metadata.View() {
		k.observeDeletions(view)
		heads := k.dueReleases(view)
		if len(heads) == 0 {
			return nil
		}
		inFlight := view.ReleasesInFlight()
		share := max((k.cfg.MaxInFlight-inFlight)/len(heads), k.batchEntries())
		var tasks []task
		for _, ref := range heads {
			limit := k.cfg.MaxInFlight
			if 100*k.deletions[ref.DeletedMs].segments <= smallPercent*int64(limit) {
				limit *= 2
			}
			if n := min(share, int(ref.Page.Segments)); inFlight+n <= limit {
				inFlight += n
				tasks = append(tasks, k.releaseTask(ref, n))
			}
		}
		if err := k.run(ctx, tasks); err != nil || k.Metadata.View().Sealed().Segments >= view.Sealed().Segments {
			return err
		}
	}
	return nil
}

// observeDeletions updates k.deletions. The node that served a deletion may have had a wrong clock, but a deletion that
// is new to the Keeper has happened since it last looked. That holds only if the Keeper also watches the trash, because
// the references of a deleted topic join the release queues at the end of its undelete window.
func (k *Keeper) observeDeletions(view *fsm.View) {
	nowMs, current := clustertime.Now().UnixMilli(), make(map[int64]deletion)
	observe := func(storedMs, segments int64) {
		timeMs := cmp.Or(k.deletions[storedMs].timeMs, min(max(storedMs, k.observedMs), nowMs))
		current[storedMs] = deletion{timeMs, current[storedMs].segments + segments}
	}
	for t := range view.Trash() {
		observe(t.Deletion.DeletedMs, 0)
	}
	for queue := range view.ReleaseQueues() {
		for i := range queue {
			observe(queue[i].DeletedMs, queue[i].Page.Segments)
		}
	}
	k.deletions, k.observedMs = current, nowMs
}

// dueReleases returns the first reference of each release queue that is due, most urgent first.
func (k *Keeper) dueReleases(view *fsm.View) (heads []fsm.Reference) {
	cutoffMs := clustertime.Now().Add(-min(k.cfg.Policy.ObjectGrace, k.cfg.Policy.PurgeWithin)).UnixMilli()
	for queue := range view.ReleaseQueues() {
		i := slices.IndexFunc(queue, func(ref fsm.Reference) bool {
			return k.deletions[ref.DeletedMs].timeMs <= cutoffMs && !k.waits(ref.Object)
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

// releaseTask returns the task that releases the first n entries of a reference. If the page stays lost, the task
// discards the reference instead, because deleted records must not stay forever. The audit then finds the objects as
// orphans.
func (k *Keeper) releaseTask(ref fsm.Reference, n int) task {
	unseal := k.unsealTask(ref, forRelease, func(_ []fsm.PageEntry, i int) bool { return i < n })
	waitedForPage := clustertime.Since(time.UnixMilli(k.deletions[ref.DeletedMs].timeMs))/lostPageGraces >= k.cfg.Policy.ObjectGrace
	return task{ref.Object, func(ctx context.Context) error {
		err := unseal.do(ctx)
		if !page.Damaged(err) || !waitedForPage {
			return err
		}
		k.log.Warn("discarding the reference to a lost page whose records were deleted; the audit will find their objects as orphans",
			"object", ref.Object, "partition_id", ref.PartitionID)
		discard := &metav1.DiscardReference{PartitionId: ref.PartitionID, Page: ref.Object, BaseOffset: ref.BaseOffset}
		_, err = k.propose(ctx, fsm.NewCommand(discard))
		return err
	}}
}
