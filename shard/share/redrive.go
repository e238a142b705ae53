package share

import (
	"cmp"
	"context"
	"math"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const redriveSuffix = ".redrive"

// RedriveGroup returns the name of the share group through which a queue's redrives consume its dead letters.
func RedriveGroup(name string) string { return name + redriveSuffix }

// IsRedriveGroup reports whether a name is a result of RedriveGroup. Such a group has fixed configs and no metrics.
func IsRedriveGroup(name string) bool { return strings.HasSuffix(name, redriveSuffix) }

func configOf(view *fsm.View, group string) groupconfig.Share {
	if !IsRedriveGroup(group) {
		return groupconfig.ShareOf(view.GroupConfig(group))
	}
	config := groupconfig.ShareOf(nil)
	config.ReadCommitted, config.DeliveryLimit = true, math.MaxInt32
	return config
}

// Requeue makes settled and dead records available again, with the delivery count 0 and regardless of their keys. If they
// do not all fit, it fails with QUEUE_FULL and changes nothing.
//
// It first saves the lowered start offset. A recovery could otherwise restore the progress of a redrive without its effect.
// In the other order, the retry after a failed save would revive records that workers have accepted meanwhile.
func (l *Leader) Requeue(ctx context.Context, key Key, offsets []int64) (Requeued, error) {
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
		d, lowered = q.draft, progress{Key: q.key, generation: q.saved.Generation, start: min(q.saved.Offset, q.draft.start())}
		for _, offset := range offsets {
			switch {
			case offset < 0 || offset >= q.highWatermark:
				counts.Unknown++
			case offset < q.logStart:
				counts.Deleted++
			default:
				stored, lowered.start = append(stored, offset), min(lowered.start, offset)
			}
		}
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
		c, err = q.requeueLocked(stored)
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

func (q *queue) requeueLocked(offsets []int64) (*commit, error) {
	set, added := setOf(offsets...), 0
	for _, c := range set {
		added += q.draft.settledOf(c).size()
	}
	if capacity := q.capacityLocked(); added > capacity {
		return nil, reason.New(reason.QueueFull, "a partition of queue %q has capacity for %d more unsettled records, but needs %d; "+
			"retry when its consumers have caught up", q.key.Group, capacity, added)
	}
	for _, offset := range offsets {
		delete(q.letters.writing, offset)
	}
	return q.submitLocked(&metav1.ShareStep{Operation: &metav1.ShareStep_Requeue{Requeue: set.proto()}})
}
