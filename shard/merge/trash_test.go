package merge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestTrashIsPurgedButNeitherMergedNorCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevelUndelete)
		trashed, live := f.createCompacted("trashed", 1)[0], f.createTopic("live", 1)[0]
		f.uploadEachMinute(fanIn+1, trashed)
		shared := f.uploadEachMinute(1, trashed, live)[0]
		c := f.meta.View().TopicOf(f.partition(trashed)).DeleteCommand(time.Now().UnixMilli())
		c.ExpiresMs = c.GetTimeMs() + 1
		f.propose(fsm.NewCommand(c))
		f.compact()
		require.Len(t, f.partition(trashed).Segments, fanIn+2)

		f.trim(live, 1)
		f.advance(defaultPolicy.PurgeWithin)
		f.drain()
		require.False(t, f.meta.View().ObjectListed(shared), "the trash must not delay the deadline of another topic")
		require.Equal(t, f.written[trashed], f.stored(trashed))
	})
}
