package lag

import (
	"github.com/streamhouse/streamhouse/fsm"
)

// arrivals follows a partition of a group's topic in which it has no committed offset.
//
// Such a consumer may have started at the end, where it has nothing to commit, so the records that were already there
// prove nothing. It has to read every later record, wherever it has started. Those records are therefore a lower limit
// of its lag, and show whether it is stuck. They also count without members, so that a dead consumer is noticed.
type arrivals struct {
	// started is set by the first refresh. from is the high watermark in that refresh.
	started bool
	from    int64
	// firstMs is when a refresh first saw a later record, or 0.
	firstMs int64
	// hadMembers is set if the last refresh saw members.
	hadMembers bool
}

// Arrived describes the records that have arrived in a partition while a group had no committed offset in it.
type Arrived struct {
	Records int64
	// Seconds is how long the coordinator has known of the first of them.
	Seconds float64
}

// observe adds a refresh. end is -1 if the partition's leader did not respond.
func (a *arrivals) observe(at place, members int, end, nowMs int64) {
	if members > 0 && !a.hadMembers { // A consumer that restarts may start at the end again.
		*a = arrivals{}
	}
	a.hadMembers = members > 0
	switch {
	case !at.uncommitted:
		*a = arrivals{}
	case end < 0:
	case !a.started:
		a.started, a.from = true, end
	case end <= max(a.from, at.offset):
		a.firstMs = 0
	case a.firstMs == 0:
		a.firstMs = nowMs
	}
}

// arrived returns the arrivals as of the last refresh.
func (t *track) arrived(p *fsm.Partition, nowMs int64) Arrived {
	if t.arrivals.firstMs == 0 {
		return Arrived{}
	}
	return Arrived{
		Records: p.EmptyOffsets().CountMissing(max(t.arrivals.from, t.at.offset), t.end),
		Seconds: float64(max(nowMs-t.arrivals.firstMs, 0)) / 1000,
	}
}
