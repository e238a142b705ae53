package aging

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyContinuedGrowthFails(t *testing.T) {
	for name, tt := range map[string]struct {
		values []float64
		want   string
	}{
		"warm-up":          {values: []float64{1, 20, 40, 50, 50, 50, 50, 50, 50, 50, 50, 50}},
		"one step":         {values: []float64{1, 1, 1, 1, 1, 1, 1, 1, 1, 50, 50, 50}},
		"outliers":         {values: []float64{1, 1, 1, 1, 1, 1, 1, 50, 1, 1, 1, 99}},
		"within the limit": {values: []float64{1, 1, 1, 1, 1, 1, 3, 3, 3, 6, 6, 6}},
		"leak":             {[]float64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}, "grew from 5 to 8 and then to 11"},
		"rising sawtooth":  {[]float64{1, 20, 40, 5, 25, 45, 10, 30, 50, 15, 35, 55}, "grew from 25"},
		"short run":        {[]float64{1, 1, 1}, "took 3 samples"},
		"broken probe":     {make([]float64, 12), "measure nothing"},
	} {
		r := Resource{Name: name, Noise: 2}
		err := Samples{r: tt.values}.Check(map[Resource]float64{r: 0.5})
		if tt.want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, tt.want, name)
		}
	}
}
