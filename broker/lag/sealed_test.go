package lag_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAgeOfASealedRecord(t *testing.T) {
	// Without a timestamp, the age counts from the upload of the record's own segment.
	for _, ageMs := range []int64{0, 500_000} {
		run(t, func(f *fixture) {
			started := time.Now()
			for i := range int64(4) {
				if ageMs > 0 {
					f.write(time.Now().UnixMilli() - ageMs)
				} else {
					f.write(-1)
				}
				f.upload(i + 1)
				f.wait(10 + 100*int(i))
			}
			f.Seal(f.t, f.id, 0, 3)
			f.commit("g", 1)
			f.wait(20)
			f.requireAge(time.Since(started).Seconds() - 10 + float64(ageMs)/1000)
			require.Equal(f.t, 1, f.History.PageStore.Gets())
		})
	}
}
