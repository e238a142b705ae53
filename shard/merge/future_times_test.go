package merge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestExpiredTombstonesFromTheFutureAreDue(t *testing.T) {
	now := time.Now()
	tombstones := fsm.Tombstones{End: 10, SinceMs: now.AddDate(1, 0, 0).UnixMilli()}
	part := partition{rules: new(topicRules), Partition: &fsm.Partition{Tombstones: tombstones}}
	require.Equal(t, CompactionClean, defaultPolicy.compactionOf(part, now.UnixMilli()).State)
	part.Tombstones.Expired = true
	require.Equal(t, CompactionDue, defaultPolicy.compactionOf(part, now.UnixMilli()).State)
}

func TestUploadFromTheFutureMeetsTheMaximumLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		id := f.createCompacted("quiet", 1, fsm.ConfigMinDirtyRatio, "1", fsm.ConfigMaxCompactionLag, "7200000")[0]
		f.skew = 30 * day
		f.upload(batches{id: keyed("a=1", "a=2")})
		f.skew = 0
		f.advance(2 * time.Hour)
		f.compact()
		require.Len(t, f.stored(id), 1)
	})
}

// A due time that followed the clock would never be the oldest, and a long wait would never show in the metrics.
func TestUploadFromTheFutureIsDueSinceAFixedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		id := f.createCompacted("quiet", 1, fsm.ConfigMinDirtyRatio, "1", fsm.ConfigMaxCompactionLag, "7200000")[0]
		f.upload(batches{id: keyed("a=1", "a=2")})
		f.advance(2 * time.Hour)
		f.compact()
		f.skew = 30 * day
		f.upload(batches{id: keyed("a=3")})
		f.skew = 0
		start := time.Now()
		for range 2 {
			f.advance(3 * time.Hour)
			c := f.compaction(id)
			require.Equal(t, CompactionDue, c.State)
			require.WithinDuration(t, start.Add(2*time.Hour), time.UnixMilli(c.DueSinceMs), time.Minute)
		}
	})
}
