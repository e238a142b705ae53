package vitals

import (
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// echoRounds converts rounds of echoes, which end at any time, into the figures of each tick. There are four cases:
//
//   - A round has ended since the last tick. The tick gets its figures.
//   - The last round took several ticks, and the next one has not ended. The last figures are repeated for as many
//     ticks. With a long lease, the timeouts of a dead link would otherwise be too rare to confirm a fault.
//   - As before, but the last round was the first in which all links were slow. Only its worst link is repeated,
//     because a single echo must not confirm a network fault.
//   - Otherwise, the tick has no measurement.
type echoRounds struct {
	fresh      fitness.Figures // of the rounds since the last tick
	last       fitness.Figures // of the last tick
	repeats    int             // for how many more ticks last is valid
	slowRounds int             // the consecutive rounds in which all links were slow
}

// record adds the time of each link in one round, and reports whether any of them was slow.
func (r *echoRounds) record(times []time.Duration, lease time.Duration) (slow bool) {
	best, worst := slices.Min(times), slices.Max(times)
	r.fresh.Observe(fitness.BestLink, best)
	r.fresh.Observe(fitness.WorstLink, worst)
	r.repeats = int(min(worst, fitness.EchoTimeout(lease))/fitness.Tick) - 1
	r.slowRounds++
	if best < fitness.SlowDelay(lease) {
		r.slowRounds = 0
	}
	return worst >= fitness.SlowDelay(lease)
}

// take returns the figures of one tick.
func (r *echoRounds) take() fitness.Figures {
	if r.fresh != (fitness.Figures{}) || r.repeats <= 0 {
		r.last, r.fresh = r.fresh, fitness.Figures{}
		return r.last
	}
	r.repeats--
	if r.slowRounds == 1 {
		r.last[fitness.BestLink] = 0
	}
	return r.last
}
