package charts

import (
	"math"
	"time"
)

const (
	// Interval is the time between two samples.
	Interval = 5 * time.Second
	// MaxRange is the longest time that a chart can cover.
	MaxRange = time.Hour

	ticksPerHour = int32(time.Hour / Interval)
	// slots is the length of a history. It exceeds MaxRange by the window of the oldest point, and fills a size class of
	// the allocator.
	slots = 768
)

// column is the history of one value, indexed by sample number modulo slots. It holds the increase of a counter, or the
// value of a gauge, which is NaN while the series does not exist.
type column [slots]float32

func slotOf(seq int32) int { return int(uint32(seq) % slots) }

// history holds a column for each value of a series. A column is nil until it has a value, because most buckets of a
// histogram stay empty.
type history []*column

var absent = float32(math.NaN())

func isAbsent(v float32) bool { return math.IsNaN(float64(v)) }

// empty returns the value that has no effect on combine.
func (k kind) empty() float32 {
	if k == counter {
		return 0
	}
	return absent
}

// has reports whether v differs from the empty value.
func (k kind) has(v float32) bool {
	if k == counter {
		return v != 0
	}
	return !isAbsent(v)
}

// combine returns the value that represents two series.
func (k kind) combine(a, b float32) float32 {
	switch {
	case isAbsent(a):
		return b
	case isAbsent(b):
		return a
	case k == maxGauge:
		return max(a, b)
	}
	return a + b
}

// combineInto combines each value of src into dst, which must be at least as long.
func (k kind) combineInto(dst, src []float32) {
	dst = dst[:len(src)]
	switch k { // these loops take most of the time of a query, so each kind has its own
	case counter:
		for i, v := range src {
			dst[i] += v
		}
	case maxGauge:
		for i, v := range src {
			if v > dst[i] || isAbsent(dst[i]) {
				dst[i] = v
			}
		}
	case sumGauge:
		for i, v := range src {
			dst[i] = k.combine(dst[i], v)
		}
	}
}

// column returns column i, and allocates it if necessary.
func (h history) column(k kind, i int) *column {
	if h[i] == nil {
		h[i] = new(column)
		fill(h[i][:], k.empty())
	}
	return h[i]
}

// clear empties a slot.
func (h history) clear(k kind, slot int) {
	for _, c := range h {
		if c != nil {
			c[slot] = k.empty()
		}
	}
}

// add combines the values of one sample into a slot.
func (h history) add(k kind, slot int, values []float64) {
	for i, v := range values {
		if k.has(float32(v)) {
			c := h.column(k, i)
			c[slot] = k.combine(c[slot], float32(v))
		}
	}
}

// merge combines all of other into h.
func (h history) merge(k kind, other history) {
	for i, c := range other {
		if c != nil {
			k.combineInto(h.column(k, i)[:], c[:])
		}
	}
}

// subtract removes a part from the columns that h has.
func (h history) subtract(part history) {
	for i, c := range h {
		if c == nil || part == nil || part[i] == nil {
			continue
		}
		for slot, v := range part[i] {
			if v > 0 {
				c[slot] = max(c[slot]-v, 0)
			}
		}
	}
}

func (h history) columns() (n int) {
	for _, c := range h {
		if c != nil {
			n++
		}
	}
	return n
}

func fill(values []float32, v float32) {
	for i := range values {
		values[i] = v
	}
}
