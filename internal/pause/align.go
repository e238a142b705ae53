package pause

import "time"

// Grid is the spacing of the instants at which periodic work runs. Waking an idle process costs much more CPU than a
// periodic check does, so the checks share their wake-ups. The instants are multiples of Grid on the wall clock, so a
// node with a synchronized clock is also awake when the heartbeats of its peers arrive.
//
// A coarser grid saves more CPU, but fewer heartbeats leave a leader less of its lease to survive a pause.
const Grid = 125 * time.Millisecond

// Aligned shortens a wait of d that starts now, so that it ends on the [Grid]. See [AlignedFrom].
func Aligned(d time.Duration) time.Duration { return AlignedFrom(time.Now(), d) }

// AlignedFrom shortens a wait of d that began at start by less than [Grid], so that it ends on the grid. It returns a
// wait that is shorter than Grid unchanged. No wait gets longer, whatever the wall clock does.
func AlignedFrom(start time.Time, d time.Duration) time.Duration {
	if d < Grid {
		return d
	}
	return start.Add(d).Truncate(Grid).Sub(start)
}
