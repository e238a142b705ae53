package fetch

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Each read is the first request after the manifest has passed the leader. The reader's own metadata lags too.
func TestOffsetFromANewerManifestIsInRange(t *testing.T) {
	for _, role := range []string{"leader", "follower", "no replica"} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				id, end := f.CreateMirroredTopic(t, "t"), int64(0)
				if role != "leader" {
					f.Shards[0].LeaderID = "n2/r"
				}
				f.Meta.Lag = true
				copyMore := func() int64 {
					synctest.Wait()
					end += 10
					f.CopySegment(t, id, end, end-8, end-5)
					return end
				}
				if role == "no replica" {
					f.Local.Remove(0)
				} else {
					require.NoError(t, f.fetch(t, copyMore()).Err)
					require.Equal(t, []int64{5}, fetchedOffsets(t, f.fetch(t, 3)))
					brokertest.RequireReason(t, reason.OffsetOutOfRange, f.fetch(t, end+1).Err)
				}
				require.NoError(t, f.Read(t.Context(), Read{Topic: "t", Offset: copyMore() - 7}, func(r *ReadResult) (int64, int, error) {
					require.Equal(t, []int64{end - 5}, brokertest.Offsets(t, r.Batches))
					return end - 4, 1, nil
				}))
				require.Equal(t, copyMore(), f.listOffset(t, Latest.With(ReadUncommitted)))
				require.Equal(t, copyMore(), f.listOffset(t, Latest.With(ReadStable)))
				require.Equal(t, copyMore()-4, f.listOffset(t, Latest))
				require.Equal(t, copyMore()-4, f.listOffset(t, AtTime(1000)))
				require.EqualValues(t, 2, f.listOffset(t, AtTime(1)))
				p, _ := f.Meta.View().Partition(id)
				require.NoError(t, f.CheckHighWatermark(t.Context(), p, copyMore()))
			})
		})
	}
}
