package clustertime

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The virtual clock makes no steps, so a correction with other Steps stands for a step since its measurement.
func TestCorrections(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		Correction
		now, latest time.Duration
		trusted     bool
	}{
		"nothing is known":                   {Correction{}, 0, 0, true},
		"the clock agrees":                   {Correction{Known: true, Offset: Tolerance}, 0, 0, true},
		"the clock is behind":                {Correction{Known: true, Offset: day}, day, day, true},
		"the clock is ahead":                 {Correction{Known: true, Offset: -day}, -day, -day, true},
		"the clock was just set back":        {Correction{Known: true, Steps: day}, day, day, false},
		"the clock was just set ahead":       {Correction{Known: true, Steps: -day}, -day, 0, false},
		"the clock was just corrected":       {Correction{Known: true, Offset: day, Steps: -day}, 0, 0, false},
		"a single node's clock was just set": {Correction{Steps: -day}, 0, 0, false},
		"and then set back":                  {Correction{Steps: day}, 0, day, false},
		"the only peer is ahead":             {Correction{Unconfirmed: true, Lead: day, Doubtful: true}, 0, day, false},
		"the majority no longer agrees":      {Correction{Known: true, Offset: -day, Unconfirmed: true, Doubtful: true}, -day, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				Set(c.Correction)
				defer Set(Correction{})
				require.Equal(t, c.now, time.Until(Now()))
				require.Equal(t, c.now, Since(time.Now()))
				require.Equal(t, c.latest, time.Until(Latest()))
				require.Equal(t, c.trusted, Trusted())
			})
		})
	}
}
