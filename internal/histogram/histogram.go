package histogram

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// Native bucket i holds the values in (2^((i-1)/perOctave), 2^(i/perOctave)].
	nativeSchema = 3
	perOctave    = 1 << nativeSchema
	// Values up to zeroThreshold count as 0, and those above maxValue as maxValue. That limits the native buckets.
	zeroThreshold = 0x1p-20
	maxValue      = 0x1p32
	// maxClassic is the highest Opts.Count.
	maxClassic = 18
)

// The indexes of buckets are computed from the bits of a positive float64, which sort like its value. Doubling the
// value adds 1 to the exponent above the mantissa. That is several times faster than a division or a logarithm.
const (
	mantissaBits = 52
	mantissaMask = 1<<mantissaBits - 1
	exponentBias = 1023
	// cellBits is the number of leading bits of a mantissa that select a cell.
	cellBits = 4
)

// cells divides the mantissas into parts that contain at most one bound of a native bucket. Each has the number of
// bounds below it, and the next bound.
var cells = func() (cells [1 << cellBits]struct{ below, next uint64 }) {
	bound := func(i uint64) uint64 { return math.Float64bits(math.Exp2(float64(i)/perOctave)) - math.Float64bits(1) }
	for i := range cells {
		c := &cells[i]
		for c.next < uint64(i)<<(mantissaBits-cellBits) {
			c.below++
			c.next = bound(c.below)
		}
	}
	return cells
}()

// Histogram is one series of a Vec. It is safe for concurrent use.
//
// The CPU's caches are often cold by the next observation, so the fields that it needs are stored inline. A histogram
// of the Prometheus library follows pointers to several allocations, and keeps its native buckets in a sync.Map.
type Histogram struct {
	start       float64
	shift       int // the bounds of the classic buckets grow by 2^shift
	last        int // the index of the classic bucket +Inf
	classicOnly bool
	created     time.Time

	mu sync.Mutex
	state
}

// state holds the observations of a Histogram.
type state struct {
	sum, squares float64
	zeros        uint64
	// native holds the native buckets from the lowest that was used, whose index is first, to the highest.
	first     int
	native    []uint64
	classic   [maxClassic + 1]uint64
	exemplars map[int]prometheus.Exemplar // the latest of each classic bucket
}

var (
	_ prometheus.Observer         = (*Histogram)(nil)
	_ prometheus.ExemplarObserver = (*Histogram)(nil)
)

func (h *Histogram) classicIndex(v float64) int {
	if v <= h.start {
		return 0
	}
	// A factor of 2 is one step of the exponent, and a factor of 4 is two.
	return min(int((math.Float64bits(v)-math.Float64bits(h.start)-1)>>(mantissaBits+h.shift-1))+1, h.last)
}

func nativeIndex(v float64) int {
	bits := min(math.Float64bits(v), math.Float64bits(maxValue))
	mantissa := bits & mantissaMask
	c := &cells[mantissa>>(mantissaBits-cellBits)]
	i := (int(bits>>mantissaBits)-exponentBias)*perOctave + int(c.below)
	if mantissa > c.next {
		i++
	}
	return i
}

// Observe implements prometheus.Observer.
func (h *Histogram) Observe(v float64) {
	classic, native := h.classicIndex(v), nativeIndex(v)
	h.mu.Lock()
	h.classic[classic]++
	h.sum += v
	h.squares += v * v
	switch {
	case h.classicOnly:
	case v > zeroThreshold:
		if uint(native-h.first) >= uint(len(h.native)) {
			h.growNative(native)
		}
		h.native[native-h.first]++
	default:
		h.zeros++
	}
	h.mu.Unlock()
}

// growNative extends the native buckets to include index i.
func (s *state) growNative(i int) {
	switch {
	case s.native == nil:
		s.first, s.native = i, make([]uint64, 1, perOctave)
	case i < s.first:
		s.first, s.native = i, slices.Concat(make([]uint64, s.first-i), s.native)
	default:
		s.native = append(s.native, make([]uint64, i+1-s.first-len(s.native))...)
	}
}

// ObserveWithExemplar implements prometheus.ExemplarObserver.
func (h *Histogram) ObserveWithExemplar(v float64, labels prometheus.Labels) {
	h.Observe(v)
	h.AddExemplar(v, labels)
}

// AddExemplar attaches an exemplar to the classic bucket of v, without counting v.
func (h *Histogram) AddExemplar(v float64, labels prometheus.Labels) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.exemplars == nil {
		h.exemplars = make(map[int]prometheus.Exemplar)
	}
	h.exemplars[h.classicIndex(v)] = prometheus.Exemplar{Value: v, Labels: labels, Timestamp: time.Now()}
}

// Sum returns the sum of all observations.
func (h *Histogram) Sum() float64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sum
}
