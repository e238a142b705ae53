package share

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// The correction belongs to the process, so this test must not run in parallel with others.
func TestDueTimesFollowTheClustersTime(t *testing.T) {
	defer clustertime.Set(clustertime.Correction{})
	for _, offset := range []time.Duration{-time.Hour, time.Hour} {
		clustertime.Set(clustertime.Correction{Known: true, Offset: offset})
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, groupconfig.DelayEnable, "true")
			f.produce(delayed(offset + time.Minute))
			f.pass(time.Minute - time.Millisecond)
			f.receive("")
			f.pass(time.Millisecond)
			f.receive("0")
		})
	}
}
