package histogram

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The suffixes of the two metrics that accompany the classic buckets.
const (
	NativeSuffix  = "_native"
	SquaresSuffix = "_squares_total"
)

// Opts describes a histogram.
type Opts struct {
	Name, Help string
	// Label is the only label of a Vec.
	Label string
	// There are Count finite classic buckets. Their upper bounds begin at Start and grow by Factor, which is 2 or 4.
	// The default is 2.
	Start         float64
	Factor, Count int
	// ClassicOnly saves the accompanying metrics of a histogram whose percentiles no panel shows.
	ClassicOnly bool
}

// Vec holds a Histogram for each value of a label. It is safe for concurrent use.
type Vec struct {
	opts                     Opts
	classic, native, squares *prometheus.Desc
	series                   sync.Map // maps the value of the label to its *Histogram
}

var _ prometheus.Collector = (*Vec)(nil)

// NewVec registers a Vec; reg may be nil. Like promauto, it panics if the metric is invalid.
func NewVec(reg prometheus.Registerer, opts Opts) *Vec {
	opts.Factor = cmp.Or(opts.Factor, 2)
	if opts.Count > maxClassic || opts.Factor != 2 && opts.Factor != 4 {
		panic(fmt.Sprintf("histogram %s has %d buckets and the factor %d; expected at most %d and 2 or 4",
			opts.Name, opts.Count, opts.Factor, maxClassic))
	}
	desc := func(suffix, help string) *prometheus.Desc {
		return prometheus.NewDesc(opts.Name+suffix, help, opts.labels(opts.Label), nil)
	}
	v := &Vec{
		opts:    opts,
		classic: desc("", opts.Help),
		native:  desc(NativeSuffix, opts.Help),
		squares: desc(SquaresSuffix, "Sum of the squares of the observations of "+opts.Name+"."),
	}
	if reg != nil {
		reg.MustRegister(v)
	}
	return v
}

// New is like NewVec for a histogram without a label.
func New(reg prometheus.Registerer, opts Opts) *Histogram { return NewVec(reg, opts).With("") }

// labels returns a list with s if the histogram has a label.
func (o *Opts) labels(s string) []string {
	if o.Label == "" {
		return nil
	}
	return []string{s}
}

// With returns the series with the given value of the label, and creates it if necessary.
func (v *Vec) With(value string) *Histogram {
	h, ok := v.series.Load(value)
	if !ok {
		h, _ = v.series.LoadOrStore(value, &Histogram{
			start: v.opts.Start, shift: v.opts.Factor / 2, last: v.opts.Count,
			classicOnly: v.opts.ClassicOnly, created: time.Now(),
		})
	}
	return h.(*Histogram)
}

// Delete removes a series.
func (v *Vec) Delete(value string) { v.series.Delete(value) }

// Describe implements prometheus.Collector.
func (v *Vec) Describe(ch chan<- *prometheus.Desc) {
	ch <- v.classic
	if !v.opts.ClassicOnly {
		ch <- v.native
		ch <- v.squares
	}
}

// Metric is the type of the native histograms that a Vec collects. It gives a reader in the same process their series.
type Metric struct {
	prometheus.Metric

	Series *Histogram
}

// Collect implements prometheus.Collector.
func (v *Vec) Collect(ch chan<- prometheus.Metric) {
	for value, series := range v.series.Range {
		h, labels := series.(*Histogram), v.opts.labels(value.(string))
		s := h.snapshot()
		count, cumulative := uint64(0), make(map[float64]uint64, h.last)
		for i, n := range s.classic[:h.last+1] {
			if count += n; i < h.last {
				cumulative[math.Ldexp(h.start, i*h.shift)] = count
			}
		}
		m, err := prometheus.NewConstHistogramWithCreatedTimestamp(v.classic, count, s.sum, cumulative, h.created, labels...)
		if err == nil && len(s.exemplars) > 0 {
			m, err = prometheus.NewMetricWithExemplars(m, slices.Collect(maps.Values(s.exemplars))...)
		}
		if err != nil {
			ch <- prometheus.NewInvalidMetric(v.classic, err)
			continue
		}
		ch <- m
		if h.classicOnly {
			continue
		}
		// The metrics below have the same labels and count, so they are valid too.
		ch <- prometheus.MustNewConstMetric(v.squares, prometheus.CounterValue, s.squares, labels...)
		used := make(map[int]int64, len(s.native))
		for i, n := range s.native {
			if n > 0 {
				used[s.first+i] = int64(n)
			}
		}
		m = prometheus.MustNewConstNativeHistogram(v.native, count, s.sum, used, nil, s.zeros, nativeSchema, zeroThreshold, h.created, labels...)
		ch <- Metric{m, h}
	}
}

func (h *Histogram) snapshot() state {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.state
	s.native, s.exemplars = slices.Clone(s.native), maps.Clone(s.exemplars)
	return s
}
