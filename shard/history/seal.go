package history

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// sealSettled seals the runs that are due in all partitions.
func (k *Keeper) sealSettled(ctx context.Context, view *fsm.View) error {
	now := clustertime.Now()
	// Only a survey finds the dead bytes that a repair or an old release has left, because the metadata has no time for
	// them.
	surveyed := sync.OnceValue(func() map[uint32]*merge.Shard {
		byNumber := make(map[uint32]*merge.Shard)
		for _, s := range k.cfg.Policy.Survey(view, now, merge.Scope{}) {
			byNumber[s.Number] = s
		}
		return byNumber
	})
	var tasks []task
	for t := range view.Topics() {
		_, compacts := t.CompactionConfig()
		if compacts && (view.Sealed().References == 0 || !merge.TooLargeToUnseal(view, t)) {
			continue
		}
		for _, id := range t.PartitionIDs {
			p, _ := view.Partition(id)
			if len(p.Segments) < 3 || compacts && !p.HasSealed() {
				continue
			}
			settled := k.settled(view, t, p, now.UnixMilli())
			if len(k.dueRuns(p, settled)) == 0 {
				continue
			}
			clean := func(i int) bool { return settled(i) && !surveyed()[p.Shard].HasDeadBytes(p.Segments[i].Object) }
			for _, run := range k.dueRuns(p, clean) {
				tasks = append(tasks, k.sealTask(view, p.ID, run))
			}
		}
	}
	rand.Shuffle(len(tasks), func(i, j int) { tasks[i], tasks[j] = tasks[j], tasks[i] }) // No partition always comes last.
	return k.run(ctx, tasks)
}

func (k *Keeper) sealTask(view *fsm.View, partitionID uint64, run []fsm.Segment) task {
	return task{do: func(ctx context.Context) error {
		if err := k.seal(ctx, view, partitionID, run); err != nil {
			return err
		}
		for i := range run {
			if !run[i].Sealed() {
				k.metrics.sealed.Inc()
			}
		}
		return nil
	}}
}

// settled returns a function that reports whether element i of a partition's segments is not expected to change soon.
func (k *Keeper) settled(view *fsm.View, t *fsm.Topic, p *fsm.Partition, nowMs int64) func(i int) bool {
	// The small segments at the end wait for more of their level. There are fewer than 16 for each of about five levels.
	tail := len(p.Segments)
	for tail > max(len(p.Segments)-2*k.batchEntries(), 0) && merge.IsSmall(p.Segments[tail-1]) {
		tail--
	}
	// Once a partition is being trimmed, its first segments are the next to go. finishTrims unseals as many.
	head := 0
	if p.LogStart > 0 {
		head = k.batchEntries()
	}
	mergedEnd := k.cfg.Policy.MergedEnd(t, p)
	return func(i int) bool {
		s := &p.Segments[i]
		if p.PendingExpiry().Overlaps(s.BaseOffset, s.EndOffset) {
			return false
		}
		if s.Sealed() {
			return !k.waits(s.Object) && view.Sealable(p, i)
		}
		_, uploadedMs := s.UploadTimes() // Retention corrects a time in the future, but only in memory.
		return head <= i && i < tail && uploadedMs <= nowMs && (s.EndOffset <= mergedEnd || !merge.IsSmall(*s)) && view.Sealable(p, i)
	}
}

// dueRuns returns the disjoint runs of a partition that should each become a page.
//
// A run takes adjacent references along for as long as the page has capacity, so a partition's pages fill up one after
// the other, and the parts of a reference that was split are joined again. A run with only a few new entries waits for
// more, unless it is full or can no longer grow.
func (k *Keeper) dueRuns(p *fsm.Partition, settled func(i int) bool) (runs [][]fsm.Segment) {
	capacity := int64(k.cfg.PageEntries)
	for from := 0; from < len(p.Segments); {
		to, entries, added := from, int64(0), 0
		for ; to < len(p.Segments) && entries+p.Segments[to].NumSegments() <= capacity && settled(to); to++ {
			if entries += p.Segments[to].NumSegments(); !p.Segments[to].Sealed() {
				added++
			}
		}
		// The last segment is never settled, so the element at index to exists.
		if to-from >= 2 && (added >= k.batchEntries() || entries == capacity || slices.ContainsFunc(p.Segments[to-1:to+1], isSealed)) {
			runs = append(runs, p.Segments[from:to])
		}
		from = max(to, from+1)
	}
	return runs
}

func isSealed(s fsm.Segment) bool { return s.Sealed() }
