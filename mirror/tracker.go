package mirror

import (
	"cmp"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/storedtime"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// maxMarks limits the memory of a topic that lags. More marks would make its lag in seconds more precise.
	maxMarks = 32
	// rateSamples is the number of samples in the window over which rates are measured.
	rateSamples = 10
	// freshFor is how long a copy that has reached the last known ends of an idle source counts as having no lag.
	freshFor = 2 * pollTimeout
	// gapThreshold is more than a partition gains between two polls, unless it skips an offset gap. The copy learns the
	// extent of that gap only when it gets there.
	gapThreshold = fsm.OffsetGap / 2

	unknownOffset = -1
)

// mark holds ends that the source had not exceeded at a certain time.
type mark struct {
	timeMs int64
	ends   []int64
}

func (m mark) reachedBy(copied []int64) bool {
	for i, end := range m.ends {
		if i >= len(copied) || copied[i] < end {
			return false
		}
	}
	return true
}

// sample counts what was copied, and the offsets that the source gained, since a tracker was created.
type sample struct{ timeMs, bytes, records, written int64 }

// tracker follows the progress of one topic.
//
// The lag in seconds is the age of the newest mark that the copy has reached. It thus stays small for a busy topic that
// never equals its source, and it does not depend on the timestamps of records, which producers choose.
type tracker struct {
	// sourceEnds holds the last known high watermarks, and err the reason why the last poll did not update all of them.
	sourceEnds []int64
	err        error
	// busy is set if the last poll found new records.
	busy bool
	// pending holds the marks that the copy had not reached at the last poll, oldest first.
	pending   []mark
	reachedMs int64
	// firstCopy holds the last stable offsets at which the first copy ends, once they are known.
	firstCopy *mark

	counted []int64 // the ends of the copy that total covers
	total   sample
	samples []sample // oldest first

	times storedtime.Corrector[struct{}]
}

// observeSource records the result of a poll that started at startMs.
func (tr *tracker) observeSource(t *fsm.Topic, offsets map[source.TopicPartition]source.Offset, startMs int64) {
	tr.busy = false
	for i, tp := range partitionsOf(t.Name, t.NumPartitions()) {
		if i == len(tr.sourceEnds) {
			tr.sourceEnds = append(tr.sourceEnds, unknownOffset)
		}
		end, ok := offsets[tp]
		if !ok || end.Err != nil {
			tr.err = cmp.Or(tr.err, end.Err)
			continue
		}
		if known := tr.sourceEnds[i]; known != unknownOffset {
			if gained := end.Offset - known; gained < gapThreshold {
				tr.total.written += gained
			}
			tr.busy = tr.busy || end.Offset > known
		}
		tr.sourceEnds[i] = end.Offset
	}
	if tr.err == nil {
		tr.addMark(mark{startMs, slices.Clone(tr.sourceEnds)})
	}
}

// addMark keeps the marks evenly spread, by evicting the one whose neighbors are closest.
func (tr *tracker) addMark(m mark) {
	if last := len(tr.pending) - 1; last >= 0 && slices.Equal(tr.pending[last].ends, m.ends) {
		tr.pending[last] = m
		return
	}
	if tr.pending = append(tr.pending, m); len(tr.pending) <= maxMarks {
		return
	}
	span := func(i int) int64 { return tr.pending[i+1].timeMs - tr.pending[i-1].timeMs }
	closest := 1
	for i := 2; i < maxMarks; i++ {
		if span(i) < span(closest) {
			closest = i
		}
	}
	tr.pending = slices.Delete(tr.pending, closest, closest+1)
}

// caughtUpMs returns the latest time that the copy is known to have reached. A time from a clock that was ahead would
// hide all lag.
func (tr *tracker) caughtUpMs(t *fsm.Topic) int64 {
	tr.times.Sweep()
	return max(tr.times.Correct(struct{}{}, tr.reachedMs), tr.times.Correct(struct{}{}, t.Mirror.GetCaughtUpMs()))
}

// reached returns the number of pending marks that the copy has passed, and the last time at which the source had nothing
// that the copy lacks now.
func (tr *tracker) reached(t *fsm.Topic, copied []int64) (marks int, timeMs int64) {
	timeMs = tr.caughtUpMs(t)
	for i, m := range slices.Backward(tr.pending) {
		if m.reachedBy(copied) {
			return i + 1, max(timeMs, m.timeMs)
		}
	}
	return 0, timeMs
}

