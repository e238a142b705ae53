package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// The correction belongs to the process, so this test must not run in parallel with others.
func TestClockThatIsBehindDoesNotShortenTheUndeleteWindow(t *testing.T) {
	const behind = 48 * time.Hour
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.cfg.UndeleteWindow = time.Hour
	f.createT(t, 1)
	clustertime.Set(clustertime.Correction{Steps: clustertime.Steps(time.Now()), Known: true, Offset: behind})
	defer clustertime.Set(clustertime.Correction{})
	earliest := time.Now().Add(behind + time.Hour).UnixMilli()
	require.GreaterOrEqual(t, f.deleteT(t).GetExpiresMs(), earliest)
}
