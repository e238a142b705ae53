package lag

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
)

func TestLimitKeepsTheWorstLagAndTheTotal(t *testing.T) {
	a, b, other := Subscription{"a", "t"}, Subscription{"b", "t"}, Subscription{"(other)", "(other)"}
	for limit, want := range map[int]struct {
		values []float64 // the series, and then the numbers of omitted and unknown ones
		sums   map[Subscription]float64
	}{
		0: {[]float64{900, 2000, 3000, 5000, 7, 0, 9}, map[Subscription]float64{}},
		5: {[]float64{900, 2000, 3000, 5000, 7, 0, 9}, map[Subscription]float64{}},
		3: {[]float64{5000, 7, 2000, 2, 9}, map[Subscription]float64{a: 3900}},
		1: {[]float64{5000, 4, 9}, map[Subscription]float64{a: 5900, other: 7}},
	} {
		ch := make(chan prometheus.Metric, 10)
		all := []Series{{a, 0, 900}, {a, 1, 2000}, {a, 2, 3000}, {a, 3, 5000}, {b, 0, 7}}
		require.Equal(t, want.sums, NewGauge("lag", "A test metric.", "records", limit).Export(ch, all, 9), "limit %d", limit)
		close(ch)
		var values []float64
		for metric := range ch {
			var m dto.Metric
			require.NoError(t, metric.Write(&m))
			values = append(values, m.GetGauge().GetValue())
		}
		require.Equal(t, want.values, values, "limit %d", limit)
	}
}
