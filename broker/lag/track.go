package lag

import (
	"github.com/streamhouse/streamhouse/fsm"
)

// track follows one group in one partition. Monitor.mu guards it.
type track struct {
	// at is the group's place in the last refresh. end is the high watermark in that refresh, or -1 if the leader did
	// not respond.
	at  place
	end int64
	age age
	// refresh is the number of the last refresh that was applied.
	refresh uint64
	// gap is a place from which there are no records up to gapEnd.
	gap    place
	gapEnd int64
	// lastRead is the offset and the time of the last record that was read from the bucket.
	lastRead point
	// awaited is the read that the track is waiting for. readsPaidMs is when its budget of reads is full again.
	awaited     *bucketRead
	readsPaidMs int64
	// neededBucket is set once a refresh has found the oldest unread record only in the bucket.
	neededBucket bool
	history      history
	arrivals     arrivals
}

// firstUnread returns the offset at which to look for the oldest unread record.
func (t *track) firstUnread(at place) int64 {
	if at == t.gap {
		return max(at.offset, t.gapEnd)
	}
	return at.offset
}

// probe returns the query to send to the partition's leader for a group at the given position.
func (t *track) probe(at place) Probe {
	if at.uncommitted || t.age.isExact(at) {
		return Probe{at.partitionID, -1}
	}
	return Probe{at.partitionID, t.firstUnread(at)}
}

// update applies the result of a probe, whose high watermark is -1 if the leader did not respond. It reports whether
// the record must be read from the bucket.
func (t *track) update(p *fsm.Partition, at place, result ProbeResult, nowMs int64) (needsRead bool) {
	t.at, t.end = at, result.HighWatermark
	offset := t.firstUnread(at)
	switch {
	case at.uncommitted:
		t.age = age{}
	case t.age.isExact(at):
		t.age.currentMs = nowMs
	case result.Found:
		t.age = age{at: at, recordMs: recordTime(p, offset, result.TimestampMs, nowMs), exact: true, currentMs: nowMs}
	case t.end >= 0 && offset >= t.end:
		t.age = age{}
	case result.Skipped:
		// The track keeps its age, which moves it forward in the order of the next sample. An estimate replaces the age
		// only if it would expire before then.
		if _, ok := t.age.seconds(at.offset, nowMs+sampleInterval.Milliseconds()); !ok && t.age.recordMs != 0 {
			t.estimate(p, nowMs)
		}
	case offset < p.UploadedEnd:
		// Reads for a group that retention has overtaken would repeat after every trim, for as long as the group exists.
		if at.trimmed && t.estimate(p, nowMs) {
			return false
		}
		// The first read gets one sample interval to complete, so that a series does not start with an estimate.
		if t.neededBucket || t.age.recordMs != 0 {
			t.estimate(p, nowMs)
		}
		t.neededBucket = true
		return true
	}
	return false
}

// estimate sets the age from the manifest, and reports whether that was possible.
func (t *track) estimate(p *fsm.Partition, nowMs int64) bool {
	ms, ok := estimateTime(p, t.firstUnread(t.at), t.lastRead, nowMs)
	if ok {
		t.age = age{at: t.at, recordMs: ms, currentMs: nowMs}
	}
	return ok
}

// finishRead applies the results of Monitor.readTime.
func (t *track) finishRead(r *bucketRead, recordMs, gapEnd int64) {
	if t.awaited == r {
		t.awaited = nil
	}
	switch {
	case gapEnd > 0:
		t.gap, t.gapEnd = r.at, gapEnd
		if t.at == r.at {
			t.age = age{}
		}
	case recordMs != 0:
		t.lastRead = point{r.at.offset, recordMs}
		if t.at == r.at {
			t.age = age{at: r.at, recordMs: recordMs, exact: true, currentMs: r.queuedMs}
		}
	}
}

// seconds returns the lag in seconds of a group at the given place, which may be newer than the last refresh.
func (t *track) seconds(at place, nowMs int64) (float64, bool) {
	if t.end >= 0 && t.firstUnread(at) >= t.end {
		return 0, true
	}
	if at.uncommitted {
		return 0, false
	}
	return t.age.seconds(at.offset, nowMs)
}
