package clients

import (
	"context"
	"maps"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	rateWindow     = time.Minute
	sampleInterval = 10 * time.Second
	numSamples     = int(rateWindow / sampleInterval)
	// minRateWindow keeps the first request of a row from having an infinite rate.
	minRateWindow = time.Second
)

// sampleTimes holds the times of the last samples, newest first.
type sampleTimes [numSamples + 1]time.Time

// history holds the recent samples of a row.
type history struct {
	sampled counts // the totals at the last sample
	// growth[i] is what the totals grew by between sampleTimes[i+1] and sampleTimes[i]. A float32 is exact enough for a
	// rate, and halves the largest part of a row.
	growth [numSamples][numCounters]float32
}

// activity is what a row or a client has counted within the last minute.
type activity struct {
	counts [numCounters]float64
	// window is shorter than a minute if the client is younger.
	window time.Duration
}

// add adds the activity of another row. Adding rates instead would overstate a client whose rows come and go. The rows
// are throttled at the same time, because they share their user's quota.
func (a *activity) add(other *activity) {
	throttled := max(a.counts[throttledMs], other.counts[throttledMs])
	for c, n := range other.counts {
		a.counts[c] += n
	}
	a.counts[throttledMs], a.window = throttled, max(a.window, other.window)
}

func (a *activity) perSecond(c counter) float64 {
	return a.counts[c] / max(a.window, minRateWindow).Seconds()
}

func (a *activity) perMinute(c counter) float64 { return 60 * a.perSecond(c) }

// throttledShare returns the fraction of the time for which quotas delayed the client.
func (a *activity) throttledShare() float64 { return min(a.perSecond(throttledMs)/1000, 1) }

// seenWithinLocked reports whether the row was active within the period before now.
func (r *Row) seenWithinLocked(now time.Time, period time.Duration) bool {
	return r.lastSeenMs > 0 && now.UnixMilli()-r.lastSeenMs <= period.Milliseconds()
}

// activityLocked returns the row's activity. It includes what was counted since the last sample, and the part of the
// oldest sample that lies within the window. The caller holds sampleMu too.
func (r *Row) activityLocked(now time.Time) activity {
	age := max(now.Sub(time.UnixMilli(r.firstSeenMs)), 0)
	a := activity{window: min(age, rateWindow)}
	if !r.seenWithinLocked(now, rateWindow) {
		return a
	}
	var end time.Duration // of an interval, as the time before now
	for i, sampled := range r.table.sampleTimes {
		if end >= rateWindow {
			break
		}
		start, weight := min(now.Sub(sampled), age), 1.0
		if start > rateWindow {
			weight = float64(rateWindow-end) / float64(start-end)
		}
		for c := range a.counts {
			if i == 0 {
				a.counts[c] += weight * float64(r.totals[c]-r.history.sampled[c])
			} else {
				a.counts[c] += weight * float64(r.history.growth[i-1][c])
			}
		}
		end = start
	}
	return a
}

// activitiesLocked sums the activity of the rows by client, for the clients that were active within the last minute.
// The caller holds sampleMu.
func activitiesLocked(rows []*Row, now time.Time) map[identity]*activity {
	all := make(map[identity]*activity)
	for _, r := range rows {
		r.mu.Lock()
		if r.seenWithinLocked(now, rateWindow) {
			a := r.activityLocked(now)
			if all[r.identity()] == nil {
				all[r.identity()] = new(activity)
			}
			all[r.identity()].add(&a)
		}
		r.mu.Unlock()
	}
	return all
}

// Run samples the rows, evaluates the findings, and removes what has expired. It returns nil when ctx is done.
func (t *Table) Run(ctx context.Context) error {
	for ticks := 1; pause.For(ctx, pause.Aligned(tickInterval)) == nil; ticks++ {
		t.clock.tick()
		if ticks%int(sampleInterval/tickInterval) == 0 {
			t.sample()
		}
	}
	return nil
}

func (t *Table) sample() {
	t.sampleMu.Lock()
	defer t.sampleMu.Unlock()
	rows, now := t.allRows(), time.Now()
	t.exportLocked(rows)
	copy(t.sampleTimes[1:], t.sampleTimes[:])
	t.sampleTimes[0] = now
	expiredMs := now.Add(-maxIdle).UnixMilli()
	for _, r := range rows {
		r.mu.Lock()
		h := &r.history
		copy(h.growth[1:], h.growth[:])
		for c, total := range r.totals {
			h.growth[0][c] = float32(total - h.sampled[c])
		}
		h.sampled = r.totals
		expired := r != t.other && r.connections == 0 && r.lastSeenMs <= expiredMs
		r.mu.Unlock()
		if expired {
			t.mu.Lock()
			t.removeLocked(r, expiredMs)
			t.mu.Unlock()
		}
	}
	if t.cfg.Nodes != nil {
		for _, id := range t.cfg.Nodes() {
			t.nodesSeenMs[id] = now.UnixMilli()
		}
		maps.DeleteFunc(t.nodesSeenMs, func(_ string, ms int64) bool { return ms <= expiredMs })
	}
	t.sweepEntries(rows, now)
	t.evaluateLocked(activitiesLocked(rows, now), now)
}
