package share

import (
	"context"
	"math"
	"math/bits"

	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// surveyReadsPerTick limits what a survey costs while workers drain a backlog faster than it can follow.
const surveyReadsPerTick = 4

// survey holds the records after the next offset in the states in which they would be admitted. The counts of a queue and
// its retention depend on those states, also while nobody fetches. Admitting the records early would fix their states
// before a change of the configs, and would use the capacity of the shard for a backlog. Only the leader has a survey.
type survey struct {
	// partition is nil until the first read. Its next offset is the end of the survey.
	*partition

	rules admissionRules
	// compacted has the offsets that their admission will count as dropped by compaction or retention.
	compacted offsetset.Set
	// foreign has the letters of other queues that a redrive group will pass.
	foreign offsetset.Set
}

// needsSurveyLocked reports whether an unread offset may be something else than a ready record.
func (q *queue) needsSurveyLocked() bool {
	p := q.manifest
	return q.config.Delay || q.config.OrderByKey || p != nil && (p.HasTransactions() || p.FilteredEnd() > q.draft.next) ||
		q.holdsOldLettersLocked()
}

func (q *queue) resetSurveyLocked() {
	if sv := &q.draft.survey; sv.partition != nil {
		q.term.surveyed.Add(-int64(sv.unsettled))
		*sv = survey{}
	}
}

// currentSurveyLocked removes the records that have been admitted or deleted since, and returns the survey or nil.
func (q *queue) currentSurveyLocked() *survey {
	sv, from := &q.draft.survey, q.firstUnreadLocked()
	if sv.partition == nil || sv.next <= from || sv.rules != q.rulesLocked() {
		q.resetSurveyLocked()
		return nil
	}
	before := sv.unsettled
	for sv.unsettled > 0 && sv.start() < from {
		pg := sv.pages[sv.start()/pageOffsets]
		sv.settle(chunk{pg.number, pg.unsettled}.within(0, from))
	}
	q.term.surveyed.Add(int64(sv.unsettled - before))
	sv.compacted, sv.foreign = sv.compacted.From(from), sv.foreign.From(from)
	sv.reindex(q.nowMs)
	return sv
}

// surveyEndLocked returns the first offset that is neither admitted, surveyed nor deleted.
func (q *queue) surveyEndLocked() int64 {
	if sv := q.currentSurveyLocked(); sv != nil {
		return sv.next
	}
	return q.firstUnreadLocked()
}

// extendSurvey makes at most one read, and reports whether the survey is as long as it can be.
func (q *queue) extendSurvey(ctx context.Context) (done bool, err error) {
	var (
		d *draft
		r *reading
		a *admission
	)
	err = q.do(func() error {
		end := q.surveyEndLocked()
		d, a, r = q.draft, q.newAdmissionLocked(math.MaxInt32), q.newReadingLocked(q.inherited.Skip(end))
		if d.survey.partition != nil {
			a.capacity -= d.survey.unsettled
		}
		a.from, a.to, a.capacity = end, end, min(a.capacity, maxShardUnsettled-int(q.term.surveyed.Load()))
		done = !q.needsSurveyLocked() || r.Offset >= r.end || a.capacity <= 0
		return nil
	})
	if err != nil || done {
		return done, err
	}
	r.MaxBytes = maxReadBytes
	if err := r.run(ctx, q.term.cfg.Node); err != nil {
		return false, err
	}
	if err := a.scan(r); err != nil {
		return false, err
	}
	return false, q.doWith(d, func() error {
		if a.from != q.surveyEndLocked() || a.admissionRules != q.rulesLocked() {
			return nil
		}
		sv := &d.survey
		if sv.partition == nil {
			*sv = survey{partition: newPartition(d.generation, a.from), rules: a.admissionRules}
		}
		before := sv.unsettled
		sv.insertRecords(a.records())
		for _, r := range a.compacted.Union(a.missing.Intersect(q.expired())) {
			sv.compacted.Add(r.From, r.To)
		}
		for _, r := range a.foreign {
			sv.foreign.Add(r.From, r.To)
		}
		sv.next = a.to
		q.term.surveyed.Add(int64(sv.unsettled - before))
		return nil
	})
}

// statesBehind returns the records of a surveyed page in each State, given the admitted records before the survey. A record
// that will become a dead letter counts as blocked, because nothing happens to it until it is admitted.
func statesBehind(pg *page, admitted *partition) [Dead + 1]uint64 {
	masks := pg.summary.masks
	behind := pg.withKeysOf(admitted, masks[Ready]|masks[Delayed])
	masks[Ready], masks[Delayed] = masks[Ready]&^behind, masks[Delayed]&^behind
	masks[Blocked], masks[Dead] = masks[Blocked]|behind|masks[Dead], 0
	return masks
}

func (sv *survey) countsBehind(admitted *partition) (c Counts) {
	for _, pg := range sv.pages {
		masks := statesBehind(pg, admitted)
		count := func(s State) int64 { return int64(bits.OnesCount64(masks[s])) }
		c.add(Counts{Ready: count(Ready), Delayed: count(Delayed), Blocked: count(Blocked)})
	}
	return c
}

// appendUnsettled appends the records in a state from an offset on, until dst has limit elements.
func (sv *survey) appendUnsettled(dst []Unsettled, admitted *partition, from int64, state State, limit int) []Unsettled {
	for pg := range sv.pagesIn(sv.order, from, sv.next) {
		if len(dst) >= limit {
			break
		}
		masks := statesBehind(pg, admitted)
		for offset := range (chunk{pg.number, masks[state]}).within(from, sv.next).lowest(limit - len(dst)).offsets {
			dst = append(dst, describe(pg, offset, &masks))
		}
	}
	return dst
}

// withKeysOf returns those of the page's records in mask whose keys have unsettled records in a partition, which may be nil.
func (pg *page) withKeysOf(p *partition, mask uint64) (found uint64) {
	if p == nil || len(p.keys) == 0 {
		return 0
	}
	for offset := range (chunk{pg.number, mask & pg.keyed}).offsets {
		if _, busy := p.keys[pg.link(offset).hash]; busy {
			found |= chunkOf(offset).mask
		}
	}
	return found
}
