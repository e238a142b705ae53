package lag

import (
	"math"
	"slices"
)

// Outlook says how the lag of a group is developing.
type Outlook string

// The outlooks.
const (
	// CaughtUp means that the group reads records within a few seconds of their arrival.
	CaughtUp Outlook = "caught_up"
	// Unknown means that the high watermark is unavailable or that too few commits have been seen.
	Unknown       Outlook = "unknown"
	CatchingUp    Outlook = "catching_up"
	KeepingPace   Outlook = "keeping_pace"
	FallingBehind Outlook = "falling_behind"
	// NoCommit means that the partition has records but no committed offset, so the group's position is unknown.
	NoCommit Outlook = "no_commit"
	// Stalled means that the group has lag, and either has no members or has stopped committing.
	Stalled Outlook = "stalled"
)

// bySeverity orders the outlooks. A group has the most severe outlook of its partitions.
var bySeverity = []Outlook{CaughtUp, Unknown, CatchingUp, KeepingPace, NoCommit, FallingBehind, Stalled}

const (
	// windowMs is the period over which rates are measured, and minSpanMs is the shortest period that gives a rate.
	windowMs  = 60_000
	minSpanMs = 4_000
	// steadySpanMs is the shortest period in which a difference of 5% between the rates stands out from batching.
	steadySpanMs = 20_000
	// A group is caught up if a commit covers every record that existed caughtUpMs earlier. It stays caught up until a
	// commit is twice as far behind, so that a group near the threshold does not alternate between two outlooks.
	caughtUpMs = 5_000
	// A group with lag is stalled if it does not advance for 2.5 times as long as its recent commits took, within these
	// limits. Until one of its commits has been timed, firstStallTimeoutMs allows for a commit interval of one minute.
	minStallTimeoutMs   = 30_000
	maxStallTimeoutMs   = 300_000
	firstStallTimeoutMs = 75_000
	// minBurst is the number of unread records that never casts doubt on a group that was caught up at its last commit.
	minBurst = 100
)

// Trend describes how the lag of a group is developing, in one partition or in all. Unknown values are nil.
type Trend struct {
	Outlook Outlook
	// ProduceRate and ConsumeRate are in records per second.
	ProduceRate, ConsumeRate *float64
	// CatchUpSeconds is the time until the lag reaches 0. It is set only if Outlook is CatchingUp.
	CatchUpSeconds *float64
}

// watermarks holds the recent high watermarks of a partition, oldest first. The x of a point is its time.
type watermarks []point

// add returns w with one more sample, and without the samples that have left the window. It may modify w.
func (w watermarks) add(nowMs, end int64) watermarks {
	w = slices.DeleteFunc(w, func(p point) bool { return p.x < nowMs-windowMs })
	return append(w, point{nowMs, end})
}

// before returns the index of the last sample that is not later than ms, or else of the first sample.
func (w watermarks) before(ms int64) int {
	i := len(w) - 1
	for i > 0 && w[i].x > ms {
		i--
	}
	return i
}

// at estimates the high watermark at a given time.
func (w watermarks) at(ms int64) int64 {
	i := w.before(ms)
	return interpolate(w[i], w[min(i+1, len(w)-1)], ms)
}

func (w watermarks) rate() *float64 {
	first, last := w[0], w[len(w)-1]
	if last.x-first.x < minSpanMs {
		return nil
	}
	return new(perSecond(last.y-first.y, last.x-first.x))
}

func perSecond(records, ms int64) float64 { return float64(records) * 1000 / float64(ms) }

// sample is the state of a group in one partition at one time.
type sample struct {
	nowMs                  int64
	committed, committedMs int64
	lag                    int64
	members                int
	hadMembers             bool
	// noCommit is set if the partition has records but no committed offset. lag then counts only the arrivals.
	noCommit bool
	// ends ends with the high watermark at nowMs.
	ends watermarks
}

// commit is a commit that advanced the offset. end is the high watermark at that time.
type commit struct{ ms, offset, end int64 }

// history holds the recent commits of a group in one partition.
//
// Between two commits the committed offset stands still while the high watermark grows, so the sampled lag is a
// sawtooth, and its slope depends mostly on when the samples were taken. The history therefore compares the lag at the
// moments of the commits, which does not depend on the commit interval.
type history struct {
	started   bool
	committed int64
	commits   []commit // oldest first
	caughtUp  bool
	// waitingMs is when the group last advanced or had no lag. waits holds how long its last two commits took from then.
	waitingMs int64
	waits     [2]int64
	// unowned counts the consecutive advances while the group had no members. A reset or the last commit of a member
	// that leaves causes one. More mean that a consumer commits without joining the group.
	unowned int
}

func (h history) clone() history {
	h.commits = slices.Clone(h.commits)
	return h
}

// observe adds a sample.
func (h *history) observe(s sample) {
	switch {
	case !h.started || s.committed < h.committed:
		*h = history{started: true, waitingMs: s.nowMs}
		if s.members == 0 {
			h.waitingMs = s.committedMs
		}
	case s.committed > h.committed:
		h.advance(s)
	}
	h.committed = s.committed
	if s.lag == 0 {
		h.caughtUp, h.waitingMs = !s.noCommit, s.nowMs
	} else if h.isAbandoned(s) {
		h.caughtUp, h.commits, h.waitingMs = false, nil, s.nowMs // the next member starts with a new history
	}
}

