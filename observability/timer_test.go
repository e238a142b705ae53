package observability

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"
)

func TestTimerIsScrapedLikeAPrometheusHistogram(t *testing.T) {
	bounds := prometheus.ExponentialBuckets(0.000250, 2, 16)
	want := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "seconds", Help: "Help.", Buckets: bounds})
	got := &timer{desc: want.Desc()}
	values, rng := append([]float64{-1, 0, 1e10}, bounds...), rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		values = append(values, math.Pow(10, 8*rng.Float64()-6))
	}
	for _, v := range values {
		want.Observe(v)
		got.Observe(v)
	}
	scrape := func(c prometheus.Collector) string {
		text, err := testutil.CollectAndFormat(c, expfmt.TypeTextPlain, "seconds")
		require.NoError(t, err)
		require.Contains(t, string(text), "seconds_count 1019")
		return string(text)
	}
	require.Equal(t, scrape(want), scrape(got))
}
