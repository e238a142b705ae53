package histogram

import "math"

// merged is the number of native buckets in a bucket of a Scale.
const merged = perOctave / 2

// Scale is a fixed list of buckets whose bounds grow by the square root of 2. It is for readers that store every
// bucket, such as the console's charts. The first bucket holds all lower values, and the last all higher ones.
type Scale struct {
	// The finite bounds go from 2^low to 2^high.
	low, high int
	integers  bool
}

// The scales. Nodes exchange their buckets by index, so they must not change.
var (
	// Seconds goes from 8 microseconds to 256 seconds.
	Seconds = &Scale{low: -17, high: 8}
	// Counts goes from 1 to about a million, and is for whole numbers.
	Counts = &Scale{low: 0, high: 20, integers: true}
)

// Len returns the number of buckets.
func (s *Scale) Len() int { return 2*(s.high-s.low) + 2 }

// Value returns the value that stands for bucket i. It is the harmonic mean of the bounds, which is within 17.2% of
// every value between them. The value of the last bucket is unknown, and is NaN.
func (s *Scale) Value(i int) float64 {
	if i == s.Len()-1 {
		return math.NaN()
	}
	lower, upper := math.Exp2(float64(s.low)+float64(i-1)/2), math.Exp2(float64(s.low)+float64(i)/2)
	if s.integers {
		lower, upper = math.Floor(lower)+1, math.Floor(upper)
	}
	return 2 * lower * upper / (lower + upper)
}

// AppendCounts appends the number of observations in each bucket of a scale.
func (h *Histogram) AppendCounts(values []float64, s *Scale) []float64 {
	values = append(values, make([]float64, s.Len())...)
	counts := values[len(values)-s.Len():]
	h.mu.Lock()
	defer h.mu.Unlock()
	counts[0] = float64(h.zeros)
	for i, n := range h.native {
		aboveLow := max(h.first+i-s.low*perOctave, 0)
		counts[min((aboveLow+merged-1)/merged, len(counts)-1)] += float64(n)
	}
	return values
}
