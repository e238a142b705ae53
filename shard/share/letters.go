package share

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// maxLetterWriters limits the share partitions of a shard that write dead letters at the same time.
	maxLetterWriters   = 4
	maxLettersPerWrite = 500
)

var letterCauses = [...]Cause{rejected: Rejected, exhausted: Exhausted, malformed: MalformedDueTime, tooLate: LateDueTime}

// OversizedError is the error of Node.WriteDeadLetters if all letters up to the offset Through are too large.
type OversizedError struct {
	Cause   error
	Through int64
}

// Error implements error.
func (e *OversizedError) Error() string { return e.Cause.Error() }

// letterState is the state of a queue's task that writes dead letters.
type letterState struct {
	running bool
	// writing has the offsets whose letters are being written. A requeue removes its offsets, because a record that dies
	// again needs another letter.
	writing map[int64]bool
	// from is where the next write starts. It is 0 unless oversized letters would hold up the others.
	from int64
	// failure is the error of the last write, or empty.
	failure string
}

// lacksLetterTopic reports whether the automatic letters cannot be stored until an operator acts, because their topic
// cannot be created or is read-only.
func (c *conditions) lacksLetterTopic() bool {
	if c.manifest == nil || !c.config.AutomaticLetters(c.view) {
		return false
	}
	t := c.view.TopicOf(c.manifest)
	return t.Mirrored() || fsm.ValidateName(fsm.LetterTopicName(t.Name)) != nil
}

// discardUnstorableLocked settles the dead records that have been deleted while they had no topic for their letters.
// Their letters could no longer have copies, and the dead records would fill the partition.
func (q *queue) discardUnstorableLocked() error {
	if q.draft.index.counts.Dead == 0 || !q.lacksLetterTopic() {
		return nil
	}
	var deleted offsetSet
	for _, r := range offsetset.Below(q.logStart).Union(q.expired()) {
		for _, c := range q.draft.inState(Dead, r.From, r.To) {
			deleted.add(c)
		}
	}
	return q.discardLocked(causeLetterIncomplete, deleted)
}

func (q *queue) startLettersLocked() {
	if !q.letters.running && q.draft.index.counts.Dead > 0 && q.term.cfg.Node != nil {
		q.letters.running = true
		q.term.spawn(q.runLetters)
	}
}

// runLetters writes dead letters until no record is dead.
func (q *queue) runLetters(ctx context.Context) {
	backoff := pause.Backoff{Min: 250 * time.Millisecond, Max: 4 * time.Second}
	for q.needsLetters() {
		select {
		case q.term.letterTurns <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := q.writeLetters(ctx)
		<-q.term.letterTurns
		if err == nil {
			backoff.Reset()
		} else if pause.For(ctx, pause.Aligned(backoff.Next())) != nil {
			return
		}
	}
}

// needsLetters reports whether the task must go on, and otherwise notes that it has ended.
func (q *queue) needsLetters() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.draft == nil || q.draft.index.counts.Dead == 0 {
		q.letters = letterState{}
	}
	return q.letters.running
}

// writeLetters stores the letters of the lowest dead records, and only then discards those records.
func (q *queue) writeLetters(ctx context.Context) error {
	defer q.term.Flush()
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	var (
		d       *draft
		death   *commit
		config  groupconfig.Share
		letters []Letter
		writes  bool
	)
	err := q.do(func() error {
		d, death, config, letters = q.draft, q.draft.last, q.config, q.nextLettersLocked()
		writes = q.writesLetters()
		if len(letters) == 0 {
			q.letters.from = 0
			letters = q.nextLettersLocked()
		}
		return nil
	})
	if err = cmp.Or(err, q.term.await(ctx, death)); err != nil || len(letters) == 0 {
		return err
	}
	cause, done := causeNoLetter, len(letters)
	if writes {
		cause = causeLetterStored
		done, err = q.term.cfg.Node.WriteDeadLetters(ctx, q.key, config, letters)
		if !errors.Is(ctx.Err(), context.Canceled) {
			q.reportLetters(letters, done, err)
		}
	} else if err := q.term.catchUp(ctx); err != nil { // A stale view may lack the topic that an earlier leader knew.
		return err
	}
	return cmp.Or(err, q.doWith(d, func() error {
		var finished, incomplete offsetSet
		for _, l := range letters[:done] {
			switch {
			case !q.letters.writing[l.Offset], cause == causeNoLetter && q.writesLetters():
			case l.Gone && q.accounts():
				incomplete.add(chunkOf(l.Offset))
			default:
				finished.add(chunkOf(l.Offset))
			}
		}
		return cmp.Or(q.discardLocked(cause, finished), q.discardLocked(causeLetterIncomplete, incomplete))
	}))
}

func (q *queue) nextLettersLocked() (letters []Letter) {
	q.letters.writing = make(map[int64]bool)
	for pg, c := range q.draft.inState(Dead, q.letters.from, q.draft.next) {
		for offset := range c.offsets {
			s := pg.statusAt(offset)
			letters = append(letters, Letter{Offset: offset, Deliveries: int(s.deliveries), Cause: letterCauses[s.state]})
			if q.letters.writing[offset] = true; len(letters) == maxLettersPerWrite {
				return letters
			}
		}
	}
	return letters
}

// reportLetters counts the outcome of a write, decides where the next one starts, and logs the first of a series of failures.
func (q *queue) reportLetters(letters []Letter, stored int, err error) {
	events, failure := [numEvents]int64{eventLetter: int64(stored)}, ""
	if err != nil {
		events[eventLetterError], failure = 1, strings.ToValidUTF8(err.Error(), "\uFFFD")
	}
	q.term.cfg.Metrics.count(q.key.Group, &events)
	q.mu.Lock()
	first := q.letters.failure == ""
	q.letters.failure = failure
	full := len(letters) == maxLettersPerWrite
	if e, ok := errors.AsType[*OversizedError](err); ok && (full || e.Through < letters[len(letters)-1].Offset) {
		q.letters.from = e.Through + 1
	} else if err != nil || !full {
		q.letters.from = 0
	}
	q.mu.Unlock()
	if err != nil && first {
		q.term.cfg.Logger.Warn("failed to write dead letters; retrying", "queue", q.key.Group, "partition_id", q.key.PartitionID, "error", err)
	}
}
