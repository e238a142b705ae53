package ledger

import (
	"fmt"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// fate is what happens to a job before a worker accepts it.
type fate int

const (
	plain    fate = iota
	delayed       // it has a due time
	retried       // its first delivery is released with a delay
	rejected      // its first delivery is rejected
	parked        // it is released with a delay that only a recovery ends
)

type job struct {
	fate        fate
	key, value  string
	sent, due   time.Time
	partition   history.Partition
	incarnation string
	epoch       int
	// acknowledged is set if the writer got the offset, and no recovery has lost the record since.
	acknowledged bool
	offset       int64
	// waits is set if the job was stored before its due time, or in a retained backlog.
	// retrying is set if it was released in this recovery epoch.
	waits, retrying bool
	// expired is set if the job may have outlived the retention as a backlog before its first delivery. Retention may then be
	// deleting it already, and a release comes too late to keep it.
	expired    bool
	deliveries int
	// mayBeAccepted and mayBeDead include the attempts whose outcome is unknown.
	mayBeAccepted, mayBeDead bool
	// acceptedAt is when an accept was first confirmed in this recovery epoch. everAccepted also covers earlier ones.
	acceptedAt   time.Time
	everAccepted bool
	// old is set if the job was accepted so long before a recovery that it must not be repeated.
	old bool
}

// String returns the job's value and fate.
func (j *job) String() string {
	return fmt.Sprintf("%s (%s)", j.value, [...]string{"plain", "delayed", "retried", "rejected", "parked"}[j.fate])
}

func (j *job) record() *streamhousev1.Record {
	return &streamhousev1.Record{Key: []byte(j.key), Value: []byte(j.value), Headers: []*streamhousev1.Header{{Key: tenantHeader, Value: []byte("of " + j.value)}}}
}

// isCompleteIn reports whether a record with the job's value also has its key and its header.
func (j *job) isCompleteIn(r *streamhousev1.ConsumedRecord) bool {
	return string(r.GetKey()) == j.key && slices.ContainsFunc(r.GetHeaders(), func(h *streamhousev1.Header) bool {
		return h.GetKey() == tenantHeader && string(h.GetValue()) == "of "+j.value
	})
}

// settle records an attempt. result is nil if the request has failed.
func (j *job) settle(action streamhousev1.SettleAction, result *streamhousev1.SettleResult) {
	confirmed := result != nil && result.GetError() == nil
	if action == streamhousev1.SettleAction_SETTLE_ACTION_RELEASE {
		j.retrying = j.retrying || confirmed
	}
	if action == streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT {
		j.mayBeAccepted = j.mayBeAccepted || result.GetError().GetReason() != streamhousev1.ErrorReason_ERROR_REASON_LOCK_LOST
		if confirmed && j.acceptedAt.IsZero() {
			j.acceptedAt, j.everAccepted = time.Now(), true
		}
	}
}

// Totals counts what the checks have covered.
type Totals struct {
	// Acknowledged counts the jobs that had to be accounted for. Waited counts those of them with a delay or a retry, and Dropped
	// those that were neither accepted nor dead-lettered.
	Acknowledged, Waited, Dropped int
	// Letters counts the complete letters, and Copied the jobs that redrives have written again.
	Letters, Copied int
	// Old counts the jobs that a recovery was not allowed to repeat.
	Old int
}

// book has the history of the jobs, and checks it.
type book struct {
	jobs    []*job
	byValue map[string]*job
	epoch   int
	// recreated and redrivenEarly are set once a recreation or a redrive was attempted before the end.
	recreated, redrivenEarly bool
	totals                   Totals
	violations               []history.Violation
}

// ending is the state of the drained queue.
type ending struct {
	// incarnations and dropped have an entry for each topic.
	incarnations map[string]string
	dropped      map[string]int
	// letters has those that existed before the last redrive, and droppedLetters counts those that never got one.
	letters        []*streamhousev1.ConsumedRecord
	droppedLetters int
}

// maxViolations keeps a report readable.
const maxViolations = 10

func (b *book) report(kind history.Kind, topic, format string, args ...any) {
	if len(b.violations) < maxViolations {
		b.violations = append(b.violations, history.Violation{Kind: kind, Partition: history.Partition{Topic: topic, Number: -1}, Text: fmt.Sprintf(format, args...)})
	}
}

func (b *book) add(j *job) {
	j.value, j.epoch, j.sent = fmt.Sprint("task#", len(b.jobs)), b.epoch, time.Now()
	b.jobs, b.byValue[j.value] = append(b.jobs, j), j
}

// age marks the accepted jobs as old, except in the topic whose recreation a recovery may undo.
func (b *book) age() {
	for _, j := range b.jobs {
		j.old = j.everAccepted && j.partition.Topic == GrowingTopic
	}
}

func (b *book) recover(ends map[history.Partition]int64) {
	b.epoch++
	for _, j := range b.jobs {
		j.acknowledged = j.acknowledged && (ends == nil || j.offset < ends[j.partition])
		j.acceptedAt, j.retrying = time.Time{}, false
		if j.old {
			b.totals.Old++
		}
	}
}

// deliver checks a delivery whose request started at begin, and returns its job, or nil. Only a job that may have a letter
// can return after an accept, because a letter may be duplicated, and a redrive may be repeated.
func (b *book) deliver(topic string, r *streamhousev1.ConsumedRecord, begin time.Time) *job {
	j := b.byValue[string(r.GetValue())]
	if j == nil || j.partition.Topic != topic {
		b.report(history.Phantom, topic, "no writer has sent %v", r)
		return nil
	}
	if j.deliveries++; j.deliveries == 1 {
		j.expired = time.Since(j.sent) >= retention
	}
	switch {
	case !j.isCompleteIn(r):
		b.report(history.Torn, topic, "%s was delivered without its key or its header: %v", j, r)
	case j.mayBeDead:
	case !j.acceptedAt.IsZero() && j.acceptedAt.Before(begin):
		b.report(history.Redelivered, topic, "%s was accepted and has no letter, but was delivered again from offset %d", j, r.GetOffset())
	case j.old && j.acceptedAt.IsZero():
		b.report(history.Redelivered, topic, "a recovery has repeated %s, which was accepted long before it", j)
	}
	return j
}

// check returns all violations.
func (b *book) check(end ending) []history.Violation {
	lettered := make(map[*job]bool)
	for _, r := range end.letters {
		switch j := b.byValue[string(r.GetValue())]; {
		case j == nil: // A letter without a payload accounts for no job.
		case !j.mayBeDead:
			b.report(history.Phantom, j.partition.Topic, "%s has a letter, but was never rejected", j)
		case !j.isCompleteIn(r):
			b.report(history.Torn, j.partition.Topic, "the letter of %s lacks its key or its header: %v", j, r)
		default:
			lettered[j] = true
		}
	}
	if end.droppedLetters > 0 && b.epoch == 0 { // A recovery may repeat a redrive, whose letters are then gone.
		b.report(history.Lost, Queue, "the queue reports that %d letters were deleted before their redrive", end.droppedLetters)
	}
	b.totals.Letters = len(lettered)
	for _, topic := range []string{GrowingTopic, RecreatedTopic} {
		b.checkTopic(topic, end, lettered)
	}
	return b.violations
}

// checkTopic compares the jobs that were never accepted with the drops that the queue reports.
func (b *book) checkTopic(topic string, end ending, lettered map[*job]bool) {
	// The deletion of a topic also takes the jobs that an earlier redrive has brought back.
	keepsRedriven := topic != RecreatedTopic || !b.recreated || !b.redrivenEarly
	var missing []*job
	mayBeDropped := 0
	for _, j := range b.jobs {
		if j.partition.Topic != topic {
			continue
		}
		if !j.everAccepted || j.mayBeDead {
			mayBeDropped++
		}
		stored := j.acknowledged && j.incarnation == end.incarnations[topic]
		if stored {
			b.totals.Acknowledged++
		}
		waited := stored && (j.waits || j.retrying && !j.expired)
		if waited {
			b.totals.Waited++
		}
		switch {
		case j.mayBeAccepted:
		case waited && !lettered[j]:
			b.report(history.Lost, topic, "%s at offset %d of partition %d was dropped while it waited; it was sent at %s and had %d deliveries",
				j, j.offset, j.partition.Number, j.sent.Format(time.TimeOnly), j.deliveries)
		case lettered[j] && keepsRedriven, stored && !lettered[j]:
			missing = append(missing, j)
		}
	}
	b.totals.Dropped += len(missing)
	if dropped := end.dropped[topic]; len(missing) > dropped {
		b.report(history.Lost, topic, "the queue reports %d drops, but after a redrive of all letters, %d jobs were never accepted: %v", dropped, len(missing), missing)
	} else if dropped > mayBeDropped && b.epoch == 0 { // A recovery may repeat an accepted job, which can then be dropped.
		b.report(history.WrongCount, topic, "the queue reports %d drops, but all except %d jobs were accepted", dropped, mayBeDropped)
	}
}
