package admin

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A shard reports 0 for a partition that it does not have, which is not the partition's end.
func TestPartitionDetailsFollowMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newScalingFixture(t, 12)
		id, _ := f.Meta.View().PartitionID("t", 0)
		f.Store(t, id, "0", "1", "2")
		time.AfterFunc(40*time.Millisecond, f.Fence(t, id))
		require.EqualValues(t, 3, *f.PartitionDetails(t.Context(), []uint64{id})[0].HighWatermark)
	})
}
