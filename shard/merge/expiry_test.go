package merge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/storage/record"
)

// expire does what the controller does behind a waiting job.
func (f *fixture) expire(id uint64, from, to int64) {
	f.propose(fsm.NewCommand(&metav1.ExpireRecords{
		PartitionId: id, Offsets: offsetset.Set{{From: from, To: to}}.Encode(), TimeMs: time.Now().UnixMilli(),
	}))
}

func TestExpiredRecordsLeaveTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevel)
		f.codec = record.Zstd
		ids := f.createTopic("t", 2)
		shared := f.upload(batches{ids[0]: keyed("a=1", "b=1", "c=1"), ids[1]: keyed("x=1")})
		f.upload(batches{ids[0]: keyed("d=1", "e=1")})
		untouched := f.upload(batches{ids[0]: keyed("f=1")})
		f.expire(ids[0], 1, 2)
		f.expire(ids[0], 3, 5)
		require.Equal(t, 1, f.survey().Due[Deadline].Items)
		f.drain()
		require.Equal(t, []string{"0:a=1", "2:c=1", "5:f=1"}, f.contents(ids[0]))
		require.Zero(t, f.survey().Due[Deadline].Items)

		f.expire(ids[0], 2, 3)
		f.advance(defaultPolicy.PurgeWithin)
		f.drain()
		require.Equal(t, []string{"0:a=1", "5:f=1"}, f.contents(ids[0]))
		require.Equal(t, []string{"0:x=1"}, f.contents(ids[1]))
		require.False(t, f.meta.View().ObjectListed(shared))
		require.True(t, f.meta.View().ObjectListed(untouched))
	})
}

func TestRecordThatExpiresDuringARewriteIsRemovedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevel)
		id := f.createTopic("t", 1)[0]
		f.upload(batches{id: keyed("a=1", "b=1", "c=1", "d=1")})
		f.expire(id, 1, 2)
		f.bucket.afterPut = func() error { f.expire(id, 2, 3); return nil }
		f.drain()
		require.Equal(t, []string{"0:a=1", "3:d=1"}, f.contents(id))
	})
}

func TestExpiryKeepsTheOutcomesOfTransactionsAndFillsTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "delete")
		h.propose(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
		h.write(1, "waits=1", "done=1")
		h.write(2, "aborted=1", "gone=1")
		h.end(1, true)
		h.uploadAll()
		h.expire(h.id, 1, 2)
		h.expire(h.id, 3, 4)
		require.Equal(t, offsetset.Set{{From: 1, To: 2}}, h.partition(h.id).Expired(), "the second transaction is open")
		h.end(2, false)
		h.write(noProducer, "last=1")
		h.uploadAll()
		h.expire(h.id, 3, 7)
		h.drain()
		require.Equal(t, []string{"0:waits", "2:aborted", "4:commit", "5:abort", "6:commit"}, h.layout())
		stored := h.storedBatches()
		require.EqualValues(t, record.FillerProducerID, stored[len(stored)-1].ProducerID())
		require.Len(t, h.readCommitted(stored, 0, 7), 1)
	})
}
