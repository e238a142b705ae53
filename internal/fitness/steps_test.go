package fitness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Each row isolates one step of Assess.
func TestAssessSteps(t *testing.T) {
	fit := Peer{State: State{Known: true, Figures: Figures{Pause: 50, DiskWrite: 12, BestLink: 50, Commit: 50}}}
	full := Peer{State: State{Known: true, Faults: Of(WritesRejected)}}
	for name, c := range map[string]struct {
		sample Sample
		peer   Peer
		ticks  int
		// faults are announced while the sample lasts, and recoversFrom after it.
		faults, recoversFrom Causes
	}{
		"an evident fault is announced immediately":   {Sample{RejectsWrites: true}, fit, 1, Of(WritesRejected), 0},
		"a lasting evident fault starts a recovery":   {Sample{RejectsWrites: true}, fit, confirmTicks, Of(WritesRejected), Of(WritesRejected)},
		"a shared evident fault starts no recovery":   {Sample{RejectsWrites: true}, full, 10, Of(WritesRejected), 0},
		"a pause explains a write that is in flight":  {Sample{DiskStalled: true, Figures: Figures{Pause: 5000}}, fit, 1, 0, 0},
		"a delay is no fault before its confirmation": {Sample{Figures: Figures{DiskWrite: 300}}, fit, 2, 0, 0},
		"a cause hides its consequence":               {Sample{Figures: Figures{DiskWrite: 300, Commit: 300}}, fit, 5, Of(DiskSlow), Of(DiskSlow)},
		"a lost leadership only starts a recovery":    {Sample{LostLeadership: true}, fit, 1, 0, Of(LostLeadership)},
	} {
		t.Run(name, func(t *testing.T) {
			a, now := NewAssessor(500*time.Millisecond, nil), time.Unix(1e9, 0)
			run := func(ticks int, s Sample) (state State) {
				for range ticks {
					now = now.Add(Tick)
					state = a.Assess(now, s, []Peer{c.peer, c.peer})
				}
				return state
			}
			require.Equal(t, c.faults, run(c.ticks, c.sample).Faults)
			require.Equal(t, c.recoversFrom, run(recentCount, Sample{Figures: Figures{Pause: 1, DiskWrite: 1, Commit: 1}}).RecoversFrom)
		})
	}
}
