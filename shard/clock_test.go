package shard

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
func TestLeaderDatesEntriesAndUploadsByTheClustersTime(t *testing.T) {
	const month = 30 * 24 * time.Hour
	for name, c := range map[string]struct {
		clustertime.Correction
		entries, uploads time.Duration
	}{
		"its clock is behind": {clustertime.Correction{Known: true, Offset: month}, month, month},
		"its clock is ahead":  {clustertime.Correction{Known: true, Offset: -month}, -month, -month},
		"no majority agrees":  {clustertime.Correction{Unconfirmed: true, Lead: month}, 0, month},
	} {
		t.Run(name, func(t *testing.T) {
			defer clustertime.Set(clustertime.Correction{})
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 1, func(cfg *Config) { cfg.AwaitClock = func(context.Context) { clustertime.Set(c.Correction) } })
				n.write(1, 1, "a", true)
				require.Len(t, n.objects(), 1)
				require.WithinDuration(t, time.Now().Add(c.uploads), time.UnixMilli(fsm.ObjectCreatedMs(n.objects()[0])), time.Minute)
				n.shard.fsm.mu.RLock()
				defer n.shard.fsm.mu.RUnlock()
				require.WithinDuration(t, time.Now().Add(c.entries), time.UnixMilli(n.shard.fsm.state.timeMs), time.Minute)
			})
		})
	}
}
