package share

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// RedriveGroup returns the name of the share group through which a queue's redrives consume its dead letters.
func RedriveGroup(name string) string { return name + fsm.RedriveSuffix }

// IsRedriveGroup reports whether a name is a result of RedriveGroup. Such a group has fixed configs, and admits only
// the letters of its queue.
func IsRedriveGroup(name string) bool { return strings.HasSuffix(name, fsm.RedriveSuffix) }

func configOf(view *fsm.View, group string) groupconfig.Share {
	if !IsRedriveGroup(group) {
		return groupconfig.ShareOf(view.GroupConfig(group))
	}
	config := groupconfig.ShareOf(nil)
	config.ReadCommitted, config.DeliveryLimit, config.DropFailed = true, math.MaxInt32, true
	return config
}

// hasFormerLettersLocked reports whether the share partition belongs to a redrive group, and has the automatic letters
// of a topic that was removed from its queue. No redrive covers those.
func (q *queue) hasFormerLettersLocked() bool {
	name, redrives := strings.CutSuffix(q.key.Group, fsm.RedriveSuffix)
	if !redrives || q.manifest == nil {
		return false
	}
	g, exists := q.view.ShareGroup(name)
	jobs, automatic := q.view.JobTopic(q.view.TopicOf(q.manifest))
	return exists && automatic && !g.HasTopic(jobs.UUID)
}

// Requeue makes settled and dead records available again, with the delivery count 0. keyHashes has the XXH64 of the keys, by
// offset. If the records do not all fit, Requeue fails with QUEUE_FULL and changes nothing.
//
// It first saves that they are unsettled. A recovery could otherwise restore the progress of a redrive without its effect.
// In the other order, the retry after a failed save would revive records that workers have accepted meanwhile.
func (l *Leader) Requeue(ctx context.Context, key Key, offsets []int64, keyHashes map[int64]uint64) (Requeued, error) {
	q, err := l.queue(key)
	if err == nil {
		err = q.catchUp(ctx)
	}
	if err == nil {
		err = q.term.beginSave(ctx)
	}
	if err != nil {
		return Requeued{}, err
	}
	defer q.term.endSave()
	var counts Requeued
	var stored []int64
	var d *draft
	var lowered progress
	err = q.do(func() error {
		d, lowered = q.draft, q.progressLocked()
		deletedEnd := q.deletedEnd(offsets)
		for _, offset := range offsets {
			switch {
			case offset < 0 || offset >= q.highWatermark:
				counts.Unknown++
			case offset < deletedEnd:
				counts.Deleted++
			default:
				stored, lowered.retainFrom = append(stored, offset), min(lowered.retainFrom, offset)
			}
		}
		lowered.settled = newSettledOffsets(lowered.settled.Intersect(q.saved.Settled()).Without(setOf(stored...).ranges()))
		return nil
	})
	if counts.Requeued = len(stored); err != nil || len(stored) == 0 {
		return counts, err
	}
	if err := q.establish(ctx, d); err != nil {
		return Requeued{}, err
	}
	if err := q.term.proposeOffsets(ctx, []progress{lowered}); err != nil {
		return Requeued{}, reason.New(reason.ReplicaNotReady, "failed to save the queue's start offset before the redrive: %s", err)
	}
	var c *commit
	err = q.doWith(d, func() (err error) {
		if slices.Min(stored) < q.deletedEnd(stored) { // Retention has overtaken the save. The retry counts the record as deleted.
			return errStaleStep
		}
		c, err = q.requeueLocked(stored, keyHashes)
		return err
	})
	if err = cmp.Or(err, l.await(ctx, c)); err != nil {
		return Requeued{}, err
	}
	return counts, nil
}

// establish waits until the replicas have the generation of a draft. Until then, the saved offset is where the generation
// starts, so lowering it would make another leader deliver every record in between.
func (q *queue) establish(ctx context.Context, d *draft) error {
	var last *commit
	err := q.doWith(d, func() (err error) {
		if last = d.last; d.sequence == 0 {
			last, err = q.submitLocked(&metav1.ShareStep{Operation: &metav1.ShareStep_Requeue{Requeue: &metav1.ShareOffsetSet{}}})
		}
		return err
	})
	return cmp.Or(err, q.term.await(ctx, last))
}

func (q *queue) requeueLocked(offsets []int64, keyHashes map[int64]uint64) (*commit, error) {
	set, added := setOf(offsets...), 0
	for _, c := range set {
		added += q.draft.settledOf(c).size()
	}
	if capacity := q.capacityLocked(); added > capacity {
		return nil, reason.New(reason.QueueFull, "a partition of queue %q has capacity for %d more unsettled records, but needs %d; "+
			"retry when its consumers have caught up, or raise %s", q.key.Group, capacity, added, groupconfig.MaxUnsettled)
	}
	for _, offset := range offsets {
		delete(q.letters.writing, offset)
	}
	q.resetSurveyLocked() // It may have passed one of the records as inherited.
	st := &metav1.ShareStep{Operation: &metav1.ShareStep_Requeue{Requeue: set.proto()}}
	if q.config.OrderByKey && q.accounts() {
		st.RequeueKeys = keysOf(set, keyHashes)
	}
	return q.submitLocked(st)
}

func keysOf(set offsetSet, keyHashes map[int64]uint64) *metav1.ShareRecords {
	keys := &metav1.ShareRecords{}
	var keyed offsetSet
	for _, c := range set {
		for offset := range c.offsets {
			if hash, ok := keyHashes[offset]; ok {
				keyed.add(chunkOf(offset))
				keys.KeyHashes = append(keys.KeyHashes, hash)
			}
		}
	}
	keys.Keyed = keyed.proto()
	return keys
}
