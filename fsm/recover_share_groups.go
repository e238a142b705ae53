package fsm

import "slices"

// generationsPerMs is more than the metadata group can issue in a millisecond.
const generationsPerMs = 1000

// recoverShareGroups adds the share groups of the backup to the recovered view.
//
// Without an offset gap, new records reuse the offsets above a recovered end, so a settled offset up there would skip
// them. For the same reason, a receipt from the lost cluster must not match a new delivery. The backup may have missed
// generations, so the new one comes from the clock.
func (rb *rebuild) recoverShareGroups(v *View) {
	if v.featureLevel < FeatureLevelQueues {
		return
	}
	v.shareGeneration = max(rb.base.shareGeneration+1, uint64(max(rb.in.TimeMs, 0))*generationsPerMs)
	for name, known := range rb.base.shareGroups.All() {
		g := newShareGroup(name)
		g.DeletedTopics = known.DeletedTopics
		for _, t := range rb.base.ShareTopics(known) {
			if _, recovered := v.TopicByUUID(t.UUID); !recovered && v.featureLevel >= FeatureLevelQueueAccounting {
				g.noteDeletedTopic(t.Name) // It was deleted or recreated after the backup.
			}
		}
		for _, t := range v.ShareTopics(known) {
			g.addTopic(t.key(), v.shareGeneration)
			for _, id := range t.PartitionIDs {
				if start, ok := known.starts.Get(id); ok {
					p, _ := v.Partition(id)
					// The queue still has the same records, so its CompactedEnd stays.
					restarted := v.inheritShare(start, p, start.Settled().Within(0, p.NextBase()), start.CompactedEnd)
					g.starts = g.starts.Set(id, restarted)
				}
			}
		}
		for _, old := range slices.AppendSeq(rb.base.ShareTopics(known), rb.base.TrashedShareTopics(known)) {
			t, ok := v.StoredTopic(old.UUID)
			if !ok || !t.Trashed() {
				continue
			}
			g.trashed = g.trashed.Set(string(t.key()), v.shareGeneration)
			for p := range v.PartitionsOf(t) {
				if start, ok := known.starts.Get(p.ID); ok {
					start.setSettled(start.Settled().Within(0, p.NextBase()))
					g.starts = g.starts.Set(p.ID, start)
				}
			}
		}
		v.shareGroups = v.shareGroups.Set(name, g)
	}
}
