package share

import (
	"cmp"
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const maxPeekReads = 16

// head has the due time of the first record that has not been admitted, which is the age of a backlog.
type head struct {
	// dueMs is 0 if it is unknown. Unless exact is set, it is that of the record before offset.
	offset, dueMs int64
	exact         bool
}

// runPeeks keeps the statistics true while nobody fetches.
func (t *term) runPeeks(ctx context.Context) {
	for visited := 0; pause.For(ctx, tickAfter(visited)) == nil; {
		queues, failed := t.all(), false
		for _, q := range queues {
			failed = !q.peekWithin(ctx, taskTimeout) || failed
		}
		t.peeksFail.Store(failed)
		visited = len(queues)
	}
}

// peekWithin finds the head of the share partition and extends its survey, and reports whether it ended in time. Other errors
// only leave the statistics as they were, and the next fetch reports them.
func (q *queue) peekWithin(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for i := 0; i < maxPeekReads && ctx.Err() == nil; i++ {
		if found, err := q.peek(ctx, min(1<<(8*min(i, 3)), maxReadBytes)); found || err != nil {
			break
		}
	}
	for i := 0; i < surveyReadsPerTick && ctx.Err() == nil; i++ {
		if done, err := q.extendSurvey(ctx); done || err != nil {
			break
		}
	}
	return ctx.Err() == nil
}

// peek makes at most one read. It admits the markers and delayed records before the first due record, so that they do not
// count as ready. It leaves the due record to a fetch, so that a change of the configs still applies to it.
func (q *queue) peek(ctx context.Context, maxBytes int) (found bool, err error) {
	var d *draft
	err = q.do(func() error {
		d = q.draft
		found = d.next >= q.logStart && (d.next >= q.end || d.head.exact && d.head.offset == d.next)
		// A mirror keeps restarting the queue, which would admit the same records again and again. The survey has them too.
		if _, mirrored := q.view.MirroredTopic(q.key.PartitionID); mirrored && d.sequence == 0 && q.needsSurveyLocked() {
			found = true
		}
		return nil
	})
	if err != nil || found {
		return found, err
	}
	if err := q.catchUp(ctx); err != nil {
		return false, err
	}
	defer q.term.Flush()
	var r *reading
	var a *admission
	err = q.doWith(d, func() error {
		err := cmp.Or(q.discardDeletedLocked(), q.passInheritedLocked())
		r, a = q.newReadingLocked(d.next), q.newAdmissionLocked(0)
		return err
	})
	if err != nil || r.Offset >= r.end {
		return err == nil, err
	}
	r.MaxBytes = maxBytes
	if err := r.run(ctx, q.term.cfg.Node); err != nil {
		return false, err
	}
	if err := a.scan(r); err != nil {
		return false, err
	}
	return a.stopped, q.doWith(d, func() error {
		if r.Offset < q.logStart { // The offsets that the read lacks must count as lost to retention.
			return nil
		}
		if r.lost {
			return q.discardLostLocked(r.Offset, r.end)
		}
		return q.admitLocked(a)
	})
}