// advance forgets the marks that the copy has passed.
func (tr *tracker) advance(t *fsm.Topic, copied []int64) {
	var marks int
	marks, tr.reachedMs = tr.reached(t, copied)
	tr.pending = slices.Delete(tr.pending, 0, marks)
	if first := tr.firstCopy; first != nil && first.reachedBy(copied) {
		tr.reachedMs, tr.firstCopy = max(tr.reachedMs, first.timeMs), nil
	}
}

// observeCopy counts the segments that were added since the last call. The ends alone would mislead, because the copy
// of a trimmed partition begins with a jump to the source's log start offset.
func (tr *tracker) observeCopy(view *fsm.View, t *fsm.Topic, nowMs, windowMs int64) {
	for i, from := range tr.counted {
		p, _ := view.Partition(t.PartitionIDs[i])
		for j := len(p.Segments) - 1; j >= 0 && p.Segments[j].EndOffset > from; j-- {
			seg := &p.Segments[j]
			added := p.CountOffsets(max(seg.BaseOffset, from), seg.EndOffset) // A merged segment is only partly new.
			tr.total.records += added
			tr.total.bytes += int64(float64(seg.SizeBytes) * float64(added) / float64(max(p.CountOffsets(seg.BaseOffset, seg.EndOffset), 1)))
		}
	}
	tr.counted, tr.total.timeMs = copiedEnds(view, t), nowMs
	if n := len(tr.samples); n == 0 || nowMs-tr.samples[n-1].timeMs >= windowMs/rateSamples {
		tr.samples = append(tr.samples, tr.total)
	}
	for len(tr.samples) > 2 && nowMs-tr.samples[1].timeMs >= windowMs {
		tr.samples = slices.Delete(tr.samples, 0, 1)
	}
}

// progress says how far one or more topics are behind. Its rates are per second.
type progress struct {
	// lagRecords covers the partitions whose ends are known.
	lagRecords, lagMs               int64
	recordsUnknown, secondsUnknown  bool
	byteRate, recordRate, writeRate float64
	// outdated means that the source's ends have not been read recently.
	outdated bool
}

// progress compares the copy with what is known about the source. The tracker may be nil.
func (tr *tracker) progress(t *fsm.Topic, copied []int64, nowMs int64) (p progress) {
	if tr == nil {
		return progress{recordsUnknown: true, secondsUnknown: true}
	}
	for i, end := range copied {
		theirs := tr.sourceEnd(i)
		p.recordsUnknown = p.recordsUnknown || theirs == unknownOffset
		p.lagRecords += max(0, theirs-end)
	}
	_, reachedMs := tr.reached(t, copied)
	// An upload often passes the ends of the last poll, but a busy source has newer records by then.
	age := nowMs - reachedMs
	if p.outdated = tr.err != nil || age > freshFor.Milliseconds(); p.outdated || tr.busy || p.lagRecords > 0 {
		p.lagMs = max(0, age)
	}
	if first := tr.samples[0]; tr.total.timeMs > first.timeMs {
		seconds := float64(tr.total.timeMs-first.timeMs) / 1000
		p.byteRate = float64(tr.total.bytes-first.bytes) / seconds
		p.recordRate = float64(tr.total.records-first.records) / seconds
		p.writeRate = float64(tr.total.written-first.written) / seconds
	}
	return p
}

// sourceEnd returns a partition's last known high watermark, or unknownOffset. The tracker may be nil.
func (tr *tracker) sourceEnd(partition int) int64 {
	if tr == nil || partition >= len(tr.sourceEnds) {
		return unknownOffset
	}
	return tr.sourceEnds[partition]
}

func (p *progress) add(o progress) {
	p.outdated = p.outdated || o.outdated
	p.lagRecords, p.lagMs = p.lagRecords+o.lagRecords, max(p.lagMs, o.lagMs)
	p.recordsUnknown, p.secondsUnknown = p.recordsUnknown || o.recordsUnknown, p.secondsUnknown || o.secondsUnknown
	p.byteRate, p.recordRate, p.writeRate = p.byteRate+o.byteRate, p.recordRate+o.recordRate, p.writeRate+o.writeRate
}

func (p *progress) proto() *streamhousev1.MirrorProgress {
	out := &streamhousev1.MirrorProgress{BytesPerSecond: p.byteRate, RecordsPerSecond: p.recordRate}
	if !p.secondsUnknown {
		out.LagSeconds = new(float64(p.lagMs) / 1000)
	}
	if p.recordsUnknown {
		return out
	}
	out.LagRecords = new(p.lagRecords)
	switch {
	case p.lagRecords == 0 && !p.outdated:
		out.RemainingSeconds = new(0.0)
	case p.lagRecords > 0 && p.recordRate > p.writeRate:
		out.RemainingSeconds = new(float64(p.lagRecords) / (p.recordRate - p.writeRate))
	}
	return out
}
