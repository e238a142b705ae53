package merge

import (
	"testing"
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
