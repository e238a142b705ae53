package history_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/storage/object"
)

// startWithAWaitingJob returns a sealed partition that has outlived its retention, and of which a queue has settled all
// records except the second one.
func startWithAWaitingJob(t *testing.T) (*cluster, uint64) {
	t.Helper()
	c := newCluster(t, fsm.FeatureLevel)
	c.start()
	id := c.createTopic("t", 1, nil)[0]
	c.uploadSealed(id)
	c.do(&metav1.ChangeShareGroup{Group: "q", Id: 1, Subscribe: []*metav1.ShareOffset{{PartitionId: id}}})
	c.do(&metav1.SaveShareOffsets{Group: "q", Offsets: []*metav1.ShareOffset{{
		PartitionId: id, Generation: 1, Offset: 1, RetainFrom: new(int64(1)),
		Settled: offsetset.Set{{From: 2, To: c.partition(id).UploadedEnd}}.Encode(),
	}}})
	c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigRetentionMs: "1000"}})
	return c, id
}

// offsetsInBucket returns the offsets of a partition whose values are in any object.
func (c *cluster) offsetsInBucket(id uint64) (offsets []int64) {
	c.t.Helper()
	var all []byte
	for name := range c.stored() {
		data, err := object.RangeReader{Getter: c.bucket}.ReadRange(c.ctx(), name, 0, 1<<30)
		require.NoError(c.t, err)
		all = append(all, data...)
	}
	for offset := range c.partition(id).UploadedEnd {
		if bytes.Contains(all, valueAt(id, offset)) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

func TestSealedRecordsAroundAWaitingJobLeaveTheBucket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, id := startWithAWaitingJob(t)
		c.run(settleTime)
		require.Empty(t, c.partition(id).PendingExpiry())
		require.Equal(t, []int64{1}, c.offsetsInBucket(id))
	})
}

func TestRecoveryDuringAnExpiryKeepsOnlyTheWaitingJob(t *testing.T) {
	t.Parallel()
	for after := 2 * time.Second; after < 6*grace; after += 3 * time.Second {
		synctest.Test(t, func(t *testing.T) {
			c, id := startWithAWaitingJob(t)
			c.run(after)
			c.recoverCluster(0)
			for _, s := range c.partition(id).Segments {
				require.False(t, fsm.IsLost(s.Object), "after %s", after)
			}
			c.run(2 * settleTime)
			require.Equal(t, []int64{1}, c.offsetsInBucket(id), "after %s", after)
		})
	}
}
