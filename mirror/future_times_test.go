package mirror

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// changeAhead returns a change of a topic from a leader whose clock is a year ahead.
func (f *fixture) changeAhead(topic string) *metav1.ChangeMirror {
	change := newChange(f.mirror(), f.stored(topic))
	change.TimeMs = time.Now().AddDate(1, 0, 0).UnixMilli()
	return change
}

func TestProgressFromTheFutureHidesNoLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		change := f.changeAhead("a")
		change.Change = &metav1.ChangeMirror_NoteCaughtUp_{NoteCaughtUp: &metav1.ChangeMirror_NoteCaughtUp{}}
		require.NoError(t, f.propose(t.Context(), change))
		f.setEnds("a", 10)
		f.wait(time.Minute)
		require.InDelta(t, 60, f.topic("a").GetProgress().GetLagSeconds(), 2)
	})
}

func TestPromotionFromTheFutureTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.setEnds("a", 10)
		change := f.changeAhead("a")
		change.Change = &metav1.ChangeMirror_BeginPromotion_{
			BeginPromotion: &metav1.ChangeMirror_BeginPromotion{DeadlineMs: change.GetTimeMs() + 60_000},
		}
		require.NoError(t, f.propose(t.Context(), change))
		f.wait(59 * time.Second)
		f.requireStates("promoting")
		f.wait(2 * time.Second)
		f.requireStates("mirroring")
	})
}
