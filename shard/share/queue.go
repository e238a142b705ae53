package share

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// reloadPause is how long a share partition rejects requests after a step has failed. Raft rejects steps at once during a
// leader transfer. A fetch that only admits records does not wait for its step, and would otherwise repeat it in a busy loop.
const reloadPause = 20 * time.Millisecond

// queue is the leader's state for one share partition.
type queue struct {
	term *term
	key  Key
	// turn is held by the fetch that is planning, also during its reads. It guards reads.
	turn  chan struct{}
	reads readHints
	// changed wakes the goroutine that serves the watchers.
	changed chan struct{}

	// mu is taken before the locks of the shard.
	mu     sync.Mutex
	closed bool
	conditions
	// draft is nil until it is loaded. loaded is set if there has ever been one.
	draft  *draft
	loaded bool
	// sessions has the time at which each attached member last fetched.
	sessions map[string]time.Time
	watchers watchers
	letters  letterState
	// saveAt is the earliest time for the next save.
	saveAt time.Time
}

// conditions is what a queue has last seen of the clock, the metadata and the shard.
type conditions struct {
	// now is for timeouts, and nowMs is the same instant in the cluster's time, for the times that are stored.
	now    time.Time
	nowMs  int64
	view   *fsm.View
	config groupconfig.Share
	// caughtUp is term.caughtUp from before the view was taken.
	caughtUp bool
	// saved has the generation 0 unless the group consumes the partition.
	saved fsm.ShareStart
	// inherited has the offsets at or above the next one that an earlier generation has settled, and the offset gaps.
	// It may have lower ones too.
	inherited offsetset.Set
	topic     fsm.EffectiveConfig
	// manifest is nil if the view lacks the partition.
	manifest *fsm.Partition
	// end is the end of the partition at the group's isolation level.
	logStart, end, highWatermark int64
	shardUnsettled               int
}

// draft is a copy of a share partition to which the leader applies each step as it queues it. A step names its
// predecessor, so the replicas either reach the same state or reject it.
type draft struct {
	*partition
	inFlight int
	// last is the step that was queued last, or nil.
	last *commit
	// failed is set if a step has failed. The draft is then replaced, once the outcomes of all its steps are known.
	failed   bool
	failedAt time.Time
	timers   map[uint64]*lockTimer
	head     head
	survey   survey
	cache    settledCache
	// expiry is the last one whose records were discarded.
	expiry *fsm.Expiry
}

// accounts reports whether steps and saves may use what fsm.FeatureLevelQueueAccounting has added.
func (c *conditions) accounts() bool { return c.view.FeatureLevel() >= fsm.FeatureLevelQueueAccounting }

func (c *conditions) writesLetters() bool { return c.config.WritesLetters(c.view) }

func (c *conditions) useView(view *fsm.View, key Key) {
	before, gapsBefore := c.saved, c.offsetGaps()
	c.view, c.config = view, configOf(view, key.Group)
	c.saved, _ = view.ShareStart(key.Group, key.PartitionID)
	if c.manifest, _ = view.Partition(key.PartitionID); c.manifest != nil {
		t := view.TopicOf(c.manifest)
		c.logStart, c.topic = c.manifest.LogStart, t.EffectiveConfig()
	}
	gaps := c.offsetGaps()
	if c.saved.Offset != before.Offset || c.saved.EncodedSettled() != before.EncodedSettled() || !slices.Equal(gaps, gapsBefore) {
		c.inherited = c.saved.Settled().Union(gaps)
	}
}

// offsetGaps returns the partition's offset gaps. They count as settled, because they hold no jobs.
func (c *conditions) offsetGaps() offsetset.Set {
	if c.manifest == nil {
		return nil
	}
	return c.manifest.OffsetGaps
}

