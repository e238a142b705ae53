package group

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// The correction belongs to the process, so this test must not run in parallel with others.
func TestClockThatIsAheadExpiresNoOffsets(t *testing.T) {
	const ahead = 30 * 24 * time.Hour
	for name, c := range map[string]struct {
		clustertime.Correction
		kept int
	}{
		"a majority tells the time":  {clustertime.Correction{Known: true, Offset: -ahead}, 1},
		"no majority tells the time": {clustertime.Correction{Unconfirmed: true, Doubtful: true}, 1},
		"the clock is right":         {clustertime.Correction{Known: true}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			clustertime.Set(c.Correction)
			defer clustertime.Set(clustertime.Correction{})
			synctest.Test(t, func(t *testing.T) {
				f := newKafkaFixture(t, fsm.FeatureLevel)
				f.now = time.Now().Add(-ahead)
				require.NoError(t, f.commitAs("", -1, Offset{PartitionID: f.createTopic("t", 1)[0], ExpiresMs: f.now.Add(time.Hour).UnixMilli()}))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				f.Lead(ctx)()
				require.Len(t, f.registry.Offsets("g", nil), c.kept)
			})
		})
	}
}
