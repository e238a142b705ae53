package events

import (
	"slices"
	"strings"
)

// Filter selects events. Its zero value selects all.
type Filter struct {
	Kind Kind
	// Severity selects the events with this severity or a higher one.
	Severity Severity
	// Search selects the events whose message has all of its words, ignoring case.
	Search string
}

// Match reports whether the filter selects an event.
func (f Filter) Match(e *Event) bool {
	severities := []Severity{Info, Warning, Error}
	if f.Kind != "" && e.Kind != f.Kind || slices.Index(severities, e.Severity) < slices.Index(severities, f.Severity) {
		return false
	}
	for word := range strings.FieldsSeq(strings.ToLower(f.Search)) {
		if !strings.Contains(strings.ToLower(e.Message), word) {
			return false
		}
	}
	return true
}

// routine reports whether some applications cause such events constantly.
func (e *Event) routine() bool { return e.Kind == KindTrim || e.Kind == KindRebalance }

// Newest returns at most limit events from the start of a timeline. Trims and rebalances displace older events only up
// to a quarter of the limit. Changes say who deleted or overwrote something, so they keep up to half of it.
func Newest(timeline []Event, limit int) []Event {
	notRoutine, changes := 0, 0
	for i := range timeline {
		if !timeline[i].routine() {
			notRoutine++
		}
		if timeline[i].Kind == KindChange {
			changes++
		}
	}
	routineLeft, othersLeft := max(limit-notRoutine, (limit+3)/4), limit-min(changes, limit/2)
	var out []Event
	for _, e := range timeline {
		if e.Kind != KindChange {
			if othersLeft == 0 || e.routine() && routineLeft == 0 {
				continue
			}
			if othersLeft--; e.routine() {
				routineLeft--
			}
		}
		if out = append(out, e); len(out) == limit {
			break
		}
	}
	return out
}