// do calls f under the queue's lock, with a current draft and conditions. It fails unless the leader holds its lease and
// serves the share partition.
func (q *queue) do(f func() error) error {
	_ = q.term.cfg.Log.Ready() // Wait for a late renewal of the lease outside the lock. refreshLocked reports a failure.
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.refreshLocked(); err != nil {
		return err
	}
	return f()
}

// doWith is like do, for work that is valid only for the draft with which it began.
func (q *queue) doWith(d *draft, f func() error) error {
	return q.do(func() error {
		if q.draft != d {
			return errStaleStep
		}
		return f()
	})
}

func (q *queue) refreshLocked() error {
	cfg := &q.term.cfg
	q.now = time.Now()
	q.nowMs = clustertime.At(q.now).UnixMilli()
	highWatermark, lastStable, err := cfg.Partitions.Ends(q.key.PartitionID)
	if err != nil || q.closed {
		q.noteDeletionLocked()
		return cmp.Or(err, errNotReady)
	}
	q.caughtUp = q.term.caughtUp.Load()
	if view := cfg.Metadata.View(); view != q.view {
		q.noteDeletionLocked()
		q.useView(view, q.key)
	}
	if q.highWatermark, q.end = highWatermark, highWatermark; q.config.ReadCommitted {
		q.end = lastStable
	}
	var generation, sequence uint64
	cfg.Log.Read(func(r *Registry) {
		q.shardUnsettled = r.unsettled
		if p := r.partitions[q.key]; p != nil {
			if generation = p.generation; generation == q.saved.Generation {
				sequence = p.sequence
			}
		}
	})
	switch d := q.draft; {
	case generation > q.view.ShareGeneration():
		return errNotReady
	case q.saved.Generation == 0:
		q.dropDraftLocked()
		if id := q.key.PartitionID; generation > 0 && !q.term.leads(q.view, id) && !q.view.PartitionDeleted(id) {
			return errNotReady // The view lacks a partition that was added to the topic.
		}
		return ErrNotSubscribed
	case d != nil && d.failed && q.now.Sub(d.failedAt) < reloadPause:
		return errNotReady
	case d == nil || d.generation != q.saved.Generation || d.inFlight == 0 && (d.failed || d.sequence != sequence):
		return q.loadLocked()
	case d.failed:
		return errNotReady
	}
	q.draft.reindex(q.nowMs)
	return nil
}

// noteDeletionLocked counts the unsettled records as dropped if their topic has been deleted.
func (q *queue) noteDeletionLocked() {
	if cfg := &q.term.cfg; q.draft != nil && cfg.Metadata.View().PartitionClosed(q.key.PartitionID) {
		cfg.Metrics.count(q.key.Group, &[numEvents]int64{eventRetention: q.statsLocked().Lag()})
		q.dropDraftLocked()
	}
}

// countSkippedLocked counts the records that the start of a new generation has passed over. Without an earlier draft, only a
// recent time tells them from those that an earlier leader has counted.
func (q *queue) countSkippedLocked() {
	skipped := q.saved.Drops.Skipped
	switch d := q.draft; {
	case d != nil && d.generation != q.saved.Generation:
		skipped -= d.drops.Skipped
	case q.loaded || skipped != q.saved.Drops.Total() || q.nowMs-q.saved.Drops.LastMs > taskTimeout.Milliseconds():
		return
	}
	q.term.cfg.Metrics.count(q.key.Group, &[numEvents]int64{eventSkipped: max(skipped, 0)})
}

