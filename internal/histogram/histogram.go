package histogram

import (
	"math"
	"math/bits"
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

// octaveBounds holds the bounds of the native buckets from 0.5 up to, but excluding, 1.
var octaveBounds = func() (bounds [perOctave]float64) {
	for i := range bounds {
		bounds[i] = math.Exp2(float64(i)/perOctave - 1)
	}
	return bounds
}()

// Histogram is one series of a Vec. It is safe for concurrent use.
//
// The CPU's caches are often cold by the next observation, so the fields that it needs are stored inline. A histogram of
// the Prometheus library follows pointers to several allocations, and keeps its native buckets in a sync.Map.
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
	octave := bits.Len64(uint64(min(max(math.Ceil(v/h.start), 1), maxValue)) - 1)
	return min((octave+h.shift-1)/h.shift, h.last)
}

func nativeIndex(v float64) int {
	fraction, exponent := math.Frexp(min(v, maxValue))
	i := 0
	for i < perOctave && octaveBounds[i] < fraction {
		i++
	}
	return (exponent-1)*perOctave + i
}

// Observe implements prometheus.Observer.
func (h *Histogram) Observe(v float64) {
	classic := h.classicIndex(v)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.classic[classic]++
	h.sum += v
	h.squares += v * v
	switch {
	case h.classicOnly:
	case v > zeroThreshold:
		h.countNative(nativeIndex(v))
	default:
		h.zeros++
	}
}

func (s *state) countNative(i int) {
	switch {
	case s.native == nil:
		s.first, s.native = i, make([]uint64, 1, perOctave)
	case i < s.first:
		s.first, s.native = i, slices.Concat(make([]uint64, s.first-i), s.native)
	case i >= s.first+len(s.native):
		s.native = append(s.native, make([]uint64, i+1-s.first-len(s.native))...)
	}
	s.native[i-s.first]++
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
