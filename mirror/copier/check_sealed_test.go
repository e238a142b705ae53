package copier

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/page/pagetest"
)

func TestCheckedRangeIsTheSameWhenSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := &fsm.Topic{Config: map[string]string{fsm.ConfigCleanupPolicy: "compact"}}
		p := &fsm.Partition{ID: 1, UploadedEnd: 6}
		for i, hours := range []time.Duration{40, 30, 20, 10, 5, 1} {
			ms := time.Now().Add(-hours * time.Hour).UnixMilli()
			s := fsm.Segment{Object: "o", BaseOffset: int64(i), EndOffset: int64(i + 1), FirstUploadMs: ms, LastUploadMs: ms}
			p.Segments = append(p.Segments, s)
		}
		pages, store := pagetest.NewCache(t)
		for n := range 6 {
			sealed := store.Seal(t, p, n, 5)
			from, err := recentFrom(t.Context(), pages, topic, sealed)
			require.NoError(t, err)
			require.EqualValues(t, 3, from, "%d segments are sealed", n)
			require.Zero(t, readableFrom(sealed))
		}
	})
}
