package share

import (
	"math"

	"github.com/streamhouse/streamhouse/fsm"
)

// passedLocked counts the records that a reset to an offset would drop. Beyond the survey, each offset counts as a record.
func (q *queue) passedLocked(offset int64) (d fsm.ShareDrops) {
	d.Skipped = q.draft.countUnsettled(0, offset) + q.inherited.CountMissing(q.surveyEndLocked(), offset)
	sv := q.currentSurveyLocked()
	if sv == nil {
		return d
	}
	d.Skipped += sv.countUnsettled(0, offset)
	// The survey lacks the records that compaction has removed, and only an admission would count them.
	if from := max(q.draft.next, q.logStart, q.compactedFromLocked()); from < math.MaxInt64 {
		to := min(offset, sv.next)
		if q.manifest.HasTransactions() { // It also lacks markers and aborted records.
			to = min(to, q.manifest.CompactedEnd)
		}
		d.Compacted = q.inherited.CountMissing(from, to) - sv.countUnsettled(from, to)
	}
	return d
}

// countUnsettled counts the unsettled records in [from, to).
func (p *partition) countUnsettled(from, to int64) (n int64) {
	for pg := range p.pagesIn(p.order, from, to) {
		n += int64(chunk{pg.number, pg.unsettled}.within(from, to).size())
	}
	return n
}