// loadLocked makes a new draft from the applied state, and starts its lock timers.
func (q *queue) loadLocked() error {
	q.countSkippedLocked()
	q.dropDraftLocked()
	state := &metav1.ShardSharePartition{Generation: q.saved.Generation, NextOffset: q.saved.Offset, Drops: q.saved.Drops.Proto()}
	q.term.cfg.Log.Read(func(r *Registry) {
		if p := r.partitions[q.key]; p != nil && p.generation == q.saved.Generation {
			state = p.proto(q.key)
		}
	})
	p, err := partitionFromProto(state)
	if err != nil {
		return fmt.Errorf("copy the state of queue %q: %w", q.key.Group, err)
	}
	p.reindex(q.nowMs)
	q.draft = &draft{partition: p, timers: make(map[uint64]*lockTimer)}
	for _, l := range state.GetLocks() {
		q.startTimerLocked(l.GetId(), q.term.cfg.Lease)
	}
	if !q.loaded {
		q.loaded = true
		q.refundSessionsLocked()
	}
	signal(q.changed)
	return nil
}

func (q *queue) dropDraftLocked() {
	if q.draft != nil {
		for _, t := range q.draft.timers {
			t.Stop()
		}
		q.resetSurveyLocked()
		q.draft = nil
	}
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.dropDraftLocked()
	q.watchers.signalAll()
	signal(q.changed)
}

// catchUp must precede the first step of a share partition. With a stale view, that step could recreate a deleted queue,
// which would deliver its records again. It must also precede the use of inherited offsets, which a redrive can revive.
func (q *queue) catchUp(ctx context.Context) error {
	if q.term.caughtUp.Load() {
		return nil
	}
	needless := false
	err := q.do(func() error {
		needless = q.draft.sequence != 0 && !q.inheritsLocked()
		return nil
	})
	if err != nil || needless {
		return err
	}
	return q.term.catchUp(ctx)
}

// inheritsLocked reports whether an earlier generation has settled records that are not admitted yet.
func (q *queue) inheritsLocked() bool { return len(q.inherited.From(q.draft.next)) > 0 }

// firstUnreadLocked returns the first offset that is neither admitted nor deleted.
func (q *queue) firstUnreadLocked() int64 { return max(q.draft.next, q.logStart) }

// capacityLocked returns how many more records may become unsettled.
func (q *queue) capacityLocked() int {
	used := q.draft.unsettled
	return max(min(q.config.MaxUnsettled-used, maxShardUnsettled-q.shardUnsettled), minPartitionUnsettled-used, 0)
}

// discardDeletedLocked settles the records that retention has deleted before they were delivered.
func (q *queue) discardDeletedLocked() error {
	if err := q.discardLostLocked(0, q.logStart); err != nil {
		return err
	}
	return q.discardExpiredLocked()
}

// discardLostLocked settles the offsets in [from, to), and counts them as deleted. from must not be above the next offset.
func (q *queue) discardLostLocked(from, to int64) error {
	var deleted offsetSet
	q.draft.collectWaiting(&deleted, from, to, nil)
	if len(deleted) == 0 && q.draft.next >= to {
		return nil
	}
	passed := max(to-q.draft.next, 0)
	_, err := q.submitLocked(&metav1.ShareStep{Operation: &metav1.ShareStep_Discard{Discard: &metav1.ShareDiscard{
		Cause: causeRetention, Offsets: deleted.proto(), LogStartOffset: to, SettledBefore: passed - q.inherited.CountMissing(q.draft.next, to),
	}}})
	return err
}

// maintain does the queue's periodic work, and reports whether the queue is still needed.
func (q *queue) maintain() (needed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	signal(q.changed) // A config or the capacity of the shard may have changed.
	if q.refreshLocked() != nil {
		return q.draft != nil || len(q.watchers.waiting) > 0
	}
	maps.DeleteFunc(q.sessions, func(_ string, last time.Time) bool { return q.now.Sub(last) > q.config.LockDuration+sessionIdleTime })
	_ = q.discardDeletedLocked() // The next tick retries.
	_ = q.discardUnstorableLocked()
	q.startLettersLocked()
	// The drops of dead letters are reported from the saved totals.
	if q.mayExpireLocked() || IsRedriveGroup(q.key.Group) && q.saved.Drops.Max(q.draft.drops) != q.saved.Drops {
		signal(q.term.saveNow)
	}
	return true
}
