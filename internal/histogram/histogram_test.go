package histogram

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"
)

func gather(t *testing.T, reg prometheus.Gatherer) map[string]*dto.Metric {
	t.Helper()
	families, err := reg.Gather()
	require.NoError(t, err)
	byName := make(map[string]*dto.Metric)
	for _, f := range families {
		byName[f.GetName()] = f.GetMetric()[0]
	}
	return byName
}

// nativeBuckets returns the counts of the buckets that are not empty, by index.
func nativeBuckets(h *dto.Histogram) map[int32]int64 {
	buckets, deltas := make(map[int32]int64), h.GetPositiveDelta()
	index, count := int32(0), int64(0)
	for _, span := range h.GetPositiveSpan() {
		index += span.GetOffset()
		for range span.GetLength() {
			if count, deltas = count+deltas[0], deltas[1:]; count > 0 {
				buckets[index] = count
			}
			index++
		}
	}
	return buckets
}

func TestBucketsEqualThoseOfThePrometheusLibrary(t *testing.T) {
	for _, opts := range []Opts{{Start: 0.00025, Factor: 2, Count: 18}, {Start: 1, Factor: 4, Count: 9}} {
		opts.Name, opts.Help = "h", "Help."
		bounds := prometheus.ExponentialBuckets(opts.Start, float64(opts.Factor), opts.Count)
		wantReg, gotReg := prometheus.NewPedanticRegistry(), prometheus.NewPedanticRegistry()
		want := prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "h", Help: "Help.", Buckets: bounds, NativeHistogramBucketFactor: 1.1, NativeHistogramZeroThreshold: zeroThreshold,
		})
		wantReg.MustRegister(want)
		got := NewVec(gotReg, opts)
		values, rng := append([]float64{1, 0, 1e9}, bounds...), rand.New(rand.NewPCG(1, 2))
		for range 1000 {
			values = append(values, math.Pow(10, 14*rng.Float64()-7))
		}
		squares := 0.0
		for _, v := range values {
			want.Observe(v)
			got.With("").Observe(v)
			squares += v * v
		}
		scrape := func(c prometheus.Collector) string {
			text, err := testutil.CollectAndFormat(c, expfmt.TypeTextPlain, "h")
			require.NoError(t, err)
			require.Contains(t, string(text), "h_count 10")
			return string(text)
		}
		require.Equal(t, scrape(want), scrape(got))
		metrics := gather(t, gotReg)
		wantNative, gotNative := gather(t, wantReg)["h"].GetHistogram(), metrics["h"+NativeSuffix].GetHistogram()
		require.Equal(t, wantNative.GetSchema(), gotNative.GetSchema())
		require.Equal(t, wantNative.GetZeroCount(), gotNative.GetZeroCount())
		require.Equal(t, nativeBuckets(wantNative), nativeBuckets(gotNative))
		require.InEpsilon(t, squares, metrics["h"+SquaresSuffix].GetCounter().GetValue(), 1e-9)
	}
}

func TestClassicOnlyHistogramHasOneName(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	New(reg, Opts{Name: "h", Help: "Help.", Start: 1, Count: 4, ClassicOnly: true}).Observe(3)
	require.Len(t, gather(t, reg), 1)
}

func TestValueOfAScaleIsCloseToTheObservation(t *testing.T) {
	estimate := func(s *Scale, v float64) float64 {
		h := New(nil, Opts{Start: 1, Count: 1})
		h.Observe(v)
		return s.Value(slices.Index(h.AppendCounts(nil, s), 1))
	}
	for v := 6e-6; v <= 256; v *= 1.003 {
		require.InEpsilon(t, v, estimate(Seconds, v), 0.172)
	}
	for v := 1.0; v <= 1<<20; v = math.Ceil(v * 1.003) {
		require.InEpsilon(t, v, estimate(Counts, v), 0.172)
	}
	for _, v := range []float64{1, 2, 5} {
		require.InDelta(t, v, estimate(Counts, v), 0)
	}
	require.True(t, math.IsNaN(estimate(Seconds, 257)), "a value beyond the scale is unknown")
}
