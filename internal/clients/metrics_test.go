package clients

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

func withSeries(tb testing.TB, pattern string) Config {
	tb.Helper()
	filter, err := topiclabel.Parse(pattern)
	require.NoError(tb, err)
	return Config{Metrics: filter}
}

func TestNoSeriesByClientWithoutAPattern(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		f.row("app").CountRequest()
		f.rowAt("app", "10.0.0.2").CountRequest()
		require.Empty(t, f.metric("streamhouse_client_requests_total"))
		require.Equal(t, map[string]float64{"": 1}, f.metric("streamhouse_clients"))
		advance(t, rateWindow+time.Second)
		require.Equal(t, map[string]float64{"": 0}, f.metric("streamhouse_clients"))
	})
}

func TestSeriesAreExactAtEachScrape(t *testing.T) {
	withTable(t, withSeries(t, "app.*"), func(t *testing.T, f *fixture) {
		for n := 1.0; n <= 3; n++ {
			useEveryMethod(f.row("app\x1b\xff"))
			useEveryMethod(f.row("unselected"))
			for name, each := range map[string]float64{"requests": 1, "errors": 1, "written_bytes": 100, "read_bytes": 50} {
				want := map[string]float64{`/app\x1b?/u`: n * each, "/(other)/(other)": n * each}
				require.Equal(t, want, f.metric("streamhouse_client_"+name+"_total"), name)
			}
			advance(t, 7*time.Second)
		}
	})
}

func TestSeriesAreLimitedAndGoWithTheirRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := New(withSeries(t, ".*"))
		for i := range maxSeries + 5 {
			table.Resolve(Key{User: fmt.Sprint(i), Name: "app"}).CountRequest()
		}
		table.sample()
		require.Len(t, table.series, maxSeries+1)
		advance(t, maxIdle)
		repeat(2, table.sample)
		require.Equal(t, map[identity]*exportedCounts{otherSeries: {requests: 5}}, table.series)
	})
}