func (h *history) isAbandoned(s sample) bool { return s.members == 0 && s.hadMembers && h.unowned < 2 }

func (h *history) advance(s sample) {
	ms := min(s.committedMs, s.nowMs)
	h.waits, h.waitingMs = [2]int64{max(ms-h.waitingMs, 1), h.waits[0]}, ms
	if h.unowned++; s.members > 0 {
		h.unowned = 0
	}
	wasCaughtUp, margin := h.caughtUp, int64(caughtUpMs)
	if wasCaughtUp {
		margin *= 2
	}
	h.caughtUp = s.committed >= s.ends[s.ends.before(ms-margin)].y
	keepFromMs, keep := ms-windowMs, 1
	if wasCaughtUp && !h.caughtUp {
		// Compared with the time before a burst, a group would seem to fall behind while it works off the burst.
		keepFromMs, keep = ms-caughtUpMs*3/2, 0
	}
	for len(h.commits) > keep && h.commits[0].ms < keepFromMs {
		h.commits = slices.Delete(h.commits, 0, 1)
	}
	h.commits = append(h.commits, commit{ms: ms, offset: s.committed, end: max(s.ends.at(ms), s.committed)})
}

func (h *history) stallTimeoutMs() int64 {
	timeout := min(max(max(h.waits[0], h.waits[1])*5/2, minStallTimeoutMs), maxStallTimeoutMs)
	if h.waits[1] == 0 { // the first wait began at an arbitrary point of the commit interval
		return max(timeout, firstStallTimeoutMs)
	}
	return timeout
}

// usualLag returns the most lag that the time between two commits can explain.
func (h *history) usualLag() int64 {
	usual := int64(minBurst)
	for i := 1; i < len(h.commits); i++ {
		usual = max(usual, 3*(h.commits[i].offset-h.commits[i-1].offset))
	}
	if len(h.commits) == 1 {
		return math.MaxInt64 // there is nothing to compare with, so the commit is trusted
	}
	return usual
}

// trend evaluates the history. s must be the last sample that was observed.
func (h *history) trend(s sample) Trend {
	t := Trend{Outlook: Unknown, ProduceRate: s.ends.rate()}
	switch {
	case s.lag > 0 && (h.isAbandoned(s) || s.nowMs-h.waitingMs > h.stallTimeoutMs()):
		t.Outlook, t.ConsumeRate = Stalled, new(0.0)
	case s.noCommit:
		t.Outlook = NoCommit
	case h.caughtUp:
		if s.lag <= h.usualLag() { // otherwise a burst has arrived, and only the next commit can tell
			t.Outlook, t.ConsumeRate = CaughtUp, t.ProduceRate
		}
	case len(h.commits) > 0 && h.commits[len(h.commits)-1].ms-h.commits[0].ms >= minSpanMs:
		return compare(h.commits[0], h.commits[len(h.commits)-1], s.nowMs)
	}
	return t
}

// compare returns the trend between two commits of a group that is behind. A change of the lag counts only if it
// exceeds both one second of production and 5% of the production between the commits. Smaller changes come from
// batching.
func compare(first, last commit, nowMs int64) Trend {
	spanMs := last.ms - first.ms
	produced, consumed := max(last.end-first.end, 0), last.offset-first.offset
	t := Trend{Outlook: KeepingPace, ProduceRate: new(perSecond(produced, spanMs)), ConsumeRate: new(perSecond(consumed, spanMs))}
	noise := max(*t.ProduceRate, float64(produced)/20, float64(min(produced, 1)))
	switch gained := consumed - produced; {
	case float64(gained) > noise:
		t.Outlook = CatchingUp
		t.CatchUpSeconds = new(max(float64(last.end-last.offset)/perSecond(gained, spanMs)-float64(nowMs-last.ms)/1000, 0))
	case float64(-gained) > noise:
		t.Outlook = FallingBehind
	case spanMs < steadySpanMs:
		t.Outlook = Unknown
	}
	return t
}

// Total combines the trends of a group's partitions. The group has caught up when its last partition has. A sum or a
// maximum is unknown if one of its terms is.
func Total(partitions []Trend) Trend {
	total := Trend{Outlook: CaughtUp, ProduceRate: new(0.0), ConsumeRate: new(0.0), CatchUpSeconds: new(0.0)}
	add := func(sum, v *float64) *float64 {
		if sum == nil || v == nil {
			return nil
		}
		return new(*sum + *v)
	}
	for _, p := range partitions {
		if slices.Index(bySeverity, p.Outlook) > slices.Index(bySeverity, total.Outlook) {
			total.Outlook = p.Outlook
		}
		total.ProduceRate, total.ConsumeRate = add(total.ProduceRate, p.ProduceRate), add(total.ConsumeRate, p.ConsumeRate)
		if p.Outlook != CaughtUp {
			total.CatchUpSeconds = higher(total.CatchUpSeconds, p.CatchUpSeconds)
		}
	}
	if total.Outlook != CatchingUp {
		total.CatchUpSeconds = nil
	}
	return total
}

// higher returns the higher of two values, or nil if either is unknown.
func higher(a, b *float64) *float64 {
	switch {
	case a == nil || b == nil:
		return nil
	case *a < *b:
		return b
	default:
		return a
	}
}
